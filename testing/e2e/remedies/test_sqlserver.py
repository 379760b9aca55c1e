"""Errors of the SQL Server source, against the double in testing/simulators/sqlserver. No real server takes part.

The tests of a class share one double. Each has its own database, which is named after the test.
"""

# suite: packages=pymssql==2.6.1,confluent-kafka==2.16.2 full

import json
import re
from functools import partial
from typing import ClassVar

from testing.support.pipeline_test import PipelineTest, Settings
from testing.support.sqlserver_database import CAPTURE, CAPTURE_PASSWORD, Double

ENABLE = "EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N't', @role_name = NULL"
DISABLE = "EXEC sys.sp_cdc_disable_table @source_schema = N'dbo', @source_name = N't', @capture_instance = N'dbo_t'"
STATEMENTS = re.compile(r"as a database administrator: (.*?)(?:; then|$)")


class SqlServerTest(PipelineTest):
    double: ClassVar[Double]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.double = Double(cls.folder)
        cls.addClassCleanup(cls.double.stop)

    def setUp(self) -> None:
        super().setUp()
        self.session = self.double.address.create_database(self.name)
        self.addCleanup(self.session.close)
        self.session.run("CREATE TABLE t (id int PRIMARY KEY, note nvarchar(max), at datetime2(7))")
        self.session.run(f"INSERT INTO t (id, note) VALUES (1, 'first'); {ENABLE}; EXEC sys.sp_cdc_scan")
        self.rows = 1

    def config(self) -> dict[str, str]:
        config = {"connector.class": "sqlserver", "topic.prefix": self.name, "driver.encrypt": "disable"}
        intervals = {"offset.flush.interval.ms": "100", "poll.interval.ms": "50", "capture.stall.timeout.ms": "1000"}
        return self.double.address.settings(self.name) | config | intervals

    def insert(self, note: str) -> None:
        self.rows += 1
        self.session.run(f"INSERT INTO t (id, note) VALUES ({self.rows}, '{note}'); EXEC sys.sp_cdc_scan")

    def start(self, settings: Settings | None = None) -> None:
        """Creates the connector, and waits until its stored offset is after a change."""
        self.create(settings)
        self.wait("the snapshot ends", lambda: "completed" in self.highwater("snapshot", self.name, check=False))
        self.insert("second")
        self.wait("the offset is stored", lambda: self.offset().get("event_serial_no") == 1)

    def paste(self, text: str) -> None:
        """Runs the T-SQL of a remedy as one batch, and then its commands."""
        for statements in STATEMENTS.findall(text):
            self.session.run(statements)
        super().paste(STATEMENTS.sub("", text))


class Errors(SqlServerTest):
    def test_changes_cleaned(self) -> None:
        self.start()
        self.stop()
        self.insert("missed")
        self.insert("kept")
        self.session.run("""DECLARE @mark binary(10) = sys.fn_cdc_get_max_lsn();
            EXEC sys.sp_cdc_cleanup_change_table @capture_instance = N'dbo_t', @low_water_mark = @mark""")
        self.resume()
        self.recover("SQLSERVER_CHANGES_CLEANED")
        self.expect("missed")

    def test_other_database(self) -> None:
        self.double.admin.run(f"EXEC sim.backup '{self.name}', 'earlier'")
        self.start()
        self.stop()
        self.double.admin.run(f"EXEC sim.restore '{self.name}', 'earlier', @keep_cdc = 1")
        self.session = self.double.address.session(self.name)
        self.resume()
        self.recover("SQLSERVER_OTHER_DATABASE")

    def test_outdated(self) -> None:
        self.start()
        self.addCleanup(self.double.admin.run, "EXEC sim.switch 'command_id_column', '1'")
        self.session.run("EXEC sim.switch 'command_id_column', '0'")
        self.insert("waiting")
        self.recover("SQLSERVER_OUTDATED")
        self.expect("waiting")

    def test_offset_unreadable(self) -> None:
        self.start()
        self.store_offset('{"commit_lsn":"yesterday"}')
        self.recover("SQLSERVER_OFFSET_UNREADABLE")

    def test_table_changed(self) -> None:
        self.start({"table.change.handling.mode": "fail"})
        self.session.run(DISABLE)
        self.insert("missed")
        self.session.run(f"{ENABLE}; EXEC sys.sp_cdc_scan")
        self.recover("SQLSERVER_TABLE_CHANGED")
        self.expect("missed")

    def test_vanished_keys_get_tombstones(self) -> None:
        self.topic = f"{self.name}.{self.name}.dbo.t"
        self.start({"topic.routing": "table"})
        self.stop()
        self.session.run(f"{DISABLE}; DELETE FROM t WHERE id = 1; {ENABLE}; EXEC sys.sp_cdc_scan")
        self.resume()
        read = f"kcat -C -b {self.server.kafka} -t {self.topic} -e -q -f '%k %S,'"
        self.wait("the tombstone arrives", lambda: self.shell(read).endswith('{"id":1} -1,'))
        self.assertEqual(self.shell(read).count(" -1,"), 1)

    def test_value_unreadable(self) -> None:
        self.topic = f"{self.name}.{self.name}.dbo.t"
        self.start({"debezium.defaults": "true"})
        self.session.run("UPDATE t SET at = '3000-12-31 23:59:59.9999999' WHERE id = 1")
        self.recover("SQLSERVER_VALUE_UNREADABLE")
        self.expect("3000-12-31T23:59:59.9999999Z")

    def test_record_too_large(self) -> None:
        self.start({"producer.override.max.request.size": "8192"})
        self.insert("x" * 10_000)
        self.recover("RECORD_TOO_LARGE", "skip only this row")
        self.assertNotIn("x" * 10_000, self.delivered())

    def test_cdc_disabled(self) -> None:
        self.session.run("EXEC sys.sp_cdc_disable_db")
        self.create()
        self.recover("SQLSERVER_CDC_DISABLED")
        self.expect("first")

    def test_permission(self) -> None:
        self.session.run(f"REVOKE SELECT ON SCHEMA::cdc FROM {CAPTURE}")
        self.create()
        self.recover("SQLSERVER_PERMISSION")

    def test_masked_column(self) -> None:
        self.session.run("ALTER TABLE t ALTER COLUMN note ADD MASKED WITH (FUNCTION = 'default()')")
        self.create()
        self.recover("SQLSERVER_PERMISSION")
        self.expect("first")

    def test_row_security(self) -> None:
        self.session.run(f"GRANT VIEW DEFINITION TO {CAPTURE}; EXEC sim.filter_rows 'tenants', 't', 0")
        self.create()
        exempt = partial(self.session.run, "EXEC sim.filter_rows 'tenants', 't', 99")
        self.recover("SQLSERVER_PERMISSION", "accept all rows", exempt)
        self.expect("first")

    def test_login(self) -> None:
        self.create({"database.password": "wrong"})
        self.recover("SQLSERVER_LOGIN", patch={"database.password": CAPTURE_PASSWORD})

    def test_server_without_tls(self) -> None:
        self.create({"driver.encrypt": "true"})
        self.recover("SQLSERVER_LOGIN", "to connect without it")

    def test_config(self) -> None:
        self.create({"table.include.list": r"dbo\.typo"})
        self.recover("SQLSERVER_CONFIG", patch={"table.include.list": r"dbo\.t"})

    def test_the_doctor_restarts_the_capture_job_and_adds_a_column(self) -> None:
        self.start()
        self.session.run("ALTER TABLE t ADD added int NOT NULL DEFAULT 7")
        self.session.run("EXEC sys.sp_cdc_stop_job @job_type = N'capture'")
        for words in ("is not running", "lacks these columns"):
            self.paste(self.wait(words, partial(self.remedy_of, words)))
        self.expect('"added":7')

    def remedy_of(self, words: str) -> str:
        findings = json.loads(self.highwater("doctor", "--output", "json", check=False))["findings"]
        return next((it["do"] for it in findings if words in it["what"] and self.name in it["subject"]), "")


class Snapshots(SqlServerTest):
    def operations(self) -> str:
        """Returns the first letter of each operation on the trail, and ( and ) for the snapshot marks."""
        marks = {"snapshot_begin": "(", "snapshot_end": ")"}
        return "".join(marks.get(op, op[0]) for op in re.findall(r'"op":"(\w+)"', self.delivered()))

    def test_a_signal_table_and_heartbeats(self) -> None:
        self.session.run("CREATE TABLE signals (id varchar(42) PRIMARY KEY, type varchar(32), data varchar(2048))")
        self.session.enable("signals")
        self.start({"signal.data.collection": f"{self.name}.dbo.signals", "heartbeat.interval.ms": "100"})
        data = {"data-collections": [f"{self.name}.dbo.t"], "additional-condition": "[id] = 2"}
        self.session.run(f"INSERT INTO signals VALUES ('one', 'execute-snapshot', '{json.dumps(data)}')")
        self.wait("the row is read", lambda: self.operations() == "()(r)ccr")
        self.assertIn("ts_ms", self.highwater("topic", "read", f"__debezium-heartbeat.{self.name}"))

    def test_a_keyless_table_that_changes_is_read_again(self) -> None:
        self.session.run("CREATE TABLE plain (n int)")
        self.session.enable("plain")
        self.session.run("EXEC sys.sp_cdc_scan; EXEC sys.sp_cdc_stop_job @job_type = N'capture'")
        self.session.run("INSERT INTO plain VALUES (1)")
        self.create({"table.include.list": r"dbo\.plain"})
        self.wait("the first snapshot ends", lambda: self.operations() == "(r)")
        self.session.run("EXEC sys.sp_cdc_start_job @job_type = N'capture'")
        self.wait("a second snapshot voids the repeated row", lambda: self.operations() == "(r)c(r)")

    def test_a_request_waits_for_the_new_capture_instance(self) -> None:
        self.start()
        self.session.run("EXEC sys.sp_cdc_stop_job @job_type = N'capture'")
        self.session.run("ALTER TABLE t ADD added int NOT NULL DEFAULT 7")
        self.session.enable("t", "dbo_t_v2")
        self.highwater("snapshot", self.name, "t")
        self.wait("the snapshot waits", lambda: "reach the new capture instance" in json.dumps(self.task()))
        self.insert("third")
        self.wait("all rows and the change have the column", lambda: self.delivered().count('"added":7') == 4)
        self.assertEqual(self.operations().count("("), 2)

    def test_always_reads_at_every_start(self) -> None:
        self.start({"snapshot.mode": "always"})
        self.highwater("connector", "restart", self.name)
        self.wait("the second snapshot ends", lambda: self.operations() == "(r)c(rr)")

    def test_a_move_to_a_time_delivers_later_changes_again(self) -> None:
        self.start()
        moment = self.session.value("SELECT MAX(tran_end_time) FROM cdc.lsn_time_mapping WHERE tran_id <> 0x00")
        self.stop()
        self.paste(f"highwater offsets set {self.name} --to {moment.isoformat(timespec='milliseconds')}Z --dry-run")
        self.resume()
        self.wait("the change arrives again", lambda: self.operations() == "(r)cc")
