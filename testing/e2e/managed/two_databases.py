"""A move between servers whose roles a test chooses itself. `services.py` has those of the vendors."""

from testing.e2e.managed.server import ServerTest
from testing.e2e.managed.services import LOGIN, PASSWORD
from testing.support.mysql import Database
from testing.support.postgres_source import Cluster
from testing.support.waiting import wait_until

# Fewer privileges than a service's first user has. Without CREATE USER, remedies address a superuser.
MYSQL_PRIVILEGES = """SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, PROCESS, REFERENCES, INDEX, ALTER,
    LOCK TABLES, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT, CREATE VIEW, SHOW VIEW, CREATE ROUTINE,
    ALTER ROUTINE, EVENT, TRIGGER"""


class TwoDatabasesTest(ServerTest):
    """A test sets `source` and `target` to the URLs of the user `admin`, who is no superuser."""

    source = ""
    target = ""

    def postgres(self, roles: str = "") -> Cluster:
        """Starts a server on which the role `app` owns the databases `shop` and `moved`."""
        cluster = Cluster()
        self.addCleanup(cluster.stop)
        cluster.run(f"""CREATE ROLE app {LOGIN};
            CREATE ROLE admin {LOGIN} REPLICATION BYPASSRLS IN ROLE app, pg_monitor;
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

    def replicate(self, flags: str = "--schema full", exit_code: int = 0) -> str:
        return self.shell(f"highwater replicate {self.source} {self.target} --until-caught-up {flags}", exit_code)

    def cut_over(self, flags: str = "", exit_code: int = 0) -> str:
        return self.shell(f"highwater cutover {self.source} {self.target} {flags}", exit_code)

    def wait_for_table(self, cluster: Cluster, database: str, table: str) -> None:
        wait_until(f"{table} exists", lambda: cluster.run(f"SELECT to_regclass('{table}')", database))
