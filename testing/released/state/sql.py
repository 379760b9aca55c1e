"""The steps that the scenarios of PostgreSQL, MySQL and SQL Server share."""

from typing import ClassVar

from testing.released.harness import Highwater, Json
from testing.released.resume import delivered
from testing.released.signals import (
    paused_inside_snapshot,
    prepare_signals,
    request_baseline,
    send_signal,
    wait_until_stored,
)
from testing.released.sql_sources import SqlSource
from testing.released.state.scenario import Scenario
from testing.released.state.trail import resume_paused

SHARED_TABLES = [
    "CREATE TABLE tags (id int PRIMARY KEY); INSERT INTO tags VALUES (1)",
    "CREATE TABLE words (id varchar(9) PRIMARY KEY)",
    "INSERT INTO words VALUES " + ", ".join(f"('w{number:03}')" for number in range(600)),
]


class SqlScenario(SqlSource, Scenario):
    """Stops with a paused snapshot of words, a waiting partial snapshot and baseline, and a finished baseline."""

    SCHEMA: str
    SETTINGS: ClassVar[dict[str, str]]
    # The statements before the connector's first start, while it runs, and after the upgrade.
    TABLES: tuple[str, ...]
    STREAMED: tuple[str, ...]
    AFTER: tuple[str, ...]

    def write_before(self) -> None:
        for statement in (*SHARED_TABLES, *self.TABLES, *self.STREAMED):
            self.commit(statement)

    def request_snapshot(self, server: Highwater, table: str, **options: str) -> None:
        """Requests a snapshot as an operator does."""
        body = {"tables": [f"{self.SCHEMA}.{table}"], **options}
        server.rest("POST", f"/highwater/v1/connectors/{self.name}/snapshots", body)

    def before_stop(self, server: Highwater) -> None:
        """Adds state that the connector keeps only briefly."""

    def build_state(self, server: Highwater) -> None:
        name, signals = self.name, f"{self.name}.signals"
        for statement in (*SHARED_TABLES, *self.TABLES):
            self.commit(statement)
        settings = {"table.change.handling.mode": "warn", "consumers.follow.ids": "true"} | self.SETTINGS
        server.create_connector(name, self.config() | prepare_signals(server, name) | settings)
        server.barrier(name)
        for statement in self.STREAMED:
            self.commit(statement)
            server.barrier(name)
        # A connector that lost its place in the signal topic would repeat this snapshot.
        end = server.end_offset(name)
        send_signal(server, name, "execute-snapshot", {"data-collections": [".*people"]})
        server.wait_for_connector(name, "obeys the signal", lambda: server.end_offset(name) > end)
        # Neither of these two repairs the stale table orders.
        self.request_snapshot(server, "orders", where="id = 1")
        server.barrier(name)
        request_baseline(server, signals, f"{self.SCHEMA}.orders")
        server.barrier(name)

        with paused_inside_snapshot(server, name):
            self.request_snapshot(server, "words")
        self.request_snapshot(server, "people", where="id = 1")
        request_baseline(server, signals, f"{self.SCHEMA}.tags")
        wait_until_stored(server, name, f"baseline-{self.SCHEMA}.tags")
        self.before_stop(server)
        server.stop_connector(name)

    def continuation(self, server: Highwater) -> Json:
        for statement in self.AFTER:
            self.commit(statement)
        self.commit("INSERT INTO orders (id) VALUES (0)")
        return resume_paused(server, self, "words", lambda: (None, "c", 0) in delivered(server, self))
