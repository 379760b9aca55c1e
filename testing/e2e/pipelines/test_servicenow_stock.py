"""Pipelines from an instance with inactive fields, journals, passwords and unrecorded deletes, and their cost."""

# suite: part=pipelines/servicenow-stock-long only=.Long.,.Cost. full
# suite: part=pipelines/servicenow-wide-mysql only=test_220_fields mysql=8.4 repeat full

import json
import re
from typing import Any

from testing.e2e.pipelines import test_servicenow as pipelines
from testing.e2e.pipelines.tail import events_until
from testing.support.http_sink import SECRET, Receiver
from testing.support.mysql import Database
from testing.support.waiting import wait_until

JOURNAL = "sys_journal_field"
# A listing has the ID, the timestamp and the count, and a journal's has three more fields.
NARROW = 6


class Case(pipelines.Case):
    def define(self, field: str, kind: str, **more: object) -> None:
        self.instance.steer("define", {"table": "incident", "field": field, "internal_type": kind} | more)

    def apply(self, destinations: dict[str, Any] | None = None, **source: Any) -> str:
        source = {"url": self.source, "password": "${env:SERVICENOW_PASSWORD}", "tables": ["incident"]} | source
        source["settings"] = {"snow.source.poll.interval.ms": "200"} | source.get("settings", {})
        destinations = destinations or {"copy": {"url": self.target, "audit": False}}
        pipeline = {"name": "itsm", "source": source, "destinations": destinations}
        (self.folder / "itsm.yaml").write_text(json.dumps(pipeline))
        return str(self.highwater("pipeline", "apply", "itsm.yaml", "--yes"))

    def verify(self) -> None:
        self.highwater("pipeline", "verify", "itsm")

    def entries(self) -> list[str]:
        self.verify()
        return sorted(self.sql(f"SELECT value FROM {JOURNAL}").split())

    def whole_rows(self) -> int:
        requests = self.instance.steer("journal")
        return sum(it["rows"] for it in requests if "/table/incident?" in it["line"] and it["fields"] > NARROW)

    def compare(self, route: str, body: dict[str, object]) -> str:
        sink = "/highwater/v1/connectors/itsm-copy"
        self.server.rest("POST", f"{sink}/{route}", body)
        wait_until("the comparison ends", lambda: self.server.rest("GET", f"{sink}/verify")["state"] != "running")
        return str(self.server.rest("GET", f"{sink}/verify")["state"])

    def check_fetch_counts(self, rows: int, changes: int) -> None:
        self.instance.steer("fill", {"table": "incident", "rows": rows, "per_second": 50})
        self.instance.steer("write", {"table": "incident", "id": "wrong", "cells": {"state": "1"}})
        self.apply()
        self.verify()

        before = self.whole_rows()
        for number in range(changes):
            self.write(f"new{number}", state="7")
        wait_until("they arrive", lambda: self.sql("SELECT count(*) FROM incident WHERE state = 7") == str(changes))
        # This needs another poll, whose overlap has all those changes.
        self.write("last", state="8")
        wait_until("the last change arrives", lambda: self.cell("last", "state"))
        for_changes = self.whole_rows() - before

        self.sql("UPDATE incident SET state = 9 WHERE sys_id = 'wrong'")
        self.assertEqual(self.compare("verify", {"recheck_seconds": 0}), "different")
        before = self.whole_rows()
        plan = self.server.rest("GET", "/highwater/v1/connectors/itsm-copy/repair")
        self.assertEqual(self.compare("repair", {"comparison": plan["comparison"]}), "equal")
        for_repair = self.whole_rows() - before

        print(f"whole rows: {for_changes} for {changes + 1} changes, {for_repair} for the repair")
        self.assertEqual(self.cell("wrong", "state"), "1")
        self.assertTrue(changes < for_changes <= 1.5 * changes, for_changes)
        self.assertLessEqual(for_repair, 100)


class Cost(Case):
    def test_a_change_and_a_repair_fetch_few_rows(self) -> None:
        self.check_fetch_counts(rows=200, changes=40)


class Privacy(Case):
    def test_entries_and_passwords_obey_the_source_and_each_destination(self) -> None:
        receiver = self.enterContext(Receiver())
        self.server.stop()
        self.server.configure(f'[worker]\nallowed_env = ["SERVICENOW_PASSWORD"]\nallowed_urls = ["{receiver.origin}"]')
        self.serve()

        def write_notes(last: str) -> None:
            self.write("c", "change_request", comments="NEVER")
            self.write("p", "problem", comments="PRIVATE", work_notes="NEVER")
            self.write("t", "sc_task", comments="NEVER")
            self.write("i", work_notes="PRIVATE")
            self.write("i", comments=last)

        write_notes("old")
        self.write("ada", "sys_user", user_password="NEVER")
        self.write("under_task", JOURNAL, name="task", element="work_notes", element_id="i", value="PRIVATE")
        lists = {"exclude_tables": ["problem"], "exclude_columns": ["incident.work_notes"]}
        masks = [{"table": "public.problem", "column": "comments"}, {"column": "incident.work_notes"}]
        destinations = {
            "copy": {"url": self.target} | lists,
            "feed": {"stream": {}} | lists,
            "masked": {"stream": {"masks": masks}},
            "hook": {"url": receiver.origin, "mode": "copy", "secret": SECRET} | lists,
        }
        tables = ["incident", "problem", "sc_task", "sys_user", JOURNAL]
        settings = {"column.mask.with.3.chars": "public.sc_task.comments"}
        output = self.apply(destinations, tables=tables, exclude_columns=["problem.work_notes"], settings=settings)
        self.assertIn("sys_user.user_password are not copied", output)
        self.assertEqual(self.entries(), ["***", "old"])
        write_notes("new")
        self.assertEqual(self.entries(), ["***", "***", "new", "old"])

        self.write("i", comments="the end")
        for stream in "itsm-feed", "itsm-masked":
            self.assertNotIn("PRIVATE", events_until(self.server, stream, "the end"))
        wait_until("the webhook has the end", lambda: "the end" in str(receiver.accepted()))
        self.assertNotIn("PRIVATE", str(receiver.accepted()))
        trail = self.server.run(f"kcat -C -b {self.server.kafka} -t itsm -e -q").stdout
        self.assertIn("PRIVATE", trail)
        self.assertNotIn("NEVER", trail)


class Long(Case):
    def test_the_fetch_counts_of_a_larger_table(self) -> None:
        self.check_fetch_counts(rows=8_000, changes=506)

    def test_a_wider_selection_delivers_earlier_entries(self) -> None:
        self.write("i", comments="comment", work_notes="note")
        self.write("p", "problem", comments="problem")
        with self.assertRaisesRegex(AssertionError, "entries of its own tables"):
            self.apply({"copy": {"url": self.target, "tables": [JOURNAL]}}, tables=["incident", JOURNAL])

        narrow = {"copy": {"url": self.target, "exclude_columns": ["incident.work_notes"]}}
        self.apply(narrow, tables=["incident", JOURNAL])
        self.assertEqual(self.entries(), ["comment"])
        self.highwater("verify", self.source, self.target, "--tables", JOURNAL)

        self.apply(narrow, tables=["incident", "problem", JOURNAL])
        self.assertEqual(self.entries(), ["comment", "problem"])
        self.apply(tables=["incident", "problem", JOURNAL])
        self.assertEqual(self.entries(), ["comment", "note", "problem"])

    def test_a_wider_destination_gets_the_entries_of_its_new_table(self) -> None:
        self.write("p", "problem", comments="problem")
        self.write("i", comments="comment")
        tables = ["incident", JOURNAL, "problem"]
        self.apply({"copy": {"url": self.target, "tables": tables[:2]}}, tables=tables)
        self.assertEqual(self.entries(), ["comment"])
        output = self.apply({"copy": {"url": self.target, "tables": tables}}, tables=tables)
        self.assertIn(f"Read public.{JOURNAL} again", output)
        self.assertEqual(self.entries(), ["comment", "problem"])

    def test_entries_and_passwords_are_chosen_without_the_dictionary(self) -> None:
        self.instance.steer("switches", {"forbidden_tables": ["sys_dictionary", "sys_db_object"]})
        self.write("i", comments="comment", work_notes="note")
        self.write("p", "problem", comments="problem")
        self.write("ada", "sys_user", user_password="hash")
        self.apply(tables=["incident", "sys_user", JOURNAL], exclude_columns=["incident.work_notes"])
        self.assertEqual(self.entries(), ["comment"])
        self.assertNotIn("hash", self.sql("SELECT * FROM sys_user"))

    def test_the_plan_says_that_row_conditions_miss_the_journal(self) -> None:
        rule = {"action": "exclude", "filter": {"objectNames": ["public.incident"], "columnValues": {"state": ["7"]}}}
        feed = {"feed": {"stream": {"rules": [rule]}}}
        self.assertNotIn("its rules leave out", self.apply(feed))
        self.assertIn("its rules leave out", self.apply(feed, tables=["incident", JOURNAL]))

    def test_the_printed_statement_removes_entries_that_are_now_excluded(self) -> None:
        self.write("i", comments="comment", work_notes="note")
        self.apply(tables=["incident", JOURNAL])
        self.assertEqual(self.entries(), ["comment", "note"])

        output = self.apply(tables=["incident", JOURNAL], exclude_columns=["incident.work_notes"])
        self.sql(re.findall(r"DELETE FROM [^;]*;", output)[0])
        self.assertEqual(self.entries(), ["comment"])

    def test_a_hidden_journal_is_reported(self) -> None:
        self.write("i", comments="comment")
        self.instance.steer("switches", {"hidden_rows": {JOURNAL: "name=incident"}})
        output = self.replicate(tables=f"incident,{JOURNAL}") + self.highwater("connector", "show", "servicenow")
        self.assertIn("SNOW_ROWS_HIDDEN", output)

    def test_a_password_arrives_only_on_request(self) -> None:
        self.define("u_token", "password2", default="cipher")
        self.apply()
        self.verify()
        self.instance.steer("switches", {"forbidden_tables": ["sys_dictionary"]})
        self.write("later", u_token="cipher")
        self.server.kill()
        self.serve()
        wait_until("the row arrives", lambda: self.cell("later", "sys_id"))
        self.assertNotIn("cipher", self.sql("SELECT * FROM incident"))

        self.instance.steer("switches", {})
        self.apply(settings={"snow.requested.fields": "incident.u_token"})
        self.verify()
        self.assertEqual(self.sql("SELECT count(u_token) FROM incident"), "11")

    def test_a_password_is_hidden_again_without_the_dictionary(self) -> None:
        self.define("u_token", "password2")
        requested = {"snow.requested.fields": "incident.u_token"}
        no_dictionary = {"forbidden_tables": ["sys_dictionary"]}
        for row, switches, wide in (
            ("never_typed", no_dictionary, requested),
            ("requested", {}, requested),
            ("other_type", {}, {"snow.omitted.field.types": "password"}),
        ):
            with self.subTest(row):
                self.instance.steer("switches", switches)
                self.apply(settings=wide)
                self.write(f"{row}_before", u_token="shown")
                self.verify()
                self.assertEqual(self.cell(f"{row}_before", "u_token"), "shown")

                self.instance.steer("switches", no_dictionary)
                self.apply(settings={"snow.omitted.field.types": "password,password2"})
                self.write(row, u_token=f"NEVER_{row}")
                wait_until("the row arrives", lambda row=row: self.cell(row, "sys_id"))
                self.assertNotIn(f"NEVER_{row}", self.highwater("topic", "read", "itsm"))

    def test_an_unchanged_file_gives_a_stored_pipeline_no_new_default(self) -> None:
        self.define("u_token", "password2", default="cipher")
        self.apply()
        config = "/connectors/itsm/config"
        self.server.rest("PATCH", config, {"snow.omitted.field.types": None, "snow.journal.tables": None})
        stored = self.server.rest("GET", config)
        self.apply()
        self.verify()
        self.assertEqual(self.server.rest("GET", config), stored)
        self.assertEqual(self.sql("SELECT count(u_token) FROM incident"), "10")

    def test_a_field_that_becomes_inactive_keeps_its_values(self) -> None:
        self.define("u_old", "string")
        self.write("kept", u_old="value")
        self.apply({"copy": {"url": self.target}, "lake": {"url": f"iceberg:{self.lake}"}})
        self.verify()
        self.define("u_old", "string", inactive=True)
        self.write("kept", state="2")
        self.write("new", state="2")
        self.write("updated", state="2", sys_mod_count="1")
        self.verify()
        self.assertEqual(self.cell("kept", "state, u_old"), "2|value")
        self.sql("DELETE FROM incident WHERE sys_id = 'kept'")
        self.highwater("pipeline", "repair", "itsm", "--destination", "copy", "--recheck", "0s", "--yes")
        self.assertNotRegex(self.highwater("status"), "SNOW_COLUMN_HIDDEN|completely|incomplete")

    def test_the_plan_names_what_each_table_lacks(self) -> None:
        self.write("problem", "sys_dictionary", attributes="no_audit_delete=true")
        self.define("u_price", "price")
        self.define("u_time", "glide_duration")
        self.write("priced", u_price="3", u_time="1970-01-02 03:00:00")
        self.instance.steer("switches", {"currency_rate": 0.5, "zone_minutes": 120, "value_us": 50})
        output = " ".join(self.apply(tables=["incident", "problem", "task", "sys_user", "sys_choice"]).split())
        for expected in (
            "deletes are not captured for problem",
            "deletes are not captured for sys_choice",
            "rows of task in problem",
            "deletes are captured from sys_audit_delete for incident, sys_user",
            "entries of incident.comments, incident.work_notes",
            "currency codes of incident.u_price",
        ):
            self.assertIn(expected, output)
        self.verify()
        self.assertEqual(self.cell("priced", "u_price, u_time"), "1.5|1970-01-02 03:00:00")
        self.assertEqual(self.sql("SELECT count(*) FROM incident WHERE u_price = 0"), "10")

    def test_a_row_that_changes_before_its_fetch_does_not_move_the_cursor(self) -> None:
        self.apply(settings={"snow.source.overlap.seconds": "1"})
        self.verify()
        self.instance.steer("faults", [{"fault": {"slow": 3_000}, "on": "sys_idINfirst", "times": 1}])
        self.write("first", state="1")
        wait_until("the fetch begins", lambda: "sys_idINfirst" in str(self.instance.steer("journal")))
        self.write("between", state="2")
        self.write("a,b", state="2")
        self.write("first", state="3", sys_updated_on=pipelines.FUTURE)
        self.verify()
        self.assertEqual([self.cell(row, "state") for row in ("between", "a,b", "first")], ["2", "2", "3"])

    def test_220_fields_fit_into_a_url_and_into_mysql(self) -> None:
        mysql = Database()
        mysql.start()
        self.addCleanup(mysql.stop)
        mysql.run("CREATE DATABASE copy; CREATE USER app IDENTIFIED BY 'pw'; GRANT ALL ON copy.* TO app")
        # MariaDB rejects a definition only at about twice the width.
        for number in range(420 if mysql.is_mariadb else 220):
            self.define(f"u_a_field_with_a_rather_long_name_{number}", "string", default="value")
        self.define("u_token", "password2")

        target = f"mysql://app:pw@127.0.0.1:{mysql.port}/copy"
        if not mysql.is_mariadb:
            arguments = "replicate", self.source, target, "--tables", "incident", "--until-caught-up"
            self.assertIn("SESSION_VARIABLES_ADMIN", self.highwater(*arguments, succeeds=False))
            mysql.run("GRANT SESSION_VARIABLES_ADMIN ON *.* TO app")
        self.replicate(target=target)
        self.define("u_later", "string", default="later")
        self.write("new", u_later="later")
        self.replicate(target=target)
        self.assertEqual(mysql.run("SELECT count(u_later) FROM incident", "copy"), "11")
        self.highwater("verify", self.source, target, "--tables", "incident")
