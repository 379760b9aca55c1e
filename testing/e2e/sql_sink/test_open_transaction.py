"""The start of a sink on Apache Kafka, where a client can hold a transaction open in the offsets topic."""

# suite: part=dead-letters/open-transaction full

import subprocess
import tempfile
import unittest
from pathlib import Path

from testing.support import kafka, processes
from testing.support.server import Server, build
from testing.support.waiting import wait_until


class OpenTransaction(unittest.TestCase):
    def test_a_sink_with_dead_letters_starts(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        home = kafka.make("apache", folder, *processes.free_ports(1))
        self.addCleanup(home.stop)
        home.start()
        server, output = Server(build(), folder, home), Path(self.enterContext(tempfile.TemporaryDirectory()), "out")
        self.addCleanup(server.kill)
        server.configure(f'worker.allowed_paths = ["{output.parent}"]')
        server.start()
        server.run(["topic", "create", "lines"])
        server.run(f"kcat -P -b {server.kafka} -t lines", "first\n")
        config = {"connector.class": "file-sink", "topics": "lines", "file": str(output), "errors.tolerance": "all"}
        config["value.converter"] = "org.apache.kafka.connect.storage.StringConverter"
        config["errors.deadletterqueue.topic.name"] = "dead"
        kcat = ["kcat", "-b", server.kafka, "-t", "highwater.offsets"]
        write = [*kcat, "-P", "-k", "other", "-X", "transactional.id=open", "-X", "transaction.timeout.ms=600000"]
        read = [*kcat, "-C", "-e", "-q", "-X", "isolation.level=read_uncommitted"]
        # kcat reads its input in blocks, and commits when the input ends.
        with subprocess.Popen(write, stdin=subprocess.PIPE, bufsize=0) as writer:
            writer.stdin.write(b"undecided\n" * 1000)
            wait_until("the transaction is open", lambda: b"undecided" in subprocess.check_output(read))
            server.rest("PUT", "/connectors/copy/config", config)
            wait_until("the line arrives", lambda: output.exists() and "first" in output.read_text())
        self.assertIn("were not read in time", Path(server.log).read_text())
