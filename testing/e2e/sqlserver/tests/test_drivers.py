"""Three independent drivers use the double over TLS, and read the values that were written.

The programs in ../drivers get a port, a user and a password. They print the number of an error, the word "cancelled"
after a timeout, and then each value of the table `types` as the hexadecimal form of its text.
"""

# suite: part=sqlserver-long full

import math
import os
import subprocess
import unittest
from datetime import UTC, datetime, timedelta
from pathlib import Path

from testing.e2e.sqlserver.sqlserver_types import TYPES, create, insert
from testing.e2e.sqlserver.tests.harness import certificate, new_folder
from testing.peers.debezium.sides import JAVA
from testing.peers.debezium.sqlserver.sqlserver_referee import classpath
from testing.support.packages import node_modules
from testing.support.sqlserver_database import CAPTURE, CAPTURE_PASSWORD, Double

HERE = Path(__file__).resolve().parents[1]
# A driver returns the stored bytes of a hierarchyid, and the double sends no UTF-8.
KINDS = [it for it in TYPES if not it.endswith(("UTF8", "hierarchyid", "sql_variant"))]


def instant(text):
    """Returns the distance of a date or time from the first day, or from midnight."""
    moment = datetime.fromisoformat(
        f"0001-01-01 {text}" if text[2] == ":" else text.replace(" +", "+").replace(" -", "-")
    )
    return moment.replace(tzinfo=moment.tzinfo or UTC) - datetime(1, 1, 1, tzinfo=UTC)


def is_same(kind, found, expected, is_exact):
    """Compares a driver's text with a value. tedious has only doubles and milliseconds."""
    if found is None or expected is None:
        return found is expected
    if kind == "bit":
        return (found.lower() in ("1", "true")) == expected
    if kind.startswith(("date", "time", "smalldate")):
        distance = instant(found) - instant(expected)
        # tedious puts a time of day on 1970-01-01.
        distance -= instant("1970-01-01") if kind.startswith("time") and not is_exact else timedelta()
        return abs(distance) <= timedelta(milliseconds=0 if is_exact else 1)
    if kind in ("real", "float") or kind.startswith(("decimal", "numeric")) or kind.endswith("money"):
        return math.isclose(float(found), float(expected), rel_tol=1e-7)
    if kind.startswith(("binary", "varbinary", "image", "unique")):
        return found.lower() == expected.removeprefix("\\x").lower()
    return found == str(expected)


class Drivers(unittest.TestCase):
    def setUp(self):
        _, cert, key = certificate()
        self.double = Double(new_folder(), "--cert", cert, "--key", key, "--force-tls")
        self.addCleanup(self.double.stop)
        self.sql = self.double.address.create_database("db").run
        self.sql(f"""{create("types", KINDS)} {insert("types", KINDS, 0)} CREATE TABLE written (id int);
            ALTER ROLE db_datawriter ADD MEMBER {CAPTURE}; EXEC sim.on_statement 'hangs', 'hang'""")

    def check(self, texts, is_exact=True):
        cells = [(kind, [*TYPES[kind], (None, None)][row][1]) for row in range(4) for kind in KINDS]
        pairs = zip(cells, texts, strict=True)
        wrong = [
            f"{kind}: {found!r:.60}" for (kind, value), found in pairs if not is_same(kind, found, value, is_exact)
        ]
        self.assertEqual(wrong, [])

    def run_program(self, *command, is_exact=True, **environment):
        login = [str(self.double.address.port), CAPTURE, CAPTURE_PASSWORD]
        output = subprocess.check_output([*command, *login], env=os.environ | environment, text=True, timeout=300)
        error, cancelled, *lines = output.split("\n")[:-1]
        self.assertEqual((error, cancelled, self.sql("SELECT id FROM written")), ("207", "cancelled", [(2,)]))
        self.check([None if line == "null" else bytes.fromhex(line).decode() for line in lines], is_exact)

    def test_pymssql(self):
        values = [value for row in self.sql("SELECT * FROM types ORDER BY id") for value in row[1:]]
        self.check([it if it is None else it.hex() if isinstance(it, bytes) else str(it) for it in values])

    def test_mssql_jdbc(self):
        self.run_program(*JAVA, "-cp", classpath(), HERE / "drivers" / "ReadTypes.java")

    def test_tedious(self):
        modules = node_modules(["tedious@20.6.0"])
        self.run_program("node", HERE / "drivers" / "read_types.js", is_exact=False, NODE_PATH=modules)
