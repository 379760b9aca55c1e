"""The scenarios. A store's test file imports this module, and derives one class from each of its classes."""

import json

from testing.e2e.keyed.harness import SINK, KeyedTest
from testing.e2e.keyed.relay import StallingRelay
from testing.e2e.verify.audited import audit_of, await_audit
from testing.support import mysql
from testing.support.waiting import wait_until

LONG_VALUES = """
    ALTER TABLE orders ADD body text; ALTER TABLE orders ALTER body SET STORAGE EXTERNAL;
    INSERT INTO orders SELECT id, 'first', repeat(md5(id::text), 100) FROM generate_series(2, 20) id"""


class MainPath(KeyedTest):
    """The one scenario that CI runs."""

    def test_the_copy_is_exact_after_kills_of_both_sides(self) -> None:
        self.sql(LONG_VALUES)
        self.deliver()
        self.mirrors("orders", "customers")

        self.sql("UPDATE orders SET note = 'changed' WHERE id < 5; DELETE FROM orders WHERE id = 6")
        self.server.kill()
        self.sql("UPDATE orders SET id = 70 WHERE id = 7; INSERT INTO customers VALUES (2, 'Grace', NULL)")
        self.restart()
        self.mirrors("orders", "customers")

        self.sql("UPDATE orders SET note = 'again' WHERE id > 10; DELETE FROM orders WHERE id = 8")
        self.store.crash()
        self.sql("INSERT INTO orders VALUES (21, 'last')")
        self.mirrors("orders", "customers")
        self.verify()


class Changes(KeyedTest):
    """Changes of the source's rows and tables."""

    def test_migrations(self) -> None:
        self.deliver()
        self.mirrors("customers")
        for number, migration in enumerate(
            ["ADD level int DEFAULT 3", "RENAME name TO title", "DROP card", "ALTER level TYPE text"], start=2
        ):
            with self.subTest(migration):
                self.sql(f"ALTER TABLE customers {migration}; INSERT INTO customers (id) VALUES ({number})")
                self.mirrors("customers")
        self.verify()

    def test_a_new_and_a_renamed_table(self) -> None:
        self.deliver()
        self.mirrors("orders")
        self.sql("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
        self.sql("ALTER TABLE orders RENAME TO sales; INSERT INTO sales VALUES (2, 'renamed')")
        self.mirrors("later", "sales")
        self.has("orders", [])
        self.verify()

    def test_a_truncate_spares_the_application_s_data(self) -> None:
        self.store.plant_neighbours("orders")
        self.deliver()
        self.mirrors("orders")
        self.sql("BEGIN; INSERT INTO orders VALUES (2, 'a'); TRUNCATE orders; INSERT INTO orders VALUES (3, 'b'); END")
        self.mirrors("orders", "customers")
        self.assertTrue(self.store.has_neighbours("orders"))
        self.verify()

    def test_a_detached_partition_takes_its_rows_along(self) -> None:
        self.sql("""
            CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE early PARTITION OF events FOR VALUES FROM (0) TO (10);
            CREATE TABLE late PARTITION OF events FOR VALUES FROM (10) TO (20);
            INSERT INTO events VALUES (1), (11), (12)""")
        self.write({"store": self.destination(tables=["events"])})
        self.assertIn("each partition of public.events", self.highwater("pipeline", "plan", self.file))

        self.write({"store": self.destination(tables=["events"])}, settings={"publish.via.partition.root": True})
        self.apply("--yes")
        self.mirrors("events")
        self.sql("DELETE FROM events WHERE id = 12; ALTER TABLE events DETACH PARTITION early")
        self.has("events", [{"id": 11}])
        self.verify()

    def test_unchanged_long_values_survive_updates_and_key_changes(self) -> None:
        self.sql(LONG_VALUES)
        self.deliver()
        self.mirrors("orders")
        self.sql("""
            BEGIN;
            UPDATE orders SET note = 'changed';
            UPDATE orders SET id = 0 WHERE id = 2; UPDATE orders SET id = 2 WHERE id = 3;
            UPDATE orders SET id = 3 WHERE id = 0;
            INSERT INTO orders VALUES (30, 'new', repeat('y', 4000)); UPDATE orders SET id = 31 WHERE id = 30;
            COMMIT""")
        self.mirrors("orders")
        self.verify()

    def test_odd_keys_stay_distinct(self) -> None:
        self.sql(r"""
            CREATE TABLE words (id text PRIMARY KEY, note text);
            INSERT INTO words SELECT word, 'first' FROM unnest(ARRAY[
                '', ' ', 'a', 'A', 'a ', 'a:b', 'a%3Ab', 'a/b', 'a_b', 'a-b', '*', '?', '[a]', '{id}', '\', '"', '..',
                '1', '01', 'null', E'a\r\nb', U&'\00E9', U&'e\0301', U&'\+01F600',
                repeat('k', 2000) || '1', repeat('k', 2000) || '2']) word;
            CREATE TABLE pairs (id text, part text, PRIMARY KEY (id, part));
            INSERT INTO pairs SELECT 'a' || mark || 'b', 'c' FROM unnest(ARRAY[':', '_', '-', ',', '|', '']) mark;
            INSERT INTO pairs SELECT 'a', 'b' || mark || 'c' FROM unnest(ARRAY[':', '_', '-', ',', '|', '']) mark;
            CREATE TABLE days (id date, part uuid, n int, PRIMARY KEY (n, id, part));
            INSERT INTO days VALUES ('2024-02-29', gen_random_uuid(), -1), ('2024-02-29', gen_random_uuid(), 1)""")
        tables = "words", "pairs", "days"
        self.deliver()
        self.mirrors(*tables)
        self.verify()

        self.sql("UPDATE words SET note = 'second'; DELETE FROM words WHERE id IN ('*', 'a', '')")
        self.sql("DELETE FROM pairs WHERE id = 'a'; DELETE FROM days WHERE n < 0")
        self.mirrors(*tables)
        self.sql("TRUNCATE words, pairs, days")
        self.mirrors(*tables)

    def test_values_have_the_types_of_the_simple_format(self) -> None:
        self.sql(r"""
            CREATE TABLE typed (id bigint PRIMARY KEY, paid boolean, price numeric(6, 2), ratio float8, tags text[],
                                profile jsonb, seen timestamptz, photo bytea);
            INSERT INTO typed VALUES (9007199254740993, true, 24.9, 0.5, '{gift,"a b"}', '{"plan": "pro"}',
                                      '2024-02-29 13:14:15.5Z', '\x00ff')""")
        self.deliver()
        numbers = {"id": "9007199254740993", "paid": True, "price": "24.90", "ratio": 0.5}
        others = {"tags": ["gift", "a b"], "profile": {"plan": "pro"}, "seen": "2024-02-29T13:14:15.5Z"}
        self.has("typed", [numbers | others | {"photo": "AP8="}])
        self.verify()

    def test_a_cascade_in_mariadb(self) -> None:
        source = mysql.Database()
        self.addCleanup(source.stop)
        source.start()
        source.run("""
            CREATE DATABASE shop; USE shop;
            CREATE TABLE parents (id int PRIMARY KEY);
            CREATE TABLE children (id int PRIMARY KEY, parent int REFERENCES parents (id) ON DELETE CASCADE);
            CREATE TABLE friends (id int PRIMARY KEY, parent int REFERENCES parents (id) ON DELETE SET NULL);
            INSERT INTO parents VALUES (1), (2);
            INSERT INTO children VALUES (1, 1), (2, 2); INSERT INTO friends VALUES (1, 1)""")
        url = f"mysql://{mysql.CAPTURE}@127.0.0.1:{source.port}/shop"
        destination = self.destination({"audit.busy.percent": 100, "audit.interval.ms": 1000})
        self.write({"store": destination}, url=url, password=mysql.CAPTURE_PASSWORD)
        self.apply("--yes")
        self.has("children", [{"id": 1, "parent": 1}, {"id": 2, "parent": 2}])
        self.has("friends", [{"id": 1, "parent": 1}])

        source.run("DELETE FROM parents WHERE id = 1", "shop")
        self.has("children", [{"id": 2, "parent": 2}])
        self.has("friends", [{"id": 1, "parent": None}])
        self.verify()

        # The second read follows a pause, in which the audit and `verify` can see the deleted row.
        source.run("DELETE FROM parents WHERE id = 2", "shop")
        self.server.run(["pipeline", "verify", "shop", "--recheck", "1s"])
        self.has("children", [])


class Faults(KeyedTest):
    """Faults of the store and of the task."""

    def test_a_stalled_write_cannot_replace_a_newer_row(self) -> None:
        relay = StallingRelay(self.store.port, b"stalled-value")
        self.addCleanup(relay.close)
        self.connect_to(relay.port)
        self.deliver()
        self.mirrors("orders")
        self.sql("BEGIN; UPDATE orders SET note = 'stalled-value'; INSERT INTO orders VALUES (2, 'stalled-value'); END")
        self.eventually("the relay holds the write", relay.is_holding.is_set)

        self.restart()
        self.sql("UPDATE orders SET note = 'newer'; DELETE FROM orders WHERE id = 2")
        self.mirrors("orders")
        relay.release()
        self.eventually("the store has answered the stalled write", relay.is_answered.is_set)
        self.sql("INSERT INTO orders VALUES (3, 'last')")
        self.mirrors("orders")
        self.verify()

    def test_an_emptied_store_is_filled_again_without_a_change(self) -> None:
        self.deliver()
        self.mirrors("orders", "customers", "salaries")
        self.store.erase()
        self.mirrors("orders", "customers", "salaries")
        self.verify()

    def test_a_store_that_is_emptied_while_highwater_is_down_is_filled_again(self) -> None:
        self.deliver()
        self.mirrors("orders", "customers", "salaries")
        self.server.kill()
        self.store.erase()
        self.restart()
        self.mirrors("orders", "customers", "salaries")

    def test_a_store_that_rolls_back_catches_up_without_a_change(self) -> None:
        self.deliver()
        self.mirrors("orders", "customers", "salaries")
        self.store.save()
        self.sql("DELETE FROM orders; INSERT INTO orders VALUES (2, 'later'); UPDATE customers SET name = 'Grace'")
        self.mirrors("orders", "customers")
        self.store.roll_back()
        self.mirrors("orders", "customers")
        self.verify()

    def test_kills_during_a_first_copy(self) -> None:
        self.sql("INSERT INTO orders SELECT id, md5(id::text) FROM generate_series(2, 5000) id")
        self.write({"store": self.destination()})
        self.apply("--yes")
        for number, fault in enumerate([self.restart, self.store.crash, self.restart]):
            self.sql(f"UPDATE orders SET note = '{number}' WHERE id % 7 = {number}")
            self.sql(f"DELETE FROM orders WHERE id % 11 = {number}")
            fault()
        self.mirrors("orders")
        self.verify()

    def test_a_rejected_row_holds_up_no_other_table(self) -> None:
        self.sql("UPDATE orders SET note = '7'")
        rejected = self.store.rejected_note("orders")
        self.deliver()
        self.mirrors("orders")
        self.sql(f"INSERT INTO orders VALUES (4711, {rejected}); UPDATE customers SET name = 'Grace'")
        self.mirrors("customers")
        self.reports("4711")
        self.assertIn("public.orders", self.status())

        self.sql("UPDATE orders SET note = '7'")
        self.mirrors("orders")
        self.eventually("the row is no longer reported", lambda: "4711" not in self.status())
        self.verify()


class Operations(KeyedTest):
    """Rules, plans and checks."""

    def test_rules(self) -> None:
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL; INSERT INTO orders VALUES (2, 'hidden')")
        self.deliver(
            tables=["orders", "customers"],
            where={"orders": "note <> 'hidden'"},
            columns={"customers": ["id", "name"]},
            mask={"customers.name": {"constant": "someone"}},
            rename={"orders": "sales", "orders.note": "remark"},
            new="hold",
        )
        self.has("sales", [{"id": 1, "remark": "old order"}])
        self.has("customers", [{"id": 1, "name": "someone"}])
        self.verify()
        self.export_has_empty_plan()

        self.sql("ALTER TABLE orders ADD secret text")
        self.sql("UPDATE orders SET note = CASE id WHEN 1 THEN 'hidden' ELSE 'shown' END, secret = 'SECRET'")
        self.eventually("the rows cross the filter", lambda: [row["id"] for row in self.store.rows("sales")] == [2])
        self.assertNotIn("SECRET", json.dumps(self.store.rows("sales")))
        self.assertEqual(self.store.rows("orders") + self.store.rows("salaries"), [])

    def test_a_new_mask_replaces_the_stored_values(self) -> None:
        self.deliver()
        self.mirrors("customers")
        self.deliver(mask={"customers.card": {"constant": "none"}})
        self.has("customers", [{"id": 1, "name": "Ada", "card": "none"}])

    def test_damage_is_found_and_repaired(self) -> None:
        self.sql("INSERT INTO orders VALUES (2, 'second'), (3, 'third')")
        self.deliver({"audit.busy.percent": 100, "audit.interval.ms": 1000})
        self.mirrors("orders")
        await_audit(self.server, SINK, matched=3)

        self.store.put("orders", {"id": 1, "note": "wrong"})
        self.store.remove("orders", 2)
        self.store.put("orders", {"id": 9, "note": "extra"})
        self.assertRegex(self.verify(code=1), r"public.orders .* 1 missing, 1 extra, 1 different")
        await_audit(self.server, SINK, different=1)

        self.highwater("pipeline", "repair", "shop", "--yes", "--recheck=0s")
        self.mirrors("orders")
        self.verify()
        wait_until("the audit has no difference", lambda: not audit_of(self.server, SINK).get("different"), every=0.2)

    def test_a_table_without_a_key_is_refused(self) -> None:
        self.sql("CREATE TABLE bag (note text); ALTER TABLE bag REPLICA IDENTITY FULL")
        self.assertRegex(self.refusal(), r"bag.* key|key.*bag")
        self.deliver(exclude_tables=["bag"])
        self.mirrors("orders")

    def test_existing_rows_need_overwrite(self) -> None:
        theirs = {"id": 9, "note": "of another program"}
        self.store.put("orders", theirs)
        self.store.plant_neighbours("orders")
        self.assertIn("overwrite", self.refusal())
        self.assertEqual(self.store.rows("orders"), [theirs])

        self.deliver(overwrite=True)
        self.mirrors("orders")
        self.assertTrue(self.store.has_neighbours("orders"))

    def test_the_address_needs_the_allow_list(self) -> None:
        self.allow()
        self.assertIn("worker.allowed_urls", self.refusal())

    def test_an_unknown_scheme_lists_the_known_ones(self) -> None:
        scheme = self.destination()["url"].partition(":")[0]
        self.assertIn(scheme, self.refusal(url=f"memcached://127.0.0.1:{self.port}"))
