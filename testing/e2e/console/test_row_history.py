"""The history of one row: the REST route, `highwater history` and the console's page."""

# suite: part=console/repair

import json
import signal
import subprocess
from functools import partial
from urllib.parse import urlencode

from testing.e2e.console.console_test import ConsoleTest, Shop, button, expect, link
from testing.e2e.console.instance import ADMIN
from testing.e2e.consumers import retention
from testing.support import mysql
from testing.support.postgres import CAPTURE
from testing.support.waiting import TIMEOUT, wait_until

UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
ODD_TEXT = """a="b", 'c'&é😀%"""
UNKNOWN = "?"


def brief(entries):
    """Returns each entry's kind, and the values of its columns before and after."""
    return [
        (entry["kind"], {it["name"]: (it.get("before", UNKNOWN), it.get("after", UNKNOWN)) for it in entry["columns"]})
        for entry in entries
    ]


def kinds(history):
    return [entry["kind"] for entry in history["entries"]]


def shop_with(name, tables):
    shop = Shop(name)
    shop.sql(f"SET ROLE {CAPTURE}; {tables}")
    return shop


class HistoryTest(ConsoleTest):
    def command(self, *arguments, code=0, user=ADMIN):
        done = self.server.run(["history", *arguments], env=self.server.environment(user))
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def history(self, *arguments, user=ADMIN):
        """Returns the command's result, which must not depend on where the pieces of the search end."""
        whole = json.loads(self.command(*arguments, "--output", "json", user=user))
        query = [("table", whole["table"]), *(("key", it) for it in arguments[2:]), ("scan", 1)]
        entries, rest = [], []
        while rest != [("continue", None)]:
            piece = self.server.rest(
                "GET", f"/highwater/v1/topics/{whole['topic']}/row-history?{urlencode(query + rest)}"
            )
            entries += piece["entries"]
            rest = [("continue", piece["continue"])]
        self.assertEqual(entries, whole["entries"])
        return whole

    def ends_with(self, kind, *arguments):
        return kinds(json.loads(self.command(*arguments, "--output", "json")))[-1:] == [kind]

    def wait_for(self, topic, text):
        """Waits for a record in any partition of a topic."""
        wait_until(f"{text!r} arrives", lambda: any(text in (it["value"] or "") for it in self.server.records(topic)))

    def snapshots(self, topic, table):
        """Counts the complete snapshots of a table."""
        return sum('"snapshot_end"' in it["value"] and f'"{table}"' in it["value"] for it in self.server.records(topic))

    def settle(self, shop):
        """Waits until the topic has all changes that were committed so far."""
        marker = shop.sql("SELECT gen_random_uuid()")
        shop.sql(f"INSERT INTO orders SELECT least(min(id), -100) - 1, '{marker}' FROM orders")
        self.wait_for(shop.name, marker)


class Changes(HistoryTest):
    def test_each_change_of_one_row_with_the_columns_that_differ(self):
        shop = shop_with("life", "CREATE TABLE items (id int PRIMARY KEY, state text, body text);"
                         "ALTER TABLE items ALTER body SET STORAGE EXTERNAL").capture(self.server)  # fmt: skip
        transaction = shop.sql("""
            INSERT INTO items VALUES (7, 'new', repeat('x', 9000)), (70, 'other', NULL);
            INSERT INTO orders VALUES (7, 'another table');
            BEGIN; UPDATE items SET state = 'paid'; SELECT txid_current(); COMMIT;
            UPDATE items SET state = NULL, body = repeat('x', 8999) || 'y' WHERE id = 7;
            UPDATE items SET state = state WHERE id = 7;
            DELETE FROM items WHERE id = 7;
            INSERT INTO items VALUES (7, 'again', '');
            UPDATE items SET id = 8, state = 'moved' WHERE id = 7;
            TRUNCATE items""")
        self.settle(shop)
        history, body = self.history("life", "items", "7"), "x" * 2000 + "…"
        self.assertEqual(brief(history["entries"]), [
            ("insert", {"id": (UNKNOWN, "7"), "state": (UNKNOWN, "new"), "body": (UNKNOWN, body)}),
            ("update", {"state": ("new", "paid")}),
            ("update", {"state": ("paid", None), "body": (body, body)}),
            ("update", {}),
            ("delete", {"id": ("7", UNKNOWN), "state": (None, UNKNOWN), "body": (body, UNKNOWN)}),
            ("insert", {"id": (UNKNOWN, "7"), "state": (UNKNOWN, "again"), "body": (UNKNOWN, "")}),
            ("key_change", {"id": ("7", "8"), "state": ("again", "moved")}),
        ])  # fmt: skip
        self.assertEqual(history["entries"][1]["transaction"], transaction)
        self.assertRegex(history["summary"], r"^7 changes in offsets 0 to \d+ of topic life, .* deleted no earlier")

        text = self.command("life", "items", "7")
        self.assertRegex(text, rf"Z  UPDATE  transaction {transaction}  life-0@\d+\n  state  new -> paid\n")
        [later] = [line.split(": ")[1] for line in text.split("\n") if "Later changes" in line]
        self.assertEqual(kinds(json.loads(self.server.shell(f"{later} --output json"))), ["key_change", "truncate"])

        first = self.command("life", "items", "7", "--max", "1")
        self.assertIn("The search is not finished", first)
        self.assertIn("state  new -> paid", self.server.shell(first.split("To continue: ")[1]))
        self.assertIn("Earlier records were not searched", self.command("life", "items", "7", "--since", "2999-01-01"))

        retention.delete_before(self.server.kafka, "life", int(history["entries"][1]["offset"]))
        history = self.history("life", "items", "7")
        self.assertEqual(brief(history["entries"])[0], ("update", {"state": (UNKNOWN, "paid")}))
        self.assertRegex(self.command("life", "items", "-9"), r"No changes in offsets .* Retention has deleted the rec")

    def test_keys_match_exactly_as_a_user_types_them(self):
        keys = {
            "bigint": (2**53 + 1, 2**53, f"{2**53 + 1}"),
            "text": (ODD_TEXT, ODD_TEXT.upper(), f"k={ODD_TEXT}"),
            "uuid": (UUID, UUID.replace("a", "b"), UUID.upper()),
            "numeric": ("19.90", "199.0", "19.9"),
            "timestamptz": ("2026-03-01 11:30:00.5+00", "2026-03-01 11:30:00+00", "2026-03-01T12:30:00.500+01:00"),
            "timestamp": ("2026-03-01 11:30:00", "2026-03-01 11:30:01", "2026-03-01 11:30"),
            "date": ("2026-03-01", "2026-03-02", "K=2026-03-01"),
            "bytea": (r"\x00ff", r"\xff", "0x00FF"),
            "char": ("a", "b", "a"),
        }
        tables = [
            f"CREATE TABLE of_{kind} (k {kind} PRIMARY KEY, note text);"
            f"INSERT INTO of_{kind} VALUES ($${wanted}$$, 'wanted'), ($${other}$$, 'other');"
            for kind, (wanted, other, _) in keys.items()
        ]
        shop_with("keys", "".join(tables) + """
            CREATE TABLE "a/b. <%" (note text, "x=y" char(4), n int, PRIMARY KEY (n, "x=y"));
            INSERT INTO "a/b. <%" VALUES ('wanted', 'eu', 1), ('other', 'eu', 11), ('other', 'us', 1);
            CREATE TABLE loose (note text); ALTER TABLE loose REPLICA IDENTITY FULL; INSERT INTO loose VALUES ('')
        """).capture(self.server)  # fmt: skip
        odd = 'public."a/b. <%"'
        for arguments in [(odd, "n=1", "x=y=eu"), *((f"of_{kind}", typed) for kind, (*_, typed) in keys.items())]:
            with self.subTest(arguments):
                entries = json.loads(self.command("keys", *arguments, "--output", "json"))["entries"]
                self.assertEqual([columns["note"][1] for _, columns in brief(entries)], ["wanted"])

        for arguments, code, text in [
            (["nobody", "orders", "1"], 6, "no source nobody"),
            (["keys", "order", "1"], 6, "public.of_uuid, public.orders"),
            (["keys", "orders", "idd=1"], 3, '"idd" is not a key column; the key of public.orders is id'),
            (["keys", "orders", "seven"], 3, "must be a number"),
            (["keys", odd, "n=1"], 3, "x=y has no value"),
            (["keys", "loose", "1"], 3, "public.loose has no key"),
            (["keys.schema", "orders", "1"], 3, "does not hold the changes"),
            (["keys", "orders", "1", "--since", "noon"], 3, "not a time"),
            (["keys", "orders", "1", "--continue", "e30"], 3, "the continuation is damaged"),
            (["keys", "orders"], 2, "USAGE"),
        ]:
            self.assertIn(text, self.command(*arguments, code=code))

    def test_renamed_tables_and_columns_are_followed(self):
        shop = shop_with(
            "moved", "CREATE TABLE carts (id int PRIMARY KEY, note text); INSERT INTO carts VALUES (1, 'a')"
        )
        shop.capture(self.server, {"slot.watch.interval.ms": "100"})
        shop.sql("""ALTER TABLE carts RENAME id TO number; ALTER TABLE carts RENAME note TO label;
                    UPDATE carts SET label = 'b'""")
        self.settle(shop)
        # The old name gets an empty snapshot, which must not look like the loss of the row.
        shop.sql("ALTER TABLE carts RENAME TO baskets")
        wait_until("the old name is emptied", lambda: self.snapshots("moved", "carts") == 2)
        wait_until("the new name is read", lambda: self.snapshots("moved", "baskets") == 1)
        shop.sql("UPDATE baskets SET label = 'c'")
        self.settle(shop)
        for arguments in [("carts", "id=1"), ("baskets", "number=1")]:
            changes = [it for it in brief(self.history("moved", *arguments)["entries"]) if it[0] != "schema"]
            self.assertEqual(changes[1:], [("update", {"label": ("a", "b")}), ("update", {"label": ("b", "c")})])
        self.assertIn("Column note was renamed to label.", self.command("moved", "baskets", "1"))

    def test_a_baseline_shows_the_changes_that_had_no_record(self):
        shop = Shop("silent")
        shop.insert("a", 2)
        shop.capture(self.server, {"skipped.operations": "u,d"})
        shop.sql("DELETE FROM orders WHERE id = 2; UPDATE orders SET note = 'b' WHERE id = 3")
        self.settle(shop)
        # Without the first snapshot's mark, a new consumer needs a baseline.
        [mark] = [it for it in self.server.records("silent") if '"snapshot_begin"' in it["value"]]
        retention.delete_before(self.server.kafka, "silent", int(mark["offset"]) + 1)
        sink = {"connector.class": "file-sink", "topics": "silent", "file": str(self.server.files / "silent")}
        plain = dict.fromkeys(["key.converter", "value.converter"], "org.apache.kafka.connect.storage.StringConverter")
        self.server.create("joiner", sink | plain | {"begin": "snapshot"})
        wait_until("the baseline is read", lambda: self.snapshots("silent", "orders") == 2)
        histories = [self.history("silent", "orders", key) for key in "123"]
        self.assertEqual(
            [brief(it["entries"])[1:] for it in histories],
            [[], [("missing", {})], [("snapshot", {"note": ("a", "b")})]],
        )
        self.assertEqual(histories[0]["notes"], ["The connector skips these operations: updates, deletes."])

    def test_a_stale_table_has_a_warning_until_its_snapshot(self):
        shop = shop_with("lapsed", "CREATE TABLE items (id int PRIMARY KEY)")
        shop.capture(self.server, {"table.change.handling.mode": "warn", "slot.watch.interval.ms": "200"})
        shop.sql("ALTER TABLE orders ALTER note TYPE text USING upper(note)")
        warning = "Warning: Table public.orders is stale"
        wait_until("the history warns", lambda: warning in self.command("lapsed", "orders", "1"))
        self.assertNotIn("stale", self.command("lapsed", "items", "1"))
        self.server.shell("highwater snapshot lapsed public.orders --wait")
        wait_until("the warning ends", lambda: "Warning" not in self.command("lapsed", "orders", "1"))
        self.assertIn("first -> FIRST", self.command("lapsed", "orders", "1"))

    def test_a_skipped_record_is_a_gap_for_its_row_only(self):
        limit = {"errors.tolerance": "all", "producer.override.max.request.size": "20000"}
        shop = Shop("gaps").capture(self.server, limit)
        shop.sql("""INSERT INTO orders VALUES (2, 'second'); UPDATE orders SET note = repeat('x', 50000) WHERE id = 1;
                    UPDATE orders SET note = 'small'""")
        self.settle(shop)
        history = self.history("gaps", "orders", "1")
        self.assertEqual(brief(history["entries"])[1:], [("gap", {}), ("update", {"note": (UNKNOWN, "small")})])
        self.assertIn("PG_RECORD_TOO_LARGE", history["entries"][1]["note"])
        self.assertEqual(kinds(self.history("gaps", "orders", "2")), ["insert", "update"])

    def test_per_table_topics_are_merged_over_their_partitions(self):
        routing = {"topic.routing": "table", "topic.creation.default.partitions": "3"}
        shop = Shop("split").capture(self.server, routing)
        shop.sql("""INSERT INTO orders SELECT n, 'a' FROM generate_series(2, 4) n; TRUNCATE orders;
                    INSERT INTO orders SELECT n, 'b' FROM generate_series(2, 4) n; UPDATE orders SET note = 'c';
                    UPDATE orders SET id = 9 WHERE id = 4; DELETE FROM orders WHERE id > 2""")
        # The last part of each key's history shows that all partitions have their records.
        for key, last in [("2", "update"), ("3", "delete"), ("4", "key_change"), ("9", "delete")]:
            wait_until(f"{key} has its {last}", partial(self.ends_with, last, "split", "orders", key))
        same = ["insert", "truncate", "insert", "update"]
        histories = {key: self.history("split", "orders", key) for key in "2349"}
        self.assertEqual(
            [kinds(it) for it in histories.values()],
            [same, [*same, "delete"], [*same, "key_change"], ["truncate", "key_change", "delete"]],
        )
        self.assertGreater(len({entry["partition"] for it in histories.values() for entry in it["entries"]}), 1)
        page = self.open("row-history?connector=split&table=public.orders&key.id=4")
        expect(link(page, "Later changes, under id = 9")).to_be_visible()

        formats = {"debezium.defaults": "true", "publication.autocreate.mode": "filtered"}
        self.server.create("converted", Shop("converted").config | formats)
        self.wait_for("converted.public.orders", "first")
        self.assertIn("converters or transforms", self.command("converted", "orders", "1", code=3))

    def test_mariadb(self):
        database = mysql.Database()
        self.addCleanup(database.stop)
        database.start()
        database.run("""CREATE DATABASE shop; USE shop;
            CREATE TABLE t (id bigint unsigned, at datetime(3), price decimal(6, 2), note text, PRIMARY KEY (at, id));
            INSERT INTO t VALUES (18446744073709551615, '2026-03-01 12:30', 1.5, 'a');
            INSERT INTO t VALUES (18446744073709551614, '2026-03-01 12:30', 1, '')""")
        settings = {"connector.class": "mysql", "database.include.list": "shop", "topic.prefix": "maria"}
        self.server.create("maria", database.login() | settings)
        self.addCleanup(self.server.rest, "DELETE", "/connectors/maria")
        self.wait_for("maria", "snapshot_end")
        database.run("""USE shop; UPDATE t SET price = 2; SET binlog_row_image = MINIMAL; UPDATE t SET note = 'b';
                        UPDATE t SET price = 3; DELETE FROM t; INSERT INTO t VALUES (2, NOW(), 0, 'last')""")
        self.wait_for("maria", '"last"')
        history = self.history("maria", "shop.t", "id=18446744073709551615", "at=2026-03-01T12:30")
        self.assertEqual(kinds(history), ["snapshot", "update", "update", "update", "delete"])
        self.assertEqual(
            [columns for _, columns in brief(history["entries"])[1:4]],
            [{"price": ("1.50", "2.00")}, {"note": ("a", "b")}, {"price": ("2.00", "3.00")}],
        )


class Crash(HistoryTest):
    def test_records_that_a_crash_repeats_appear_once(self):
        shop = Shop("crash").capture(self.server)
        self.server.stop()
        # No offset is stored until the kill.
        with open(self.server.config) as file:
            self.server.configure(file.read().replace("interval_ms = 100", "interval_ms = 3600000"))
        self.server.start()
        shop.sql("UPDATE orders SET note = 'second'; UPDATE orders SET note = 'third'")
        self.wait_for("crash", "third")
        self.server.kill()
        self.server.start()
        self.settle(shop)
        self.assertEqual(sum('"third"' in it["value"] for it in self.server.records("crash")), 2)
        self.assertEqual(
            brief(self.history("crash", "orders", "1")["entries"])[1:],
            [("update", {"note": ("first", "second")}), ("update", {"note": ("second", "third")})],
        )


class Access(HistoryTest):
    users = {
        "viewer": "--role view",
        "reader": "--grant 'read topic cards'",
        "subscriber": "--grant 'read stream cards' --grant 'read table public.orders'",
    }

    def test_only_readers_of_the_topic_search_and_never_see_a_hidden_column(self):
        shop = Shop("cards")
        shop.sql("ALTER TABLE orders ADD card text DEFAULT 'secret-1', ADD pin text DEFAULT 'secret-2'")
        shop.capture(self.server)
        shop.sql("ALTER TABLE orders RENAME card TO pan; UPDATE orders SET pan = 'secret-3', note = 'second'")
        self.settle(shop)
        self.assertIn("secret-1 -> secret-3", self.command("cards", "orders", "1", user="reader"))
        for user in ["viewer", "subscriber"]:
            self.assertIn("HTTP_NOT_ALLOWED", self.command("cards", "orders", "1", code=4, user=user))
        self.tolerate_status(403)
        page = self.open("row-history?connector=cards&table=public.orders&key.id=1", user="viewer")
        expect(button(page, "Choose the table")).to_be_disabled()
        self.assertNotIn("secret", page.content())

        # The rules apply at once, although a stopped connector writes no new table description.
        self.server.shell("highwater connector stop cards")
        rules = {"column.exclude.list": "public.orders.pan", "column.mask.with.3.chars": "public.orders.pin"}
        self.server.rest("PATCH", "/connectors/cards/config", rules)
        history = self.history("cards", "orders", "1", user="reader")
        self.assertEqual(history["hidden_columns"], ["pan", "pin"])
        self.assertEqual(brief(history["entries"])[-1], ("update", {"note": ("first", "second")}))
        self.assertIn("stopped", str(history["warnings"]))
        page = self.open("row-history?topic=cards&table=public.orders&key.id=1", user="reader")
        expect(page.locator("#entries")).to_contain_text("second")
        self.assertNotIn("secret", page.content() + str(history))


class Page(HistoryTest):
    def test_choosing_a_row_by_keyboard_and_following_its_key(self):
        markup = "<img src=x onerror=alert(1)>"
        shop = shop_with("paged", 'CREATE TABLE "<b>" (code text PRIMARY KEY, n int)').capture(self.server)
        shop.sql(f"""INSERT INTO orders VALUES (7, 'new'), (70, 'other');
                     UPDATE orders SET note = '{markup}' WHERE id = 7;
                     UPDATE orders SET id = 8 WHERE id = 7; DELETE FROM orders WHERE id = 8;
                     INSERT INTO "<b>" VALUES ($${ODD_TEXT}$$, 1)""")  # fmt: skip
        self.settle(shop)
        self.tolerate_status(400)
        page = self.open("row-history")
        self.assert_accessible(page)
        page.get_by_role("link", name="paged").press("Enter")
        expect(page.get_by_label("Table", exact=True)).to_be_focused()
        for key in ["End", "Tab", "Enter"]:
            page.keyboard.press(key)
        field, headings = page.get_by_label("id bigint"), page.locator("#entries h3")
        expect(field).to_be_focused()
        page.keyboard.type("seven\n")
        expect(page.locator("#search-failure")).to_contain_text("must be a number")
        expect(field).to_have_value("seven")
        field.fill("7")
        field.press("Enter")
        expect(headings).to_have_text(["Insert", "Update", "Key change"])
        expect(page.locator("[data-kind=update] td")).to_have_text(["new", markup])
        self.assert_accessible(page)
        self.assertIn("KEY CHANGE", self.server.shell(page.locator(".copy pre").inner_text()))
        link(page, "Later changes, under id = 8").press("Enter")
        expect(headings).to_have_text(["Key change", "Delete"])

        page.goto("topics/paged?q=😀")
        link(page, "History of this row").press("Enter")
        expect(headings).to_have_text(["Insert"])
        expect(page.get_by_label("code text")).to_have_value(ODD_TEXT)

    def test_a_long_search_shows_its_progress_and_can_be_cancelled(self):
        shop = Shop("long").capture(self.server)
        shop.insert("hay", 30)
        shop.sql("UPDATE orders SET note = 'needle' WHERE id = 1")
        self.wait_for("long", "needle")
        address = "row-history?connector=long&table=public.orders&key.id=1&scan=10"
        page, held = self.open("row-history"), []
        page.route("**/*continue=*", lambda route: held.append(route))
        page.goto(address)
        expect(page.locator("#summary")).to_contain_text("1 change in offsets 0 to 9 of topic long")
        expect(page.get_by_role("progressbar")).to_have_attribute("value", "10")
        self.assert_accessible(page)
        button(page, "Cancel").press("Enter")
        expect(page.locator("#search-state")).to_have_text("Cancelled.")
        expect(page.locator("#summary")).to_contain_text("The search is not finished")
        expect(link(page, "Continue the search")).to_be_focused()
        self.assertEqual(len(held), 1)
        held[0].abort()
        page.unroute_all()
        page.keyboard.press("Enter")
        expect(page.locator("#search-state")).to_have_text("Finished.")
        expect(page.locator("#entries h3")).to_have_text(["Snapshot", "Update"])
        expect(page.locator("#summary")).to_contain_text("2 changes in offsets 0 to ")

        plain = self.open(address.replace("scan=10", "scan=25"), java_script_enabled=False)
        link(plain, "Continue the search").press("Enter")
        expect(plain.locator("#entries td")).to_have_text(["first", "needle"])

    def test_ctrl_c_prints_how_far_the_command_came(self):
        shop = Shop("busy").capture(self.server)
        shop.sql("DO $$ BEGIN FOR n IN 1..3000 LOOP UPDATE orders SET note = repeat('x', 99) || n; END LOOP; END $$")
        self.wait_for("busy", "x3000")
        command = [self.server.binary, "history", "busy", "orders", "1", "--max", "9999"]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen(command, env=self.server.environment(), **pipes) as child:
            # The first piece does not fit into the pipe, so the command is still printing it.
            child.stdout.read(1)
            child.send_signal(signal.SIGINT)
            output, errors = child.communicate(timeout=TIMEOUT)
        self.assertEqual(child.returncode, 1)
        self.assertIn("ROW_HISTORY_INTERRUPTED", errors)
        self.assertRegex(output, r"The search is not finished.*\nTo continue: highwater history busy orders 1 --cont")
