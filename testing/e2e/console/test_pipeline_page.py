"""A pipeline's page: its destinations, its picker, its plans and its file."""

# suite: part=console/repair

from testing.e2e.console.console_test import ConsoleTest, Shop, activate, expect, fact, link, postgres, press
from testing.support.postgres import CAPTURE, CAPTURE_PASSWORD
from testing.support.waiting import wait_until


class PipelinePage(ConsoleTest):
    def test_a_destination_is_added_widened_and_removed_through_plans(self):
        Shop("outlet").capture(self.server, {"publication.name": "outlet"})
        postgres().run(f"CREATE DATABASE outlet_copy OWNER {CAPTURE}", "postgres")
        page = self.open()
        activate(page, link(page, "Open pipeline outlet"))
        activate(page, link(page, "Add a destination"))
        page.locator("[name=kind][value=database]").check()
        page.locator("#database_url").fill(f"postgres://{CAPTURE}@127.0.0.1:{postgres().port}/outlet_copy")
        page.locator("#database_secret").fill(CAPTURE_PASSWORD)
        page.get_by_label("Name", exact=True).fill("replica")
        page.get_by_label("note").uncheck()
        self.assert_accessible(page)
        press(page, "Show the plan")
        expect(page.locator("#plan")).to_contain_text("Add destination replica")
        self.assertNotIn(CAPTURE_PASSWORD, page.content())
        self.assertEqual(self.server.rest("GET", "/connectors"), ["outlet"])
        press(page, "Apply the plan")
        activate(page, link(page, "Back to the pipeline"))
        replica = page.locator("#destination-replica")
        expect(fact(replica, "Columns left out")).to_have_text("public.orders.note")
        expect(page.locator("#audit-replica")).to_contain_text("matched")
        self.assertEqual(postgres().run("SELECT * FROM orders", "outlet_copy").rstrip("|"), "1")
        self.assert_accessible(page)
        exported = page.request.get("pipelines/outlet/file").text()
        self.assertIn("exclude_columns: [orders.note]", exported)
        self.assertNotIn(CAPTURE_PASSWORD, exported)

        activate(page, link(page, "Choose tables and columns of replica"))
        page.get_by_label("note").check()
        page.get_by_label("Leave out before they exist").fill("orders.tax_id")
        press(page, "Show the plan")
        expect(page.locator("#consent")).to_be_visible()
        press(page, "Apply the plan")
        wait_until("the column arrives", lambda: "first" in postgres().run("SELECT * FROM orders", "outlet_copy"))

        self.assertEqual(self.server.rest("GET", "/highwater/v1/pipelines/outlet/status")["phase"], "applied")
        self.assertIn("exclude_columns: ['orders.tax_id?']", page.request.get("pipelines/outlet/file").text())

        activate(page, link(page, "Back to the pipeline"))
        activate(page, link(page, "Choose tables and columns of replica"))
        page.get_by_label("Filters, masks and new names").fill("mask: {orders.note: redacted}")
        press(page, "Show the plan")
        expect(page.locator("#plan table")).to_contain_text("redacted")
        self.assert_accessible(page)
        press(page, "Apply the plan")
        activate(page, link(page, "Back to the pipeline"))
        expect(fact(replica, "Rules")).to_have_text("Mask orders.note in replica.")

        press(page, "Remove replica")
        press(page, "Apply the plan")
        self.assertEqual(self.server.rest("GET", "/connectors"), ["outlet"])
