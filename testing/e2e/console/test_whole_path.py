"""An administrator goes from an empty server to a webhook and a replication, breaks each, and repairs it.

One page does everything: it loads only the overview by its address, and every control is reached with the Tab key. The
test itself only plays the world outside, which is the databases and the receiver, and checks what arrives there.
"""

# suite: part=console/whole-path

import json
import re

from testing.e2e.console.console_test import (
    ConsoleTest,
    button,
    enter,
    expect,
    fact,
    link,
    postgres,
    tab_and_activate,
)
from testing.e2e.console.test_start import HIDDEN, choose, press, shop_with_cards, untick, url
from testing.support.http_sink import Receiver, Response
from testing.support.waiting import wait_until

WRITER, OLD_PASSWORD, NEW_PASSWORD = "copier", "the-first-password", "the-rotated-password"
# The drop fails if the connector reconnects first.
DROP_SLOT = """DO $$ BEGIN LOOP BEGIN
    PERFORM pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE database = current_database();
    PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database(); EXIT;
    EXCEPTION WHEN object_in_use THEN PERFORM pg_sleep(0.01); END; END LOOP; END $$"""


class KeyboardPath(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        cls.receiver = cls.enterClassContext(Receiver())
        cls.settings = f'worker.allowed_urls = ["{cls.receiver.origin}/hooks"]'
        super().setUpClass()

    def open_empty_console(self):
        self.page = self.open()
        expect(self.page.locator("#summary")).to_contain_text("Nothing is set up yet.")
        self.assert_accessible(self.page)

    def follow(self, name, within="main"):
        tab_and_activate(self.page, link(self.page.locator(within), name))

    def assert_all_is_well(self, pipelines):
        self.follow("Overview", "body > header")
        expect(self.page.locator("#summary")).to_contain_text("Nothing needs attention.")
        expect(self.page.locator(".pipeline")).to_have_count(pipelines)

    def open_problem(self, name, code):
        """Finds a connector's failure on the overview, and goes to its page."""
        self.follow("Overview", "body > header")
        card = f"#attention-{name}"
        expect(fact(self.page.locator(card), "Code")).to_have_text(code)
        expect(self.page.locator(f"#connector-{name} .pill").first).to_have_text("failed")
        expect(self.page.locator("#summary")).to_contain_text("1 problem needs attention.")
        self.follow(name, f"{card} h2")

    def choose_source(self, shop, destination):
        enter(self.page, "Database URL", url(shop.name))
        press(self.page, "Check the database")
        untick(self.page, "card text")
        press(self.page, "Continue")
        choose(self.page, destination)

    def create(self, shop):
        press(self.page, "Create the pipeline")
        expect(self.page.locator("#result")).to_contain_text(f"The pipeline {shop.name} was created.")

    def delivered(self):
        """Returns the notes and names that the receiver has accepted."""
        rows = [record["value"].get("after") or {} for record in self.receiver.accepted()]
        return {row.get("note") or row.get("name") for row in rows} - {None, "test"}

    def assert_copy_is_equal(self, shop):
        rows = "SELECT id, note FROM orders ORDER BY id; SELECT id, name FROM customers ORDER BY id"
        wait_until("the copy has the source's rows", lambda: postgres().run(rows, "path_copy") == shop.sql(rows))

    def open_target(self):
        self.follow("Overview", "body > header")
        self.follow("path_copied-sink", "#connectors")
        self.follow("Target")
        expect(self.page.locator(".copies .pill")).to_have_text(["following"] * 2)

    def verify(self, label, verdict):
        enter(self.page, "Seconds that a difference must last", "0")
        # The field follows the button, and submits the form.
        expect(button(self.page, label)).to_be_enabled()
        with self.page.expect_navigation():
            self.page.keyboard.press("Enter")
        expect(self.page.locator("#verdict")).to_be_focused()
        expect(self.page.locator("#verdict")).to_contain_text(verdict)

    def build_webhook(self, name):
        shop = shop_with_cards(name)
        self.follow("Set up the first pipeline")
        self.choose_source(shop, "A webhook")
        enter(self.page, "Webhook URL", f"{self.receiver.origin}/hooks")
        press(self.page, "Check")
        expect(fact(self.page.locator("#result"), "Answer")).to_contain_text("HTTP 200")
        self.assert_accessible(self.page)
        self.receiver.reset()
        self.create(shop)
        shop.insert("second")
        wait_until("the rows arrive", lambda: self.delivered() == {"first", "second", "Ann"})
        self.follow("Open the overview")
        return shop

    def build_replication(self):
        shop = shop_with_cards("path_copied")
        postgres().run(f"CREATE ROLE {WRITER} LOGIN PASSWORD '{OLD_PASSWORD}'", "postgres")
        postgres().run(f"CREATE DATABASE path_copy OWNER {WRITER}", "postgres")
        self.follow("New pipeline")
        self.choose_source(shop, "Another database")
        enter(self.page, "Target URL", url("path_copy", WRITER, OLD_PASSWORD))
        press(self.page, "Check")
        expect(self.page.locator("#result")).to_contain_text("The target accepted the login")
        self.create(shop)
        self.assert_accessible(self.page)
        self.open_target()
        # "Following" promises the rows, so there is nothing to wait for.
        self.assertEqual(postgres().run("SELECT name, card FROM customers", "path_copy"), "Ann|")
        self.verify("Verify now", "All 2 tables were equal")
        return shop

    def repair_rejected_record(self, shop):
        rejection = Response(422, body=[b"no such product"])
        self.receiver.respond = lambda request: rejection if b"rejected" in request.body else 200
        shop.insert("rejected")
        self.follow("Overview", "body > header")
        self.follow(f"{shop.name}-webhook", f"#connector-{shop.name}-webhook")
        expect(self.page.locator("#status")).to_contain_text("public.orders is stopped by HTTP_SINK_RECORD_REJECTED")
        self.assert_accessible(self.page)
        shop.insert("after the failure")
        self.follow("See what the receiver answered")
        expect(self.page.locator("#attempts tr", has_text="HTTP 422").first).to_contain_text("no such product")
        expect(self.page.locator("#attempts tr", has_text="HTTP 422").first).to_contain_text("public.orders id=")

        self.follow("Status")
        self.follow("Use a dead-letter topic…")
        self.assert_accessible(self.page)
        press(self.page, "Apply the change")
        wait_until("the later row arrives", lambda: "after the failure" in self.delivered())
        self.follow("Review the dead letters")
        expect(fact(self.page.locator("#letters > form"), "Cause")).to_contain_text("422")
        self.assert_accessible(self.page)

        self.receiver.respond = lambda _: 200
        press(self.page, "Replay letter 0")
        expect(self.page.locator("#letters")).to_contain_text("No pending letters")
        self.assertEqual(self.delivered(), {"first", "second", "Ann", "rejected", "after the failure"})
        self.assertNotIn(HIDDEN, json.dumps(self.receiver.accepted()))

    def repair_rotated_password(self, shop):
        sessions = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{WRITER}'"
        postgres().run(f"ALTER ROLE {WRITER} PASSWORD '{NEW_PASSWORD}'; {sessions}", "postgres")
        shop.insert("while the login failed")
        self.open_problem("path_copied-sink", "SQL_SINK_LOGIN_REFUSED")
        self.follow("Edit connection.password")
        expect(self.page.get_by_label("connection.password", exact=True)).to_be_focused()
        with self.page.expect_navigation():
            self.page.keyboard.type(f"{NEW_PASSWORD}\n")
        expect(self.page.locator("#checks")).to_contain_text("the target accepted the connection")
        self.assertNotRegex(self.page.content(), f"{OLD_PASSWORD}|{NEW_PASSWORD}")
        self.assert_accessible(self.page)
        press(self.page, "Save")
        self.assert_copy_is_equal(shop)

    def repair_dropped_slot(self, shop):
        shop.sql(DROP_SLOT)
        shop.sql("DELETE FROM orders WHERE note = 'first'")
        shop.insert("while the slot was gone")
        self.open_problem("path_copied", "PG_SLOT_MISSING")
        self.follow("Plan to start over…")
        self.assert_accessible(self.page)
        enter(self.page, "Reason", "the slot was dropped")
        enter(self.page, "Type the connector's name", "path_copied")
        press(self.page, "Move the position")
        self.assert_copy_is_equal(shop)

    def repair_damaged_copy(self, shop):
        self.open_target()
        postgres().run("UPDATE customers SET name = 'Eve'", "path_copy")
        self.verify(re.compile("^Verify (now|again)$"), "Differences were found in 1 of 2 tables.")
        expect(self.page.locator(".difference tbody tr")).to_have_text(["id=1 differs in name"])
        self.assert_accessible(self.page)
        press(self.page, "Copy again : public.customers")
        self.verify("Verify again", "All 2 tables were equal")
        self.assert_copy_is_equal(shop)


class WebhookPath(KeyboardPath):
    def test_a_webhook_is_built_broken_and_repaired_by_keyboard(self):
        self.open_empty_console()
        self.repair_rejected_record(self.build_webhook("path_short"))
        self.assert_all_is_well(pipelines=1)
        self.assertNotIn(HIDDEN, self.server.logged())


class WholePath(KeyboardPath):
    def test_a_webhook_and_a_replication_are_built_broken_and_repaired_by_keyboard(self):
        self.open_empty_console()
        hooked = self.build_webhook("path_hooked")
        copied = self.build_replication()
        self.assert_all_is_well(pipelines=2)
        self.repair_rejected_record(hooked)
        self.repair_rotated_password(copied)
        self.repair_dropped_slot(copied)
        self.repair_damaged_copy(copied)
        self.assert_all_is_well(pipelines=2)
        self.assert_accessible(self.page)
        self.assertNotRegex(self.server.logged(), f"{OLD_PASSWORD}|{NEW_PASSWORD}|{HIDDEN}")
