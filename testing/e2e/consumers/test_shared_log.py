"""Streams and sinks start without delay on two servers that share Apache Kafka."""

# suite: part=consumers/shared-log full

import subprocess
import unittest
from contextlib import ExitStack

from testing.e2e.consumers.pipeline import Pipeline
from testing.support import postgres
from testing.support.waiting import wait_until


class SharedLog(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.pipeline = Pipeline(cls.enterClassContext(ExitStack()), "postgres", "apache")
        cls.pipeline.capture()

    def test_a_new_stream_is_known_everywhere(self):
        creator, other = self.pipeline.servers
        for path in (f"/services/v2/stream/new{number}" for number in range(10)):
            creator.rest("POST", path, {"source": {"trail": "shop"}})
            self.assertTrue(other.responds(path))

    def test_a_sink_ignores_an_open_offsets_transaction(self):
        server = self.pipeline.servers[0]
        port = server.rest("GET", "/connectors/shop/config")["database.port"]
        config = {
            "connector.class": "SqlSink",
            "topics": "shop",
            "connection.url": f"postgres://127.0.0.1:{port}/postgres",
            "connection.username": postgres.ADMIN,
            "connection.password": postgres.ADMIN_PASSWORD,
        }
        command = ["kcat", "-q", "-b", server.kafka, "-t", "highwater.offsets"]
        settings = ["-X", "transactional.id=open", "-X", "transaction.timeout.ms=600000"]
        uncommitted = [*command, "-C", "-e", "-X", "isolation.level=read_uncommitted"]

        def has_progressed():
            offsets = server.rest("GET", "/connectors/copy/offsets")["offsets"]
            return any(entry["offset"]["kafka_offset"] for entry in offsets)

        # kcat reads its input in blocks, and commits when the input ends.
        with subprocess.Popen([*command, "-P", "-k", "other", *settings], stdin=subprocess.PIPE, bufsize=0) as writer:
            writer.stdin.write(b"undecided\n" * 1000)
            wait_until("the transaction is open", lambda: b"undecided" in subprocess.check_output(uncommitted))
            server.rest("PUT", "/connectors/copy/config", config)
            wait_until("the sink commits records", has_progressed)
