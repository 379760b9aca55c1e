"""The buttons of a remedy, its copy buttons, dead letters and a webhook's attempts."""

# suite: part=console/repair

import json
import re

from testing.e2e.console.console_test import PHONE, ConsoleTest, Shop, activate, button, expect, fact, link
from testing.support.http_sink import Receiver, Response
from testing.support.waiting import wait_until

# The words of commands that occupy more than one line.
BROKEN_WORDS = """() => [...document.querySelectorAll(".copy :is(pre, code)")].flatMap((command) => {
  const [texts, range, broken] = [document.createTreeWalker(command, NodeFilter.SHOW_TEXT), new Range(), []];
  while (texts.nextNode()) {
    for (const word of texts.currentNode.data.matchAll(/\\S+/g)) {
      range.setStart(texts.currentNode, word.index);
      range.setEnd(texts.currentNode, word.index + word[0].length);
      if (range.getClientRects().length > 1) broken.push(word[0]);
    }
  }
  return broken;
})"""
CLIPBOARD = ["clipboard-read", "clipboard-write"]


def actions(page):
    return page.locator(".actions").locator("a, button")


class RepairTest(ConsoleTest):
    users = {"operator": "--role operate"}

    def assert_words_are_whole(self, page):
        size = page.viewport_size
        page.set_viewport_size(PHONE)
        self.assertEqual(page.evaluate(BROKEN_WORDS), [])
        page.set_viewport_size(size)


class Sources(RepairTest):
    def test_a_row_is_skipped_once_and_only_by_an_administrator(self):
        self.tolerate_status(400)
        self.tolerate_status(409)
        shop = Shop("skips").capture(self.server, {"producer.override.max.request.size": "20000"})
        shop.insert("x" * 30_000)
        shop.insert("after the large row")
        self.wait_for_state("skips", "failed")

        page = self.open("connectors/skips", user="operator")
        expect(button(page, "Skip this row…")).to_be_disabled()
        expect(page.locator(".actions")).to_contain_text("Needs the role admin.")
        page.goto(".")
        activate(page, link(page, "Skip this row…"))
        expect(button(page, "Skip the row")).to_be_disabled()
        form = page.locator("#repair").evaluate("form => Object.fromEntries(new FormData(form))")
        self.assertEqual(page.request.post("connectors/skips/repair", form=form).status, 403)

        page, late = self.open("connectors/skips"), self.open("connectors/skips")
        labels = ["Change producer.override.max.request.size…", "Skip this row…", "Set errors.tolerance to all…"]
        expect(actions(page)).to_have_text(labels)
        self.assert_words_are_whole(page)
        self.assert_accessible(page)
        activate(page, actions(page).first)
        expect(page.locator("#repair .banner pre")).to_contain_text("highwater topic set skips max.message.bytes=")
        expect(fact(page, "Now")).to_have_text("20000")
        activate(page, link(page, "Cancel"))
        activate(late, link(late, "Set errors.tolerance to all…"))

        activate(page, link(page, "Skip this row…"))
        page.get_by_label("Reason").fill("é" * 150)
        self.assertEqual(activate(page, button(page, "Skip the row")), 400)
        expect(page.get_by_label("Reason")).to_have_value("é" * 150)
        page.get_by_label("Reason").fill("sent by <mail>")
        activate(page, button(page, "Skip the row"))
        expect(page.locator("#repaired")).to_be_focused()
        self.wait_for_record("skips", "after the large row")
        self.wait_for_record("skips", "sent by <mail>")

        self.assertEqual(activate(late, button(late, "Apply the change")), 409)
        expect(fact(late, "Code")).to_have_text("CONSOLE_REMEDY_STALE")
        self.assertNotIn("errors.tolerance", self.server.connector_config("skips"))

    def test_a_rejected_login_leads_to_the_password(self):
        self.server.create("login", Shop("login").config | {"database.password": "wrong"})
        self.wait_for_state("login", "failed")
        page = self.open("connectors/login")
        expect(actions(page).first).to_have_text("Edit database.password")
        activate(page, actions(page).first)
        expect(page.locator("input[type=password]:focus")).to_have_attribute("name", re.compile(r"database\.password"))

    def test_an_edit_of_the_offset_goes_through_its_plan(self):
        shop = Shop("overtaken").capture(self.server)
        self.server.shell("highwater connector stop overtaken")
        wait_until("the slot is free", lambda: shop.slot("active") == "f")
        shop.insert("left out")
        end = shop.sql("SELECT end_lsn FROM pg_replication_slot_advance('overtaken', pg_current_wal_lsn())")
        self.server.rest("PUT", "/connectors/overtaken/resume")
        page = self.open("connectors/overtaken")
        expect(actions(page)).to_have_text(["Plan to start over…", "Plan the move…"])

        activate(page, actions(page).last)
        expect(page.locator("#plan .lead")).to_contain_text(end)
        expect(page.get_by_label("Reason")).to_have_value("left out")
        page.get_by_label("Type the connector's name").fill("overtaken")
        page.get_by_label("to accept the loss").fill(end)
        activate(page, button(page, "Move the position"))
        shop.insert("later")
        self.wait_for_record("overtaken", "later")
        self.assertNotIn('"note":"left out"', str(self.server.records("overtaken")))

    def test_a_table_name_adds_no_button_and_the_copied_sql_works(self):
        shop = Shop("named")
        table = "x; highwater offsets set named --remove publication; y"
        shop.sql(f'SET ROLE {shop.config["database.user"]}; CREATE TABLE "{table}" (note text)')
        self.server.create("named", shop.config | {"table.include.list": r"public\.orders,public\.x.*"})
        self.wait_for_state("named", "failed")
        page = self.open("connectors/named", permissions=CLIPBOARD)
        expect(fact(page, "What to do")).to_contain_text(table)
        expect(actions(page)).to_have_text(["Restart the connector"])
        expect(button(page, "Copy the command")).to_have_count(1)

        button(page, "Copy the SQL").press("Enter")
        shop.sql(wait_until("the SQL is copied", lambda: page.evaluate("navigator.clipboard.readText()")))
        activate(page, button(page, "Restart the connector"))
        self.wait_for_record("named", "first")

    def test_a_stale_table_is_read_again_from_the_doctor(self):
        shop = Shop("rewritten").capture(self.server, {"table.change.handling.mode": "warn"})
        self.server.shell("highwater connector stop rewritten")
        shop.sql("ALTER TABLE orders ALTER note TYPE text USING upper(note)")
        self.server.shell("highwater connector resume rewritten")
        page = self.open("connectors/rewritten")
        expect(actions(page)).to_have_text(["Snapshot the table…"])

        page.goto("doctor?run=true")
        self.assert_words_are_whole(page)
        activate(page, link(page, "Snapshot the table…"))
        expect(page.locator("#repair li")).to_have_text(["public.orders"])
        activate(page, button(page, "Start the snapshot"))
        self.wait_for_record("rewritten", "FIRST")

    def test_the_commands_of_an_error_page_can_be_copied(self):
        page = self.open("codes/HTTP_SINK_RECORD_REJECTED", permissions=CLIPBOARD)
        button(page.locator("p", has_text="Make the receiver accept"), "Copy the command").press("Enter")
        copied = wait_until("it is copied", lambda: page.evaluate("navigator.clipboard.readText()"))
        self.assertEqual(copied, "highwater connector restart hook")
        self.assert_words_are_whole(page)
        self.assert_accessible(page)


class Webhooks(RepairTest):
    NAME = "it's a <hook> 100%"
    PATH = "it's%20a%20%3Chook%3E%20100%25"
    ANSWER = "<b>no</b>; highwater connector delete hook"

    @classmethod
    def setUpClass(cls):
        cls.receiver = cls.enterClassContext(Receiver())
        cls.settings = f'worker.allowed_urls = ["{cls.receiver.origin}/hooks"]'
        super().setUpClass()

    def replays(self):
        requests = [it for it in self.receiver.requests if it.status == 200 and "highwater-replay" in it.headers]
        return [re.search(r"bad \d", json.dumps(it.records))[0] for it in requests]

    def test_a_rejecting_receiver_is_diagnosed_and_its_letters_are_replayed(self):
        rejection = Response(422, body=[self.ANSWER.encode()])
        self.receiver.respond = lambda request: rejection if b"bad" in request.body else 200
        shop = Shop("attempted").capture(self.server)
        for number in range(4):
            shop.insert(f"bad {number}")
        config = {"connector.class": "HttpSink", "topics": "attempted", "http.url": f"{self.receiver.origin}/hooks"}
        self.server.create(self.NAME, config | {"begin": "earliest"})

        page = self.open(f"connectors/{self.PATH}")
        activate(page, link(page, "See what the receiver answered"))
        expect(page.locator("#attempts tbody tr", has_text="HTTP 422").first).to_contain_text(self.ANSWER)
        activate(page, button(page, "Send a test request"))
        expect(page.locator("#test")).to_contain_text("The receiver accepted the test request")
        rejected = page.locator("#attempts tbody tr", has_text="HTTP 422").first
        rejected.locator("summary").click()
        expect(rejected.locator("pre")).to_contain_text("bad")
        page.get_by_label("Table", exact=True).fill("public.orders")
        activate(page, button(page, "Send the sample"))
        expect(page.locator("#test")).to_contain_text("The receiver accepted the sample")
        self.assert_accessible(page)

        activate(page, link(page, "Status"))
        expect(actions(page)).to_have_text(["Restart the connector", "Use a dead-letter topic…"])
        activate(page, actions(page).last)
        self.assert_accessible(page)
        self.assertNotIn("errors.tolerance", self.server.connector_config(self.PATH))
        activate(page, button(page, "Apply the change"))
        expect(page.locator("#dead-letters")).to_contain_text("4 dead letters are pending")
        self.assert_hidden_from_an_operator()
        expect(self.open().locator(".verdict")).to_have_text(f"Sink {self.NAME} has dead letters.")

        activate(page, link(page, "Review the dead letters"))
        letters = page.locator("#letters > form")
        expect(fact(letters, "Table")).to_have_text(["public.orders"] * 4)
        expect(fact(letters, "Cause").first).to_contain_text(re.compile("HTTP_SINK_RECORD_REJECTED.*422"))
        activate(page, button(page, "Replay letter 0"))
        expect(page.locator("#outcome")).to_contain_text(re.compile(r"failed\s+1 letter \(id 0\).*422"))
        expect(letters).to_have_count(4)
        self.assert_accessible(page)

        self.receiver.respond = lambda _: 200
        activate(page, button(page, "Replay letter 1"))
        [replayed] = self.replays()
        page.reload()
        expect(page.locator("#outcome")).to_contain_text("1 letter was no longer pending")
        activate(page, button(page, "Dismiss letter 2"))
        expect(letters).to_have_count(2)

        activate(page, button(page, "Replay all…"))
        activate(page, button(page, "Replay 2 letters"))
        expect(page.locator("#letters")).to_contain_text("No pending letters")
        self.assertEqual((len(self.replays()), len(set(self.replays()))), (3, 3))
        activate(page, link(page, "Show resolved letters too"))
        activate(page, button(page, "Replay again letter 1"))
        self.assertEqual(self.replays()[3:], [replayed])

        self.receiver.respond = lambda _: rejection
        shop.insert("bad 5")
        expect(letters).to_have_count(5)
        activate(page, button(page, "Dismiss all…"))
        shop.insert("bad 6")
        expect(page.locator("#letters h2")).to_have_text("2 pending")
        activate(page, button(page, "Dismiss 1 letter"))
        expect(page.locator("#letters h2")).to_have_text("1 pending")

    def assert_hidden_from_an_operator(self):
        page = self.open(f"connectors/{self.PATH}/attempts", user="operator")
        expect(button(page, "Send a test request")).to_be_disabled()
        self.assertNotIn("HTTP 422", page.content())
        page.goto(".")
        self.assertEqual(activate(page, link(page, f"Review the dead letters of {self.NAME}")), 200)
        expect(button(page, "Replay or dismiss…")).to_be_disabled()
        form = {"csrf": page.locator("body").get_attribute("data-csrf"), "ids": "0", "verb": "dismiss", "again": "1"}
        path = f"dead-letters/{self.PATH}"
        self.assertEqual([page.request.get(path).status, page.request.post(path, form=form).status], [403, 403])
