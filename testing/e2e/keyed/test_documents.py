"""Documents from several tables, compared with the database's own join."""

# suite: only=MainPath part=keyed/documents
# suite: part=keyed/documents full

import json
import os
import threading
import urllib.request

from testing.e2e.keyed.harness import SINK, canonical
from testing.e2e.keyed.joined import CUSTOMER, CUSTOMER_SQL, DOCUMENTS, JOIN, JoinedTest
from testing.e2e.keyed.redis_store import RedisStore
from testing.e2e.verify.audited import audit_of, await_audit
from testing.support import mysql
from testing.support.waiting import wait_until


class RedisTest(JoinedTest):
    start_store = RedisStore


class MainPath(RedisTest):
    def test_documents_equal_the_join_after_a_kill(self):
        self.nest()
        self.equals_join()

        self.sql("UPDATE customers SET name = 'Augusta' WHERE id = 1; DELETE FROM lines WHERE id = 10")
        self.server.kill()
        self.sql("UPDATE lines SET order_id = 3 WHERE id = 9; UPDATE products SET title = 'torch' WHERE id = 1")
        self.restart()
        self.each("DELETE FROM orders WHERE id = 2")

        self.assertEqual(self.store.rows("customers") + self.store.rows("lines") + self.store.rows("products"), [])
        self.verify()
        self.export_has_empty_plan()


class Changes(RedisTest):
    def test_lines_move_and_go_under_the_default_replica_identity(self):
        self.nest()
        self.equals_join()
        self.each(
            "DELETE FROM lines WHERE id = 10",
            "BEGIN; UPDATE lines SET order_id = 2 WHERE id = 9; UPDATE lines SET order_id = 3 WHERE id = 9; END",
            "BEGIN; UPDATE lines SET order_id = 1 WHERE id = 11; DELETE FROM lines WHERE id = 11; END",
            "UPDATE lines SET id = 90 WHERE id = 9",
            "UPDATE orders SET id = 30 WHERE id = 3",
        )

    def test_children_may_precede_their_parents(self):
        self.nest()
        self.each(
            "INSERT INTO lines VALUES (20, 7, 5, 'early')",
            "INSERT INTO orders VALUES (7, 8, 'later')",
            "INSERT INTO products VALUES (5, 'last'); INSERT INTO customers VALUES (8, 'Edsger', NULL)",
        )

    def test_two_roles_many_to_many_and_composite_keys(self):
        self.sql("""
            ALTER TABLE orders ADD payer_id int DEFAULT 2;
            CREATE TABLE tags (kind text, name text, colour text, PRIMARY KEY (name, kind));
            CREATE TABLE tagged (order_id int REFERENCES orders, n text, k text, PRIMARY KEY (order_id, n, k),
                                 FOREIGN KEY (n, k) REFERENCES tags (name, kind) ON UPDATE CASCADE);
            INSERT INTO tags VALUES ('a', 'b', 'red'), ('b', 'a', 'blue');
            INSERT INTO tagged VALUES (1, 'b', 'a'), (1, 'a', 'b'), (2, 'b', 'a')""")
        payer = {"one": "customers", "by": "payer_id"}
        tags = {"many": "tagged", "with": {"tag": {"one": "tags"}}}
        self.nest(documents={"orders": {"customer": CUSTOMER, "payer": payer, "tags": tags}})

        select = f"""
            SELECT *, {CUSTOMER_SQL}, (SELECT to_json(c) FROM customers c WHERE id = payer_id) AS payer,
                   (SELECT coalesce(json_agg(x ORDER BY n, k), '[]') FROM (
                       SELECT t.*, to_json(tags) AS tag FROM tagged t JOIN tags ON (n, k) = (name, kind)
                       WHERE order_id = o.id) x) AS tags
            FROM orders o"""
        self.each("SELECT", "UPDATE customers SET name = 'Hopper' WHERE id = 2", select=select)
        self.each("UPDATE tags SET name = 'c', colour = 'green' WHERE kind = 'a'", select=select)
        self.mirrors("lines")
        self.verify()

    def test_truncates_and_rereads(self):
        self.nest()
        for table in "lines", "orders":
            self.equals_join()
            self.highwater("snapshot", "shop", f"public.{table}")
            self.each(f"DELETE FROM {table} WHERE id IN (2, 10)")
            self.verify()
        self.each("TRUNCATE products", "TRUNCATE lines", "TRUNCATE orders", "INSERT INTO orders VALUES (1, 1, 'new')")

    def test_rows_move_between_partitions_and_leave_with_one(self):
        for table in "orders", "lines":
            self.sql(f"""
                ALTER TABLE {table} RENAME TO plain;
                CREATE TABLE {table} (LIKE plain INCLUDING ALL) PARTITION BY RANGE (id);
                CREATE TABLE {table}_low PARTITION OF {table} FOR VALUES FROM (0) TO (100);
                CREATE TABLE {table}_high PARTITION OF {table} FOR VALUES FROM (100) TO (200);
                INSERT INTO {table} SELECT * FROM plain; DROP TABLE plain""")
        tables = ["orders", "lines", "customers", "products"]
        destinations = {"store": self.destination(documents=DOCUMENTS)}
        self.write(destinations, tables=tables, settings={"publish.via.partition.root": True})
        self.apply("--yes")

        self.each("SELECT", "UPDATE lines SET id = 109 WHERE id = 9", "UPDATE orders SET id = 103 WHERE id = 3")
        self.verify()
        self.each(*(f"ALTER TABLE {table} DETACH PARTITION {table}_high" for table in ("lines", "orders")))

    def test_a_filter_a_rename_and_swapped_masked_columns(self):
        self.sql("ALTER TABLE lines REPLICA IDENTITY FULL")
        documents = {"orders": {"customer": {"one": "customers", "by": "buyer"}, "lines": DOCUMENTS["orders"]["lines"]}}
        self.nest(
            documents=documents,
            where={"lines": "product_id = 1"},
            mask={"customers.card": {"constant": "none"}},
            rename={"orders.customer_id": "buyer"},
        )
        select = JOIN.replace("SELECT *", "SELECT id, customer_id AS buyer, note", 1)
        select = select.replace("FROM customers c", "FROM (SELECT id, name, 'none' AS card FROM customers) c")
        self.each(
            "SELECT",
            "UPDATE lines SET product_id = 3 - product_id",
            select=select.replace("WHERE order_id", "WHERE product_id = 1 AND order_id"),
        )
        self.verify()

        self.sql("""
            BEGIN; ALTER TABLE customers RENAME card TO spare; ALTER TABLE customers RENAME name TO card;
            ALTER TABLE customers RENAME spare TO name; END;
            UPDATE customers SET name = 'CARD-NEW'; UPDATE orders SET note = 'swapped'""")
        self.eventually(
            "the last change has arrived", lambda: {it["note"] for it in self.store.rows("orders")} == {"swapped"}
        )
        self.assertNotIn("CARD-", json.dumps(self.store.rows("orders")))
        self.assertNotIn(b"CARD-", self.row_file().read_bytes())

    def test_the_unlogged_changes_of_mariadb(self):
        source = mysql.Database()
        self.addCleanup(source.stop)
        source.start()
        source.run("""
            CREATE DATABASE shop; USE shop;
            CREATE TABLE regions (id int PRIMARY KEY);
            CREATE TABLE customers (id varchar(9) PRIMARY KEY, region int REFERENCES regions (id) ON DELETE CASCADE);
            CREATE TABLE orders (id int PRIMARY KEY, buyer varchar(9) REFERENCES customers (id) ON DELETE SET NULL);
            CREATE TABLE items (id int PRIMARY KEY, order_id int REFERENCES orders (id) ON DELETE CASCADE);
            INSERT INTO regions VALUES (1), (2); INSERT INTO customers VALUES ('ada', 1), ('bob', 2), ('eve', 1);
            INSERT INTO orders VALUES (1, 'ada'), (2, 'bob'), (3, 'eve'), (4, 'ADA');
            INSERT INTO items VALUES (1, 1), (2, 1), (3, 2)""")
        documents = {"orders": {"customer": {"one": "customers"}, "items": {"many": "items"}}}
        url = f"mysql://{mysql.CAPTURE}@127.0.0.1:{source.port}/shop"
        self.write({"store": self.destination(documents=documents)}, url=url, password=mysql.CAPTURE_PASSWORD)
        self.assertIn("by code points", self.apply("--yes"))

        select = """
            SET optimizer_switch = 'subquery_cache=off'; -- It would take 'ADA' for 'ada'.
            SELECT CONCAT('{"id": ', id, ', "buyer": ', COALESCE(JSON_QUOTE(buyer), 'null'), ', "customer": ',
                COALESCE((SELECT JSON_OBJECT('id', id, 'region', region) FROM customers c
                          WHERE HEX(c.id) = HEX(o.buyer)), 'null'), ', "items": [',
                COALESCE((SELECT GROUP_CONCAT(JSON_OBJECT('id', id, 'order_id', order_id) ORDER BY id) FROM items
                          WHERE order_id = o.id), ''), ']}')
            FROM orders o"""
        for change in [
            "DO 0",
            "DELETE FROM customers WHERE id = 'eve'",
            "DELETE FROM regions WHERE id = 2",
            "DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (1, 'ada')",
        ]:
            source.run(change, "shop")
            self.has("orders", [json.loads(line) for line in source.run(select, "shop").splitlines()])
        self.verify()

        # The sink's own file is wrong too, so only an independent join can find this.
        source.run("SET sql_log_bin = 0; INSERT INTO items VALUES (7, 3)", "shop")
        self.assertRegex(self.verify(code=1), r"shop.orders .* 1 different")
        self.highwater("pipeline", "repair", "shop", "--yes", "--recheck=0s")
        self.has("orders", [json.loads(line) for line in source.run(select, "shop").splitlines()])


class Faults(RedisTest):
    def survives(self, fault):
        """Deletes an order while the server is down. Every document that is seen afterwards must be whole."""
        self.sql("DELETE FROM orders WHERE id = 2; UPDATE customers SET name = 'Augusta' WHERE id = 1")
        before = set(canonical(self.store.rows("orders")))
        expected = canonical(self.query(JOIN))
        fault()
        self.restart()

        def is_current():
            found = canonical(self.store.rows("orders"))
            self.assertLessEqual(set(found), before | set(expected))
            return found == expected

        wait_until("the documents are current", is_current, every=0.01, details=self.status)
        self.verify()

    def start(self):
        self.nest()
        self.equals_join()
        self.server.kill()

    def test_a_lost_file(self):
        self.start()
        self.survives(self.row_file().unlink)

    def test_a_damaged_file(self):
        self.start()
        path = self.row_file()
        self.survives(lambda: os.truncate(path, path.stat().st_size // 2))

    def test_a_restored_file(self):
        self.start()
        backup = self.row_file().read_bytes()
        self.restart()
        self.each("INSERT INTO orders VALUES (4, 1, 'later')")
        self.server.kill()
        self.sql("DELETE FROM orders WHERE id = 4")
        self.survives(lambda: self.row_file().write_bytes(backup))

    def test_a_target_that_rolls_back(self):
        self.nest()
        self.equals_join()
        self.store.save()
        self.each("DELETE FROM orders WHERE id = 2; UPDATE products SET title = 'torch'")
        self.store.roll_back()
        self.equals_join()
        self.verify()


class Operations(RedisTest):
    def test_damage_is_found_and_repaired(self):
        self.nest({"audit.busy.percent": 100, "audit.interval.ms": 1000})
        self.equals_join()
        await_audit(self.server, SINK, matched=1, unchecked=0)

        first = self.query(f"{JOIN} WHERE id = 1")[0]
        first["lines"][1]["product"]["title"] = "stale"
        self.store.put("orders", first)
        self.store.remove("orders", 2)
        self.store.put("orders", first | {"id": 9})
        self.assertRegex(self.verify(code=1), r"public.orders .* 1 missing, 1 extra, 1 different")
        await_audit(self.server, SINK, different=1)

        self.highwater("pipeline", "repair", "shop", "--yes", "--recheck=0s")
        self.equals_join()
        wait_until("the audit has no difference", lambda: not audit_of(self.server, SINK).get("different"), every=0.2)

    def test_verify_reports_no_difference_while_rows_change(self):
        self.sql("""
            INSERT INTO orders SELECT id, 1 + id % 2, 'more' FROM generate_series(100, 1100) id;
            INSERT INTO lines SELECT id, id, 1, 'more' FROM generate_series(100, 1100) id""")
        self.nest()
        self.equals_join()
        is_done = threading.Event()

        def move_lines():
            for line in range(100, 1100, 20):
                if not is_done.is_set():
                    self.sql(f"UPDATE lines SET order_id = order_id + 1 WHERE id BETWEEN {line} AND {line + 19}")

        writer = threading.Thread(target=move_lines)
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(is_done.set)
        self.verify()

    def test_edits_end_in_the_new_documents(self):
        self.deliver()
        self.mirrors("orders", "customers", "lines")

        self.nest(documents={"orders": {"customer": CUSTOMER}})
        self.equals_join(f"SELECT *, {CUSTOMER_SQL} FROM orders o")
        self.has("customers", [])
        self.verify()

        self.nest(columns={"customers": ["id", "name"]})
        self.equals_join(JOIN.replace("FROM customers c", "FROM (SELECT id, name FROM customers) c"))
        self.has("lines", [])
        self.verify()

        self.deliver()
        self.mirrors("orders", "customers", "lines", "products")
        self.verify()

    def test_a_derived_join_outlasts_a_second_foreign_key(self):
        self.sql("ALTER TABLE orders ADD FOREIGN KEY (customer_id) REFERENCES customers")
        documents = {"orders": {"customer": {"one": "customers"}}}
        self.nest(documents=documents)
        self.assertIn("by: ['customer_id']", self.export_has_empty_plan())

        self.sql("ALTER TABLE orders ADD payer_id int REFERENCES customers")
        self.assertIn("No changes", self.highwater("pipeline", "plan", self.file))
        self.nest(documents=documents, exclude_tables=["lines"])
        self.each("UPDATE orders SET payer_id = 2", select=f"SELECT *, {CUSTOMER_SQL} FROM orders o")

    def test_a_mistake_gets_its_line_and_its_cause(self):
        self.sql("CREATE TABLE bag (order_id int); ALTER TABLE bag REPLICA IDENTITY FULL")
        without_bag = {"exclude_tables": ["bag"]}
        for field, keys, cause in [
            ({"many": "bag", "by": "order_id"}, {}, "public.bag has no key"),
            (CUSTOMER, {"tables": ["orders"]}, "not a table that this destination receives"),
            (CUSTOMER, without_bag | {"columns": {"orders": ["id"]}}, "does not receive the join column"),
            (CUSTOMER, without_bag | {"mask": {"orders.customer_id": "null"}}, "is masked"),
            ({"one": "customers", "by": "note"}, without_bag, "cannot be joined"),
            ({"one": "customers"}, without_bag, "has no foreign key"),
        ]:
            with self.subTest(cause):
                refusal = self.refusal(documents={"orders": {"nested": field}}, **keys)
                line = self.file.read_text().partition('"nested"')[0].count("\n") + 1
                self.assertIn(cause, refusal)
                self.assertRegex(refusal, rf"(line |:){line}\b")

        self.assertIn("needs mode: copy", self.refusal(documents=DOCUMENTS, mode="invalidate"))
        self.write({"copy": self.login("copy") | {"documents": DOCUMENTS}})
        self.assertIn("documents does not apply", self.apply(code=3))

    def test_the_preview_has_a_document_after_the_rules(self):
        self.write({"store": self.destination(documents=DOCUMENTS, mask={"customers.card": {"constant": "none"}})})
        printed = self.highwater("pipeline", "plan", self.file, "--preview")

        document = json.loads(next(line for line in printed.splitlines() if line.strip().startswith('{"id"')))
        self.assertEqual(document["customer"], {"id": "1", "name": "Ada", "card": "none"})
        self.assertEqual([line["product"]["title"] for line in document["lines"]], ["lamp", "desk"])
        self.assertNotIn("CARD-", printed)

    def test_the_status_and_the_console_show_the_documents(self):
        self.nest()
        self.equals_join()
        self.eventually("the size is shown", lambda: "local rows" in self.highwater("connector", "show", SINK))
        for page, text in ("pipelines/shop", "joined by order_id"), (f"connectors/{SINK}", "Local rows"):
            with urllib.request.urlopen(f"http://{self.server.http}/console/{page}") as answer:
                self.assertIn(text, answer.read().decode())
