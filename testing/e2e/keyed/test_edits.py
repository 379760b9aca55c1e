"""Edits of a stored cache destination, which all keyed stores plan alike."""

# suite: part=keyed/edits full

from testing.e2e.keyed.harness import KeyedTest
from testing.e2e.keyed.redis_store import RedisStore

KEYS = {"orders": "order:{id}"}


class Edits(KeyedTest):
    start_store = RedisStore

    def await_ttl(self, key, condition):
        self.eventually(f"{key} has the expected lifetime", lambda: condition(self.store.redis.call("TTL", key)))

    def test_a_quiet_table_moves_to_its_new_keys_if_they_are_free(self):
        self.deliver()
        self.mirrors("orders")

        self.store.redis.call("SET", "order:9", "theirs")
        self.assertIn("already has key order:9", self.deliver(keys=KEYS, code=3))

        self.store.redis.call("DEL", "order:9")
        self.deliver(keys=KEYS)
        self.await_ttl("order:1", lambda ttl: ttl == -1)
        self.has("orders", [])

    def test_verify_leaves_an_invalidation_out(self):
        invalidation = self.destination(url=f"redis://127.0.0.1:{self.port}/1", mode="invalidate", keys=KEYS)
        self.write({"store": self.destination(), "pages": invalidation})
        self.apply("--yes")
        self.assertNotIn("pages", self.verify())

    def test_an_excluded_table_keeps_its_rows_when_it_is_dropped(self):
        self.deliver()
        self.mirrors("customers")
        self.deliver(exclude_tables=["customers"])

        # The periodic work that looks for dropped tables runs while this table is stopped.
        self.store.redis.call("SET", "later:1", "theirs")
        self.sql("DROP TABLE customers; CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
        self.reports("later:1")
        self.store.redis.call("DEL", "later:1")
        self.mirrors("later")
        self.assertEqual(len(self.store.rows("customers")), 1)

    def test_a_changed_expiry_reaches_the_stored_rows_and_the_mode_stays(self):
        self.deliver(keys=KEYS, expire="1h")
        self.await_ttl("order:1", lambda ttl: ttl > 0)
        self.export_has_empty_plan()

        self.deliver(keys=KEYS)
        self.await_ttl("order:1", lambda ttl: ttl == -1)

        self.assertIn("mode of an existing destination", self.deliver(keys=KEYS, mode="invalidate", code=3))
