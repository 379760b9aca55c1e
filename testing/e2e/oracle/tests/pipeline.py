"""A real server that captures a simulated Oracle database, for the tests in this folder."""

import json
import subprocess
import tempfile
import unittest

from testing.demos.oracle.oracle_truth import read_lines, read_tables, write_books
from testing.support import processes
from testing.support.oracle_database import Database, build
from testing.support.server import RestError, Server
from testing.support.waiting import wait_until

__all__ = ["PipelineTest", "RestError", "read_tables"]

TIMEOUT = 120


class PipelineTest(unittest.TestCase):
    """Starts a server for each test. The connector's name is `self.name`, and its topic prefix is `cdc`."""

    name = "orders-cdc"

    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="highwater-oracle-")
        self.addCleanup(folder.cleanup)
        self.folder = folder.name
        binary, self.simulator, _ = build()
        self.server = Server(binary, self.folder)
        self.server.configure('[worker]\nexactly_once_source_support = "enabled"\n')
        self.server.start()
        self.addCleanup(self.server.stop)

    def simulate(self, **settings):
        self.database = Database(self.folder, "cdc", 23, **{"threads": 1, "pdbs": 1, "seed": 1} | settings)
        self.addCleanup(processes.kill, self.database.child)
        return self.database.connector() | {"cdc.database.pdbs": "PDB1", "cdc.heartbeat.interval.ms": "200"}

    def work(self):
        """Lets the database perform all its actions, and returns its committed transactions."""
        self.database.begin()
        self.until("the database rests", self.database.is_at_rest)
        write_books(self.simulator, self.database.folder, self.folder)
        return read_lines(self.folder, "history")

    def until(self, what, condition):
        return wait_until(what, condition, every=0.1)

    def rest(self, method, path, body=None):
        return self.server.rest(method, f"/connectors/{self.name}{path}", body)

    def create(self, config):
        self.server.rest("POST", "/connectors", {"name": self.name, "config": config})
        return self.until("an offset is stored", self.offset)

    def offset(self):
        stored = self.rest("GET", "/offsets")["offsets"]
        return stored[0]["offset"] if stored else {}

    def task(self):
        return (self.rest("GET", "/status")["tasks"] or [{}])[0]

    def facts(self):
        return self.task().get("highwater", {}).get("facts", {})

    def catch_up(self):
        """Waits until a stored offset covers the database's last commit."""
        last = self.database.last_commit()
        self.until("the redo is read", lambda: int(self.facts().get("mined_to_scn", 0)) > last)
        beats = len(self.records("cdc.cdc.heartbeat"))
        self.until("a later heartbeat", lambda: len(self.records("cdc.cdc.heartbeat")) > beats + 1)

    def cli(self, *words):
        return self.server.run(words)

    def kcat(self, *words, text=b""):
        command = ["kcat", "-b", self.server.kafka, "-q", "-X", "fetch.wait.max.ms=10", *words]
        return subprocess.run(command, input=text, capture_output=True, timeout=TIMEOUT).stdout

    def records(self, topic):
        """Returns the headers and the JSON value of each record that has a value."""
        found = []
        for line in self.kcat("-C", "-t", topic, "-e", "-J").splitlines():
            record = json.loads(line)
            headers = record.get("headers", [])
            if record["payload"]:
                found.append((dict(zip(headers[::2], headers[1::2], strict=True)), json.loads(record["payload"])))
        return found

    def values(self, topic):
        return [value for _, value in self.records(topic)]

    def events(self, kind):
        return [event["details"] for event in self.values("cdc.cdc.ops") if event["type"] == kind]

    def produce(self, topic, value):
        self.kcat("-P", "-t", topic, "-k", "cdc", text=json.dumps(value).encode())
