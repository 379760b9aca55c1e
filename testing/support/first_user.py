"""Highwater's default login in tests. Like the first user of Amazon RDS, it is no superuser."""

from testing.support.mysql import Database
from testing.support.postgres_source import Cluster, cheap_verifier

# What every service gives its first user.
MYSQL_PRIVILEGES = """SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, PROCESS, REFERENCES, INDEX, ALTER,
    SHOW DATABASES, CREATE TEMPORARY TABLES, LOCK TABLES, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT, CREATE VIEW,
    SHOW VIEW, CREATE ROUTINE, ALTER ROUTINE, CREATE USER, EVENT, TRIGGER"""


def in_postgres(cluster: Cluster, user: str, password: str, owner: str = "open") -> None:
    """Creates the user as a member of the role that owns the tables, as the checks advise.

    By default that is the role of `Cluster.run`. A member inherits its objects, but not its SUPERUSER attribute.
    """
    cluster.run(f"""
        CREATE ROLE {user} LOGIN REPLICATION CREATEDB CREATEROLE PASSWORD '{cheap_verifier(password)}'
            IN ROLE {owner}, pg_monitor, pg_signal_backend""")
    if cluster.version >= 15:
        cluster.run(f"GRANT SET ON PARAMETER session_replication_role TO {user}")


def in_mysql(server: Database, user: str, password: str) -> None:
    """Creates the user without SUPER, and sets the service's parameter that lets it create triggers."""
    if server.is_mariadb:
        definers = "SET USER, DELETE HISTORY"
    elif server.version.startswith("8.0"):
        definers = "SET_USER_ID, SHOW_ROUTINE, ROLE_ADMIN"
    else:
        definers = "SET_ANY_DEFINER, ALLOW_NONEXISTENT_DEFINER, SHOW_ROUTINE, ROLE_ADMIN"
    server.run(f"""
        CREATE USER {user} IDENTIFIED BY '{password}';
        GRANT {MYSQL_PRIVILEGES}, {definers} ON *.* TO {user} WITH GRANT OPTION;
        SET GLOBAL log_bin_trust_function_creators = 1""")
