"""Provokes errors of the MySQL source, runs the commands that the status prints, and expects the capture to continue.

Also tests `highwater capture`, `highwater snapshot` and Avro. All tests share one MariaDB and one Highwater server.
"""

import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any, ClassVar

sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in ("demo", "debezium/compat")]

import processes
from database import CAPTURE, CAPTURE_PASSWORD, Database
from kafka import Embedded
from registry import Registry
from server import Server, build

# Only a failing test waits this long.
TIMEOUT = 120


class Remedies(unittest.TestCase):
    """Each test has its own database and connector, both named after the test."""

    database: ClassVar[Database]
    server: ClassVar[Server]
    environment: ClassVar[dict[str, str]]

    @classmethod
    def setUpClass(cls) -> None:
        folder = cls.enterClassContext(tempfile.TemporaryDirectory(prefix="hw-remedies."))
        # NO_LOG is MariaDB's default.
        cls.database = Database("--binlog-row-metadata=NO_LOG")
        cls.addClassCleanup(cls.database.stop)
        cls.database.start()
        http, kafka = processes.free_ports(2)
        cls.server = Server(build(), folder, Embedded(folder, kafka), http)
        cls.addClassCleanup(cls.server.stop)
        cls.server.start()
        cls.environment = os.environ | {
            "HIGHWATER_URL": f"http://{cls.server.http}",
            "HIGHWATER_BOOTSTRAP": cls.server.kafka,
            "MYSQL_PWD": CAPTURE_PASSWORD,
            "XDG_STATE_HOME": folder,
        }

    def setUp(self) -> None:
        self.name = self.id().rpartition(".test_")[2][:32]
        self.database.run(f"CREATE DATABASE {self.name}")
        self.sql("CREATE TABLE t (id INT PRIMARY KEY, note TEXT); INSERT INTO t VALUES (1, 'first')")
        self.addCleanup(self.highwater, "connector", "delete", self.name, check=False)

    def sql(self, statements: str) -> str:
        return self.database.run(statements, self.name)

    def highwater(self, *arguments: str, check: bool = True) -> str:
        """Runs the command line and returns its standard output."""
        command = [self.server.binary, *arguments]
        done = subprocess.run(
            command, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT
        )
        if check:
            self.assertEqual(done.returncode, 0, f"{shlex.join(command)}\n{done.stdout}{done.stderr}")
        return done.stdout

    def show(self) -> str:
        return self.highwater("connector", "show", self.name)

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        try:
            processes.wait_until(what, TIMEOUT, condition, every=0.1)
        except TimeoutError as error:
            self.fail(f"{error}\n{self.show()}")

    def create(self, settings: dict[str, str] | None = None) -> None:
        config = {"connector.class": "mysql", "topic.prefix": self.name, "database.include.list": self.name}
        config |= {"offset.flush.interval.ms": "100", **self.database.login(), **(settings or {})}
        self.server.rest("PUT", f"/connectors/{self.name}/config", config)

    def start(self, settings: dict[str, str] | None = None) -> None:
        """Creates the connector, and waits until its stored offset is after the first snapshot."""
        self.create(settings)
        self.wait("the snapshot ends", lambda: "completed" in self.snapshot("--status", check=False))
        gtid = self.sql("INSERT INTO t VALUES (2, 'second'); SELECT @@gtid_binlog_pos")
        self.wait("the offset is stored", lambda: f'"gtids":"{gtid}"' in self.show())

    def snapshot(self, *arguments: str, check: bool = True) -> str:
        return self.highwater("snapshot", self.name, *arguments, check=check)

    def trail(self) -> str:
        return self.highwater("topic", "read", self.name, check=False)

    def expect(self, note: str) -> None:
        self.wait(f"the row {note!r} arrives", lambda: f'"note":"{note}"' in self.trail())

    def purge(self) -> None:
        """Removes all binary logs but a new one. The server keeps a file until its checkpoint, or while it is read."""
        self.sql("FLUSH BINARY LOGS")
        purge = f"PURGE BINARY LOGS TO '{self.database.log_end()[0]}'; SHOW BINARY LOGS"
        self.wait("the binary logs are purged", lambda: len(self.sql(purge).splitlines()) == 1)

    def recover(self, code: str) -> None:
        """Waits for the error, runs the commands of its remedy, and expects a new row to arrive."""
        self.wait(f"the task fails with {code}", lambda: re.search(rf"^code +{code}$", self.show(), re.MULTILINE))
        remedy = re.findall(r"^do +(.*)", self.show(), re.MULTILINE)[0]
        commands = re.findall(r"\bhighwater ([^;]+)", remedy)
        self.assertTrue(commands, remedy)
        for command in commands:
            self.highwater(*shlex.split(command))
        self.sql("INSERT INTO t (id, note) VALUES (100, 'recovered')")
        self.expect("recovered")

    def test_log_purged(self) -> None:
        self.start()
        self.highwater("connector", "stop", self.name)
        self.sql("INSERT INTO t VALUES (3, 'missed')")
        self.purge()
        self.highwater("connector", "resume", self.name, check=False)
        self.recover("MYSQL_LOG_PURGED")
        self.expect("missed")

    def test_log_reset(self) -> None:
        # The reset log then has no file with the stored name.
        self.sql("FLUSH BINARY LOGS")
        self.start()
        self.highwater("connector", "stop", self.name)
        self.sql("INSERT INTO t VALUES (3, 'missed'); RESET MASTER")
        self.highwater("connector", "resume", self.name, check=False)
        self.recover("MYSQL_LOG_RESET")
        self.expect("missed")

    def test_xa_unknown(self) -> None:
        self.sql("XA START 'x'; INSERT INTO t VALUES (3, 'prepared'); XA END 'x'; XA PREPARE 'x'")
        self.purge()
        self.start()
        self.sql("XA COMMIT 'x'")
        self.recover("MYSQL_XA_UNKNOWN")
        self.snapshot("t", "--wait")
        self.expect("prepared")

    def test_statement_logged(self) -> None:
        self.start()
        self.sql("SET binlog_format = STATEMENT; INSERT INTO t VALUES (3, 'missed')")
        self.recover("MYSQL_STATEMENT_LOGGED")
        self.expect("missed")

    def test_table_changed(self) -> None:
        self.start({"table.change.handling.mode": "fail"})
        self.sql("ALTER TABLE t ADD added INT NOT NULL DEFAULT 7")
        self.recover("MYSQL_TABLE_CHANGED")
        self.wait("the old rows arrive again", lambda: '"note":"first","added":7' in self.trail())

    def test_server_id_clash(self) -> None:
        self.create({"database.server.id": self.sql("SELECT @@server_id")})
        self.recover("MYSQL_SERVER_ID_CLASH")
        self.expect("first")

    def test_table_state_lost(self) -> None:
        self.start()
        self.highwater("connector", "stop", self.name)
        # With an offset that the task wrote, the worker would report LOG_BEHIND_OFFSETS first.
        self.highwater("offsets", "set", self.name, f"file={self.database.log_end()[0]}", "--reason", "test")
        self.highwater("topic", "delete", f"{self.name}.state", "--yes")
        self.sql("INSERT INTO t VALUES (3, 'missed')")
        self.highwater("connector", "resume", self.name, check=False)
        self.recover("MYSQL_TABLE_STATE_LOST")
        self.expect("missed")

    def test_record_too_large(self) -> None:
        self.start({"producer.override.max.request.size": "8192"})
        self.sql("INSERT INTO t VALUES (3, REPEAT('x', 10000)), (4, 'same transaction')")
        self.recover("RECORD_TOO_LARGE")
        self.expect("same transaction")
        self.assertNotIn("x" * 10000, self.trail())

    def test_capture_prints_and_resumes(self) -> None:
        def capture(count: int) -> list[Any]:
            url = f"mysql://{CAPTURE}@127.0.0.1:{self.database.port}/{self.name}"
            printed = self.highwater("capture", url, "--count", str(count), "--output", "json")
            return [record["after"] for record in map(json.loads, printed.splitlines()) if "after" in record]

        # SNAPSHOT_BEGIN and SNAPSHOT_END count as records.
        self.assertEqual(capture(3), [{"id": 1, "note": "first"}])
        self.sql("UPDATE t SET note = 'changed'")
        self.assertEqual(capture(1), [{"id": 1, "note": "changed"}])

    def test_snapshot_waits_for_its_rows(self) -> None:
        self.start()
        self.sql("SET sql_log_bin = 0; INSERT INTO t VALUES (3, 'unlogged'), (4, 'wanted')")
        self.assertRegex(self.snapshot("t", "--where", "id = 4", "--wait"), r"\.t +completed +1 ")
        self.assertIn('"note":"wanted"', self.trail())
        self.assertNotIn("unlogged", self.trail())
        self.assertRegex(self.snapshot("t", "--wait"), r"\.t +completed +4 ")
        self.assertIn('"note":"unlogged"', self.trail())

    def test_transforms_and_avro(self) -> None:
        registry = Registry()
        registry.start()
        self.addCleanup(registry.stop)
        transforms = {
            "debezium.defaults": "true",
            "transforms": "unwrap,route",
            "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
            "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
            "transforms.route.regex": r".*\.t",
            "transforms.route.replacement": "routed",
        }
        self.start(transforms | registry.converter("highwater"))
        lines = self.highwater("topic", "read", "routed", "--output", "json").splitlines()
        values = [json.loads(line)["value"].encode() for line in lines]
        # After the magic byte and the schema's id: the id, the union's branch, the note's length, and the note.
        self.assertEqual([value[5:] for value in values], [b"\x02\x02\x0afirst", b"\x04\x02\x0csecond"])
        schema = json.loads(registry.schemas[int.from_bytes(values[0][1:5], "big") - 1])
        self.assertEqual([field["name"] for field in schema["fields"]], ["id", "note"])
