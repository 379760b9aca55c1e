"""A sink's Target tab: its target and tables, a replication's progress, and its comparison."""

# suite: part=console/repair

import json
import re
from urllib.parse import quote

from testing.e2e.console.console_test import ConsoleTest, Shop, button, expect, fact, link, postgres, press, refreshes
from testing.support.http_sink import Receiver
from testing.support.postgres import CAPTURE, CAPTURE_PASSWORD, Session
from testing.support.waiting import wait_until

ODD = 'a.b <i>"/%'
ODD_SQL = '"a.b <i>""/%"'


def table_row(page, table):
    return page.locator(".copies tr", has=page.get_by_role("rowheader", name=table))


def state(page, table):
    return table_row(page, table).locator(".pill")


class TargetTest(ConsoleTest):
    def shop(self, name, sql="", settings=None):
        shop = Shop(name)
        if sql:
            shop.sql(f"SET ROLE {CAPTURE}; {sql}")
        return shop.capture(self.server, settings)

    def replicate(self, shop, **settings):
        """Creates the database NAME_copy and a sink that fills it, and returns a function that runs SQL there."""
        copy, secret = f"{shop.name}_copy", self.server.files / "password"
        postgres().run(f"CREATE DATABASE {copy} OWNER {CAPTURE}", "postgres")
        secret.write_text(CAPTURE_PASSWORD)
        config = {
            "connector.class": "SqlSink",
            "topics": shop.name,
            "connection.url": f"postgres://127.0.0.1:{postgres().port}/{copy}",
            "connection.username": CAPTURE,
            "connection.password": f"${{file:{secret}}}",
        }
        self.server.create(f"{shop.name}-sink", config | settings)
        return lambda sql: str(postgres().run(sql, copy))

    def target(self, sink):
        return self.server.rest("GET", f"/highwater/v1/connectors/{sink}/target")

    def states(self, sink):
        return {it["table"]: it["state"] for it in self.target(sink)["feeds"][0]["tables"]}

    def wait_until_following(self, sink):
        wait_until("all tables follow", lambda: set(self.states(sink).values()) == {"following"})

    def verify(self, page, label="Verify now", seconds="0"):
        page.get_by_label("Seconds that a difference must last").fill(seconds)
        press(page, label)


class Replications(TargetTest):
    users = {"vic": "--role view"}

    def test_a_table_is_copied_only_when_the_target_has_confirmed_it(self):
        shop = self.shop("slow", "CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1)")
        in_copy = self.replicate(shop)
        page = self.open("connectors/slow-sink/tables")
        expect(page).to_have_url(re.compile("/slow-sink/target$"))
        expect(page.locator(".copies .pill")).to_have_text(["following"] * 2)
        expect(fact(page.locator("#place"), "Database")).to_have_text("slow_copy")
        expect(link(page.locator("#feeds"), "slow")).to_have_count(2)

        # The source finishes a snapshot, but the target cannot take its rows.
        shop.insert("more", 41)
        wait_until("the rows arrive", lambda: in_copy("SELECT count(*) FROM orders") == "42")
        lock = self.locked("slow_copy", "orders")
        self.server.shell("highwater snapshot slow public.orders --wait")
        expect(table_row(page, "public.orders")).to_contain_text("42 rows not yet confirmed")
        refreshes(page)
        expect(state(page, "public.orders")).to_have_text(re.compile("^(copying|waiting)$"))
        self.assert_accessible(page)
        lock.run("ROLLBACK;")
        expect(page.locator(".copies .pill")).to_have_text(["following"] * 2)

        self.server.shell("highwater connector pause slow")
        expect(page.locator(".copies .pill")).to_have_text(["copied"] * 2)
        self.server.shell("highwater connector patch slow table.exclude.list=public.items")
        self.server.shell("highwater connector resume slow")
        expect(state(page, "public.items")).to_have_text("no longer updated")

    def locked(self, database, table):
        session = Session(postgres().psql_command(database), postgres().environment())
        self.addCleanup(session.close)
        session.run(f"BEGIN; LOCK TABLE {table};")
        return session

    def test_a_dropped_copy_is_stale_until_it_is_copied_again(self):
        shop = self.shop("vanished")
        in_copy = self.replicate(shop, **{"collection.name.format": "raw.${source.db}_${source.table}"})
        self.wait_until_following("vanished-sink")
        in_copy("DROP TABLE raw.vanished_orders")
        shop.insert("second")
        page = self.open("connectors/vanished-sink/target")
        expect(state(page, "public.orders")).to_have_text("stale")
        expect(table_row(page, "public.orders")).to_contain_text("raw.vanished_orders")

        overview = self.open("?q=vanished")
        expect(overview.locator(".verdict")).to_have_text("Sink vanished-sink has incomplete tables.")
        expect(link(overview, "See the tables of vanished-sink")).to_be_visible()

        # A failed sink no longer reports the defect, which must not make the table copied.
        postgres().run("ALTER DATABASE vanished_copy ALLOW_CONNECTIONS false", "postgres")
        shop.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'vanished_copy'")
        self.wait_for_state("vanished-sink", "failed")
        self.assertEqual(self.states("vanished-sink"), {"public.orders": "unknown"})
        postgres().run("ALTER DATABASE vanished_copy ALLOW_CONNECTIONS true", "postgres")
        self.server.shell("highwater connector restart vanished-sink")

        viewer = self.open("connectors/vanished-sink/target", user="vic")
        for name in ("Copy again : public.orders", "Verify now"):
            expect(button(viewer, name)).to_be_disabled()

        press(page, "Copy again : public.orders")
        expect(state(page, "public.orders")).to_have_text("following")
        self.assertEqual(in_copy("SELECT count(*) FROM raw.vanished_orders"), "2")

    def test_verify_finds_the_keys_that_differ_and_its_remedy_repairs_them(self):
        tables = f"CREATE TABLE {ODD_SQL} (name text PRIMARY KEY, secret text); CREATE TABLE other (id int PRIMARY KEY)"
        rows = f"INSERT INTO {ODD_SQL} VALUES ('<b>x</b>', 'hidden'), ('y', 'hidden')"
        settings = {"column.exclude.list": ".*secret", "table.exclude.list": "public.other"}
        in_copy = self.replicate(self.shop("checked", f"{tables}; {rows}", settings))
        page = self.open("connectors/checked-sink/target")
        self.verify(page)
        expect(page.locator("#verdict")).to_have_text("All 2 tables were equal in the source and the target.")
        expect(fact(page.locator("#verify"), "Ended")).to_contain_text("UTC")
        expect(page.locator("#compared")).to_contain_text("Not compared: secret")

        in_copy(f"UPDATE orders SET note = 'wrong'; DELETE FROM {ODD_SQL} WHERE name <> 'y'")
        self.verify(page, "Verify again")
        expect(page.locator("#verdict")).to_have_text("Differences were found in 2 of 2 tables.")
        expect(page.locator(".difference tbody tr")).to_have_text([r"name=<b>x</b> missing", "id=1 differs in note"])
        expect(table_row(page, "public.orders")).to_contain_text("It differed in the last comparison.")
        self.assert_accessible(page)
        for table in (f"public.{ODD_SQL}", "public.orders"):
            press(page, f"Copy again : {table}")
            expect(page.locator("#notice")).to_have_text("The snapshot was requested.")
        self.verify(page, "Verify again")
        expect(page.locator("#verify .pill")).to_have_text(["equal"] * 3)

        page.goto("connectors/checked/tables")
        history = link(page, f"public.{ODD_SQL}")
        table = quote(f"public.{ODD_SQL}", safe="")
        expect(history).to_have_attribute("href", f"/console/row-history?connector=checked&table={table}")

    def test_a_cancelled_or_failed_comparison_is_not_equal(self):
        self.tolerate_status(409)
        in_copy = self.replicate(self.shop("halted"))
        self.wait_until_following("halted-sink")
        in_copy("UPDATE orders SET note = 'wrong'")
        page, second = (self.open("connectors/halted-sink/target", java_script_enabled=it) for it in (True, False))
        self.verify(page, seconds="3600")
        expect(page.locator("#step")).to_contain_text("a difference must last 3600 s")
        self.verify(second)
        expect(second.locator("main")).to_contain_text("connector halted-sink is already being verified")
        press(page, "Cancel the comparison")
        expect(page.locator("#verify .pill")).to_have_text(["cancelled"])

        (self.server.files / "password").write_text("a-wrong-password")
        self.addCleanup((self.server.files / "password").write_text, CAPTURE_PASSWORD)
        self.verify(page, "Verify again")
        expect(page.locator("#verify .pill")).to_have_text(["failed"])
        expect(page.locator("#verdict")).to_contain_text("password")
        self.assertNotIn("a-wrong-password", page.content())

    def test_iceberg_tables_follow_and_are_verified(self):
        shop, lake = self.shop("lake"), str(self.server.files / "lake")
        config = {"connector.class": "IcebergSink", "topics": "lake", "iceberg.warehouse": lake}
        settings = {"iceberg.commit.interval.ms": "100", "iceberg.namespace": "raw_${source.schema}"}
        self.server.create("lake-sink", config | settings)
        page = self.open("connectors/lake-sink/target")
        expect(table_row(page, "public.orders")).to_contain_text("raw_public.orders following")
        expect(fact(page.locator("#place"), "Iceberg")).to_have_text(lake)
        shop.insert("second")
        press(page, "Verify now")
        expect(page.locator("#compared tbody tr")).to_have_text(["public.orders 2 equal"])


class OtherSinks(TargetTest):
    @classmethod
    def setUpClass(cls):
        cls.receiver = cls.enterClassContext(Receiver())
        cls.settings = f'worker.allowed_urls = ["{cls.receiver.origin}"]'
        cls.users = {"dora": "--grant 'describe connector hook'", "sam": "--grant 'describe connector *'"}
        cls.users["viewer"] = "--role view"
        super().setUpClass()

    def test_a_webhook_shows_its_origin_and_the_tables_that_its_rules_select(self):
        self.shop("origin_only", "CREATE TABLE items (id int PRIMARY KEY)")
        url = self.receiver.origin.replace("//", "//s3cret:s3cret@") + "/s3cret?token=s3cret"
        rules = [{"action": "include", "filter": {"objectNames": ["public.orders"], "operationTypes": ["UPDATE"]}}]
        config = {
            "connector.class": "HttpSink",
            "topics": "origin_only",
            "http.url": url,
            "http.rules": json.dumps(rules),
        }
        self.server.create("hook", config)
        page = self.open("connectors/hook/target")
        expect(fact(page.locator("#place"), "Webhook")).to_have_text(self.receiver.origin)
        expect(state(page, "public.orders")).to_have_text("selected")
        expect(state(page, "public.items")).to_have_text("left out")
        expect(page.locator("#verify")).to_have_count(0)
        self.assertNotIn("s3cret", page.content() + json.dumps(self.target("hook")))
        self.assert_accessible(page)

        private, login = "s3cret|objectNames", {"Authorization": f"Bearer {self.server.tokens['viewer']}"}
        self.assertEqual(self.server.rest("GET", "/connectors/hook/config")["http.rules"], config["http.rules"])
        paths = ["?expand=info", "/hook", "/hook/config", "/hook/tasks"]
        shown = [self.server.request("GET", f"/connectors{path}", None, login).body for path in paths]
        for text in [*shown, self.open("connectors/hook/configuration", user="viewer").content()]:
            self.assertIn(f"{self.receiver.origin} [hidden]", text)
            self.assertNotRegex(text, private)

        for user, tables in (("sam", 2), ("dora", 0)):
            page = self.open("connectors/hook/target", user=user)
            expect(page.locator("#place")).to_contain_text("which you may not see")
            expect(page.locator(".copies tbody tr")).to_have_count(tables)

    def test_a_file_sink_shows_its_file_and_its_source(self):
        self.server.create("lines", self.server.file_source("lines", "one\n"))
        path = str(self.server.files / "out")
        self.server.create("out", {"connector.class": "file-sink", "topics": "lines,unwritten", "file": path})
        page = self.open("connectors/out/target")
        expect(fact(page.locator("#place"), "File")).to_have_text(path)
        expect(fact(page.locator("#feeds"), "Source")).to_have_text(["no connector of this server", "lines"])
        page.goto("connectors/lines/target")
        expect(page).to_have_url(re.compile("/lines/tables$"))
