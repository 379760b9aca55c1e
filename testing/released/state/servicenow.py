"""Checks that the ServiceNow source continues from the optional offset fields of a release."""

# suite: part=released/data/state-servicenow full

import json

from testing.released.harness import Highwater, Json
from testing.released.resume import read_topic
from testing.released.sources import ServiceNowSource
from testing.released.state.scenario import Scenario, run

ROWS = 30
HIDDEN_ROW = 4


class ServiceNow(ServiceNowSource, Scenario):
    """Has a position for deletes, a hidden row, and an unfinished snapshot with bounds and a condition."""

    FIELDS = """hidden_rows deletes_timestamp deletes_sys_id snapshot_request snapshot_since snapshot_until
        snapshot_where snapshot_state snapshot_rows snapshot_hidden_rows snapshot_timestamp snapshot_sys_id"""

    def delete(self, row: int) -> None:
        """Records a delete. All have one timestamp, so only the stored id separates old from new."""
        cells = {"tablename": "incident", "documentkey": f"{row:032x}"}
        cells |= dict.fromkeys(("sys_created_on", "sys_updated_on"), "2024-01-01 00:00:50")
        self.instance.steer("write", {"table": "sys_audit_delete", "id": f"{row:032x}", "cells": cells})

    def write_before(self) -> None:
        self.instance.steer("switches", {"hidden_rows": {"incident": f"sys_id={HIDDEN_ROW:032x}"}})
        for row in range(2, ROWS + 1):
            self.write(row, second=row)
        self.delete(100)

    def wait_for_field(self, server: Highwater, field: str) -> None:
        """Waits until the stored offset has a field."""

        def has_field() -> bool:
            return any(each["offset"].get(field) for each in server.offsets(self.name))

        server.wait_for_connector(self.name, f"has stored {field}", has_field)

    def build_state(self, server: Highwater) -> None:
        self.write_before()
        settings = {
            "snow.table.incident.deletes": "true",
            "snow.source.batch.size": "2",
            "snow.source.poll.interval.ms": "200",
            "offset.flush.interval.ms": "100",
        }
        server.create_connector(self.name, self.config() | settings)
        self.wait_for_field(server, "deletes_sys_id")
        server.kcat("-C", "-t", self.name, "-c", str(ROWS))
        self.instance.steer("faults", [{"fault": {"slow": 300}, "times": 10_000}])
        request = ["--since=2024-01-01 00:00:02", "--until=2024-01-01 00:00:28", f"--where=sys_id!={26:032x}"]
        server.cli("snapshot", self.name, "incident", *request)
        self.wait_for_field(server, "snapshot_hidden_rows")
        server.stop_connector(self.name)
        self.instance.steer("faults", [])

    def continuation(self, server: Highwater) -> Json:
        name = self.name
        recorded = len(read_topic(server, name))

        def appended() -> list[str]:
            records = read_topic(server, name)[recorded:]
            return sorted(f"{'row' if each.value else 'delete'} {int(each.key, 16)}" for each in records)

        def snapshot() -> Json:
            (table,) = json.loads(server.cli("snapshot", name, "--status", "--output=json"))["tables"]
            return {key: table[key] for key in ("state", "rows", "request")}

        self.write(99, second=55)
        self.delete(101)
        server.resume_connector(name, self.address())
        server.wait_for_connector(name, "has both changes", lambda: {"row 99", "delete 101"} <= set(appended()))
        server.wait_for_connector(name, "has finished its snapshot", lambda: snapshot()["state"] == "completed")
        server.stop_connector(name)
        return {"records": appended(), "snapshot": snapshot()}


if __name__ == "__main__":
    run("state-servicenow", ServiceNow)
