"""Errors of the MySQL source. Also tests `highwater capture`, `highwater snapshot` and Avro.

The tests of a class share one MariaDB. Each has its own database, which is named after the test.
"""

# suite: full
# suite: part=remedies/mysql-setup only=.Setup. full
# suite: part=remedies/mysql-gtids only=.PurgedGtids. mysql=8.4 full

import json
import socket
import uuid
from pathlib import Path
from typing import Any, ClassVar

from testing.simulators.registry import Registry
from testing.support.mysql import CAPTURE, CAPTURE_PASSWORD, DUMP_SETTINGS, Database
from testing.support.pipeline_test import PipelineTest, Settings


class MysqlTest(PipelineTest):
    database: ClassVar[Database]
    # MariaDB's default.
    metadata = "NO_LOG"

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.database = Database(f"--binlog-row-metadata={cls.metadata}")
        cls.addClassCleanup(cls.database.stop)
        cls.database.start()
        cls.environment["MYSQL_PWD"] = CAPTURE_PASSWORD

    def setUp(self) -> None:
        super().setUp()
        self.database.run(f"CREATE DATABASE {self.name}")
        self.sql("CREATE TABLE t (id INT PRIMARY KEY, note TEXT); INSERT INTO t VALUES (1, 'first')")

    def config(self) -> dict[str, str]:
        config = {"connector.class": "mysql", "topic.prefix": self.name, "database.include.list": self.name}
        return config | {"offset.flush.interval.ms": "100", **self.database.login()}

    def sql(self, statements: str) -> str:
        return self.database.run(statements, self.name)

    administer = sql

    def insert(self, note: str) -> None:
        self.sql(f"INSERT INTO t (id, note) VALUES (100, '{note}')")

    def start(self, settings: Settings | None = None) -> None:
        """Creates the connector, and waits until its stored offset is after the first snapshot."""
        self.create(settings)
        self.wait("the snapshot ends", lambda: "completed" in self.snapshot("--status", check=False))
        gtid = self.sql("INSERT INTO t (id, note) VALUES (2, 'second'); SELECT @@gtid_binlog_pos")
        self.wait("the offset is stored", lambda: self.offset().get("gtids") == gtid)

    def snapshot(self, *arguments: str, check: bool = True) -> str:
        return self.highwater("snapshot", self.name, *arguments, check=check)

    def expect(self, text: str) -> None:
        super().expect(f'"note":"{text}"')

    def purge(self) -> None:
        """Removes all binary logs but a new one. The server keeps a file until its checkpoint, or while it is read."""
        self.sql("FLUSH BINARY LOGS")
        purge = f"PURGE BINARY LOGS TO '{self.database.log_end()[0]}'; SHOW BINARY LOGS"
        self.wait("the binary logs are purged", lambda: len(self.sql(purge).splitlines()) == 1)


class PurgedGtids(MysqlTest):
    """MariaDB has no `gtid_purged`."""

    metadata = "MINIMAL"

    def load_dump(self) -> None:
        if self.database.is_mariadb:
            self.skipTest("needs MySQL")
        self.create()
        self.expect("first")
        self.wait("the offset is stored", lambda: self.offset().get("file"))
        self.stop()
        self.sql("SET sql_log_bin = 0; INSERT INTO t VALUES (3, 'loaded')")
        self.sql(f"SET GLOBAL gtid_purged = '+{uuid.uuid4()}:1-9'")
        self.resume()

    def test_unlogged_transactions(self) -> None:
        self.load_dump()
        self.recover("MYSQL_UNLOGGED_TRANSACTIONS", "start over")
        self.expect("loaded")

    def test_unlogged_transactions_are_accepted(self) -> None:
        self.load_dump()
        self.recover("MYSQL_UNLOGGED_TRANSACTIONS", "accept them")


class Running(MysqlTest):
    def test_log_purged(self) -> None:
        self.start()
        self.stop()
        self.sql("INSERT INTO t VALUES (3, 'missed')")
        self.purge()
        self.resume()
        self.recover("MYSQL_LOG_PURGED")
        self.expect("missed")

    def test_log_purged_after_a_reset(self) -> None:
        self.start({"recovery.policy": "safe"})
        self.stop()
        self.sql("INSERT INTO t VALUES (3, 'missed'); RESET REPLICA")
        self.purge()
        self.resume()
        self.recover("MYSQL_HISTORY_UNPROVEN")
        self.expect("missed")

    def test_dump_restored(self) -> None:
        self.start({"recovery.policy": "safe"})
        self.sql(f"""{DUMP_SETTINGS} DROP TABLE t; CREATE TABLE t (id INT PRIMARY KEY, note TEXT);
            INSERT INTO t VALUES (1, 'restored')""")
        self.recover("MYSQL_DUMP_RESTORED")
        self.expect("restored")

    def test_log_reset(self) -> None:
        # The reset log then has no file with the stored name.
        self.sql("FLUSH BINARY LOGS")
        self.start()
        self.stop()
        self.sql("INSERT INTO t VALUES (3, 'missed'); RESET MASTER")
        self.resume()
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
        self.wait("the old rows arrive again", lambda: '"note":"first","added":7' in self.delivered())

    def test_server_id_clash(self) -> None:
        self.create({"database.server.id": self.sql("SELECT @@server_id")})
        self.recover("MYSQL_SERVER_ID_CLASH")
        self.expect("first")

    def test_table_state_lost(self) -> None:
        self.start()
        self.stop()
        # With an offset that the task wrote, the worker would report LOG_BEHIND_OFFSETS first.
        self.highwater("offsets", "set", self.name, f"file={self.database.log_end()[0]}", "--reason", "test")
        self.highwater("topic", "delete", f"{self.name}.state", "--yes")
        self.sql("INSERT INTO t VALUES (3, 'missed')")
        self.resume()
        self.recover("MYSQL_TABLE_STATE_LOST", "accept the tables")
        self.expect("missed")

    def test_record_too_large(self) -> None:
        self.start({"producer.override.max.request.size": "8192"})
        self.sql("INSERT INTO t VALUES (3, REPEAT('x', 10000)), (4, 'same transaction')")
        self.recover("RECORD_TOO_LARGE", "skip only this row")
        self.expect("same transaction")
        self.assertNotIn("x" * 10000, self.delivered())

    def test_capture_prints_and_resumes(self) -> None:
        def capture(count: int) -> list[Any]:
            url = f"mysql://{CAPTURE}@127.0.0.1:{self.database.port}/{self.name}"
            printed = self.highwater("capture", url, "--count", str(count), "--output", "json")
            return [record["after"] for record in map(json.loads, printed.splitlines()) if "after" in record]

        self.addCleanup(self.highwater, "connector", "delete", self.name, check=False)
        # SNAPSHOT_BEGIN and SNAPSHOT_END count as records.
        self.assertEqual(capture(3), [{"id": 1, "note": "first"}])
        self.sql("UPDATE t SET note = 'changed'")
        self.assertEqual(capture(1), [{"id": 1, "note": "changed"}])

    def test_snapshot_waits_for_its_rows(self) -> None:
        self.start()
        self.sql("SET sql_log_bin = 0; INSERT INTO t VALUES (3, 'unlogged'), (4, 'wanted')")
        self.assertRegex(self.snapshot("t", "--where", "id = 4", "--wait"), r"\.t +completed +1 ")
        self.assertIn('"note":"wanted"', self.delivered())
        self.assertNotIn("unlogged", self.delivered())
        self.assertRegex(self.snapshot("t", "--wait"), r"\.t +completed +4 ")
        self.assertIn('"note":"unlogged"', self.delivered())
        self.assertRegex(self.snapshot("--cancel"), "first snapshot .* continues")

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


class Setup(MysqlTest):
    def test_login_refused(self) -> None:
        self.create({"database.password": "wrong-password"})
        self.recover("MYSQL_LOGIN_REFUSED", patch={"database.password": CAPTURE_PASSWORD})

    def test_tls_unavailable(self) -> None:
        if self.sql("SELECT @@have_ssl") == "YES":
            self.skipTest("needs a server without TLS")
        self.create({"database.ssl.mode": "required"})
        self.recover("MYSQL_TLS", patch={"database.ssl.mode": "preferred"})

    def test_no_replication(self) -> None:
        self.sql(f"CREATE USER reader IDENTIFIED BY '{CAPTURE_PASSWORD}'; GRANT SELECT ON *.* TO reader")
        self.create({"database.user": "reader"})
        self.recover("MYSQL_PRIVILEGE")

    def test_statement_format(self) -> None:
        self.sql("SET GLOBAL binlog_format = STATEMENT")
        self.addCleanup(self.sql, "SET GLOBAL binlog_format = ROW")
        self.create()
        self.recover("MYSQL_SERVER_SETTING")

    def test_table_missing(self) -> None:
        self.create({"table.include.list": f"{self.name}.misspelt"})
        self.recover("MYSQL_TABLE_MISSING", "check the spelling", patch={"table.include.list": f"{self.name}.t"})

    def test_merge_table(self) -> None:
        self.sql("CREATE TABLE part (id INT) ENGINE=MyISAM; CREATE TABLE `a,b` (id INT) ENGINE=MERGE UNION=(part)")
        self.create({"table.exclude.list": f"{self.name}.part"})
        self.recover("MYSQL_MERGE_TABLE")

    def test_key_excluded(self) -> None:
        self.create({"column.exclude.list": f"{self.name}.t.id"})
        self.recover("MYSQL_CONFIG", "fix the configuration", patch={"column.exclude.list": ""})

    def test_snapshot_query_rejected(self) -> None:
        key, table = "snapshot.select.statement.overrides", f"{self.name}.t"
        self.topic += f".{table}"
        self.create({"topic.routing": "table", key: table, f"{key}.{table}": f"SELECT * FROM {table} WHERE added = 0"})
        self.recover("MYSQL_STATEMENT_FAILED", "in the database", lambda: self.sql("ALTER TABLE t ADD added INT"))

    def test_layout_unknown(self) -> None:
        self.start({"table.change.handling.mode": "fail"})
        self.stop()
        self.sql("SET sql_log_bin = 0; ALTER TABLE t ADD added INT")
        self.sql("INSERT INTO t VALUES (3, 'missed', 0); SET sql_log_bin = 0; ALTER TABLE t DROP added")
        self.resume()
        self.recover("MYSQL_LAYOUT_UNKNOWN")
        self.expect("missed")

    def test_value_unreadable(self) -> None:
        self.start()
        # The server accepts a lone surrogate, which is not valid UTF-8.
        self.sql("INSERT INTO t VALUES (3, x'eda080')")
        self.recover("MYSQL_VALUE_UNREADABLE", "skip only this row")

    def test_log_damaged(self) -> None:
        self.start()
        self.stop()
        self.sql("INSERT INTO t VALUES (3, 'missed')")
        log = Path(self.database.folder, "data", self.database.log_end()[0])
        self.sql("FLUSH BINARY LOGS")
        log.write_bytes(log.read_bytes().replace(b"missed", b"MISSED"))
        self.resume()
        self.follow("MYSQL_LOG_UNREADABLE")
        self.seen.clear()
        self.recover("MYSQL_LOG_UNREADABLE", "start over")
        self.expect("missed")

    def test_other_server(self) -> None:
        self.start()
        self.store_offset(json.dumps(self.offset() | {"server": "server-1", "gtids": "7-1-1"}))
        self.recover("MYSQL_OTHER_SERVER", "start over")

    def test_transactions_lost_in_a_failover(self) -> None:
        self.start()
        self.store_offset(json.dumps(self.offset() | {"server": "server-1", "gtids": self.offset()["gtids"] + "000"}))
        self.recover("MYSQL_POSITION_AHEAD", "start over")

    def test_offset_of_a_later_release(self) -> None:
        self.start()
        self.store_offset(json.dumps(self.offset() | {"v": 99}))
        self.recover("MYSQL_OFFSET_UNREADABLE")

    def test_a_silent_port_is_named(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            port, file = silent.getsockname()[1], self.folder / "silent.json"
            file.write_text(json.dumps(self.config() | {"database.port": str(port)}))
            printed = self.shell(f"highwater connector validate --connect --file {file} 2>&1", check=False)
        self.assertIn(f"127.0.0.1:{port}", printed)
