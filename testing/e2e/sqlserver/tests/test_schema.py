"""Copies the definitions of SQL Server into a real PostgreSQL and a real MariaDB."""

# suite: part=sqlserver-schema full

import json
import re
from functools import partial
from urllib.parse import urlsplit

from testing.e2e.pipelines.tail import events_until
from testing.e2e.sqlserver.tests.harness import PASSWORD, READER, URL, SourceTest, new_folder
from testing.e2e.verify.engines import Schema
from testing.support.waiting import wait_until

CUSTOMERS = """Id int IDENTITY(10, 1) PRIMARY KEY, Name nvarchar(40) NOT NULL DEFAULT N'O''Neil', Mail varchar(40),
    Since datetime2(3) NOT NULL DEFAULT sysutcdatetime(), Code varchar(9) DEFAULT 'a' + 'b'"""
ORDERS = """Id bigint DEFAULT NEXT VALUE FOR dbo.OrderIds PRIMARY KEY, Customer int NOT NULL, Quantity int DEFAULT 1,
    Doubled AS Quantity * 2, CONSTRAINT Positive CHECK (Quantity > 0),
    CONSTRAINT Buyer FOREIGN KEY (Customer) REFERENCES Customers (Id) ON DELETE CASCADE"""
OBJECTS = (
    "CREATE UNIQUE INDEX ByMail ON Customers (Mail) WHERE Mail IS NOT NULL",
    "CREATE INDEX ByCustomer ON Orders (Customer) INCLUDE (Quantity)",
    "CREATE INDEX Large ON Orders (Quantity) WHERE Quantity > 9",
    "CREATE VIEW Names AS SELECT Name FROM Customers",
    "CREATE TRIGGER Noted ON Orders AFTER INSERT AS SET NOCOUNT ON",
    "CREATE TABLE Invoices (Id int PRIMARY KEY)",
    "INSERT INTO Customers (Name, Mail) VALUES (N'Ann', 'a@x'), (N'Bob', NULL), (N'Cy', NULL)",
    "INSERT INTO Orders (Customer) VALUES (10), (11)",
    "DELETE Customers WHERE Id = 12",
)


class AnyServer(SourceTest):
    def setUp(self):
        super().setUp()
        self.use_own_server()
        self.sql("CREATE SEQUENCE dbo.OrderIds AS bigint START WITH 500")
        self.table("Customers", CUSTOMERS)
        self.table("Orders", ORDERS)
        for statement in OBJECTS:
            self.sql(statement)
        self.captured()
        query = urlsplit(URL).query if URL else "encrypt=disable"
        self.url = f"sqlserver://{READER}:{PASSWORD}@{self.address.host}:{self.address.port}/{self.name}?{query}"

    def command(self, *words, code=0):
        done = self.server.run(words)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertNotIn(PASSWORD, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def copy(self, engine):
        """Copies the schema, and performs the printed cut-over."""
        self.sql(f"GRANT VIEW DEFINITION TO {READER}")
        target = Schema.create(engine)
        flags = "--schema", "full", "--lower-case-names"
        preview = self.command("replicate", self.url, target.url(), *flags, "--dry-run")
        self.assertIn("ON DELETE CASCADE", preview)
        self.assertIn("START WITH 500", preview)
        printed = self.command("replicate", self.url, target.url(), *flags, "--until-caught-up", "--verbose")
        self.assertNotIn("left out, because", printed)
        for listed in (
            r"Left out .*dbo.Invoices",
            r"dbo.Orders.Doubled: int AS .*Quantity",
            r"check constraint Positive of dbo.Orders: .*Quantity",
            r"index Large of dbo.Orders: .*WHERE",
            r"default dbo.Customers.code: .*'a'",
            r"view dbo.Names: CREATE VIEW",
            r"trigger Noted of dbo.Orders: CREATE TRIGGER",
        ):
            self.assertRegex(printed, listed)
        steps = self.command("cutover", self.url, target.url(), code=3)
        self.command(*re.search(r"highwater (connector stop .*)", steps)[1].split())
        target.run("\n".join(re.findall(r"(?m)^ *((?:SELECT setval|ALTER TABLE).*)", steps)))
        return target

    def check(self, target, schema):
        target.run(f"INSERT INTO {schema}customers (mail) VALUES ('n@x')")
        target.run(f"INSERT INTO {schema}orders (customer) VALUES (13)")
        joined = f"{schema}orders o JOIN {schema}customers c ON c.id = customer WHERE mail = 'n@x'"
        self.assertEqual(target.run(f"SELECT CONCAT(o.id, ' ', name, ' ', quantity) FROM {joined}"), "502 O'Neil 1")
        rows = "customers (mail) VALUES ('a@x')", "customers (name) VALUES (NULL)", "orders (customer) VALUES (9)"
        for rejected in rows:
            with self.assertRaises(RuntimeError, msg=rejected):
                target.run(f"INSERT INTO {schema}{rejected}")

    def test_postgres(self):
        self.check(self.copy("postgres"), "dbo.")

    def test_mysql(self):
        self.check(self.copy("mysql"), "")

    def test_the_sink_of_a_pipeline_file_builds_and_follows_the_indexes(self):
        target, file = Schema.create("postgres"), new_folder() / "pipeline.yaml"
        file.write_text(f"""name: shop
source: {{url: '{self.url}'}}
destinations:
  copy: {{url: '{target.url()}', schema: full}}
""")
        printed = self.command("pipeline", "apply", str(file), "--yes", "--verbose")
        self.assertRegex(printed, r"(?s)dbo.Invoices.*dbo.Orders.Doubled.*GRANT VIEW DEFINITION")
        indexes = partial(target.run, "SELECT indexname FROM pg_indexes WHERE tablename = 'Orders'")
        wait_until("the sink builds the index", lambda: "Orders_ByCustomer" in indexes(), every=0.5)
        self.sql("CREATE INDEX Later ON Orders (Quantity, Customer)")
        wait_until("the sink follows", lambda: "Orders_Later" in indexes(), every=0.5)
        self.assertNotIn("schema.source", self.command("pipeline", "export", "shop"))
        offered = self.server.rest("GET", "/highwater/v1/pipelines/shop/tables")["tables"]
        self.assertIn("dbo.Orders", [table["name"] for table in offered])

    def test_a_promoted_copy_continues_the_counters_and_checks_its_keys(self):
        self.sql(f"GRANT VIEW DEFINITION TO {READER}")
        target, file = Schema.create("postgres"), new_folder() / "pipeline.yaml"
        rules = {"mask": {"Customers.Name": "nobody"}, "rename": {"Customers.Id": "Number"}}
        destinations = {"copy": {"url": target.url(), "schema": "full"} | rules}
        file.write_text(json.dumps({"name": "shop", "source": {"url": self.url}, "destinations": destinations}))
        self.assertRegex(self.command("pipeline", "apply", str(file), "--yes"), r"hidden value: .*Customers.Name")

        promoted = self.command("pipeline", "promote", "shop", "--destination", "copy", "--yes")
        self.assertIn("does not get the source's triggers", promoted)
        target.run("""INSERT INTO dbo."Customers" ("Name") VALUES ('new')""")
        target.run('INSERT INTO dbo."Orders" ("Customer") VALUES (13)')
        self.assertEqual(target.run('SELECT "Id" FROM dbo."Orders" WHERE "Customer" = 13'), "502")
        with self.assertRaisesRegex(RuntimeError, "foreign key"):
            target.run('INSERT INTO dbo."Orders" ("Customer") VALUES (9)')
        self.assertIn("was promoted", self.command("pipeline", "apply", str(file)))

    def test_a_key_keeps_its_order_at_the_default_level(self):
        self.table("Pairs", "a int NOT NULL, b int NOT NULL, PRIMARY KEY (b, a)")
        self.captured()
        target = Schema.create("postgres")
        self.command("replicate", self.url, target.url(), "--until-caught-up")
        self.assertIn("(b, a)", target.run("SELECT indexdef FROM pg_indexes WHERE tablename = 'Pairs'"))

    def test_a_later_run_adds_the_definitions_and_a_dropped_rule_stops_nothing(self):
        target = Schema.create("postgres")
        command = "replicate", self.url, target.url(), "--until-caught-up"
        self.assertIn("add --schema full", self.command(*command))
        self.assertIn("The target lacks the counter", self.command("cutover", self.url, target.url(), code=3))
        self.command(*command, "--schema", "full")
        self.assertEqual(target.run("SELECT conname FROM pg_constraint WHERE contype = 'f'"), "Buyer")
        self.sql("ALTER TABLE Customers ALTER COLUMN Name nvarchar(40) NULL")
        self.sql("UPDATE Customers SET Name = NULL; DELETE Orders WHERE Customer = 11; DELETE Customers WHERE Id = 11")
        self.captured()
        self.command(*command)
        self.assertEqual(target.run('SELECT "Id", "Name" IS NULL FROM dbo."Customers"'), "10|t")

    def test_tables_and_columns_are_offered_and_excluded(self):
        answer = self.server.rest("POST", "/highwater/v1/pipelines/source", {"source": self.url})
        offered = {table["name"]: [column["argument"] for column in table["columns"]] for table in answer["tables"]}
        self.assertEqual(offered["dbo.Orders"], [f"dbo.Orders.{name}" for name in ("Id", "Customer", "Quantity")])
        target = Schema.create("postgres")
        command = "replicate", self.url, target.url(), "--until-caught-up", "--schema", "tables", "--exclude-columns"
        self.assertIn("correct --exclude-columns", self.command(*command, "Customers.Mial", code=1))
        printed = self.command(*command, "Customers.Mail,Orders.Doubled,Orders.Later?")
        self.assertNotIn("Doubled", printed)
        self.assertNotIn("a@x", target.run('SELECT * FROM dbo."Customers"'))

    def test_one_destination_never_gets_what_it_excludes(self):
        whole, narrow, file = Schema.create("postgres"), Schema.create("postgres"), new_folder() / "pipeline.yaml"

        def apply(tables, columns, code=0):
            lists = {"exclude_tables": tables, "exclude_columns": columns}
            destinations = {"whole": {"url": whole.url()}, "narrow": {"url": narrow.url(), "schema": "full"} | lists}
            destinations["feed"] = {"stream": {}} | lists
            file.write_text(json.dumps({"name": "shop", "source": {"url": self.url}, "destinations": destinations}))
            return self.command("pipeline", "apply", str(file), "--yes", code=code)

        self.assertIn("did you mean orders?", apply(["Ordres"], [], code=3))
        self.assertIn("did you mean customers.mail?", apply([], ["Customers.Mial"], code=3))
        self.assertIn("table's key", apply([], ["Customers.Id"], code=3))
        self.assertEqual(self.server.rest("GET", "/connectors"), [])
        apply(["[Orders]"], ["Customers.Mail", "Code", "Customers.Later?"])
        self.command("pipeline", "verify", "shop")
        self.assertEqual(self.command("pipeline", "export", "shop").count("Customers.Mail"), 2)
        offered = self.server.rest("GET", "/highwater/v1/pipelines/shop/tables?destination=feed")["tables"]
        self.assertIn(("dbo.Orders", False), [(table["name"], table["is_selected"]) for table in offered])

        # The exclusions follow the new names.
        self.command("connector", "stop", "shop")
        for table in "Customers", "Orders":
            self.sql(f"EXEC sys.sp_cdc_disable_table 'dbo', '{table}', 'all'")
        self.sql("EXEC sp_rename 'Customers.Code', 'Address', 'COLUMN'; EXEC sp_rename 'Orders', 'Sales'")
        self.session.enable("Customers")
        self.session.enable("Sales")
        self.command("connector", "resume", "shop")
        self.sql("INSERT INTO Sales (Customer) VALUES (10); INSERT INTO Customers (Name, Address) VALUES ('Di', 'd@x')")
        self.captured()
        self.command("pipeline", "verify", "shop")
        apply(["[Orders]"], ["Customers.Mail", "Code", "Customers.Later?"])
        self.assertIn("d@x", whole.run('SELECT * FROM dbo."Customers"'))
        self.assertNotIn("@x", narrow.run('SELECT * FROM dbo."Customers"'))
        self.assertNotRegex(narrow.run("SELECT tablename FROM pg_tables WHERE schemaname = 'dbo'"), "Orders|Sales")
        self.sql("INSERT INTO Customers (Name) VALUES ('the last one')")
        self.assertNotRegex(events_until(self.server, "shop-feed", "the last one"), "@x|Quantity")
