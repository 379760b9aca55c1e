"""A removal deletes only the topics, groups and streams that are the pipeline's own."""

# suite: only=a_topic_is_not_owned_by_its_name
# suite: full

import os
import re
import subprocess

from testing.e2e.pipelines.shop import ShopTest
from testing.support import kafka, processes
from testing.support.paths import KAFKA_SCRIPT
from testing.support.server import Server, build
from testing.support.waiting import wait_until

DEAD_LETTERS = "errors.deadletterqueue.topic.name"
TABLE_TOPICS = ["shop.public.customers", "shop.public.orders", "shop.public.salaries"]
TRAIL_TOPICS = ["shop", "shop.schema", "shop.signals", "shop.state"]


class OwnershipTest(ShopTest):
    def hook(self, **settings):
        return {"url": self.receiver.origin + "/hook", "mode": "events", "settings": settings}

    def create_sink(self, name, settings, state="RUNNING"):
        config = {"connector.class": "HttpSink", "http.url": self.receiver.origin + "/" + name} | settings
        self.server.rest("POST", "/connectors", {"name": name, "config": config, "initial_state": state})

    def kcat(self, *arguments, stdin=""):
        command = ["kcat", "-b", self.server.kafka, *arguments]
        subprocess.run(command, input=stdin, text=True, capture_output=True, check=True, timeout=60)

    def await_topics(self, *names):
        wait_until(f"{names} exist", lambda: set(names) <= set(self.traces()))

    def delete(self):
        return self.highwater("pipeline", "delete", "shop", "--yes")

    def expect_traces(self, *names):
        # Kafka's controller confirms a deletion before the broker's metadata shows it.
        wait_until(
            f"only {names} remain", lambda: sorted(self.traces()) == sorted(names), every=0.2, details=self.traces
        )


class Embedded(OwnershipTest):
    def test_a_topic_is_not_owned_by_its_name(self):
        self.serve()
        self.sql("CREATE TABLE unused (id int PRIMARY KEY)")
        foreign = ["shop.payments", "shop.public.unused", "shop.errors"]
        for topic in foreign:
            self.highwater("topic", "create", topic)
        self.create_sink("payments", {"topics": "shop.payments"})
        tolerant = {"topics": "shop.public.orders", "errors.tolerance": "all"}
        hooks = {
            "own": self.hook(**tolerant, **{DEAD_LETTERS: "letters"}),
            "guest": self.hook(**tolerant, **{DEAD_LETTERS: "shop.errors"}),
        }
        self.write(hooks, settings={"topic.routing": "table"})
        self.apply()
        self.await_topics("letters", *TABLE_TOPICS)
        self.kcat("-P", "-t", "shop.public.customers", "-K", ":", stdin="key:of another program\n")

        printed = self.delete()

        self.assertIn("shop.public.customers stays, because it holds records of another program", printed)
        self.expect_traces(*foreign, "payments", "shop.public.customers", "shop.schema")

    def test_described_tables_prove_their_topics_without_the_active_topics(self):
        self.serve("worker.topic_tracking_enable = false")
        self.write({}, settings={"topic.routing": "table"})
        self.apply()
        self.await_topics(*TABLE_TOPICS)
        self.create_sink("orders", {"topics": "shop.public.orders"})
        self.delete()
        self.expect_traces()

    def test_a_pattern_that_has_read_nothing_keeps_the_trail(self):
        self.serve()
        self.write({})
        self.apply()
        self.create_sink("archive", {"topics.regex": "sh.p"}, "PAUSED")

        printed = self.delete()

        self.assertIn("connector archive reads it", printed)
        self.expect_traces("archive", "shop", "shop.schema")
        for remedy in re.findall(r"to delete it: (.*)", printed):
            self.server.run(remedy)
        self.expect_traces("archive")

    def test_an_idle_group_keeps_the_trail_unless_its_sink_was_deleted(self):
        self.serve()
        self.write({})
        self.apply()
        self.create_sink("gone", {"topics": "shop"})
        wait_until("the sink has an offset", lambda: self.server.rest("GET", "/connectors/gone/offsets")["offsets"])
        self.highwater("connector", "delete", "gone")
        self.assertNotIn("stays", self.highwater("pipeline", "delete", "shop", code=3))

        self.kcat("-G", "nightly", "-X", "auto.offset.reset=earliest", "-e", "shop")
        self.assertIn("consumer group nightly reads it", self.delete())
        self.expect_traces("shop", "shop.schema")

    def test_a_removed_destination_keeps_a_group_that_reads_another_topic(self):
        self.serve()
        self.highwater("topic", "create", "payments")
        self.kcat("-P", "-t", "payments", stdin="paid\n")
        self.kcat("-G", "connect-shop-hook", "-X", "auto.offset.reset=earliest", "-e", "payments")
        self.write({"hook": self.hook()})
        self.apply()
        self.write({})
        self.assertIn("it also reads topic payments", self.apply("--yes"))

        self.create_sink("shop-hook", {"topics": "payments"}, "STOPPED")
        offsets = self.server.rest("GET", "/connectors/shop-hook/offsets")["offsets"]
        self.assertIn("payments", [offset["partition"]["kafka_topic"] for offset in offsets])


class Apache(OwnershipTest):
    def start_kafka(self, security, *settings):
        self.log = kafka.Apache(self.folder, *processes.free_ports(1), security)
        self.addCleanup(self.log.stop)
        self.log.run("start", self.log.folder, self.log.port, f"security={security}", *settings)
        self.log.bootstrap = self.log.read("bootstrap")
        self.log.address = self.log.read("internal")

    def join(self, name, settings=""):
        (self.folder / name).mkdir(exist_ok=True)
        self.server = Server(build(), self.folder / name, self.log)
        self.addCleanup(self.server.stop)
        self.serve(settings)
        return self.server

    def install(self, name):
        topics = "".join(f'worker.{kind}_topic = "{name}-{kind}"\n' for kind in ("configs", "offsets", "status"))
        return self.join(name, f'worker.group_id = "{name}"\n{topics}')

    def allow(self, *arguments):
        tool = [os.fspath(KAFKA_SCRIPT), "tool", "kafka-acls", "--bootstrap-server", self.log.address]
        subprocess.run([*tool, "--add", "--allow-principal", "User:app", *arguments], check=True, capture_output=True)

    def streams(self):
        return [item["name"] for item in self.server.rest("GET", "/services/v2/stream")["response"]["items"]]

    def test_missing_rights_keep_the_topics(self):
        self.start_kafka(
            "sasl_plaintext", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        )
        prefixed = ["--resource-pattern-type", "prefixed"]
        operations = [f"--operation={it}" for it in ("Create", "Describe", "DescribeConfigs", "Read", "Write")]
        self.allow(*prefixed, *operations, "--topic=highwater.", "--topic=shop")
        self.allow(*prefixed, "--operation=Read", "--group=highwater", "--group=connect-")
        self.join("server")

        def create_and_delete():
            self.write({"hook": self.hook()})
            self.apply()
            self.await_topics(*TRAIL_TOPICS)
            return self.delete()

        printed = create_and_delete()
        self.assertIn("consumer group connect-shop-hook stays", printed)
        self.assertEqual(re.findall(r"topic (\S+) stays, because not all consumer groups", printed), TRAIL_TOPICS)
        self.expect_traces(*TRAIL_TOPICS)
        for remedy in re.findall(r"to delete it: (highwater topic delete \S+ --yes)", printed):
            self.highwater(*remedy.split()[1:])
        self.expect_traces()

        self.allow("--operation=Describe", "--group=*")
        printed = create_and_delete()
        self.assertEqual(re.findall(r"topic (\S+) stays, because a request", printed), TRAIL_TOPICS)
        for topic in TRAIL_TOPICS:
            self.highwater("topic", "delete", topic, "--yes")
        self.expect_traces()

        self.allow(*prefixed, "--operation=Delete", "--topic=shop")
        create_and_delete()
        self.expect_traces()

    def test_new_installations_share_no_streams_and_existing_ones_keep_theirs(self):
        self.start_kafka("plaintext")
        self.join("first")
        self.highwater("topic", "create", "events")
        self.highwater("stream", "create", "common", "--topic", "events")

        staging = self.install("staging")
        self.assertEqual(self.streams(), [])
        self.highwater("stream", "create", "staged", "--topic", "events")
        staging.stop()
        self.install("staging")
        self.assertEqual(self.streams(), ["staged"])

        # An earlier release leaves the worker's topics, and no streams topic of its own.
        self.install("earlier").stop()
        tool = ["tool", "kafka-topics", "--bootstrap-server", self.log.address]
        self.log.run(*tool, "--delete", "--topic", "highwater.streams-earlier-configs")
        self.install("earlier")
        self.assertEqual(self.streams(), ["common"])
