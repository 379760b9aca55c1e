"""Files that no longer name a dropped column or table."""

# suite: full

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.mysql import Database
from testing.support.waiting import wait_until


class DroppedNames(ShopTest):
    def copy(self, **lists):
        return {"copy": self.login("copy") | lists}

    def plan(self):
        return self.highwater("pipeline", "plan", self.file)

    def reads(self):
        """Counts the snapshots of one table, because the drop of another is written as an empty snapshot."""
        records = self.highwater("topic", "read", "shop").splitlines()
        return sum("snapshot_begin" in it and '"table":"customers"' in it for it in records)

    def applies_freely(self):
        reads = self.reads()
        self.assertGreater(reads, 0)
        for printed in self.plan(), self.apply():
            self.assertIn("Remove the dropped", printed)
            self.assertNotRegex(printed, r"(?m)^\s*(! \w+|read) ")
        self.assertIn("No changes", self.plan())
        self.assertIn("copy: equal", self.highwater("pipeline", "verify"))
        self.assertEqual(self.reads(), reads)
        self.assertNotIn("dropped", self.export_has_empty_plan())
        wait_until("no warning is left", lambda: "degraded" not in self.server.run(["status"]).stdout)

    def test_an_exclusion_of_the_source(self):
        self.serve()
        self.write(self.copy(), exclude_columns=["customers.card"])
        self.apply()
        self.expect("customers", "1|Ada")

        self.write(self.copy())
        self.sql("ALTER TABLE customers RENAME COLUMN card TO pan")
        self.assertIn("! reveal", self.apply(code=3))
        self.sql("ALTER TABLE customers DROP COLUMN pan")
        self.applies_freely()

        self.sql("ALTER TABLE customers ADD card text; UPDATE customers SET card = 'new'")
        self.expect("customers", "1|Ada|new")
        self.assertNotIn("CARD-1", self.highwater("topic", "read", "shop"))

    def test_an_excluded_table_of_the_source(self):
        self.serve()
        self.write(self.copy(), exclude_tables=["salaries"])
        self.apply()
        self.expect("customers", "1|Ada|CARD-1")

        self.write(self.copy())
        self.assertRegex(self.apply(code=3), r"! reveal .*salaries")
        self.highwater("connector", "stop", "shop")
        self.sql("UPDATE salaries SET amount = 'SALARY-2'; DROP TABLE salaries")
        self.assertRegex(self.apply(code=3), r"! reveal .*salaries")

        self.highwater("connector", "resume", "shop")
        printed = self.apply()
        self.assertIn("Remove the dropped public.salaries", printed)
        self.assertNotRegex(printed, r"(?m)^\s*(! \w+|read) ")
        self.sql("UPDATE customers SET name = 'Grace'")
        self.expect("customers", "1|Grace|CARD-1")
        self.assertNotIn("SALARY", self.highwater("topic", "read", "shop"))

    def test_a_source_that_can_be_moved_back_keeps_the_names(self):
        source = Database()
        self.addCleanup(source.stop)
        source.start()
        source.run(f"""
            CREATE USER reader IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO reader; CREATE DATABASE public;
            CREATE TABLE public.customers (id int PRIMARY KEY, name text, card text, pin text);
            INSERT INTO public.customers VALUES (1, 'Ada', 'CARD-1', 'PIN-1')""")
        url = f"mysql://reader@127.0.0.1:{source.port}/public"
        self.serve()
        self.write(self.copy(exclude_columns=["customers.pin"]), url=url, exclude_columns=["customers.card"])
        self.apply()
        self.expect("customers", "1|Ada")

        source.run("ALTER TABLE public.customers DROP card, DROP pin")
        self.write(self.copy(), url=url)
        self.assertNotRegex(self.apply(), r"(?m)^\s*(! \w+|read) ")
        self.assertIn("No changes", self.plan())

        source.run("ALTER TABLE public.customers ADD card text, ADD pin text")
        source.run("UPDATE public.customers SET card = 'new', pin = 'later'")
        printed = self.apply(code=3)
        for column in "card", "pin":
            self.assertRegex(printed, rf"! reveal .*customers\.{column}")
        self.apply("--yes")
        self.expect("customers", "1|Ada|new|later")

    def test_masks_and_the_lists_of_a_stream_and_a_webhook_keep_the_names(self):
        hook = {"url": self.receiver.origin, "mode": "events"}
        lists = {"exclude_tables": ["salaries"], "exclude_columns": ["customers.card", "orders.note"]}
        self.serve()
        self.write(self.copy(mask={"customers.card": None}) | {"hook": hook | lists, "feed": {"stream": {}} | lists})
        self.apply()
        self.expect("salaries", "1|SALARY-1")

        self.sql("ALTER TABLE customers DROP card; DROP TABLE salaries")
        rest = {"exclude_columns": ["orders.note"]}
        self.write(self.copy() | {"hook": hook | rest, "feed": {"stream": {}} | rest})
        self.assertNotRegex(self.apply(), r"(?m)^\s*(! \w+|read) ")
        self.assertIn("No changes", self.plan())

        self.sql("CREATE TABLE salaries (id int PRIMARY KEY); INSERT INTO salaries VALUES (2)")
        self.assertRegex(self.apply(code=3), r"! reveal .*salaries")

    def test_a_lagging_copy_never_gets_the_older_values(self):
        self.serve()
        self.write(self.copy(exclude_columns=["customers.card"], exclude_tables=["salaries"]))
        self.apply()
        self.expect("customers", "1|Ada")

        self.highwater("connector", "pause", "shop-copy")
        self.sql("UPDATE customers SET name = 'Grace', card = 'CARD-2'; UPDATE salaries SET amount = 'SALARY-2'")
        self.assertIn("CARD-2", wait_until("the trail has the changes", self.trail_with_salary))
        self.sql("ALTER TABLE customers DROP card; DROP TABLE salaries")
        self.sql("CREATE TABLE commands (id serial, text text)", "copy")
        self.sql(
            """CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql
                AS 'BEGIN INSERT INTO public.commands (text) VALUES (current_query()); END';
            CREATE EVENT TRIGGER note ON ddl_command_end EXECUTE FUNCTION note();
            ALTER EVENT TRIGGER note ENABLE ALWAYS""",
            "copy",
        )
        self.write(self.copy())
        self.assertIn("Remove the dropped public.salaries, public.customers.card", self.apply())
        self.highwater("connector", "resume", "shop-copy")
        self.expect("customers", "1|Grace")
        self.assertNotRegex(self.rows("commands"), "card|salaries")
        self.assertNotIn("dropped", self.export_has_empty_plan())

        self.sql("ALTER TABLE customers ADD card text; UPDATE customers SET card = 'new'")
        self.expect("customers", "1|Grace|new")
        self.assertIn("card", self.rows("commands"))

        self.write(self.copy(exclude_tables=["orders"]))
        self.apply("--yes")
        self.assertIn("dropped.exclusions", self.server.rest("GET", "/connectors/shop-copy/config"))

    def trail_with_salary(self):
        trail = self.highwater("topic", "read", "shop")
        return trail if "SALARY-2" in trail else ""

    def test_the_lists_of_a_copy(self):
        self.serve()
        self.write(self.copy(tables=["customers", "orders"], exclude_columns=["customers.card"]))
        self.apply()
        self.expect("orders", "1|old order")

        self.sql("DROP TABLE orders; ALTER TABLE customers DROP card")
        self.write(self.copy(tables=["customers"]))
        self.applies_freely()

    def test_a_file_that_is_refused_or_held_changes_nothing(self):
        self.serve()
        self.write(self.copy(exclude_columns=["customers.card", "salaries.amount"]))
        self.apply()
        self.expect("customers", "1|Ada")
        stored = self.server.rest("GET", "/connectors/shop-copy/config")

        self.sql("ALTER TABLE customers DROP card")
        for lists in {"tables": ["customers", "mistyped"]}, {}:
            self.write(self.copy(**lists))
            printed = self.apply(code=3)
            self.assertIn("nothing was changed", printed)
            self.assertEqual(self.server.rest("GET", "/connectors/shop-copy/config"), stored)

        self.assertIn("Remove the dropped public.customers.card", printed)
        self.apply("--yes")
        self.expect("salaries", "1|SALARY-1")
        self.assertIn("dropped.exclusions", self.server.rest("GET", "/connectors/shop-copy/config"))
