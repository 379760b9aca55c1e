"""The tables and columns that a migration adds after the rules were written."""

# suite: part=shaped-copies/new-tables full

from typing import Any

from testing.e2e.pipelines.shop import ShopTest
from testing.support.waiting import wait_until

MASK = {"mask": {"customers.card": "hidden"}}


class NewTables(ShopTest):
    def write_rules(self, rules: dict[str, Any]) -> None:
        hook = {"url": self.receiver.origin, "mode": "copy"}
        self.write({"staging": self.login("copy") | rules, "hook": hook | rules, "app": {"stream": {}} | rules})

    def start(self, rules: dict[str, Any]) -> None:
        self.write_rules(rules)
        self.apply("--yes")

    def fence(self, key: int) -> None:
        """Waits until the copy and the webhook have everything that was committed before."""
        self.sql(f"INSERT INTO orders (id, note) VALUES ({key}, 'fence-{key}')")
        wait_until("the copy has the fence", lambda: f"fence-{key}" in self.rows("orders"))
        wait_until("the webhook has the fence", lambda: f"fence-{key}" in self.sent())

    def status(self) -> str:
        return self.server.run(["pipeline", "show", "shop"]).stdout.split("Recent events")[0]

    def test_rules_cover_a_work_table_and_an_inheriting_one(self) -> None:
        self.sql("""CREATE TABLE staff (PRIMARY KEY (id)) INHERITS (customers);
            INSERT INTO staff VALUES (2, 'Bo', 'CARD-2')""")
        self.serve()
        self.start(MASK)
        self.expect("staff", "2|Bo|hidden")

        self.sql("""CREATE TABLE customers_new (LIKE customers INCLUDING ALL);
            INSERT INTO customers_new SELECT * FROM ONLY customers""")
        self.expect("customers_new", "1|Ada|hidden")
        self.sql("DROP TABLE customers CASCADE; ALTER TABLE customers_new RENAME TO customers")
        self.fence(2)

        self.expect("customers", "1|Ada|hidden")
        self.assertNotIn("CARD", self.sent())
        self.highwater("pipeline", "verify")

    def test_a_mask_holds_until_the_file_lists_the_names(self) -> None:
        self.serve()
        self.start(MASK)
        self.sql("""CREATE TABLE notes (id int PRIMARY KEY, body text); INSERT INTO notes VALUES (1, 'LATER-1');
            ALTER TABLE customers ADD phone text NOT NULL DEFAULT 'LATER-2';
            INSERT INTO customers VALUES (2, 'Bo', 'CARD-2', 'LATER-3')""")
        wait_until("the status names both", lambda: all(it in self.status() for it in ("notes", "customers.phone")))

        self.server.stop()
        self.serve()
        self.fence(2)
        self.assertNotIn("Release", self.apply("--yes"))
        self.write_rules(MASK | {"reviewed": ["notes", "customers.phone"]})
        self.assertIn("Release", self.highwater("pipeline", "plan", self.file))
        self.assertNotEqual(self.server.run(["pipeline", "apply", self.file]).returncode, 0)
        self.expect("customers", "1|Ada|hidden\n2|Bo|hidden")
        self.assertEqual(self.sql("SELECT count(*) FROM customers WHERE phone IS NULL", "copy"), "2")
        self.assertNotIn("LATER", self.rows("notes") + self.sent())
        self.highwater("pipeline", "verify")

        self.apply("--yes")
        self.expect("notes", "1|LATER-1")
        self.expect("customers", "1|Ada|hidden|LATER-2\n2|Bo|hidden|LATER-3")
        wait_until("the webhook has all", lambda: all(f"LATER-{it}" in self.sent() for it in (1, 2, 3)))
        self.highwater("pipeline", "verify")
        self.assertIn("reviewed: [customers.phone, notes]", self.export_has_empty_plan())

    def test_one_condition_covers_every_table(self) -> None:
        self.sql("""ALTER TABLE orders ADD tenant int DEFAULT 7; ALTER TABLE orders REPLICA IDENTITY FULL;
            INSERT INTO orders VALUES (9, 'OTHER-1', 8)""")
        self.serve()
        self.write({"staging": self.login("copy") | {"where": {"*": "tenant = 7"}}})
        self.assertIn("public.customers, public.salaries", self.server.run(["pipeline", "plan", self.file]).stderr)

        self.start(MASK | {"where": {"*": "tenant = 7", "customers": "true"}, "exclude_tables": ["salaries"]})
        self.sql("""CREATE TABLE notes (id int PRIMARY KEY, body text, tenant int);
            INSERT INTO notes VALUES (1, 'own', 7), (2, 'OTHER-2', 8);
            CREATE TABLE cards (id int PRIMARY KEY, card text, tenant int);
            INSERT INTO cards VALUES (1, 'CARD-3', 7)""")
        self.expect("notes", "1|own|7")
        wait_until("the status names the table", lambda: "public.cards waits" in self.status())
        self.fence(2)

        self.expect("customers", "1|Ada|hidden")
        self.assertNotRegex(self.rows("orders") + self.rows("cards") + self.sent(), "OTHER|CARD")

    def test_a_table_that_joins_one_condition_needs_its_old_rows(self) -> None:
        self.sql("CREATE TABLE pay (id int PRIMARY KEY, tenant int)")
        self.serve()
        rules: dict[str, Any] = {**MASK, "where": {"*": "tenant = 7", "customers": "true", "orders": "true"}}
        self.write({"staging": self.login("copy") | rules | {"exclude_tables": ["salaries", "pay"]}})
        self.apply("--yes")
        self.sql("""CREATE TABLE cards (id int PRIMARY KEY, card text, tenant int);
            INSERT INTO cards VALUES (1, 'own', 7), (2, 'other', 8)""")
        wait_until("the status names the table", lambda: "public.cards waits" in self.status())

        rules["reviewed"] = ["cards"]
        self.write({"staging": self.login("copy") | rules | {"exclude_tables": ["salaries", "pay"]}})
        self.assertRegex(self.apply("--yes", code=3), r'cards"? REPLICA IDENTITY FULL')
        self.apply("--yes", "--set-replica-identity")
        self.expect("cards", "1|own|7")

        self.write({"staging": self.login("copy") | rules | {"exclude_tables": ["salaries"]}})
        self.assertRegex(self.apply("--yes", code=3), r'pay"? REPLICA IDENTITY FULL')

    def test_a_table_that_one_condition_releases_shows_no_other_key_until_it_logs_old_rows(self) -> None:
        self.serve()
        where = {"*": "tenant = 7", "customers": "true", "orders": "true"}
        self.start({"where": where, "exclude_tables": ["salaries"]})
        self.sql("""CREATE TABLE notes (id int PRIMARY KEY, body text, tenant int);
            INSERT INTO notes VALUES (1, 'own', 7), (424242, 'other', 8)""")
        self.expect("notes", "1|own|7")
        self.sql("UPDATE notes SET body = 'changed'")
        self.fence(2)
        self.expect("notes", "1|changed|7")
        self.assertNotRegex(self.sent(), r"\b424242\b")

        def warns() -> bool:
            return "old rows of public.notes" in " ".join(self.server.run(["status"]).stdout.split())

        wait_until("the status warns", warns, every=0.5)
        self.assertRegex(self.apply("--yes", code=3), r'notes"? REPLICA IDENTITY FULL')

        self.apply("--yes", "--set-replica-identity")
        self.highwater("snapshot", "shop", "public.notes")
        self.sql("UPDATE notes SET body = 'again'")
        wait_until("the webhook continues", lambda: "again" in self.sent())
        wait_until("the warnings end", lambda: not warns(), every=0.5)
        self.assertNotRegex(self.sent(), r"\b424242\b")

    def test_a_rebuilt_table_shows_no_other_key_and_stays_stopped_after_a_restart(self) -> None:
        self.sql("""CREATE TABLE notes (id int PRIMARY KEY, body text, tenant int);
            ALTER TABLE notes REPLICA IDENTITY FULL; INSERT INTO notes VALUES (1, 'own', 7), (424242, 'other', 8)""")
        self.serve()
        self.start({"where": {"notes": "tenant = 7"}})
        self.sql("""CREATE TABLE notes_new (LIKE notes INCLUDING ALL); INSERT INTO notes_new TABLE notes;
            DROP TABLE notes; ALTER TABLE notes_new RENAME TO notes; UPDATE notes SET body = 'rebuilt' WHERE id = 1""")
        wait_until("the webhook has the new table", lambda: "rebuilt" in self.sent())
        self.sql("UPDATE notes SET body = 'changed'")
        self.fence(2)
        self.expect("notes", "1|changed|7")
        self.assertNotRegex(self.sent(), r"\b424242\b")

        def state() -> str:
            return " ".join(self.highwater("connector", "show", "shop-hook").split())

        self.server.stop()
        self.serve()
        self.fence(3)
        statement = 'ALTER TABLE "public"."notes" REPLICA IDENTITY FULL'
        wait_until("the webhook still has the remedy", lambda: statement in state(), every=0.5, details=state)

        self.sql(statement)
        self.highwater("snapshot", "shop", "public.notes")
        self.sql("UPDATE notes SET body = 'again'")
        wait_until("the webhook continues", lambda: "again" in self.sent())
        wait_until("the warning ends", lambda: statement not in state(), every=0.5, details=state)
        self.assertNotRegex(self.sent(), r"\b424242\b")

    def test_a_column_that_takes_a_reviewed_name_waits_for_the_command(self) -> None:
        self.serve()
        self.start(MASK)
        self.sql("ALTER TABLE customers ADD passport text; UPDATE customers SET passport = 'LATER-1'")
        self.fence(2)
        self.sql("ALTER TABLE customers DROP name; ALTER TABLE customers RENAME passport TO name")
        self.sql("UPDATE customers SET name = 'LATER-2'")
        self.fence(3)
        wait_until("the status has the label", lambda: "[public.customers.name#2]" in self.status())
        self.assertNotIn("LATER", self.rows("customers") + self.sent())

        item = ["--item", "public.customers.name#2"]
        self.highwater("pipeline", "release", "shop", "--destination", "staging", *item, "--yes")
        wait_until("the copy has the column", lambda: "LATER-2" in self.rows("customers"))
        self.assertNotIn("LATER", self.sent())

    def test_a_dropped_table_that_waits_can_be_released_or_excluded(self) -> None:
        hook = {"url": self.receiver.origin, "mode": "events"} | MASK
        self.serve()
        self.write({"hook": hook})
        self.apply("--yes")
        for table in "kept", "other":
            self.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, body text)")
        wait_until("both wait", lambda: all(f"public.{it} waits" in self.status() for it in ("kept", "other")))
        self.sql("INSERT INTO kept VALUES (1, 'LATER-1'); INSERT INTO other VALUES (1, 'LATER-2')")
        self.sql("DROP TABLE kept, other")

        self.write({"hook": hook | {"reviewed": ["kept"], "exclude_tables": ["other"]}})
        self.apply("--yes")
        wait_until("the released table arrives", lambda: "LATER-1" in self.sent())
        wait_until("nothing waits", lambda: "for a review" not in self.status())
        self.assertNotIn("LATER-2", self.sent())

    def test_the_source_withholds_a_dated_copy_of_an_excluded_column(self) -> None:
        self.serve()
        self.write({"staging": self.login("copy")}, exclude_columns=["customers.card"])
        self.apply("--yes")
        self.sql("""CREATE TABLE customers_2027 (LIKE customers INCLUDING ALL);
            INSERT INTO customers_2027 TABLE customers""")
        self.expect("customers_2027", "1|Ada")
        wait_until("the status has the remedy", lambda: "column.reviewed.list" in self.status())

        listed = {"column.reviewed.list": "public.customers_2027.card"}
        self.write({"staging": self.login("copy")}, exclude_columns=["customers.card"], settings=listed)
        self.apply("--yes")
        self.expect("customers_2027", "1|Ada|CARD-1")
