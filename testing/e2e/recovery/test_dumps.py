"""A source is restored from a dump: the copy keeps its newer rows until `pipeline recover` has consent."""

# suite: part=dumps full
# suite: part=dumps-mysql only=.Mysql. mysql=8.4 repeat full

import subprocess
from pathlib import Path

from testing.e2e.recovery.pipeline_case import PipelineCase
from testing.support.mysql import CAPTURE, CAPTURE_PASSWORD, DUMP_SETTINGS, Database
from testing.support.postgres_source import Cluster
from testing.support.waiting import wait_until

ROWS = "SELECT id, n FROM orders ORDER BY id"
CREATE = "CREATE TABLE orders (id int PRIMARY KEY, n int)"
FILL = "INSERT INTO orders VALUES (1, 1), (2, 2)"
RECOVER = "highwater pipeline recover shop"


class DumpCase(PipelineCase):
    """A subclass provides `source`, `copy` and `urls`."""

    def write(self, sql):
        return self.source.run(sql, "shop")

    def replicate(self, flags=""):
        self.run_command(f"highwater replicate {self.urls} --until-caught-up {flags}")

    def flows(self, key):
        self.write(f"INSERT INTO orders (id, n) VALUES ({key}, 0)")
        self.replicate()
        self.assertEqual(self.copy.run(ROWS, "copy"), self.write(ROWS))

    def stop(self):
        self.run_command("highwater connector stop shop")

    def resume(self):
        self.server.rest("PUT", "/connectors/shop/resume")

    def asks(self, code):
        """Expects the row 77, which the dump lacks, to stay in the copy until consent is given."""
        self.shows(code)
        self.assertIn(RECOVER, self.run_command("highwater status; true"))
        self.assertIn("1 extra", self.run_command(RECOVER, exit_code=3))
        self.assertIn("77", self.copy.run(ROWS, "copy"))

    def recovers(self, code):
        self.asks(code)
        self.assertIn("sink: equal", self.run_command(f"{RECOVER} --yes"))
        self.flows(78)


class Postgres(DumpCase):
    def setUp(self):
        self.source = self.copy = Cluster()
        self.addCleanup(self.source.stop)
        self.source.run("CREATE DATABASE shop; CREATE DATABASE copy")
        self.write(f"{CREATE}; {FILL}")
        address = f"postgres://postgres:secret@127.0.0.1:{self.source.port}"
        self.urls = f"{address}/shop {address}/copy --set slot.watch.interval.ms=1000"
        super().setUp()
        self.file = str(self.server.folder / "dump")

    def tool(self, program, *arguments):
        command = [f"{self.source.programs}/{program}", "-h", "127.0.0.1", "-p", self.source.port, "-U", "open"]
        subprocess.run([*command, *arguments], check=True)

    def dump(self, *flags, settings=""):
        self.replicate(settings)
        self.tool("pg_dump", *(flags or ["-Fc"]), "-f", self.file, "shop")
        self.flows(77)

    def restore(self, *flags):
        self.tool("pg_restore", "--clean", "--if-exists", "-d", "shop", *flags, self.file)

    def stop(self):
        super().stop()
        wait_until("the slot is released", lambda: self.write("SELECT active FROM pg_replication_slots") == "f")

    def test_a_dump_with_the_publication(self):
        self.dump()
        self.restore()
        self.recovers("PG_PUBLICATION_MISSING")

    def test_a_dump_without_the_publication(self):
        self.dump("-Fc", "--no-publications")
        self.restore()
        self.recovers("PG_DUMP_RESTORED")

    def test_one_transaction_while_the_connector_is_stopped(self):
        self.write("ALTER TABLE orders ADD serial serial, ADD note text")
        self.dump()
        self.stop()
        self.restore("--single-transaction", "--no-publications")
        self.resume()
        self.recovers("PG_DUMP_RESTORED")

    def test_a_script_for_one_table_under_a_publication_of_all_tables(self):
        self.write("CREATE TABLE people (id int PRIMARY KEY); INSERT INTO people VALUES (1)")
        self.dump("--clean", "-t", "orders", settings="--set publication.autocreate.mode=all_tables")
        self.write(Path(self.file).read_text())
        self.recovers("PG_DUMP_RESTORED")

    def test_one_table_without_its_key(self):
        self.dump()
        self.restore("-t", "orders")
        self.shows("PG_DUMP_RESTORED")
        self.write("ALTER TABLE orders ADD PRIMARY KEY (id)")
        self.recovers("PG_DUMP_RESTORED")

    def test_partitions(self):
        self.write(f"DROP TABLE orders; {CREATE} PARTITION BY RANGE (id)")
        self.write(f"CREATE TABLE low PARTITION OF orders FOR VALUES FROM (0) TO (100); {FILL}")
        self.dump("--no-publications")
        self.write(f"BEGIN; DROP TABLE orders;\n{Path(self.file).read_text()}\nCOMMIT")
        self.shows("PG_DUMP_RESTORED")
        self.run_command(f"{RECOVER} --yes")
        self.flows(78)

    def test_a_dropped_schema_stops_before_the_dump_is_loaded(self):
        self.dump("--no-publications")
        self.write("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        self.shows("PG_DUMP_RESTORED")
        self.write(Path(self.file).read_text())
        self.recovers("PG_DUMP_RESTORED")

    def test_a_dropped_database(self):
        self.dump()
        self.stop()
        self.source.run("DROP DATABASE shop WITH (FORCE)")
        self.resume()
        self.shows("PG_CONFIG")
        self.tool("pg_restore", "--create", "-d", "postgres", self.file)
        self.recovers("PG_CONFIG")

    def test_another_server_at_the_same_address(self):
        self.dump()
        self.stop()
        self.source.control("pause", "upgrade", "resume")
        self.restore()
        self.resume()
        self.recovers("PG_OTHER_SERVER")

    def test_a_publication_that_nobody_may_create_is_no_incident(self):
        self.write("CREATE PUBLICATION highwater_shop FOR TABLE orders")
        self.replicate("--set publication.autocreate.mode=disabled")
        self.write("DROP PUBLICATION highwater_shop")
        self.shows(RECOVER)
        printed = self.run_command(f"{RECOVER} --yes", exit_code=1)
        self.assertIn("CREATE PUBLICATION", printed)
        self.assertNotIn(RECOVER, self.status())
        self.write("CREATE PUBLICATION highwater_shop FOR TABLE orders")
        self.run_command("highwater connector restart shop")
        self.flows(78)

    def test_migrations_and_a_policy_need_no_command(self):
        self.replicate()
        load = f"CREATE TABLE orders (id int NOT NULL, n int); {FILL}; ALTER TABLE orders ADD PRIMARY KEY (id)"
        for migration in [
            f"DROP TABLE orders; {CREATE}; {FILL}",
            f"BEGIN; DROP TABLE orders; {CREATE}; {FILL}; ALTER TABLE orders ALTER n TYPE int USING n + 1; COMMIT",
            "DROP TABLE orders; CREATE TABLE orders AS SELECT 1 id, 1 n; ALTER TABLE orders ADD PRIMARY KEY (id)",
            f"{load.replace('orders', 'next')}; BEGIN; DROP TABLE orders; ALTER TABLE next RENAME TO orders; COMMIT",
            f"TRUNCATE orders; {FILL}",
        ]:
            with self.subTest(migration):
                self.write(migration)
                self.flows(77)
        self.stop()
        self.write("""CREATE TABLE next (LIKE orders); INSERT INTO next TABLE orders; DROP TABLE orders;
            ALTER TABLE next RENAME TO orders; ALTER TABLE orders ADD PRIMARY KEY (id)""")
        self.resume()
        self.flows(78)
        keyless = "ALTER TABLE orders DROP CONSTRAINT orders_pkey, REPLICA IDENTITY FULL"
        self.write(f"BEGIN; DROP TABLE orders; {CREATE}; {FILL}; {keyless}; COMMIT")
        self.flows(77)
        self.write("ALTER TABLE orders ADD PRIMARY KEY (id)")
        self.flows(78)
        self.run_command("highwater connector patch shop recovery.policy=always")
        self.write(f"DROP TABLE orders; {load}")
        self.flows(77)


class Mysql(DumpCase):
    def setUp(self):
        self.source = self.copy = Database()
        self.addCleanup(self.source.stop)
        self.source.start()
        self.source.run("CREATE DATABASE shop; CREATE DATABASE copy")
        self.write(f"{CREATE}; {FILL}")
        address = f"127.0.0.1:{self.source.port}"
        self.urls = f"mysql://{CAPTURE}:{CAPTURE_PASSWORD}@{address}/shop mysql://root@{address}/copy"
        super().setUp()
        self.replicate()

    def dump(self):
        """Returns the output of mysqldump, or its essential statements if the server's packages lack it."""
        program = Path(self.source.client).with_name("mysqldump")
        if self.source.is_mariadb or not program.exists():
            return f"{DUMP_SETTINGS} DROP TABLE IF EXISTS orders; {CREATE}; {FILL}"
        options = ["--no-defaults", "-uroot", f"--socket={self.source.folder}/socket", "--set-gtid-purged=OFF"]
        return subprocess.check_output([program, *options, "shop"], text=True)

    def test_a_logged_dump(self):
        dump = self.dump()
        self.flows(77)
        self.write(dump)
        self.recovers("MYSQL_DUMP_RESTORED")

    def test_a_dropped_database_while_the_connector_is_stopped(self):
        dump = self.dump()
        self.stop()
        # This row is still delivered.
        self.write("INSERT INTO orders VALUES (77, 0); DROP DATABASE shop; CREATE DATABASE shop")
        self.write(dump)
        self.resume()
        wait_until("the row arrives", lambda: "77" in self.copy.run(ROWS, "copy"), details=self.status)
        self.recovers("MYSQL_DUMP_RESTORED")

    def test_migrations_and_a_policy_need_no_command(self):
        dump = self.dump()
        for migration in [
            f"SET foreign_key_checks = 0, sql_mode = 'NO_AUTO_VALUE_ON_ZERO'; DROP TABLE orders; {CREATE}; {FILL}",
            """CREATE TABLE _orders_gho LIKE orders; RENAME TABLE orders TO _orders_del, _orders_gho TO orders;
                DROP TABLE _orders_del""",
            f"{DUMP_SETTINGS} TRUNCATE orders; {FILL}",
        ]:
            with self.subTest(migration):
                self.write(migration)
                self.flows(77)
        self.run_command("highwater connector patch shop recovery.policy=always")
        self.write(dump)
        self.flows(77)
