"""A cut-over by the pipeline's name, and the state that it leaves."""

# suite: part=cutover/state full

import re

from testing.e2e.cutover.bank import COUNTS, CUT_OVER, BankTest
from testing.e2e.verify.test_reverse import PAY
from testing.support.waiting import wait_until


class State(BankTest):
    def test_the_state_outlasts_a_restart_and_the_file(self) -> None:
        self.start("postgres")
        self.assertIn("its copies: moved", self.shell("highwater pipeline cutover bank --to sink", 2))
        self.assertIn("no way back", self.shell(f"{CUT_OVER} --source-lost --yes", 3))
        self.shell(f"{CUT_OVER} --check")
        self.assertNotIn("cutover", self.status())

        printed = self.shell(CUT_OVER)
        self.server.kill()
        self.server.start()
        self.server.run("highwater pipeline apply bank.yaml --yes")
        wait_until("the state is shown", lambda: self.status()["sentence"] == "It has been cut over to moved")
        self.assertNotIn("connector resume", self.shell("highwater pipeline show bank"))
        self.assertEqual(self.new.run(PAY + COUNTS), "2 2")

        self.finish(printed)
        self.assertIn("no pipelines", self.shell("highwater pipeline list"))

    def test_a_copy_stays_behind_until_the_cutover_is_abandoned(self) -> None:
        self.start("postgres", reports=True)
        self.export_passwords()
        target = self.new.login()["url"]
        self.shell(f"highwater cutover {self.old.login()['url']} {target}")
        self.assertIn("bank-reports stays with the old database", str(self.status()["concerns"]))

        # A position that began now would miss this payment.
        self.new.run(PAY)
        self.assertIn("none moves", self.shell(CUT_OVER))

        [consent] = re.findall(r"highwater allow-overwrite .*", self.shell(f"highwater allow-overwrite {target}", 3))
        self.shell(f"{consent} && highwater connector resume bank-moved")
        wait_until("the state is gone", lambda: "cutover" not in self.status())

    def test_a_masked_copy_is_refused(self) -> None:
        self.start("postgres", mask={"payments.amount": None})
        self.export_passwords()
        released = f"highwater cutover {self.old.login()['url']} {self.new.login()['url']}"
        for command in CUT_OVER, f"{CUT_OVER} --check", released:
            self.assertIn("masked values", self.shell(command, 3))

    def test_a_filter_is_named(self) -> None:
        more = "ALTER TABLE payments REPLICA IDENTITY FULL; INSERT INTO payments (amount) VALUES (50)"
        self.start("postgres", more, where={"payments": "amount < 10"})
        self.assertIn("filters rows", self.shell(f"{CUT_OVER} --reverse", 3))
        consent = "--accept 'filter of payments'"
        for flag, exit_code in ("--check", 3), ("", 3), (f"--check {consent}", 0), (consent, 0):
            self.assertRegex(self.shell(f"{CUT_OVER} {flag}", exit_code), "filter of .*payments.*amount < 10")
        self.assertEqual(self.new.run(f"{PAY} SELECT id FROM payments ORDER BY id"), "1\n3")

    def test_later_changes_are_discarded_with_the_whole_pipeline(self) -> None:
        self.start("postgres")
        self.shell(CUT_OVER)
        self.old.run(PAY)

        self.export_passwords()
        for command in CUT_OVER, f"highwater cutover {self.old.login()['url']} {self.new.login()['url']}":
            printed = self.shell(command, 3)
            self.assertNotIn("connector delete", printed)
            [discard] = re.findall(r"(highwater pipeline delete .*?) +# discards them", printed)

        self.shell(f"{discard} --yes")
        self.assertIn("no pipelines", self.shell("highwater pipeline list"))
        self.assertEqual(self.old.run("SELECT count(*) FROM pg_replication_slots"), "0")
        self.assertEqual(self.new.run(COUNTS), "1 1")

    def test_the_pipeline_of_a_lost_source_is_deleted_by_force(self) -> None:
        self.start("postgres")
        self.shell(CUT_OVER)
        self.old.power(False)

        [delete] = re.findall(r"highwater pipeline delete .*", self.server.run(f"{CUT_OVER} --finish").stderr)
        self.shell(f"{delete} --yes")
        self.assertIn("no pipelines", self.shell("highwater pipeline list"))
