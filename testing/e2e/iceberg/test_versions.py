"""What readers see during migrations, and the changes that the source does not log."""

# suite: part=iceberg/changes full
# suite: part=iceberg/changes-long only=.Long.,.LargeCascades. full
# suite: part=iceberg/generated only=.Generated. postgres=18 full

import json
import shutil
import subprocess
from datetime import datetime
from decimal import Decimal

from testing.e2e.iceberg.lake_test import LakeTest
from testing.support import iceberg_readers as readers
from testing.support.waiting import wait_until


class Migrations(LakeTest):
    def test_every_version_has_all_rows_and_values(self):
        changes = {
            "a": "ALTER TABLE a ALTER n TYPE text",
            "b": "ALTER TABLE b ADD more int NOT NULL DEFAULT 5",
            "c": "ALTER TABLE c DROP CONSTRAINT c_pkey, ADD own serial PRIMARY KEY",
            "d": "BEGIN; DROP TABLE d; ALTER TABLE e RENAME TO d; COMMIT",
        }
        for name in "abcde":
            self.sql(f"""CREATE TABLE {name} (id int PRIMARY KEY, n date, note text);
                INSERT INTO {name} SELECT n, '2024-01-02', '' FROM generate_series(1, 30) n""")
        self.replicate("--set=slot.watch.interval.ms=3600000", "--set=incremental.snapshot.chunk.size=10")
        began = datetime.fromisoformat(self.sql("SELECT now()"))
        for name, change in changes.items():
            self.sql(f"{change}; UPDATE {name} SET note = 'new' WHERE id = 1")
        wait_until("all are published", lambda: all("new" in self.column(name, "note") for name in changes), every=1)
        for name in changes:
            versions = readers.versions(self.table(name))
            first = [version["is_complete"] for version in versions].index(True)
            for version in versions[first:]:
                self.assertEqual([None in row.values() for row in version["rows"]], [False] * 30, name)
            until = readers.describe(self.table(name))["properties"]["highwater.complete-until"]
            self.assertGreater(datetime.fromisoformat(until), began)
        self.assert_mirrored()

    def test_statements_without_a_trace_in_the_stream_are_published_whole(self):
        self.sql("""CREATE TYPE mood AS ENUM ('old'); CREATE DOMAIN moods AS mood[];
            CREATE TABLE a (id int PRIMARY KEY, v text); INSERT INTO a VALUES (1, 'old');
            CREATE TABLE b (id int PRIMARY KEY, v moods); INSERT INTO b VALUES (1, '{old}');
            CREATE TABLE c (id int PRIMARY KEY, v text) PARTITION BY LIST (id);
            CREATE TABLE c1 PARTITION OF c DEFAULT; INSERT INTO c VALUES (1, 'old')""")
        self.replicate("--set=slot.watch.interval.ms=3600000")
        self.sql("""ALTER TABLE a ALTER v TYPE text USING 'new'; INSERT INTO a VALUES (2, 'new');
            ALTER TYPE mood RENAME VALUE 'old' TO 'new'; INSERT INTO b VALUES (2, '{new}');
            TRUNCATE c1; INSERT INTO c VALUES (2, 'new')""")
        wait_until("all are published", lambda: all(2 in self.column(name, "id") for name in "abc"), every=1)
        for name in "abc":
            for version in readers.versions(self.table(name)):
                self.assertLessEqual(len({row["v"] for row in version["rows"]}), 1, name)

    def test_renamed_tables_and_columns_are_not_read_again(self):
        self.sql("""CREATE TABLE a (id int PRIMARY KEY, x text, y text); INSERT INTO a VALUES (1, 'x', 'y');
            CREATE TABLE b (day date PRIMARY KEY); INSERT INTO b VALUES ('2024-01-02')""")
        self.replicate()
        self.sql("""INSERT INTO a VALUES (2, 'x', 'y'); BEGIN; ALTER TABLE a RENAME TO c;
            ALTER TABLE c RENAME x TO z; ALTER TABLE c RENAME y TO x; COMMIT""")
        self.assert_mirrored()
        self.sql("BEGIN; ALTER TABLE b RENAME TO a; ALTER TABLE c RENAME TO b; ALTER TABLE a RENAME TO c; COMMIT")
        self.assert_mirrored()
        self.assertEqual(self.cli(["topic", "read", self.name]).count("snapshot_begin"), 2)


class Cascades(LakeTest):
    engine = "mysql"

    def test_actions_are_repeated_without_a_second_read(self):
        actions = "ON DELETE CASCADE ON UPDATE CASCADE"
        self.sql(f"""CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1), (2), (3), (4);
            CREATE TABLE b (id int PRIMARY KEY, a int, up int, FOREIGN KEY (a) REFERENCES a (id) {actions},
                FOREIGN KEY (up) REFERENCES b (id) ON DELETE CASCADE);
            CREATE TABLE c (b int, note text, FOREIGN KEY (b) REFERENCES b (id) ON DELETE SET NULL);
            INSERT INTO b VALUES (1, 1, NULL), (2, 2, NULL), (3, 3, 1), (4, 4, NULL);
            INSERT INTO c VALUES (3, 'x'), (3, 'x'), (2, 'y')""")
        self.replicate()
        self.sql("""BEGIN; INSERT INTO b VALUES (5, 4, NULL); DELETE FROM a WHERE id IN (1, 4);
            INSERT INTO a VALUES (4); INSERT INTO b VALUES (6, 4, NULL);
            UPDATE a SET id = 7 WHERE id = 2; UPDATE a SET id = 8 WHERE id = 7; COMMIT""")
        self.assert_mirrored()
        self.assertEqual(self.cli(["topic", "read", self.name]).count("snapshot_begin"), 3)

    def test_a_child_that_matches_only_by_collation_is_read_again(self):
        self.sql("""CREATE TABLE a (id char(3) PRIMARY KEY); INSERT INTO a VALUES ('abc'), ('x');
            CREATE TABLE b (id int PRIMARY KEY, a char(3), FOREIGN KEY (a) REFERENCES a (id) ON DELETE CASCADE);
            INSERT INTO b VALUES (1, 'abc'), (2, 'ABC'), (3, 'X')""")
        self.replicate()
        self.sql("DELETE FROM a WHERE id = 'abc'")
        wait_until("both children are gone", lambda: self.column("b", "id") == [3], every=0.5)

        # The second read follows a pause, in which `verify` can see the deleted row.
        self.sql("DELETE FROM a WHERE id = 'x'")
        self.server.run(["pipeline", "verify", self.name, "--recheck", "1s"])
        wait_until("the last child is gone", lambda: self.column("b", "id") == [], every=0.5)


class LargeCascades(LakeTest):
    engine = "mysql"

    def test_children_that_exceed_one_search_need_no_second_read(self):
        # A row without a key is read whole.
        self.sql("""CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1), (2);
            CREATE TABLE b (a int, note mediumtext, FOREIGN KEY (a) REFERENCES a (id) ON DELETE CASCADE);
            INSERT INTO b VALUES (2, ''); INSERT INTO b SELECT 1, repeat(md5(seq), 9000) FROM seq_1_to_70""")
        self.replicate()
        self.sql("DELETE FROM a WHERE id = 1")
        self.assert_mirrored()
        self.assertEqual(self.cli(["topic", "read", self.name]).count("snapshot_begin"), 2)


class Generated(LakeTest):
    def test_a_stored_column_arrives_and_a_virtual_one_is_named(self):
        self.sql("""CREATE TABLE t (id int PRIMARY KEY, kept int GENERATED ALWAYS AS (id * 2) STORED,
            other int GENERATED ALWAYS AS (id * 3) VIRTUAL); INSERT INTO t VALUES (1)""")
        self.assertNotIn("public.t.kept", self.replicate())
        self.sql("INSERT INTO t VALUES (2)")
        self.replicate()
        self.assertEqual(self.column("t", "kept"), [2, 4])
        wait_until("it is named", lambda: self.fact("generated_columns_omitted", self.name) == "public.t.other")

    def test_the_first_stored_column_arrives_although_it_is_added_later(self):
        self.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.replicate()
        self.sql("ALTER TABLE t ADD later int GENERATED ALWAYS AS (id * 2) STORED; INSERT INTO t VALUES (2)")
        self.replicate()
        self.assertEqual(self.column("t", "later"), [2, 4])


class Long(LakeTest):
    def test_numbers_get_chosen_types_and_are_never_rounded(self):
        self.sql("""CREATE TABLE t (id int PRIMARY KEY, n numeric, m money); CREATE TABLE u (id int PRIMARY KEY);
            INSERT INTO t VALUES (1, 999, -1234.5), (2, 4000.5, 0)""")
        self.assertIn("strings: public.t.n;", self.replicate("--sink-set=iceberg.column.public.t.m.type=decimal(19,2)"))
        self.assertEqual(self.column("t", "m"), [Decimal("-1234.5"), 0])
        wait_until("it is named", lambda: "public.t.n;" in self.fact("numbers_as_strings"))
        self.replicate("--sink-set=iceberg.column.public.t.n.type=decimal(9,1)", "--sink-set=iceberg.unfit.values=null")
        self.sql("INSERT INTO t VALUES (3, 1, 1)")
        wait_until("it is a number", lambda: self.column("t", "n") == [1, 999, 4000.5], every=0.5)
        self.sql("INSERT INTO t VALUES (4, 0.25, 1)")
        self.assertIn("iceberg.column.public.t.n.type", self.replicate(code=1))
        self.assertIn("degraded", self.server.run(["status"]).stdout)
        self.replicate("--sink-set=iceberg.column.public.t.n.type=decimal(12,2)")
        self.assertEqual(self.column("t", "n"), [0.25, 1, 999, 4000.5])
        self.verify()

    def test_writes_outside_the_publication_are_published_whole(self):
        self.sql("""CREATE PUBLICATION whole FOR ALL TABLES; CREATE TABLE a (id int PRIMARY KEY, v int);
            INSERT INTO a VALUES (1, 0); CREATE TABLE b (id int PRIMARY KEY, v text); INSERT INTO b VALUES (1, 0)""")
        self.replicate("--set=slot.watch.interval.ms=3600000", "--set=publication.name=whole")
        rounds = [
            ("a", "ALTER TABLE a SET UNLOGGED", "ALTER TABLE a SET LOGGED"),
            ("b", "ALTER TABLE b SET UNLOGGED", "ALTER TABLE b SET LOGGED"),
            (
                "a",
                "ALTER PUBLICATION whole SET (publish = 'insert')",
                "ALTER PUBLICATION whole SET (publish = 'insert, update, delete, truncate')",
            ),
        ]
        for key, (name, leave, come_back) in enumerate(rounds, 2):
            self.sql(f"BEGIN; {leave}; UPDATE {name} SET v = {key}; {come_back}; COMMIT")
            self.sql(f"INSERT INTO {name} VALUES ({key}, {key})")
            wait_until("it is published", lambda key=key, name=name: key in self.column(name, "id"), every=1)
            for version in readers.versions(self.table(name)):
                self.assertLessEqual(len({row["v"] for row in version["rows"]}), 1, leave)

    def test_a_rollback_is_reported_and_repaired(self):
        self.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)")
        self.replicate()
        earlier = json.loads(self.metadata_file("t").read_text())["current-snapshot-id"]
        self.sql("UPDATE t SET n = 1")
        self.replicate()
        self.stop_sink()
        metadata = json.loads(self.metadata_file("t").read_text())
        metadata["current-snapshot-id"] = metadata["refs"]["main"]["snapshot-id"] = earlier
        self.metadata_file("t").write_text(json.dumps(metadata))
        self.cli(["connector", "resume", self.sink])
        wait_until("it is reported", lambda: "another writer" in self.fact("warnings"))
        self.assertEqual(self.column("t", "n"), [0])
        self.cli(["pipeline", "repair", self.name, "--yes", "--recheck=0s"])
        self.assertEqual(self.column("t", "n"), [1])
        wait_until("the warning ends", lambda: not self.fact("warnings"))

    def test_a_dropped_partition_column_is_replaced_by_a_new_one(self):
        self.sql("CREATE TABLE t (id int PRIMARY KEY, old int); CREATE TABLE u (id int PRIMARY KEY)")
        key = "iceberg.table.public.t.partition.by"
        self.replicate(f"--sink-set={key}=old")
        self.sql("""BEGIN; INSERT INTO t VALUES (1, 1); ALTER TABLE t DROP old, ADD new int;
            INSERT INTO t VALUES (2, 2); COMMIT""")
        self.assertIn(key, self.replicate(code=1))
        self.stop_sink()
        shutil.rmtree(self.table("t"))
        self.replicate(f"--sink-set={key}=new")
        self.assert_mirrored()
        self.assertEqual(readers.planned_files(self.table("t"), "new = 2"), 1)

    def test_the_rows_of_a_dropped_partition_leave_a_renamed_table(self):
        self.sql("""CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id);
            CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2, 3);
            INSERT INTO p VALUES (1), (2)""")
        self.replicate()
        self.sql("BEGIN; DROP TABLE p1; ALTER TABLE p RENAME TO q; INSERT INTO q VALUES (3); COMMIT")
        wait_until("it has rows", lambda: "q" in self.lake.tables("public") and self.column("q", "id"), every=0.5)
        self.assertEqual(self.column("q", "id"), [2, 3])

    def test_a_table_that_was_missing_for_a_while_recovers(self):
        self.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.replicate()
        self.table("t").rename(self.table("away"))
        wait_until("it is reported", lambda: "was dropped or replaced in" in self.fact("warnings"))
        self.table("away").rename(self.table("t"))
        wait_until("it is read again", lambda: self.fact("rows_written") == "1" and not self.fact("warnings"))

    def test_an_attached_table_leaves_its_own_copy(self):
        self.sql("""CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id);
            CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)""")
        self.replicate()
        for change in ("ATTACH PARTITION t FOR VALUES IN (1)", "DETACH PARTITION t"):
            self.sql(f"ALTER TABLE p {change}")
            self.assert_mirrored()

    def test_a_table_that_is_attached_before_its_rows_are_decoded_leaves_its_own_copy(self):
        self.sql("""CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id);
            CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)""")
        self.replicate()
        self.sql("BEGIN; INSERT INTO t VALUES (2); ALTER TABLE p ATTACH PARTITION t FOR VALUES IN (1, 2); COMMIT")
        self.assert_mirrored()

    def metadata_file(self, table):
        folder = self.table(table) / "metadata"
        return folder / f"v{(folder / 'version-hint.text').read_text()}.metadata.json"

    def test_a_disk_that_old_snapshots_have_filled_recovers(self):
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "lake", self.lake.folder], check=False).returncode:
            self.skipTest("this user cannot mount a small disk")
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.lake.folder], check=True)
        self.sql("CREATE TABLE t (id int PRIMARY KEY, n int, note text); INSERT INTO t SELECT generate_series(1, 9), 0")
        self.replicate()
        for n in range(1, 9):
            self.sql(f"""UPDATE t SET n = {n},
                note = (SELECT string_agg(md5(random() || '' || id + k), '') FROM generate_series(1, 5000) k)""")
            wait_until("the update arrives", lambda n=n: self.column("t", "n") == [n] * 9, every=0.5)

    def test_the_servers_comparison_reads_only_allowed_folders(self):
        self.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.replicate("--sink-set=iceberg.commit.interval.ms=3600000")
        self.cli(["pipeline", "verify", self.name])
        file = self.metadata_file("t")
        listed = json.loads(file.read_text())["snapshots"][-1]["manifest-list"].removeprefix("file://")
        outside = self.server.folder / "outside.avro"
        outside.hardlink_to(listed)
        file.write_text(file.read_text().replace(listed, str(outside)))
        self.assertIn("sink: incomplete", self.server.run(["pipeline", "verify", self.name]).stdout)
