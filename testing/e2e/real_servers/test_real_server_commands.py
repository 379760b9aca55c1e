"""Checks the parts of the commands for real servers that need neither Docker nor a database."""

# suite: part=real-server-commands system

import json
import sys
import tempfile
import unittest
from pathlib import Path

from testing.e2e.oracle.real_schema import OBJECTS
from testing.e2e.real_servers import oracle
from testing.e2e.real_servers.failure_report import FailureReport


class RecordingContainer:
    def __init__(self, output):
        self.output = output
        self.input = ""

    def run(self, *_, stdin):
        self.input += stdin
        return self.output


class Commands(unittest.TestCase):
    def test_a_report_has_codes_and_places_and_no_messages(self):
        report = FailureReport("oracle", Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.assertEqual((report.finish(), report.path.exists()), (0, False))

        message = 'CDC-3001: ORA-01017 for u:hunter2@db.test, row ADA_L, File "/x/testing/hunter2.py", line 1'
        with report.step("inside"):
            raise ValueError(message)
        self.assertFalse(report.command("outside", [sys.executable, "-c", f"raise SystemExit({message!r})"]))

        self.assertEqual(report.finish(), 1)
        self.assertNotRegex(report.path.read_text(), "hunter2|db.test|ADA")
        steps = json.loads(report.path.read_text())["steps"]
        self.assertEqual([step["errors"] for step in steps], [["CDC-3001", "ORA-01017"]] * 2)
        self.assertIn(Path(__file__).name, steps[0]["places"][-1])

    def test_oracle_gets_the_manuals_script_and_a_grant_for_each_object_of_the_tests(self):
        container = RecordingContainer("ORA-12920: database is already in force logging mode")
        oracle.prepare(container, "chosen")
        self.assertRegex(container.input, r"(?s)\nALTER DATABASE ARCHIVELOG;.*CREATE USER c##cdc.* FREEPDB1 .*\nchosen")
        for kind in {kind for kind, *_ in OBJECTS} - {"INDEX"}:
            self.assertIn(f"CREATE {kind}", container.input)

        with self.assertRaisesRegex(RuntimeError, "ORA-00942"):
            oracle.prepare(RecordingContainer("ORA-00942: table or view does not exist"), "chosen")
