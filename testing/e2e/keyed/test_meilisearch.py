"""The shared scenarios on Meilisearch, and its settings and keys."""

# suite: only=MainPath,a_renamed_table_keeps_the_settings part=keyed/meilisearch
# suite: part=keyed/meilisearch full

from testing.e2e.keyed import lifecycle_scenarios, scenarios, search_scenarios
from testing.e2e.keyed.meilisearch_store import MeilisearchStore, index_of


class MainPath(scenarios.MainPath):
    start_store = MeilisearchStore


class Changes(scenarios.Changes):
    start_store = MeilisearchStore


class Faults(scenarios.Faults):
    start_store = MeilisearchStore

    def destination(self, settings=None, **keys):
        # A row that a stalled write restores is kept for `repair` if the audit sees it before the sink does.
        return super().destination({"audit.enabled": False} | (settings or {}), **keys)


class Operations(scenarios.Operations):
    start_store = MeilisearchStore


class Lifecycle(lifecycle_scenarios.Lifecycle):
    start_store = MeilisearchStore


class Settings(search_scenarios.Settings):
    start_store = MeilisearchStore

    def configure(self, table):
        settings = {"synonyms": {"ancient": ["old"]}, "displayedAttributes": ["id"]}
        self.store.server.task("PATCH", f"{index_of(table)}/settings", settings)

    def is_configured(self, table):
        return self.store.server.call("GET", f"{index_of(table)}/settings/synonyms") == {"ancient": ["old"]}


class Indexes(search_scenarios.Indexes):
    start_store = MeilisearchStore
    page = "meilisearch.md"

    def search(self, index, **query):
        return self.store.server.request("POST", f"/indexes/{index}/search", query)[1]

    def find(self, index, words):
        return [hit["id"] for hit in self.search(index, q=words).get("hits", [])]

    def count(self, index):
        return self.store.server.request("GET", f"/indexes/{index}/documents?limit=0")[1].get("total", 0)

    def delete_index(self, index):
        self.store.server.task("DELETE", f"/indexes/{index}")

    def stored(self, index, key):
        return self.store.server.call("GET", f"/indexes/{index}/documents/{key}")

    def test_the_user_s_settings_outlive_rebuilds_and_the_table(self):
        path = "/indexes/shop_orders/settings"
        self.store.server.task("POST", "/indexes", {"uid": "shop_orders", "primaryKey": "id"})
        self.store.server.task("PATCH", path, {"synonyms": {"ancient": ["old"]}, "sortableAttributes": ["id"]})
        settings = self.store.server.call("GET", path)
        self.deliver()
        self.mirrors("orders")

        for change in "ALTER TABLE orders RENAME note TO remark", "TRUNCATE orders":
            self.sql(f"{change}; INSERT INTO orders VALUES (2, 'old one')")
            self.mirrors("orders")
            self.assertEqual(self.store.server.call("GET", path), settings)
        self.assertEqual(self.find("shop_orders", "ancient"), [2])

        self.sql("DROP TABLE orders")
        self.has("orders", [])
        self.assertEqual(self.store.server.call("GET", path), settings)

    def test_nested_json_is_searchable(self):
        self.sql("""ALTER TABLE orders ADD lines jsonb; UPDATE orders SET lines = '[{"product": {"name": "lamp"}}]'""")
        self.deliver()
        self.eventually("the search finds the order", lambda: self.find("shop_orders", "lamp") == [1])
        self.assertEqual({name for hit in self.search("highwater-state")["hits"] for name in hit}, set())

    def test_one_bad_document_does_not_fail_its_batch(self):
        self.sql("""
            ALTER TABLE orders ADD _vectors jsonb;
            INSERT INTO orders SELECT id, 'fine' FROM generate_series(2, 50) id;
            INSERT INTO orders VALUES (4711, 'bad', '"SECRET"'); UPDATE orders SET _vectors = '[]' WHERE id < 99""")
        self.deliver()
        self.reports("invalid_vectors_type")
        self.assertEqual(len(self.store.rows("orders")), 50)
        self.assertNotIn("SECRET", self.status())

    def test_an_emptied_index_is_filled_again(self):
        self.deliver()
        self.mirrors("orders")
        self.store.server.task("DELETE", "/indexes/shop_orders/documents")
        self.mirrors("orders")

    def test_an_index_that_is_emptied_while_highwater_is_down_is_filled_once(self):
        self.deliver()
        self.mirrors("orders", "customers")
        self.sql("INSERT INTO orders VALUES (2, 'kept'), (3, 'deleted')")
        self.mirrors("orders")
        self.server.kill()
        self.store.server.task("DELETE", "/indexes/shop_orders/documents")
        # These hide the deletion from the first page of the task list.
        for _ in range(1000):
            self.store.server.call("POST", "/indexes/shop_orders/documents/delete-batch", ["absent"])
        self.restart()
        self.mirrors("orders")

        # A new disturbance in an index's record would have its table read again.
        record = self.stored("highwater-state", "index-shop_orders")
        self.sql("DELETE FROM orders WHERE id = 3")
        self.mirrors("orders")
        self.restart()
        self.sql("INSERT INTO orders VALUES (4, 'last')")
        self.mirrors("orders")
        self.assertEqual(self.stored("highwater-state", "index-shop_orders"), record)
        self.assertNotIn("disturbance", self.stored("highwater-state", "index-shop_customers"))
        self.verify()

    def test_the_page_s_key_suffices(self):
        actions = ["documents.*", "indexes.*", "settings.*", "tasks.get"]
        scope = {"actions": actions, "indexes": ["shop_*", "highwater-*"], "expiresAt": None}
        key = self.store.server.call("POST", "/keys", scope)["key"]
        self.write({"store": self.destination(password="wrong-s3cret")})
        done = self.server.run(["pipeline", "apply", self.file, "--yes"])
        self.assertIn("API key", done.stdout + done.stderr)
        self.assertNotIn("wrong-s3cret", done.stdout + done.stderr)

        self.deliver(password=key)
        self.mirrors("orders")
        self.sql("ALTER TABLE orders RENAME note TO remark; INSERT INTO orders VALUES (2, 'new')")
        self.mirrors("orders")
        self.verify()
