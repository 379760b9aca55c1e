"""Source, sink and their commands in the real server, whose other sources are exactly-once."""

import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from testing.support.server import RestError, Server
from testing.support.servicenow_instance import PASSWORD, Instance, build
from testing.support.waiting import wait_until

TABLES = ["incident", "problem", "sc_task"]


class Served(unittest.TestCase):
    def setUp(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory(prefix="highwater-servicenow-"))
        binary, simulator = build()
        self.instance = Instance(simulator, os.devnull)
        self.addCleanup(self.instance.stop)
        for table in TABLES:
            self.instance.steer("fill", {"table": table, "rows": 50, "per_second": 5})
        self.server = Server(binary, self.folder)
        self.server.configure('[worker]\nexactly_once_source_support = "enabled"\n')
        self.addCleanup(self.server.stop)
        self.server.start()

    def put(self, config, name="itsm"):
        self.server.rest("PUT", f"/connectors/{name}/config", config)

    def highwater(self, *arguments):
        command = [self.server.binary, "--url", f"http://{self.server.http}", *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    def values(self, topic, least):
        """Those of a topic, once there are so many."""

        def read():
            kcat = ["kcat", "-C", "-b", self.server.kafka, "-t", topic, "-e", "-q"]
            lines = subprocess.run(kcat, capture_output=True, text=True, timeout=60, check=False).stdout.splitlines()
            return len(lines) >= least and lines

        return wait_until(f"{topic} has {least} records", read)

    def file(self, name, text):
        Path(self.folder, name).write_text(text, encoding="utf-8")
        return os.path.join(self.folder, name)

    def test_requiring_exactly_once_is_refused(self):
        with self.assertRaisesRegex(RestError, "exactly.once.support"):
            self.put(self.instance.source(TABLES) | {"exactly.once.support": "required"})

    def test_offsets_follow_their_tables_to_other_tasks_and_are_moved_one_by_one(self):
        config = self.instance.source(TABLES) | {"snow.source.overlap.seconds": "0", "snow.source.poll.interval.ms": "100"}
        self.put(config)
        self.assertEqual([len(self.values(table, 50)) for table in TABLES], [50, 50, 50])
        self.assertEqual(self.highwater("connector", "stop", "itsm").returncode, 0)
        move = ["offsets", "set", "itsm", "--partition", "table=problem", "--reason", "again", "timestamp=2020-01-01 00:00:00"]
        wait_until("it has stopped and takes the position", lambda: self.highwater(*move).returncode == 0)
        self.put(config | {"tasks.max": "3"})
        self.server.rest("PUT", "/connectors/itsm/resume")
        for table in TABLES:
            self.instance.steer("write", {"table": table, "id": "last", "cells": {}})
        for table, count in zip(TABLES, (51, 101, 51)):
            self.assertEqual(json.loads(self.values(table, count)[count - 1])["sys_id"], "last")
        self.assertGreater(len(self.server.rest("GET", "/connectors/itsm/tasks")), 1)

    def test_one_table_that_fails_stops_its_task_by_name_and_no_secret_is_shown(self):
        self.put(self.instance.source(TABLES) | {"snow.source.poll.interval.ms": "100"})
        self.values("problem", 50)
        self.instance.steer("switches", {"forbidden_tables": ["problem"]})
        show = lambda: self.highwater("connector", "show", "itsm").stdout
        wait_until("it fails", lambda: "FAILED" in show())
        self.assertIn("table problem (alias problem)", show())
        self.assertNotIn(PASSWORD, show() + Path(self.server.log).read_text(encoding="utf-8"))

    def test_a_snapshot_reads_one_of_several_tables_again_and_a_delete_is_a_tombstone(self):
        config = self.instance.source(TABLES) | {"snow.source.overlap.seconds": "0", "snow.source.poll.interval.ms": "100"}
        self.put(config | {"snow.table.problem.deletes": "true"})
        times = sorted(json.loads(line)["sys_updated_on"] for line in self.values("problem", 50))
        done = self.highwater("--output", "json", "snapshot", "itsm", "problem", "--since", times[40], "--wait")
        self.assertEqual((done.returncode, json.loads(done.stdout)["tables"][0]["rows"]), (0, "10"), done.stderr)
        self.assertEqual(self.highwater("snapshot", "itsm", "problem", "--where", "actve=true", "--wait").returncode, 1)
        self.assertEqual(self.highwater("snapshot", "itsm", "problme").returncode, 2)
        self.instance.steer("write", {"table": "sys_audit_delete", "id": "a", "cells": {"tablename": "problem", "documentkey": "b"}})
        self.assertEqual(self.values("problem", 61)[60:], [""])

    def test_a_rejected_record_is_reported_and_a_dead_letter(self):
        self.highwater("topic", "create", "tickets", "--bootstrap", self.server.kafka)
        lines = ['{"number":"1"}', '{"colour":"red"}', '{"number":"2"}']
        subprocess.run(["kcat", "-P", "-b", self.server.kafka, "-t", "tickets"], input="\n".join(lines), text=True, check=True)
        own = {"topics": "tickets", "snow.sink.table": "incident", "behavior.on.api.errors": "log"}
        own |= {"reporter.success.topic": "done", "reporter.error.topic": "failed"}
        own |= {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "letters"}
        self.put(self.instance.connector("sink") | own)
        self.assertEqual([json.loads(line)["source"]["offset"] for line in self.values("done", 2)], [0, 2])
        self.assertEqual(json.loads(self.values("failed", 1)[0])["message"], "incident has no column colour")
        self.assertEqual(self.values("letters", 1), [lines[1]])

    def test_a_stalled_sink_fails_once_its_time_is_over_though_no_records_come(self):
        self.put(self.instance.source(["problem"]))
        self.values("problem", 50)
        self.instance.steer("faults", [{"fault": {"status": 425}, "on": "PATCH", "skip": 3, "times": 10**6}])
        own = {"topics": "problem", "snow.sink.table": "problem", "snow.retry.max.attempts": "1", "errors.retry.timeout": "500"}
        self.put(self.instance.connector("sink") | own, "back")
        wait_until("it fails", lambda: "FAILED" in self.highwater("connector", "show", "back").stdout)
        self.assertEqual(self.server.rest("GET", "/connectors/back/offsets")["offsets"][0]["offset"], {"kafka_offset": 3})

    def test_a_table_without_an_offset_is_named_by_a_part_of_its_partition(self):
        self.server.rest("POST", "/connectors", {"name": "itsm", "config": self.instance.source(TABLES), "initial_state": "STOPPED"})
        move = ["offsets", "set", "itsm", "--partition", "table=problem", "--allow-skip", "timestamp=2020-01-01 00:00:00"]
        wait_until("it is taken", lambda: self.highwater(*move).returncode == 0)
        self.assertEqual(len(self.server.rest("GET", "/connectors/itsm/offsets")["offsets"][0]["partition"]), 4)

    def test_a_translated_source_runs_and_the_check_finds_what_is_missing(self):
        old = f"connector.class=ServiceNowSource\nservicenow.url={self.instance.url}\nservicenow.table=incident\n"
        old += f"kafka.topic=incident\nservicenow.user=connect\nservicenow.password={PASSWORD}\n"
        translate = lambda text: self.highwater("servicenow", "translate", "--file", self.file("old.properties", text))
        self.assertEqual([translate(text).returncode for text in (old, old + "what=ever")], [0, 2])
        new = self.file("new.json", translate(old).stdout)
        self.assertEqual(self.highwater("connector", "create", "--file", new).returncode, 0)
        lines = self.values("incident", 50)
        for lost in (0, 1):
            records = self.file("records.jsonl", "\n".join(lines[lost:]))
            done = self.highwater("--output", "json", "servicenow", "verify", "--grace", "0", "--file", new, records)
            report = json.loads(done.stdout)
            self.assertEqual((done.returncode, report["rows"], len(report["missing"])), (lost, 50, lost))
