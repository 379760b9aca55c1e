"""A copy in Redis writes and removes only its own keys (rules R14 and R15)."""

# suite: part=keyed/redis-ownership full

import json
import shutil

from testing.e2e.keyed.harness import KeyedTest
from testing.e2e.keyed.redis_store import RedisStore

KEYS = {"orders": "order:{id}"}
FIRST_ORDER = [{"id": 1, "note": "old order"}]


class Ownership(KeyedTest):
    start_store = RedisStore

    def plant(self, key):
        self.store.redis.call("SET", key, "theirs")

    def assert_spared(self, key):
        """Waits until a table has stopped because of the key, and checks that the others continue."""
        self.reports(key)
        self.sql("UPDATE customers SET name = name || '.'")
        self.mirrors("customers")
        self.assertEqual(self.store.redis.call("GET", key), "theirs")

    def test_a_written_template_is_checked_without_a_plan(self):
        self.deliver(keys=KEYS)
        self.has("order", FIRST_ORDER)
        self.sql("DROP TABLE orders")
        self.has("order", [])

        self.plant("order:7")
        self.sql("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (7)")
        self.assert_spared("order:7")
        self.store.redis.call("DEL", "order:7")
        self.has("order", [{"id": 7}])

    def test_a_rename_onto_the_application_s_keys_spares_them(self):
        self.deliver(overwrite=True)
        self.mirrors("orders")
        self.plant("sales:1")
        self.sql("ALTER TABLE orders RENAME TO sales")
        self.assert_spared("sales:1")

    def test_a_wider_key_does_not_take_the_application_s_keys(self):
        self.plant("order:count")
        self.deliver(keys=KEYS)
        self.has("order", FIRST_ORDER)
        self.sql("ALTER TABLE orders ALTER id TYPE text; INSERT INTO orders VALUES ('count')")
        self.assert_spared("order:count")

    def test_an_overwrite_that_stays_in_the_file_is_not_used_again(self):
        self.plant("orders:9")
        self.deliver(overwrite=True)
        self.mirrors("orders")
        self.eventually("the key is gone", lambda: not self.store.redis.call("EXISTS", "orders:9"))

        self.plant("order:9")
        self.assertIn("first start", self.deliver(overwrite=True, keys=KEYS, code=3))
        self.assertEqual(self.store.redis.call("GET", "order:9"), "theirs")

        self.write({"renamed": self.destination(overwrite=True, keys=KEYS)})
        self.apply("--yes")
        self.eventually("the key is gone", lambda: not self.store.redis.call("EXISTS", "order:9"))
        self.verify()

    def test_a_deleted_pipeline_leaves_no_right_to_its_keys(self):
        self.deliver()
        self.mirrors("orders")
        self.highwater("pipeline", "delete", "shop", "--yes")

        self.plant("orders:9")
        self.assertIn("overwrite: true", self.deliver(code=3))
        self.assertEqual(self.store.redis.call("GET", "orders:9"), "theirs")

        self.deliver(overwrite=True)
        self.eventually("the key is gone", lambda: not self.store.redis.call("EXISTS", "orders:9"))
        self.mirrors("orders")

    def test_a_second_pipeline_cannot_share_the_keys_of_an_empty_table(self):
        self.sql("DELETE FROM orders")
        self.deliver(tables=["orders"])
        self.verify()

        self.sql("CREATE TABLE orders (id int PRIMARY KEY)", "other")
        second = {"name": "second", "source": self.login("other"), "destinations": {"store": self.destination()}}
        self.file.write_text(json.dumps(second))
        self.assertIn("of connector shop-store", self.apply("--yes", code=3))

    def test_a_lost_checkpoint_keeps_the_default_keys(self):
        self.deliver()
        self.mirrors("orders")
        self.store.put("orders", {"id": 1, "note": "wrong"})
        self.store.redis.call("DEL", "__highwater:sink:shop-store")
        self.mirrors("orders")

    def test_a_recovery_tells_a_cache_from_a_webhook_behind_references(self):
        urls = {"store": self.store.allowed_url(self.port), "hook": f"{self.receiver.origin}/hooks"}
        self.allow(*urls.values())
        (self.folder / "files").mkdir()
        destinations = {}
        for name, url in urls.items():
            path = self.folder / "files" / name
            path.write_text(url)
            destinations[name] = {"url": f"${{file:{path}}}", "mode": "copy"}
        self.write(destinations)
        self.apply("--yes")
        self.mirrors("orders")

        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.sql("DELETE FROM orders; INSERT INTO orders VALUES (2, 'after the loss')")
        self.restart()
        self.apply("--recover", "--yes", "--reveal-missing")
        self.mirrors("orders")
        self.eventually("the webhook has the row", lambda: "after the loss" in self.sent())

    def test_a_recovery_spares_keys_that_the_pipeline_never_had(self):
        self.deliver()
        self.mirrors("orders")
        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.restart()

        self.plant("order:9")
        self.write({"store": self.destination(keys=KEYS)})
        self.assertIn("own data", self.apply("--recover", "--yes", "--reveal-missing", code=3))
        self.assertEqual(self.store.redis.call("GET", "order:9"), "theirs")
