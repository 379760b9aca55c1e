"""Incidents of a full log, of expired records and of a silent source, against a real PostgreSQL."""

# suite: part=retention only=unconfirmed_records_outlive full postgres=18 repeat
# suite: part=recovery/retention only=unconfirmed_records_outlive
# suite: part=retention full postgres=18

import re
import socket
import struct
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from testing.support.http_sink import Receiver
from testing.support.postgres_source import Cluster
from testing.support.server import Server, build
from testing.support.waiting import wait_until
from testing.support.websocket import WebSocket

LOG_BYTES = 4 << 20
# About 1 KiB that cannot be compressed.
BODY = "(SELECT string_agg(sha512(int4send(g * 20 + i)), '') FROM generate_series(1, 16) i)"
DIGEST = "SELECT count(*), sum(hashtext(t::text)) FROM (SELECT * FROM a UNION ALL SELECT * FROM b) t"


class RetentionTest(unittest.TestCase):
    def setUp(self):
        self.database = Cluster()
        self.addCleanup(self.database.stop)
        self.database.run("CREATE DATABASE shop; CREATE DATABASE copy; CREATE DATABASE later")
        self.write("CREATE TABLE a (id int PRIMARY KEY, body bytea); CREATE TABLE b (LIKE a INCLUDING ALL)")
        self.receiver = self.enterContext(Receiver())
        self.server = Server(build(), self.enterContext(tempfile.TemporaryDirectory()))
        self.start_server(LOG_BYTES)
        self.addCleanup(self.server.stop)

    def start_server(self, log_bytes):
        self.server.configure(
            f'log.total_max_bytes = "{log_bytes}"\nlog.retention_interval_ms = 200\n'
            f'worker.offset_flush_interval_ms = 100\nworker.allowed_urls = ["{self.receiver.origin}/hook"]'
        )
        self.server.start()

    def write(self, sql):
        return self.database.run(sql, "shop")

    def insert(self, table, first, last):
        """Writes small transactions, because a sink confirms only whole ones."""
        for start in range(first, last + 1, 500):
            self.write(
                f"INSERT INTO {table} SELECT g, {BODY} FROM generate_series({start}, {min(start + 499, last)}) g"
            )

    def highwater(self, command):
        done = self.server.run(f"highwater {command}")
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def url(self, database):
        return f"postgres://postgres:secret@127.0.0.1:{self.database.port}/{database}"

    def replicate(self, flags="--until-caught-up"):
        return self.highwater(f"replicate {self.url('shop')} {self.url('copy')} {flags}")

    def is_equal(self, target="copy"):
        try:
            return self.database.run(DIGEST, target) == self.write(DIGEST)
        except RuntimeError:
            return False

    def metric(self, name, label=""):
        found = re.search(rf"^highwater_{name}(?:{{[^}}]*{label}[^}}]*}})? (\S+)$", self.server.text("/metrics"), re.M)
        return float(found[1]) if found else None

    def trail_start(self):
        return self.metric("log_start_offset", '"shop"')

    def overview(self, connector):
        return self.server.rest("GET", f"/highwater/v1/connectors/{connector}/overview")

    def wait(self, what, condition):
        return wait_until(what, condition, every=0.2, details=lambda: self.server.run("highwater status").stdout)


class FullLog(RetentionTest):
    def test_a_database_of_ten_times_the_log_is_copied_under_writes(self):
        self.insert("a", 1, 40_000)
        with ThreadPoolExecutor() as pool:
            writes = pool.submit(self.insert, "b", 1, 2000)
            self.assertIn("trail.retention.policy=time", self.replicate("--until-caught-up --verbose"))
            writes.result()
        self.wait("the copy is equal", self.is_equal)

    def create_later_sink(self):
        config = self.server.rest("GET", "/connectors/shop-sink/config")
        config = {key: value.replace("/copy", "/later") for key, value in config.items() if "password" not in key}
        config |= {"name": "later", "connection.password": "secret"}
        self.server.rest("PUT", "/connectors/later/config", config)

    def add_later_sink(self):
        self.insert("a", 1, 5000)
        self.insert("b", 1, 5000)
        self.replicate()
        self.create_later_sink()
        self.wait("the new sink reads as the source writes", lambda: "Copying" in self.overview("later")["sentence"])

    def assert_both_complete(self):
        self.write("DELETE FROM a WHERE id % 100 = 0; UPDATE b SET body = 'x' WHERE id % 100 = 0")
        self.wait("the copy ends", lambda: self.overview("later")["state"] in ("moving", "idle"))
        self.wait("both copies are equal", lambda: self.is_equal("later") and self.is_equal())
        for sink in ("later", "shop-sink"):
            self.assertEqual(self.metric("sink_moves_total", f'"{sink}"'), 0)

    def test_a_later_destination_gets_every_row(self):
        self.add_later_sink()
        self.highwater("connector restart later")
        self.assert_both_complete()

    def test_a_finished_copy_is_not_repeated_after_a_restart(self):
        self.add_later_sink()
        self.wait("the copy ends", lambda: self.overview("later")["state"] in ("moving", "idle"))
        self.wait("the copy is equal", lambda: self.is_equal("later"))
        self.server.stop()
        self.server.start()
        self.wait("the sink is current", lambda: "every change" in self.overview("later")["sentence"])
        self.assertLess(self.metric("source_records_total"), 100)

    def test_the_baseline_that_fills_the_log_is_read_once(self):
        self.insert("a", 1, 5000)
        self.replicate()
        # The new process finds an empty log, and so expects the baseline to fit.
        self.highwater("topic set shop segment.ms=100 retention.ms=1")
        self.wait("the trail is empty", lambda: self.trail_start() > 5000)
        self.highwater("topic set shop retention.ms=-1")
        self.server.stop()
        self.server.start()
        self.create_later_sink()
        self.wait("the copy is equal", lambda: self.is_equal("later"))
        self.wait("the copy ends", lambda: self.overview("later")["state"] in ("moving", "idle"))
        self.assertLess(self.metric("source_records_total"), 5100)

    def test_a_later_destination_gets_every_row_after_a_crash(self):
        self.add_later_sink()
        start = self.trail_start()
        self.wait("a part of the baseline is freed", lambda: self.trail_start() > start + 3000)
        self.server.kill()
        self.server.start()
        self.assert_both_complete()

    def test_a_later_webhook_gets_every_row(self):
        self.insert("a", 1, 5000)
        self.replicate()
        config = {"connector.class": "HttpSink", "topics": "shop", "http.url": f"{self.receiver.origin}/hook"}
        self.server.rest("PUT", "/connectors/hook/config", config)

        def rows():
            return {it["value"]["after"]["id"] for it in self.receiver.accepted() if it["value"].get("after")}

        self.wait("the receiver has every row", lambda: len(rows()) == 5000)

    def commit_as_group(self):
        """Sends OffsetCommit, version 2."""
        group = struct.pack(">h5sihq", 5, b"other", -1, 0, -1)
        request = struct.pack(">hhih", 8, 2, 0, 0) + group + struct.pack(">ih4siiqh", 1, 4, b"shop", 1, 0, 0, 0)
        host, _, port = self.server.kafka.rpartition(":")
        with socket.create_connection((host, int(port))) as connection, connection.makefile("rb") as stream:
            connection.sendall(struct.pack(">i", len(request)) + request)
            self.assertEqual(stream.read(int.from_bytes(stream.read(4)))[-2:], b"\0\0")

    def assert_nothing_is_freed(self):
        self.insert("a", 1, 6000)
        self.wait("the source is blocked", lambda: self.overview("shop")["state"] == "blocked")
        # Several decisions fall between two measurements of the same wait.
        self.wait("the wait has lasted", lambda: (self.metric("sink_staleness_seconds") or 0) > 15)
        self.assertEqual((self.trail_start(), self.metric("log_full")), (0, 1))

    def test_any_other_reader_keeps_the_records(self):
        self.replicate()
        for keep, release in [
            ("stream create app --trail shop", "stream delete app"),
            ("topic hold shop audit --offset 0", "topic release shop audit"),
            ("connector stop shop-sink", "connector resume shop-sink"),
        ]:
            with self.subTest(keep):
                start = int(self.trail_start())
                self.highwater(keep.replace("--offset 0", f"--offset {start}"))
                self.write("TRUNCATE a")
                self.insert("a", 1, 6000)
                self.wait("the source is blocked", lambda: self.overview("shop")["state"] == "blocked")
                if "stop" not in keep:
                    self.assertEqual(self.trail_start(), start)
                self.highwater(release)
                self.wait("the copy is equal", self.is_equal)
                self.replicate()

    def test_a_resumed_sink_frees_a_log_that_is_over_its_limit(self):
        self.replicate()
        self.highwater("connector stop shop-sink")
        self.insert("a", 1, 6000)
        self.wait("the source is blocked", lambda: self.overview("shop")["state"] == "blocked")
        # The lower limit leaves no room for even the smallest record, such as the group's membership.
        self.server.stop()
        self.start_server(LOG_BYTES * 3 // 4)
        self.highwater("connector resume shop-sink")
        self.wait("the copy is equal", self.is_equal)

    def test_another_group_keeps_the_records(self):
        self.replicate()
        self.commit_as_group()
        self.assert_nothing_is_freed()

    def test_a_stalled_first_copy_says_so_and_releases_its_locks(self):
        self.insert("a", 1, 50_000)
        settings = "--set trail.retention.policy=time --set producer.override.delivery.timeout.ms=3000"
        self.replicate(f"--detach {settings}")
        self.wait("the source is blocked", lambda: "LOG_NO_SPACE" in self.server.run("highwater status").stdout)
        self.wait("the task gives up", lambda: self.metric("task_failures_total", '"shop"'))
        self.write("SET lock_timeout = '60s'; BEGIN; LOCK TABLE a; COMMIT")
        self.highwater(
            "connector patch shop trail.retention.policy=readers producer.override.delivery.timeout.ms=120000"
        )
        self.wait("the copy is equal", self.is_equal)


class WebhookTest(RetentionTest):
    def start_webhook(self, flags="", settings=()):
        self.replicate(f"--until-caught-up {flags}")
        config = {"connector.class": "HttpSink", "topics": "shop", "http.url": f"{self.receiver.origin}/hook"}
        self.server.rest("PUT", "/connectors/hook/config", config | dict(settings))
        self.insert("a", 1, 1)
        self.wait("the webhook runs", lambda: 1 in self.received())

    def stop_webhook_and_expire(self, flags="", settings=()):
        self.start_webhook(flags, settings)
        self.highwater("connector stop hook")
        self.highwater("topic set shop segment.ms=100")
        self.insert("a", 2, 2)
        self.replicate()
        self.wait("the time left is known", lambda: self.metric("sink_retention_left_seconds", '"hook"'))
        self.highwater("topic set shop retention.ms=1")

    def values(self):
        return [record["value"] for record in self.receiver.accepted()]

    def received(self):
        return [value["after"]["id"] for value in self.values() if value.get("after")]

    def assert_loss_is_reported(self):
        self.wait("the metric shows the loss", lambda: self.metric("sink_lost_records", '"hook"'))
        self.assertIn("retention has deleted", self.server.run("highwater status").stdout)
        self.highwater("topic set shop retention.ms=-1")
        self.highwater("connector resume hook")
        self.wait("the receiver gets a gap", lambda: any(it.get("code") == "SINK_MOVED" for it in self.values()))


class Sparing(WebhookTest):
    def test_a_paused_webhook_degrades_the_pipeline_and_then_blocks_the_source_without_a_loss(self):
        self.start_webhook()
        self.highwater("connector delete shop-sink")
        self.highwater("pipeline pause shop")
        self.insert("a", 2, 1500)
        self.wait("the webhook warns", lambda: "filling the log" in str(self.overview("hook")["warnings"]))
        self.assertIn("degraded", self.highwater("pipeline list"))
        self.assertEqual(self.metric("log_full"), 0)

        self.highwater("topic set shop retention.ms=1")
        self.insert("a", 1501, 6000)
        self.wait("the source is blocked", lambda: self.overview("shop")["state"] == "blocked")
        self.highwater("pipeline resume shop")
        self.wait("the receiver has every row", lambda: len(set(self.received())) == 6000)
        self.assertNotIn("gap", [value["op"] for value in self.values()])

    def test_a_webhook_is_given_up_past_the_wal_budget_unless_it_is_always_kept(self):
        self.start_webhook("--set trail.wal.budget.bytes=1", {"keep": "always"})
        self.highwater("connector delete shop-sink")
        self.highwater("connector stop hook")
        self.insert("a", 2, 6000)
        self.wait("the source is blocked", lambda: self.overview("shop")["state"] == "blocked")
        # The WAL is measured several times during this wait.
        blocked_at = self.wait("the webhook is measured", lambda: self.metric("sink_staleness_seconds", '"hook"'))
        self.wait("the wait has lasted", lambda: self.metric("sink_staleness_seconds", '"hook"') > blocked_at + 15)
        self.assertFalse(self.metric("sink_lost_records", '"hook"'))

        self.highwater("connector patch hook keep=auto")
        self.assert_loss_is_reported()
        self.wait("the last row arrives", lambda: 6000 in self.received())

    def test_a_listed_consumer_keeps_its_position(self):
        self.replicate()
        self.highwater("topic set shop segment.bytes=1024")
        self.server.rest("POST", "/services/v2/stream/app", {"source": {"trail": "shop"}, "consumers": ["billing"]})
        # A new process spares every trail until it knows the readers.
        self.server.stop()
        self.server.start()
        for row in 1, 2, 3:
            self.insert("a", row, row)
            self.replicate()
        url = f"ws://{self.server.http}/services/v2/stream/app?consumer=billing&begin=now"
        with closing(WebSocket(url)) as client:
            self.insert("a", 4242, 4242)
            self.assertTrue(any("4242" in message for message in client.messages()))
        self.replicate()

        self.highwater("topic set shop retention.ms=1")
        self.wait("the earlier records expire", self.trail_start)
        self.assertIn('"id":4242', self.highwater("topic read shop"))


class Expiry(WebhookTest):
    def lose_a_record(self, settings):
        self.stop_webhook_and_expire("--set trail.retention.policy=time", settings | {"keep": "retention"})

    def test_unconfirmed_records_outlive_the_retention_time_and_a_restart(self):
        self.stop_webhook_and_expire("--set trail.retention.policy=time")
        self.server.stop()
        self.server.start()
        self.wait("the record is overdue", lambda: (self.metric("sink_retention_left_seconds", '"hook"') or 0) < 0)
        self.highwater("connector resume hook")
        self.wait("the row arrives", lambda: 2 in self.received())
        self.assertNotIn("gap", [value["op"] for value in self.values()])

    def test_the_extension_yields_to_the_source_and_the_loss_is_reported(self):
        self.stop_webhook_and_expire(settings={"keep": "retention"})
        self.highwater("topic set shop retention.ms=1000")
        self.highwater("connector delete shop-sink")
        self.insert("b", 1, 6000)
        self.assert_loss_is_reported()

    def assert_loss_lasts_until_the_operator_clears_it(self, settings):
        self.lose_a_record(settings)
        self.assert_loss_is_reported()
        self.insert("a", 1000, 1000)
        self.wait("a later row arrives", lambda: 1000 in self.received())
        self.wait("its offset is committed", lambda: self.metric("sink_retention_left_seconds", '"hook"') is None)
        self.server.kill()
        self.server.start()
        self.wait("the sink is measured", lambda: self.metric("sink_lost_records", '"hook"') is not None)
        self.assertGreater(self.metric("sink_lost_records", '"hook"'), 0)
        self.wait("the sink warns", lambda: "before they were sent" in str(self.overview("hook")["warnings"]))
        self.assertNotIn("has every change", self.overview("hook")["sentence"])
        self.assertIn("highwater connector restart hook", self.server.run("highwater doctor").stdout)
        self.highwater("connector restart hook")
        self.wait("the warnings end", lambda: not self.overview("hook")["warnings"])
        self.assertEqual(self.metric("sink_lost_records", '"hook"'), 0)

    def test_the_loss_of_a_copy_outlives_a_crash(self):
        self.lose_a_record({"http.mode": "copy"})
        self.assert_loss_is_reported()
        self.insert("a", 1000, 1000)
        self.wait("a later row arrives", lambda: 1000 in self.received())
        self.wait("the metric keeps the loss", lambda: self.metric("sink_lost_records", '"hook"'))
        self.assertNotIn("has every change", self.overview("hook")["sentence"])
        self.server.kill()
        self.server.start()
        self.wait("the sink warns", lambda: "SINK_HISTORY_INCOMPLETE" in str(self.overview("hook")["warnings"]))
        self.highwater("connector patch hook begin=earliest")
        self.wait("the warning ends", lambda: not self.overview("hook")["warnings"])

    def test_begin_earliest_hides_no_later_loss(self):
        self.assert_loss_lasts_until_the_operator_clears_it({"http.mode": "copy", "begin": "earliest"})

    def test_the_loss_of_events_outlives_a_crash(self):
        self.assert_loss_lasts_until_the_operator_clears_it({"http.mode": "events", "begin": "earliest"})

    def test_a_receiver_of_rows_gets_the_gap_at_its_own_path_and_may_refuse_it(self):
        self.receiver.respond = lambda request: 404 if "gap" in request.path else 200
        settings = {"http.url.path": "/{table}/{key}", "http.method": "PUT"}
        self.lose_a_record(settings)
        self.wait("the metric shows the loss", lambda: self.metric("sink_lost_records", '"hook"'))
        self.highwater("topic set shop retention.ms=-1")
        self.highwater("connector resume hook")
        self.insert("a", 1000, 1000)
        self.wait("a later row arrives", lambda: 1000 in self.received())
        (gap,) = self.wait("the gap arrives", lambda: [it for it in self.receiver.requests if it.status == 404])
        self.assertEqual((gap.method, gap.path), ("POST", "/hook/_highwater/v1/notices/gap"))
        self.assertEqual(gap.records[0]["value"]["code"], "SINK_MOVED")

    def test_a_loss_under_the_time_policy_is_reported(self):
        self.lose_a_record({})
        self.assert_loss_is_reported()


class Freshness(RetentionTest):
    def fact(self, connector, name):
        status = self.server.rest("GET", f"/connectors/{connector}/status")
        return status["connector"]["highwater"].get("facts", {}).get(name, "")

    def complete_until(self):
        return self.fact("shop-sink", "complete_until")

    def now(self):
        return self.write("""SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')""")

    def test_each_sink_of_per_table_topics_is_measured_by_its_own_partitions(self):
        def reaches(connector, time):
            self.wait(f"{connector} passes {time}", lambda: self.fact(connector, "delivered_until") > time)

        self.insert("a", 1, 1)
        self.insert("b", 1, 1)
        login = {"hostname": "127.0.0.1", "port": self.database.port, "user": "postgres", "password": "secret"}
        source = {f"database.{key}": str(value) for key, value in login.items()} | {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.dbname": "shop",
            "topic.prefix": "shop",
            "topic.routing": "table",
            "topic.creation.default.partitions": "3",
            "trail.freshness.interval.ms": "500",
        }
        self.server.rest("PUT", "/connectors/shop/config", source)
        reaches("shop", self.now())
        hook = {"connector.class": "HttpSink", "http.url": f"{self.receiver.origin}/hook"}
        self.server.rest("PUT", "/connectors/one/config", hook | {"topics": "shop.public.a"})
        self.server.rest("PUT", "/connectors/all/config", hook | {"topics.regex": "shop.public.*"})
        reaches("all", self.now())
        self.highwater("connector stop all")
        self.insert("b", 2, 2)
        written = self.now()
        reaches("one", written)
        self.assertLessEqual(self.fact("all", "delivered_until"), written)
        self.assertGreater(self.metric("sink_staleness_seconds", '"all"'), self.metric("source_staleness_seconds"))
        self.assertGreater(self.metric("sink_retention_left_seconds", '"all"'), 0)
        self.assertEqual(self.fact("one", "complete_until"), "")
        self.highwater("connector resume all")
        reaches("all", written)
        self.highwater("connector stop shop")
        self.wait("the source is stale", lambda: self.metric("source_staleness_seconds") > 8)
        self.assertGreater(self.metric("sink_staleness_seconds", '"one"'), 8)

    def test_staleness_outlives_a_crash(self):
        self.replicate("--until-caught-up --set trail.freshness.interval.ms=500")
        self.highwater("connector stop shop-sink")
        self.insert("a", 1, 1)
        self.wait("the copy is stale", lambda: (self.metric("sink_staleness_seconds") or 0) > 15)
        self.server.kill()
        self.server.start()
        self.assertGreater(self.wait("the sink is measured", lambda: self.metric("sink_staleness_seconds")), 15)
        self.highwater("connector resume shop-sink")
        self.wait("the copy is fresh", lambda: self.metric("sink_staleness_seconds") < 15)

    def test_a_paused_snapshot_is_no_silence(self):
        self.write("CREATE TABLE signals (id text PRIMARY KEY, type text, data text)")
        settings = "--set trail.freshness.interval.ms=500 --set signal.data.collection=public.signals"
        self.replicate(f"--until-caught-up {settings}")
        self.write("INSERT INTO signals VALUES ('1', 'pause-snapshot', '{}')")
        self.write("""INSERT INTO signals VALUES ('2', 'execute-snapshot', '{"data-collections": ["public.a"]}')""")
        self.wait("the copy is stale", lambda: (self.metric("sink_staleness_seconds") or 0) > 45)
        self.assertEqual((self.overview("shop")["state"], self.metric("source_silent_seconds")), ("snapshot", None))

    def test_freshness_advances_only_with_evidence(self):
        self.replicate("--until-caught-up --set trail.freshness.interval.ms=500")
        idle = self.now()
        self.wait("an idle source proves freshness", lambda: self.complete_until() > idle)
        self.assertIsNotNone(self.metric("source_retained_bytes"))
        # A WAL sender that stands still keeps its connection, and sends nothing.
        if self.database.version < 17:
            self.skipTest("synchronized_standby_slots needs PostgreSQL 17")
        self.highwater("connector patch shop slot.failover=true")
        self.write("SELECT pg_create_physical_replication_slot('standby', true)")
        self.write("ALTER SYSTEM SET synchronized_standby_slots = 'standby'; SELECT pg_reload_conf()")
        self.insert("a", 1, 1)
        written = self.now()
        self.wait("the source is silent", lambda: self.metric("source_silent_seconds"))
        self.assertEqual(self.overview("shop")["state"], "waiting")
        self.assertLessEqual(self.complete_until(), written)
        self.assertGreater(self.metric("sink_staleness_seconds"), 20)
        self.write("ALTER SYSTEM RESET synchronized_standby_slots; SELECT pg_reload_conf()")
        self.wait("freshness advances", lambda: self.complete_until() > written)
        self.assertTrue(self.is_equal())
