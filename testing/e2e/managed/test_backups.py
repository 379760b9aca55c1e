"""Highwater's tables do not break the backups of a moved database, or of the old one."""

# suite: skip=test_mysqldump full
# suite: only=test_mysqldump part=managed/backups-mysql mysql=8.4 full

from pathlib import Path

from testing.e2e.managed.services import LOGIN, PASSWORD
from testing.e2e.managed.two_databases import TwoDatabasesTest


class Backups(TwoDatabasesTest):
    def test_pg_dump_works_in_both_databases(self) -> None:
        cluster = self.postgres(f"""CREATE ROLE backup {LOGIN}; CREATE ROLE reader;
            ALTER DATABASE moved OWNER TO admin; GRANT SET ON PARAMETER session_replication_role TO admin""")
        cluster.run(
            """SET ROLE app; CREATE TABLE sale (id int PRIMARY KEY); CREATE TABLE item (id int PRIMARY KEY);
            INSERT INTO sale VALUES (1); GRANT SELECT ON sale, item TO backup; GRANT SELECT ON sale TO reader""",
            "shop",
        )
        cluster.run("GRANT CREATE ON SCHEMA public TO app", "moved")
        cluster.run("GRANT CREATE ON SCHEMA public TO app", "shop")
        self.replicate()
        cluster.run("ALTER DATABASE shop SET default_transaction_read_only = on")
        self.cut_over("--reverse")
        self.wait_for_table(cluster, "shop", "highwater_snapshot_keys")

        for database in ("shop", "moved"):
            for user in ("app", "backup"):
                url = f"postgres://{user}@127.0.0.1:{cluster.port}/{database}"
                self.assertIn("COPY public.highwater_tables", self.shell(f"{cluster.programs}/pg_dump {url}"))
            others = """SELECT has_table_privilege('reader', 'highwater_tables', 'SELECT')
                OR has_table_privilege('backup', 'highwater_tables', 'UPDATE')"""
            self.assertEqual(cluster.run(others, database), "f")

    def test_mysqldump_works_in_both_databases(self) -> None:
        old, self.source = self.mysql()
        new, self.target = self.mysql()
        program = Path(old.client).with_name("mysqldump")
        old.run("CREATE TABLE sale (id int PRIMARY KEY); INSERT INTO sale VALUES (1)", "shop")
        for server in (old, new):
            server.run(f"CREATE USER owner IDENTIFIED BY '{PASSWORD}', clerk IDENTIFIED BY '{PASSWORD}'")
        old.run("GRANT SELECT, LOCK TABLES ON shop.* TO owner, clerk; REVOKE SELECT ON shop.* FROM clerk")
        old.run("GRANT SELECT ON shop.sale TO clerk")
        self.replicate()
        old.run(f"GRANT {'READ_ONLY ADMIN' if old.is_mariadb else 'CONNECTION_ADMIN'} ON *.* TO admin")
        old.run("SET GLOBAL read_only = ON")
        self.cut_over("--reverse")

        flags = "--no-defaults --no-tablespaces" + ("" if old.is_mariadb else " --set-gtid-purged=OFF")
        for server in (old, new):
            for user in ("owner", "clerk"):
                dump = self.shell(f"{program} {flags} -h127.0.0.1 -P{server.port} -u{user} shop")
                self.assertIn("INSERT INTO `sale`", dump)
