"""A cache keeps its keys while the source renames and rebuilds tables."""

# suite: part=keyed/renames full

from testing.e2e.keyed.harness import KeyedTest
from testing.e2e.keyed.redis_store import RedisStore
from testing.support import mysql

KEYS = {"orders": "order:{id}"}


class Renames(KeyedTest):
    start_store = RedisStore

    def test_a_renamed_table_keeps_its_template_also_after_a_loss(self):
        self.deliver(keys=KEYS)
        self.has("order", [{"id": 1, "note": "old order"}])
        self.store.record_commands()
        self.sql("ALTER TABLE orders RENAME TO sales; INSERT INTO sales VALUES (2, 'renamed')")
        rows = [{"id": 1, "note": "old order"}, {"id": 2, "note": "renamed"}]
        self.has("order", rows)
        self.verify()
        self.assertEqual(self.store.deleted_keys(), set())

        self.store.erase()
        self.has("order", rows)
        self.deliver(keys={"sales": "order:{id}"})
        self.verify()
        self.has("order", rows)
        self.has("sales", [])

    def test_a_new_table_takes_the_template_from_an_archived_one(self):
        self.deliver(keys=KEYS)
        self.has("order", [{"id": 1, "note": "old order"}])
        self.sql("ALTER TABLE orders RENAME TO archive; INSERT INTO archive VALUES (2, 'late')")
        self.has("order", [{"id": 1, "note": "old order"}, {"id": 2, "note": "late"}])

        self.sql("CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (3, 'new')")
        self.has("order", [{"id": 3, "note": "new"}])
        self.mirrors("archive")
        self.verify()

    def test_a_table_that_is_renamed_out_of_the_selection_loses_its_keys(self):
        self.write({"store": self.destination()}, tables=["order*", "customers"])
        self.apply("--yes")
        self.mirrors("orders")
        self.sql("ALTER TABLE orders RENAME TO archive; INSERT INTO archive VALUES (2, 'late')")
        self.has("orders", [])
        self.has("archive", [])

    def test_a_swap_in_postgres_deletes_no_remaining_row(self):
        self.sql("INSERT INTO orders VALUES (2, 'vanishes')")
        self.deliver()
        self.sql("CREATE TABLE rebuilt (LIKE orders INCLUDING ALL); INSERT INTO rebuilt VALUES (1, 'rebuilt')")
        self.mirrors("orders", "rebuilt")

        self.store.record_commands()
        self.sql("BEGIN; ALTER TABLE orders RENAME TO earlier; ALTER TABLE rebuilt RENAME TO orders; COMMIT")
        self.mirrors("orders", "earlier")
        self.has("rebuilt", [])
        self.assertEqual(self.store.deleted_keys(), {"orders:2", "rebuilt:1"})
        self.verify()

    def test_a_swap_in_mariadb_deletes_no_remaining_row(self):
        source = mysql.Database()
        self.addCleanup(source.stop)
        source.start()
        source.run("""
            CREATE DATABASE shop; USE shop;
            CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'first')""")
        url = f"mysql://{mysql.CAPTURE}@127.0.0.1:{source.port}/shop"
        self.write({"store": self.destination(keys=KEYS)}, url=url, password=mysql.CAPTURE_PASSWORD)
        self.apply("--yes")
        self.has("order", [{"id": 1, "note": "first"}])

        self.store.record_commands()
        # The names of pt-online-schema-change, of gh-ost, and of a rebuild by hand.
        for new, old in ("_orders_new", "_orders_old"), ("_orders_gho", "_orders_del"), ("rebuilt", "earlier"):
            source.run(f"CREATE TABLE {new} LIKE orders; INSERT INTO {new} VALUES (1, '{new}')", "shop")
            source.run(f"RENAME TABLE orders TO {old}, {new} TO orders; DROP TABLE {old}", "shop")
            self.has("order", [{"id": 1, "note": new}])
            self.assertNotIn("order:1", self.store.deleted_keys())
        self.verify()
        self.assertEqual(list(self.store.redis.strings("*")), ["order:1"])
