"""Key templates, expiry and invalidation, and the manual's recipe."""

# suite: part=keyed/redis-keys full
# suite: repeat part=keyed/redis-keys-valkey full needs=micromamba env=VALKEY_RELEASE=9.1

import json
import re

from testing.e2e.keyed.harness import KeyedTest
from testing.e2e.keyed.redis_store import RedisStore
from testing.support.paths import REPOSITORY

KEYS = {"orders": "order:{id}"}


class RedisTest(KeyedTest):
    start_store = RedisStore

    def setUp(self):
        super().setUp()
        self.redis = self.store.redis

    def has_keys(self, pattern, *keys):
        self.eventually(f"the keys are {keys}", lambda: sorted(self.redis.call("KEYS", pattern)) == sorted(keys))

    def fill(self, *keys):
        for key in keys:
            self.redis.call("SET", key, "theirs")


class Copies(RedisTest):
    def test_the_recipe(self):
        page = (REPOSITORY / "docs/copies/redis.md").read_text()
        recipe = re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1]
        recipe = recipe.replace("postgres://app@db1/shop", self.url("shop"))
        self.file.write_text(recipe.replace("cache:6379", f"127.0.0.1:{self.port}"))
        self.sql("INSERT INTO orders VALUES (17, 'gift wrap')")
        self.apply("--yes")

        key, value = re.search(r"\$ redis-cli --raw GET (\S+)\n(.*)", page).groups()
        self.eventually("the row is as printed", lambda: self.redis.call("GET", key) == value)
        self.verify()
        self.export_has_empty_plan()

    def test_a_prefix_with_glob_characters_matches_only_itself(self):
        self.fill("o1x:5", "o[12]x:5")
        self.deliver(tables=["orders"], keys={"orders": "o[12]*:{id}"})
        self.has_keys("o*", "o1x:5", "o[12]x:5", "o[12]*:1")
        self.sql("TRUNCATE orders")
        self.has_keys("o*", "o1x:5", "o[12]x:5")

    def test_a_changed_template_moves_the_rows(self):
        self.deliver()
        self.mirrors("orders")
        self.deliver(keys=KEYS)
        self.has_keys("order*", "order:1")
        self.verify()

    def test_a_row_replaces_a_key_of_another_type_and_a_sweep_leaves_it(self):
        self.deliver(keys=KEYS)
        self.has_keys("order:*", "order:1")
        self.redis.call("HSET", "order:2", "a", "b")
        self.redis.call("HSET", "order:3", "a", "b")
        self.redis.call("SET", b"order:\xff", "theirs")
        self.sql("TRUNCATE orders; INSERT INTO orders VALUES (2, 'row')")
        self.has("order", [{"id": 2, "note": "row"}])
        self.assertEqual(self.redis.call("HGET", "order:3", "a"), "b")
        self.verify()

        self.redis.call("SET", "order:2", b"\xff")
        self.verify(code=1)

    def test_a_later_table_leaves_an_application_s_keys_alone(self):
        self.deliver()
        self.mirrors("orders")
        self.fill("sessions:5")
        self.sql("CREATE TABLE sessions (id int PRIMARY KEY); INSERT INTO sessions VALUES (1)")
        self.reports("sessions:5")
        self.sql("TRUNCATE sessions; INSERT INTO sessions VALUES (2); UPDATE orders SET note = 'later'")
        self.mirrors("orders")
        self.has_keys("sessions*", "sessions:5")

        self.deliver(keys={"sessions": "sessions_copy:{id}"})
        self.has_keys("sessions*", "sessions:5", "sessions_copy:2")

    def test_a_lost_checkpoint_sweeps_the_template(self):
        self.deliver(tables=["orders"], keys=KEYS)
        self.has_keys("order:*", "order:1")
        self.fill("order:9", "order:9:lock")
        self.redis.call("DEL", "__highwater:sink:shop-store")
        self.has_keys("order:*", "order:1", "order:9:lock")

    def test_rows_expire(self):
        self.sql("ALTER TABLE orders ADD body text")
        self.sql("ALTER TABLE orders ALTER body SET STORAGE EXTERNAL; UPDATE orders SET body = repeat('x', 3000)")
        self.deliver(tables=["orders"], expire="1h")
        self.mirrors("orders")
        self.assertIn(self.redis.call("TTL", "orders:1"), range(1, 3601))
        self.assertEqual(self.redis.call("TTL", "__highwater:sink:shop-store"), -1)

        self.redis.call("EXPIRE", "orders:1", 0)
        self.sql("UPDATE orders SET note = 'partial'; INSERT INTO orders VALUES (2, 'marker')")
        self.has_keys("orders:*", "orders:2")
        self.verify()
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL; UPDATE orders SET note = 'whole'")
        self.mirrors("orders")

        self.deliver(tables=["orders"])
        self.eventually("the row no longer expires", lambda: self.redis.call("TTL", "orders:1") == -1)

    def test_bad_settings_are_refused(self):
        for keys, reason in [
            ({"keys": {"orders": "order:{note}"}}, "note"),
            ({"keys": {"orders": "order"}}, "id"),
            ({"keys": {"orders": "{id}"}}, "must start with"),
            ({"keys": {"orders": "order:{id"}}, "orders"),
            ({"keys": {"ordres": "order:{id}"}}, "ordres"),
            ({"keys": {"orders": "customers:{id}"}}, "public.customers"),
            ({"keys": {"orders": "__highwater:{id}"}}, "reserved"),
            ({"expire": "60"}, "unit"),
            ({"mode": "events"}, "invalidate"),
            ({"mode": "invalidate"}, "template"),
            ({"mode": "invalidate", "keys": KEYS, "expire": "1h"}, "no effect"),
            ({"url": f"redis://127.0.0.1:{self.port}/cache"}, "database number"),
            ({"url": f"redis://127.0.0.1:{self.port}/99"}, "no database 99"),
        ]:
            with self.subTest(json.dumps(keys)):
                self.assertIn(reason, self.refusal(**keys))
                self.assertEqual(self.redis.call("DBSIZE"), 0)


class Invalidation(RedisTest):
    def start(self):
        """Returns once the sink follows the changes."""
        self.deliver(mode="invalidate", keys=KEYS)
        self.settle()

    def settle(self, table="orders"):
        """Waits until the sink has passed all earlier changes."""
        self.fill("order:1000")
        self.sql(f"INSERT INTO {table} VALUES (1000); DELETE FROM {table} WHERE id = 1000")
        self.has_keys("order:1000")

    def test_only_the_keys_of_changed_rows_are_deleted(self):
        self.redis.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        self.addCleanup(self.redis.call, "CONFIG", "SET", "maxmemory-policy", "noeviction")
        self.start()
        self.fill("order:2", "order:3", "order:4", "order:1:lock", "order:count", "customers:1")
        self.redis.call("HSET", "order:1", "note", "old order")
        self.sql("UPDATE customers SET name = 'Grace'; UPDATE orders SET id = 2 WHERE id = 1")
        self.has_keys("*", "order:3", "order:4", "order:1:lock", "order:count", "customers:1")

        self.server.kill()
        self.sql("INSERT INTO orders VALUES (3, 'new')")
        self.restart()
        self.has_keys("*", "order:4", "order:1:lock", "order:count", "customers:1")

        self.sql("TRUNCATE orders")
        self.has_keys("*", "order:1:lock", "order:count", "customers:1")
        self.assertNotIn("warnings", self.status())
        self.export_has_empty_plan()

    def test_a_replica_identity_is_the_key_before_the_primary_key(self):
        self.sql("""UPDATE orders SET note = id::text; ALTER TABLE orders ALTER note SET NOT NULL;
            CREATE UNIQUE INDEX by_note ON orders (note); ALTER TABLE orders REPLICA IDENTITY USING INDEX by_note""")
        self.deliver(mode="invalidate", keys={"orders": "order:{note}"})
        self.fill("order:gift")
        self.sql("INSERT INTO orders VALUES (17, 'gift')")
        self.has_keys("order:*")

    def test_keys_that_a_restart_restores_are_deleted_again(self):
        self.start()
        self.fill("order:1", "order:1:lock")
        self.store.save()
        self.sql("UPDATE orders SET note = 'changed'")
        self.has_keys("*", "order:1:lock")
        self.store.crash()
        self.has_keys("*", "order:1:lock")

    def test_a_renamed_table_keeps_its_template(self):
        self.start()
        self.fill("order:1")
        self.sql("ALTER TABLE orders RENAME TO sales")
        self.has_keys("*")
        self.restart()
        self.settle("sales")

        self.fill("order:1", "order:2")
        self.sql("UPDATE sales SET note = 'changed'")
        self.has_keys("*", "order:2")
        self.sql("TRUNCATE sales")
        self.has_keys("*")
