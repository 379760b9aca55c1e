"""The pages that create, edit and delete a stream, and the preview of its rules."""

# suite: part=console/build

import json

from testing.e2e.console.console_test import ConsoleTest, Shop, button, expect, link, press
from testing.support import processes
from testing.support.waiting import wait_until

RESOURCE = "/services/v2/stream/"


def group(page, name):
    return page.get_by_role("group", name=name, exact=True)


def rows(page):
    """Returns the rows of the preview's records, oldest first."""
    return [json.loads(it) for it in reversed(page.locator("#delivered summary code").all_text_contents())]


class StreamEditor(ConsoleTest):
    users = {"owner": "--grant 'alter-configs stream owned' --grant 'read stream owned'"}

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.shop = Shop("ruled")
        cls.shop.sql("ALTER TABLE orders ADD card text DEFAULT 'card-4111-2222'")
        cls.shop.capture(cls.server)
        cls.shop.insert("<b>eu</b>", 3)
        cls.shop.insert("us", 2)
        wait_until("the rows arrive", lambda: str(cls.server.records("ruled")).count('"note":"us"') == 2)

    def config(self, name):
        return self.server.rest("GET", RESOURCE + name)["response"]

    def test_the_live_preview_shows_what_the_new_stream_then_delivers(self):
        self.tolerate_status(400)
        page = self.open("streams")
        link(page, "New stream").press("Enter")
        expect(page.locator("#outcome")).to_contain_text("and 0 would not")
        page.keyboard.type("1st")
        rule = group(page, "Rule 1")
        rule.get_by_label("INSERT").check()
        rule.get_by_label("Where column").fill("note")
        expect(page.locator("#outcome")).to_contain_text("rule 1: the test of note needs a value")
        rule.get_by_label("Value").fill("<b>eu</b>")
        group(page, "Mask 1").get_by_label("Column").fill("crad")
        expect(page.locator("#preview")).to_contain_text("crad")
        group(page, "Mask 1").get_by_label("Column").fill("card")
        expect(page.locator("#delivered")).to_contain_text('"card":"****"')
        expect(page.locator("#outcome")).to_contain_text("and 3 would not")
        self.assert_accessible(page)

        press(page, "Add a condition")
        expect(rule.get_by_label("And column")).to_be_focused()
        for text in ("id", "is greater", "2"):
            page.keyboard.type(text)
            page.keyboard.press("Tab")
        expect(page.locator("#outcome")).to_contain_text("and 4 would not")
        previewed = rows(page)
        self.assertEqual(previewed, [{"id": it, "note": "<b>eu</b>", "card": "****"} for it in (3, 4)])
        press(page, "Create the stream")
        expect(page.locator("main")).to_contain_text("is not a valid stream name")
        page.get_by_label("Name").fill("eu")
        rule.get_by_label("Where column").fill("ntoe")
        press(page, "Create the stream")
        expect(page.locator("main")).to_contain_text("did you mean note?")
        rule.get_by_label("Where column").fill("note")
        press(page, "Create the stream")
        expect(page.locator("#notice")).to_have_text("The stream was created.")

        output = self.server.folder / "tail"
        command = ["sh", "-c", "exec highwater stream tail eu --begin earliest --output json"]
        child = processes.start(command, output, env=self.server.environment())
        self.addCleanup(processes.kill, child)
        wait_until("the client has both rows", lambda: output.read_text().count('"INSERT"') >= 2)
        records = [
            json.loads(it) for it in output.read_text().splitlines() if '"INSERT"' in it and '"after":{"id"' in it
        ]
        self.assertEqual([it["after"] for it in records], previewed)

        link(page, "Delete").press("Enter")
        expect(page.locator("#clients")).to_contain_text("connected to this server now: 1.")
        self.assert_accessible(page)
        for name in ("other", "eu"):
            self.assertEqual(self.server.request("GET", RESOURCE + "eu").status, 200)
            page.get_by_label("To confirm").fill(name)
            press(page, "Delete the stream")
        expect(page.locator("#notice")).to_have_text("The stream was deleted.")
        self.assertEqual(self.server.request("GET", RESOURCE + "eu").status, 404)

    def test_an_edit_without_javascript_keeps_what_the_form_does_not_show(self):
        self.tolerate_status(409)
        tests = {"note": {"notIn": ["a, b", "7", " ", "\n\u202e"], "isNull": False}, "id": {"lt": 2**63 + 1}}
        exotic = {"operationTypes": ["UPDATE", "DML"], "columnValues": {"note": ["us"]}, "where": tests}
        settings = {
            "source": {"trail": "ruled"},
            "description": "\n two\r\nlines",
            "bufferSize": 200_000,
            "encoding": {"json": {"staticFields": {"site": "a"}}},
            "rules": [{"name": "mine", "action": "include", "filter": exotic}],
            "masks": [{"table": "public.orders", "column": "card", "keepLast": 4}],
        }
        self.server.rest("POST", RESOURCE + "exotic", settings)
        before = self.config("exotic")
        page = self.open("streams/exotic/edit", java_script_enabled=False)
        self.assertEqual([it["card"] for it in rows(page)], ["****2222"] * 2)
        press(page, "Save")
        expect(page.locator("#notice")).to_contain_text("Nothing was changed")

        link(page, "Edit").press("Enter")
        press(page, "Add a rule")
        group(page, "Rule 2").get_by_label("Action").select_option("exclude")
        group(page, "Rule 2").get_by_label("Where column").fill("id")
        group(page, "Rule 2").get_by_label("Value").fill("5")
        with page.expect_navigation():
            page.keyboard.press("Enter")
        self.assertEqual([it["id"] for it in rows(page)], [6])
        expect(page.locator("#changes")).to_contain_text("contract_changed")
        expect(page.locator("#disconnects")).to_be_visible()
        self.server.rest("PATCH", RESOURCE + "exotic", {"bufferSize": 300_000})
        press(page, "Save")
        expect(page.locator("main")).to_contain_text("has changed since this form was opened")
        press(page, "Save")
        before["rules"].append({"action": "exclude", "filter": {"where": {"id": {"eq": 5}}}})
        self.assertEqual(self.config("exotic"), before | {"bufferSize": 300_000})

    def test_a_preview_needs_permission_to_read_the_topic(self):
        config = {"source": {"trail": "ruled"}}
        self.server.rest("POST", RESOURCE + "owned", config | {"masks": [{"column": "card"}]})
        page = self.open("streams/owned/edit", user="owner")
        press(page, "Remove mask 1")
        expect(page.locator("#outcome")).to_contain_text("needs the grant read topic ruled")
        self.assertNotIn("card-4111", page.content())
        login = {"Authorization": f"Bearer {self.server.tokens['owner']}"}
        self.assertEqual(
            self.server.request("POST", "/highwater/v1/topics/ruled/stream-preview", config, login).status, 403
        )
        self.assertEqual(self.server.request("POST", "/highwater/v1/topics/other/stream-preview", config).status, 400)
        page.goto("streams/owned")
        expect(button(page, "Delete")).to_be_disabled()
