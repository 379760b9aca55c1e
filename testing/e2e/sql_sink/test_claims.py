"""A SQL copy changes only the tables that it has claimed, and only its own rows of a merged table."""

# suite: part=sql-sink/claims only=Pipelines.test_a_later_table,Merges.test_equal_keys
# suite: part=sql-sink/claims-all full

import re
import shlex
import shutil

from testing.e2e.pipelines.shop import ShopTest
from testing.e2e.sql_sink.sink_test import CONSENT, FOLLOW, FOLLOWED, SinkTest
from testing.support.waiting import wait_until

NOTES = "CREATE TABLE notes (id int PRIMARY KEY, body text)"
OWN = f"{NOTES}; INSERT INTO notes VALUES (1, 'own'), (2, 'own')"
LATER = f"{NOTES}; INSERT INTO notes VALUES (1, 'source'), (3, 'source')"
OWN_ROWS = ("1|own", "2|own")
SOURCE_ROWS = ("1|source", "3|source")
MERGING = {"truncate.enabled": "false", "snapshot.delete.enabled": "false"}


def consent_in(text):
    return shlex.split(re.search(rf"highwater (connector patch \S+ '?{CONSENT}=[^\s'\"\\]+'?)", text)[1])


class Postgres(SinkTest):
    def begin(self, settings=None):
        self.replicate(FOLLOW | {CONSENT: ""} | (settings or {}), FOLLOWED)
        self.settle()

    def stops(self):
        """Waits for the stop of a table, checks that the others continue, and returns the warning."""
        warning = self.wait("a table stops", lambda: "rename" in (it := self.fact("warnings") or "").lower() and it)
        self.settle()
        return warning

    def catches_up(self, *rows, table="notes"):
        self.shows(f"SELECT id, body FROM {table}", *rows)
        self.wait("no table is incomplete", lambda: self.fact("rows_written") and not self.fact("copies_incomplete"))

    def test_no_change_of_the_source_reaches_the_targets_own_table(self):
        self.target(OWN)
        self.begin()
        self.source(LATER)
        self.stops()

        for change in "DELETE FROM notes", "TRUNCATE notes", "ALTER TABLE notes DROP body", "DROP TABLE notes":
            self.source(change)
            self.settle()
        self.has_no_warning()
        self.shows("SELECT * FROM notes", *OWN_ROWS)

    def test_a_consent_survives_a_kill_and_covers_one_table(self):
        self.target(f"{OWN}; INSERT INTO notes SELECT a.id * 100 + b.id, 'own' FROM notes a, notes b")
        self.source(LATER)
        self.begin()
        consent = consent_in(self.stops())
        self.server.kill()
        self.server.start()
        self.assertEqual(consent_in(self.stops()), consent)

        self.highwater(*consent)
        self.catches_up(*SOURCE_ROWS)

        # The table is replaced while the sink has its definition cached.
        self.target(f"DROP TABLE notes; {OWN}")
        self.source("UPDATE notes SET body = 'changed'")
        self.assertNotEqual(consent_in(self.stops()), consent)
        self.shows("SELECT * FROM notes", *OWN_ROWS)

    def test_a_view_keeps_its_name_until_the_printed_statement_frees_it(self):
        self.begin()
        self.target("CREATE VIEW notes AS SELECT id, note AS body FROM t")
        self.source(LATER)
        warning = self.stops()
        self.assertNotIn("convert it", warning)
        self.target(warning.rpartition("rename it: ")[2])
        self.catches_up(*SOURCE_ROWS)

    def test_a_rename_waits_until_its_name_is_free(self):
        self.target(OWN)
        self.source(LATER.replace("notes", "drafts"))
        self.begin()
        self.shows("SELECT * FROM drafts", *SOURCE_ROWS)
        self.source("ALTER TABLE drafts RENAME TO notes; DELETE FROM notes WHERE id = 1")
        warning = self.stops()
        self.shows("SELECT * FROM notes", *OWN_ROWS)
        self.shows("SELECT * FROM drafts", *SOURCE_ROWS)

        self.target(re.search("run (.*) in the target", warning)[1])
        self.catches_up("3|source")

    def test_a_stopped_table_that_is_renamed_gets_all_its_rows(self):
        self.target(OWN)
        self.begin()
        self.source(LATER)
        self.stops()
        self.source("ALTER TABLE notes RENAME TO drafts")
        self.catches_up(*SOURCE_ROWS, table="drafts")
        self.shows("SELECT * FROM notes", *OWN_ROWS)

    def test_the_copy_of_a_dropped_table_may_be_reused(self):
        self.source(LATER)
        self.begin()
        self.shows("SELECT * FROM notes", *SOURCE_ROWS)
        self.target("ALTER TABLE notes ADD extra int")
        self.source("DROP TABLE notes")
        self.shows("SELECT count(*) FROM notes", "0")
        self.target("INSERT INTO notes (id, body) VALUES (1, 'own'), (2, 'own')")

        self.source(LATER)
        self.stops()
        self.shows("SELECT id, body FROM notes", *OWN_ROWS)

    def test_partitions_stop_with_their_table(self):
        self.target(OWN)
        self.begin()
        self.source(f"""{NOTES} PARTITION BY LIST (id); CREATE TABLE odd PARTITION OF notes FOR VALUES IN (1, 3);
            INSERT INTO notes VALUES (1, 'source'), (3, 'source')""")
        warning = self.stops()
        self.shows("SELECT * FROM notes", *OWN_ROWS)

        self.target(re.search("run (.*) in the target", warning)[1])
        self.catches_up(*SOURCE_ROWS)

    def test_a_sink_that_keeps_deleted_rows_stops_whole_and_loses_none(self):
        self.target(OWN)
        self.begin({"delete.enabled": "false"})
        self.source(LATER)
        remedy = self.fails("SQL_SINK_TABLE")
        self.shows("SELECT * FROM notes", *OWN_ROWS)

        self.highwater(*consent_in(remedy))
        self.wait("the task runs", lambda: self.task().get("state") == "RUNNING")
        self.shows("SELECT * FROM notes", "2|own", *SOURCE_ROWS)

    def test_two_tables_of_one_source_merge_until_their_keys_meet(self):
        self.source("CREATE TABLE u (id int PRIMARY KEY, note text); INSERT INTO u VALUES (-1, 'u'), (-2, 'u')")
        self.replicate(MERGING | {"collection.name.format": "t"})
        self.source("UPDATE u SET id = -3 WHERE id = -2; DELETE FROM u WHERE id = -1; INSERT INTO t VALUES (-1, 't')")
        self.highwater("snapshot", f"{self.name}-source", "public.t", "public.u", "--wait")
        self.source("INSERT INTO t VALUES (2, 't')")
        self.shows("SELECT * FROM t", "1|first", "-3|u", "-1|t", "2|t")

        self.source("INSERT INTO t VALUES (7, 't'); INSERT INTO u VALUES (7, 'u')")
        self.fails("SQL_SINK_TABLE")
        self.assertIn("id=7", self.seen[-1]["what"])
        self.assertNotIn("7|u", self.target("SELECT * FROM t"))

    def test_a_collision_ends_with_separate_tables_that_have_all_rows(self):
        self.source("CREATE TABLE u (id int PRIMARY KEY, note text); INSERT INTO u VALUES (-1, 'u')")
        self.replicate(MERGING | {"collection.name.format": "t"})
        self.shows("SELECT * FROM t", "1|first", "-1|u")
        self.source("INSERT INTO u VALUES (1, 'u')")

        names = re.search(r"set table.name.format to (\S+)", self.fails("SQL_SINK_TABLE"))[1]
        self.highwater("connector", "patch", self.name, f"table.name.format={names}")
        self.highwater("snapshot", f"{self.name}-source", "public.t", "public.u", "--wait")
        self.wait("the task runs", lambda: self.task().get("state") == "RUNNING")
        self.shows(f"SELECT * FROM {self.name}_public_t", "1|first")
        self.shows(f"SELECT * FROM {self.name}_public_u", "1|u", "-1|u")
        self.shows("SELECT * FROM t", "1|first", "-1|u")

    def test_merged_tables_keep_their_rows_through_renames(self):
        self.source("CREATE TABLE u (id int PRIMARY KEY, note text); INSERT INTO u VALUES (-1, 'u')")
        self.replicate(FOLLOW | MERGING | {"collection.name.format": "t"}, FOLLOWED)
        self.shows("SELECT * FROM t", "1|first", "-1|u")
        self.source("ALTER TABLE u RENAME TO v; ALTER TABLE t RENAME TO s")
        self.source("UPDATE v SET note = 'v'; UPDATE s SET note = 's'")
        self.shows("SELECT * FROM t", "1|s", "-1|v")

        self.source("CREATE TABLE u (id int PRIMARY KEY, note text); INSERT INTO u VALUES (-1, 'new')")
        self.fails("SQL_SINK_TABLE")
        self.shows("SELECT * FROM t", "1|s", "-1|v")

    def test_a_table_that_replaces_an_adopted_one_keeps_its_rows(self):
        self.target(NOTES + (" COMMENT 'it''s mine'" if self.is_mysql else ""))
        self.source(LATER)
        self.begin()
        self.shows("SELECT * FROM notes", *SOURCE_ROWS)
        if self.is_mysql:
            self.assertRegex(self.target("SHOW CREATE TABLE notes"), "it''s mine highwater:")
        self.source("UPDATE notes SET body = 'kept'")
        self.shows("SELECT * FROM notes", "1|kept", "3|kept")

        self.target(f"DROP TABLE notes; {OWN}")
        self.source("UPDATE notes SET body = 'changed'; TRUNCATE notes")
        self.stops()
        self.shows("SELECT * FROM notes", *OWN_ROWS)


class MariaDb(Postgres):
    is_mysql = True


class PipelineCase(ShopTest):
    def says(self, text):
        def status():
            return self.server.run(["status"]).stdout

        return wait_until(f"the status has {text!r}", lambda: text in (it := status()) and it, 60, 0.2, status)

    def start(self, **destination):
        self.serve()
        self.write({"copy": self.login("copy") | destination})
        self.apply("--yes")
        self.expect("orders", "1|old order")


class Pipelines(PipelineCase):
    def test_a_later_table_stops_alone_until_a_consent_names_it(self):
        self.sql(f"{OWN}; INSERT INTO notes SELECT i, 'own' FROM generate_series(10, 300) i", "copy")
        self.sql("CREATE TABLE orders (id int PRIMARY KEY, note text, extra int)", "copy")
        own = self.rows("notes")
        self.start(overwrite=True)

        self.sql(LATER)
        status = self.says(CONSENT)
        self.sql("INSERT INTO orders VALUES (2, 'continues')")
        self.expect("orders", "1|old order\n2|continues")
        self.assertEqual(self.rows("notes"), own)

        consent = {CONSENT: re.search(r"notes:[0-9a-f]{8}", status)[0]}
        self.write({"copy": self.login("copy") | {"overwrite": True, "settings": consent}})
        self.apply("--yes")
        self.expect("notes", "\n".join(SOURCE_ROWS))

    def test_a_stopped_view_does_not_block_the_consent_for_another_table(self):
        self.sql(f"{OWN}; CREATE VIEW drafts AS SELECT 1 AS id", "copy")
        self.start()
        self.sql(f"{LATER}; {LATER.replace('notes', 'drafts')}")
        self.says("drafts is stopped")
        code = re.search(r"notes:[0-9a-f]{8}", self.says(CONSENT))[0]

        def consent(value):
            self.write({"copy": self.login("copy") | {"settings": {CONSENT: value}}})
            return self.server.run(["pipeline", "apply", str(self.file), "--yes"])

        self.assertIn("is not a code", consent("*").stderr)
        consent("notes")
        self.says("without its current code")
        self.assertEqual(consent(code).returncode, 0)
        self.expect("notes", "\n".join(SOURCE_ROWS))

    def test_a_consent_replaces_the_rows_that_a_recovery_has_found(self):
        self.sql(OWN, "copy")
        self.start()
        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.sql(LATER)
        self.serve()
        self.server.run(["pipeline", "apply", str(self.file), "--recover", "--yes", "--reveal-missing"])
        code = re.search(r"notes:[0-9a-f]{8}", self.says(CONSENT))[0]
        self.server.run(["pipeline", "verify", "--recheck=0s"])

        self.highwater("connector", "patch", "shop-copy", f"{CONSENT}={code}")
        self.expect("notes", "\n".join(SOURCE_ROWS))

    def test_an_empty_table_that_no_apply_has_checked_stays_empty(self):
        self.start()
        self.sql(NOTES, "copy")
        self.sql(LATER)
        self.says(CONSENT)
        self.assertEqual(self.rows("notes"), "")

    def test_a_used_overwrite_does_not_cover_a_table_that_joins(self):
        self.sql(LATER)
        self.sql(OWN, "copy")
        self.start(overwrite=True, exclude_tables=["notes"])

        self.write({"copy": self.login("copy") | {"overwrite": True}})
        self.assertIn("no consent covers", self.apply("--yes"))
        self.says(CONSENT)
        self.assertEqual(self.rows("notes"), "\n".join(OWN_ROWS))

    def test_a_recovery_leaves_the_tables_of_a_new_destination_alone(self):
        self.start()
        self.highwater("pipeline", "verify", "--recheck=0s")
        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.sql("DELETE FROM orders; INSERT INTO orders VALUES (2, 'new'); CREATE INDEX ON orders (note)")
        self.sql("CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (9, 'own')", "other")

        self.serve()
        self.write({"copy": self.login("copy"), "other": self.login("other") | {"schema": "full"}})
        applied = self.server.run(["pipeline", "apply", str(self.file), "--recover", "--yes", "--reveal-missing"])
        self.assertIn("no consent covers", applied.stdout + applied.stderr)
        self.expect("orders", "2|new")
        self.expect("salaries", "1|SALARY-1", "other")
        self.says(CONSENT)
        self.assertEqual(self.rows("orders", "other"), "9|own")
        self.assertEqual(self.sql("SELECT count(*) FROM pg_indexes WHERE tablename = 'orders'", "other"), "1")


class Merges(PipelineCase):
    def merge(self, rows):
        """Starts the pipeline `shop`, and merges the orders of the database `other` into its copy."""
        self.start(settings=MERGING)
        self.sql(f"CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES {rows}", "other")
        self.write({"copy": self.login("copy") | {"settings": MERGING}}, **self.login("other"))
        self.file.write_text(self.file.read_text().replace('"shop"', '"south"'))
        self.assertNotIn("no consent covers", self.apply("--yes"))

    def test_equal_keys_stop_the_second_source_until_the_row_is_gone(self):
        self.merge("(1, 'south')")
        self.says("another source's row")
        self.assertEqual(self.rows("orders"), "1|old order")

        self.sql("UPDATE orders SET id = 5")
        self.expect("orders", "5|old order")
        self.highwater("connector", "restart", "south-copy")
        self.expect("orders", "1|south\n5|old order")

    def test_a_shared_table_keeps_its_name_and_is_equal_to_each_source(self):
        self.merge("(10, 'south')")
        self.expect("orders", "1|old order\n10|south")
        for name in "shop", "south":
            self.highwater("pipeline", "verify", name, "--recheck=0s")

        self.sql("ALTER TABLE orders RENAME TO sales; UPDATE sales SET note = 'renamed'", "other")
        self.expect("orders", "1|old order\n10|renamed")
        self.sql("UPDATE orders SET note = 'north'")
        self.expect("orders", "1|north\n10|renamed")
        self.assertEqual(self.rows("sales"), "")

        self.sql("DELETE FROM orders WHERE id = 1", "copy")
        self.assertIn("1 missing", self.highwater("pipeline", "verify", "shop", "--recheck=0s", code=1))

    def test_disjoint_keys_merge_and_a_later_collision_stops_the_first_source(self):
        self.merge("(10, 'south'), (11, 'south')")
        self.expect("orders", "1|old order\n10|south\n11|south")
        for name in "shop", "south":
            self.highwater("snapshot", name, "public.orders", "--wait")
        self.sql("DELETE FROM orders WHERE id = 11; UPDATE orders SET note = 'changed'", "other")
        self.expect("orders", "1|old order\n10|changed")
        self.sql("INSERT INTO orders VALUES (11, 'north')")
        self.expect("orders", "1|old order\n10|changed\n11|north")

        self.sql("UPDATE orders SET id = 10 WHERE id = 1")
        self.says("another source's row")
        self.assertEqual(self.rows("orders"), "1|old order\n10|changed\n11|north")

    def test_rows_from_before_the_list_of_owners_are_protected_from_inserts(self):
        self.merge("(10, 'south')")
        self.expect("orders", "1|old order\n10|south")
        self.server.stop()
        self.sql("TRUNCATE highwater_snapshot_keys", "copy")
        self.sql("DELETE FROM highwater_tables WHERE target_table ~ '^&|=merges'", "copy")
        self.serve()

        self.sql("UPDATE orders SET note = 'changed'", "other")
        self.expect("orders", "1|old order\n10|changed")
        self.sql("INSERT INTO orders VALUES (1, 'south')", "other")
        self.says("another source's row")
        self.assertEqual(self.rows("orders"), "1|old order\n10|changed")
