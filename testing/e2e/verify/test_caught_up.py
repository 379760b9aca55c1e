"""Checks that `replicate --until-caught-up` and `verify --connector` are right after migrations."""

# suite: part=replicate-command full

import json
import re
import subprocess
import threading
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from testing.e2e.verify.audited import FAST_AUDIT, await_audit
from testing.e2e.verify.engines import TIMEOUT, Schema, binary
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.waiting import wait_until

# Only the command's barrier makes the connector look at its catalog.
RARE_CHECKS = "--until-caught-up --set slot.watch.interval.ms=3600000 --set trail.freshness.interval.ms=0"

SALES = """CREATE TABLE sale (id int, year int, PRIMARY KEY (id, year)) PARTITION BY LIST (year);
    CREATE TABLE sale_1 PARTITION OF sale FOR VALUES IN (1); CREATE TABLE sale_2 PARTITION OF sale FOR VALUES IN (2);
    INSERT INTO sale VALUES (1, 1), (2, 2)"""


class CaughtUp(ReplicateTest):
    def start(self, source: Schema, target: Schema, flags: str = "") -> str:
        rare = RARE_CHECKS if source.engine == "postgres" else "--until-caught-up"
        printed = self.replicate(source, target, f"{rare} {flags}")
        self.addCleanup(self.paste, "Remove", printed)
        self.assertNotIn("barriers", printed)
        return printed

    def config(self, connector: str, key: str) -> str | None:
        value: str | None = self.server.rest("GET", f"/connectors/{connector}/config").get(key)
        return value

    def test_migrations_and_new_tables_are_waited_for(self) -> None:
        for engines in (("postgres", "mysql"), ("mysql", "postgres")):
            source, target = self.pair(*engines)
            printed = self.start(source, target)
            source.run("ALTER TABLE orders ADD level int NOT NULL DEFAULT 7")
            source.run("CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1)")
            self.replicate(source, target)
            self.paste("Verify", printed, "--recheck 0s")
            source.run("ALTER TABLE late ADD level int NOT NULL DEFAULT 8")
            self.paste("Verify", printed, f"--recheck 0s --connector {source.name}")

    def test_new_tables_that_cannot_be_captured_are_named(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.start(source, target)
        source.run("CREATE TABLE keyless (a int); INSERT INTO keyless VALUES (1)")
        self.assertRegex(self.replicate(source, target), "PG_TABLE_NOT_PUBLISHED.*keyless")

    def test_a_renamed_table_is_not_read_again_and_a_dropped_one_stays_away(self) -> None:
        for engines in (("postgres", "postgres"), ("mysql", "mysql")):
            source, target = self.pair(*engines)
            printed = self.start(source, target)
            source.run("ALTER TABLE orders RENAME TO sales")
            self.assertNotIn("again", self.replicate(source, target))
            self.assertEqual(self.shell(f"highwater topic read {source.name}").count("snapshot_end"), 2)
            source.run("DROP TABLE other")
            self.assertNotIn("again", self.replicate(source, target) + self.replicate(source, target))
            self.paste("Verify", printed, "--recheck 0s")
            listed = self.server.rest("GET", f"/highwater/v1/connectors/{source.name}/tables")["tables"]
            self.assertEqual([entry["table"] for entry in listed], [source.table("sales")])

    def test_partitions_are_checked_under_the_name_that_the_sink_gives_them(self) -> None:
        for flags, copy, rows in (
            ("", "sale", "2"),
            ("--tables sale_1", "sale", "1"),
            ("--sink-set schema.evolution=basic", "sale_1", "1"),
        ):
            source, target = self.pair("postgres", "postgres")
            source.run(SALES)
            target.run(f"CREATE TABLE {copy} AS SELECT 9 AS id, 1 AS year")
            self.assertIn("--overwrite", self.replicate(source, target, flags, 3))
            target.run(f"DROP TABLE {copy}")
            printed = self.start(source, target, flags)
            self.assertNotIn("again", printed + self.replicate(source, target))
            target.run(f"DROP TABLE {copy}")
            self.assertIn("was dropped in the target", self.replicate(source, target))
            self.assertEqual(target.run(f"SELECT count(*) FROM {copy}"), rows)
            self.paste("Verify", printed, "--recheck 0s")

    def test_an_existing_pipeline_keeps_its_settings(self) -> None:
        source, target = self.pair("postgres", "postgres")
        sink = f"{source.name}-sink"
        self.start(source, target)
        self.assertEqual(self.config(sink, "schema.evolution"), "follow")
        self.assertEqual(self.config(source.name, "consumers.follow.ids"), "true")
        self.shell(f"highwater connector patch {source.name} --unset consumers.follow.ids")
        self.shell(f"highwater connector patch {sink} --unset schema.evolution")
        self.assertNotIn("replacing", self.replicate(source, target))
        self.assertIsNone(self.config(sink, "schema.evolution"))
        self.assertIsNone(self.config(source.name, "consumers.follow.ids"))

    def test_a_stale_table_is_reported_everywhere_until_its_snapshot(self) -> None:
        for engine in ("postgres", "mysql"):
            source, target = self.pair(engine, engine)
            printed = self.start(source, target, "--set table.change.handling.mode=warn")
            source.run("ALTER TABLE orders ADD level int NOT NULL DEFAULT 7")
            table = source.table("orders")
            self.assertIn(f"{table} is stale", self.replicate(source, target, exit_code=1))
            self.assertRegex(self.shell("highwater status || true"), rf"stale +{table}\n")
            self.assertRegex(self.shell(f"highwater connector show {source.name}"), rf"stale +{table}\n")
            self.assertIn("1 table is stale", self.server.text(f"/console/connectors/{source.name}"))
            self.assertIn(f'stale_tables{{connector="{source.name}",task="0"}} 1', self.server.text("/metrics"))
            findings = json.loads(self.shell("highwater doctor --output json 2>/dev/null || true"))["findings"]
            [remedy] = [finding["do"] for finding in findings if finding["code"] == "TABLE_STALE"]
            self.shell(remedy)
            self.replicate(source, target)
            self.paste("Verify", printed, "--recheck 0s")
            self.assertNotIn("TABLE_STALE", self.shell("highwater doctor || true"))

    def miss_a_cascade(self, flags: str) -> tuple[Schema, Schema]:
        """Starts a pipeline whose copy of `c` keeps a row that the source has deleted."""
        source, target = Schema.create("mysql"), Schema.create("mysql")
        source.run("""CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1), (2);
            CREATE TABLE c (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE);
            INSERT INTO c VALUES (1, 1), (2, 2)""")
        # Without the column, the sink cannot repeat the foreign key's action.
        self.start(source, target, f"--set column.exclude.list={source.name}.c.p {flags}")
        source.run("DELETE FROM p WHERE id = 1")
        return source, target

    def test_a_copy_that_lacks_changes_is_repaired_or_fails_the_command(self) -> None:
        for mode, exit_code in (("mirror", 0), ("history", 1)):
            # The command would keep the row if the audit found it first.
            source, target = self.miss_a_cascade(f"--sink-set write.mode={mode} --sink-set audit.enabled=false")
            printed = self.replicate(source, target, exit_code=exit_code)
            self.assertIn(f"the copy of {source.table('c')} is stale", printed)
            if exit_code:
                self.shell(re.findall("highwater snapshot .*", printed)[-1] + " --wait")
            else:
                self.assertEqual(target.run("SELECT id FROM c"), "2")
            self.assertNotIn("is stale", self.replicate(source, target))

    def test_a_row_that_the_audit_has_found_stays_until_a_repair(self) -> None:
        source, target = self.miss_a_cascade(" ".join(FAST_AUDIT))
        await_audit(self.server, f"{source.name}-sink", different=1)

        printed = self.replicate(source, target, exit_code=1)
        self.assertIn(f"the copy of {source.table('c')} keeps rows", printed)
        self.assertEqual(target.run("SELECT count(*) FROM c"), "2")

        [repair] = re.findall(r"highwater pipeline repair \w+", printed.partition("SNAPSHOT_INCOMPLETE")[2])
        self.shell(f"{repair} --recheck 0s --yes")
        self.assertEqual(target.run("SELECT id FROM c"), "2")
        self.assertNotIn("is stale", self.replicate(source, target))

    def test_a_busy_source_is_not_refused(self) -> None:
        source, target = self.pair("postgres", "postgres")
        command = [str(binary()), "replicate", source.url(), target.url(), "--until-caught-up"]
        # Only the connector's checks read this catalog. They wait for the lock until their statement times out.
        with subprocess.Popen(source.client(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            assert client.stdout
            print("BEGIN; LOCK pg_catalog.pg_policy; SELECT 1;", file=client.stdin, flush=True)
            client.stdout.readline()
            child = self.enterContext(
                subprocess.Popen(
                    command, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
                )
            )
            self.addCleanup(child.kill)
            assert child.stdout
            self.assertIn("the source is busy", child.stdout.readline())
        printed = child.communicate(timeout=TIMEOUT)[0]
        self.assertEqual(child.returncode, 0, printed)
        self.assertEqual(target.run("SELECT count(*) FROM orders"), "2")
        self.paste("Remove", printed)

    def proxy(self, request_line: str, status: int, answer: object) -> str:
        """Starts a proxy that gives its own answer to matching requests. Returns the flag that selects it."""
        upstream = f"http://{self.server.http}"

        class Handler(BaseHTTPRequestHandler):
            def relay(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                code, text = status, json.dumps(answer).encode()
                if not re.match(request_line, f"{self.command} {self.path}"):
                    headers = {"Content-Type": "application/json"}
                    request = urllib.request.Request(upstream + self.path, body or None, headers, method=self.command)
                    try:
                        response = urllib.request.urlopen(request, timeout=TIMEOUT)
                    except urllib.error.HTTPError as error:
                        response = error
                    with response:
                        code, text = response.status, response.read()
                self.send_response_only(code)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            do_GET = do_POST = do_PUT = relay

        proxy = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        self.addCleanup(proxy.shutdown)
        return f"--url http://127.0.0.1:{proxy.server_port}"

    def test_a_source_without_barriers_is_waited_for_by_position(self) -> None:
        url = self.proxy(".*/barrier", 400, {"code": "BARRIER_UNSUPPORTED", "message": "no barriers"})
        for engine in ("postgres", "mysql"):
            source, target = self.pair(engine, engine)
            printed = self.start(source, target)
            source.run("INSERT INTO orders (id) VALUES (3)")
            self.assertIn("is not waited for", self.replicate(source, target, f"--until-caught-up {url}"))
            self.paste("Verify", printed, "--recheck 0s")

    def test_a_silent_source_is_not_refused(self) -> None:
        finding = {"code": "SOURCE_SILENT", "severity": "error", "what": "the source did not respond"}
        url = self.proxy("PUT /connector-plugins/(?!SqlSink).*/validate", 200, {"highwater": {"findings": [finding]}})
        source, target = self.pair("mysql", "postgres")
        printed = self.replicate(source, target, f"--until-caught-up {url}")
        self.assertIn("the source is busy", printed)
        self.paste("Verify", printed, "--recheck 0s")
        self.shell(f"highwater connector delete {source.name}-sink && highwater connector delete {source.name}")

    def test_snapshot_wait_fails_if_the_task_never_runs_the_request(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.start(source, target)
        command = f"highwater snapshot {source.name} public.orders --wait"
        self.shell(command)
        url = self.proxy("POST .*/snapshots", 200, {"request": "dropped", "tables": ["public.orders"]})
        remedy = re.search("highwater snapshot .*", self.shell(f"{command} {url}", 1))
        assert remedy
        self.shell(f"{remedy[0]} --wait")

    def test_the_wait_survives_a_kill_of_the_server(self) -> None:
        source, target = self.pair("postgres", "postgres")
        printed = self.start(source, target, "--set consumers.apply.defaults=false")
        source.run("ALTER TABLE orders ADD level int NOT NULL DEFAULT 7")
        command = [str(binary()), "replicate", source.url(), target.url(), "--until-caught-up"]
        # The lock keeps the barrier's snapshot from starting before the kill.
        with subprocess.Popen(source.client(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            assert client.stdout
            print("BEGIN; LOCK orders; SELECT 1;", file=client.stdin, flush=True)
            client.stdout.readline()
            child = self.enterContext(
                subprocess.Popen(command, env=self.environment, stdout=subprocess.PIPE, text=True)
            )
            self.addCleanup(child.kill)
            assert child.stdout
            self.assertTrue(any("Ctrl-C" in line for line in child.stdout))
            self.server.kill()
        self.server.start()
        self.assertEqual(child.wait(TIMEOUT), 0)
        self.paste("Verify", printed, "--recheck 0s")

    def test_verify_does_not_wait_for_a_connector_that_is_paused(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.start(source, target)
        verify = f"highwater verify {source.url()} {target.url()} --recheck 0s --connector"
        for connector in (source.name, f"{source.name}-sink"):
            self.shell(f"highwater connector pause {connector}")
            status = f"/connectors/{connector}/status"
            wait_until(
                "the task pauses", lambda path=status: self.server.rest("GET", path)["tasks"][0]["state"] == "PAUSED"
            )
            source.run("UPDATE orders SET n = n + 1")
            remedy = re.search(r"highwater connector resume \S+", self.shell(f"{verify} {source.name}", 3))
            assert remedy
            self.shell(remedy[0])
            self.shell(f"{verify} {source.name}")
        self.assertIn("BARRIER_UNSUPPORTED", self.shell(f"{verify} {source.name}-sink", 3))
        self.assertIn("CONNECTOR_NOT_FOUND", self.shell(f"{verify} nothing", 6))
