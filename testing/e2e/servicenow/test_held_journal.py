"""The entries of a journal field that is added to a table under `new: hold`."""

# suite: full packages=

from testing.e2e.pipelines import test_servicenow_stock as stock
from testing.support.waiting import wait_until


class HeldJournal(stock.Case):
    def test_the_entries_of_a_later_field_wait_for_its_review(self) -> None:
        copy = {"copy": {"url": self.target, "audit": False, "new": "hold"}}
        self.write("i", comments="comment")
        self.apply(copy, tables=["incident", stock.JOURNAL])
        self.assertEqual(self.entries(), ["comment"])

        self.define("u_notes", "journal_input")
        self.write("entry", stock.JOURNAL, name="incident", element="u_notes", element_id="i", value="LATER")
        self.server.stop()
        self.serve()
        self.write("i", comments="fence")
        wait_until("the status names the field", lambda: "incident.u_notes" in self.highwater("status"), every=0.5)
        self.assertEqual(self.entries(), ["comment", "fence"])

        self.apply({"copy": copy["copy"] | {"reviewed": ["incident.u_notes"]}}, tables=["incident", stock.JOURNAL])
        self.assertEqual(self.entries(), ["LATER", "comment", "fence"])
