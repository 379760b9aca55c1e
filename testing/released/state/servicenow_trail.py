"""Checks that a ServiceNow trail still hides the passwords and journal entries that a release has hidden."""

# suite: part=released/data/state-servicenow-trail full

import json

from testing.released.harness import Highwater, Json
from testing.released.resume import read_topic
from testing.released.sources import ServiceNowSource
from testing.released.state.scenario import Scenario, run
from testing.released.state.trail import new_stream_has
from testing.support.servicenow_instance import PASSWORD, USER

JOURNAL = "sys_journal_field"
TABLES = rf"public\.incident,public\.{JOURNAL}"
# No poll after the upgrade reaches rows of this age.
OLD = dict.fromkeys(("sys_created_on", "sys_updated_on"), "2024-01-01 00:00:10")
SHOWN_FIELDS = ("sys_id", "u_token", "u_pin", "value")


class ServiceNowTrail(ServiceNowSource, Scenario):
    """Has an omitted and a requested password field, and the journal entries of one of two tables."""

    FIELDS = "omitted journal_scope requested classes time_column address"

    def address(self) -> dict[str, str]:
        return {"database.port": self.instance.address.rpartition(":")[2]}

    def config(self) -> dict[str, str]:
        return self.address() | {
            "connector.class": "servicenow-trail",
            "database.hostname": "127.0.0.1",
            "database.sslmode": "disable",
            "snow.auth.username": USER,
            "snow.auth.password": PASSWORD,
            "topic.prefix": self.name,
            "table.include.list": TABLES,
            "snow.omitted.field.types": "password,password2",
            "snow.requested.fields": "incident.u_pin",
            "snow.journal.tables": "captured",
            "snow.source.poll.interval.ms": "200",
        }

    def localise(self, partition: Json, offset: Json) -> tuple[Json, Json]:
        return partition, offset

    def localise_state(self, entry: Json) -> Json:
        name, table = entry.get("table", (None, None))
        return {"table": [name, table | {"address": self.instance.address}]} if table else entry

    def put(self, table: str, row: str, **cells: str) -> None:
        """Inserts or updates a row."""
        self.instance.steer("write", {"table": table, "id": row, "cells": cells})

    def write_before(self) -> None:
        for field in ("u_token", "u_pin"):
            self.instance.steer("define", {"table": "incident", "field": field, "internal_type": "password2"})
        self.put("incident", "old", u_token="old token", u_pin="old pin", **OLD)
        self.put("problem", "problem", **OLD)

        # Only the header of this entry tells that it belongs to an incident.
        self.put(JOURNAL, "of_task", name="task", element="work_notes", element_id="old", value="private note", **OLD)
        self.put(JOURNAL, "of_problem", name="problem", element="comments", element_id="problem", value="early", **OLD)

    def build_state(self, server: Highwater) -> None:
        self.write_before()
        server.create_connector(self.name, self.config())
        server.barrier(self.name)
        server.stop_connector(self.name)

        records = read_topic(server, self.name)
        assert any("incident" in record.headers.get("hw.journal", "") for record in records), records
        assert "old pin" in str(records) and "early" not in str(records)

    def continuation(self, server: Highwater) -> Json:
        name = self.name
        recorded = len(read_topic(server, name))
        masks = [{"column": "incident.work_notes"}]
        seen: Json = {
            "a stream has the note": new_stream_has(server, name, "private note"),
            "a masked stream has the note": new_stream_has(server, name, "private note", masks=masks),
        }

        # Without the dictionary, only the state tells which fields are passwords.
        self.instance.steer("switches", {"forbidden_tables": ["sys_dictionary"]})
        self.put("incident", "new", u_token="new token")
        settings = {"table.include.list": rf"{TABLES},public\.problem", "snow.requested.fields": ""}
        server.resume_connector(name, self.address() | settings)
        server.barrier(name)

        rows = [json.loads(record.value or "").get("after") for record in read_topic(server, name)[recorded:]]
        lines = {" ".join(str(row[field]) for field in SHOWN_FIELDS if row.get(field)) for row in rows if row}

        server.stop_connector(name)
        self.instance.steer("switches", {})
        server.resume_connector(name)
        server.barrier(name)
        return seen | {"rows": sorted(lines), "a new stream has the old pin": new_stream_has(server, name, "old pin")}


if __name__ == "__main__":
    run("state-servicenow-trail", ServiceNowTrail)
