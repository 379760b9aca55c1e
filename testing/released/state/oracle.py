"""Checks that the Oracle source continues from the optional offset and schema fields of a release."""

# suite: part=released/data/state-oracle full

from testing.released.harness import Highwater, Json
from testing.released.resume import delivered
from testing.released.signals import (
    paused_inside_snapshot,
    prepare_signals,
    request_baseline,
    send_signal,
    wait_until_stored,
)
from testing.released.sources import OracleSource
from testing.released.state.scenario import Scenario, run
from testing.released.state.trail import resume_paused
from testing.support.waiting import wait_until


class Oracle(OracleSource, Scenario):
    """Has DDL, a hidden column, a stale table with a baseline, journaled transactions, and paused snapshots."""

    FIELDS = """journaled_xids journaled_chunks stale_tables stale_baselines signal_offset debezium_signal_offset
        snapshot_pending paused scope where request last_baseline queued by frontier object hidden_as ddl"""
    QUIRKS = ("ddl", "partitions")
    ACTIONS_BEFORE, ACTIONS = 700, 900

    def build_state(self, server: Highwater) -> None:
        name = self.name
        settings = {"cdc.snapshot.mode": "on_signal", "cdc.columns.exclude": r".*\.ITEMS\.RATE"}
        server.create_connector(name, self.config() | prepare_signals(server, name) | settings)
        server.barrier(name)
        self.write_before()
        stale = server.barrier(name)["stale_tables"]
        request_baseline(server, f"{name}.cdc.signals", stale[0]["table"])
        server.barrier(name)

        path = f"/highwater/v1/connectors/{name}/snapshots"
        with paused_inside_snapshot(server, name, "cdc.snapshot.chunk.rows"):
            partial = {"data-collections": [".*ORDERS"], "additional-condition": "ID > 1"}
            send_signal(server, name, "execute-snapshot", partial)
        server.rest("POST", path, {"tables": ["PDB1.SHOP.ITEMS"]})
        send_signal(server, name, "execute-snapshot", {"data-collections": ["PDB2.SHOP.ITEMS"]})
        wait_until_stored(server, name, "PDB1.SHOP.ITEMS")
        wait_until_stored(server, name, "queued")
        server.stop_connector(name)

    def continuation(self, server: Highwater) -> Json:
        self.run_to(self.ACTIONS)
        wait_until("the database has finished", self.database.is_at_rest)
        return resume_paused(server, self, "ORDERS", lambda: self.has_caught_up({}, delivered(server, self)))


if __name__ == "__main__":
    run("state-oracle", Oracle)
