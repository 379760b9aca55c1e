"""Runs the recipes and the live tables against a real server, and compares them with the source table."""

# suite: part=recipes
# suite: part=live-table-ids only=by_id full

import json
import os
import subprocess
import uuid

from testing.e2e.libraries.driver import Library
from testing.e2e.libraries.pages import RECIPES_PAGE, blocks, samples
from testing.e2e.libraries.programs import LIBRARY, python, typescript
from testing.e2e.libraries.shop import opened
from testing.support import processes
from testing.support.barrier import await_barrier
from testing.support.npm_package import SOURCE
from testing.support.waiting import wait_until

ITEMS = """
CREATE TABLE items (id int PRIMARY KEY, a text, b text, body text);
ALTER TABLE items ALTER body SET STORAGE EXTERNAL;
INSERT INTO items SELECT n, 'a' || n, 'b' || n, repeat(n::text, 3000) FROM generate_series(1, 9) n;
CREATE TABLE spare (id int PRIMARY KEY, other text);
INSERT INTO spare VALUES (1, 'spare');
CREATE TABLE vacant (id int PRIMARY KEY);
CREATE SCHEMA uncaptured;"""
# Statements, and the table that a live table of `items` must equal afterwards.
MIGRATIONS = {
    "UPDATE items SET a = NULL WHERE id = 1; UPDATE items SET id = 20 WHERE id = 2;": "items",
    "BEGIN; ALTER TABLE items RENAME a TO x; ALTER TABLE items RENAME b TO a; "
    "ALTER TABLE items RENAME x TO b; COMMIT;": "items",
    "ALTER TABLE items RENAME id TO code; DELETE FROM items WHERE code = 3;": "items",
    "ALTER TABLE items DROP b, ADD c int;": "items",
    "ALTER TABLE items ADD d int DEFAULT 7;": "items",
    "ALTER TABLE items DROP CONSTRAINT items_pkey, ADD PRIMARY KEY (a, d);": "items",
    "ALTER TABLE items RENAME TO goods; UPDATE goods SET c = 1 WHERE code = 4;": "goods",
    "ALTER TABLE spare RENAME TO items;": "items",
    "BEGIN; ALTER TABLE items RENAME TO x; ALTER TABLE goods RENAME TO items; "
    "ALTER TABLE x RENAME TO goods; COMMIT;": "items",
    "TRUNCATE items; INSERT INTO items (code, a) VALUES (1, 'new');": "items",
    "DROP TABLE items; CREATE TABLE items (name text PRIMARY KEY); INSERT INTO items VALUES ('again');": "items",
}


class Recipes(Library):
    def test_the_page_shows_the_example_files(self):
        files = [LIBRARY / "examples/cache.py", SOURCE / "examples/cache.ts", LIBRARY / "examples/shared_work.py"]
        shown = [text for language, text in blocks(RECIPES_PAGE) if language != "sql"]
        self.assertEqual(shown, [file.read_text() for file in files])

    def test_the_cache_and_shared_work_start_after_retention(self):
        shop = self.shop = self.enterContext(opened())
        shop.sql(*samples(RECIPES_PAGE, "sql"))
        shop.pay(40)
        shop.purge()
        shop.highwater("topic", "set", "shop", "segment.bytes=1073741824", "retention.bytes=-1")
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        caches = [self.start(language("cache"), language.__name__, **pipes) for language in (python, typescript)]
        workers = [self.start(python("shared_work"), "receipts", f"{n}/2") for n in range(2)]
        self.expect_equal(caches)
        self.assertEqual(shop.sql("SELECT DISTINCT shard FROM receipts ORDER BY 1;"), ["0/2", "1/2"])

        shop.sql("UPDATE payments SET id = -id WHERE id > 9; DELETE FROM payments WHERE id = 2;")
        self.expect_equal(caches)

        # The stopped worker meets the TRUNCATE after the other has written new rows.
        processes.kill(workers[0])
        shop.sql("TRUNCATE payments; INSERT INTO payments SELECT n, n FROM generate_series(2, 30) n;")
        shop.server.kill()
        shop.server.start()
        wait_until("one worker continues", lambda: shop.sql("SELECT 1 FROM receipts WHERE amount = id;"))
        self.start(python("shared_work"), "receipts", "0/2")
        self.expect_equal(caches)

    def start(self, command, name, shard="", **options):
        settings = {"SERVER": self.shop.url, "SINK": self.shop.conninfo, "CONSUMER": name, "SHARD": shard}
        child = self.enterContext(processes.start(command, self.folder / "log", env=os.environ | settings, **options))
        self.addCleanup(child.kill)
        return child

    def expect_equal(self, caches):
        query = "SELECT id, amount FROM {} ORDER BY id;"
        rows = self.shop.sql(query.format("payments"))
        amounts = dict(row.split("|") for row in rows)

        def is_cached(cache, number):
            cache.stdin.write(f"{number}\n".encode())
            return cache.stdout.readline().decode().strip() == amounts.get(str(number), "not found")

        def are_equal():
            has_receipts = self.shop.sql(query.format("receipts")) == rows
            return has_receipts and all(is_cached(cache, number) for cache in caches for number in range(-40, 41))

        wait_until("the receipts and caches equal the table", are_equal, details=(self.folder / "log").read_text)


class LiveTables(Library):
    def test_migrations_by_name(self):
        self.capture()
        self.expect(self.open("vacant"), "vacant")
        self.migrate()

    def test_migrations_by_id(self):
        self.capture(follows_ids="true")
        self.migrate()

    def test_the_remedy_for_a_large_value_that_moves_to_another_shard(self):
        self.capture()
        tables = self.open("items", shard="0/2")
        for table in tables:
            self.assertNotIn("error", table.ask("next"))
        self.shop.sql("UPDATE items SET id = id + 100;" * 5)
        for table in tables:
            what = wait_until("the table stops", lambda table=table: table.ask("next").get("what"))
            self.assertRegex(what, "REPLICA IDENTITY FULL.*request a snapshot")
        self.shop.sql("ALTER TABLE items REPLICA IDENTITY FULL;")
        self.shop.highwater("snapshot", "shop", "public.items", "--wait")
        self.shop.sql("UPDATE items SET id = id + 100;" * 5)
        await_barrier(self.shop.server, "shop")
        for shards in zip(self.open("items", shard="0/2"), self.open("items", shard="1/2"), strict=True):
            self.assertCountEqual([row for shard in shards for row in shard.ask("next")["rows"]], self.rows("items"))

    def capture(self, follows_ids="false"):
        shop = self.shop = self.enterContext(opened(capture=False))
        shop.sql(ITEMS)
        settings = {"table.include.list": r"public\..*", "consumers.follow.ids": follows_ids}
        shop.create_connector(shop.postgres.port, settings)
        await_barrier(shop.server, "shop")
        shop.stream("shop")

    def migrate(self):
        tables = self.open("items")
        self.expect(tables, "items")
        for statements, name in MIGRATIONS.items():
            self.shop.sql(statements)
            await_barrier(self.shop.server, "shop")
            newcomers = self.open(name)
            self.expect([*tables, *newcomers], name, statements)
            for table in newcomers:
                table.kill()
        self.shop.sql("ALTER TABLE items SET SCHEMA uncaptured;")
        await_barrier(self.shop.server, "shop")
        wait_until("the tables are empty", lambda: all(table.ask("next")["rows"] == [] for table in tables))
        wait_until("they are not live", lambda: not any(table.ask("next")["is_live"] for table in tables))

    def open(self, name, **options):
        return [
            self.probe(self.shop.url, command, consumer=uuid.uuid4().hex, table=f"public.{name}", **options)
            for command in (python("live_probe"), typescript("live-probe"))
        ]

    def rows(self, name):
        return [json.loads(row) for row in self.shop.sql(f"SELECT to_json(t) FROM {name} t;")]

    def expect(self, tables, name, after="the start"):
        expected = {"name": f"public.{name}", "is_live": True, "rows": sorted(self.rows(name), key=str)}

        def state(table):
            answer = table.ask("next")
            self.assertNotIn("error", answer, after)
            return {"name": answer["name"], "is_live": answer["is_live"], "rows": sorted(answer["rows"], key=str)}

        wait_until(
            f"the live tables equal {name} after {after}",
            lambda: all(state(table) == expected for table in tables),
            details=lambda: "\n".join(str(state(table))[:200] for table in tables),
        )
