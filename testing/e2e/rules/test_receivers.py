"""A reader that was created by hand gets the right records, or is reported."""

# suite: full

import json
import re
import shlex

from testing.e2e.pipelines.shop import ShopTest
from testing.e2e.rules.heartbeats import stale_tables
from testing.support.barrier import await_barrier
from testing.support.waiting import wait_until


def notes(value):
    test = {"objectNames": ["public.orders"], "where": {"note": {"eq": value}}}
    return json.dumps([{"action": "include", "filter": test}])


class Receivers(ShopTest):
    def capture(self, settings=None):
        self.serve()
        login = {"hostname": "127.0.0.1", "port": self.cluster.port, "user": "open", "dbname": "shop"}
        config = {"connector.class": "postgres", "topic.prefix": "shop"} | (settings or {})
        self.server.rest("PUT", "/connectors/shop/config", config | {f"database.{k}": v for k, v in login.items()})
        await_barrier(self.server, "shop")

    def put(self, mode, settings=None):
        config = {"connector.class": "HttpSink", "topics": "shop", "http.url": self.receiver.origin, "http.mode": mode}
        return self.server.request("PUT", f"/connectors/{mode}/config", config | (settings or {}))

    def start(self, mode, settings=None):
        answer = self.put(mode, settings)
        self.assertEqual(answer.status, 201, answer.body)
        wait_until("it has a start", lambda: self.server.rest("GET", f"/connectors/{mode}/offsets")["offsets"])

    def reports(self, name, text):
        def status():
            return json.dumps(self.server.rest("GET", f"/connectors/{name}/status"))

        wait_until(f"{name} reports {text}", lambda: text in status(), every=0.2, details=status)

    def test_a_copy_needs_old_rows_at_creation_and_later(self):
        self.sql("""ALTER TABLE orders REPLICA IDENTITY FULL, ADD body text, ALTER body SET STORAGE EXTERNAL;
            UPDATE orders SET body = repeat('x', 9000)""")
        self.capture()
        self.cluster.run("ALTER DATABASE shop ALLOW_CONNECTIONS false")
        self.assertIn("did not answer", self.put("copy", {"http.rules": notes("b")}).body)
        self.cluster.run("ALTER DATABASE shop ALLOW_CONNECTIONS true")
        self.start("copy", {"http.rules": notes("b")})
        self.assertIn(
            "only to later records", self.highwater("connector", "patch", "copy", f"http.rules={notes('a')}", "--wait")
        )
        self.sql("ALTER TABLE orders REPLICA IDENTITY DEFAULT; UPDATE orders SET note = 'a'")
        self.reports("copy", "lacked its old row")

    def check_late_column(self, column, migration, cause, affects_history=False):
        def create(stream):
            body = {"source": {"trail": "shop"}, "rules": json.loads(rules)}
            self.server.rest("POST", f"/services/v2/stream/{stream}", body)

        def warnings(stream="app"):
            return self.server.rest("GET", f"/highwater/v1/streams/{stream}")["warnings"]

        rules = notes("passes").replace("note", column)
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL, ADD spare text")
        self.capture()
        create("app")
        self.start("copy", {"http.rules": rules})
        self.sql("INSERT INTO orders VALUES (2, 'passes')")
        wait_until("the row passes", lambda: "passes" in self.sent())
        self.sql(f"ALTER TABLE orders {migration}; DELETE FROM orders")
        self.reports("copy", f"{column} is new in public.orders")
        wait_until("the stream warns", lambda: cause in str(warnings()))
        wait_until("its table is stale", lambda: stale_tables(self.server, "app") == ["public.orders"])
        create("late")
        wait_until("a later stream is checked", lambda: (cause in str(warnings("late"))) == affects_history)
        self.highwater("snapshot", "shop", "public.orders", "--wait")
        wait_until("the warning ends", lambda: cause not in str(warnings()))
        wait_until("it is not stale", lambda: not stale_tables(self.server, "app"))

    def test_a_late_column_that_is_added_is_reported(self):
        self.check_late_column("zone", "ADD zone text", "was added")

    def test_a_late_column_that_is_renamed_is_reported(self):
        self.check_late_column("zone", "RENAME spare TO zone", "another name")

    def test_a_late_column_that_replaces_the_tested_one_is_reported(self):
        migration = "DROP note; ALTER TABLE orders RENAME spare TO note"
        self.check_late_column("note", migration, "replaced another", affects_history=True)

    def test_a_late_column_of_a_detached_partition_is_reported(self):
        self.sql("""CREATE TABLE sales (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE part PARTITION OF sales DEFAULT; ALTER TABLE part REPLICA IDENTITY FULL;
            ALTER TABLE sales REPLICA IDENTITY FULL; INSERT INTO sales VALUES (1)""")
        self.capture()
        self.start("copy", {"http.rules": notes("a").replace("orders", "part")})
        self.sql("""ALTER TABLE sales DETACH PARTITION part; ALTER TABLE part ADD note text;
            INSERT INTO part VALUES (2, 'a')""")
        self.reports("copy", "the tested column note is new in public.part")

    def check_dropped_column(self, migration, table):
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL")
        self.capture()
        for mode in ("copy", "events"):
            self.start(mode, {"http.rules": notes("a")})
        self.sql(f"{migration}; INSERT INTO {table} VALUES (2)")
        for mode in ("copy", "events"):
            self.reports(mode, f"without that column pass the test: public.{table}")

    def test_a_dropped_tested_column_is_reported(self):
        self.check_dropped_column("ALTER TABLE orders DROP note", "orders")

    def test_a_dropped_tested_column_of_a_renamed_table_is_reported(self):
        self.check_dropped_column("ALTER TABLE orders DROP note; ALTER TABLE orders RENAME TO sales", "sales")

    def test_a_copy_of_a_per_table_topic_warns(self):
        self.capture({"topic.routing": "table"})
        self.start("copy", {"topics": "shop.public.orders"})
        self.reports("copy", "is not a trail")

    def test_a_copy_without_existing_rows_is_incomplete(self):
        self.capture({"snapshot.mode": "no_data"})
        self.put("copy")
        self.reports("copy", "SINK_HISTORY_INCOMPLETE")

    def test_a_skip_of_the_source_is_reported_after_a_restart(self):
        self.capture()
        self.start("copy")
        self.start("events")
        self.sql("INSERT INTO orders VALUES (2, 'delivered')")
        wait_until("both get the row", lambda: self.sent().count("delivered") == 2)
        self.highwater("connector", "stop", "shop")
        self.server.stop()
        self.server.start()
        self.sql("INSERT INTO orders VALUES (3, 'skipped')")
        plan = self.highwater("offsets", "set", "shop", "--dry-run", "--to", self.sql("SELECT pg_current_wal_lsn()"))
        self.highwater(*shlex.split(re.search(r"apply +highwater (.*)", plan)[1]))
        self.highwater("connector", "resume", "shop")
        self.sql("INSERT INTO orders VALUES (4, 'later')")
        self.reports("copy", "was moved")
        self.reports("events", "was moved")

    def test_a_converted_delete_without_its_old_row_passes_a_rule(self):
        mask = {"type": "org.apache.kafka.connect.transforms.ReplaceField$Value", "exclude": "card"}
        self.capture({"transforms": "a"} | {f"transforms.a.{key}": value for key, value in mask.items()})
        self.start("events", {"http.rules": notes("old order")})
        self.sql("DELETE FROM orders")
        wait_until("the delete arrives", lambda: '"op":"d"' in self.sent())

    def test_a_delete_does_not_overtake_across_a_rename(self):
        self.capture()
        self.receiver.respond = lambda _: 503
        self.start("events", {"http.body": "row", "http.url.path": "/{key}"})
        for statement in "UPDATE orders SET note = 'a'", "ALTER TABLE orders RENAME id TO n", "DELETE FROM orders":
            self.sql(statement)
        self.reports("events", '"waiting": "2"')
        count = len(self.receiver.requests)
        wait_until("the update is retried", lambda: len(self.receiver.requests) > count)
        self.assertNotIn("DELETE", [request.method for request in self.receiver.requests])

    def test_a_table_that_leaves_the_rules_by_a_rename_is_stale(self):
        self.capture()
        self.highwater("stream", "create", "app", "--trail", "shop", "--include", "public.orders")
        self.sql("DROP TABLE salaries; ALTER TABLE orders RENAME TO salaries; DELETE FROM salaries")
        wait_until("it is named", lambda: "public.salaries" in (stale_tables(self.server, "app") or []))

    def test_a_new_tables_rows_are_inserts_and_a_replacements_are_reported(self):
        self.serve()
        self.write({"hook": {"url": self.receiver.origin, "mode": "events"}})
        self.apply()
        self.sql("BEGIN; CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1); COMMIT")

        def late():
            values = [it["value"] for it in self.receiver.accepted()]
            return [(it["op"], it["after"]) for it in values if (it.get("source") or {}).get("table") == "late"]

        wait_until("the row arrives", lambda: ("c", {"id": 1}) in late(), details=self.sent)
        self.sql("""BEGIN; DROP TABLE orders; CREATE TABLE orders (id int PRIMARY KEY);
            INSERT INTO orders VALUES (1); COMMIT""")
        self.reports("shop-hook", "may have missed changes of public.orders")

    def test_a_rest_edit_of_a_copys_rules_warns(self):
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL")
        self.capture()
        self.start("copy")
        self.assertIn("only to later records", self.put("copy", {"http.rules": notes("a")}).body)
        self.assertNotIn("only to later records", self.put("copy", {"http.rules": notes("a")}).body)

    def test_a_table_that_leaves_an_exclusion_is_reported_beside_its_successor(self):
        self.capture()
        rules = [{"action": "exclude", "filter": {"objectNames": ["public.salaries"]}}]
        self.start("events", {"http.rules": json.dumps(rules)})
        self.sql("""DROP TABLE orders; ALTER TABLE salaries RENAME TO orders; DELETE FROM orders;
            CREATE TABLE salaries (id int PRIMARY KEY); INSERT INTO salaries VALUES (1)""")
        await_barrier(self.server, "shop")
        self.highwater("connector", "restart", "events")
        self.sql("INSERT INTO orders VALUES (2, 'exposed')")
        wait_until("the row arrives", lambda: "exposed" in self.sent())
        self.reports("events", "no longer applies to public.orders")
