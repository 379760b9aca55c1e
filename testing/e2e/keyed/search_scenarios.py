"""The scenarios that only search indexes have. A store's test file derives a class, as from `scenarios`."""

import json
import re
import threading
from typing import ClassVar

from testing.e2e.keyed.harness import KeyedTest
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
