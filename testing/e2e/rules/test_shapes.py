"""`where`, `columns`, `mask` and `rename` in webhooks and streams, and the source's `columns`."""

# suite: only=get_the_same_rows
# suite: full

import hmac
import json
from typing import Any

from testing.e2e.pipelines.shop import ShopTest
from testing.support.waiting import wait_until
from testing.support.websocket import WebSocket

KEY = "a-key-of-sixteen-bytes"

PEOPLE = """
    CREATE DOMAIN address AS varchar(80);
    CREATE TABLE people (email address PRIMARY KEY, region text, story text, card text, pin text);
    ALTER TABLE people REPLICA IDENTITY FULL, ALTER story SET STORAGE EXTERNAL;
    INSERT INTO people VALUES ('SECRET-a', 'eu', 'a', 'SECRET', 'SECRET'),
        ('SECRET-b', 'SECRET', repeat('b', 9000), 'SECRET', 'SECRET'), ('SECRET-c', NULL, 'SECRET', '', '')"""


def hashed(text: str) -> str:
    return hmac.new(KEY.encode(), text.encode(), "sha256").hexdigest()[:32]


class Shapes(ShopTest):
    def start(self, mode: str, tables: list[str] | None = None, **settings: str) -> None:
        self.sql(PEOPLE)
        self.serve()
        key = self.folder / "lake" / "key"
        key.write_text(KEY)
        rules = {
            "tables": tables or ["people"],
            "exclude_columns": ["people.pin"],
            "where": {"people": "region <> 'SECRET'"},
            "columns": {"people": ["email", "story", "pin"]},
            "mask": {"people.email": "hash"},
            "mask_key": f"${{file:{key}}}",
            "rename": {"people": "eu.folk", "people.email": "login"},
        }
        hook = {"url": f"{self.receiver.origin}/hook", "mode": mode, "settings": settings}
        self.write({"hook": hook | rules, "app": {"stream": {}} | rules})
        self.apply()

    def streamed(self, until: str, begin: str = "earliest") -> list[Any]:
        socket = WebSocket(f"ws://{self.server.http}/services/v2/stream/shop-app?begin={begin}")
        self.addCleanup(socket.close)
        records: list[Any] = []
        for message in socket.messages():
            records += json.loads(message)
            if until in json.dumps(records):
                break
        self.assertNotIn("SECRET", json.dumps(records))
        return records

    def test_a_webhook_and_a_stream_get_the_same_rows(self) -> None:
        self.start("copy", **{"http.max.concurrent.requests": "1"})
        wait_until("the snapshot ends", lambda: "snapshot_end" in self.sent())
        self.sql("""
            UPDATE people SET region = 'eu' WHERE email = 'SECRET-b';
            UPDATE people SET region = 'SECRET', email = 'SECRET-z' WHERE email = 'SECRET-a';
            DELETE FROM people WHERE email = 'SECRET-c'""")
        wait_until("a row leaves", lambda: '"op":"d"' in self.sent())
        self.sql("""
            ALTER TABLE people RENAME region TO area; ALTER TABLE people RENAME email TO mail;
            ALTER TABLE people ADD later text;
            INSERT INTO people VALUES ('SECRET-d', 'eu', 'the end', '', '', 'SECRET')""")
        wait_until("the last row arrives", lambda: "the end" in self.sent())

        a, b, d = (
            {"login": hashed(f"SECRET-{name}"), "story": story}
            for name, story in [("a", "a"), ("b", "b" * 9000), ("d", "the end")]
        )
        expected = [(None, a), (None, b), (a, None), (None, d)]
        posted = [it.records[0]["value"] for it in self.receiver.requests]
        streamed = self.streamed("the end")
        for records in posted, streamed:
            rows = [(it.get("before"), it.get("after")) for it in records]
            self.assertEqual([row for row in rows if any(row)], expected)
            self.assertNotIn("people", json.dumps(records))
        self.assertNotIn("SECRET", self.sent())

    def status(self) -> str:
        return " ".join(self.server.run(["status"]).stdout.split())

    def arrives(self, text: str) -> None:
        wait_until(f"the webhook has {text}", lambda: text in self.sent(), every=0.2, details=self.status)
        self.assertNotIn("SECRET", self.sent())

    def gaps(self) -> list[tuple[str, str]]:
        values = [it["value"] for it in self.receiver.accepted()]
        return [(it["code"], it["source"]["table"]) for it in values if it["op"] == "gap"]

    def stop_people(self, mode: str) -> None:
        """Drops the tested column, and expects the other table's rows and no gap."""
        self.start(mode, ["people", "orders"], **{"http.max.concurrent.requests": "1"})
        self.streamed(hashed("SECRET-a"))
        self.sql("INSERT INTO orders VALUES (2, 'before the drop')")
        self.arrives("before the drop")

        self.sql("""
            ALTER TABLE people DROP region; INSERT INTO people (email, story) VALUES ('e', 'SECRET');
            INSERT INTO orders VALUES (3, 'after the drop')""")
        self.arrives("after the drop")
        self.assertEqual(self.gaps(), [])
        wait_until(
            "the status warns", lambda: "public.people is stopped" in self.status(), every=0.5, details=self.status
        )

    def test_only_the_table_stops_and_a_new_column_of_that_name_does_not_resume_it(self) -> None:
        self.stop_people("copy")
        gaps = [it for it in self.streamed("after the drop") if it.get("op_type") == "GAP"]
        self.assertEqual({(it["code"], it["qual_table"]) for it in gaps}, {("SHAPE_NOT_APPLICABLE", "eu.folk")})

        self.server.kill()
        self.sql("""
            ALTER TABLE people ADD region text; INSERT INTO people (email, story, region) VALUES ('f', 'waits', 'eu');
            ALTER TABLE people ADD flag int DEFAULT 1""")
        self.serve()
        self.highwater("snapshot", "shop", "public.orders", "--wait")
        self.sql("INSERT INTO orders VALUES (4, 'after the kill')")
        self.arrives("after the kill")
        self.assertNotIn("waits", self.sent())
        self.assertEqual(self.streamed("ERROR")[-1]["code"], "SHAPE_NOT_APPLICABLE")

        tables = {"action": "include", "filter": {"objectNames": ["public.people", "public.orders"]}}
        without_ddl = {"rules": [tables, {"action": "exclude", "filter": {"operationTypes": ["DDL"]}}]}
        self.server.rest("PATCH", "/services/v2/stream/shop-app", without_ddl)
        self.assertEqual(self.streamed("ERROR")[-1]["code"], "SHAPE_NOT_APPLICABLE")

        remedy = "highwater snapshot shop public.people"
        wait_until("the warning outlasts the kill", lambda: remedy in self.status(), every=0.5, details=self.status)
        self.highwater("snapshot", "shop", "public.people")
        self.arrives("waits")
        self.assertEqual(self.gaps(), [("SHAPE_NOT_APPLICABLE", "folk")])
        self.assertEqual([it for it in self.streamed("waits", "snapshot") if "code" in it], [])
        wait_until("the warning ends", lambda: "is stopped" not in self.status(), every=0.5, details=self.status)

    def test_a_corrected_rule_resumes_a_copy(self) -> None:
        self.stop_people("copy")
        self.receiver.reset()
        self.file.write_text(self.file.read_text().replace("region <>", "story <>"))
        self.apply("--yes")
        self.arrives(hashed("SECRET-b"))
        wait_until("the warning ends", lambda: "is stopped" not in self.status(), every=0.5, details=self.status)

    def test_a_corrected_rule_delivers_the_events_that_have_waited(self) -> None:
        self.stop_people("events")
        self.sql("INSERT INTO people (email, story) VALUES ('w', 'has waited')")
        self.file.write_text(self.file.read_text().replace("region <>", "story <>"))
        self.apply("--yes")
        self.sql("INSERT INTO people (email, story) VALUES ('g', 'resumed')")
        self.arrives("resumed")
        wait_until("the stop ends", lambda: "is stopped" not in self.status(), every=0.5, details=self.status)
        self.assertIn("has waited", self.sent())
        self.assertEqual((self.gaps(), self.sent().count("after the drop")), ([], 1))
        self.assertNotIn("missed changes", self.status())

    def test_a_renamed_table_keeps_its_rules_and_its_rows(self) -> None:
        self.start("copy", **{"http.max.concurrent.requests": "1"})
        wait_until("the snapshot ends", lambda: "snapshot_end" in self.sent())
        self.sql("ALTER TABLE people RENAME TO persons; UPDATE persons SET card = 'SECRET-2'")
        wait_until(
            "the table is read again", lambda: self.sent().count("snapshot_end") == 2, every=0.2, details=self.sent
        )

        logins: set[str] = set()
        for value in (it.records[0]["value"] for it in self.receiver.requests):
            self.assertEqual(value["source"]["table"], "folk")
            if value["op"] == "snapshot_begin":
                logins.clear()
            elif value["after"]:
                logins.add(value["after"]["login"])
        self.assertEqual(logins, {hashed("SECRET-a")})
        self.assertNotIn("SECRET", self.sent())

    def test_a_reread_row_that_only_a_rule_excludes_does_not_stop_its_table(self) -> None:
        rules = [{"action": "include", "filter": {"where": {"story": {"eq": "wanted"}}}}]
        hook = {"url": self.receiver.origin, "mode": "copy", "settings": {"http.rules": json.dumps(rules)}}
        self.sql(PEOPLE)
        self.serve()
        self.write({"hook": hook | {"where": {"people": "region = 'eu'"}}}, tables=["people"])
        self.apply("--yes")
        wait_until("the snapshot ends", lambda: "snapshot_end" in self.sent())
        self.highwater("snapshot", "shop", "public.people", "--wait")
        self.sql("INSERT INTO people VALUES ('SECRET-d', 'eu', 'wanted', '', '')")
        wait_until("the later row arrives", lambda: "wanted" in self.sent(), every=0.2, details=self.sent)

        self.assertIn("SECRET-a", self.sent())
        self.assertNotIn("SECRET-b", self.sent())

    def replays_a_letter(self, mode: str) -> None:
        self.receiver.respond = lambda request: 400 if b"rejected" in request.body else 200
        self.start(mode, **{"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"})
        self.streamed("SNAPSHOT_END")
        self.sql("INSERT INTO people VALUES ('SECRET-d', 'eu', 'rejected', 'SECRET', '')")

        def letters() -> str:
            return self.highwater("dead-letters", "list", "shop-hook", "--output", "json")

        wait_until("the row is a dead letter", lambda: hashed("SECRET-d") in letters())
        self.assertNotIn("SECRET", letters())

        self.receiver.reset()
        self.highwater("dead-letters", "replay", "shop-hook")
        wait_until("the row arrives with the same hash", lambda: hashed("SECRET-d") in self.sent())
        self.assertNotRegex(self.sent(), "SECRET|people|hw.shaped")

    def test_the_letter_of_an_event_is_not_hashed_twice(self) -> None:
        self.replays_a_letter("events")

    def test_a_copy_finds_the_row_of_a_letter_with_a_hashed_key(self) -> None:
        self.replays_a_letter("copy")

    def test_the_list_of_a_source_keeps_later_columns_out_of_the_trail(self) -> None:
        self.serve()
        self.write({"app": {"stream": {}}}, columns={"customers": ["id", "name"]})
        self.apply()
        self.streamed("Ada")
        self.sql("""
            ALTER TABLE customers RENAME TO clients; ALTER TABLE clients ADD pin text;
            INSERT INTO clients VALUES (2, 'Grace', 'SECRET', 'SECRET')""")
        self.assertNotIn("CARD-1", json.dumps(self.streamed("Grace")))
        self.streamed("old order")

    def test_a_source_warns_when_a_listed_column_is_renamed(self) -> None:
        self.serve()
        self.write({"app": {"stream": {}}}, columns={"customers": ["id", "name"]})
        self.apply()
        self.streamed("Ada")
        self.sql("ALTER TABLE customers RENAME name TO title; INSERT INTO customers VALUES (2, 'Grace', 'SECRET')")
        wait_until(
            "the status warns", lambda: "its former name" in " ".join(self.server.run(["status"]).stdout.split())
        )

        self.write({"app": {"stream": {}}}, columns={"customers": ["id", "title"]})
        self.apply("--yes")
        self.streamed("Grace")
