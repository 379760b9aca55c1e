"""A sink's own lists of tables and columns, on a trail that has everything."""

# suite: part=narrowed-copy full

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.waiting import wait_until

SHOP = """CREATE TABLE users (id int PRIMARY KEY, name varchar(20), card varchar(20) NOT NULL UNIQUE);
    CREATE TABLE staff (id int PRIMARY KEY);
    CREATE TABLE orders (id int PRIMARY KEY, card varchar(20), seller int,
        FOREIGN KEY (card) REFERENCES users (card), FOREIGN KEY (seller) REFERENCES staff (id));
    INSERT INTO users VALUES (1, 'Ada', 'CARD-1'); INSERT INTO staff VALUES (1);
    INSERT INTO orders VALUES (1, NULL, 1)"""


def lists(tables, columns):
    return f"--sink-set 'table.include.list={tables}' --sink-set 'column.exclude.list={columns}'"


class NarrowedCopy(ReplicateTest):
    def begin(self, engine="postgres"):
        self.source, self.target = Schema.create(engine), Schema.create(engine)
        self.sink = f"{self.source.name}-sink"
        self.schema = "public" if engine == "postgres" else self.source.name
        self.source.run(SHOP)

    def start(self, tables, columns, flags=""):
        printed = self.catch_up(f"{lists(tables, columns)} {flags}")
        self.addCleanup(self.paste, "Remove", printed)
        return printed

    def catch_up(self, flags="", exit_code=0):
        return self.replicate(self.source, self.target, f"--until-caught-up {flags}", exit_code)

    def columns(self):
        schema = "'public'" if self.schema == "public" else "DATABASE()"
        return self.target.run(
            f"""SELECT concat(table_name, '.', column_name) FROM information_schema.columns
            WHERE table_schema = {schema} AND table_name NOT LIKE 'highwater%' ORDER BY 1"""
        ).split()

    def states(self):
        [feed] = self.server.rest("GET", f"/highwater/v1/connectors/{self.sink}/target")["feeds"]
        return {it["table"].split(".")[1]: it["state"] for it in feed["tables"]}

    def fact(self, name):
        tasks = self.server.rest("GET", f"/connectors/{self.sink}/status")["tasks"]
        return "".join(task.get("highwater", {}).get("facts", {}).get(name, "") for task in tasks)

    def test_the_selection_follows_renames_across_a_restart(self):
        self.begin()
        self.source.run("CREATE INDEX by_card ON users (lower(card)); CREATE INDEX by_name ON users (name)")
        self.assertIn("matches no column", self.catch_up(lists("", "public.users.crad"), 3))
        self.assertIn("part of the key", self.catch_up(lists("", "public.users.id"), 3))
        printed = self.start("public.users,public.orders", "public.users.card", "--schema full")
        self.assertNotIn("warning", printed.lower())
        indexes = self.target.run("SELECT indexname FROM pg_indexes WHERE indexname ~ 'by_'")
        self.assertEqual(indexes.split(), ["by_name"])

        self.source.run("ALTER TABLE users RENAME card TO pan; INSERT INTO users VALUES (2, 'Bo', 'CARD-2')")
        self.catch_up()
        self.shell(f"highwater connector stop {self.sink}")
        self.source.run("ALTER TABLE users RENAME TO people; INSERT INTO people VALUES (3, 'Cy', 'CARD-3')")
        self.source.run("INSERT INTO staff VALUES (2)")
        self.catch_up()
        self.assertEqual(self.columns(), ["orders.card", "orders.id", "orders.seller", "people.id", "people.name"])
        self.assertEqual(self.target.run("SELECT name FROM people ORDER BY id").split(), ["Ada", "Bo", "Cy"])
        self.assertEqual(self.states()["staff"], "left_out")
        self.assertIn("All tables are equal", self.paste("Verify", printed))
        self.target.run("DELETE FROM people WHERE id = 3")
        self.shell(f"highwater verify {self.source.url()} {self.target.url()} --recheck 0s", 1)

    def test_a_changed_selection_is_reported_until_a_snapshot_fills_the_copy(self):
        for engine in "postgres", "mysql":
            self.begin(engine)
            own = self.schema
            printed = self.start(f"{own}.users,{own}.orders", f"{own}.users.card")
            self.shell(f"highwater connector patch {self.sink} table.include.list={own}.users,{own}.staff")
            self.shell(f"highwater connector patch {self.sink} column.exclude.list=")
            self.source.run("INSERT INTO staff VALUES (2); DELETE FROM orders")
            wait_until("the sink warns", lambda: self.fact("warnings").count("has no snapshot") == 2)
            self.assertEqual(self.fact("tables_no_longer_updated"), f"{own}.orders")
            self.assertEqual(self.states(), {"users": "stale", "staff": "stale", "orders": "no_longer_updated"})
            self.catch_up()
            self.assertEqual(self.target.run("SELECT card FROM users").split(), ["CARD-1"])
            self.assertEqual(self.target.run("SELECT id FROM orders").split(), ["1"])
            self.assertIn("All tables are equal", self.paste("Verify", printed))
            wait_until("the warning ends", lambda: self.fact("rows_written") and not self.fact("warnings"))

    def test_partitions_dead_letters_and_a_later_exclusion(self):
        self.begin()
        self.source.run("""CREATE TABLE pay (id int PRIMARY KEY, note text NOT NULL, pin text) PARTITION BY RANGE (id);
            CREATE TABLE pay_1 PARTITION OF pay FOR VALUES FROM (0) TO (10);
            INSERT INTO pay VALUES (1, 'a', 'PIN-1')""")
        letters = f"--sink-set errors.tolerance=all --sink-set errors.deadletterqueue.topic.name={self.sink}-letters"
        printed = self.start("public.pay", "public.pay.pin", letters)
        self.source.run("""ALTER TABLE pay RENAME TO paid; CREATE TABLE pay_2 PARTITION OF paid DEFAULT;
            INSERT INTO paid VALUES (11, 'b', 'PIN-2')""")
        self.catch_up()
        self.assertEqual(self.columns(), ["paid.id", "paid.note"])
        self.catch_up(lists("public.paid", "public.pay.pin,public.paid.note"))
        for key in 12, 13:
            self.source.run(f"INSERT INTO paid VALUES ({key}, 'c', 'PIN-3')")
            self.assertNotIn("warning", self.catch_up().lower())
        self.assertEqual(self.target.run("SELECT count(*) FROM paid WHERE note IS NULL"), "4")
        self.assertIn("All tables are equal", self.paste("Verify", printed))

        self.target.run("ALTER TABLE paid ADD CHECK (id <> 777)")
        self.source.run("INSERT INTO paid VALUES (777, 'd', 'PIN-4')")
        path = f"/highwater/v1/connectors/{self.sink}/dead-letters"
        wait_until("the row is rejected", lambda: self.server.rest("GET", path)["dead_letters"])
        letter = self.shell(f"highwater topic read {self.sink}-letters")
        self.assertIn("777", letter)
        self.assertNotIn("PIN-", letter)

    def test_the_stored_comparison_and_the_cutover_name_what_is_left_out(self):
        self.begin()
        self.start("public.users", "public.users.card")
        path = f"/highwater/v1/connectors/{self.sink}/verify"
        self.server.rest("POST", path, {"recheck_seconds": 0})
        wait_until("the comparison ends", lambda: self.server.rest("GET", path)["state"] != "running")
        self.assertEqual(self.server.rest("GET", path)["state"], "equal")
        printed = self.shell(f"highwater cutover {self.source.url()} {self.target.url()}", 3)
        for name in ("table public.orders", "table public.staff", "column card of public.users"):
            self.assertIn(f"--accept '{name}'", printed)
