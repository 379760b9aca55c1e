"""The doctor and a metric report the slot of a deleted connector until it is dropped or used again."""

from testing.e2e.sql_sink.sink_test import SinkTest

CODE = "SLOT_LEFT_BEHIND"


class LeftSlots(SinkTest):
    # The server forgets a deleted connector's password, and only the superuser logs in without one.
    source_login = {"database.user": "open"}

    def remedies(self):
        return [it["do"] for it in self.server.rest("GET", "/highwater/v1/doctor")["findings"] if it["code"] == CODE]

    def counts(self, number):
        line = f"highwater_connector_slots_left_behind {number}\n"
        self.wait(f"the metric is {number}", lambda: line in self.server.text("/metrics"))

    def delete(self):
        self.server.rest("DELETE", f"/connectors/{self.name}-source")
        self.counts(1)

    def has_slot(self):
        return bool(self.source(f"SELECT 1 FROM pg_replication_slots WHERE slot_name = '{self.name}'"))

    def drop_by_hand(self):
        self.wait("the slot is idle", lambda: not self.source("SELECT 1 FROM pg_replication_slots WHERE active"))
        self.source(f"SELECT pg_drop_replication_slot('{self.name}')")

    def test_the_report_survives_a_restart_and_its_remedy_works(self):
        self.capture()
        self.delete()
        self.capture()
        self.counts(0)
        self.delete()
        self.server.kill()
        self.server.start()
        self.counts(1)
        [remedy] = self.remedies()
        self.assertIn(f"highwater connector delete {self.name}-source --drop-slot", remedy)
        self.assertTrue(self.has_slot())
        self.highwater("connector", "delete", f"{self.name}-source", "--drop-slot")
        self.assertEqual((self.has_slot(), self.remedies()), (False, []))
        self.counts(0)
        # The old offset is gone too, so the name can be used again.
        self.capture()
        self.delete()
        self.drop_by_hand()
        self.assertEqual(self.remedies(), [])
        self.counts(0)

    def test_a_password_is_not_kept(self):
        self.capture({"database.password": "literal-word"})
        self.delete()
        stored = self.shell(f"kcat -C -e -q -b {self.server.kafka} -t highwater.offsets")
        self.assertRegex(stored, "(?s)^(?!.*literal-word).*can_log_in")
        [remedy] = self.remedies()
        self.assertNotIn("--drop-slot", remedy)
        self.assertIn(CODE, self.shell(f"highwater connector delete {self.name}-source --drop-slot 2>&1 || true"))
        self.drop_by_hand()
        self.shell(remedy[remedy.rindex("highwater ") :])
        self.assertEqual(self.remedies(), [])
        self.counts(0)
