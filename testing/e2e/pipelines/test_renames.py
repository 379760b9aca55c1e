"""A listed table stays in its pipeline after a rename, and a removed table can be added again."""

# suite: full

from testing.e2e.pipelines.shop import PASSWORD, SCHEMA, ShopTest
from testing.support.mysql import Database
from testing.support.waiting import wait_until

REQUEST = "update the name"


class FromPostgres(ShopTest):
    schema = "public"
    like = "(LIKE {} INCLUDING ALL)"
    swap = "BEGIN; ALTER TABLE {0} RENAME TO {1}; ALTER TABLE rebuilt RENAME TO {0}; COMMIT"

    def create(self):
        self.source = self.url("shop")
        self.change = self.sql

    def begin(self, has_webhook):
        """Starts the pipeline. Without a webhook, all its destinations follow table ids."""
        self.has_webhook = has_webhook
        self.create()
        self.serve()
        self.describe("customers")
        self.apply()
        self.assert_equal()

    def copies(self, **lists):
        lake = {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": "1000"}}
        return {"replica": self.login("copy") | lists, "lake": lake | lists}

    def describe(self, table):
        destinations = self.copies(tables=[table])
        if self.has_webhook:
            destinations["hook"] = {"url": self.receiver.origin, "mode": "events", "tables": [table]}
        self.write(destinations, url=self.source, tables=[table, "orders"], exclude_columns=[f"{table}.card"])

    def assert_equal(self):
        printed = self.highwater("pipeline", "verify")
        self.assertIn("replica: equal", printed)
        self.assertIn("lake: equal", printed)

    def copied(self, table, rows):
        self.expect(f"{self.schema}.{table}", rows)

    def status(self):
        return self.server.run(["status"]).stdout

    def trail(self):
        return self.highwater("topic", "read", "shop")

    def expect_events(self, ids):
        def received():
            events = [record["value"] for record in self.receiver.accepted()]
            return [event["after"]["id"] if event["after"] else event for event in events if event["op"] != "ddl"]

        wait_until(f"the webhook has the rows {ids}", lambda: received() == ids, every=0.2, details=self.sent)

    def migrate(self, old, new, first):
        self.change(f"""INSERT INTO {old} VALUES ({first}, 'before', 'CARD-2'); ALTER TABLE {old} RENAME TO {new};
            INSERT INTO {new} VALUES ({first + 1}, 'after', 'CARD-3')""")

    def test_a_renamed_table_keeps_its_rows_and_events(self):
        self.begin(has_webhook=True)
        self.migrate("customers", "clients", 2)
        self.copied("clients", "1|Ada\n2|before\n3|after")
        self.expect_events([2, 3])
        wait_until("the status asks for the new name", lambda: REQUEST in self.status(), every=0.5, details=self.status)

        # The webhook still has changes of the former name to send when its list is updated.
        self.highwater("connector", "stop", "shop-hook")
        self.server.stop()
        self.migrate("clients", "buyers", 4)
        self.serve()
        self.assert_equal()

        self.describe("buyers")
        self.assertNotIn("Read ", self.apply())
        self.highwater("connector", "resume", "shop-hook")
        self.change("INSERT INTO buyers VALUES (6, 'last', 'CARD-6')")
        self.expect_events([2, 3, 4, 5, 6])
        self.copied("buyers", "1|Ada\n2|before\n3|after\n4|before\n5|after\n6|last")
        wait_until("the request ends", lambda: REQUEST not in self.status(), every=0.5, details=self.status)
        self.assertNotIn("CARD-", self.trail())

    def test_a_renamed_table_is_compared_and_can_be_read_again(self):
        self.begin(has_webhook=False)
        self.server.kill()
        self.migrate("customers", "clients", 2)
        self.serve()
        self.assert_equal()

        self.sql(f"DELETE FROM {self.schema}.clients WHERE id = 1", "copy")
        self.assertIn("replica: different", self.highwater("pipeline", "verify", code=1))
        self.highwater("pipeline", "repair", "--yes")
        self.copied("clients", "1|Ada\n2|before\n3|after")

    def test_a_file_is_updated_right_after_its_migration(self):
        self.begin(has_webhook=False)
        self.change("ALTER TABLE customers RENAME TO clients")
        self.describe("clients")
        self.assertNotIn("Read ", self.apply())
        self.assert_equal()
        self.copied("clients", "1|Ada")
        self.assertEqual(self.trail().count("Ada"), 1)

    def test_the_source_gets_the_new_name_before_it_reads_the_rename(self):
        self.begin(has_webhook=True)
        self.highwater("connector", "stop", "shop")
        self.migrate("customers", "clients", 2)
        table = f"{self.schema}.clients"
        self.highwater("connector", "patch", "shop", f"table.include.list={table}", f"column.exclude.list={table}.card")
        self.highwater("connector", "resume", "shop")
        self.expect_events([2, 3])
        self.copied("clients", "1|Ada\n2|before\n3|after")
        self.assertNotIn("CARD-", self.trail())

    def rebuild(self, table, name):
        self.change(
            f"CREATE TABLE rebuilt {self.like.format(table)}; INSERT INTO rebuilt VALUES (1, '{name}', 'CARD-9')"
        )

    def test_the_table_that_takes_a_name_replaces_the_renamed_one(self):
        self.begin(has_webhook=False)
        self.rebuild("customers", "swapped")
        self.change(self.swap.format("customers", "retired") + "; INSERT INTO retired VALUES (8, 'stray', 'CARD-8')")
        self.assert_equal()
        self.copied("customers", "1|swapped")
        self.copied("retired", "")

        self.change("ALTER TABLE customers RENAME TO clients")
        self.assert_equal()
        self.rebuild("clients", "swapped again")
        self.change(self.swap.format("clients", "_clients_del"))
        self.assert_equal()
        self.copied("clients", "1|swapped again")

        self.rebuild("clients", "successor")
        self.change("ALTER TABLE rebuilt RENAME TO customers")
        self.assert_equal()
        self.change("INSERT INTO clients VALUES (7, 'unlisted', 'CARD-7'); INSERT INTO customers VALUES (2, 'Bo', '')")
        self.copied("customers", "1|successor\n2|Bo")
        self.copied("clients", "")
        self.assertNotRegex(self.trail(), "CARD-|unlisted")

    def test_a_removed_table_is_added_again(self):
        self.create()
        self.serve()
        both = ["customers", "orders"]

        def select(of_source, **lists):
            self.write(self.copies(**lists), url=self.source, tables=of_source)
            self.apply("--yes")
            self.assert_equal()

        select(both)
        for key, of_source, lists in (2, ["customers"], {}), (3, both, {"tables": ["customers"]}):
            select(of_source, **lists)
            self.change(f"DELETE FROM orders; INSERT INTO orders VALUES ({key}, 'meanwhile')")
            self.assert_equal()
            select(both)
            self.copied("orders", f"{key}|meanwhile")


class FromMySql(FromPostgres):
    schema = "shop"
    like = "LIKE {}"
    swap = "RENAME TABLE {0} TO {1}, rebuilt TO {0}"

    def create(self):
        database = Database()
        self.addCleanup(database.stop)
        database.start()
        database.run(f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO app")
        self.source = f"mysql://app@127.0.0.1:{database.port}/shop"
        self.change = lambda statements: database.run(statements, "shop")
        self.change(SCHEMA)


class Partitions(ShopTest):
    def test_a_renamed_table_keeps_its_old_and_new_partitions(self):
        self.sql("""CREATE TABLE pay (id int PRIMARY KEY, card text) PARTITION BY LIST (id);
            CREATE TABLE first PARTITION OF pay FOR VALUES IN (1, 2); INSERT INTO pay VALUES (1, 'CARD-1')""")
        self.serve()
        destinations = {"replica": self.login("copy"), "app": {"stream": {}, "tables": ["pay"]}}
        self.write(
            destinations, tables=["pay"], exclude_columns=["pay.card"], settings={"consumers.follow.ids": "true"}
        )
        self.apply()
        self.expect("pay", "1")

        self.sql("""ALTER TABLE pay RENAME TO paid; CREATE TABLE rest PARTITION OF paid DEFAULT;
            INSERT INTO paid VALUES (2, 'CARD-2'), (12345, 'CARD-3')""")
        self.assertIn("replica: equal", self.highwater("pipeline", "verify"))
        self.expect("paid", "1\n2\n12345")
        self.sql("INSERT INTO paid SELECT generate_series(100, 130)")
        self.assertIn("12345", self.highwater("stream", "tail", "shop-app", "--begin", "earliest", "--count", "30"))
        self.sql("DELETE FROM paid", "copy")
        self.highwater("pipeline", "verify", code=1)
