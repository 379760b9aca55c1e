"""New sinks start with the current rows after retention has deleted the first snapshot."""

# suite: only=.Slow.,webhooks_choose_and_share full

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import takewhile

from testing.e2e.sql_sink.sink_test import FOLLOW, FOLLOWED, SinkTest
from testing.support.http_sink import SECRET, Receiver
from testing.support.websocket import WebSocket


class BaselineTest(SinkTest):
    @classmethod
    def setUpClass(cls):
        cls.receiver = cls.enterClassContext(Receiver())
        super().setUpClass()

    @classmethod
    def serve(cls, settings="", allowed="files"):
        urls = json.dumps([f"{cls.receiver.origin}/hooks"])
        super().serve(f"log.retention_interval_ms = 200\nworker.allowed_urls = {urls}", allowed)

    def setUp(self):
        super().setUp()
        self.receiver.reset()

    def trail(self):
        return self.highwater("topic", "read", self.name, check=False)

    def log(self, note):
        self.insert(note)
        self.wait("the row is in the trail", lambda: note in self.trail())

    def expire(self):
        self.highwater("topic", "set", self.name, "retention.ms=1")
        self.wait("retention empties the trail", lambda: '"op"' not in self.trail())
        self.highwater("topic", "set", self.name, "retention.ms=-1")

    def hook(self, label, **settings):
        config = {
            "connector.class": "HttpSink",
            "topics": self.name,
            "http.url": f"{self.receiver.origin}/hooks/{label}",
            "http.signing.secrets": SECRET,
            "http.retry.max.backoff.ms": "1000",
            "offset.flush.interval.ms": "50",
        }
        self.server.rest("PUT", f"/connectors/{self.name}-{label}/config", config | settings)
        self.addCleanup(self.highwater, "connector", "delete", f"{self.name}-{label}", check=False)

    def committed(self, suffix=""):
        offsets = self.server.rest("GET", f"/connectors/{self.name}{suffix}/offsets")["offsets"]
        return offsets[0]["offset"]["kafka_offset"] if offsets else 0

    def receives(self, label, *notes):
        def received():
            own = [sent for sent in self.receiver.requests if sent.path.endswith(label) and sent.status == 200]
            rows = [record["value"].get("after") for sent in own for record in sent.records]
            return sorted(row["note"] for row in rows if row)

        self.wait(f"{label} has {notes}", lambda: set(received()) >= set(notes))
        self.assertEqual(received(), sorted(notes))


class Baselines(BaselineTest):
    def test_webhooks_choose_and_share(self):
        self.replicate()
        self.log("lost")
        self.expect("lost")
        self.expire()
        self.log("kept")
        self.hook("history")
        self.hook("now", begin="now")
        start = self.wait("the start is stored", lambda: self.committed("-now"))
        for number in range(4):
            self.hook(f"rows{number}", begin="snapshot")
        for number in range(4):
            self.receives(f"rows{number}", "first", "lost", "kept")
        self.assertEqual(self.trail().count("snapshot_begin"), 1)
        # The old sink's checkpoint passes the baseline, so its deletion is no loss.
        self.wait("the SQL sink passes the baseline", lambda: self.committed() == start + 5)
        self.assertEqual(self.fact("rows_written"), "3")
        self.expire()
        self.stop()
        self.resume()
        self.log("later")
        self.expect("later")
        self.receives("history", "kept", "later")
        self.receives("now", "later")
        self.receives("rows0", "first", "lost", "kept", "later")

    def test_a_new_sql_sink_is_complete(self):
        self.source("""CREATE TABLE empty (id int PRIMARY KEY); CREATE TABLE gone (id int PRIMARY KEY);
            CREATE TABLE old (id int PRIMARY KEY); INSERT INTO old VALUES (1);
            CREATE TABLE bag (n int); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO bag VALUES (7), (7)""")
        self.capture(FOLLOWED)
        self.log("lost")
        self.expire()
        self.highwater("snapshot", f"{self.name}-source", "t", "--wait")
        self.source("INSERT INTO gone VALUES (1); INSERT INTO old VALUES (2)")
        self.log("kept")
        self.source("DROP TABLE gone; ALTER TABLE old RENAME TO new")
        self.wait("the rename is in the trail", lambda: "table_renamed" in self.trail())
        # The sink gets this transaction's first change, but not its last.
        self.source("BEGIN; DELETE FROM t WHERE id = 1; INSERT INTO bag VALUES (8); COMMIT")
        self.highwater("connector", "pause", f"{self.name}-source")
        self.create(FOLLOW)
        self.wait("the sink says why it waits", lambda: "(PAUSED) to read the current rows" in str(self.task()))
        self.server.kill()
        self.server.start()
        self.highwater("connector", "resume", f"{self.name}-source")
        self.shows("SELECT n FROM bag", "7", "7", "8")
        self.shows("SELECT id FROM new", "1", "2")
        self.shows("SELECT note FROM t", "lost", "kept")
        self.has_tables("t", "bag", "empty", "new")
        self.has_no_warning()

    def test_a_kill_inside_the_baseline(self):
        self.capture()
        self.log("lost")
        self.expire()
        end = 4
        self.receiver.respond = lambda request: 503 if b'"lost"' in request.body else 200
        self.hook("rows", begin="snapshot")
        self.wait("the mark and one row are committed", lambda: self.committed("-rows") == end + 2)
        self.server.kill()
        self.receiver.respond = lambda _: 200
        self.server.start()
        self.receives("rows", "first", "lost")


class Slow(BaselineTest):
    def test_a_hundred_consumers_share_a_read(self):
        self.capture()
        self.log("lost")
        self.expire()
        self.highwater("stream", "create", "crowd", "--trail", self.name)

        def read(_):
            url = f"ws://{self.server.http}/services/v2/stream/crowd?begin=snapshot&heartbeat=30"
            with closing(WebSocket(url)) as socket:
                records = (record for message in socket.messages() for record in json.loads(message))
                before = takewhile(lambda record: record.get("op_type") != "CAUGHT_UP", records)
                return [record["after"]["note"] for record in before if record.get("after")]

        with ThreadPoolExecutor(100) as pool:
            self.assertEqual(list(pool.map(read, range(100))), [["first", "lost"]] * 100)
        self.log("later")
        self.assertEqual(self.trail().count("snapshot_begin"), 1)

    def test_now_on_a_topic_that_appears_later(self):
        self.hook("now", begin="now", **{"consumer.override.metadata.max.age.ms": "3000"})
        status = f"/connectors/{self.name}-now/status"
        self.wait("the sink waits for its topic", lambda: "Waiting for" in str(self.server.rest("GET", status)))
        self.capture()
        self.receives("now", "first")
        with self.assertRaisesRegex(Exception, "cannot be now with topics.regex"):
            self.hook("any", begin="now", topics="", **{"topics.regex": "shop.*"})

    def test_an_uncaptured_table_is_not_sent(self):
        self.source("CREATE TABLE u (id int PRIMARY KEY, note text)")
        self.capture()
        self.source("INSERT INTO u VALUES (1, 'uncaptured')")
        self.log("kept")
        self.highwater("connector", "patch", f"{self.name}-source", "table.include.list=public.t")
        self.log("later")
        for label in ("one", "two"):
            self.hook(label, begin="snapshot")
            self.receives(label, "first", "kept", "later")
        self.assertEqual(self.trail().count("snapshot_begin"), 3)

    def test_incomplete_history_and_its_remedy(self):
        self.capture({"snapshot.mode": "no_data"})
        self.log("lost")
        self.expire()
        self.log("kept")
        self.create()
        self.expect("kept")
        self.server.kill()
        self.server.start()
        self.wait("the doctor warns", lambda: "SINK_HISTORY_INCOMPLETE" in self.highwater("doctor", check=False))
        self.assertIn("SINK_HISTORY_INCOMPLETE", self.highwater("status", check=False))
        self.highwater("snapshot", f"{self.name}-source", "public.t", "--wait")
        self.highwater("connector", "patch", self.name, "begin=earliest")
        self.shows("SELECT note FROM t", "first", "lost", "kept")
        self.has_no_warning()

    def test_a_failed_read_and_its_remedy(self):
        self.source("CREATE ROLE reader LOGIN REPLICATION SUPERUSER PASSWORD 'reader-password'")
        self.capture({"database.user": "reader", "database.password": "reader-password"})
        self.log("lost")
        self.expire()
        self.source("ALTER ROLE reader NOSUPERUSER")
        self.create()
        remedy = self.fails("BASELINE_FAILED")
        self.assertIn("permission denied", self.seen[0]["what"])
        self.log("still streams")
        self.source("ALTER ROLE reader SUPERUSER")
        self.paste(remedy)
        self.shows("SELECT note FROM t", "first", "lost", "still streams")

    def test_no_source_and_its_remedy(self):
        self.capture()
        self.log("kept")
        self.highwater("connector", "delete", f"{self.name}-source")
        self.create({"begin": "snapshot"})
        self.follow("BASELINE_FAILED")
        self.expect("kept")

    def test_mysql_cascades(self):
        self.start_mysql()
        self.mysql.run("""CREATE DATABASE shop; USE shop; CREATE TABLE parent (id int PRIMARY KEY);
            CREATE TABLE child (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE);
            INSERT INTO parent VALUES (1), (2), (3); INSERT INTO child VALUES (1), (2), (3)""")
        config = {"connector.class": "mysql", "topic.prefix": self.name, "database.include.list": "shop"}
        self.server.rest("PUT", "/connectors/shop/config", config | self.mysql.login())
        self.addCleanup(self.highwater, "connector", "delete", "shop")
        self.wait("the first snapshot ends", lambda: self.trail().count("snapshot_end") == 2)
        self.expire()
        self.highwater("snapshot", "shop", "child", "--wait")
        self.mysql.run("DELETE FROM shop.parent WHERE id = 1")
        self.create({"table.name.format": "${source.table}"})
        self.shows("SELECT id FROM child", "2", "3")
