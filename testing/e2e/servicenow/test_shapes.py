"""`where`, `columns`, `mask` and `rename` in pipelines from ServiceNow."""

# suite: part=servicenow-shapes skip=.Long. full packages=
# suite: part=servicenow-shapes-long only=.Long. full packages=

import hmac
import json
from collections.abc import Callable, Iterable
from typing import Any

from testing.e2e.kafka_sink.bus import read_topic
from testing.e2e.pipelines import test_servicenow_stock as stock
from testing.e2e.pipelines.tail import events_until
from testing.support.barrier import await_barrier
from testing.support.http_sink import Receiver
from testing.support.mysql import Database
from testing.support.server import Server
from testing.support.waiting import wait_until

KEY = "a-key-of-sixteen-bytes"
OLD = dict.fromkeys(("sys_created_on", "sys_updated_on"), "2024-01-01 00:00:10")
RULES = {
    "where": {"incident": "priority < 3"},
    "columns": {"incident": ["sys_id", "number", "description", "category"]},
    "mask": {"incident.description": "redacted", "incident.category": "hash"},
    "rename": {"incident": "urgent", "incident.number": "ticket"},
}
SELECT = "SELECT concat(sys_id, ' ', ticket, ' ', description, ' ', category) FROM urgent"
HASH = hmac.new(KEY.encode(), b"SECRET", "sha256").hexdigest()[:32]


def line(row: dict[str, Any]) -> str:
    return " ".join(row.pop(name) for name in ("sys_id", "ticket", "description", "category")) + "".join(row)


def replayed(changes: Iterable[dict[str, Any]]) -> list[str]:
    """Returns the rows that remain after changes with `before` and `after`."""
    rows = {}
    for change in changes:
        if change.get("op") == "snapshot_begin":
            rows.clear()
        elif after := change.get("after"):
            rows[after["sys_id"]] = line(dict(after))
        elif before := change.get("before"):
            rows.pop(before["sys_id"], None)
    return sorted(rows.values())


class Case(stock.Case):
    def setUp(self) -> None:
        super().setUp()
        (self.lake / "key").write_text(KEY)
        self.rules = RULES | {"mask_key": f"${{file:{self.lake}/key}}"}
        self.copy = {"copy": {"url": self.target, "audit": False} | self.rules}
        self.readers: dict[str, Callable[[], list[str]]] = {"PostgreSQL": lambda: self.sql(SELECT).splitlines()}

    def put(self, row: str, priority: str, **cells: str) -> None:
        """Writes a row whose number is secret unless it is urgent."""
        number = f"INC-{row}" if priority in ("1", "2") else "SECRET"
        secrets = dict.fromkeys(("description", "category", "short_description"), "SECRET")
        self.write(row, priority=priority, number=number, **secrets, **cells)

    def expect(self, *rows: str) -> None:
        await_barrier(self.server, "itsm")
        expected = sorted(f"{row} INC-{row} redacted {HASH}" for row in rows)
        for name, read in self.readers.items():
            wait_until(f"{name} has {rows}", lambda read=read: sorted(read()) == expected, every=0.2, details=read)


class Copy(Case):
    def test_rows_enter_and_leave_a_masked_copy(self) -> None:
        self.put("leaves", "1", **OLD)
        self.put("enters", "4", **OLD)
        self.apply(self.copy)
        self.verify()
        self.expect("leaves")

        self.put("leaves", "4")
        self.put("enters", "1")
        self.expect("enters")

        # A promotion waits for the last change, and the file then leaves the copy alone.
        self.put("last", "1")
        self.highwater("pipeline", "promote", "itsm", "--destination", "copy", "--yes")
        self.assertEqual(self.sql("SELECT sys_id FROM urgent ORDER BY 1").split(), ["enters", "last"])
        self.apply(self.copy)
        self.assertEqual(self.server.rest("GET", "/connectors"), ["itsm"])


class Long(Case):
    def start_all(self) -> dict[str, Any]:
        """Starts a receiver of each kind, and returns the destinations."""
        mysql = Database()
        mysql.start()
        self.addCleanup(mysql.stop)
        mysql.run("CREATE DATABASE copy; CREATE USER app IDENTIFIED BY 'pw'; GRANT ALL ON copy.* TO app")
        (self.folder / "bus").mkdir()
        self.bus = Server(self.server.binary, self.folder / "bus")
        self.addCleanup(self.bus.stop)
        self.bus.start()
        self.hook = self.enterContext(Receiver())
        self.events = self.enterContext(Receiver())

        urls = [f"kafka://{self.bus.kafka}", self.hook.origin, self.events.origin]
        self.server.stop()
        self.server.configure(
            f"[worker]\nallowed_env = ['SERVICENOW_PASSWORD']\nallowed_paths = ['{self.lake}']\nallowed_urls = {urls}"
        )
        self.serve()

        self.readers |= {
            "MySQL": lambda: mysql.run(SELECT, "copy").splitlines(),
            "Kafka": self.topic_rows,
            "the webhook": lambda: replayed(it["value"] for it in self.hook.accepted()),
        }
        destinations: dict[str, dict[str, Any]] = {
            "mysql": {"url": f"mysql://app:pw@127.0.0.1:{mysql.port}/copy", "audit": False},
            "lake": {"url": f"iceberg:{self.lake}/tables", "audit": False},
            "bus": {"url": urls[0], "topics": "bus.{table}", "format": "row"},
            "hook": {"url": urls[1], "mode": "copy"},
            "events": {"url": urls[2], "mode": "events"},
            "feed": {"stream": {}},
        }
        for name in "bus", "hook", "events", "feed":
            destinations[name]["other_keys"] = "send"
        return self.copy | {name: it | self.rules for name, it in destinations.items()}

    def topic_rows(self) -> list[str]:
        latest = {it["key"]: it["payload"] for it in read_topic(self.bus.kafka, "bus.urgent")}
        return [line(json.loads(value)) for value in latest.values() if value]

    def test_every_destination_follows_changes_deletes_and_new_reads(self) -> None:
        destinations = self.start_all()
        for row in "stays", "leaves", "emptied", "deleted", "replaced", "tampered":
            self.put(row, "1", **OLD)
        for row in "enters", "outside", "revealed":
            self.put(row, "4", **OLD)
        self.apply(destinations)
        self.verify()
        self.expect("stays", "leaves", "emptied", "deleted", "replaced", "tampered")

        self.server.kill()
        self.put("stays", "2")
        self.put("leaves", "4")
        self.put("emptied", "")
        self.put("enters", "1")
        self.put("outside", "5")
        self.put("new", "1")
        self.put("new_outside", "4")
        self.delete("deleted")
        self.delete("replaced")
        self.put("replaced", "4")
        self.define("u_later", "string", default="SECRET")
        self.serve()
        self.expect("stays", "enters", "new", "tampered")
        self.verify()

        for row, priority, number in ("tampered", "4", "SECRET"), ("revealed", "1", "INC-revealed"):
            cells = {"priority": priority, "number": number}
            self.instance.steer("tamper", {"table": "incident", "id": row, "cells": cells})
        self.highwater("snapshot", "itsm", "incident", "--wait")
        self.put("last", "1")
        self.expect("stays", "enters", "new", "revealed", "last")
        self.verify()

        wait_until("the last event arrives", lambda: "INC-last" in str(self.events.accepted()))
        events = [it["value"] for it in self.events.accepted()]
        self.assertEqual([row.split()[0] for row in replayed(events)], ["enters", "last", "new", "stays"])
        streamed = events_until(self.server, "itsm-feed", "INC-last")
        self.assertIn(f"enters INC-enters redacted {HASH}", replayed(map(json.loads, streamed.splitlines())))

        topic = read_topic(self.bus.kafka, "bus.urgent")
        self.assertNotIn("SECRET", str([streamed, topic, self.hook.requests, self.events.requests]))
        self.assertNotRegex(self.highwater("status"), "degraded|stopped")

    def test_the_plan_refuses_a_condition_that_shows_other_keys(self) -> None:
        feed = {"stream": {}, "where": RULES["where"]}
        with self.assertRaisesRegex(AssertionError, r"(?s)would get the key of each changed row.*other_keys: send"):
            self.apply(self.copy | {"feed": feed})
        self.apply(self.copy | {"feed": feed | {"other_keys": "send"}})

    def test_a_stored_condition_stops_its_table_until_other_keys_may_be_sent(self) -> None:
        hook = self.enterContext(Receiver())
        self.server.stop()
        self.server.configure(f"[worker]\nallowed_env = ['SERVICENOW_PASSWORD']\nallowed_urls = ['{hook.origin}']")
        self.serve()
        self.put("stays", "1", **OLD)
        self.put("outside", "4", **OLD)
        destinations = {"hook": {"url": hook.origin, "mode": "copy", "where": RULES["where"], "other_keys": "send"}}
        self.apply(destinations)
        wait_until("the first row arrives", lambda: "INC-stays" in str(hook.accepted()))

        shape = json.loads(self.server.rest("GET", "/connectors/itsm-hook/config")["shape"])
        del shape["*"]["other_keys"]
        self.server.rest("PATCH", "/connectors/itsm-hook/config", {"shape": json.dumps(shape)})
        self.server.stop()
        self.serve()
        self.put("outside", "5")
        wait_until(
            "the table stops",
            lambda: "other_keys: send" in str(self.server.rest("GET", "/connectors/itsm-hook/status")),
        )
        self.assertNotIn("outside", str(hook.requests))

        self.apply(destinations)
        wait_until("the waiting change arrives", lambda: "outside" in str(hook.accepted()))

    def test_a_repair_and_a_changed_condition_correct_a_copy(self) -> None:
        for row, priority in ("stays", "1"), ("second", "2"), ("tampered", "1"), ("revealed", "4"):
            self.put(row, priority, **OLD)
        self.apply(self.copy)
        self.verify()

        for row, cells in ("tampered", {"priority": "4"}), ("revealed", {"priority": "1", "number": "INC-revealed"}):
            self.instance.steer("tamper", {"table": "incident", "id": row, "cells": cells})
        self.highwater("pipeline", "repair", "itsm", "--recheck", "0s", "--yes")
        self.expect("stays", "second", "revealed")

        self.apply({"copy": self.copy["copy"] | {"where": {"incident": "priority = 1"}}})
        self.expect("stays", "revealed")
        self.verify()

    def test_a_resumed_snapshot_does_not_replace_a_change(self) -> None:
        """Its row may have been delivered before the crash, and a filter drops a snapshot row without a delete."""
        for row in "00a", "00b":
            self.put(row, "1", **OLD)
        second_page = "sys_id>00a^ORDERBYsys_id"
        self.instance.steer("faults", [{"fault": {"slow": 50_000}, "on": second_page, "times": 1}])
        self.apply({"feed": {"stream": {}}}, settings={"snow.source.batch.size": "1"})
        wait_until("the first page is stored", lambda: "1 rows" in self.highwater("connector", "show", "itsm"))
        wait_until("the second is requested", lambda: second_page in str(self.instance.steer("journal")))

        self.server.stop()
        self.put("00b", "4")
        self.serve()
        await_barrier(self.server, "itsm")
        records = [it for it in self.highwater("topic", "read", "itsm").splitlines() if '"sys_id":"00b"' in it]
        self.assertIn('"op":"u"', records[-1])

    def test_the_plan_rejects_a_test_of_a_value_that_the_source_hides(self) -> None:
        self.define("u_token", "password2", default="cipher")
        settings = {"column.mask.with.3.chars": "public.incident.category"}
        for column in "u_token", "number", "category":
            copy = {"url": self.target, "where": {"incident": f"{column} is not null"}}
            refusal = f"leaves out or masks the tested column {column}".replace(" ", r"\s+")
            with self.assertRaisesRegex(AssertionError, refusal):
                self.apply({"copy": copy}, exclude_columns=["incident.number"], settings=settings)

    def test_the_notes_of_a_masked_field_or_a_filtered_table_are_left_out(self) -> None:
        self.write("i", comments="comment", work_notes="SECRET")
        self.write("p", "problem", comments="SECRET")
        rules = {"mask": {"incident.work_notes": "redacted"}, "where": {"problem": "priority < 3"}}
        self.apply({"copy": {"url": self.target} | rules}, tables=["incident", "problem", stock.JOURNAL])
        self.assertEqual(self.entries(), ["comment"])

    def test_a_missing_value_stops_a_filtered_table_until_its_field_is_left_out(self) -> None:
        self.define("u_old", "string")
        self.put("kept", "1", u_old="value", **OLD)
        copy = {"url": self.target, "where": RULES["where"]}
        self.apply({"copy": copy})
        self.verify()

        self.define("u_old", "string", inactive=True)
        self.put("kept", "2")
        wait_until("the table stops", lambda: "SHAPE_NOT_APPLICABLE" in self.highwater("status"), every=0.5)
        self.apply({"copy": copy | {"exclude_columns": ["incident.u_old?"]}})
        self.highwater("pipeline", "repair", "itsm", "--recheck", "0s", "--yes")
        self.put("kept", "1", state="7")
        self.verify()
        self.assertEqual(self.cell("kept", "priority, state"), "1|7")
