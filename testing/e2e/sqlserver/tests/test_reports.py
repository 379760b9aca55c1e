"""Ten faults that were reported publicly against other SQL Server connectors. The reproductions are Highwater's own."""

import time

from testing.e2e.sqlserver.tests.harness import PAGE, READER, SourceTest
from testing.support.sqlserver_database import quoted

WIDE = f"id int PRIMARY KEY, {', '.join(f'c{n} int' for n in range(2, 10))}, body nvarchar(max)"
WIDE_ROW = "(1, 2, 3, 4, 5, 6, 7, 8, 9, N'the text')"


def lsn_text(lsn):
    return f"{lsn[:4].hex()}:{lsn[4:8].hex()}:{lsn[8:].hex()}"


class AnyServer(SourceTest):
    def test_s1_a_row_exists_after_an_update_of_a_unique_column(self):
        """powersync-ja/powersync-service#742"""
        self.table("t", "id int PRIMARY KEY, code int", "(1, 10), (2, 20)")
        self.sql("CREATE UNIQUE INDEX codes ON t (code)")
        self.start()
        self.sql("UPDATE t SET code = 11 WHERE id = 1; UPDATE t SET code = code + 9")
        self.assertEqual(self.replica(), {1: {"id": 1, "code": 20}, 2: {"id": 2, "code": 29}})

    def test_s3_a_large_column_that_is_set_to_null(self):
        """debezium/debezium#8064"""
        self.table("t", WIDE, WIDE_ROW)
        self.start()
        self.sql("UPDATE t SET body = NULL")
        ((op, before, after),) = self.changes()
        self.assertEqual((op, before["body"], after["body"]), ("u", "the text", None))
        self.assertEqual(self.sql("SELECT DISTINCT __$update_mask FROM cdc.dbo_t_CT"), [(b"\x02\x00",)])

    def test_s4_an_unchanged_large_column_is_never_null(self):
        """debezium/dbz#1164"""
        self.table("t", WIDE, WIDE_ROW)
        self.start()
        self.sql("UPDATE t SET c2 = 0")
        ((_, before, after),) = self.changes()
        self.assertEqual((before["body"], after["body"], before["c2"], after["c2"]), ("the text", "the text", 2, 0))

    def test_s5_cleanup_passes_a_stopped_connector(self):
        """apache/flink-cdc#2354"""
        self.table("t", "id int PRIMARY KEY")
        self.start()
        self.stop()
        self.sql("INSERT INTO t VALUES (1)")
        self.captured()
        self.sql(self.cleanup("dbo_t"))
        self.connector.resume()
        error = self.connector.failure()
        for part in (
            "SQLSERVER_CHANGES_CLEANED",
            "dbo.t",
            lsn_text(self.session.value("SELECT sys.fn_cdc_get_min_lsn('dbo_t')")),
        ):
            self.assertIn(part, error)

    def test_s6_a_position_at_the_low_bound_resumes(self):
        """debezium/dbz#1942"""
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.start({"snapshot.mode": "when_needed"})
        self.stop()
        mark = "0x" + self.connector.offset()["commit_lsn"].replace(":", "")
        for instance in ("dbo_t", "dbo_zz_marker"):
            self.sql(f"EXEC sys.sp_cdc_cleanup_change_table @capture_instance = '{instance}', @low_water_mark = {mark}")
        self.sql("INSERT INTO t VALUES (2)")
        self.connector.resume()
        self.assertEqual(self.ids("rc"), ["r1", "c2"])

    def test_s8_a_dropped_column_is_absent(self):
        """DBZ-2716"""
        self.table("t", "id int PRIMARY KEY, gone int NOT NULL, kept int")
        self.start()
        self.stop()
        self.sql("INSERT INTO t VALUES (1, 5, 6)")
        self.sql("ALTER TABLE t DROP COLUMN gone")
        self.sql("INSERT INTO t VALUES (2, 7)")
        self.captured()
        self.connector.resume()
        rows = [after for _, _, after in self.changes()]
        self.assertEqual(rows, [{"id": 1, "gone": 5, "kept": 6}, {"id": 2, "kept": 7}])

    def test_s9_names_with_special_characters(self):
        """DBZ-9091, DBZ-7893"""
        names = ["a]b", "a[b", "a%b", "a#b", "a b", "a'b", "a.b"]
        for number, name in enumerate(names):
            self.table(name, f"{quoted(name)} int PRIMARY KEY", "(1), (2)", instance=f"{name}{number}")
        self.start({"incremental.snapshot.chunk.size": "1"})
        self.sql("".join(f"INSERT INTO {quoted(name)} VALUES (3);" for name in names))
        found = [(it.value["source"]["table"], *it.value["after"].items()) for it in self.records("rc")]
        self.assertCountEqual(found, [(name, (name, row)) for name in names for row in (1, 2, 3)])

    def test_s10_a_login_without_the_gating_role_is_refused(self):
        """DBZ-4346"""
        self.table("t", "id int PRIMARY KEY", role="cdc_readers")
        error = self.refusal()
        self.assertIn("SQLSERVER_PERMISSION", error)
        self.assertIn(f"ALTER ROLE [cdc_readers] ADD MEMBER [{READER}]", error)


class Switched(SourceTest):
    def test_s1_a_delete_and_an_insert_with_one_seqval_are_one_update(self):
        self.use_own_double(deferred_updates=1)
        self.table("t", "id int PRIMARY KEY, n int", "(1, 1)")
        self.start({"streaming.fetch.size": "1"})
        self.sql("UPDATE t SET n = 2")
        self.assertEqual(self.changes(), [("u", {"id": 1, "n": 1}, {"id": 1, "n": 2})])

    def shift_keys_across_kills(self, is_time_to_kill):
        """Kills the server twice inside one transaction, in which the seqval falls while the command id rises."""
        self.use_own_double(shared_seqvals=1)
        # The rows are large, so that the connector writes some before it has read all.
        self.table("t", "id int PRIMARY KEY, body varchar(max)", ", ".join(f"({n}, NULL)" for n in range(1, 21)))
        self.sql("UPDATE t SET body = REPLICATE(CAST('x' AS varchar(max)), 60000)")
        self.start({"streaming.fetch.size": "2"})
        self.on_statement(PAGE + ".*dbo_t_CT", "hang", skip=8)
        self.sql("UPDATE t SET id = id + 1")
        for is_first in (True, False):
            self.connector.wait("a page hangs", self.hooks_ran)
            self.connector.wait("a part is written", is_time_to_kill)
            self.server.kill()
            if is_first:
                self.on_statement(PAGE + ".*dbo_t_CT", "hang", skip=8)
            self.server.start()
        self.assertEqual(self.ids(), [f"d{n}" for n in range(1, 21)] + [f"c{n}" for n in range(2, 22)])

    def test_s2_a_restart_delivers_the_rest_of_a_transaction(self):
        """debezium/debezium#7728"""
        self.use_own_server()
        stored = [0]

        def is_stored():
            index = self.connector.offset().get("event_index", 0)
            written = sum(it.op in ("d", "c") and "body" in str(it.value) for it in self.connector.records())
            if stored[-1] < index == written:
                stored.append(index)
                return True
            return False

        self.shift_keys_across_kills(is_stored)

    def test_s2_exactly_once(self):
        self.use_own_server(exactly_once="enabled")
        uncommitted = ("-X", "isolation.level=read_uncommitted", "-f", "%s")
        self.shift_keys_across_kills(lambda: b'"op":"d"' in self.connector.kcat(self.name, *uncommitted))

    def test_s5_cleanup_between_the_statements_of_a_window(self):
        """apache/flink-cdc#2462. Cleanup runs before the first page, before a later one, and during a scan."""
        for options in ({}, {"skip": 1}, {"after_rows": 1}):
            with self.subTest(options):
                self.use(self.address)
                self.table("t", "id int PRIMARY KEY")
                self.start({"streaming.fetch.size": "2"})
                self.on_statement(PAGE + ".*dbo_t_CT", self.cleanup("dbo_t"), **options)
                self.sql("EXEC sys.sp_cdc_stop_job; INSERT INTO t VALUES (1), (2), (3), (4), (5)")
                self.sql("INSERT INTO t VALUES (6); EXEC sys.sp_cdc_start_job")
                self.assertIn("SQLSERVER_CHANGES_CLEANED", self.connector.failure())
                ids = [
                    it.key["id"]
                    for it in self.connector.records()
                    if it.op == "c" and it.value["source"]["table"] == "t"
                ]
                self.assertEqual(ids, [1, 2][: len(ids)])

    def test_s7_times_are_utc_and_order_is_by_lsn(self):
        """DBZ-3479, airbytehq/airbyte#24079"""
        self.use_own_double(time_zone="America/St_Johns")
        self.table("t", "id int PRIMARY KEY")
        self.start()
        began = time.time()
        self.sql("INSERT INTO t VALUES (1); EXEC sim.switch 'clock_shift', '-1800'; INSERT INTO t VALUES (2)")
        ended = time.time()
        records = self.records()
        self.assertEqual([it.key["id"] for it in records], [1, 2])
        for record, shift in zip(records, (0, 1800), strict=True):
            self.assertTrue(began - 1 < record.value["source"]["ts_ms"] / 1000 + shift < ended + 1, record)

    def test_s7_a_named_zone_is_right_across_a_clock_change(self):
        self.use_own_double(time_zone="Europe/Berlin")
        self.table("t", "id int PRIMARY KEY")
        self.start({"database.server.timezone": "Europe/Berlin"})
        self.stop()
        # Noon UTC on 2040-01-15 and 2040-07-15.
        moments = [2_210_241_600, 2_225_966_400]
        for number, moment in enumerate(moments):
            self.session.switch(clock_shift=moment - time.time())
            self.sql(f"INSERT INTO t VALUES ({number})")
        self.connector.resume()
        hours = [round(it.value["source"]["ts_ms"] / 3_600_000) for it in self.records()]
        self.assertEqual(hours, [moment // 3600 for moment in moments])
