"""Runs the demos as tests, and checks that their comparators notice damage."""

# suite: part=demo only=.Postgres.test_passes full alone timeout=3600
# suite: part=demo-apache only=.Postgres.test_on_apache_kafka full rotates alone timeout=3600
# suite: part=demo-damage only=.Postgres.test_notices_damage full rotates timeout=3600
# suite: part=nosuppress only=.Postgres.test_fails_without_suppression full rotates
# suite: part=demo-exactly-once only=.Postgres.test_exactly_once full rotates
# suite: part=demo-mysql only=.Mysql.test_notices_damage full rotates timeout=3600
# suite: part=demo-mysql-8.4 only=.Mysql.test_passes mysql=8.4 full rotates
# suite: part=demo-mysql-exactly-once only=.Mysql.test_exactly_once full rotates
# suite: part=demo-oracle only=.Oracle. full rotates
# suite: part=demo-servicenow only=.ServiceNow. test
# suite: part=demo-sqlserver only=.SqlServer.test_passes full rotates
# suite: part=demo-sqlserver-damage only=.SqlServer.test_notices_damage full rotates timeout=3600
# suite: part=demo-sqlserver-exactly-once only=.SqlServer.test_exactly_once full rotates
# suite: part=replicate/postgres only=.Replicate.test_passes full
# suite: part=replicate/to-mysql only=.Replicate.test_to_mysql full rotates
# suite: part=replicate/to-8.4 only=.Replicate.test_to_mysql mysql=8.4 full repeat
# suite: part=replicate/from-mysql only=.Replicate.test_from_mysql full rotates
# suite: part=replicate/from-8.4 only=.Replicate.test_from_mysql mysql=8.4 full repeat
# suite: part=replicate/from-oracle only=.Replicate.test_from_oracle full rotates
# suite: part=replicate/damage only=.Replicate.test_notices_damage full rotates timeout=3600
# suite: part=iceberg/demo only=.Iceberg.test_passes full
# suite: part=iceberg/demo-mysql only=.Iceberg.test_from_mysql full rotates

import json
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from testing.support import cargo

# The comparator's counter that each kind of damage must raise.
COUNTERS = {"drop": "missing", "dup": "duplicates", "swap": "out_of_order"}


def run(module, *arguments, **env):
    """Runs a script of this folder. Returns its exit code and the JSON object on its last line, or an empty one."""
    command = [sys.executable, "-m", f"testing.demos.{module}", *arguments]
    # A pipe would stay open for as long as a leaked server lives.
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        code = subprocess.run(command, env=os.environ | {"ONCE": "1", **env}, stdout=log, stderr=log).returncode
        log.seek(0)
        output = log.read()
    print(output, flush=True)
    try:
        return code, dict(json.loads(output.splitlines()[-1]))
    except (IndexError, TypeError, ValueError):
        return code, {}


class Demo(unittest.TestCase):
    """`prefix` is the start of the module names of the demo and its comparator."""

    prefix = ""

    def passes(self, **env):
        code, verdict = run(f"{self.prefix}demo", **env)
        self.assertEqual(code, 0, verdict)
        return verdict

    def passes_and_notices_damage(self):
        """Checks that each kind of damage to the demo's record raises only its own counter."""
        folder = self.enterContext(tempfile.TemporaryDirectory(prefix="highwater-record-"))
        record = Path(folder, "record")
        intact = self.passes(DEMO_KEEP=str(record))
        for kind, counter in COUNTERS.items():
            copy = shutil.copytree(record, Path(folder, kind))
            run("damage", kind, copy / "client.jsonl")
            code, damaged = run(f"{self.prefix}compare", copy)
            changed = [name for name in COUNTERS.values() if damaged.get(name) != intact[name]]
            self.assertEqual((code, changed), (1, [counter]), f"{kind}: {damaged}")


class Postgres(Demo):
    def test_passes(self):
        self.passes(HIGHWATER_BUILT=cargo.build_smaller("demo"))

    def test_on_apache_kafka(self):
        self.passes(KAFKA="apache-sasl")

    def test_exactly_once(self):
        self.passes(DEMO_EXACTLY_ONCE="1")

    def test_notices_damage(self):
        self.passes_and_notices_damage()

    def test_fails_without_suppression(self):
        code, verdict = run("demo", DEMO_BREAK="nosuppress")
        self.assertEqual(code, 1, verdict)
        self.assertGreater(verdict["duplicates"], 0)


class Mysql(Demo):
    prefix = "mysql.mysql_"

    def test_passes(self):
        self.passes()

    def test_exactly_once(self):
        self.passes(DEMO_EXACTLY_ONCE="1")

    def test_notices_damage(self):
        self.passes_and_notices_damage()


class SqlServer(Demo):
    prefix = "sqlserver.sqlserver_"

    def test_passes(self):
        self.passes()

    def test_exactly_once(self):
        self.passes(DEMO_EXACTLY_ONCE="1")

    def test_notices_damage(self):
        self.passes_and_notices_damage()


class Oracle(Demo):
    prefix = "oracle.oracle_"

    def test_notices_damage(self):
        self.passes_and_notices_damage()


class ServiceNow(Demo):
    prefix = "servicenow.servicenow_"

    def test_notices_damage(self):
        self.passes_and_notices_damage()


class Replicate(Demo):
    prefix = "replicate.replicate_"

    def test_passes(self):
        self.passes()

    def test_to_mysql(self):
        self.passes(TO="mysql")

    def test_from_mysql(self):
        self.passes(FROM="mysql")

    def test_from_oracle(self):
        self.passes(FROM="oracle")

    def test_notices_damage(self):
        counters = {"drop": "missing", "dup": "duplicates", "split": "partial_transactions"}
        for kind, counter in counters.items():
            code, verdict = run(f"{self.prefix}demo", DEMO_BREAK=kind)
            raised = [name for name in counters.values() if verdict.get(name)]
            self.assertEqual((code, raised), (1, [counter]), f"{kind}: {verdict}")


class Iceberg(Demo):
    prefix = "replicate.iceberg_"

    def test_passes_and_notices_damage(self):
        path = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="highwater-record-")), "record.json")
        self.passes(DEMO_KEEP=str(path.parent))
        intact = path.read_text()
        damages = {
            "missing": lambda target: target["last"]["clicks"].pop(),
            "duplicates": lambda target: target["last"]["clicks"].append(target["last"]["clicks"][0]),
            "partial_transactions": lambda target: target["states"]["accounts"][-1].pop(),
            "out_of_order": lambda target: target["states"]["progress"].append(target["states"]["progress"][0]),
        }
        for counter, damage in damages.items():
            record = json.loads(intact)
            damage(record["target"])
            path.write_text(json.dumps(record))
            code, verdict = run(f"{self.prefix}compare", path)
            self.assertEqual((code, [name for name in damages if verdict[name]]), (1, [counter]))

    def test_from_mysql(self):
        self.passes(FROM="mysql")
