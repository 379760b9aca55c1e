"""Checks that the Oracle source continues after renames, a requested read and a move that a release stored."""

# suite: part=released/data/state-oracle-renames full

import json
from contextlib import ExitStack
from pathlib import Path

from testing.e2e.migrations.oracle import SimulatedOracle
from testing.released.harness import HOME, Highwater, Json
from testing.released.resume import read_topic
from testing.released.signals import wait_until_stored
from testing.released.sources import Change
from testing.released.state.scenario import Scenario, run
from testing.released.state.trail import new_stream_has, resume_to_barrier

TABLES = (
    "create T A PIN",
    "create W A SECRET",
    "create IDLE SPARE",
    "create_typed DOCS A=VARCHAR2 BODY=CLOB",
    "insert T ID=1 PIN=hidden;insert W ID=1 SECRET=hidden;insert DOCS ID=1 BODY=text;insert IDLE ID=1",
)
# The connector is stopped meanwhile, so it reads the definition of W after both statements.
UNSEEN = ("alter W add_column B", "alter W rename_column SECRET C")
STREAMED = (
    "alter T rename U",
    "alter IDLE drop_column SPARE",
    "update DOCS 1 A=partial",
    *(f"insert DOCS ID={key}" for key in (2, 3, 4)),
)
# The move delivers the rows from this one on again.
REPEATED_ROW = 3
AFTER = (
    "alter U add_column LATER",
    "alter W add_column D",
    "insert W ID=2 B=b C=hidden D=d",
    "insert U ID=5 PIN=hidden LATER=hidden",
)


class StillOracle(SimulatedOracle):
    """A scripted database whose SCNs depend only on its commands, so that a stored offset is used unchanged."""

    def tick(self) -> None:
        """Leaves the SCN alone."""


class OracleRenames(Scenario):
    """Has a listed table that was renamed, a column that is excluded before it exists, and omitted large objects."""

    FIELDS = "renamed_tables deliver_from acknowledged requested omits_unchanged optional_as dropped lost is_unproven"

    def __init__(self, name: str, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(name)
        self.database = StillOracle()
        cleanup.callback(self.database.close)
        self.commit(TABLES)

    def commit(self, commands: tuple[str, ...]) -> None:
        """Runs commands, and lets the time pass after which a changed table can be read."""
        for command in (*commands, "settle"):
            self.database.run(command)

    def address(self) -> dict[str, str]:
        return {"cdc.database.port": str(self.database.port)}

    def config(self) -> dict[str, str]:
        return self.address() | {
            "connector.class": "oracle",
            "cdc.database.host": "127.0.0.1",
            "cdc.database.service": "ORCL",
            "cdc.database.user": "c##cdc",
            "cdc.database.password": "secret",
            "cdc.topic.prefix": self.name,
            "cdc.buffer.spill.dir": f"{HOME}/spill",
            "cdc.tables.include": r"SHOP\.T,SHOP\.W,SHOP\.DOCS,SHOP\.IDLE",
            "cdc.columns.exclude": r"SHOP\.T\.PIN,SHOP\.T\.LATER,SHOP\.W\.SECRET",
            "cdc.table.change.handling.mode": "snapshot",
            "recovery.policy": "safe",
            "cdc.lob.mode": "reselect",
            "cdc.lob.unchanged.mode": "omit",
        }

    def change(self, value: Json) -> Change:
        return None, value["op"], (value.get("after") or {}).get("ID")

    def signal(self, server: Highwater, kind: str, data: Json) -> None:
        """Writes to the connector's own signal topic."""
        signal = {"id": kind, "type": kind, "data": data}
        server.kcat("-P", "-t", f"{self.name}.cdc.signals", "-k", self.name, stdin=json.dumps(signal))

    def write_before(self) -> None:
        self.commit(UNSEEN)
        self.commit(STREAMED)

    def build_state(self, server: Highwater) -> None:
        name = self.name
        server.create_connector(name, self.config())
        server.barrier(name)
        server.stop_connector(name)
        self.commit(UNSEEN)
        server.resume_connector(name)
        server.barrier(name)
        self.commit(STREAMED)
        server.barrier(name)

        # A connector that starts reads both signals before it reads the table.
        server.stop_connector(name)
        self.signal(server, "snapshot", {"tables": ["SHOP.IDLE"]})
        self.signal(server, "snapshot-pause", {})
        server.resume_connector(name)
        wait_until_stored(server, name, 'paused":true')
        server.stop_connector(name)

        values = [json.loads(record.value or "") for record in read_topic(server, name)]
        (repeated,) = (value for value in values if self.change(value) == (None, "c", REPEATED_ROW))
        scn = repeated["source"]["commit_scn"]
        server.cli("offsets", "set", name, "--scn", scn, "--deliver-again", "--reason", "a fixture")

    def continuation(self, server: Highwater) -> Json:
        self.commit(AFTER)
        self.signal(server, "snapshot-resume", {})
        server.rest("PATCH", f"/connectors/{self.name}/config", {"cdc.lob.unchanged.mode": "reselect"})

        seen = resume_to_barrier(server, self)
        return seen | {"a new stream has the partial update": new_stream_has(server, self.name, '"UPDATE"')}


if __name__ == "__main__":
    run("state-oracle-renames", OracleRenames)
