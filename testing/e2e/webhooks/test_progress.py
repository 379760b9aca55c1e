"""A sink's state, lag and metrics follow what its target has confirmed (rule U7).

A task counts as blocked after 30 s, so one test runs all kinds of failure side by side.
"""

# suite: full

import json
import os
import re
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, ClassVar

from testing.support.http_sink import HttpSinkTest, Request, Response
from testing.support.postgres_source import Cluster
from testing.support.servicenow_instance import Instance, build
from testing.support.waiting import wait_until

ROWS = 6
HOOKS = ["status-503", "status-429", "hangs", "one-key"]
RECOVERING = [*HOOKS, "sql-locked", "sql-down"]
FAILING = [*RECOVERING, "refused", "servicenow"]
HEALTHY = ["webhook", "slow", "filtered", "file", "sql"]
PLAIN_JSON = {
    f"{part}.converter{option}": value
    for part in ("key", "value")
    for option, value in (("", "JsonConverter"), (".schemas.enable", "false"))
}


class Progress(HttpSinkTest):
    closed_url: ClassVar[str]

    @classmethod
    def setUpClass(cls) -> None:
        # Bound and not listening, so that every connection is refused.
        closed = cls.enterClassContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        cls.closed_url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        super().setUpClass()

    @classmethod
    def urls(cls) -> list[str]:
        return [*super().urls(), cls.closed_url]

    def setUp(self) -> None:
        super().setUp()
        self.is_broken, self.repaired = False, threading.Event()
        self.addCleanup(self.repaired.set)
        self.respond(self.answer)
        self.source, self.remote = Cluster(), Cluster()
        self.addCleanup(self.source.stop)
        self.addCleanup(self.remote.stop)
        self.source.run("CREATE TABLE t (id int PRIMARY KEY); CREATE DATABASE free; CREATE DATABASE locked")

    def answer(self, request: Request) -> int | Response:
        name = request.path.rpartition("/")[2]
        if not self.is_broken or self.repaired.is_set():
            return 200
        if name == "slow":
            self.repaired.wait(1)
        elif name == "hangs":
            self.repaired.wait()
        elif name == "status-429":
            return Response(429, {"retry-after": "1"})
        elif name == "status-503" or (name == "one-key" and request.records[0]["key"] == {"id": 1}):
            return 503
        return 200

    def add(self, name: str, config: Mapping[str, str]) -> None:
        self.server.rest("PUT", f"/connectors/{name}/config", config)

    def add_connectors(self) -> None:
        source = {"database.hostname": "127.0.0.1", "database.port": self.source.port, "database.user": "open"}
        source |= {"database.dbname": "postgres", "topic.prefix": "shop", "connector.class": "postgres"}
        self.add("shop", source)
        self.wait("the trail exists", lambda: "shop" in self.highwater("topic", "list").split())
        common = {"topics": "shop", "errors.retry.delay.max.ms": "500"}

        def hook(name: str) -> dict[str, str]:
            return self.config() | common | {"http.url": f"{self.receiver.origin}/hooks/{name}"}

        for name in [*HOOKS, "webhook"]:
            self.add(name, hook(name))
        self.add("slow", hook("slow") | {"topics": self.topic, "http.max.concurrent.requests": "1"})
        self.add("filtered", hook("filtered") | PLAIN_JSON | {"transforms": "a", "transforms.a.type": "Filter"})
        file = {"connector.class": "FileStreamSink", "file": str(self.folder / "files" / "out")}
        self.add("file", common | PLAIN_JSON | file | {"offset.flush.interval.ms": "600000"})
        targets = {"sql": f"{self.source.port}/free", "sql-locked": f"{self.source.port}/locked"}
        for name, target in (targets | {"sql-down": f"{self.remote.port}/postgres"}).items():
            login = {"connection.url": f"postgres://127.0.0.1:{target}", "connection.username": "open"}
            self.add(name, common | login | {"connector.class": "SqlSink"})

    def break_targets(self) -> subprocess.Popen[str]:
        """Returns the session that holds the lock."""
        self.is_broken = True
        self.remote.control("pause")
        command = [f"{self.source.programs}/psql", "-XqAt", "-h", "127.0.0.1", "-p", self.source.port, "locked", "open"]
        lock = self.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        assert lock.stdin and lock.stdout
        print("BEGIN; LOCK t; SELECT 1;", file=lock.stdin, flush=True)
        lock.stdout.readline()
        for row in range(1, ROWS + 1):
            self.source.run(f"INSERT INTO t VALUES ({row})")
        self.highwater("topic", "create", "tickets")
        self.shell(f"kcat -P -b {self.server.kafka} -t tickets", text='{"category":"a"}\n' * ROWS)
        self.add("refused", self.config() | {"topics": "tickets", "http.url": self.closed_url})
        instance = Instance(build()[1], os.devnull)
        servicenow = instance.connector("sink") | {"snow.url": self.closed_url}
        instance.stop()
        self.add("servicenow", servicenow | {"topics": "tickets", "snow.sink.table": "incident"})
        self.write((key, "slow") for key in range(300))
        return lock

    def overview(self) -> dict[str, Any]:
        return {entry["name"]: entry for entry in self.server.rest("GET", "/highwater/v1/overview")["connectors"]}

    def metric(self, name: str) -> dict[str, float]:
        found = re.findall(rf'^highwater_{name}\{{connector="(.*?)".*\}} (\S+)', self.server.text("/metrics"), re.M)
        return {connector: float(value) for connector, value in found}

    def wait_for(self, names: Iterable[str], field: str, *values: str) -> None:
        def is_reached() -> bool:
            overview = self.overview()
            return all(overview[name][field] in values for name in names)

        self.wait(f"{field} is one of {values}", is_reached)

    def task(self) -> Any:
        """Describes all connectors when a wait times out."""
        return self.highwater("status", check=False)

    def exit_code(self, command: str) -> int:
        return int(self.shell(f"highwater {command} >/dev/null; echo $?"))

    def eventually(self, check: Callable[[], None]) -> None:
        """Repeats `check` until it passes. The views that it compares are not read at one moment."""
        failures: list[AssertionError] = []

        def passes() -> bool:
            try:
                check()
            except AssertionError as failure:
                failures.append(failure)
                return False
            return True

        wait_until("the check passes", passes, every=1, details=lambda: failures[-1])

    def check_blocked(self, confirmed: Mapping[str, float], since: float) -> None:
        overview, lag = self.overview(), self.metric("sink_lag_records")
        expected = dict.fromkeys(FAILING, ROWS) | {"one-key": 1}
        self.assertEqual({name: lag.get(name) for name in FAILING}, expected)
        self.assertEqual({name: int(overview[name]["lag_records"]) for name in FAILING}, expected)
        totals, stalled = self.metric("sink_records_total"), self.metric("sink_stalled_seconds")
        for name in FAILING:
            self.assertEqual(totals[name] - confirmed.get(name, 0), ROWS - expected[name], name)
            self.assertTrue(25 <= overview[name]["lag_seconds"] <= time.time() - since, overview[name])
            self.assertGreaterEqual(stalled[name], 30, name)
        for name in HEALTHY:
            self.assertNotIn(overview[name]["state"], ["failed", "blocked", "waiting"], overview[name])
            self.assertEqual(lag[name] > 0, name == "slow", name)
        self.assertEqual([self.exit_code("status"), self.exit_code("doctor")], [1, 1])
        self.assertRegex(self.highwater("status", check=False), "doing .*HTTP 503")
        still = self.server.rest("GET", "/health")["highwater"]["still"]
        self.assertEqual(sorted(task["connector"] for task in still), sorted(FAILING))
        findings = json.loads(self.highwater("doctor", "--output", "json", check=False))["findings"]
        subjects = [finding["subject"] for finding in findings if finding["code"] == "TASK_STANDS_STILL"]
        self.assertEqual(sorted(subjects), sorted(f"connector {name}" for name in FAILING))

    def test_only_confirmed_records_are_progress(self) -> None:
        self.add_connectors()
        self.source.run("INSERT INTO t VALUES (0)")
        self.wait("the snapshot is complete", lambda: "snapshot_end" in self.highwater("topic", "read", "shop"))
        self.wait("the row is in the trail", lambda: '"id":0' in self.highwater("topic", "read", "shop"))
        count = self.highwater("topic", "read", "shop").count('"op":')
        sinks = [*RECOVERING, "webhook", "file", "sql"]
        self.wait("all is confirmed", lambda: all(self.metric("sink_records_total").get(it) == count for it in sinks))
        for name in RECOVERING:
            self.name = name
            self.wait("all is committed", lambda: self.offset().get("kafka_offset") == count)
        confirmed, since = self.metric("sink_records_total"), time.time()
        lock = self.break_targets()
        self.wait_for(FAILING, "state", "blocked")
        self.eventually(lambda: self.check_blocked(confirmed, since))

        restarted = time.monotonic()
        self.highwater("connector", "restart", "status-503", check=False)
        self.wait_for(["status-503"], "state", "blocked")
        stalled = self.wait("the stall is measured", lambda: self.metric("sink_stalled_seconds").get("status-503"))
        self.assertGreater(stalled, time.monotonic() - restarted, "the restart has reset the time")
        for name in ("refused", "servicenow"):
            self.highwater("connector", "delete", name)
        self.server.kill()
        self.server.start()
        self.wait_for(["status-503", "sql-down"], "lag_records", str(ROWS))
        self.wait_for(["status-503", "sql-down"], "state", "waiting", "blocked")

        self.repaired.set()
        lock.communicate()
        self.remote.control("resume")
        self.wait_for([*RECOVERING, *HEALTHY], "lag_records", "0")
        self.wait_for([*RECOVERING, *HEALTHY], "state", "moving", "idle")
        self.wait("the source is healthy too", lambda: self.exit_code("status") == 0)
