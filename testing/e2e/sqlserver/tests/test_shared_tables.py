"""Tables that another tool captures too, through a capture instance of its own (debezium/dbz#960)."""

# suite: part=sqlserver-shared full

import json
import re
import shlex
from typing import Any

from testing.e2e.sqlserver.tests.harness import READER
from testing.e2e.sqlserver.tests.test_migrations import MigrationTest

COLUMNS = "id int PRIMARY KEY, item varchar(9), n int"
INCLUDE, EXCLUDE = "internal.capture.instance.include.list", "internal.capture.instance.exclude.list"
ONE_READ = ["snapshot_begin", "r", "snapshot_end"]


class SharedTableTest(MigrationTest):
    def create_table(self) -> None:
        """Creates the table t with one row, and without a capture instance."""
        self.sql(f"CREATE TABLE t ({COLUMNS}); INSERT INTO t VALUES (1, 'bolt', 1)")

    def drop_instance(self, name: str) -> None:
        self.sql(f"EXEC sys.sp_cdc_disable_table 'dbo', 't', '{name}'")

    def findings(self) -> list[dict[str, Any]]:
        """Returns the doctor's findings about this connector's tables, none of which may drop an instance."""
        found = json.loads(self.server.run(["doctor", "--output", "json"]).stdout)["findings"]
        own = [it for it in found if self.name in it["subject"] and "capture instance" in it["what"]]
        self.assertNotIn("sp_cdc_disable_table", json.dumps(own))
        return own

    def remedy(self, words: str) -> str:
        self.barrier()
        return str(next(it["do"] for it in self.findings() if words in it["what"]))

    def paste(self, remedy: str) -> None:
        """Runs a remedy's T-SQL, and the commands that it requires unconditionally."""
        statements, *commands = remedy.partition("database administrator: ")[2].split("; then")
        self.sql(statements)
        for command in commands:
            if match := re.fullmatch(": highwater (.*)", command):
                done = self.server.run(shlex.split(match[1]))
                self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def stale_tables(self) -> list[str]:
        return [it["table"] for it in self.barrier()["stale_tables"]]

    def assert_whole_rows_arrive(self) -> None:
        self.sql("UPDATE t SET item = 'screw'; INSERT INTO t (id, item, n) VALUES (2, 'nut', 2)")
        self.barrier()
        self.assertEqual({key: row.get("item") for key, row in self.replica().items()}, {1: "screw", 2: "nut"})

    def assert_undisturbed(self) -> None:
        self.assert_whole_rows_arrive()
        self.assertEqual(self.events("t"), [*ONE_READ, "u", "c"])
        self.assertEqual([it for it in self.findings() if it["severity"] != "note"], [])


class AnyServer(SharedTableTest):
    def test_a_narrower_instance_that_is_added_later_is_ignored(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.start()
        self.session.enable("t", "other_tool", columns="id,n")
        self.assert_undisturbed()
        self.assertEqual(self.findings(), [])
        self.cli("snapshot", self.name, "dbo.t")
        self.assertEqual([row["item"] for row in self.copy("t")], ["screw", "nut"])

    def test_a_gated_instance_that_is_added_while_stopped_is_ignored(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.start()
        self.stop()
        self.session.enable("t", "other_tool", role="other_readers")
        self.captured()
        self.connector.resume()
        self.assert_undisturbed()

    def test_an_instance_whose_change_table_is_denied_is_ignored(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.session.enable("t", "other_tool")
        self.sql(f"GRANT VIEW DEFINITION TO {READER}; DENY SELECT ON cdc.other_tool_CT TO {READER}")
        self.start()
        self.assert_undisturbed()

    def test_the_first_start_chooses_the_readable_instance_with_all_columns(self) -> None:
        for options in ({"columns": "id,n"}, {"role": "other_readers"}):
            for order in (("other_tool", "whole"), ("whole", "other_tool")):
                with self.subTest(options=options, order=order):
                    self.use(self.address)
                    self.create_table()
                    for name in order:
                        self.session.enable("t", name, **(options if name == "other_tool" else {}))
                    self.start()
                    self.assert_undisturbed()

    def test_an_instance_need_not_have_excluded_or_dropped_columns(self) -> None:
        self.table("t", f"{COLUMNS}, card int", "(1, 'bolt', 1, 7)")
        self.start({"column.exclude.list": "dbo.t.card"})
        self.sql("ALTER TABLE t DROP COLUMN n; ALTER TABLE t ADD added int")
        self.session.enable("t", "second", columns="id,item,added")
        self.sql("INSERT INTO t VALUES (2, 'nut', 7, 5)")
        self.assertEqual(self.replica()[2], {"id": 2, "item": "nut", "added": 5})
        self.assertIn("if no other tool reads it", self.remedy("does not need capture instance dbo_t"))

    def test_a_new_column_does_not_justify_the_loss_of_another(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.start()
        self.sql("ALTER TABLE t ADD added int")
        self.session.enable("t", "other_tool", columns="id,added")
        self.assert_whole_rows_arrive()
        self.assertIn("does not read other_tool", self.remedy("dbo_t lacks these columns of dbo.t: added"))

        self.sql("UPDATE t SET added = 5")
        self.drop_instance("other_tool")
        self.paste(self.remedy("lacks these columns"))
        self.assertEqual([row["added"] for row in self.copy("t")], [5, 5])

    def test_the_remedy_for_a_wider_gated_instance_is_its_role(self) -> None:
        self.create_table()
        self.session.enable("t", "whole", role="readers")
        self.session.enable("t", "narrow", columns="id,n")
        self.start()
        self.paste(self.remedy("narrow lacks these columns of dbo.t: item"))
        self.connector.wait("it is read again", lambda: self.copy("t") == [{"id": 1, "item": "bolt", "n": 1}])
        self.assert_whole_rows_arrive()

    def test_an_older_instance_adds_no_column_that_consumers_never_had(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.session.enable("t", "withholding", columns="id,n")
        self.start({EXCLUDE: "dbo_t"})
        self.cli("connector", "patch", self.name, f"{EXCLUDE}=")
        self.connector.wait("it warns", lambda: "the older dbo_t" in str(self.connector.rest("GET", "/status")))
        self.cli("snapshot", self.name, "dbo.t")
        self.assertEqual(self.events("t"), ONE_READ * 2)
        self.assertEqual(self.copy("t"), [{"id": 1, "n": 1}])
        self.cli("connector", "patch", self.name, f"{EXCLUDE}=withholding")
        self.connector.wait("it is read again", lambda: self.copy("t") == [{"id": 1, "item": "bolt", "n": 1}])

    def test_a_reset_of_the_offset_adds_no_column_that_consumers_never_had(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.session.enable("t", "withholding", columns="id,n")
        self.start({EXCLUDE: "dbo_t"})
        self.barrier()
        self.cli("connector", "patch", self.name, f"{EXCLUDE}=")
        self.stop()
        self.connector.rest("DELETE", "/offsets")
        self.connector.resume()
        self.barrier()
        self.assertEqual(self.events("t").count("snapshot_begin"), 2)
        self.assertEqual(self.copy("t"), [{"id": 1, "n": 1}])

    def test_a_hidden_change_table_is_a_missing_permission(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.sql(f"DENY SELECT ON cdc.dbo_t_CT TO {READER}")
        self.assertIn("SQLSERVER_PERMISSION", self.refusal())

    def test_a_table_that_is_left_with_a_narrower_instance_is_stale_until_the_remedy(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.session.enable("t", "other_tool", columns="id,n")
        self.start({"consumers.follow.ids": "true"})
        self.drop_instance("dbo_t")
        self.assertEqual(self.stale_tables(), ["dbo.t"])
        # Consumers still have the old value, although no row of the source has one.
        self.sql("UPDATE t SET item = NULL")
        self.paste(self.remedy("other_tool lacks these columns of dbo.t: item"))
        self.assertEqual(self.copy("t"), [{"id": 1, "item": None, "n": 1}])
        self.assertEqual(self.stale_tables(), [])

    def test_only_the_cleanup_of_the_instance_in_use_loses_changes(self) -> None:
        """DBZ-9212"""
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.session.enable("t", "other_tool", columns="id,n")
        self.start()
        for instance in ("other_tool", "dbo_t"):
            self.stop()
            self.sql("UPDATE t SET n = n + 1")
            self.captured()
            self.sql(self.cleanup(instance))
            self.connector.resume()
            if instance == "other_tool":
                self.assertEqual(self.replica(), {1: {"id": 1, "item": "bolt", "n": 2}})
        self.assertIn("SQLSERVER_CHANGES_CLEANED", self.connector.failure())

    def test_a_rewind_reads_the_old_instance_up_to_the_new_one(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.start()
        earlier = self.captured().hex()
        self.sql("UPDATE t SET n = 2; ALTER TABLE t ADD added int")
        self.session.enable("t", "second")
        self.sql("UPDATE t SET added = 5")
        self.barrier()
        self.stop()
        done = self.server.run(["offsets", "set", self.name, "--to", earlier, "--reason", "a test"])
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.connector.resume()
        self.assertEqual(self.stale_tables(), [])
        self.assertEqual([after.get("added") for _, _, after in self.changes()], [None, 5, None, 5])

    def test_an_excluded_instance_is_not_followed(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.start({EXCLUDE: "OTHER_.*"})
        self.sql("ALTER TABLE t ADD added int")
        self.session.enable("t", "other_tool")
        self.assert_whole_rows_arrive()
        self.assertEqual(self.events("t"), [*ONE_READ, "u", "c"])

    def test_the_include_list_reports_what_it_misses_and_gets_the_new_instance(self) -> None:
        self.table("t", COLUMNS, "(1, 'bolt', 1)")
        self.table("u", COLUMNS, "(1, 'bolt', 1)")
        self.assertIn("cannot be combined", self.refusal({INCLUDE: "a", EXCLUDE: "b"}))
        self.start({INCLUDE: "dbo_t,dbo_zz_marker,typo"})
        self.assertEqual(self.events("u"), [])
        self.remedy("leaves no capture instance for dbo.u")
        self.remedy("the pattern typo")

        self.sql("ALTER TABLE t ADD added int NOT NULL DEFAULT 5")
        self.paste(self.remedy("lacks these columns"))
        self.connector.wait("it is read again", lambda: self.copy("t")[0].get("added") == 5)
