"""The pages that edit, stop and delete a connector."""

# suite: part=console/build

import base64
import json
import re
import tempfile
from pathlib import Path

from testing.e2e.console.console_test import ConsoleTest, Shop, button, expect, link, postgres, press
from testing.support import processes
from testing.support.http_sink import Receiver
from testing.support.postgres import CAPTURE, CAPTURE_PASSWORD
from testing.support.waiting import wait_until


def setting(page, key):
    return page.get_by_label(key, exact=True)


def preview(page, changes):
    """Fills fields by their labels, and submits the form with the keyboard."""
    for key, value in changes.items():
        setting(page, key).fill(value)
    press(page, "Preview the change")


class Edit(ConsoleTest):
    users = {"operator": "--role operate"}

    @classmethod
    def setUpClass(cls):
        cls.receiver = cls.enterClassContext(Receiver())
        cls.declared = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="hw-console-declared.")))
        cls.settings = f"""worker.allowed_urls = ["{cls.receiver.origin}/"]
worker.connectors_dir = "{cls.declared}"
worker.connectors_interval_ms = 100"""
        super().setUpClass()

    def save(self, page, label="Save"):
        press(page, label)
        expect(page.locator("#notice")).to_have_text("The settings were saved.")

    def test_a_wrong_password_is_corrected_and_never_shown(self):
        self.tolerate_status(409)
        shop = Shop("typo")
        self.server.create("typo", shop.config | {"database.password": "stored-wrongly"})
        self.wait_for_state("typo", "failed", "waiting")
        page = self.open("connectors/typo/edit?focus=database.password")
        expect(setting(page, "database.password")).to_be_focused()
        self.assert_accessible(page)
        with page.expect_navigation():
            page.keyboard.type("typed-wrongly\n")
        expect(page.locator("#checks")).to_contain_text("password authentication failed")
        expect(button(page, "Save anyway")).to_be_visible()
        self.assert_accessible(page)
        self.assertNotIn("-wrongly", page.content())

        # The typed password outlives a rejected form, and a change that somebody else makes meanwhile.
        press(page, "Back to the settings")
        preview(page, {"database.password": CAPTURE_PASSWORD, "database.port": "none"})
        expect(page.locator("#problems")).to_be_focused()
        expect(setting(page, "database.port")).to_have_value("none")
        self.assertNotIn(CAPTURE_PASSWORD, page.content())
        preview(page, {"database.port": shop.config["database.port"]})
        expect(page.locator(".difference strong")).to_have_text(["database.password"])
        expect(page.locator("#checks")).to_contain_text("found no error")
        self.server.rest("PATCH", "/connectors/typo/config", {"database.password": "another-wrong-one"})
        press(page, "Save")
        expect(page.locator("main")).to_contain_text("Somebody else has changed the connector")
        self.assertNotIn(CAPTURE_PASSWORD, page.content())
        self.save(page)
        self.wait_for_record("typo", "first")
        self.assertNotRegex(self.server.logged(), f"-wrongly|{CAPTURE_PASSWORD}")

    def test_an_unrelated_edit_keeps_every_byte_and_every_secret(self):
        (self.server.files / "token").write_text("from-a-file")
        self.server.create("lines", self.server.file_source("lines"))
        odd = {
            "transforms": "a,b",
            "transforms.a.type": "org.apache.kafka.connect.transforms.InsertHeader",
            "transforms.a.header": ' \\d "<b>&amp;\t\u202e ',
            "transforms.a.value.literal": "\n one\r\ntwo\rthree\\n\n",
            "transforms.b.type": "org.apache.kafka.connect.transforms.InsertHeader",
            "transforms.b.header": "b",
            "transforms.b.value.literal": "x" * 200,
        }
        hook = {
            "connector.class": "HttpSink",
            "topics": "lines",
            "http.url": self.receiver.origin.replace("//", "//app:in-the-url@") + "/first",
            "http.headers.X-Literal": "a-literal-secret",
            "http.headers.X-File": f"${{file:{self.server.files}/token}}",
            "http.headers.X-Old": "no-longer-wanted",
        }
        name = "<i>\"a\" & 'b' #?%20/é"
        path = "%3Ci%3E%22a%22%20%26%20%27b%27%20%23%3F%2520%2F%C3%A9"
        self.server.create(name, hook | odd)
        before = self.server.connector_config(path)
        page = self.open(f"connectors/{path}/configuration", java_script_enabled=False)
        link(page, "Change the settings").press("Enter")
        preview(page, {})
        expect(page.locator("#unchanged")).to_be_visible()
        self.assertNotRegex(page.content(), "in-the-url|a-literal-secret|from-a-file")
        page.get_by_label(re.compile("Remove.*http.headers.X-Old")).check()
        page.get_by_text("Add a setting by its key").press("Enter")
        preview(page, {"Key 1": "http.headers.X-New", "Value 1": "a-new-secret"})
        expect(page.locator(".difference strong")).to_have_text(["http.headers.X-New", "http.headers.X-Old"])
        self.assertNotIn("a-new-secret", page.content())
        self.save(page)
        del before["http.headers.X-Old"]
        self.assertEqual(self.server.connector_config(path), before | {"http.headers.X-New": "********"})
        self.assertEqual({key: before[key] for key in odd}, odd)
        self.assert_sends(path, "/first", "in-the-url")

        # An edited URL needs its password again, and the other secrets follow it only with consent.
        page.goto(f"connectors/{path}/edit")
        preview(page, {"http.url": before["http.url"].replace("/first", "/second")})
        expect(page.locator("#problems")).to_contain_text("its stored password is not reused")
        preview(page, {"New password in http.url": "p@ss/%41", "transforms": "a, b"})
        expect(page.locator("#transforms")).to_be_visible()
        expect(page.locator("#checks")).to_contain_text("The stored secrets would go to a new address")
        fields = {it: page.locator(f"#preview [name={it}]").input_value() for it in ("csrf", "draft")}
        page.request.post(f"connectors/{path}/edit", form=fields | {"action": "save"})
        self.assertNotIn(
            "/second",
            [it.path for it in self.receiver.requests] + [self.server.connector_config(path)["http.url"][-7:]],
        )
        press(page, "Send the secrets and check")
        expect(page.locator("#checks")).to_contain_text("the target accepted the connection")
        self.assertNotRegex(page.content(), "p@ss|p%40ss")
        self.save(page)
        self.assert_sends(path, "/second", "p@ss/%41")

    def test_weaker_tls_gets_the_stored_password_only_with_consent(self):
        Shop("weakened").capture(self.server, {"database.sslmode": "prefer"})
        page = self.open("connectors/weakened/edit")
        preview(page, {"database.sslmode": "disable"})
        expect(page.locator("#checks")).to_contain_text("You changed database.sslmode and kept database.password.")
        press(page, "Send the secrets and check")
        self.save(page)

    def assert_sends(self, connector, path, password):
        self.server.rest("POST", f"/highwater/v1/connectors/{connector}/test", {})
        request = self.receiver.requests[-1]
        sent = {name.lower(): value for name, value in request.headers.items()}
        login = "Basic " + base64.b64encode(f"app:{password}".encode()).decode()
        expected = {"x-literal": "a-literal-secret", "x-file": "from-a-file", "x-new": "a-new-secret", "x-old": None}
        self.assertEqual({name: sent.get(name) for name in expected}, expected)
        self.assertEqual((request.path, sent["authorization"]), (path, login))

    def test_the_preview_names_an_exposed_column_and_a_snapshot(self):
        shop = Shop("hidden")
        shop.sql("ALTER TABLE orders ADD card text, ADD pin text")
        shop.sql(f"SET ROLE {CAPTURE}; CREATE TABLE more (id int PRIMARY KEY)")
        lists = {"column.exclude.list": r"public\.orders\.(card|pin)", "table.include.list": "public.orders"}
        shop.capture(self.server, lists)
        page = self.open("connectors/hidden/edit")
        preview(
            page, {"column.exclude.list": r"public\.orders\.pin", "table.include.list": "public.orders,public.more"}
        )
        expect(page.locator("#warnings")).to_contain_text("any longer: public.orders.card.")
        expect(page.locator("#warnings")).to_contain_text("a snapshot of that table starts")
        link(page, "Cancel").press("Enter")
        self.assertEqual({key: self.server.connector_config("hidden")[key] for key in lists}, lists)

    def test_the_preview_logs_in_to_a_target_and_leaves_it_unchanged(self):
        target = Shop("edited_target")
        url = f"postgres://{CAPTURE}@127.0.0.1:{postgres().port}/edited_target"
        sink = {"connector.class": "SqlSink", "topics": "none", "connection.url": url, "connection.password": "old"}
        self.server.rest("POST", "/connectors", {"name": "copy", "config": sink, "initial_state": "STOPPED"})
        page = self.open("connectors/copy/edit")
        preview(page, {"connection.password": "still-wrong"})
        expect(page.locator("#checks")).to_contain_text("password authentication failed")
        press(page, "Back to the settings")
        preview(page, {"connection.password": CAPTURE_PASSWORD})
        expect(page.locator("#checks")).to_contain_text("the target accepted the connection")
        self.assertEqual(target.sql("SELECT string_agg(relname, ',') FROM pg_stat_user_tables"), "orders")

    def test_a_declared_connector_names_its_file_and_an_operator_can_only_stop(self):
        (self.declared / "filed.json").write_text(json.dumps(self.server.file_source("filed")))
        wait_until("the file is applied", lambda: "filed" in self.server.rest("GET", "/connectors"))
        page = self.open()
        for part in ("edit", "delete"):
            page.goto(f"connectors/filed/{part}")
            expect(page.locator("main")).to_contain_text("declared in filed.json")
            expect(page.locator("form.card")).to_have_count(0)

        self.server.create("steered", self.server.file_source("steered"))
        page = self.open("connectors/steered/delete", user="operator")
        for name in ("Edit", "Delete", "Delete the connector"):
            expect(button(page, name)).to_be_disabled()
        fields = {"csrf": page.locator("body").get_attribute("data-csrf"), "confirm": "steered", "action": "preview"}
        for part in ("edit", "delete"):
            self.assertEqual(page.request.post(f"connectors/steered/{part}", form=fields).status, 403, part)
        press(page, "Stop")
        expect(page.locator("#heading .pill")).to_have_text("stopped")
        expect(button(page, "Resume")).to_be_focused()

    def test_a_deletion_says_what_stays_and_survives_a_failed_slot_drop(self):
        for status in (400, 404, 500):
            self.tolerate_status(status)
        shop = Shop("gone").capture(self.server)
        self.server.shell("highwater stream create reader --trail gone")
        hook = {"connector.class": "HttpSink", "topics": "gone", "http.url": self.receiver.origin + "/gone"}
        self.server.rest("POST", "/connectors", {"name": "hook", "config": hook, "initial_state": "STOPPED"})
        by_pattern = hook | {"topics": "", "topics.regex": "go.e"}
        self.server.rest("POST", "/connectors", {"name": "matching", "config": by_pattern, "initial_state": "STOPPED"})
        self.server.shell(" ".join([*self.server.kcat("auto.offset.reset=earliest"), "-q -e -G app gone"]))
        wait_until("the group is sampled", lambda: "'app'" in str(self.server.rest("GET", "/highwater/v1/overview")))
        page = self.open("connectors/gone")
        link(page, "Delete").press("Enter")
        page.locator("#deletion").wait_for()
        self.assertEqual(page.locator("#readers dd").all_text_contents(), ["reader", "hook, matching", "app"])
        expect(page.locator("#stays")).to_contain_text("gone, gone.schema")
        expect(page.locator("#stays")).to_contain_text("dbz_publication")
        self.assert_accessible(page)

        def delete(name):
            page.get_by_label("To confirm").fill(name)
            press(page, "Delete the connector")

        delete("other")
        expect(page.locator("main")).to_contain_text("the confirmation is not the name gone")
        [closed] = processes.free_ports(1)
        self.server.rest("PATCH", "/connectors/gone/config", {"database.port": closed})
        delete("gone")
        expect(page.locator("#slot-remains")).to_be_visible()
        self.assertEqual(shop.slot("slot_name"), "gone")
        self.server.rest("PATCH", "/connectors/gone/config", {"database.port": postgres().port})
        delete("gone")
        expect(page.locator("#notice")).to_contain_text("was dropped")
        self.assertEqual(shop.slot("slot_name"), "")
        self.assertNotIn("gone", self.server.rest("GET", "/connectors"))
        self.assertIn("first", str(self.server.records("gone")))

    def test_a_kept_slot_is_dropped_by_the_printed_statement(self):
        # The heading may refresh between the deletion and the next page.
        self.tolerate_status(404)
        shop = Shop("kept").capture(self.server)
        page = self.open("connectors/kept/delete")
        page.get_by_label("Keep the slot").check()
        page.get_by_label("To confirm").fill("kept")
        press(page, "Delete the connector")
        self.assert_accessible(page)
        wait_until("the slot is unused", lambda: shop.slot("active") == "f")
        shop.sql(page.locator(".copy pre").inner_text())
        self.assertEqual(shop.slot("slot_name"), "")
