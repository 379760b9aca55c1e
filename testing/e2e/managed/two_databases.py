"""The base of the tests about privileges and rehearsals: a Highwater server, and a move of the database `shop`."""

import tempfile
import unittest
from pathlib import Path

from testing.e2e.verify.engines import binary
from testing.support.mysql import Database
from testing.support.postgres_source import Cluster, cheap_verifier
from testing.support.server import Server
from testing.support.waiting import wait_until

PASSWORD = "s3cret-of-admin"

# The privileges of Amazon RDS's master user that a move uses.
MYSQL_PRIVILEGES = """SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, PROCESS, REFERENCES, INDEX, ALTER,
    LOCK TABLES, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT, CREATE VIEW, SHOW VIEW, CREATE ROUTINE,
    ALTER ROUTINE, EVENT, TRIGGER"""


class TwoDatabasesTest(unittest.TestCase):
    """A test sets `source` and `target` to the URLs of the user `admin`, who is no superuser."""

    source = ""
    target = ""

    def setUp(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hw-privileges.")))
        self.server = Server(binary(), folder)
        self.addCleanup(self.server.stop)
        self.server.configure("worker.offset_flush_interval_ms = 100")
        self.server.start()

    def postgres(self, roles: str = "") -> Cluster:
        """Starts a server on which the role `app` owns the databases `shop` and `moved`."""
        cluster = Cluster()
        self.addCleanup(cluster.stop)
        login = f"LOGIN PASSWORD '{cheap_verifier(PASSWORD)}'"
        cluster.run(f"""CREATE ROLE app {login}; CREATE ROLE admin {login} REPLICATION BYPASSRLS IN ROLE app, pg_monitor;
            CREATE DATABASE shop OWNER app; CREATE DATABASE moved OWNER app; {roles}""")
        self.source, self.target = (f"postgres://admin@127.0.0.1:{cluster.port}/{name}" for name in ("shop", "moved"))
        return cluster

    def mysql(self, *options: str) -> tuple[Database, str]:
        """Starts a server with the database `shop`, and returns it with its URL."""
        server = Database(*options)
        self.addCleanup(server.stop)
        server.start()
        server.run(f"""CREATE DATABASE shop; CREATE USER admin IDENTIFIED BY '{PASSWORD}';
            GRANT {MYSQL_PRIVILEGES} ON *.* TO admin WITH GRANT OPTION""")
        return server, f"mysql://admin@127.0.0.1:{server.port}/shop"

    def shell(self, command: str, exit_code: int = 0) -> str:
        passwords = dict.fromkeys(["PGPASSWORD", "MYSQL_PWD"], PASSWORD)
        done = self.server.run(command, env=self.server.environment() | passwords)
        printed = done.stderr + done.stdout
        self.assertEqual(done.returncode, exit_code, f"{command}\n{printed}")
        return printed

    def replicate(self, flags: str = "--schema full", exit_code: int = 0) -> str:
        return self.shell(f"highwater replicate {self.source} {self.target} --until-caught-up {flags}", exit_code)

    def cut_over(self, flags: str = "", exit_code: int = 0) -> str:
        return self.shell(f"highwater cutover {self.source} {self.target} {flags}", exit_code)

    def wait_for_table(self, cluster: Cluster, database: str, table: str) -> None:
        wait_until(f"{table} exists", lambda: cluster.run(f"SELECT to_regclass('{table}')", database))
