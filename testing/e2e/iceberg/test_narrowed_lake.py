"""The Iceberg sink's own lists of tables and columns."""

# suite: part=iceberg/narrowed full

from testing.e2e.iceberg.lake_test import LakeTest


class NarrowedLake(LakeTest):
    def test_the_selection_follows_renames_and_a_wider_one_is_filled(self):
        self.sql("""CREATE TABLE users (id int PRIMARY KEY, card text); INSERT INTO users VALUES (1, 'CARD-1');
            CREATE TABLE staff (id int PRIMARY KEY); INSERT INTO staff VALUES (1)""")
        self.replicate("--sink-set=table.include.list=public.users", "--sink-set=column.exclude.list=public.users.card")
        self.sql("ALTER TABLE users RENAME card TO pan; INSERT INTO users VALUES (2, 'CARD-2')")
        self.replicate()
        self.stop_sink()
        self.sql("ALTER TABLE users RENAME TO people; INSERT INTO people VALUES (3, 'CARD-3')")
        self.replicate()
        self.assertIn("All tables are equal", self.verify())
        self.assertFalse(self.table("staff").exists())
        metadata = b"".join(path.read_bytes() for path in self.table("people").rglob("*.json"))
        self.assertIn(b'"id"', metadata)
        self.assertNotIn(b'"pan"', metadata)

        printed = self.replicate("--sink-set=table.include.list=", "--sink-set=column.exclude.list=")
        self.assertIn("newly selected", printed)
        self.assertIn("All tables are equal", self.verify())
        self.assertTrue(self.table("staff").exists())
