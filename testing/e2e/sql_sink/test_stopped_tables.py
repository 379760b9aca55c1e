"""A row or schema change that the target rejects stops only its table, whose changes wait in the trail."""

# suite: part=sql-sink/stopped-table only=Postgres.test_a_check
# suite: part=sql-sink/stopped-tables full

from testing.e2e.pipelines.shop import ShopTest
from testing.e2e.sql_sink.sink_test import FOLLOW, FOLLOWED, SinkTest
from testing.e2e.verify.engines import Schema
from testing.e2e.verify.test_cutover import CutoverTest
from testing.support.waiting import wait_until

ISOLATING = FOLLOW | {"table.isolation.enabled": "true"}
TABLE = "CREATE TABLE {0} (id int PRIMARY KEY, n smallint); INSERT INTO {0} VALUES (1, 1), (2, 2)"
CHECK = "ALTER TABLE {0} ADD CONSTRAINT small_{0} CHECK (n < 100)"


class Postgres(SinkTest):
    def begin(self, *tables, settings=ISOLATING):
        for table in tables:
            self.source(TABLE.format(table))
        self.replicate(settings, FOLLOWED)
        self.settle()
        for table in tables:
            self.target(CHECK.format(table))

    def warns(self, text):
        self.wait(f"a warning has {text!r}", lambda: text in (self.fact("warnings") or ""))

    def catches_up(self, *tables):
        self.wait("no table is behind", lambda: self.fact("rows_written") and not self.fact("tables_behind"))
        self.has_no_warning()
        for table in tables:
            self.shows(f"SELECT * FROM {table}", *self.source(f"TABLE {table}").splitlines())

    def reads(self):
        return self.shell(f"kcat -C -e -q -b {self.server.kafka} -t {self.topic}").count("snapshot_begin")

    def test_a_check_stops_the_tables_of_one_transaction_until_it_is_dropped(self):
        self.begin("e", "f")
        reads = self.reads()
        self.source("BEGIN; INSERT INTO f VALUES (3, 3); INSERT INTO e VALUES (3, 3), (4, 400); COMMIT")
        self.warns("small_e")
        self.source("DELETE FROM e WHERE id = 1; UPDATE e SET n = 20 WHERE id = 2")
        self.settle()
        for table in "ef":
            self.shows(f"SELECT * FROM {table}", "1|1", "2|2")
        self.assertEqual(self.fact("tables_stopped"), "public.e, public.f")

        self.target("ALTER TABLE e DROP CONSTRAINT small_e")
        self.catches_up("e", "f")
        self.assertEqual(self.reads(), reads)

    def test_a_corrected_row_is_skipped_and_its_table_is_read_again(self):
        self.begin("e", "f")
        reads = self.reads()
        self.assertTrue(reads)
        for table in "ef":
            self.source(f"INSERT INTO {table} VALUES (3, 300)")
            self.warns(f"small_{table}")
        self.warns("small_e")

        self.source("UPDATE e SET n = 3 WHERE id = 3")
        self.shows("SELECT n FROM e", "1", "2", "3")
        self.wait("the table is read", lambda: self.reads() == reads + 1)
        self.warns("small_f")

        self.source("DELETE FROM f WHERE id > 1")
        self.catches_up("e", "f")

    def test_a_kill_keeps_the_stop_and_finds_the_cause_again(self):
        self.begin("e")
        self.source("INSERT INTO e VALUES (3, 300); DELETE FROM e WHERE id = 1")
        self.warns("small_e")
        self.settle()

        self.server.kill()
        self.source("INSERT INTO e VALUES (4, 4)")
        self.server.start()
        self.settle()
        self.warns("small_e")

        self.server.kill()
        self.target("ALTER TABLE e DROP CONSTRAINT small_e")
        self.server.start()
        self.settle()
        self.catches_up("e")

    def test_a_large_transaction_waits_as_a_whole(self):
        self.begin("e", "f", settings=ISOLATING | {"batch.size": "10"})
        rows = "INSERT INTO f SELECT i, 1 FROM generate_series({0}, {0} + 99) i"
        self.source(f"BEGIN; {rows.format(100)}; INSERT INTO e VALUES (3, 300); {rows.format(200)}; COMMIT")
        self.warns("small_e")
        self.settle()
        self.shows("SELECT count(*) FROM f", "2")

        self.target("ALTER TABLE e DROP CONSTRAINT small_e")
        self.catches_up("e", "f")

    def test_a_stopped_table_follows_its_migrations(self):
        self.begin("e", "f")
        for table in "ef":
            self.source(f"INSERT INTO {table} VALUES (3, 300)")
            self.warns(f"small_{table}")

        self.source("DROP TABLE f")
        self.source("TRUNCATE e; ALTER TABLE e RENAME TO g; ALTER TABLE g ADD m int")
        self.source("INSERT INTO g VALUES (5, 5, 5)")
        self.catches_up("g")
        self.has_tables("t", "g")

    def test_a_rejected_rename_of_a_column_stops_one_table(self):
        self.begin("e")
        self.target("ALTER TABLE e ADD m int")
        self.source("ALTER TABLE e RENAME n TO m; INSERT INTO e VALUES (3, 3)")
        self.warns("a column of its own")
        self.source("ALTER TABLE e ADD k int DEFAULT 7; DELETE FROM e WHERE id = 1")
        self.settle()

        self.target("ALTER TABLE e DROP CONSTRAINT small_e; ALTER TABLE e DROP m")
        self.catches_up("e")

    def test_many_waiting_deletes_need_neither_a_read_nor_consent(self):
        self.begin("e")
        reads = self.reads()
        self.source("INSERT INTO e SELECT i, 1 FROM generate_series(10, 209) i")
        self.source("INSERT INTO e VALUES (3, 300); DELETE FROM e WHERE id >= 10")
        self.warns("small_e")

        self.target("ALTER TABLE e DROP CONSTRAINT small_e")
        self.catches_up("e")
        self.assertEqual(self.reads(), reads)

    def test_a_table_without_a_key_gets_each_row_once(self):
        self.source("CREATE TABLE e (id int, n smallint); ALTER TABLE e REPLICA IDENTITY FULL")
        self.source("INSERT INTO e VALUES (1, 1)")
        self.begin()
        self.target(CHECK.format("e"))
        for row in "(2, 2)", "(3, 300)", "(2, 2)":
            self.source(f"INSERT INTO e VALUES {row}")
        self.warns("small_e")

        self.target("ALTER TABLE e DROP CONSTRAINT small_e")
        self.catches_up("e")

    def test_a_stopped_table_loses_the_values_of_a_newly_excluded_column(self):
        self.source("CREATE TABLE e (id int PRIMARY KEY, n smallint, pin text); INSERT INTO e VALUES (1, 1, 'secret')")
        self.begin()
        self.target(CHECK.format("e"))
        self.source("INSERT INTO e VALUES (3, 300, 'secret')")
        self.warns("small_e")

        self.highwater("connector", "patch", self.name, "column.exclude.list=public.e.pin")
        self.shows("SELECT * FROM e", "1|1|")
        self.target("ALTER TABLE e DROP CONSTRAINT small_e")
        self.shows("SELECT * FROM e", "1|1|", "3|300|")

    def test_a_sink_without_the_setting_fails(self):
        self.begin("e", settings=FOLLOW)
        self.source("INSERT INTO e VALUES (3, 300)")
        self.wait("the task fails", lambda: self.task().get("state") == "FAILED")

    def test_a_table_with_a_foreign_key_stops_the_sink(self):
        self.begin("e", "f")
        self.target("ALTER TABLE f ADD FOREIGN KEY (id) REFERENCES e (id)")
        self.highwater("connector", "restart", self.name)
        self.settle()
        self.source("INSERT INTO e VALUES (3, 300)")
        self.wait("the task fails", lambda: self.task().get("state") == "FAILED")


class MariaDb(Postgres):
    is_mysql = True


class PostgresCauses(SinkTest):
    def stops_and_catches_up(self, obstacle, change, cause, remedy):
        self.source(TABLE.format("e"))
        self.replicate(ISOLATING, FOLLOWED)
        self.settle()
        self.target(obstacle)
        self.source(change)
        self.wait("the warning has the cause", lambda: cause in (self.fact("warnings") or ""))
        self.settle()

        self.target(remedy)
        self.shows("SELECT n FROM e", *self.source("SELECT n FROM e").splitlines())
        self.has_no_warning()

    def test_a_value_that_waits_for_a_view(self):
        change = "ALTER TABLE e ALTER n TYPE int; UPDATE e SET n = 40000"
        self.stops_and_catches_up("CREATE VIEW report AS TABLE e", change, "but VIEW report", "DROP VIEW report")

    def test_a_dropped_column_that_a_view_uses(self):
        change = "ALTER TABLE e ADD m int; UPDATE e SET m = 5; ALTER TABLE e DROP n; ALTER TABLE e RENAME m TO n"
        self.stops_and_catches_up("CREATE VIEW report AS TABLE e", change, "VIEW report", "DROP VIEW report")

    def test_an_emptied_table_gets_its_schema_change_after_a_kill(self):
        self.source(TABLE.format("e"))
        self.replicate(ISOLATING, FOLLOWED)
        self.settle()
        self.target("CREATE VIEW report AS TABLE e")
        self.source("ALTER TABLE e DROP n")
        self.wait("the warning has the cause", lambda: "VIEW report" in (self.fact("warnings") or ""))
        self.source("TRUNCATE e")
        self.settle()

        self.server.kill()
        self.server.start()
        self.settle()
        self.wait("the cause is found again", lambda: "VIEW report" in (self.fact("warnings") or ""))

        self.target("DROP VIEW report")
        self.shows("SELECT count(*) FROM e", "0")
        columns = "SELECT attname FROM pg_attribute WHERE attrelid = 'e'::regclass AND attnum > 0 AND NOT attisdropped"
        self.shows(columns, "id")
        self.has_no_warning()

    def test_a_revoked_privilege(self):
        change = "INSERT INTO e VALUES (3, 3)"
        self.stops_and_catches_up("REVOKE ALL ON e FROM sink", change, "permission denied", "GRANT ALL ON e TO sink")


class Pipelines(ShopTest):
    def says(self, text):
        def status():
            return self.server.run(["status"]).stdout

        wait_until(f"the status has {text!r}", lambda: text in status(), 60, 0.2, status)

    def test_a_new_pipeline_is_degraded_until_its_table_has_caught_up(self):
        self.serve()
        self.write({"copy": self.login("copy")})
        self.apply("--yes")
        self.highwater("pipeline", "verify", "--recheck=0s")
        self.export_has_empty_plan()

        self.sql("ALTER TABLE orders ADD CONSTRAINT own CHECK (note <> 'bad')", "copy")
        self.sql("INSERT INTO orders VALUES (2, 'bad')")
        self.sql("UPDATE salaries SET amount = 'raised'")
        self.expect("salaries", "1|raised")
        self.says('violates check constraint "own"')
        self.says("state  degraded")

        self.sql("ALTER TABLE orders DROP CONSTRAINT own", "copy")
        self.highwater("connector", "restart", "shop-copy")
        self.expect("orders", "1|old order\n2|bad")
        self.says("running ")

    def stop_orders(self):
        self.serve()
        self.write({"copy": self.login("copy")})
        self.apply("--yes")
        self.highwater("pipeline", "verify", "--recheck=0s")
        self.sql("ALTER TABLE orders ADD CONSTRAINT own CHECK (id <> 2)", "copy")
        self.sql("INSERT INTO orders VALUES (2, 'rejected')")
        self.says('violates check constraint "own"')

    def test_verify_and_repair_name_the_stop_of_a_rejected_drop(self):
        self.serve()
        self.write({"copy": self.login("copy")})
        self.apply("--yes")
        self.highwater("pipeline", "verify", "--recheck=0s")
        self.sql("CREATE VIEW report AS TABLE orders", "copy")
        self.sql("ALTER TABLE orders DROP note; INSERT INTO orders VALUES (2)")
        self.sql("UPDATE salaries SET amount = 'raised'")
        self.expect("salaries", "1|raised")
        self.says("its changes wait in the trail")

        for command in (["verify"], ["repair", "--yes"]):
            result = self.server.run(["pipeline", *command, "shop", "--recheck=0s"])
            self.assertEqual(result.returncode, 1, result.stderr)
            self.assertIn("VIEW report", result.stderr)
            self.assertNotIn("pipeline repair", result.stderr)

        self.sql("DROP VIEW report", "copy")
        self.expect("orders", "1\n2")
        self.says("running ")

    def test_excluding_a_stopped_table_ends_its_warning_until_it_is_selected_again(self):
        self.stop_orders()
        self.write({"copy": self.login("copy") | {"exclude_tables": ["orders"]}})
        self.apply("--yes")
        self.says("running ")

        self.sql("ALTER TABLE orders DROP CONSTRAINT own", "copy")
        self.write({"copy": self.login("copy")})
        self.apply("--yes")
        self.expect("orders", "1|old order\n2|rejected")
        self.says("running ")

    def test_a_new_mask_is_never_reported_as_applied_to_a_stopped_table(self):
        self.stop_orders()
        self.write({"copy": self.login("copy") | {"mask": {"orders.note": "masked"}}})
        self.server.run(["pipeline", "apply", str(self.file), "--yes"])
        self.says("state  degraded")

        self.sql("ALTER TABLE orders DROP CONSTRAINT own", "copy")
        self.highwater("connector", "restart", "shop-copy")
        self.expect("orders", "1|masked\n2|masked")
        self.says("running ")


class Commands(CutoverTest):
    def test_a_stopped_table_is_neither_caught_up_nor_cut_over(self):
        source, target = Schema.create("postgres"), Schema.create("postgres")
        source.run(f"{TABLE.format('e')}; {TABLE.format('f')}")
        self.replicate(source, target, "--until-caught-up --sink-set table.isolation.enabled=true")
        target.run(CHECK.format("e"))
        source.run("INSERT INTO e VALUES (3, 300)")

        self.assertIn("is stopped by", self.command("replicate", source, target, "--until-caught-up", 1))
        self.assertIn("is stopped by", self.command("cutover", source, target, "", 1))

        target.run("ALTER TABLE e DROP CONSTRAINT small_e")
        wait_until("the table continues", lambda: target.run("SELECT max(n) FROM e") == "300", every=0.2)
        self.command("cutover", source, target)

    def test_the_audit_skips_a_stopped_table(self):
        source, target = Schema.create("postgres"), Schema.create("postgres")
        source.run(f"{TABLE.format('e')}; {TABLE.format('f')}")
        settings = ["table.isolation.enabled=true", "audit.enabled=true", "audit.interval.ms=1000"]
        settings.append("audit.busy.percent=100")
        self.replicate(source, target, " --sink-set ".join(["--until-caught-up", *settings]))
        sink = f"{source.name}-sink"
        target.run(CHECK.format("e"))
        source.run("INSERT INTO e VALUES (3, 300)")

        def audit():
            return self.server.rest("GET", f"/highwater/v1/connectors/{sink}/overview").get("audit") or {}

        wait_until("the audit skips the table", lambda: "has stopped it" in str(audit()), details=audit)
        self.assertEqual(audit()["different"], 0)

        target.run("ALTER TABLE e DROP CONSTRAINT small_e")
        wait_until("both tables match", lambda: audit().get("matched") == 2, details=audit)
