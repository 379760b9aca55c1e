"""`highwater replicate`, `verify` and the monitoring commands with an `iceberg:` target."""

# suite: part=iceberg/commands only=verify_names_the_rows full
# suite: part=iceberg/commands-long full

import json
import re
import shutil
import subprocess

from testing.e2e.iceberg.lake import Lake
from testing.e2e.iceberg.lake_test import LakeTest
from testing.e2e.migrations.replication import drop
from testing.e2e.verify.engines import Schema
from testing.support import iceberg_readers as readers
from testing.support import remedy
from testing.support.packages import python_with
from testing.support.processes import free_ports
from testing.support.waiting import wait_until

ORDERS = """CREATE TABLE orders (id int PRIMARY KEY, note text);
    INSERT INTO orders SELECT n, 'note ' || n FROM generate_series(1, 25) n;"""


def printed_line(label, printed):
    return re.search(rf"^{label} +(.*)", printed, re.MULTILINE)[1]


class Commands(LakeTest):
    def test_a_foreground_server_allows_its_own_folder_and_the_printed_lines_work(self):
        self.sql(ORDERS)
        http, kafka = (f"127.0.0.1:{port}" for port in free_ports(2))
        own = ["--http-listen", http, "--kafka-listen", kafka, "--data-dir", "own-data"]
        printed = self.cli(["replicate", self.source.url(), "iceberg:./Zoë's lake", "--until-caught-up", *own])
        self.assertIn("/Zoë''s lake/public/orders')", printed_line("DuckDB", printed))
        imports, scan = printed_line("Python", printed).split("; ")
        count = subprocess.check_output([python_with(readers.PYICEBERG), "-c", f"{imports}; print(len({scan}))"])
        self.assertEqual(count, b"25\n")
        self.assertIn("All tables are equal", self.cli(printed_line("Verify", printed)))

    def test_refusals_create_nothing(self):
        self.sql(ORDERS)
        source, lake = self.source.url(), self.lake.url()
        for command, code, text in [
            (["replicate", source, lake, "--schema", "full"], 2, "--schema"),
            (["replicate", source, lake, "--dry-run"], 2, "--dry-run"),
            (["replicate", source, lake, "--overwrite"], 2, "--overwrite"),
            (["replicate", source, lake, "--set=consumers.follow.ids=true", "--sink-set=write.mode=history"], 2, "ids"),
            (["replicate", source, lake, "--sink-set", "iceberg.warehouse=other"], 2, "target URL"),
            (["replicate", source, lake, "--sink-set", "write.mode=soft_delete"], 3, "write.mode"),
            (["replicate", source, "iceberg:"], 2, "iceberg:FOLDER"),
            (["replicate", source, "iceberg:elsewhere"], 3, "--allow-path"),
            (["replicate", lake, source], 2, "cannot be the source"),
            (["cutover", source, lake], 2, "cannot be the target"),
            (["verify", source, lake, "--table-format", "x"], 2, "iceberg.namespace"),
            (["verify", source, lake, "--sink-set", "iceberg.names=x"], 2, "not a setting"),
            (["verify", source, "iceberg:elsewhere"], 6, "does not exist"),
        ]:
            with self.subTest(command):
                self.assertIn(text, self.cli(command, code))
        self.assertEqual(self.server.rest("GET", "/connectors"), [])
        self.assertFalse((self.server.folder / "elsewhere").exists())

    def test_status_doctor_and_console_show_the_sink(self):
        self.sql(ORDERS)
        self.replicate()
        self.assertIn(self.sink, self.cli(["status"]))
        self.assertNotIn(self.sink, self.cli(["doctor"]))
        self.assertIn("Iceberg sink", self.server.text(f"/console/connectors/{self.sink}"))
        shutil.rmtree(self.table("orders"))
        wait_until("the doctor warns", lambda: "TABLE_STALE" in self.server.run(["doctor"]).stdout, every=0.5)
        self.cli(re.search("highwater snapshot SOURCE.*", self.cli(["doctor"]))[0].replace("SOURCE", self.name))
        wait_until("the warning ends", lambda: "TABLE_STALE" not in self.server.run(["doctor"]).stdout, every=0.5)
        self.lake = Lake(self.lake.folder.with_name("second"))
        self.assertIn("another trail or target", self.replicate(code=3))

    def test_verify_names_the_rows_that_differ(self):
        self.sql(f"""{ORDERS} CREATE TABLE clicks (page text); ALTER TABLE clicks REPLICA IDENTITY FULL;
            INSERT INTO clicks VALUES ('a'), ('a'), (NULL)""")
        self.replicate()
        self.verify("--chunk-rows=10")
        self.stop_sink()
        self.sql("""DELETE FROM orders WHERE id = 3; UPDATE orders SET note = NULL WHERE id = 20;
            INSERT INTO orders VALUES (26); INSERT INTO clicks VALUES ('a'); CREATE TABLE new (id int PRIMARY KEY)""")
        report, _ = json.JSONDecoder().raw_decode(self.verify("--json", "--chunk-rows=10", code=1))
        clicks, new, orders = report["tables"]
        found = [(each["kind"], each["key"]["id"], each["columns"]) for each in orders["keys"]]
        self.assertEqual(found, [("extra", "3", []), ("different", "20", ["note"]), ("missing", "26", [])])
        self.assertEqual((clicks["missing"], clicks["keys"][0]["key"]), ("1", {"page": "a"}))
        self.assertTrue(new["missing_table"])
        self.server.rest("PUT", f"/connectors/{self.sink}/resume")
        self.cli(["verify", self.source.url(), self.lake.url(), "--tables=orders,clicks", "--recheck=2m"])
        self.verify("--connector", self.name)


class Long(LakeTest):
    def test_verify_knows_the_namespace_and_the_excluded_columns(self):
        self.sql(ORDERS)
        self.replicate("--set=column.exclude.list=public.orders.note", "--sink-set=iceberg.namespace=raw")
        self.assertEqual(readers.rows(self.lake.tables("raw")["orders"], where="id = 1"), [{"id": 1}])
        self.assertRegex(self.verify(), "ignored +column note")

    def test_a_deleted_table_or_lake_is_filled_again(self):
        self.sql(ORDERS)
        self.replicate()
        for folder in (self.table("orders"), self.lake.folder):
            shutil.rmtree(folder)
            self.assert_mirrored()

    def test_a_second_pipeline_cannot_take_the_tables_of_the_first(self):
        self.sql(ORDERS)
        self.replicate()
        self.source = Schema.create(self.engine)
        self.addCleanup(drop, self.source)
        self.source.run("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (99)")
        self.assertIn("iceberg.namespace", self.replicate(code=3))
        self.replicate("--sink-set=iceberg.namespace=second")
        self.assertEqual(len(self.column("orders", "id")), 25)
        self.verify()

    def test_another_server_with_the_same_names_overwrites_only_on_request(self):
        self.sql(ORDERS)
        self.replicate()
        other = Schema.create(self.engine)
        self.addCleanup(drop, other)
        other.run("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (99)")
        http, kafka = (f"127.0.0.1:{port}" for port in free_ports(2))
        command = ["replicate", other.url(), self.lake.url(), "--until-caught-up", f"--name={self.name}"]
        command += [f"--set=slot.name={other.name}", "--http-listen", http, "--kafka-listen", kafka]
        command += ["--data-dir", other.name]
        refusal = self.cli(command, 3)
        self.assertEqual(other.run("SELECT 1 FROM pg_replication_slots WHERE database = current_database()"), "")
        self.assertEqual(len(self.column("orders", "id")), 25)
        self.cli([*command, "--sink-set", re.search(r"iceberg.replaced.cluster=[\w-]+", refusal)[0]])
        self.sql("INSERT INTO orders VALUES (26)")

        def failure():
            tasks = self.server.rest("GET", f"/connectors/{self.sink}/status")["tasks"]
            return next((task["trace"] for task in tasks if task["state"] == "FAILED"), None)

        error = wait_until("the first sink stops", failure)
        self.server.run(["connector", "patch", self.sink, "iceberg.state.namespace=elsewhere"])
        wait_until("the table is refused too", lambda: "table public.orders belongs to" in (failure() or ""))
        self.cli(next(remedy.steps(error, self.sink))[1])
        self.replicate()
        self.verify()
        self.assertEqual(readers.rows(self.table("orders")), [{"id": 99}])

    def test_a_column_that_is_excluded_later_leaves_an_idle_table(self):
        self.sql(ORDERS)
        self.replicate()
        self.replicate("--set=column.exclude.list=public.orders.note")
        wait_until("it is dropped", lambda: "note" not in readers.describe(self.table("orders"))["columns"], every=0.5)
        self.sql("ALTER TABLE orders RENAME note TO remark; UPDATE orders SET id = 0 WHERE id = 1")
        self.replicate()
        self.assertEqual(readers.rows(self.table("orders"), where="id < 2"), [{"id": 0}])
        self.replicate("--set=column.exclude.list=")
        self.assert_mirrored()

    def test_a_generated_column_is_named_and_a_boolean_as_text_is_equal(self):
        self.sql("""CREATE TABLE t (id int PRIMARY KEY, flag bool, twice int GENERATED ALWAYS AS (id * 2) STORED);
            INSERT INTO t VALUES (1, true), (2, false)""")
        self.assertRegex(self.replicate("--sink-set=iceberg.string.columns=public.t.flag"), "warning.*public.t.twice")
        self.verify()

    def test_a_sink_joins_an_existing_capture(self):
        self.sql(ORDERS)
        self.cli(["capture", self.source.url(), "--count=25"])
        self.assert_mirrored()

    def test_a_sink_that_joins_after_an_exclusion_never_writes_the_column(self):
        self.sql(ORDERS)
        self.cli(["capture", self.source.url(), "--count=25"])
        self.replicate("--exclude-columns=orders.note")
        self.assertRegex(self.verify(), "ignored +column note")
        versions = "".join(file.read_text() for file in self.table("orders").rglob("*.metadata.json"))
        self.assertRegex(versions, '(?s)^(?!.*"name": ?"note").*"name": ?"id"')

    def test_a_table_is_added_to_the_selection(self):
        self.sql(f"{ORDERS} CREATE TABLE other (id int PRIMARY KEY); INSERT INTO other VALUES (1)")
        self.replicate("--tables=orders")
        self.assertEqual(list(self.lake.tables("public")), ["orders"])
        self.replicate("--tables=orders,other")
        self.assert_mirrored()

    def test_names_stay_inside_the_folder(self):
        self.sql("""CREATE SCHEMA ".."; CREATE TABLE ".."."../a b'#%é" ("a b.c-é" int PRIMARY KEY);
            INSERT INTO ".."."../a b'#%é" VALUES (1)""")
        folder = re.search(r"'(.*)'", printed_line("DuckDB", self.replicate()))[1].replace("''", "'")
        self.assertEqual((self.lake.folder / folder).resolve().parents[1], self.lake.folder.resolve())
        self.assertEqual(readers.rows(folder), [{"a b.c-é": 1}])
        self.verify()
