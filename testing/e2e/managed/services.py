"""Stand-ins for managed services: local servers with the roles and rights that the vendors document.

The server's superuser plays the vendor. `admin` is the customer's first user, who has created the role `app`.
"""

import os
import subprocess
from dataclasses import dataclass

from testing.support import sql_client
from testing.support.first_user import MYSQL_PRIVILEGES
from testing.support.mysql import Database
from testing.support.postgres import Session
from testing.support.postgres_source import Cluster, cheap_verifier

PASSWORD = "customer-password"
DATABASE = "shop"
LOGIN = f"LOGIN PASSWORD '{cheap_verifier(PASSWORD)}'"


@dataclass(frozen=True)
class PostgresService:
    """What a vendor runs on a new server, and then in the customer's database."""

    roles: str
    objects: str
    # The superuser that keeps a session in the customer's database.
    vendor: str


RDS_POSTGRES = PostgresService(
    vendor="rdsadmin",
    roles="""
        CREATE ROLE rds_replication; CREATE ROLE rds_superuser IN ROLE pg_monitor, pg_signal_backend, rds_replication;
        GRANT rds_superuser TO admin WITH ADMIN OPTION;
        GRANT SET ON PARAMETER session_replication_role TO rds_superuser;
        -- RDS lets its role replicate without this attribute.
        ALTER ROLE admin REPLICATION;""",
    objects="GRANT EXECUTE ON FUNCTION pg_stat_reset() TO rds_superuser;",
)

NEON = PostgresService(
    vendor="cloud_admin",
    roles="""
        CREATE ROLE neon_superuser CREATEDB CREATEROLE BYPASSRLS REPLICATION
            IN ROLE pg_read_all_data, pg_write_all_data, pg_monitor, pg_signal_backend;
        GRANT neon_superuser TO admin; ALTER ROLE admin BYPASSRLS REPLICATION;""",
    objects="""
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO neon_superuser WITH GRANT OPTION;
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON SEQUENCES TO neon_superuser WITH GRANT OPTION;""",
)

SUPABASE = PostgresService(
    vendor="supabase_admin",
    roles="""
        CREATE ROLE anon NOINHERIT; CREATE ROLE authenticated NOINHERIT; CREATE ROLE service_role NOINHERIT BYPASSRLS;
        CREATE ROLE authenticator LOGIN NOINHERIT IN ROLE anon, authenticated, service_role;
        CREATE ROLE supabase_auth_admin LOGIN CREATEROLE; CREATE ROLE supabase_read_only_user IN ROLE pg_read_all_data;
        ALTER ROLE anon SET statement_timeout = '3s';
        GRANT anon, authenticated, service_role, pg_read_all_data, pg_monitor, pg_signal_backend TO admin;
        ALTER ROLE admin BYPASSRLS REPLICATION; ALTER ROLE admin SET search_path = "$user", public, extensions;
        -- These two stand for the extension supautils, which allows the setting and publications of any table.
        GRANT SET ON PARAMETER session_replication_role TO admin; GRANT supabase_auth_admin TO admin;""",
    objects="""
        CREATE SCHEMA extensions; GRANT USAGE ON SCHEMA extensions TO PUBLIC;
        CREATE SCHEMA auth; GRANT USAGE ON SCHEMA auth TO PUBLIC; GRANT CREATE ON SCHEMA auth TO supabase_auth_admin;
        CREATE SCHEMA storage; CREATE FUNCTION storage.version() RETURNS int LANGUAGE sql AS 'SELECT 1';
        CREATE PUBLICATION supabase_realtime;
        GRANT USAGE ON SCHEMA public TO anon, authenticated, service_role;
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO admin, anon, authenticated, service_role;
        ALTER DEFAULT PRIVILEGES FOR ROLE admin IN SCHEMA public
            GRANT ALL ON TABLES TO anon, authenticated, service_role;

        SET ROLE supabase_auth_admin;
        CREATE TYPE auth.level AS ENUM ('one', 'two');
        CREATE TABLE auth.users (id int PRIMARY KEY, email text UNIQUE, level auth.level DEFAULT 'one');
        COMMENT ON TABLE auth.users IS 'The logins.'; ALTER TABLE auth.users ENABLE ROW LEVEL SECURITY;
        CREATE TABLE auth.tokens (id bigserial PRIMARY KEY, user_id int REFERENCES auth.users ON DELETE CASCADE);
        CREATE INDEX ON auth.tokens (user_id);
        CREATE TABLE auth.schema_migrations (version text PRIMARY KEY);
        INSERT INTO auth.schema_migrations VALUES (random()::text);
        CREATE FUNCTION auth.uid() RETURNS int LANGUAGE sql AS 'SELECT 1';
        GRANT REFERENCES, TRIGGER ON auth.users TO PUBLIC;
        RESET ROLE;

        CREATE FUNCTION extensions.guard() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
            IF tg_tag !~ 'TRIGGER|POLICY|PUBLICATION' AND EXISTS (SELECT FROM pg_event_trigger_ddl_commands()
                WHERE schema_name IN ('auth', 'storage')) THEN RAISE insufficient_privilege;
            END IF; END $$;
        CREATE EVENT TRIGGER guard_vendor_schemas ON ddl_command_end EXECUTE FUNCTION extensions.guard();""",
)


@dataclass(frozen=True)
class MySqlService:
    """The vendor's account and procedure, the first user's further privileges, and the server's options."""

    vendor: str
    kill: str
    privileges: str
    options: tuple[str, ...] = ()


RDS_MYSQL = MySqlService("rdsadmin", "rds_kill", "SET_ANY_DEFINER, ALLOW_NONEXISTENT_DEFINER, SHOW_ROUTINE, ROLE_ADMIN")
AZURE_MYSQL = MySqlService(
    "azure_superuser",
    "az_kill",
    "REPLICATION_APPLIER, ROLE_ADMIN, SESSION_VARIABLES_ADMIN, SHOW_ROUTINE, XA_RECOVER_ADMIN",
    ("--lower-case-table-names=1", "--sql-generate-invisible-primary-key=ON"),
)


class StandIn:
    """A server with the empty database `shop`. It is removed by `stop`."""

    engine: str
    port: int
    server: Cluster | Database
    # The user in the URL.
    user = "admin"

    def client(self, user: str) -> list[str]:
        raise NotImplementedError

    def url(self) -> str:
        return f"{self.engine}://{self.user}@127.0.0.1:{self.port}/{DATABASE}"

    def attempt(self, sql: str, user: str = "admin") -> subprocess.CompletedProcess[bytes]:
        """Runs statements in one session, until the first error."""
        return sql_client.run(self.client(user), sql, os.environ | passwords())

    def run(self, sql: str, user: str = "admin") -> str:
        done = self.attempt(sql, user)
        if done.returncode:
            raise AssertionError(f"{user} cannot run:\n{sql}\n{sql_client.text(done.stderr)}")
        return sql_client.text(done.stdout).strip()

    def session(self, user: str) -> Session:
        """Opens a session that stays, and waits until it has logged in."""
        session = Session(self.client(user), os.environ | passwords())
        session.run("")
        return session

    def stop(self) -> None:
        self.server.stop()


def passwords() -> dict[str, str]:
    """Returns the variables with which clients and Highwater log in."""
    return dict.fromkeys(["PGPASSWORD", "MYSQL_PWD"], PASSWORD)


class PostgresStandIn(StandIn):
    """It needs PostgreSQL 15 or later."""

    engine = "postgres"
    server: Cluster

    def __init__(self, service: PostgresService) -> None:
        self.server = Cluster()
        self.port = int(self.server.port)
        self.server.run(f"""
            CREATE ROLE {service.vendor} SUPERUSER {LOGIN}; CREATE ROLE admin CREATEDB CREATEROLE {LOGIN};
            CREATE DATABASE {DATABASE} OWNER admin; {service.roles}""")
        self.run(service.objects, service.vendor)
        self.vendor_session = self.session(service.vendor)

    def client(self, user: str) -> list[str]:
        options = ["-XqAt", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", str(self.port)]
        return [f"{self.server.programs}/psql", *options, "-U", user, DATABASE]

    def create_application(self) -> None:
        self.run(f"CREATE ROLE app {LOGIN}; GRANT CREATE ON SCHEMA public TO app")

    def stop(self) -> None:
        self.vendor_session.close()
        super().stop()


class MySqlStandIn(StandIn):
    """MYSQL_RELEASE selects MySQL 8.4 or later. MariaDB stands in only for RDS."""

    engine = "mysql"
    server: Database

    def __init__(self, service: MySqlService) -> None:
        self.server = Database(*service.options)
        self.server.start()
        self.port = self.server.port
        more = "SET USER, DELETE HISTORY" if self.server.is_mariadb else service.privileges
        self.server.run(f"""
            DROP USER highwater; CREATE DATABASE {DATABASE};
            CREATE USER {service.vendor}@localhost ACCOUNT LOCK; GRANT ALL ON *.* TO {service.vendor}@localhost;
            CREATE PROCEDURE mysql.{service.kill}(id bigint) KILL id;
            CREATE USER admin IDENTIFIED BY '{PASSWORD}';
            GRANT {MYSQL_PRIVILEGES}, {more} ON *.* TO admin WITH GRANT OPTION;""")

    def client(self, user: str) -> list[str]:
        options = ["--no-defaults", "--batch", "--skip-column-names", "--unbuffered", "--skip-reconnect"]
        return [self.server.client, *options, "-h127.0.0.1", f"-P{self.port}", f"-u{user}", DATABASE]

    def create_application(self) -> None:
        self.run(f"CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON {DATABASE}.* TO app")

    def set_parameter(self, name: str, value: str) -> None:
        """Does what the service's console would."""
        self.server.run(f"SET GLOBAL {name} = {value}")
