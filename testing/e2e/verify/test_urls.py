"""Connection strings in the forms of other programs. `psql` and the `mariadb` client are the reference.

Every default leads to the tests' own servers and folders.
"""

# suite: only=psql_and_highwater_reach,require_auth_limits
# suite: full

import json
import os
import pwd
import shlex
import socket
import struct
import subprocess
import tempfile
import threading
from pathlib import Path

from testing.e2e.verify.engines import PASSWORD, TIMEOUT, Schema, mysql_server, postgres_server
from testing.e2e.verify.replicate_test import TABLES, ReplicateTest
from testing.support.postgres_source import POSTGRES_SCRIPT, Cluster
from testing.support.waiting import wait_until

ODD = "s3cret '\\:#@& ;x"


class UrlTest(ReplicateTest):
    def setUp(self) -> None:
        super().setUp()
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.port = postgres_server()[0]
        own = {"HOME": str(self.home), "PGSYSCONFDIR": str(self.home), "PGHOST": "127.0.0.1", "PGPORT": str(self.port)}
        self.variables = {name: value for name, value in self.environment.items() if name[:5] != "MYSQL"} | own

    def write(self, name: str, text: str) -> None:
        (self.home / name).write_text(text)
        (self.home / name).chmod(0o600)

    def call(self, *command: str, exit_code: int = 0) -> str:
        done = subprocess.run(
            command, env=self.variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT
        )
        self.assertEqual(done.returncode, exit_code, f"{command}\n{done.stdout}{done.stderr}")
        self.assertNotIn("s3cret", done.stdout + done.stderr)
        return done.stdout if "--print" in command and not exit_code else done.stdout + done.stderr

    def printed(self, url: str) -> dict[str, str]:
        config: dict[str, str] = json.loads(self.call("highwater", "capture", url, "--print"))["config"]
        return config


class Forms(UrlTest):
    def test_psql_and_highwater_reach_the_same_database(self) -> None:
        source, target = self.pair("postgres", "postgres")
        target.run(TABLES)
        name, port = source.name, self.port
        source.run(f"CREATE ROLE {name} SUPERUSER LOGIN PASSWORD $${ODD}$$")
        escaped = ODD.replace("\\", "\\\\")
        quoted = escaped.replace("'", "\\'")
        self.write(".pgpass", f"other:*:*:*:no\r\n127.0.0.1:{port}:*:{name}:" + escaped.replace(":", "\\:") + "\r\n")
        self.write(".pg_service.conf", f"[a]\nport=1\n[shop]\nuser={name}\nuser=other\npassword={ODD}\n")
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        hosts = f"127.0.0.1:{closed.getsockname()[1]},127.0.0.1:{port}"
        for url in [
            f"user = {name} password = '{quoted}' keepalives=1 tcp_user_timeout=60000",
            f"postgresql://{name}@",
            "service=shop",
            f"postgres://{name}@{hosts}/{name}?target_session_attrs=read-write",
            f"host=db.invalid hostaddr=127.0.0.1 user={name} password='{quoted}' options='-c DateStyle=SQL'",
        ]:
            with self.subTest(url):
                reached = self.call(f"{postgres_server()[1]}/psql", "-XwAt", url, "-c", "SELECT current_database()")
                self.assertEqual(reached.strip(), self.printed(url)["database.dbname"])
                self.assertIn("All tables are equal", self.call("highwater", "verify", url, target.url()))
        for parameter, text in [("target_session_attrs=standby", "read-write"), ("channel_binding=require", "binding")]:
            url = f"user={name} {parameter}"
            self.call(f"{postgres_server()[1]}/psql", "-Xw", url, "-c", "SELECT", exit_code=2)
            self.assertIn(text, self.call("highwater", "verify", url, target.url(), exit_code=5))
        (self.home / ".pgpass").chmod(0o644)
        self.assertIn("chmod 600", self.call("highwater", "verify", f"user={name}", target.url(), exit_code=4))
        self.assertEqual(self.printed("postgres://")["database.user"], pwd.getpwuid(os.geteuid()).pw_name)

    def test_the_option_file_means_what_it_means_to_the_client(self) -> None:
        source, target = self.pair("mysql", "mysql")
        target.run(TABLES)
        server, name = mysql_server(), source.name
        server.run(f"CREATE USER {name}@localhost IDENTIFIED BY 's3cret #\"x'; GRANT ALL ON *.* TO {name}@localhost")
        self.write("login.cnf", f'[client]\nuser = {name}\npassword = "s3cret\\s#\\"x" # comment\n[mysqld]\nuser=no\n')
        self.write(".my.cnf", f"[mysql]\nsocket={server.folder}/socket\nport={server.port}\n")
        with (self.home / ".my.cnf").open("a") as file:
            file.write(f"!include {self.home}/login.cnf\n")
        self.call(server.client, f"--defaults-file={self.home}/.my.cnf", "-e", "DO 1", name)
        self.assertEqual(self.printed(f"mysql2:///{name}")["database.hostname"], f"{server.folder}/socket")
        self.assertIn("All tables are equal", self.call("highwater", "verify", f"mysql2:///{name}", target.url()))

    def test_an_option_file_does_not_weaken_tls(self) -> None:
        self.write(".my.cnf", "[client]\nskip-ssl\n")
        self.assertEqual(self.printed("mysql://u@h/d?ssl-ca=/ca.pem")["database.ssl.mode"], "verify_ca")
        self.write(".my.cnf", "[client]\nssl-mode=VERIFY_IDENTITY\n")
        for query, mode in [("useSSL=true", "verify_identity"), ("ssl-mode=required", "required")]:
            self.assertEqual(self.printed(f"mysql://u@h/d?{query}")["database.ssl.mode"], mode)

    def test_an_option_about_tls_or_the_login_is_obeyed_or_rejected(self) -> None:
        url = "mysql://u@h/d?ssl-mode=required"
        for name in ["ssl-cipher", "ssl-crl", "ssl-fp", "ssl-capath", "tls-version", "ssl-passphrase", "password2"]:
            with self.subTest(name):
                self.write(".my.cnf", f"[client]\n{name}=s3cret\n")
                printed = self.call("highwater", "capture", url, "--print", exit_code=2)
                self.assertRegex(" ".join(printed.split()), f"{name} setting.*no-defaults=true")
                self.assertEqual(self.printed(f"{url}&no-defaults=true")["database.ssl.mode"], "required")
        self.write(".my.cnf", "[client]\nssl-crl=/a\n")
        self.assertEqual(self.printed("mysql://u@h/d?useSSL=false")["database.ssl.mode"], "disabled")
        self.write(".my.cnf", "[client]\nserver-public-key-path=/a\nssl-verify-server-cert\n")
        self.assertEqual(self.printed("mysql://u@h/d")["database.ssl.mode"], "verify_identity")
        self.call("highwater", "capture", "mysql://u@h/d?ssl-mode=preferred", "--print", exit_code=2)

    def test_a_relative_path_becomes_absolute_for_the_server(self) -> None:
        self.write("ca.pem", "")
        keys = {"postgres://u@h/d?sslrootcert": "sslrootcert", "mysql://u@h/d?ssl-ca": "ssl.truststore"}
        for path in (os.path.relpath(self.home / "ca.pem"), "~/ca.pem"):
            for url, key in keys.items():
                stored = Path(self.printed(f"{url}={path}")[f"database.{key}"])
                self.assertTrue(stored.is_absolute() and stored.samefile(self.home / "ca.pem"), stored)

    def test_require_auth_limits_the_methods_of_the_server(self) -> None:
        source, target = self.pair("postgres", "postgres")
        target.run(TABLES)
        for user, methods, rejected in [
            ("postgres", "scram-sha-256", None),
            ("legacy", "!password,!none", None),
            ("clear", "scram-sha-256,md5", "password"),
            ("open", "!none", "none"),
        ]:
            with self.subTest(user):
                url = source.url(f"{user}:{PASSWORD}") + f"?require_auth={methods}"
                verified = self.call("highwater", "verify", url, target.url(), exit_code=5 if rejected else 0)
                self.assertIn(f"method, which is {rejected}" if rejected else "equal", " ".join(verified.split()))
        url = source.url(f"clear:{PASSWORD}") + "?require_auth=md5"
        self.assertIn("require_auth does not", self.call("highwater", "capture", url, "--count", "0", exit_code=1))

    def test_the_strings_of_drivers_and_providers(self) -> None:
        for url, key, value in [
            ("psql 'postgresql://u:s3cret@h/d?sslmode=require&channel_binding=require'", "channel.binding", "require"),
            ('export DATABASE_URL="postgis://u:s3cret@h:6543/d?pgbouncer=true&connection_limit=1"', "port", "6543"),
            ("postgresql+asyncpg://u@h/d?ssl=require&options=endpoint%3Dep-1", "options", "endpoint=ep-1"),
            ("postgres://u@h/d?sslrootcert=system", "sslmode", "verify-full"),
            ("Server=h;Database=d;Port=5432;User Id=u;Password=s3cret x;Ssl Mode=Require;", "sslmode", "require"),
            ("psql -h h -p 5433 -d d -U u", "port", "5433"),
            ("jdbc:mysql://h/d?user=u&password=s3cret&useSSL=true&requireSSL=false", "ssl.mode", "required"),
            ("jdbc:mysql://h/d?user=u&sslMode=PREFERRED&useSSL=true", "ssl.mode", "required"),
            ("jdbc:postgresql://h/d?user=u&sslmode=prefer&ssl=true", "sslmode", "require"),
            ('mysql://u@h/d?ssl={"rejectUnauthorized":true}', "ssl.mode", "verify_identity"),
            ("mysql+pymysql://u@/d?unix_socket=/a/b&charset=utf8mb4", "hostname", "/a/b"),
            ("mysql://u@(/a/b)/d?useLocalSessionState=true&namedPlaceholders=true", "hostname", "/a/b"),
            ("DATABASE_URL=postgres://u:s3cret@h/d # production", "dbname", "d"),
            ("u:s3cret@tcp(h:3307)/d?parseTime=true", "port", "3307"),
            ("mysql -h h -P 3307 -u u -ps3cret d", "port", "3307"),
            ("mysql -h h -u u --default-character-set=utf8mb4 d", "user", "u"),
            ("mysql --no-defaults -A -h h -u u --enable-cleartext-plugin d", "include.list", "d"),
            ("PGPASSWORD='s3cret x' PGPORT=5433 psql -h h -U u d", "port", "5433"),
            ("jdbc:postgresql://h/d?user=u&ssl=true&sslmode=prefer", "sslmode", "require"),
            ("postgres://u@h/d?ssl=false&sslmode=prefer&sslpassword=s3cret", "sslmode", "prefer"),
            ("mysql://u:s3cret@tcp(h:3307)/d?tls=true&foreign_key_checks=0", "ssl.mode", "verify_identity"),
            ("mysql://u@h/d?ssl-mode=preferred&tls=true", "ssl.mode", "required"),
            ('postgres://u@h/d?sslmode=require&ssl={"rejectUnauthorized":true}', "sslmode", "verify-full"),
            ("jdbc:mysql://h/d?user=u&useCursorFetch=true&dnsSrv=false&padCharsWithSpace=true", "user", "u"),
            ("mysql2://u@h/d?sslcapath=/etc/ssl/certs&schema_dump=false&default_auth=a", "ssl.mode", "verify_ca"),
            ('"Db": "Server=h;Port=1;Database=d;User Id=u;Password=s3cret;Ssl Mode=Require",', "dbname", "d"),
            ("postgres://u:s3cret@h/d?schema_search_path=s&work_mem=1MB", "dbname", "d"),
        ]:
            with self.subTest(url):
                self.assertEqual(self.printed(url)[f"database.{key}"], value)
        own = f"127.0.0.1:{self.port}"
        for url, text in [
            (f"postgres://u@{own}/d?sslcrldir=a", "sslcrldir"),
            (f"postgres://u@{own}/d?sslcert=a&sslkey=b&sslpassword=s3cret", "pkey"),
            (f"postgres://u@{own}/d?scram_client_key=s3cret", "scram_client_key"),
            (f"postgres://u@{own}/d?require_auth=gss", "require_auth"),
            ("Host=127.0.0.1;Username=u;Integrated Security=true", "Integrated"),
            (f"postgres://u@{own}/d?sslrootcert=system&sslmode=require", "verify-full"),
            (f"mysql://u@{own}/d?trustCertificateKeyStoreUrl=a", "trustCertificateKeyStoreUrl"),
            ("host=127.0.0.1 password=a s3cret=b", "quotes"),
            (f"postgres://u@{own}/d;password=s3cret", "separators"),
        ]:
            with self.subTest(url):
                self.assertIn(text, self.call("highwater", "verify", url, url, exit_code=2))

    def test_the_server_reads_no_file_and_shows_no_password(self) -> None:
        for url in ["user=u service=a", "user=u passfile=/a", "mysql://u@h/d?read_default_file=/a"]:
            config = {"connector.class": "SqlSink", "topics": "none", "connection.url": url}
            self.write("sink.json", json.dumps({"name": "files", "config": config}))
            printed = self.call("highwater", "connector", "validate", "-f", f"{self.home}/sink.json", exit_code=3)
            self.assertIn("reads no password", printed)
        login = f"host=127.0.0.1 port={self.port} user=u"
        for number, url in enumerate([
            f"{login} password = 'a \\' s3cret'",
            f"'password=a&s3cret {login}'",
            f"postgres://u:a s3cret@127.0.0.1:{self.port}/d",
            f"postgres://127.0.0.1:{self.port}/d?user=u&password=a&pass%77ord=b@s3cret",
            f"Host=127.0.0.1;Port={self.port};Username=u;Pwd=a s3cret",
        ]):  # fmt: skip
            config = {"connector.class": "SqlSink", "topics": "none", "connection.url": url}
            request = {"name": f"masked{number}", "config": config, "initial_state": "STOPPED"}
            answers = [
                self.server.rest("POST", "/connectors", request),
                self.server.rest("GET", "/connectors?expand=info&expand=status"),
                self.server.rest("PUT", "/connector-plugins/SqlSink/config/validate", config | {"name": "a"}),
            ]
            self.assertNotIn("s3cret", json.dumps(answers))

    def test_a_pooler_is_named_and_the_direct_address_works(self) -> None:
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        error = b"SFATAL\0C08P01\0Munsupported startup parameter: options\0\0"

        def answer() -> None:
            try:
                while True:
                    with listener.accept()[0] as client:
                        client.recv(4096)
                        client.sendall(b"E" + struct.pack("!i", len(error) + 4) + error)
            except OSError:
                return

        threading.Thread(target=answer, daemon=True).start()
        source = Schema.create("postgres")
        source.run(TABLES)
        pooled = f"{source.url()}?sslmode=disable&port={listener.getsockname()[1]}"
        printed = self.call("highwater", "capture", pooled, "--count", "0", exit_code=1)
        self.assertRegex(printed, "(?s)connection pooler.*connect directly")
        self.call("highwater", "capture", source.url(), "--count", "0")


class Pipelines(UrlTest):
    def tables(self, target: Schema) -> str:
        schemas = "string_agg(schemaname, ',' ORDER BY schemaname)"
        return target.run(f"SELECT {schemas} FROM pg_tables WHERE tablename = 'orders'")

    def test_the_target_schema_is_obeyed_and_then_kept(self) -> None:
        source, target = self.pair("postgres", "postgres")
        url = shlex.quote(target.url() + "?schema=Staging")
        self.assertIn('CREATE SCHEMA "Staging"', self.replicate(source, url, exit_code=6))
        target.run('CREATE SCHEMA "Staging"')
        self.assertIn("All tables are equal", self.paste("Verify", self.replicate(source, url)))
        self.assertIn("All tables are equal", self.shell(f"highwater verify {source.url()} {url}"))
        source.run("INSERT INTO orders VALUES (3)")
        self.assertIn("keeps writing to schema Staging", self.replicate(source, f"{target.url()}?schema=other"))
        self.assertEqual((self.tables(target), target.run('SELECT count(*) FROM "Staging".orders')), ("Staging", "3"))

    def test_only_a_new_sink_obeys_the_schema(self) -> None:
        source, target = self.pair("postgres", "postgres")
        target.run("CREATE SCHEMA staging")
        self.replicate(source, target)
        settings = {"connection.url": target.url() + "?schema=staging"}
        self.shell(f"highwater connector patch {source.name}-sink connection.url={settings['connection.url']} --wait")
        source.run("INSERT INTO orders VALUES (3)")
        wait_until("the row arrives", lambda: target.run("SELECT count(*) FROM public.orders") == "3", TIMEOUT)
        self.assertEqual(self.tables(target), "public")
        config = settings | {"connector.class": "SqlSink", "topics": source.name}
        self.server.rest("POST", "/connectors", {"name": "new", "config": config})
        wait_until("the new sink has its table", lambda: self.tables(target) == "public,staging", TIMEOUT)

    def test_options_do_not_change_values(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run("CREATE TABLE t (id int PRIMARY KEY, d date, b bytea); INSERT INTO t VALUES (1, '2024-02-01', 'a')")
        options = "?options=-c%20DateStyle%3DSQL,DMY%20--bytea_output%3Descape%20-c%20work_mem%3D8MB%20-e"
        self.replicate(source.url() + options, target.url() + options)
        source.run("INSERT INTO t VALUES (2, '2024-02-01', 'a')")
        self.replicate(source.url() + options, target.url() + options)
        self.assertEqual(target.run("SELECT DISTINCT d, b, count(*) OVER () FROM t"), "2024-02-01|\\x61|2")

    def test_a_mysql_socket_as_the_source(self) -> None:
        source, target = self.pair("mysql", "postgres")
        mysql_server().run(f"CREATE USER {source.name}@localhost; GRANT ALL ON *.* TO {source.name}@localhost")
        url = f"mysql://{source.name}@localhost/{source.name}?socket={mysql_server().folder}/socket"
        self.replicate(url, target.url() + "?schema=public")
        self.assertEqual(self.tables(target), "public")

    def test_the_primary_is_found_with_tls_and_channel_binding(self) -> None:
        cluster = Cluster()
        self.addCleanup(cluster.stop)
        self.shell(
            f"cd {self.home}; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db -out "
            "server.crt -keyout server.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        )
        for name in ("server.crt", "server.key"):
            cluster.put(name, (self.home / name).read_text())
        cluster.run(f"ALTER SYSTEM SET ssl = on; {TABLES}")
        cluster.control("pause", "resume")
        standby = subprocess.check_output([POSTGRES_SCRIPT, "follow", cluster.folder, cluster.port], text=True).strip()
        source = (
            f"host=127.0.0.1,127.0.0.1 port={standby},{cluster.port} user=postgres password={PASSWORD} "
            "target_session_attrs=primary channel_binding=require"
        )
        target = Schema.create("postgres")
        self.call("highwater", "replicate", f"{source} sslmode=require", target.url(), "--until-caught-up")
        verify = ("highwater", "verify", f"{source} sslmode=verify-full", target.url())
        self.assertIn("not signed", self.call(*verify, exit_code=5))
        self.variables["SSL_CERT_FILE"] = str(self.home / "server.crt")
        self.assertIn("All tables are equal", self.call(*verify))

    def test_a_revoked_certificate_is_rejected_as_by_psql(self) -> None:
        cluster = Cluster()
        self.addCleanup(cluster.stop)
        self.write("ca.cnf", "[ca]\ndefault_ca=a\n[a]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\n")
        create = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        authority = "openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key"
        self.shell(f"""set -e; cd {self.home}; touch index; echo 01 > number
            {create} -subj /CN=ca -out ca.crt -keyout ca.key
            {create} -subj /CN=db -out server.crt -keyout server.key -CA ca.crt -CAkey ca.key \\
                -addext subjectAltName=DNS:db.invalid -addext basicConstraints=CA:FALSE
            {authority} -gencrl -crldays 2 -out empty.crl; {authority} -revoke server.crt
            {authority} -gencrl -crldays 2 -out revoked.crl""")
        for name in ("server.crt", "server.key"):
            cluster.put(name, (self.home / name).read_text())
        cluster.run(f"ALTER SYSTEM SET ssl = on; {TABLES}")
        cluster.control("pause", "resume")
        target = Schema.create("postgres")
        login = f"port={cluster.port} user=postgres password={PASSWORD} require_auth=scram-sha-256"
        source = f"host=127.0.0.1 {login} sslrootcert={self.home}/ca.crt sslmode=verify-ca sslcrl={self.home}"
        self.call("highwater", "replicate", f"{source}/empty.crl", target.url(), "--name", "crl", "--until-caught-up")
        for end, text in [
            ("revoked.crl", "is revoked"),
            ("empty.crl sslmode=verify-full", "is not valid for host"),
        ]:
            url = f"{source}/{end}"
            psql = (f"{cluster.programs}/psql", "-Xw", url.replace("require_auth=scram-sha-256", ""), "-c", "SELECT")
            self.assertIn("certificate", self.call(*psql, exit_code=2))
            self.assertIn(text, " ".join(self.call("highwater", "verify", url, target.url(), exit_code=5).split()))
        printed = self.call("highwater", "capture", f"{source}/revoked.crl", "--count", "0", exit_code=1)
        self.assertIn("revoked", printed)
