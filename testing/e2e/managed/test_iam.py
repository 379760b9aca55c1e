"""IAM logins for RDS and Aurora, through stand-ins that compare each token with the one of boto3."""

# suite: part=managed/iam full packages=boto3==1.45.15

import json
import os
import re
import signal
import ssl
import subprocess
import tempfile
import threading
import unittest
from datetime import UTC, datetime
from pathlib import Path
from unittest import mock
from urllib.parse import quote

from testing.e2e.managed import iam_stand_in as aws
from testing.support import mysql, postgres, processes
from testing.support.aws_credentials import KEY_ID, SECRET_KEY, SESSION_TOKEN, CredentialService
from testing.support.server import RestError, Server, build
from testing.support.waiting import wait_until

SECRET = f"{SECRET_KEY}:{SESSION_TOKEN}"
ROWS = "SELECT id, note FROM orders ORDER BY id"


def now():
    return datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")


class Logins:
    """The tests of both engines. A subclass starts the database, with the empty databases `old` and `new`."""

    def setUp(self):
        self.enterContext(mock.patch.dict(os.environ, AWS_EC2_METADATA_DISABLED="true"))
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hw-iam.")))
        self.folder.chmod(0o755)
        self.files = self.folder / "files"
        self.files.mkdir()
        self.identity = self.files / "identity"
        self.identity.write_text("identity")

        self.database = self.start_database()
        self.database.run(
            "CREATE TABLE orders(id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'a')", "old"
        )
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.certificate("rds"), self.files / "rds.key")
        self.gateway = self.serve(aws.Gateway(self.handler, self.database.port, tls))
        self.service = self.serve(CredentialService())
        self.role = f"aws.role.arn=role&aws.sts.endpoint={self.service.url}&aws.token.file={self.identity}"

        self.server = Server(build(), self.folder)
        self.addCleanup(self.server.stop)
        self.database_entry = f"rds://127.0.0.1:{self.gateway.port}"

    def certificate(self, name):
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=rds"
        command += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
        files = ["-keyout", self.files / f"{name}.key", "-out", self.files / f"{name}.pem"]
        subprocess.run([*command.split(), *files], check=True, capture_output=True)
        return self.files / f"{name}.pem"

    def serve(self, server):
        self.enterContext(server)
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        return server

    def start_server(self, *urls):
        self.server.stop()
        self.server.configure(f'worker.allowed_paths = ["{self.files}"]\nworker.allowed_urls = {list(urls)}\n')
        self.server.start()

    def url(self, database, parameters, password="", authority="rds"):
        login = f"{self.user}:{quote(password, safe='')}" if password else self.user
        query = f"{self.ca_parameter}={self.files}/{authority}.pem&aws.region={aws.REGION}&{parameters}"
        return f"{self.scheme}://{login}@127.0.0.1:{self.gateway.port}/{database}?{query}"

    def highwater(self, *arguments, succeeds=True):
        done = self.server.run(arguments)
        text = done.stdout + done.stderr
        self.assertEqual(done.returncode == 0, succeeds, text)
        self.assert_no_secret(text)
        return text

    def assert_no_secret(self, text):
        for secret in "s3cret", "X-Amz-Signature":
            self.assertNotIn(secret, text)

    def wait_for_equal_rows(self):
        def is_equal():
            return self.database.run(ROWS, "old") == self.database.run(ROWS, "new")

        wait_until("the copy is equal", is_equal, details=lambda: processes.tail_of(self.server.log))

    def test_move_and_way_back_get_new_tokens(self):
        self.start_server(self.database_entry, self.service.url)
        urls = self.url("old", self.role), self.url("new", f"aws_access_key_id={KEY_ID}", SECRET)
        self.highwater("replicate", *urls, "--name", "move", "--schema", "full", "--detach")
        self.highwater("verify", *urls)

        first = now()
        wait_until("the first tokens are old", lambda: now() > first)
        self.gateway.valid_from = now()
        self.highwater("connector", "restart", "move")
        self.database.run("INSERT INTO orders VALUES (2, 'b')", "old")
        self.wait_for_equal_rows()

        self.highwater("cutover", *urls, "--reverse")
        self.database.run("INSERT INTO orders VALUES (3, 'c')", "new")
        self.wait_for_equal_rows()

        # A token that was on its way when the old ones expired is the only kind that may fail.
        self.assertLessEqual({aws.parts(it)[1]["X-Amz-Date"][0] for it in self.gateway.rejected}, {first})
        self.assert_no_secret(Path(self.server.log).read_text())
        self.assert_no_secret(str(self.server.rest("GET", "/connectors?expand=info&expand=status")))

    def test_pipeline_file_allows_its_own_logins(self):
        source = self.url("old", f"aws.metadata.endpoint={self.service.url}")
        target = self.url("new", f"aws.container.endpoint={self.service.url}/keys")
        file = self.folder / "shop.yaml"
        file.write_text(f"name: shop\nsource:\n  url: {source}\ndestinations:\n  copy:\n    url: {target}\n")
        command = [os.path.abspath(self.server.binary), "run", file, "--http-listen", self.server.http]
        command += ["--kafka-listen", self.server.kafka, "--data-dir", self.folder / "data"]
        child = processes.start(command, self.server.log, signal.SIGTERM, env=self.server.environment())
        self.addCleanup(processes.stop, child)

        def has_table():
            self.assertIsNone(child.poll(), processes.tail_of(self.server.log))
            return self.database.run(self.count_orders_tables, "new") == "1"

        wait_until("the table is created", has_table, details=lambda: processes.tail_of(self.server.log))
        self.wait_for_equal_rows()
        self.highwater("pipeline", "verify", "shop")
        self.assertEqual(self.gateway.rejected, [])

    def test_server_signs_only_within_its_allow_lists(self):
        outside = self.folder / "identity"
        outside.write_text("identity")
        for allowed, token_file, expected in (
            ([self.service.url], self.identity, f"--allow-url {self.database_entry}"),
            ([self.database_entry], self.identity, f"--allow-url {self.service.url}"),
            ([self.database_entry, self.service.url], outside, "worker.allowed_paths"),
        ):
            self.start_server(*allowed)
            url = self.url("new", f"aws.role.arn=role&aws.sts.endpoint={self.service.url}&aws.token.file={token_file}")
            sink = {"connector.class": "SqlSink", "topics": "none", "connection.url": url}
            source = json.loads(self.server.run(["capture", url, "--print"]).stdout)["config"]
            for config in source, sink:
                with self.assertRaisesRegex(RestError, re.escape(expected)):
                    self.server.rest("PUT", "/connectors/refused/config", config | {"name": "refused"})
        self.assertEqual((self.service.paths, self.gateway.accepted, self.gateway.rejected), ([], [], []))

    def test_no_token_reaches_an_unverified_server(self):
        self.certificate("other")
        for url, expected in (
            (self.url("old", f"{self.role}&{self.weak_mode}"), "an IAM login requires"),
            (self.url("old", self.role, authority="other"), "TLS"),
        ):
            self.assertIn(expected, self.highwater("verify", url, url, succeeds=False))
        self.assertEqual((self.gateway.accepted, self.gateway.rejected), ([], []))

    def test_rejected_token_is_explained(self):
        url = self.url("old", f"aws.access.key.id={KEY_ID}", "s3cret-but-wrong")
        self.assertIn("rds-db:connect", self.highwater("verify", url, url, succeeds=False))
        self.assertEqual(len(self.gateway.rejected), 1)

        self.start_server(self.database_entry)
        self.highwater("topic", "create", "orders")
        sink = {"connector.class": "SqlSink", "topics": "orders", "connection.url": url}
        self.server.rest("PUT", "/connectors/rejected/config", sink)
        wait_until("the sink explains", lambda: "rds-db:connect" in self.server.run(["status"]).stdout)


class Postgres(Logins, unittest.TestCase):
    scheme, user, handler = "postgres", postgres.ADMIN, aws.PostgresLogin
    ca_parameter, weak_mode = "sslrootcert", "sslmode=verify-ca"
    count_orders_tables = "SELECT count(*) FROM pg_tables WHERE tablename = 'orders'"

    def start_database(self):
        rules = self.folder / "pg_hba.conf"
        rules.write_text("host all all 127.0.0.1/32 trust\n")
        database = postgres.Postgres(self.folder, *processes.free_ports(1), hba_file=rules)
        self.addCleanup(database.stop)
        database.start()
        database.run("CREATE DATABASE old;\nCREATE DATABASE new;", "postgres")
        return database


class Mysql(Logins, unittest.TestCase):
    scheme, user, handler = "mysql", "app", aws.MysqlLogin
    ca_parameter, weak_mode = "ssl-ca", "ssl-mode=verify_ca"
    count_orders_tables = (
        "SELECT count(*) FROM information_schema.tables WHERE table_schema = 'new' AND table_name = 'orders'"
    )

    def start_database(self):
        database = mysql.Database()
        self.addCleanup(database.stop)
        database.start()
        database.run("CREATE DATABASE old; CREATE DATABASE new; CREATE USER app; GRANT ALL ON *.* TO app")
        return database
