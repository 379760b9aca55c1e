"""Columns that are excluded before they exist."""

# suite: only=every_part_hides
# suite: full

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.mysql import Database
from testing.support.waiting import wait_until

MIGRATION = """
    ALTER TABLE customers ADD tax_id text, ADD pin text;
    UPDATE customers SET name = 'Grace', tax_id = 'TAX-1', pin = 'PIN-1'"""


class FutureColumns(ShopTest):
    def exclude(self, of_source, of_destinations, url=None):
        own = f"exclude_columns: [{of_destinations}]"
        self.file.write_text(f"""
            name: shop
            source:
              url: {url or self.url("shop")}
              password: ${{env:SHOP_PASSWORD}}
              tables: [customers]
              exclude_columns: [{of_source}, card]
            destinations:
              replica: {{url: "{self.url("copy")}", password: "${{env:SHOP_PASSWORD}}", {own}}}
              lake: {{url: "iceberg:./lake", {own}, settings: {{iceberg.commit.interval.ms: 1000}}}}
              hook: {{url: "{self.receiver.origin}/hook", mode: copy, {own}}}
              app: {{stream: {{}}, {own}}}""")

    def hides_future_columns(self, sql, url=None):
        self.serve()
        for source, destinations, expected in [
            ("customers.tax_id", "pin?", "question mark: customers.tax_id?"),
            ("custmers.tax_id?", "pin?", "did you mean customers?"),
            ("customers.tax_id?", "pin", "question mark: pin?"),
        ]:
            self.exclude(source, destinations, url)
            self.assertIn(expected, self.apply(code=3))

        self.exclude("customers.tax_id?", "customers.pin?", url)
        self.assertNotIn("matches no", self.apply())
        self.expect("customers", "1|Ada")
        wait_until("the webhook has the row", lambda: "Ada" in self.sent())
        self.assertNotIn("matches no", self.server.run(["status"]).stdout + self.server.run(["doctor"]).stdout)
        self.assertEqual(self.export_has_empty_plan().count("['customers.pin?']"), 4)
        self.exclude("customers.tax_id", "customers.pin", url)
        self.assertIn("no column customers.tax_id", self.apply(code=3))

        sql(MIGRATION)
        self.expect("customers", "1|Grace")
        wait_until("the webhook has the change", lambda: "Grace" in self.sent())
        self.assertIn("lake: equal", self.highwater("pipeline", "verify"))
        self.assertNotRegex(self.sent(), "TAX-1|PIN-1")
        self.assertEqual(self.sql("SELECT attname FROM pg_attribute WHERE attname = 'pin'", "copy"), "")
        schemas = "".join(file.read_text() for file in (self.folder / "lake").rglob("*.metadata.json"))
        self.assertIn('"id"', schemas)
        self.assertNotRegex(schemas, '"name": ?"(tax_id|pin)"')

        streamed = ""
        for count in range(1, 20):
            if "Grace" not in streamed:
                flags = "--begin", "earliest", "--count", str(count), "--output", "json"
                streamed = self.highwater("stream", "tail", "shop-app", *flags)
        self.assertIn("Grace", streamed)
        self.assertNotRegex(streamed, "TAX-1|PIN-1")

        for mark in "", "?":
            self.exclude("customers.tax_id" + mark, "customers.pin" + mark, url)
            self.assertNotRegex(self.apply("--yes"), "reveal|Read |Stop sending")
            self.assertEqual(self.export_has_empty_plan().count("?"), 5 * len(mark))

    def test_every_part_hides_a_column_that_is_added_later(self):
        self.hides_future_columns(self.sql)

    def test_mariadb_as_the_source(self):
        source = Database()
        self.addCleanup(source.stop)
        source.start()
        source.run(f"""
            CREATE USER reader IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO reader; CREATE DATABASE public;
            CREATE TABLE public.customers (id int PRIMARY KEY, name text, card text);
            INSERT INTO public.customers VALUES (1, 'Ada', 'CARD-1')""")
        url = f"mysql://reader@127.0.0.1:{source.port}/public"
        self.hides_future_columns(lambda statements: source.run("USE public;" + statements), url)

    def test_the_flag_has_the_same_spelling(self):
        self.serve()
        urls = [self.url(name).replace("app@", f"app:{PASSWORD}@") for name in ("shop", "copy")]
        command = "replicate", *urls, "--until-caught-up", "--exclude-columns"
        for wrong in "customers.tax_id", "custmers.tax_id?":
            self.assertIn("question mark", self.highwater(*command, wrong, code=1))

        self.assertNotIn("matches no", self.highwater(*command, "customers.tax_id?,pin?"))
        self.sql(MIGRATION)
        self.expect("customers", "1|Grace|CARD-1")
        self.assertIn("['customers.tax_id?', 'pin?']", self.export_has_empty_plan())
