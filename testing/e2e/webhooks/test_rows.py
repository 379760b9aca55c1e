"""Rules, masks, requests for single rows and `capture --webhook`, from PostgreSQL to the receiver."""

# suite: only=a_rest_copy_equals,masks_cover_keys,a_delete_waits,typed_values
# suite: full

import json
import re
import signal
from decimal import Decimal
from urllib.parse import unquote

from standardwebhooks import Webhook

from testing.support import processes
from testing.support.http_sink import HttpSinkTest, Receiver
from testing.support.postgres_source import Cluster
from testing.support.waiting import wait_until

TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}
BIG = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 500) i)"


class Rows(HttpSinkTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)

    def setUp(self):
        super().setUp()
        self.topic = f"{self.name}_db"
        self.url = f"postgres://open@127.0.0.1:{self.cluster.port}/{self.topic}"
        self.cluster.run(f"CREATE DATABASE {self.topic}")
        self.sql("CREATE TABLE t (id text PRIMARY KEY, note text); INSERT INTO t VALUES ('1', 'first')")
        self.addCleanup(self.highwater, "connector", "delete", self.topic, "--drop-slot", check=False)

    def sql(self, statements):
        return self.cluster.run(statements, self.topic)

    def capture(self):
        self.highwater("capture", self.url, "--count", "3")

    def letters(self, count):
        path = f"/highwater/v1/connectors/{self.name}/dead-letters"
        self.wait(f"{count} letters", lambda: self.server.rest("GET", path)["pending"] == str(count))
        return self.server.rest("GET", path)["dead_letters"]

    def rows(self):
        return [record["value"]["after"] for record in self.receiver.accepted() if record["value"].get("after")]

    def test_a_rest_copy_equals_the_table(self):
        copy = {}

        def respond(request):
            key = unquote(re.fullmatch("/hooks/public/t/([^/?]+)", request.path)[1])
            if request.method == "DELETE":
                return 200 if copy.pop(key, None) else 404
            copy[key] = copy.get(key, {}) | json.loads(request.body)
            return 200 if request.method == "PATCH" else 405

        self.respond(respond)
        self.capture()
        self.create(TOLERANT | {"http.body": "row", "http.method": "PATCH", "http.url.path": "/{schema}/{table}/{key}"})
        self.sql(f"""INSERT INTO t VALUES ('a/b?c#é %2e', 'odd'), ('big', {BIG}), ('gone', ''),
                ('..', ''), ('../x', '');
            ALTER TABLE t ADD n int; UPDATE t SET n = 1 WHERE id NOT LIKE '..%';
            UPDATE t SET id = 'moved' WHERE id = '1'; DELETE FROM t WHERE id = 'gone'""")
        expected = json.loads(self.sql("SELECT json_object_agg(id, t) FROM t WHERE id NOT LIKE '..%'"))
        self.wait("the copy equals the table", lambda: copy == expected)
        self.assertIn("note", [request.headers.get("highwater-omitted") for request in self.receiver.requests])
        ids = [request.headers["webhook-id"] for request in self.receiver.requests]
        self.assertEqual(len(ids), len(set(ids)))
        copy.clear()
        self.sql("DELETE FROM t WHERE id = 'big'; TRUNCATE t; INSERT INTO t VALUES ('big', 'last')")
        self.expect("last")
        self.assertRegex(str(self.letters(3)), r"the segment.*worker\.allowed_urls.*TRUNCATE")

    def test_a_delete_waits_for_its_key(self):
        self.capture()
        self.create(TOLERANT | {"http.body": "row"})
        self.arrived(1)
        self.sql("DELETE FROM t")
        self.fails("WEBHOOK_DELETES_COLLECTION")
        self.highwater("connector", "patch", self.name, "http.delete.url.path=/{key}")

        def deleted():
            return [request.path for request in self.receiver.requests if request.method == "DELETE"]

        self.assertEqual(self.wait("the delete arrives", deleted), ["/hooks/1"])

    def test_a_copy_that_may_differ_warns(self):
        def warns(text):
            self.wait(f"the status has {text}", lambda: text in str(self.task()))

        self.capture()
        self.create({"http.body": "row", "http.delete.method": "DELETE", "errors.tolerance": "all"})
        self.committed(3)
        self.assertNotIn("warnings", str(self.task()))
        self.highwater("snapshot", self.topic, "t")
        warns("a snapshot of public.t removed no rows")
        self.sql(f"UPDATE t SET note = {BIG}; UPDATE t SET id = 'moved'; TRUNCATE t")
        warns("without its unchanged large values")
        warns("a TRUNCATE of public.t")
        findings = self.server.rest("GET", "/highwater/v1/doctor")["findings"]
        self.paste(next(finding["do"] for finding in findings if finding["code"] == "WEBHOOK_COPY_DIFFERS"))
        self.wait("the warning ends", lambda: "warnings" not in str(self.task()))
        self.highwater("snapshot", self.topic, "t")
        warns("a snapshot of public.t removed no rows")

    def test_begin_now_is_chosen_once(self):
        self.capture()
        self.create({"begin": "now", "offset.flush.interval.ms": "600000"})
        self.wait("the start is stored", self.offset)
        self.server.kill()
        self.sql("INSERT INTO t VALUES ('2', 'second')")
        self.server.start()
        self.expect("second")
        self.assertNotIn("first", self.delivered())

    def test_masks_cover_keys_and_replays(self):
        self.sql("CREATE TABLE c (card text PRIMARY KEY, note text); INSERT INTO c VALUES ('hidden-0001', 'a')")
        self.capture()
        self.respond(lambda request: 422 if b'"bad"' in request.body else 200)
        self.create(TOLERANT | {"http.masks": '[{"table": "public.c", "column": "card", "keepLast": 4}]'})
        self.expect("****0001")
        self.sql("UPDATE c SET card = 'hidden-0002'; ALTER TABLE c RENAME card TO pan")
        self.sql("INSERT INTO c VALUES ('hidden-0003', 'bad')")
        self.letters(1)
        letters = self.highwater("topic", "read", TOLERANT["errors.deadletterqueue.topic.name"])
        self.assertIn("****0003", letters)
        self.assertNotIn("hidden-0003", letters)
        self.respond(lambda _: 200)
        self.highwater("dead-letters", "replay", self.name)
        self.assertIn({"pan": "****0003"}, [record["key"] for record in self.receiver.accepted()])
        self.highwater("connector", "patch", self.name, "http.body=row")
        self.sql("ALTER TABLE c RENAME TO a; INSERT INTO a VALUES ('hidden-0004', 'b')")
        self.expect("****0004")
        self.highwater("connector", "patch", self.name, "http.url.path=/{key}", "errors.tolerance=none", check=False)
        self.sql("DELETE FROM a")
        self.fails("HTTP_SINK_RECORD_REJECTED")
        self.assertIn("masked key column", self.seen[0]["what"])
        self.assertNotIn("hidden", repr(self.receiver.requests))

    def test_masks_on_a_topic_per_table(self):
        config = json.loads(self.highwater("capture", self.url, "--print"))["config"]
        config |= {"topic.routing": "table", "debezium.defaults": "true"}
        self.server.rest("PUT", f"/connectors/{self.topic}/config", config)
        topic = {"topics": f"{self.topic}.public.t", "consumer.override.metadata.max.age.ms": "200"}
        self.create(topic | {"http.masks": '[{"column": "id"}]'})
        self.expect("first")
        self.sql("ALTER TABLE t RENAME id TO k; UPDATE t SET k = 'hidden'; UPDATE t SET k = 'hidden2', note = 'done'")
        self.expect('"note": "done"')
        self.assertIn(({"k": "****"}, None), [(record["key"], record["value"]) for record in self.receiver.accepted()])
        self.assertNotIn("hidden", repr(self.receiver.requests))

    def test_rules_select_and_warn(self):
        self.capture()
        rules = [{"action": "include", "filter": {"where": {"note": {"in": ["eu"]}}}}]
        self.create({"http.rules": json.dumps(rules), "http.max.concurrent.requests": "1"})
        patched = self.server.run(["connector", "patch", self.name, 'http.masks=[{"column": "typo"}]'])
        self.sql("INSERT INTO t VALUES ('2', 'eu'), ('3', 'us'); UPDATE t SET note = 'undecided' WHERE id = '3'")
        self.wait("the status warns", lambda: "REPLICA IDENTITY FULL" in str(self.task()))
        findings = self.server.rest("GET", "/highwater/v1/doctor")["findings"]
        for text in (patched.stderr, str(findings), self.highwater("status", check=False)):
            self.assertIn("REPLICA IDENTITY FULL", text)
            self.assertIn("typo", text)
        self.sql(next(finding["sql"] for finding in findings if finding["code"] == "rule_undecidable"))
        self.sql("UPDATE t SET note = 'decided' WHERE id = '3'; INSERT INTO t VALUES ('last', 'eu')")
        self.expect('"id": "last"')
        self.assertEqual([row["note"] for row in self.rows()], ["eu", "undecided", "eu"])
        self.wait("the warning ends", lambda: "REPLICA IDENTITY FULL" not in str(self.task()))

    def test_typed_values(self):
        self.sql("""ALTER TABLE t ADD j jsonb DEFAULT '{"n": 0.12345678901234567890123}',
            ADD a int[] DEFAULT '{1,NULL}', ADD at timestamptz DEFAULT '2024-02-29 01:02:03.456789+00'""")
        self.capture()
        self.create({"http.typed.values": "true", "http.body": "row"})
        [request] = self.arrived(1)
        row = json.loads(request.body, parse_float=Decimal)
        self.assertEqual((row["j"], row["a"]), ({"n": Decimal("0.12345678901234567890123")}, [1, None]))
        self.assertRegex(row["at"], r"^2024-02-29T01:02:03\.456789(Z|\+00:00)$")
        self.assertEqual(request.headers["highwater-table"], "public.t")
        self.assertEqual(request.headers["highwater-operation"], "read")

    def test_capture_on_a_running_server(self):
        receiver = self.enterContext(Receiver())
        receiver.respond = lambda _: 401
        command = ["capture", self.url, "--webhook", f"{receiver.origin}/hidden", "--count", "0"]
        refused = self.server.run(command).stderr
        self.assertEqual((self.server.rest("GET", "/connectors"), receiver.requests), ([], []))
        self.assertNotIn("hidden", refused)
        self.addCleanup(self.serve)
        self.addCleanup(self.highwater, "connector", "delete", f"{self.topic}-webhook", check=False)
        self.serve(re.search(r"worker\.allowed_urls = \[.*?\]", refused)[0])
        failed = self.server.run(command)
        self.assertEqual((failed.returncode, len(receiver.requests)), (1, 1), failed.stderr)
        receiver.reset()
        self.highwater(*command)
        wait_until("the row arrives", lambda: "first" in str(receiver.accepted()))
        for request in receiver.requests:
            Webhook(re.search(r"whsec_\S+", failed.stderr)[0]).verify(request.body, request.headers)

    def test_capture_in_the_foreground(self):
        http, kafka = (f"127.0.0.1:{port}" for port in processes.free_ports(2))
        command = ["highwater", "capture", self.url, "--webhook", f"{self.receiver.origin}/own?token=1"]
        command += ["--http-listen", http, "--kafka-listen", kafka, "--data-dir", str(self.folder / "foreground")]
        output = self.folder / "capture.out"
        self.addCleanup(processes.stop, processes.start(command, output, signal.SIGTERM, env=self.environment))
        wait_until("the row arrives", self.rows, details=output.read_text)
        operations = [record["value"]["op"] for record in self.receiver.accepted()]
        self.assertEqual(operations[:3], ["test", "snapshot_begin", "r"])
