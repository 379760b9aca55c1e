"""A connector's pages and actions, and the pages that explain: the doctor and the error codes."""

import re

from testing.e2e.console.console_test import ConsoleTest, Shop, button, expect, fact, link
from testing.support.waiting import wait_until


class Connector(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.shop = Shop("shop").capture(cls.server)
        cls.server.create("broken", cls.server.failing_source())

    def test_pause_resume_and_restart(self):
        page = self.open()
        link(page, "shop").click()
        state, running = page.locator("#heading .pill"), re.compile("moving|idle")
        button(page, "Pause").click()
        expect(state).to_have_text("paused")
        expect(button(page, "Resume")).to_be_focused()
        self.shop.insert("during the pause")
        self.assertEqual(self.server.rest("GET", "/connectors/shop/status")["tasks"][0]["state"], "PAUSED")
        # The history is sampled.
        link(page, "History").click()
        expect(page.locator("#changes tbody tr").first).to_contain_text("paused")
        self.assertNotIn("during the pause", str(self.server.records("shop")))

        button(page, "Resume").click()
        expect(state).to_have_text(running)
        self.wait_for_record("shop", "during the pause")

        earlier = wait_until("the slot is in use", lambda: self.shop.slot("active_pid"))
        button(page, "Restart").click()
        expect(page.locator("#notice")).to_have_text("The restart was requested.")
        wait_until("the task has reconnected", lambda: self.shop.slot("active_pid") not in ("", earlier))
        self.shop.insert("after the restart")
        self.wait_for_record("shop", "after the restart")

    def test_snapshot_of_a_table(self):
        def snapshot_rows():
            return sum('"op":"r"' in (it["value"] or "") for it in self.server.records("shop"))

        expected = snapshot_rows() + int(self.shop.sql("SELECT count(*) FROM orders"))
        page = self.open("connectors/shop/tables")
        page.get_by_label("Table", exact=True).fill("public.orders")
        button(page, "Start the snapshot").click()
        expect(page.locator("#notice")).to_be_focused()
        wait_until("the rows arrive again", lambda: snapshot_rows() == expected)
        expect(page.get_by_role("row", name="public.orders")).to_contain_text("completed")

    def test_status_shows_charts_and_the_slot(self):
        page = self.open("connectors/shop")

        def has_charts():
            self.shop.insert("for the charts")
            return page.get_by_role("img", name=re.compile("(Throughput|Lag) over time")).count() == 2

        wait_until("both charts are drawn", has_charts)
        expect(fact(page, "At the source")).to_contain_text("slot shop")
        self.assert_accessible(page)
        link(page.locator("#details"), "shop").click()
        expect(page.locator("#records")).to_contain_text("for the charts")

    def test_every_page_is_accessible(self):
        self.wait_for_state("broken", "failed")
        page = self.open()
        pages = {
            ".": "1 problem needs attention.",
            "connectors/broken": "Why it is not moving",
            "connectors/shop/tables": "public.orders",
            "connectors/shop/position": "lsn",
            "connectors/shop/configuration": "database.dbname",
            "connectors/shop/history": "Nobody has moved",
            "new-connector": "Oracle source",
            "topics": "shop.schema",
            "doctor": "FILE_LINE_TOO_LONG",
            "codes?q=PG_SLOT": "PG_SLOT_MISSING",
            "codes/PG_SLOT_MISSING": "highwater explain PG_SLOT_MISSING",
        }
        for path, text in pages.items():
            with self.subTest(path):
                self.assertEqual(page.goto(path).status, 200)
                expect(page.locator("main")).to_contain_text(text)
                self.assert_accessible(page)

    def test_every_tab_renders_for_a_failed_a_stopped_and_a_sink_connector(self):
        server = self.server
        failed = Shop("failed")
        failed.insert("x" * 20_000)
        server.create("failed", failed.config | {"producer.override.max.request.size": "10000"})
        Shop("stopped").capture(server)
        server.shell("highwater connector stop stopped")
        sink = {"connector.class": "file-sink", "topics": "shop", "file": str(server.files / "out")}
        plain = dict.fromkeys(["key.converter", "value.converter"], "org.apache.kafka.connect.storage.StringConverter")
        server.create("sink", sink | plain)
        page = self.open()
        for name, states in {"failed": ["failed"], "stopped": ["stopped"], "sink": ["moving", "idle"]}.items():
            self.addCleanup(server.rest, "DELETE", f"/connectors/{name}")
            self.wait_for_state(name, *states)
            for tab in ("status", "tables", "position", "configuration", "history"):
                self.assertEqual(page.request.get(f"connectors/{name}/{tab}").status, 200, (name, tab))

    def test_unknown_names_get_an_error_page(self):
        self.tolerate_status(404)
        page = self.open()
        for path in ("nothing", "connectors/shop/nothing", "connectors/no", "topics/no", "streams/no", "codes/NO"):
            self.assertEqual(page.goto(path).status, 404, path)
            expect(page.get_by_role("heading", level=1)).to_have_text("Not found")
        self.assert_accessible(page)

    def test_any_connector_name_stays_text_and_keeps_its_links(self):
        name = "<i>\"a\" & 'b' #?%20 é" + "-long" * 20
        self.server.create(name, self.server.file_source("odd"))
        page = self.open()
        link(page.locator("#connectors"), name).click()
        expect(page.get_by_role("heading", level=1)).to_have_text(name)
        button(page, "Pause").click()
        expect(page.locator("#heading .pill")).to_have_text("paused")
        link(page, "Configuration").click()
        self.server.shell(page.locator(".copy pre").inner_text().replace("KEY=VALUE", "batch.size=7"))
        page.reload()
        expect(page.get_by_role("row", name="batch.size")).to_contain_text("7")
        self.assert_accessible(page)
