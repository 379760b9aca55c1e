"""A pipeline is watched, paused, repaired, recovered and deleted on its page."""

# suite: part=console/repair

import json

from testing.e2e.console.console_test import ConsoleTest, Shop, activate, button, expect, link, postgres, press
from testing.support.postgres import CAPTURE, CAPTURE_PASSWORD
from testing.support.waiting import wait_until


class WatchedPipeline(ConsoleTest):
    users = {"team": "--grant 'alter pipeline depot'", "viewer": "--role view"}

    def apply(self, shop):
        """Creates a pipeline with the copy `replica`, and returns a function that runs SQL in that copy."""
        copy = f"{shop.name}_copy"
        postgres().run(f"CREATE DATABASE {copy} OWNER {CAPTURE}", "postgres")
        server = f"postgres://{CAPTURE}@127.0.0.1:{postgres().port}"
        source = {"url": f"{server}/{shop.name}", "password": CAPTURE_PASSWORD}
        replica = {"url": f"{server}/{copy}", "password": CAPTURE_PASSWORD}
        file = self.server.folder / f"{shop.name}.yaml"
        file.write_text(json.dumps({"name": shop.name, "source": source, "destinations": {"replica": replica}}))
        self.server.shell(f"highwater pipeline apply {file} --yes")
        return lambda sql: postgres().run(sql, copy)

    def test_it_is_watched_repaired_recovered_and_deleted(self):
        shop = Shop("kiosk")
        in_copy = self.apply(shop)
        page = self.open("pipelines/kiosk")
        condition = page.locator("[data-condition]")
        orders = page.locator("#tables tbody tr")
        expect(orders).to_contain_text("matched")
        shop.insert("more", 5)
        shop.sql("UPDATE orders SET note = 'paid' WHERE id < 4; DELETE FROM orders WHERE id > 4")
        for label, count in [("Inserts", "5"), ("Updates", "3"), ("Deletes", "2")]:
            expect(orders.locator(f"[data-label={label}]")).to_have_text(count)
        expect(orders.locator("[data-label=Rows]")).to_contain_text("~")
        expect(condition).to_have_text("running")
        expect(page.locator("#connector-kiosk-replica")).to_contain_text("Up to date as of")
        expect(page.locator("#charts .line")).to_have_count(4)
        self.assert_accessible(page)

        wait_until("the changes arrive", lambda: in_copy("SELECT count(*) FROM orders") == "4")
        in_copy("UPDATE orders SET note = 'damaged' WHERE id = 1")
        activate(page, link(page, "Verify and repair"))
        press(page, "Compare with the source")
        press(page, "Plan the repair…")
        self.assertEqual(in_copy("SELECT note FROM orders WHERE id = 1"), "damaged")
        press(page, "Repair the copy")
        expect(page.locator("#verdict-replica")).to_contain_text("was equal")
        self.assertEqual(in_copy("SELECT note FROM orders WHERE id = 1"), "paid")
        self.assert_accessible(page)

        self.server.shell("highwater connector stop kiosk")
        slot = "FROM pg_replication_slots WHERE database = 'kiosk'"
        wait_until("the slot is free", lambda: shop.sql(f"SELECT active {slot}") == "f")
        shop.sql(f"SELECT pg_drop_replication_slot(slot_name) {slot}")
        shop.insert("missed")
        self.server.rest("PUT", "/connectors/kiosk/resume")
        activate(page, link(page, "Back to the pipeline"))
        expect(condition).to_have_text("broken")
        expect(page.locator("#concerns")).to_contain_text("PG_SLOT_MISSING")
        expect(self.open().locator("#pipeline-source-kiosk [data-condition]")).to_have_text("broken")
        self.assert_accessible(page)
        press(page, "Plan the recovery…")
        press(page, "Recover the pipeline")
        wait_until("the missed row arrives", lambda: "missed" in in_copy("SELECT note FROM orders"))

        self.tolerate_status(400)
        press(page, "Delete…")
        self.assert_accessible(page)
        for name, status in [("another", 400), ("kiosk", 200)]:
            self.assertIn("kiosk", self.server.rest("GET", "/connectors"))
            page.get_by_label("Type the pipeline's name").fill(name)
            self.assertEqual(press(page, "Delete the pipeline"), status)
        self.assertNotIn("kiosk", self.server.rest("GET", "/connectors"))
        self.assertEqual(shop.sql(f"SELECT count(*) {slot}"), "0")
        self.assertEqual(in_copy("SELECT count(*) FROM orders"), "5")

    def test_a_team_pages_pauses_verifies_and_exports_with_its_grant(self):
        shop = Shop("depot")
        shop.sql(f"SET ROLE {CAPTURE};" + "".join(f"CREATE TABLE t{n:02} (id int PRIMARY KEY);" for n in range(21)))
        self.apply(shop)
        page = self.open(user="team")
        activate(page, link(page, "Open pipeline depot"))
        expect(page.locator("#tables .pill")).to_have_text(["following"] * 20)
        activate(page, link(page, "Next"))
        expect(page.locator("#tables tbody th")).to_have_text(["public.t19", "public.t20"])
        expect(button(page, "Delete…")).to_be_disabled()
        expect(button(self.open("pipelines/depot", user="viewer"), "Pause")).to_be_disabled()

        press(page, "Pause")
        expect(page.locator("[data-condition]")).to_have_text("paused")
        expect(page.locator("#events")).to_contain_text("paused")
        press(page, "Pause with source")
        expect(button(page, "Pause with source")).to_have_count(0)
        press(page, "Resume")
        expect(page.locator("[data-condition]")).to_have_text("running")
        self.assertIn("name: depot", page.request.get(link(page, "Export the file").get_attribute("href")).text())
        activate(page, link(page, "Verify"))
        press(page, "Compare with the source")
        expect(page.locator("#verdict-replica")).to_contain_text("All 22 tables were equal")

        activate(page, link(page, "Back to the pipeline"))
        self.server.shell("highwater connector pause depot-replica")
        self.server.rest("POST", "/highwater/v1/connectors/depot/snapshots", {"tables": ["public.t20"]})
        expect(page.locator("#first-copy")).to_contain_text("Not advancing")
        expect(page.locator("#tables tbody th").first).to_have_text("public.t20")
        press(page, "Resume")
        expect(page.locator("#first-copy")).to_have_count(0)
