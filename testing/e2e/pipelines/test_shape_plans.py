"""The plan, the preview and the changes of `where`, `columns`, `mask` and `rename`."""

# suite: full

import hmac
import json
import re
from typing import Any

from testing.e2e.pipelines.shop import PASSWORD
from testing.e2e.pipelines.unattended import UnattendedTest
from testing.support.mysql import Database
from testing.support.waiting import wait_until

KEY = "a-key-of-sixteen-bytes"

TABLES = """
    CREATE TABLE people (id int PRIMARY KEY, email varchar(80) NOT NULL UNIQUE, code varchar(8) UNIQUE,
        city varchar(40) DEFAULT 'SECRET-town', phone varchar(40) CHECK (phone LIKE '+%'),
        loud varchar(80) GENERATED ALWAYS AS (upper(email)) STORED);
    CREATE TABLE sales (id int PRIMARY KEY, buyer varchar(80), total int NOT NULL,
        CONSTRAINT positive CHECK (total > 0), CONSTRAINT by_buyer FOREIGN KEY (buyer) REFERENCES people (email));
    CREATE INDEX by_total ON sales (total);
    CREATE TABLE items (id int PRIMARY KEY, sale int, CONSTRAINT of_sale FOREIGN KEY (sale) REFERENCES sales (id));
    INSERT INTO people (id, email) VALUES (1, 'SECRET@example');
    INSERT INTO sales VALUES (1, 'SECRET@example', 5), (2, 'SECRET@example', 20);
    INSERT INTO items VALUES (1, 1), (2, 2)"""

RULES: dict[str, Any] = {
    "where": {"sales": "total >= 10"},
    "mask": {"people.email": "hash", "sales.buyer": "hash", "people.city": "Anytown", "people.phone": None},
    "mask_key": KEY,
    "rename": {"sales": "big_sales", "sales.total": "amount", "people.email": "login"},
}

MASK_MISTAKES = [
    ("mask: {people.emial: hash}", "did you mean email?"),
    ("mask: {people.id: 0}", "key"),
    ("mask: {sales.total: null}", "NOT NULL"),
    ("mask: {people.code: hash}", "128 bits"),
    ("mask: {people.code: x}", "unique"),
    ("mask: {people.email: hash}", "foreign key by_buyer"),
    ("mask: {people.phone: hash}", "check constraint"),
]


def hashed(text: str, key: str = KEY) -> str:
    return hmac.new(key.encode(), text.encode(), "sha256").hexdigest()[:32]


class ShapePlans(UnattendedTest):
    def rejects(self, mistakes: list[tuple[str, str]], source: dict[str, str]) -> None:
        for rule, cause in mistakes:
            self.file.write_text(
                f"name: shop\nsource: {json.dumps(source)}\ndestinations:\n  staging:\n    url: {self.url('copy')}\n"
                f"    password: {PASSWORD}\n    schema: full\n    mask_key: {KEY}\n    {rule}\n"
            )
            with self.subTest(rule):
                self.assertRegex(self.apply(code=3), f"(?s)line 9: .*{cause}")
        self.assertEqual(self.traces(), [])

    def preview(self, table: str) -> list[list[str | None]]:
        plan = self.server.rest(
            "POST", "/highwater/v1/pipelines/plan", {"text": self.file.read_text(), "preview": True}
        )
        self.assertNotIn("SECRET", json.dumps(plan))
        shown = [it for it in plan["previews"] if it["table"].endswith(table)]
        self.assertTrue(shown, plan)
        return [shown[0]["columns"], *shown[0]["rows"]]

    def definitions(self) -> str:
        return self.sql(
            """SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE oid > 16383;
            SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef;
            SELECT indexdef FROM pg_indexes WHERE schemaname = 'eu'""",
            "copy",
        )

    def has_definitions(self, *wanted: str, without: str = "$^") -> None:
        def is_complete() -> bool:
            found = self.definitions()
            return all(it in found for it in wanted) and not re.search(without, found)

        wait_until("the schema is complete", is_complete, every=0.5, details=self.definitions)

    def test_a_mistake_has_its_line_and_changes_nothing(self) -> None:
        self.sql(TABLES)
        self.serve()
        others = [
            ("where: {sales: total > 1}", "REPLICA IDENTITY FULL"),
            ("where: {sails: id > 1}", "no such table"),
            ("columns: {people: [email]}", "key column id"),
            ("rename: {sales: items}", "both"),
        ]
        self.rejects(MASK_MISTAKES + others, self.login("shop"))

        self.write({"staging": self.login("copy") | RULES | {"mask_key": "$MASK_KEY_FOR_STAGING"}})
        self.assertIn("${env:MASK_KEY_FOR_STAGING}", self.apply(code=3))

    def test_a_full_copy_has_the_new_names_and_no_original_value(self) -> None:
        self.sql(TABLES + "; ALTER TABLE sales REPLICA IDENTITY FULL")
        self.serve()
        rules = RULES | {"rename": {"sales": "eu.big_sales", "sales.total": "amount", "people.email": "login"}}
        self.write({"staging": self.login("copy") | rules | {"schema": "full"}})
        self.assertEqual(self.preview("big_sales"), [["id", "buyer", "amount"], ["2", hashed("SECRET@example"), "20"]])
        self.assertIn("of_sale of public.items", self.apply())

        self.has_definitions("REFERENCES people(login)", "amount > 0", "btree (amount)")
        self.assertNotRegex(self.definitions() + self.rows("people"), "SECRET|of_sale")
        self.highwater("pipeline", "verify")
        self.assertNotIn(KEY, self.export_has_empty_plan())

    def test_rules_reach_the_definitions_of_an_existing_full_copy(self) -> None:
        self.sql(TABLES + "; ALTER TABLE sales REPLICA IDENTITY FULL; CREATE VIEW logins AS SELECT email FROM people")
        self.sql("ALTER TABLE sales ADD number serial")
        self.serve()
        plain = self.login("copy") | {"schema": "full"}
        self.write({"staging": plain})
        self.apply()
        self.has_definitions("of_sale", "SECRET-town")

        self.write({"staging": plain | RULES | {"rename": {**RULES["rename"], "sales": "eu.big_sales"}}})
        self.apply("--yes")
        # A column that goes during a comparison leaves its table incomplete.
        loud = "SELECT attname FROM pg_attribute WHERE attname = 'loud'"
        wait_until("the generated column is gone", lambda: not self.sql(loud, "copy"))
        self.highwater("pipeline", "verify")
        self.has_definitions("REFERENCES people(login)", "amount > 0", without="SECRET|of_sale")
        self.assertNotIn("SECRET", self.rows("people") + self.rows("eu.big_sales"))
        self.assertEqual(self.rows("items"), "1|1\n2|2")

        self.write({"staging": plain})
        self.apply("--yes")
        self.highwater("pipeline", "verify")
        self.has_definitions("of_sale", "total > 0")

    def test_mariadb_has_the_same_checks_and_schema(self) -> None:
        database = Database()
        self.addCleanup(database.stop)
        database.start()
        database.run(f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO app")
        database.run(TABLES + "; CREATE DATABASE copy", "shop")
        server = f"mysql://app@127.0.0.1:{database.port}"
        self.serve()
        self.rejects(MASK_MISTAKES, {"url": f"{server}/shop", "password": PASSWORD})

        copy = {"url": f"{server}/copy", "password": PASSWORD, "schema": "full"}
        self.write({"staging": copy | RULES}, url=f"{server}/shop")
        self.assertEqual(self.preview("people")[1], ["1", hashed("SECRET@example"), None, "Anytown", None])
        self.assertIn("people.loud", self.apply())
        self.highwater("pipeline", "verify")

        def content() -> str:
            shown = "".join(f"SHOW CREATE TABLE {it}; SELECT * FROM {it};" for it in ["people", "big_sales", "items"])
            return str(database.run(shown, "copy"))

        wanted = ["`people` (`login`)", "`amount` > 0", "`by_total` (`amount`)"]
        wait_until("the schema is complete", lambda: all(it in content() for it in wanted), every=0.5, details=content)
        self.assertNotRegex(content(), "SECRET|CONSTRAINT `of_sale`")

    def test_a_changed_rule_rebuilds_only_its_destination(self) -> None:
        self.sql("INSERT INTO customers VALUES (2, 'Grace', 'CARD-2')")
        self.serve()
        hook = {"url": self.receiver.origin, "mode": "copy"}
        self.write({"staging": self.login("copy"), "hook": hook})
        self.apply()
        self.expect("customers", "1|Ada|CARD-1\n2|Grace|CARD-2")

        masked = {"where": {"customers": "id = 2"}, "mask": {"customers.card": "hash"}, "mask_key": KEY}
        changes: list[tuple[dict[str, Any], str, str]] = [
            (masked, "customers", f"2|Grace|{hashed('CARD-2')}"),
            (masked | {"mask_key": KEY * 2}, "customers", f"2|Grace|{hashed('CARD-2', KEY * 2)}"),
            ({"columns": {"customers": ["id", "name"]}}, "customers", "1|Ada\n2|Grace"),
            ({"rename": {"customers.name": "who"}}, "customers", "1|Ada|CARD-1\n2|Grace|CARD-2"),
            ({"rename": {"customers": "crm.clients"}}, "crm.clients", "1|Ada|CARD-1\n2|Grace|CARD-2"),
        ]
        for rules, table, rows in changes:
            self.write({"staging": self.login("copy") | rules, "hook": hook})
            self.assertIn("Rebuild public.customers in", self.apply(code=3))
            self.apply("--yes")
            self.expect(table, rows)
            self.highwater("pipeline", "verify")
        self.assertEqual(self.rows("customers"), "")

        self.sql("CREATE TABLE taken (id int)", "copy")
        self.write({"staging": self.login("copy") | {"rename": {"customers": "taken"}}, "hook": hook})
        self.assertIn("cannot become public.taken", self.apply("--yes", code=3))

        self.write({"hook": hook | masked})
        self.apply("--yes")
        wait_until("the webhook has the masked row", lambda: hashed("CARD-2") in self.sent())
        self.assertEqual(self.sent().count("CARD-2"), 1)

    def test_every_kind_exports_its_rules(self) -> None:
        self.serve()
        rules = {"where": {"orders": "id > 1"}, "mask": {"customers.name": "hash"}, "mask_key": KEY}
        kinds: dict[str, dict[str, Any]] = {
            "staging": self.login("copy"),
            "lake": {"url": "iceberg:./lake"},
            "hook": {"url": self.receiver.origin, "mode": "events"},
            "app": {"stream": {}},
        }
        destinations = {name: own | rules for name, own in kinds.items()}
        key_file = self.folder / "lake/key"
        key_file.write_text(KEY)
        for name in "staging", "app":
            destinations[name]["mask_key"] = f"${{file:{key_file}}}"
        self.write(destinations, columns={"customers": ["id", "nmae"]})
        self.assertIn("did you mean name?", self.apply(code=3))

        self.write(destinations, columns={"customers": ["id", "name"]})
        self.apply()
        self.expect("customers", f"1|{hashed('Ada')}")
        self.assertIn("No changes", self.apply())
        exported = self.export_has_empty_plan()
        self.assertEqual(exported.count("customers.name: hash"), 4, exported)
        self.assertIn("customers: [id, name]", exported)
        self.assertNotIn(KEY, exported)

        self.write(destinations, columns={"customers": ["id", "name", "card"]})
        self.assertIn("Send the hidden public.customers.card", self.apply(code=3))
        self.apply("--yes")
        self.says("status", "public.customers.card waits for a review")
        for destination in destinations.values():
            destination["reviewed"] = ["public.customers.card"]
        self.write(destinations, columns={"customers": ["id", "name", "card"]})
        self.apply("--yes")
        self.expect("customers", f"1|{hashed('Ada')}|CARD-1")

        key_file.write_text(KEY * 2)
        self.assertIn("Rebuild public.customers in shop-staging", self.apply("--yes"))
        self.expect("customers", f"1|{hashed('Ada', KEY * 2)}|CARD-1")

    def test_a_destination_waits_while_its_new_mask_is_held(self) -> None:
        self.write({"staging": self.login("copy"), "crm": self.hook()})
        self.run_file()
        self.expect("customers", "1|Ada|CARD-1")
        self.server.stop()

        self.sql("INSERT INTO customers VALUES (2, 'Grace', 'CARD-2')")
        self.write({"staging": self.login("copy") | {"mask": {"customers.card": None}}, "crm": self.hook()})
        self.run_file()
        self.says("status", "Waiting until")
        self.order(2)
        self.assertEqual(self.rows("customers"), "1|Ada|CARD-1")

        self.apply("--yes")
        self.expect("customers", "1|Ada\n2|Grace")
