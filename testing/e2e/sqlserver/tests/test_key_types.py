"""Copies keys, identities and row versions as Entity Framework defines them, and makes the first insert."""

# suite: part=sqlserver-key-types full
# suite: part=sqlserver-key-types-mysql only=mysql full repeat mysql=8.4

import json
import re
from urllib.parse import urlsplit
from uuid import UUID

from testing.e2e.sqlserver.tests.harness import PASSWORD, READER, URL, SourceTest, new_folder
from testing.e2e.verify.engines import Schema

DAY = "'2024-02-29 01:02:03.1234567'"
TABLES = {
    "days": "day datetime2(7) PRIMARY KEY",
    "blogs": """id numeric(20) IDENTITY(10, 5) PRIMARY KEY, url nvarchar(450) NOT NULL UNIQUE, version rowversion,
        hidden bit NOT NULL DEFAULT CONVERT([bit], 0), token uniqueidentifier NOT NULL DEFAULT newid()""",
    "posts": """id int IDENTITY(100, -1) PRIMARY KEY, blog numeric(20) REFERENCES blogs (id) ON DELETE CASCADE,
        url nvarchar(450), day datetime2(7) REFERENCES days (day)""",
}


class KeyTest(SourceTest):
    def setUp(self):
        super().setUp()
        self.use_own_server()
        self.sql(f"GRANT VIEW DEFINITION TO {READER}")
        query = urlsplit(URL).query if URL else "encrypt=disable"
        self.url = f"sqlserver://{READER}:{PASSWORD}@{self.address.host}:{self.address.port}/{self.name}?{query}"

    def command(self, *words, code=0):
        self.captured()
        done = self.server.run(words)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr


class Switched(KeyTest):
    def test_a_later_table_changes_the_type_of_an_identity(self):
        # Oracle allows such keys. SQL Server does not, but only its simulator takes DDL.
        self.table("a", "id int IDENTITY(1, 1) PRIMARY KEY, boss int REFERENCES a (id)", "(1)")
        target = Schema.create("postgres")
        replicate = "replicate", self.url, target.url(), "--schema", "full", "--until-caught-up"
        keys = "SELECT count(*) FROM pg_constraint WHERE contype = 'f'"
        self.command(*replicate)

        target.run("CREATE VIEW own AS SELECT id FROM dbo.a")
        self.table("b", "id int PRIMARY KEY, a numeric(20) REFERENCES a (id)", "(1, 1)")
        self.assertIn("used by a view", self.command(*replicate))
        self.assertEqual(target.run(keys), "1")

        target.run("DROP VIEW own")
        self.assertNotIn("left out, because", self.command(*replicate))
        self.assertEqual(target.run(keys), "2")
        target.run(re.search(r"SELECT setval.*", self.command("cutover", self.url, target.url(), code=3))[0])
        self.assertEqual(target.run("INSERT INTO dbo.a (boss) VALUES (1) RETURNING id"), "2")


class AnyServer(KeyTest):
    def check_move(self, engine, start):
        for name, columns in TABLES.items():
            self.table(name, columns)
        self.sql(f"INSERT INTO days VALUES ({DAY})")
        self.sql(f"INSERT INTO blogs (url, token) VALUES ('a', '{UUID(int=1)}'), ('b', '{UUID(int=2)}')")
        self.sql(f"INSERT INTO posts (blog, url, day) VALUES (10, 'orphan', {DAY})")
        self.sql("ALTER TABLE posts WITH NOCHECK ADD CONSTRAINT by_url FOREIGN KEY (url) REFERENCES blogs (url)")
        target = Schema.create(engine)
        replicate = "replicate", self.url, target.url(), "--schema", "full", "--until-caught-up"
        self.assertNotIn("left out, because", self.command(*replicate))

        # This is stored as deletes and inserts, which must not cascade in the copy.
        self.sql("UPDATE blogs SET url = url + 'x'")
        printed = self.command(*replicate, "--verbose")
        self.command("verify", self.url, target.url())

        steps = self.command("cutover", self.url, target.url(), code=3)
        self.command(*re.search(r"highwater (connector stop .*)", steps)[1].split())
        target.run("\n".join(re.findall(r"(?m)^ *((?:SELECT setval|ALTER TABLE).*)", steps)))
        target.run(re.search(r"trigger on_update of \S+ (.*)", printed)[1])

        target.run(f"{start} INSERT INTO blogs (url) VALUES ('c'); INSERT INTO posts (blog, day) VALUES (20, {DAY})")
        newest = f"{start} SELECT id FROM blogs WHERE NOT hidden ORDER BY version DESC LIMIT 1"
        self.assertEqual(target.run(newest), "20")
        target.run(f"{start} UPDATE blogs SET url = 'd' WHERE id = 10")
        self.assertEqual(target.run(newest), "10")
        for column, orphan in ("blog", "9"), ("url", "'orphan'"), ("day", "'2020-01-01'"):
            with self.assertRaisesRegex(RuntimeError, "foreign key"):
                target.run(f"{start} INSERT INTO posts ({column}) VALUES ({orphan})")
        return target

    def test_postgres(self):
        target = self.check_move("postgres", "SET search_path = dbo;")
        self.assertEqual(target.run("SELECT conname FROM pg_constraint WHERE NOT convalidated"), "by_url")
        self.assertEqual(target.run("SELECT id FROM dbo.posts WHERE blog = 20"), "99")

    def test_mysql(self):
        self.check_move("mysql", "")

    def test_each_plan_names_each_column_that_may_not_fit(self):
        self.table("t", "id int PRIMARY KEY, " + ", ".join(f"c{n} datetime2(7)" for n in range(25)))
        target = Schema.create("postgres")
        file = new_folder() / "pipeline.yaml"

        def plan(settings):
            copy = {"url": target.url(), "settings": settings, "exclude_columns": ["t.c0"]}
            file.write_text(json.dumps({"name": "shop", "source": {"url": self.url}, "destinations": {"copy": copy}}))
            return " ".join(self.command("pipeline", "plan", str(file)).split())

        printed = plan({})
        self.assertEqual(printed.count("(datetime2(7) into timestamp(6))"), 24, printed)
        self.assertIn("time.truncate.enabled: true", printed)
        self.assertNotIn("cannot store", plan({"time.truncate.enabled": True}))

        replicate = "replicate", self.url, target.url()
        for flag in "--dry-run", "--detach":
            printed = self.command(*replicate, flag)
            self.assertIn("dbo.t.c24", printed)
        self.sql(f"INSERT INTO t (id, c1) VALUES (1, {DAY})")
        self.command(*replicate, "--until-caught-up", *re.search(r"--sink-set time\S+", printed)[0].split())
        self.assertEqual(target.run("SELECT c1 FROM dbo.t"), "2024-02-29 01:02:03.123456")
