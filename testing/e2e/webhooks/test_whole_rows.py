"""A copy whose requests replace documents gets whole rows, or is rejected, or its table stops."""

# suite: full

import json
import re

from testing.e2e.pipelines.shop import ShopTest
from testing.support.barrier import await_barrier
from testing.support.mysql import Database
from testing.support.waiting import wait_until

REPLACING = {"http.body": "row", "http.method": "PUT", "http.url.path": "/{table}/{key}"}
LONG = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 300) n)"
TABLES = f"""
    DROP TABLE customers, orders, salaries;
    CREATE TABLE counters (id int PRIMARY KEY, label varchar(20));
    CREATE TABLE articles (id int PRIMARY KEY, title text, body text) PARTITION BY RANGE (id);
    CREATE TABLE early PARTITION OF articles FOR VALUES FROM (0) TO (100);
    INSERT INTO articles VALUES (1, 'Draft', {LONG})"""


class WholeRows(ShopTest):
    def setUp(self):
        super().setUp()
        self.sql(TABLES)
        self.serve()

    def write_search(self, settings=REPLACING, **source):
        self.write({"search": {"url": self.receiver.origin, "mode": "copy", "settings": settings}}, **source)

    def run_printed_sql(self, text):
        statements = re.findall(r"ALTER TABLE \S+ REPLICA IDENTITY FULL", text)
        self.assertTrue(statements, text)
        self.assertNotIn("counters", str(statements))
        self.sql("; ".join(statements))

    def document(self, title):
        def find():
            puts = [json.loads(it.body) for it in list(self.receiver.requests) if it.method == "PUT"]
            return next((row for row in puts if row.get("title") == title), None)

        return wait_until(f"the document {title} arrives", find)

    def status(self, name):
        return json.dumps(self.server.rest("GET", f"/connectors/{name}/status"))

    def test_a_file_needs_the_identity_of_each_partition(self):
        self.write_search()
        self.run_printed_sql(self.apply(code=3))
        self.assertEqual(self.traces(), [])

        self.apply()
        body = self.document("Draft")["body"]
        self.sql("UPDATE articles SET title = 'Final'; UPDATE articles SET id = 2, title = 'Moved'")
        self.assertEqual([self.document(title)["body"] for title in ("Final", "Moved")], [body, body])
        self.assertNotIn("document", self.status("shop-search"))

    def test_an_edit_cannot_bring_partial_rows(self):
        self.write_search(tables=["counters"])
        self.apply()
        self.write_search(tables=["counters", "articles"])
        self.assertIn("REPLICA IDENTITY FULL", self.apply("--yes", code=3))

        self.write_search(REPLACING | {"http.method": "PATCH"}, tables=["counters", "articles"])
        self.apply("--yes")
        self.write_search(tables=["counters", "articles"])
        self.assertIn("REPLICA IDENTITY FULL", self.apply("--yes", code=3))
        answer = self.server.request("PATCH", "/connectors/shop-search/config", {"http.method": "POST"})
        self.assertIn("REPLICA IDENTITY FULL", answer.body)

    def test_capture_needs_the_identity_and_a_later_partial_row_stops_its_table(self):
        command = ["capture", f"postgres://open@127.0.0.1:{self.cluster.port}/shop", "--count=0", "--webhook-mode=copy"]
        command += ["--webhook", self.receiver.origin, *(f"--webhook-set={key}={it}" for key, it in REPLACING.items())]
        self.run_printed_sql(self.highwater(*command, code=3))
        self.highwater(*command)
        self.document("Draft")

        self.sql("CREATE TABLE notes (id int PRIMARY KEY, title text, body text)")
        await_barrier(self.server, "shop")
        self.assertRegex(self.server.run(["doctor"]).stdout, r"notes\S* REPLICA IDENTITY FULL")
        # A stored webhook can still be edited, and warns before any row is partial.
        self.highwater("connector", "patch", "shop-webhook", "http.request.timeout.ms=9000")
        wait_until("the status warns", lambda: "updates of public.notes" in self.status("shop-webhook"))

        self.sql(f"INSERT INTO notes VALUES (1, 'New', {LONG}); UPDATE notes SET title = 'Partial'")
        wait_until("the table stops", lambda: "lacks the values of body" in self.status("shop-webhook"))
        self.sql("UPDATE articles SET title = 'Other table'")
        self.document("Other table")
        self.assertNotIn("Partial", self.sent())

        self.run_printed_sql(self.server.run(["doctor"]).stdout)
        self.receiver.requests.clear()
        self.highwater("snapshot", "shop", "notes")
        self.assertIn("body", self.document("Partial"))

    def mysql(self, statements, settings=None):
        database = Database()
        self.addCleanup(database.stop)
        database.start()
        database.run(f"CREATE DATABASE shop; USE shop; {statements}")
        source = {"connector.class": "mysql", "topic.prefix": "shop", "database.include.list": "shop"}
        self.server.rest("PUT", "/connectors/shop/config", source | database.login() | (settings or {}))
        await_barrier(self.server, "shop")
        return database

    def test_an_update_keeps_the_columns_that_only_its_old_row_lacks(self):
        table = """CREATE TABLE articles (id int PRIMARY KEY, title varchar(20) NOT NULL);
            INSERT INTO articles VALUES (1, 'Draft')"""
        database = self.mysql(table, {"debezium.defaults": "true"})
        sink = {"connector.class": "HttpSink", "topics": "shop.shop.articles", "http.url": self.receiver.origin}
        self.server.rest("PUT", "/connectors/search/config", sink | REPLACING | {"http.mode": "copy"})
        self.document("Draft")

        database.run("SET SESSION binlog_row_image = 'MINIMAL'; UPDATE shop.articles SET title = 'Final'")
        update = wait_until("the update arrives", lambda: self.receiver.requests[1:])[0]
        self.assertEqual(json.loads(update.body), {"id": 1, "title": "Final"})

    def test_mysql_needs_full_images_at_creation_and_later(self):
        database = self.mysql("""SET GLOBAL binlog_row_image = 'NOBLOB';
            CREATE TABLE articles (id int PRIMARY KEY, title varchar(20), body mediumtext);
            CREATE TABLE counters (id int PRIMARY KEY, n int); INSERT INTO articles VALUES (1, 'Draft', 'text')""")
        sink = {"connector.class": "HttpSink", "topics": "shop", "http.url": self.receiver.origin, "http.mode": "copy"}
        rejection = self.server.request("PUT", "/connectors/search/config", sink | REPLACING).body
        self.assertIn("updates of shop.articles can", rejection)
        database.run(re.search("SET GLOBAL binlog_row_image = 'FULL'", rejection)[0])
        self.server.rest("PUT", "/connectors/search/config", sink | REPLACING)
        self.document("Draft")

        database.run("SET SESSION binlog_row_image = 'MINIMAL'; UPDATE shop.articles SET title = 'Partial'")
        wait_until("the table stops", lambda: "lacks the values of body" in self.status("search"))
        self.assertNotIn("Partial", self.sent())
