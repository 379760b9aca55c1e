"""A lake leaves the tables of other programs and pipelines alone, whatever the source later calls its own."""

# suite: full

import json
import shutil

from testing.e2e.pipelines.shop import ShopTest
from testing.support.waiting import wait_until

NOTES = "CREATE TABLE notes (id int PRIMARY KEY, note text); INSERT INTO notes VALUES (1, '{}');"
OTHER_NAME = {"iceberg.table.public.notes.name": "notes_2"}


class ForeignLakeTables(ShopTest):
    def setUp(self):
        """Lets another pipeline write the table `notes`."""
        super().setUp()
        self.serve()
        self.notes = self.folder / "lake/public/notes"
        self.sql(NOTES.format("theirs"), "other")
        self.file.write_text(json.dumps({"name": "other", "source": self.login("other"), "destinations": self.lake()}))
        self.apply("--yes")
        self.highwater("pipeline", "verify", "other", "--recheck=0s")
        self.highwater("pipeline", "delete", "other", "--yes")

    def lake(self, settings=None):
        settings = {"iceberg.commit.interval.ms": "200"} | (settings or {})
        return {"lake": {"url": f"iceberg:{self.folder}/lake", "settings": settings}}

    def files(self):
        return {path: path.read_bytes() for path in self.notes.rglob("*") if path.is_file()}

    def status(self):
        return json.dumps(self.server.rest("GET", "/connectors/shop-lake/status"))

    def waits_for_another_name(self, migration, reason):
        before = self.files()
        self.write(self.lake())
        self.apply("--yes")
        self.highwater("pipeline", "verify", "shop", "--recheck=0s")

        self.sql(migration)
        wait_until("the table is stopped", lambda: reason in self.status(), every=0.2, details=self.status)
        self.assertIn("iceberg.table.public.notes.name", self.status())
        self.sql("TRUNCATE notes; INSERT INTO notes VALUES (2, 'later'); UPDATE salaries SET amount = 'raised'")

        self.write(self.lake(OTHER_NAME))
        self.apply("--yes")
        self.highwater("pipeline", "verify", "shop", "--recheck=10s")
        self.sql("DROP TABLE notes")
        self.highwater("pipeline", "verify", "shop", "--recheck=0s")
        self.assertEqual(self.files(), before)

    def test_a_later_table_with_the_name_of_another_pipelines(self):
        self.waits_for_another_name(NOTES.format("ours"), "connector other-lake writes it")

    def test_a_rename_to_the_name_of_another_programs_table(self):
        for path in self.notes.glob("metadata/*.metadata.json"):
            path.write_text(json.dumps(json.loads(path.read_text()) | {"properties": {}}))
        self.waits_for_another_name("ALTER TABLE orders RENAME TO notes", "Highwater did not create it")

    def test_a_later_table_with_the_folder_of_another_catalogs(self):
        for number, path in enumerate(self.notes.glob("metadata/*.metadata.json")):
            path.rename(path.with_name(f"{number:05}-other.metadata.json"))
        self.waits_for_another_name(NOTES.format("ours"), "another catalog")

    def test_a_recovery_does_not_take_the_tables_of_a_newly_listed_lake(self):
        before = self.files()
        self.sql(NOTES.format("ours"))
        self.write({"copy": self.login("copy")})
        self.apply("--yes")
        self.highwater("pipeline", "verify", "shop", "--recheck=0s")

        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.serve()
        self.write({"copy": self.login("copy")} | self.lake())
        self.assertIn("connector other-lake writes it", self.apply("--recover", "--yes", "--reveal-missing", code=3))
        self.assertEqual(self.files(), before)
