"""Checks that a second read removes a copy's rows only with consent, or if nothing speaks against it."""

# suite: part=recovery/kept-rows full

from testing.e2e.pipelines.shop import ShopTest
from testing.e2e.verify.audited import await_audit
from testing.support.health import assert_views_agree
from testing.support.mysql import Database
from testing.support.waiting import wait_until

SINK = "shop-copy"
REPAIR = "pipeline", "repair", "shop", "--recheck", "0s"
QUICK_AUDIT = {"audit.busy.percent": "100", "audit.interval.ms": "1000"}


class Case(ShopTest):
    """The source has 300 orders. A subclass provides `destination`."""

    def setUp(self):
        super().setUp()
        self.sql("INSERT INTO orders SELECT g, 'order' FROM generate_series(2, 300) g")
        self.serve()

    def start(self, tables=("orders",), **settings):
        self.write({"copy": self.destination()}, tables=list(tables), settings=settings)
        self.apply()
        self.verify()

    def verify(self, code=0):
        return self.highwater("pipeline", "verify", "shop", "--recheck", "0s", code=code)

    def fact(self, name, sink=SINK):
        tasks = self.server.rest("GET", f"/connectors/{sink}/status")["tasks"]
        return "".join(task.get("highwater", {}).get("facts", {}).get(name, "") for task in tasks)

    def await_fact(self, name, value, sink=SINK):
        def details():
            return self.highwater("connector", "show", sink)

        wait_until(f"{name} is {value}", lambda: self.fact(name, sink) == value, every=0.2, details=details)

    def outage(self, statements):
        """Runs statements whose changes are lost with the slot."""
        self.highwater("connector", "stop", "shop")
        wait_until("the slot is released", lambda: self.sql("SELECT active FROM pg_replication_slots") == "f")
        self.sql(statements)
        self.sql("ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf()")
        self.sql("UPDATE salaries SET amount = amount; SELECT pg_switch_wal(); CHECKPOINT;" * 5)
        self.sql("ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()")
        self.server.rest("PUT", "/connectors/shop/resume")

    def migrate(self):
        self.sql("ALTER TABLE orders ALTER note TYPE varchar(20) USING upper(note)")

    def assert_repair_asks(self, extra):
        assert_views_agree([self.server], "shop", "degraded")
        self.assertIn("highwater pipeline repair shop", self.fact("warnings"))
        self.assertIn(f"{extra} extra", self.highwater(*REPAIR, code=3))
        self.highwater(*REPAIR, "--yes")
        self.await_fact("rows_kept", "")
        self.await_fact("rows_deleted_by_snapshots", str(extra))
        self.assertIn(f"{extra} removed", self.highwater("connector", "show", SINK))


class GapTests:
    def test_an_automatic_recovery_keeps_a_large_part_until_a_repair(self):
        self.start()
        self.outage("DELETE FROM orders WHERE id > 150")
        self.await_fact("rows_kept", "150")

        self.server.kill()
        self.serve()
        self.sql("INSERT INTO orders VALUES (999, 'new'); DELETE FROM orders WHERE id = 1")
        self.assertNotIn("missing", self.verify(code=1))
        self.await_fact("rows_kept", "150")
        self.assert_repair_asks(150)

    def test_an_automatic_recovery_removes_a_small_part(self):
        self.start()
        self.outage("DELETE FROM orders WHERE id > 200")
        self.await_fact("rows_deleted_by_snapshots", "100")
        self.verify()

    def test_the_policy_always_is_consent(self):
        self.start(**{"recovery.policy": "always"})
        self.outage("DELETE FROM orders WHERE id > 10")
        self.await_fact("rows_deleted_by_snapshots", "290")

    def test_the_command_recover_is_consent(self):
        self.start(**{"recovery.policy": "manual"})
        self.outage("DELETE FROM orders WHERE id > 10")
        wait_until("the source fails", lambda: "PG_SLOT_LOST" in self.server.run(["status"]).stdout)
        self.highwater("pipeline", "recover", "shop", "--yes")
        self.await_fact("rows_deleted_by_snapshots", "290")

    def test_a_migration_keeps_the_kept_rows_and_a_snapshot_removes_them(self):
        self.start()
        self.outage("DELETE FROM orders WHERE id > 150")
        self.await_fact("rows_kept", "150")

        self.migrate()
        differences = self.verify(code=1)
        self.assertIn("150 extra", differences)
        self.assertNotRegex(differences, r"\d different")

        self.highwater("snapshot", "shop", "orders", "--wait")
        self.verify()
        self.await_fact("rows_kept", "")

    def test_a_table_without_a_key_gets_no_row_twice(self):
        self.sql("CREATE TABLE visits (n int); ALTER TABLE visits REPLICA IDENTITY FULL")
        self.sql("INSERT INTO visits SELECT generate_series(1, 300)")
        self.start(tables=["visits"])
        self.outage("DELETE FROM visits WHERE n > 150")
        self.await_fact("tables_with_kept_rows", self.visits)

        self.sql("INSERT INTO visits VALUES (999)")
        differences = self.verify(code=1)
        self.assertIn("150 extra", differences)
        self.assertNotIn("missing", differences)
        self.highwater(*REPAIR, "--yes")
        self.await_fact("rows_kept", "")


class Postgres(GapTests, Case):
    visits = "public.visits"

    def destination(self):
        return self.login("copy") | {"settings": QUICK_AUDIT}

    def test_rows_that_the_audit_has_reported_outlast_a_recovery(self):
        self.start()
        self.sql("INSERT INTO orders VALUES (901, 'only here')", "copy")
        await_audit(self.server, SINK, different=1)
        self.outage("INSERT INTO orders VALUES (301, 'in the gap')")
        self.await_fact("rows_kept", "1")
        self.assertEqual(self.sql("SELECT count(*) FROM orders WHERE id > 300", "copy"), "2")
        self.assert_repair_asks(1)

    def test_a_table_without_a_key_stays_incomplete_when_its_kept_rows_are_accepted(self):
        self.sql("CREATE TABLE visits (n int); ALTER TABLE visits REPLICA IDENTITY FULL")
        self.sql("INSERT INTO visits SELECT generate_series(1, 300)")
        self.start(tables=["visits"])
        self.outage("INSERT INTO visits VALUES (999)")
        self.await_fact("rows_kept", "300")

        self.server.rest("PATCH", f"/connectors/{SINK}/config", {"snapshot.delete.enabled": "false"})
        wait_until("the gap is reported", lambda: "could not be applied completely" in self.fact("warnings"))
        self.assertEqual(self.fact("rows_kept"), "")

    def test_a_refill_after_expired_records_does_not_reuse_an_old_consent(self):
        self.start(**{"trail.retention.policy": "time"})
        self.highwater("connector", "stop", SINK)
        self.sql("DELETE FROM orders WHERE id > 150")
        self.highwater("snapshot", "shop", "orders", "--wait")
        self.highwater("topic", "set", "shop", "retention.ms=1")
        wait_until("retention deletes it", lambda: "order" not in self.highwater("topic", "read", "shop"))
        self.highwater("topic", "set", "shop", "retention.ms=-1")
        self.server.rest("PUT", f"/connectors/{SINK}/resume")
        self.await_fact("rows_kept", "150")

    def serve(self, settings=""):
        super().serve("log.retention_interval_ms = 200")


class MariaDb(GapTests, Case):
    visits = "visits"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.target = Database()
        cls.addClassCleanup(cls.target.stop)
        cls.target.start()
        cls.target.run("CREATE USER copier IDENTIFIED BY 'pipeline-s3cret'; GRANT ALL ON *.* TO copier")

    def destination(self):
        self.target.run("DROP DATABASE IF EXISTS copy; CREATE DATABASE copy")
        return {"url": f"mysql://copier@127.0.0.1:{self.target.port}/copy", "password": "${env:SHOP_PASSWORD}"}


class Lake(GapTests, Case):
    visits = "public.visits"

    def destination(self):
        return {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": "100"}}


class Unaudited(Case):
    def destination(self):
        return self.login("copy") | {"settings": {"audit.enabled": "false"}}

    def test_rows_that_verify_has_reported_outlast_a_migration_and_a_commands_own_snapshot(self):
        self.start()
        self.sql("INSERT INTO orders VALUES (901, 'only here')", "copy")
        self.verify(code=1)
        self.migrate()
        self.await_fact("rows_kept", "1")

        request = {"tables": ["orders"]}
        self.server.rest("POST", "/highwater/v1/connectors/shop/snapshots?automatic=gap", request)
        self.assertIn("1 extra", self.verify(code=1))
        self.assert_repair_asks(1)


class Successor(Case):
    def destination(self):
        return self.login("copy")

    def test_a_deleted_sink_of_the_same_source_is_no_other_writer(self):
        self.start()
        settings = self.server.rest("GET", f"/connectors/{SINK}/config")
        settings = {key: value for key, value in settings.items() if key.startswith(("conn", "topics"))}
        self.highwater("connector", "delete", SINK)
        self.server.rest("PUT", "/connectors/next/config", settings)
        self.sql("INSERT INTO orders VALUES (999, 'new')")
        wait_until("changes arrive", lambda: self.sql("SELECT 1 FROM orders WHERE id = 999", "copy"))

        self.sql("INSERT INTO orders VALUES (901, 'only here')", "copy")
        self.highwater("snapshot", "shop", "orders", "--wait")
        self.await_fact("rows_deleted_by_snapshots", "1", "next")

        # This is what a sink of another installation does when it commits.
        self.sql(f"UPDATE highwater_offsets SET commits = commits + 1 WHERE connector = '{SINK}'", "copy")
        self.sql("TRUNCATE orders")
        self.await_fact("rows_kept", "301", "next")


class Merged(Case):
    """The pipeline `west` merges the orders of another database into the same table."""

    def destination(self):
        return self.login("copy")

    def setUp(self):
        super().setUp()
        self.start()
        self.sql("CREATE TABLE orders (id int PRIMARY KEY, note text)", "other")
        source = self.server.rest("GET", "/connectors/shop/config")
        source = {key: value for key, value in source.items() if key.startswith(("database.", "connector."))}
        source |= {"database.dbname": "other", "database.password": "${env:SHOP_PASSWORD}", "topic.prefix": "west"}
        sink = self.server.rest("GET", f"/connectors/{SINK}/config")
        sink = {key: value for key, value in sink.items() if key.startswith(("connection.", "connector."))}
        sink |= {"topics": "west", "truncate.enabled": "false", "snapshot.delete.enabled": "false"}
        self.server.rest("PUT", "/connectors/west/config", source | {"slot.name": "west", "publication.name": "west"})
        self.sql("INSERT INTO orders SELECT g, 'west' FROM generate_series(1001, 1050) g", "other")
        wait_until("west has a trail", lambda: "1050" in self.server.run(["topic", "read", "west"]).stdout)
        self.server.rest("PUT", "/connectors/west-copy/config", sink | {"collection.name.format": "orders"})
        wait_until("its rows arrive", lambda: self.west_rows() == "50", details=lambda: self.highwater("status"))

    def west_rows(self):
        return self.sql("SELECT count(*) FROM orders WHERE id > 1000", "copy")

    def test_a_migration_and_a_snapshot_keep_the_other_pipelines_rows(self):
        self.migrate()
        self.await_fact("rows_kept", "50")
        self.assertIn("connector west-copy writes the table too", self.fact("warnings"))

        self.highwater("snapshot", "shop", "orders", "--wait")
        self.sql("INSERT INTO orders VALUES (999, 'new')")
        wait_until("changes arrive", lambda: self.sql("SELECT 1 FROM orders WHERE id = 999", "copy"))
        self.assertEqual(self.west_rows(), "50")

        merging = {"truncate.enabled": "false", "snapshot.delete.enabled": "false"}
        self.server.rest("PATCH", f"/connectors/{SINK}/config", merging)
        self.await_fact("copies_incomplete", "")

    def test_a_truncate_and_a_drop_keep_the_other_pipelines_rows(self):
        self.sql("TRUNCATE orders")
        self.await_fact("rows_kept", "350")
        self.sql("INSERT INTO orders VALUES (999, 'new')")
        wait_until("changes arrive", lambda: self.sql("SELECT 1 FROM orders WHERE id = 999", "copy"))
        self.sql("DROP TABLE orders")
        self.await_fact("rows_kept", "351")
        self.assertEqual(self.west_rows(), "50")

    def test_the_printed_statement_forgets_a_pipeline_that_is_gone(self):
        self.migrate()
        self.await_fact("rows_kept", "50")
        self.server.rest("DELETE", "/connectors/west-copy")
        self.sql(self.fact("warnings").split("run ")[1].split(" in the target")[0], "copy")
        self.assert_repair_asks(50)
        self.assertEqual(self.west_rows(), "0")
