"""Schema changes: ids, `ddl` records, values that appear without row events, and the barrier."""

from typing import Any

from testing.e2e.sqlserver.tests.harness import READER, SourceTest

DISABLE = "EXEC sys.sp_cdc_disable_table @source_schema = 'dbo', @source_name = '{}', @capture_instance = 'all'"


class MigrationTest(SourceTest):
    def barrier(self) -> dict[str, Any]:
        """Waits until everything committed so far is in the trail, and returns the barrier's answer."""
        answer: dict[str, Any] = {}

        def is_reached() -> bool:
            body = {"barrier": answer["barrier"]} if answer else {}
            answer.update(self.server.rest("POST", f"/highwater/v1/connectors/{self.name}/barrier", body))
            return bool(answer["state"] == "reached")

        self.connector.wait("the barrier is reached", is_reached)
        return answer

    def events(self, table: str) -> list[str]:
        """Returns a table's operations after a barrier. A `ddl` record is shown as its actions."""
        self.barrier()
        records = [record for record in self.connector.records() if record.value["source"]["table"] == table]
        return [
            "+".join(action["action"] for action in record.value["schema_change"]["actions"])
            if record.op == "ddl"
            else record.op
            for record in records
        ]

    def copy(self, table: str) -> list[dict[str, Any]]:
        """Returns the rows of a table's last snapshot, after a barrier."""
        self.barrier()
        rows: list[dict[str, Any]] = []
        for record in self.connector.records():
            if record.value["source"]["table"] == table and record.op in ("snapshot_begin", "r"):
                rows = [*rows, record.value["after"]] if record.op == "r" else []
        return rows


class AnyServer(MigrationTest):
    def test_a_new_column_causes_a_second_read_only_if_it_has_values(self) -> None:
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.table("u", "id int PRIMARY KEY", "(1)")
        self.start()
        self.sql("ALTER TABLE t ADD n int NOT NULL DEFAULT 5; ALTER TABLE u ADD n int")
        for table in "tu":
            self.session.enable(table, f"{table}_v2")
        self.assertEqual(self.copy("t"), [{"id": 1, "n": 5}])
        self.assertEqual(self.events("u"), ["snapshot_begin", "r", "snapshot_end", "column_added"])

    def test_a_rounding_type_change_causes_a_second_read(self) -> None:
        self.table("t", "id int PRIMARY KEY, n decimal(5, 2)", "(1, 1.26)")
        self.start()
        self.sql("ALTER TABLE t ALTER COLUMN n decimal(9, 2)")
        self.assertEqual(self.events("t")[3:], ["column_retyped"])
        self.stop()
        self.sql("ALTER TABLE t ALTER COLUMN n decimal(9, 1); ALTER TABLE t ALTER COLUMN n decimal(9, 2)")
        self.captured()
        self.connector.resume()
        self.assertEqual(self.copy("t"), [{"id": 1, "n": "1.30"}])

    def test_without_a_second_read_the_table_is_stale(self) -> None:
        self.table("t", "id int PRIMARY KEY, n decimal(5, 2)", "(1, 1.26)")
        self.start({"table.change.handling.mode": "warn"})
        self.sql("ALTER TABLE t ALTER COLUMN n decimal(5, 1)")
        self.assertEqual([stale["table"] for stale in self.barrier()["stale_tables"]], ["dbo.t"])
        self.cli("snapshot", self.name, "dbo.t")
        self.assertEqual(self.barrier()["stale_tables"], [])

    def test_a_column_is_dropped_between_the_rows_that_have_it_and_those_that_do_not(self) -> None:
        self.table("t", "id int PRIMARY KEY, n int")
        self.start()
        self.stop()
        self.sql("INSERT INTO t VALUES (1, 1); ALTER TABLE t DROP COLUMN n")
        self.sql("INSERT INTO t VALUES (2)")
        self.connector.resume()
        self.assertEqual(self.events("t")[2:], ["c", "column_dropped", "c"])
        self.assertEqual([after for _, _, after in self.changes()], [{"id": 1, "n": 1}, {"id": 2}])

    def test_an_excluded_column_stays_hidden_until_its_rule_is_removed(self) -> None:
        self.table("t", "id int PRIMARY KEY, card varchar(9)", "(1, 'secret')")
        self.start({"column.exclude.list": "dbo.t.card"})
        self.stop()
        self.sql(f"EXEC sp_rename 't', 'u'; {DISABLE.format('u')}; EXEC sp_rename 'u.card', 'number', 'COLUMN'")
        self.session.enable("u")
        self.connector.resume()
        self.assertEqual(self.copy("u"), [{"id": 1}])
        self.assertNotIn("secret", str(self.connector.records()))
        self.cli("connector", "patch", self.name, "column.exclude.list=")
        self.connector.wait("it is read again", lambda: self.copy("u") == [{"id": 1, "number": "secret"}])

    def test_a_renamed_table_is_emptied_and_read_under_its_new_name(self) -> None:
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.start()
        self.sql("EXEC sp_rename 't', 'u'")
        self.assertEqual(self.events("u"), ["table_renamed", "snapshot_begin", "r", "snapshot_end"])
        self.assertEqual(self.copy("t"), [])

    def test_a_listed_table_stays_in_its_pipeline_until_another_takes_its_name(self) -> None:
        self.table("t", "id int PRIMARY KEY, card varchar(9)", "(1, 'secret')")
        self.table("other", "id int PRIMARY KEY", "(9)")
        lists = {"table.include.list": "dbo.t,dbo.zz_marker", "column.exclude.list": "dbo.t.card"}
        self.start(lists | {"recovery.policy": "manual"})
        self.sql("EXEC sp_rename 't', 'u'")
        self.assertEqual(self.copy("u"), [{"id": 1}])

        self.stop()
        self.sql("EXEC sp_rename 'u', 'v'; INSERT INTO v VALUES (2, 'secret')")
        self.connector.resume()
        self.assertEqual([self.copy("u"), self.copy("v")], [[], [{"id": 1}, {"id": 2}]])

        self.sql("EXEC sp_rename 'other', 't'")
        self.assertEqual([self.copy("t"), self.copy("v")], [[{"id": 9}], []])

    def test_swapped_tables_are_not_read_again_if_consumers_follow_ids(self) -> None:
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.table("u", "id int PRIMARY KEY", "(2)")
        self.start({"consumers.follow.ids": "true"})
        self.stop()
        self.sql("EXEC sp_rename 't', 'x'; EXEC sp_rename 'u', 't'; EXEC sp_rename 'x', 'u'; INSERT INTO u VALUES (3)")
        self.connector.resume()
        self.assertEqual(self.events("u")[3:], ["table_renamed+table_replaced", "c"])
        self.assertEqual(self.events("t")[3:], ["table_renamed"])

    def test_a_drop_is_announced_only_if_it_is_proved(self) -> None:
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.table("u", "id int PRIMARY KEY", "(1)")
        self.start()
        self.sql("DROP TABLE t")
        self.assertEqual(self.events("t")[3:], [])
        self.sql(f"GRANT VIEW DEFINITION TO {READER}; DROP TABLE u")
        self.assertEqual(self.events("u")[3:], ["table_dropped", "snapshot_begin", "snapshot_end"])

    def test_starting_over_empties_a_table_that_was_dropped_meanwhile(self) -> None:
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.start()
        self.stop()
        self.sql(f"GRANT VIEW DEFINITION TO {READER}; DROP TABLE t")
        self.connector.rest("DELETE", "/offsets")
        self.connector.resume()
        self.assertEqual(self.events("t")[3:], ["table_dropped", "snapshot_begin", "snapshot_end"])

    def test_lost_changes_leave_a_gap_record_before_the_second_read(self) -> None:
        self.table("t", "id int PRIMARY KEY")
        self.start()
        self.stop()
        self.sql(f"{DISABLE.format('t')}; INSERT INTO t VALUES (1)")
        self.session.enable("t")
        self.connector.resume()
        self.assertEqual(self.events("t")[2:], ["gap", "snapshot_begin", "r", "snapshot_end"])

    def test_the_last_row_is_marked_after_a_full_chunk_and_before_empty_tables(self) -> None:
        self.table("t", "id int PRIMARY KEY", "(1), (2)")
        self.table("zzz", "id int PRIMARY KEY")
        self.start({"incremental.snapshot.chunk.size": "1"})
        marks = [record.value["source"]["snapshot"] for record in self.connector.records() if record.op == "r"]
        self.assertEqual(marks, ["first", "last_in_data_collection", "last"])


class Switched(MigrationTest):
    def test_a_barrier_waits_for_the_capture_job(self) -> None:
        self.use_own_double()
        self.table("t", "id int PRIMARY KEY")
        self.start()
        self.sql("EXEC sys.sp_cdc_stop_job; INSERT INTO t VALUES (1); CREATE TABLE u (id int PRIMARY KEY)")
        self.sql("INSERT INTO u VALUES (2)")
        self.session.enable("u")
        # The job stays stopped for as long as the barrier takes to query it five times.
        self.on_statement("tran_count", "EXEC sys.sp_cdc_start_job", skip=5)
        self.assertEqual(self.events("t")[2:], ["c"])
        self.assertEqual(self.events("u"), ["table_created", "snapshot_begin", "r", "snapshot_end"])
