"""What readers see during migrations, and the changes that the source does not log."""

# suite: part=iceberg/changes
# suite: part=iceberg/changes-long only=.Long. full
# suite: part=iceberg/generated only=.Generated. postgres=18 full

import json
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
            INSERT INTO b VALUES (1, 'abc'), (2, 'ABC'), (3, 'x')""")
        self.replicate()
        self.sql("DELETE FROM a WHERE id = 'abc'")
        wait_until("both children are gone", lambda: self.column("b", "id") == [3], every=0.5)


class Generated(LakeTest):
    def test_a_stored_column_arrives_and_a_virtual_one_is_named(self):
        self.sql("""CREATE TABLE t (id int PRIMARY KEY, kept int GENERATED ALWAYS AS (id * 2) STORED,
            other int GENERATED ALWAYS AS (id * 3) VIRTUAL); INSERT INTO t VALUES (1)""")
        self.assertNotIn("public.t.kept", self.replicate())
        self.sql("INSERT INTO t VALUES (2)")
        self.replicate()
        self.assertEqual(self.column("t", "kept"), [2, 4])
        wait_until("it is named", lambda: self.fact("generated_columns_omitted", self.name) == "public.t.other")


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
        folder = self.table("t") / "metadata"
        file = folder / f"v{(folder / 'version-hint.text').read_text()}.metadata.json"
        listed = json.loads(file.read_text())["snapshots"][-1]["manifest-list"].removeprefix("file://")
        outside = self.server.folder / "outside.avro"
        outside.hardlink_to(listed)
        file.write_text(file.read_text().replace(listed, str(outside)))
        self.assertIn("sink: incomplete", self.server.run(["pipeline", "verify", self.name]).stdout)
