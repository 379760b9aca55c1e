"""A PostgreSQL source on a throw-away server from servers/postgres.sh."""

import hashlib
import hmac
import os
import subprocess
from base64 import b64encode
from pathlib import Path
from typing import ClassVar

from testing.support import sql_client
from testing.support.paths import POSTGRES_SCRIPT
from testing.support.pipeline_test import PipelineTest, Settings


def cheap_verifier(password: str) -> str:
    """Returns a SCRAM verifier (RFC 5803) with one iteration. The default of 4,096 is most of a login's CPU time."""
    salt = b"highwater-tests"
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, 1)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    server_key = hmac.digest(salted, b"Server Key", "sha256")
    return (b"SCRAM-SHA-256$1:%s$%s:%s" % (b64encode(salt), b64encode(stored_key), b64encode(server_key))).decode()


class Cluster:
    """One server. It is removed by `stop`, or when this process ends."""

    def __init__(self) -> None:
        self.child = subprocess.Popen(
            [POSTGRES_SCRIPT, "hold"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        assert self.child.stdout
        self.port, folder, self.programs = self.child.stdout.readline().split()
        self.folder = Path(folder)
        self.version = int(self.run("SHOW server_version_num")) // 10_000

    def run(self, sql: str, database: str = "postgres") -> str:
        """Runs statements as the superuser, each in its own transaction."""
        command = [f"{self.programs}/psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", self.port]
        environment = os.environ | {"PGUSER": "open", "PGDATABASE": database}
        done = sql_client.run(command, sql, environment)
        if done.returncode:
            raise RuntimeError(f"{sql}: {sql_client.text(done.stderr)}")
        return sql_client.text(done.stdout).strip()

    def control(self, *verbs: str) -> None:
        """Runs commands of postgres.sh, such as pause and resume."""
        for verb in verbs:
            subprocess.run([POSTGRES_SCRIPT, verb, self.folder, self.port], check=True)

    def put(self, name: str, text: str) -> None:
        """Writes a file of the data folder."""
        subprocess.run([POSTGRES_SCRIPT, "put", self.folder, name], input=text, text=True, check=True)

    def stop(self) -> None:
        self.child.communicate()


class PostgresTest(PipelineTest):
    """Each test has a database with table `t`, and a role that owns both. They and the slot have the test's name."""

    cluster: ClassVar[Cluster]

    def setUp(self) -> None:
        super().setUp()
        self.rows = 1
        self.prepare()

    def prepare(self) -> None:
        self.cluster.run(f"""
            CREATE ROLE {self.name} LOGIN REPLICATION PASSWORD '{cheap_verifier("capture-password")}';
            CREATE DATABASE {self.name} OWNER {self.name}""")
        self.sql("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'first')")

    def config(self) -> dict[str, str]:
        return dict.fromkeys(["database.user", "database.dbname", "topic.prefix", "slot.name"], self.name) | {
            "connector.class": "postgres",
            "database.hostname": "127.0.0.1",
            "database.port": self.cluster.port,
            "database.password": "capture-password",
            "offset.flush.interval.ms": "100",
        }

    def administer(self, sql: str) -> str:
        return self.cluster.run(sql, self.name)

    def sql(self, statements: str) -> str:
        """Runs statements as the connector's user."""
        return self.administer(f"SET ROLE {self.name}; {statements}")

    def insert(self, note: str) -> None:
        self.rows += 1
        self.administer(f"INSERT INTO t (id, note) VALUES ({self.rows}, '{note}')")

    def start(self, settings: Settings | None = None) -> None:
        """Also waits until the slot is confirmed after a streamed row, so the first snapshot is complete."""
        self.create(settings)
        self.expect("first")
        before = self.administer("SELECT pg_current_wal_insert_lsn()")
        self.insert("second")
        self.expect("second")
        self.wait("the offset is stored", lambda: self.slot(f"confirmed_flush_lsn > '{before}'") == "t")

    def slot(self, expression: str) -> str:
        return self.administer(f"SELECT {expression} FROM pg_replication_slots WHERE slot_name = '{self.name}'")

    def stop(self) -> None:
        super().stop()
        self.wait("the slot is released", lambda: self.slot("active") != "t")
