"""Copies the definitions of a simulated Oracle database into a real PostgreSQL and a real MariaDB."""

# suite: part=oracle-schema full

import json
import re
from pathlib import Path

from testing.e2e.oracle.tests.pipeline import PipelineTest
from testing.e2e.pipelines.tail import events_until
from testing.e2e.verify.engines import Schema
from testing.support.waiting import wait_until


def column(name, **cells):
    own = {"COLUMN_NAME": name, "IDENTITY_COLUMN": "NO", "HIDDEN_COLUMN": "NO", "VIRTUAL_COLUMN": "NO"}
    return "TAB_COLS", own | {"DEFAULT_LENGTH": 9} | cells


def index(name, kind, *columns):
    yield "INDEXES", {"INDEX_NAME": name, "INDEX_TYPE": kind, "UNIQUENESS": "NONUNIQUE", "STATUS": "VALID"}
    for at, own in enumerate(columns, 1):
        yield "IND_COLUMNS", {"INDEX_NAME": name, "COLUMN_NAME": own, "COLUMN_POSITION": at}


def sequence(name, last):
    limits = {"MIN_VALUE": 1, "MAX_VALUE": 10**28 - 1, "INCREMENT_BY": 1, "CYCLE_FLAG": "N"}
    return "SEQUENCES", {"SEQUENCE_OWNER": "SHOP", "SEQUENCE_NAME": name, "LAST_NUMBER": last} | limits


# The rows describe SHOP.ORDERS. A default's row is visible only in ALL_TAB_COLS, beside the column's own.
DICTIONARY = [
    column("ID", IDENTITY_COLUMN="YES", DATA_DEFAULT='"SHOP"."ISEQ$$_7".nextval'),
    column("CUSTOMER", DATA_DEFAULT="'O''Neil' "),
    column("PLACED", DATA_DEFAULT="SYSDATE"),
    column("NOTE", DATA_DEFAULT="USER"),
    column("GROSS", DATA_TYPE="NUMBER", NULLABLE="Y", COLUMN_ID=8, VIRTUAL_COLUMN="YES", DATA_DEFAULT='"AMOUNT"*1.2'),
    sequence("ISEQ$$_7", 900_000),
    sequence("TICKETS", 41),
    *index("BY_DAY", "FUNCTION-BASED NORMAL", "CUSTOMER", "SYS_NC00009$"),
    ("IND_EXPRESSIONS", {"INDEX_NAME": "BY_DAY", "COLUMN_POSITION": 2, "COLUMN_EXPRESSION": '"PLACED"'}),
    *index("BY_UPPER", "FUNCTION-BASED NORMAL", "SYS_NC00010$"),
    ("IND_EXPRESSIONS", {"INDEX_NAME": "BY_UPPER", "COLUMN_POSITION": 1, "COLUMN_EXPRESSION": 'UPPER("NOTE")'}),
    ("CONSTRAINTS", {"CONSTRAINT_NAME": "PAID", "CONSTRAINT_TYPE": "C", "SEARCH_CONDITION_VC": "AMOUNT <> 0"}),
    ("CONSTRAINTS", {"CONSTRAINT_NAME": "SELF", "CONSTRAINT_TYPE": "R", "STATUS": "ENABLED", "R_OWNER": "SHOP"}
     | {"R_CONSTRAINT_NAME": "PK_ORDERS", "DELETE_RULE": "NO ACTION", "VALIDATED": "NOT VALIDATED"}),
    ("CONS_COLUMNS", {"CONSTRAINT_NAME": "SELF", "COLUMN_NAME": "ID", "POSITION": 1}),
    ("VIEWS", {"VIEW_NAME": "OPEN_ORDERS", "TEXT_VC": "SELECT ID FROM ORDERS"}),
    ("SOURCE", {"NAME": "STAMP", "TYPE": "TRIGGER", "LINE": 2, "TEXT": " BEGIN NULL; END;"}),
    ("SOURCE", {"NAME": "STAMP", "TYPE": "TRIGGER", "LINE": 1, "TEXT": "TRIGGER STAMP BEFORE INSERT ON ORDERS"}),
]  # fmt: skip


class Definitions(PipelineTest):
    def setUp(self):
        super().setUp()
        folder = Path(self.folder, "oracle", "cdc")
        folder.mkdir(parents=True)
        table = {"OWNER": "SHOP", "TABLE_OWNER": "SHOP", "TABLE_NAME": "ORDERS"}
        rows = ([view, *(f"{name}={value}" for name, value in (table | own).items())] for view, own in DICTIONARY)
        (folder / "dictionary.tsv").write_text("\n".join(map("\t".join, rows)))
        self.simulate(first_rows=5, quirks=["LobPieces"])
        self.url = f"oracle://c##cdc:secret@127.0.0.1:{self.database.port}/ORCL?pdb=PDB1"

    def command(self, *words, code=0):
        done = self.cli(*words)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def replicate(self, target, *flags, code=0):
        command = "replicate", self.url, target.url(), "--tables", "shop.orders", "--until-caught-up"
        return self.command(*command, *flags, code=code)

    def copy(self, engine, table):
        target = Schema.create(engine)
        printed = self.replicate(target, "--schema", "full", "--lower-case-names", "--verbose")
        self.assertNotIn("left out, because", printed)
        for listed in (
            r"Left out .*SHOP.ORDERS.GROSS",
            r'SHOP.ORDERS.GROSS: NUMBER AS "AMOUNT"',
            r"default SHOP.ORDERS.note: USER",
            r"index BY_UPPER of .*UPPER",
            r"check constraint PAID of .*AMOUNT <> 0",
            r"view PDB1.SHOP.OPEN_ORDERS: SELECT",
            r"trigger PDB1.SHOP.STAMP: TRIGGER .* END;",
        ):
            self.assertRegex(printed, listed)
        self.assertRegex(self.command("verify", self.url, target.url()), "ignored +column GROSS")
        steps = self.command("cutover", self.url, target.url(), code=3)
        self.assertNotIn("secret@127.0.0.1:" + str(self.database.port), steps)
        target.run("\n".join(re.findall(r"(?m)^ *((?:SELECT setval|ALTER TABLE).*)", steps)))
        # MySQL does not let a row be its own parent.
        unchecked = "SET foreign_key_checks = 0; " * (engine == "mysql")
        target.run(f"{unchecked}INSERT INTO {table} (note) VALUES ('new')")
        new = f"SELECT CONCAT(id, ' ', customer) FROM {table} WHERE note = 'new' AND placed IS NOT NULL"
        self.assertEqual(target.run(new), "900000 O'Neil")
        return target, printed + steps

    def test_postgres(self):
        target, _ = self.copy("postgres", "shop.orders")
        self.assertEqual(target.run("SELECT nextval('shop.tickets')"), "41")
        self.assertIn("(customer, placed)", target.run("SELECT pg_get_indexdef('shop.orders_by_day'::regclass)"))
        self.assertEqual(target.run("SELECT conname FROM pg_constraint WHERE NOT convalidated"), "self")

    def test_mysql(self):
        target, printed = self.copy("mysql", "orders")
        self.assertRegex(printed, r"(?s)sequence PDB1.SHOP.TICKETS: INCREMENT BY 1.*next value is 41")
        self.assertRegex(target.run("SHOW CREATE TABLE orders"), r"(?s)by_day.*FOREIGN KEY")

    def test_a_promoted_copy_continues_the_counters_and_checks_its_keys(self):
        target, file = Schema.create("postgres"), Path(self.folder, "shop.yaml")
        copy = {"url": target.url(), "schema": "full", "mask": {"orders.customer": "nobody"}}
        source = {"url": self.url, "tables": ["shop.orders"]}
        file.write_text(json.dumps({"name": "shop", "source": source, "destinations": {"copy": copy}}))
        self.assertRegex(self.command("pipeline", "apply", str(file), "--yes"), r"hidden value: .*ORDERS.CUSTOMER")

        promoted = self.command("pipeline", "promote", "shop", "--destination", "copy", "--yes")
        self.assertIn("does not get the source's triggers", promoted)
        self.assertEqual(target.run('SELECT min("CUSTOMER"), max("CUSTOMER") FROM "SHOP"."ORDERS"'), "nobody|nobody")
        insert = """INSERT INTO "SHOP"."ORDERS" ("CUSTOMER") VALUES ('new')"""
        target.run(insert)
        self.assertEqual(target.run("""SELECT "ID" FROM "SHOP"."ORDERS" WHERE "CUSTOMER" = 'new'"""), "900000")
        self.assertEqual(target.run("""SELECT nextval('"SHOP"."TICKETS"')"""), "41")
        self.assertEqual(target.run("SELECT conname FROM pg_constraint WHERE contype = 'f'"), "SELF")
        self.assertIn("was promoted", self.command("pipeline", "apply", str(file)))

    def test_tables_and_columns_are_offered_and_excluded(self):
        answer = self.server.rest("POST", "/highwater/v1/pipelines/source", {"source": self.url})
        [orders] = (table for table in answer["tables"] if table["name"] == "PDB1.SHOP.ORDERS")
        offered = {column["name"]: column for column in orders["columns"]}
        self.assertEqual((offered["ID"]["is_key"], "GROSS" in offered), (True, False))
        choice = {"tables": [orders["argument"]], "exclude_columns": [offered["NOTE"]["argument"]], "exact": True}
        self.server.rest("POST", "/highwater/v1/pipelines/source", {"source": self.url} | choice)
        target = Schema.create("postgres")
        self.assertIn("correct --exclude-columns", self.replicate(target, "--exclude-columns", "orders.ntoe", code=1))
        self.assertIn("key column", self.replicate(target, "--exclude-columns", "orders.id", code=1))
        self.assertEqual(self.server.rest("GET", "/connectors"), [])
        printed = self.replicate(target, "--exclude-columns", f"{offered['NOTE']['argument']},customer")
        self.assertIn("--lower-case-names", printed)
        columns = target.run("SELECT column_name FROM information_schema.columns WHERE table_name = 'ORDERS'")
        self.assertEqual(set(columns.split()), {"ID", "AMOUNT", "PLACED", "SEEN", "STATE"})
        self.assertIn("already writes", self.replicate(target, "--lower-case-names", code=3))

    def test_a_mistyped_table_is_named(self):
        command = "replicate", self.url, Schema.create("postgres").url(), "--tables", "orders,ordrs", "--detach"
        self.assertRegex(self.command(*command), "Left out +no captured table matches ordrs\n")

    def test_a_denied_view_is_named_and_drops_nothing(self):
        target, denied = Schema.create("postgres"), Path(self.folder, "oracle", "cdc", "denied-views")
        flags = "--schema", "full", "--lower-case-names"
        objects = "SELECT (SELECT count(*) FROM pg_indexes WHERE tablename = 'orders'), count(*) FROM pg_constraint"
        objects += " WHERE contype = 'f'"
        denied.write_text("ALL_IND_EXPRESSIONS ALL_CONS_COLUMNS")
        printed = self.replicate(target, *flags)
        self.assertRegex(printed, "indexes are not copied.*GRANT SELECT ON SYS.ALL_IND_EXPRESSIONS")
        self.assertIn("foreign keys and other constraints are not copied", printed)
        self.assertEqual(target.run(objects), "1|0")
        denied.write_text("")
        self.assertNotIn("are not copied", self.replicate(target, *flags))
        self.assertEqual(target.run(objects), "2|1")
        denied.write_text("ALL_INDEXES ALL_CONSTRAINTS")
        self.assertIn("indexes are not copied", self.replicate(target, *flags))
        self.command("connector", "restart", "PDB1-sink")
        wait_until("the sink warns", lambda: "ALL_INDEXES" in self.cli("connector", "show", "PDB1-sink").stdout)
        self.assertEqual(target.run(objects), "2|1")

    def test_one_destination_never_gets_what_it_excludes(self):
        whole, narrow, file = Schema.create("postgres"), Schema.create("postgres"), Path(self.folder, "shop.yaml")

        def apply(column, code=0):
            lists = {"exclude_tables": ["docs"], "exclude_columns": [column]}
            destinations = {"whole": {"url": whole.url()}, "narrow": {"url": narrow.url()} | lists}
            destinations["feed"] = {"stream": {}} | lists
            source = {"url": self.url, "tables": ["shop.orders", "shop.docs"]}
            file.write_text(json.dumps({"name": "shop", "source": source, "destinations": destinations}))
            return self.command("pipeline", "apply", str(file), "--yes", code=code)

        self.assertIn("did you mean orders.customer?", apply("orders.custmer", code=3))
        self.assertNotIn("[^.]", apply("orders.customer"))
        self.command("pipeline", "verify", "shop")
        columns = "SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = 'SHOP'"
        self.assertIn("ORDERS|CUSTOMER", whole.run(columns))
        self.assertNotRegex(narrow.run(columns), "DOCS|CUSTOMER")
        self.assertNotRegex(events_until(self.server, "shop-feed", "AMOUNT"), "DOCS|CUSTOMER")
        self.assertEqual(self.command("pipeline", "export", "shop").count("orders.customer"), 2)
