"""The scenarios that only search indexes have. A store's test file derives a class, as from `scenarios`."""

import json
import re
import threading
from typing import ClassVar

from testing.e2e.keyed.harness import KeyedTest
from testing.support import mysql
from testing.support.paths import REPOSITORY
from testing.support.search import Meilisearch


class Indexes(KeyedTest):
    """A subclass names its manual page, and has the methods that differ between the servers."""

    page: ClassVar[str]

    def find(self, index: str, words: str) -> list[int]:
        """Returns the ids that a search for words finds."""
        raise NotImplementedError

    def count(self, index: str) -> int:
        """Returns the number of documents that a search sees now."""
        raise NotImplementedError

    def delete_index(self, index: str) -> None:
        """Deletes an index, as its page describes."""
        raise NotImplementedError

    def stored(self, index: str, key: int) -> object:
        """Returns a document with all its members."""
        raise NotImplementedError

    def test_the_recipe(self) -> None:
        page = (REPOSITORY / "docs/copies" / self.page).read_text()
        recipe = page.partition("```yaml\n")[2].partition("```")[0]
        recipe = recipe.replace("postgres://app@db1/shop", self.url("shop"))
        recipe = re.sub(r"\$\{env:(SEARCH|MEILI)_\w+\}", Meilisearch.KEY, recipe)
        self.file.write_text(re.sub(r"https?://(\w+@)?search:\d+", rf"http://\g<1>127.0.0.1:{self.port}", recipe))
        self.sql("INSERT INTO orders VALUES (17, 'gift wrap')")
        self.apply("--yes")
        self.eventually("the search finds the order", lambda: self.find("shop_orders", "gift") == [17])
        self.verify()
        self.assertNotIn(Meilisearch.KEY, self.highwater("pipeline", "export", "shop"))

    def test_readers_see_all_rows_during_a_rebuild(self) -> None:
        self.sql("INSERT INTO orders SELECT id, 'note ' || id FROM generate_series(2, 5000) id")
        self.deliver(tables=["orders"])
        self.mirrors("orders")
        self.eventually("all rows are searchable", lambda: self.count("shop_orders") == 5000)

        counts: set[int] = set()
        is_done = threading.Event()

        def watch() -> None:
            while not is_done.wait(0.05):
                counts.add(self.count("shop_orders"))

        watcher = threading.Thread(target=watch)
        watcher.start()
        self.addCleanup(watcher.join)
        self.addCleanup(is_done.set)
        for migration in "RENAME note TO remark", "ADD level int", "ALTER level TYPE text USING 'high'":
            self.sql(f"ALTER TABLE orders {migration}; UPDATE orders SET id = id WHERE id = 1")
            self.mirrors("orders")
        self.assertTrue(watcher.is_alive())
        self.assertEqual(counts, {5000})
        self.eventually("no other index is left", lambda: len(self.store.index_names()) == 2)
        self.verify()

    def test_a_sweep_of_several_pages(self) -> None:
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL; INSERT INTO orders SELECT generate_series(2, 7000)")
        self.deliver(tables=["orders"])
        self.mirrors("orders")
        self.deliver(tables=["orders"], where={"orders": "id > 4500"})
        self.has("orders", [{"id": key, "note": None} for key in range(4501, 7001)])
        self.verify()

    def test_a_deleted_index_is_filled_again(self) -> None:
        self.deliver()
        self.mirrors("orders", "customers")
        self.delete_index("shop_orders")
        self.delete_index("shop_customers")
        self.sql("INSERT INTO orders VALUES (2, 'meanwhile')")
        self.mirrors("orders", "customers")
        self.verify()

    def test_a_later_table_leaves_a_foreign_index_alone(self) -> None:
        self.deliver()
        self.mirrors("orders")
        theirs = {"id": 9, "note": "of another program"}
        self.store.put("later", theirs)
        self.sql("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1); TRUNCATE later")
        self.sql("INSERT INTO later VALUES (2); UPDATE orders SET note = 'continues'")
        self.mirrors("orders")
        self.reports("delete that index")
        self.assertEqual(self.store.rows("later"), [theirs])

        self.delete_index("shop_later")
        self.mirrors("later")
        self.sql("DROP TABLE later")
        self.eventually("the sink's own index is removed", lambda: "shop_later" not in str(self.store.index_names()))

    def test_another_pipeline_cannot_take_an_index(self) -> None:
        self.deliver()
        self.mirrors("orders")
        self.write({"store": self.destination(), "second": self.destination()})
        self.assertIn("shop-store", self.apply("--yes", code=3))

    def test_forbidden_names(self) -> None:
        self.sql('CREATE TABLE "order items?" (id int PRIMARY KEY); INSERT INTO "order items?" VALUES (1)')
        self.assertIn("an index name has only", self.refusal(indexes="shop {table}"))
        self.assertIn("reserved", self.refusal(indexes="highwater-{table}"))
        self.deliver()
        self.has("order_items_", [{"id": 1}])

    def test_values_that_cannot_be_indexed_stay_exact(self) -> None:
        self.sql("""
            CREATE TABLE odd (id int PRIMARY KEY, ratio float8, price numeric, seen timestamptz, day date, data jsonb,
                              grid int[], note text);
            ALTER TABLE odd ALTER data SET STORAGE EXTERNAL;
            INSERT INTO odd VALUES
                (1, 'NaN', 'NaN', 'infinity', '0044-03-15 BC', '5', '{{1,2},{3,NULL}}', repeat('x', 40000)),
                (2, 0.1::float8 + 0.2, 1e400, '1969-1-1', '-infinity', '{"a": {"b": [{"c": 1}]}}', '[0:0]={7}', ''),
                (3, 2.2250738585072011e-308, 0.10, NULL, NULL, '{"a": 1.10, "": [1, {"x.y": null}]}', '{}', NULL),
                (4, '-Infinity', 0, NULL, NULL, jsonb_build_array(1e400, 123456789012345678901234567890,
                                                                  repeat('y', 4000)), NULL, NULL)""")
        self.deliver(tables=["odd"])
        self.eventually("no row is rejected", lambda: len(self.store.rows("odd")) == 4)
        self.verify()

        self.sql("UPDATE odd SET note = 'changed'")
        self.eventually("all are updated", lambda: {row["note"] for row in self.store.rows("odd")} == {"changed"})
        self.assertIn("123456789012345678901234567890", json.dumps(self.stored("shop_odd", 4)))
        self.verify()

    def test_a_wrong_url_is_refused_with_its_cause(self) -> None:
        url = self.destination()["url"]
        self.assertIn("give the URL of", self.refusal(url=f"{url}/dashboards"))
        self.allow(f"https://127.0.0.1:{self.port}")
        self.write({"store": self.destination(url=url.replace("http:", "https:"))})
        done = self.server.run(["pipeline", "plan", self.file])
        self.assertIn("check that the server uses TLS", done.stdout + done.stderr)


class Settings(KeyedTest):
    """The user's settings outlive migrations. A subclass has the methods that differ between the servers."""

    def configure(self, table: str) -> None:
        """Changes the settings of an index that Highwater has created."""
        raise NotImplementedError

    def is_configured(self, table: str) -> bool:
        """Returns whether an index has the settings of `configure`."""
        raise NotImplementedError

    def start(self, **keys: object) -> None:
        """Copies the shop, and configures the index of its orders."""
        self.deliver(None, 0, **keys)
        self.eventually("the order arrives", lambda: self.store.rows("orders"))
        self.configure("orders")

    def has_settings(self, table: str) -> None:
        """Waits for a table's rows, and checks that its index has the settings."""
        self.mirrors(table)
        self.assertTrue(self.is_configured(table))

    def lacks_index(self, table: str) -> None:
        """Waits until a table's index is deleted."""
        self.eventually(f"{table} has no index", lambda: f"shop_{table}" not in str(self.store.index_names()))

    def test_a_renamed_table_keeps_the_settings(self) -> None:
        self.start()
        self.sql("ALTER TABLE orders RENAME TO sales; INSERT INTO sales VALUES (2, 'renamed')")
        self.has_settings("sales")
        self.has("orders", [])

    def test_two_renames_a_kill_and_another_schema(self) -> None:
        self.start()
        self.sql("ALTER TABLE orders RENAME TO sales; INSERT INTO sales VALUES (2, 'first')")
        self.eventually("the new index exists", lambda: "shop_sales" in str(self.store.index_names()))
        self.server.kill()
        self.sql("ALTER TABLE sales RENAME TO deals; INSERT INTO deals VALUES (3, 'second')")
        self.restart()
        self.has_settings("deals")
        self.has("orders", [])
        self.has("sales", [])

        self.sql("CREATE SCHEMA old; ALTER TABLE deals SET SCHEMA old; INSERT INTO old.deals VALUES (4, 'moved')")
        self.eventually("the row arrives", lambda: len(self.store.rows("deals")) == 4)
        self.assertTrue(self.is_configured("deals"))
        self.verify()
        self.export_has_empty_plan()

    def test_a_new_table_takes_the_former_name(self) -> None:
        self.start()
        self.sql("""
            BEGIN; ALTER TABLE orders RENAME TO archive; CREATE TABLE orders (LIKE archive INCLUDING ALL);
            INSERT INTO orders VALUES (2, 'new'); COMMIT""")
        self.has_settings("orders")
        self.has_settings("archive")
        self.verify()

    def test_rebuilds_keep_the_settings_of_the_name(self) -> None:
        self.start()
        for note, exchange in (
            ("set aside", "ALTER TABLE orders RENAME TO earlier; ALTER TABLE work RENAME TO orders"),
            ("dropped", "DROP TABLE orders; ALTER TABLE work RENAME TO orders"),
        ):
            self.sql(f"CREATE TABLE work (id int PRIMARY KEY, note text); INSERT INTO work VALUES (1, '{note}')")
            self.mirrors("work")
            self.sql(f"BEGIN; {exchange}; COMMIT")
            self.has_settings("orders")
            self.lacks_index("work")
        self.sql("DROP TABLE earlier")
        self.lacks_index("earlier")
        self.verify()

    def test_renames_in_mariadb(self) -> None:
        source = mysql.Database()
        self.addCleanup(source.stop)
        source.start()
        source.run("""
            CREATE DATABASE shop; USE shop;
            CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'first');
            CREATE TABLE shadow LIKE orders; INSERT INTO shadow VALUES (2, 'second')""")
        url = f"mysql://{mysql.CAPTURE}@127.0.0.1:{source.port}/shop"
        self.write({"store": self.destination()}, url=url, password=mysql.CAPTURE_PASSWORD)
        self.apply("--yes")
        self.has("orders", [{"id": 1, "note": "first"}])
        self.configure("orders")

        source.run("RENAME TABLE orders TO spare, shadow TO orders, spare TO shadow", "shop")
        self.has("orders", [{"id": 2, "note": "second"}])
        self.has("shadow", [{"id": 1, "note": "first"}])
        source.run("RENAME TABLE orders TO sales", "shop")
        self.has("sales", [{"id": 2, "note": "second"}])
        self.assertTrue(self.is_configured("sales"))
        self.lacks_index("spare")
        self.verify()

    def test_edits_of_the_names_keep_the_settings(self) -> None:
        rows = [{"id": 1, "note": "old order"}]
        self.start(tables=["orders"])
        for index, keys in ("sales", {}), ("new_sales", {"indexes": "shop_new_{table}"}):
            self.deliver(None, 0, tables=["orders"], rename={"orders": "sales"}, **keys)
            self.has(index, rows)
            self.assertTrue(self.is_configured(index))
        self.has("sales", [])
        self.verify()

    def test_a_root_of_documents_keeps_the_settings(self) -> None:
        self.start(documents={"orders": {"customer": {"one": "customers", "by": "id"}}})
        self.sql("ALTER TABLE orders RENAME TO sales; UPDATE sales SET note = 'renamed'")
        self.eventually("the change arrives", lambda: "renamed" in str(self.store.rows("sales")))
        self.assertTrue(self.is_configured("sales"))
        self.has("orders", [])
        self.verify()

    def test_a_rename_onto_a_foreign_index_loses_nothing(self) -> None:
        theirs = {"id": 9, "note": "of another program"}
        self.start(overwrite=True)
        self.store.put("sales", theirs)
        self.sql("ALTER TABLE orders RENAME TO sales; UPDATE customers SET name = 'Grace'")
        self.reports("delete that index")
        self.mirrors("customers")
        self.assertEqual(self.store.rows("sales"), [theirs])
        self.assertEqual(self.store.rows("orders"), [{"id": 1, "note": "old order"}])

    def test_the_emptied_index_of_a_dropped_table_is_the_user_s_again(self) -> None:
        theirs = {"id": 9, "note": "of another program"}
        self.start()
        self.sql("DROP TABLE orders; UPDATE customers SET name = 'Grace'")
        self.has("orders", [])
        self.verify()
        self.assertTrue(self.is_configured("orders"))

        self.store.put("orders", theirs)
        self.sql("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (9)")
        self.reports("public.orders is stopped")
        self.assertEqual(self.store.rows("orders"), [theirs])
