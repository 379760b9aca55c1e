"""Sets up the source systems of resume.py, and defines which changes precede and follow each recorded offset."""

import json
import os
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "demo"))

import oracle_database
import processes
import servicenow_instance
from harness import Json, wait_until
from postgres import ADMIN, ADMIN_PASSWORD, Postgres

# Identifies a change. The first item is its lane: changes are ordered only within a lane.
Change = tuple[object, ...]


class Source(ABC):
    """A running source system. Its name is also the name of its connector and of its topic."""

    def __init__(self, name: str) -> None:
        self.name = name

    @abstractmethod
    def address(self) -> dict[str, str]:
        """Returns the connector settings that differ from run to run."""

    @abstractmethod
    def config(self) -> dict[str, str]:
        """Returns the whole connector configuration."""

    def snapshot_config(self) -> dict[str, str]:
        """Returns settings that the recording uses only until the snapshot has finished."""
        return {}

    @abstractmethod
    def has_finished_snapshot(self, offset: Json) -> bool:
        """Returns whether the connector has read the rows that existed at its first start."""

    @abstractmethod
    def write_before(self) -> None:
        """Commits the changes that precede the offset."""

    @abstractmethod
    def has_caught_up(self, offset: Json, delivered: list[Change]) -> bool:
        """Returns whether the connector has reached the offset that is to be recorded."""

    def localise(self, partition: Json, offset: Json) -> tuple[Json, Json]:
        """Replaces the values in a recorded offset that identify the system it was recorded on."""
        return partition, offset

    @abstractmethod
    def write_after(self, delivered: list[Change]) -> list[Change]:
        """Commits further changes. Returns all changes that follow those the release delivered."""

    @abstractmethod
    def change(self, value: Json) -> Change:
        """Identifies the change in a record value."""


class PostgresSource(Source):
    """A real PostgreSQL server with one published table."""

    def __init__(self, name: str, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(name)
        self.database = Postgres(folder, *processes.free_ports(1), fsync="off", autovacuum="off")
        cleanup.callback(self.database.stop)
        self.database.start()
        self.sql(f"""
            CREATE TABLE orders(id int PRIMARY KEY, note text);
            INSERT INTO orders VALUES (1, 'snapshot'), (2, 'snapshot');
            CREATE PUBLICATION {name} FOR TABLE orders;
        """)

    def sql(self, statements: str) -> str:
        """Runs statements and returns their output."""
        return str(self.database.run(statements, "postgres"))

    def address(self) -> dict[str, str]:
        return {"database.port": str(self.database.port)}

    def config(self) -> dict[str, str]:
        return self.address() | {
            "connector.class": "postgres",
            "database.hostname": "127.0.0.1",
            "database.user": ADMIN,
            "database.password": ADMIN_PASSWORD,
            "database.dbname": "postgres",
            "topic.prefix": self.name,
            "slot.name": self.name,
            "publication.name": self.name,
            "trail.retention.ms": "-1",
        }

    def has_finished_snapshot(self, offset: Json) -> bool:
        return offset.get("state") == "streaming"

    def write_before(self) -> None:
        # The slot still holds these changes, so a connector that ignored the offset would deliver them again.
        self.sql(f"""
            SELECT pg_create_logical_replication_slot('{self.name}', 'pgoutput')
                WHERE NOT EXISTS (SELECT FROM pg_replication_slots);
            INSERT INTO orders VALUES (3, 'before');
            UPDATE orders SET note = 'before' WHERE id = 1;
        """)

    def has_caught_up(self, offset: Json, delivered: list[Change]) -> bool:
        return (None, "u", 1) in delivered

    def localise(self, partition: Json, offset: Json) -> tuple[Json, Json]:
        # Positions must not go backwards, so the WAL is first advanced beyond the recorded LSN.
        while self.sql(f"SELECT pg_current_wal_lsn() <= '{offset['lsn']}'") == "t":
            self.sql("SELECT txid_current(); SELECT pg_switch_wal()")
        catalog_rows = {
            "": self.sql("SELECT oid || ':' || xmin FROM pg_publication"),
            "public.orders": self.sql("SELECT oid || ':' || xmin FROM pg_publication_rel"),
        }
        live = {
            "system_id": self.sql("SELECT system_identifier FROM pg_control_system()"),
            "lsn": self.sql("SELECT pg_current_wal_lsn()"),
            "publication": json.dumps({name: catalog_rows[name] for name in json.loads(offset["publication"])}),
        }
        return partition, {field: live.get(field, value) for field, value in offset.items()}

    def write_after(self, delivered: list[Change]) -> list[Change]:
        self.sql("""
            INSERT INTO orders VALUES (4, 'after'), (5, 'after');
            UPDATE orders SET note = 'after' WHERE id = 2;
            DELETE FROM orders WHERE id = 3;
            INSERT INTO orders VALUES (6, 'last');
        """)
        return [(None, "c", 4), (None, "c", 5), (None, "u", 2), (None, "d", 3), (None, "c", 6)]

    def change(self, value: Json) -> Change:
        return None, value.get("op"), (value.get("after") or value.get("before") or {}).get("id")


class OracleSource(Source):
    """The Oracle double. Its history depends only on the seed, so the recorded offset is used unchanged."""

    ACTIONS_BEFORE, ACTIONS = 200, 600

    def __init__(self, name: str, folder: Path, cleanup: ExitStack, threads: int) -> None:
        super().__init__(name)
        self.threads = threads
        simulation = {"seed": 1, "threads": threads, "first_rows": 3, "actions": self.ACTIONS, "actions_per_second": 1}
        self.database = oracle_database.Database(folder, name, **simulation)
        cleanup.callback(processes.kill, self.database.child)

    def run_to(self, actions: int) -> None:
        """Advances the simulation, which performs one action for each second since the file `begun` was modified."""
        begun = self.database.folder / "begun"
        begun.touch()
        os.utime(begun, (time.time() - actions,) * 2)
        wait_until(f"the database has performed {actions} actions", lambda: self.database.actions() >= actions)

    def address(self) -> dict[str, str]:
        connector = self.database.connector()
        return {key: connector[key] for key in ("cdc.database.port", "cdc.buffer.spill.dir")}

    def config(self) -> dict[str, str]:
        connector: dict[str, str] = self.database.connector()
        return connector | {"cdc.snapshot.mode": "initial", "cdc.rac.enabled": json.dumps(self.threads > 1)}

    def snapshot_config(self) -> dict[str, str]:
        # The double rejects the query with which release 46d8793 reads a table in key order (ORA-00960).
        # Excluding a column of each primary key makes the snapshot read in ROWID order instead.
        return {
            "cdc.columns.exclude": r".*\.ORDERS\.ID,.*\.ITEMS\.LINE",
            "cdc.key.columns": "SHOP.ORDERS:CUSTOMER;SHOP.ITEMS:ORDER_ID",
        }

    def has_finished_snapshot(self, offset: Json) -> bool:
        return bool(json.loads(offset.get("snapshot", "{}")).get("complete"))

    def write_before(self) -> None:
        self.run_to(self.ACTIONS_BEFORE)

    def has_caught_up(self, offset: Json, delivered: list[Change]) -> bool:
        return any(commit_scn == self.database.last_commit() for _, _, commit_scn, _ in delivered)

    def write_after(self, delivered: list[Change]) -> list[Change]:
        self.run_to(self.ACTIONS)
        wait_until("the database has finished", self.database.is_at_rest)
        command = [oracle_database.build()[1], "history", "--folder", self.database.folder]
        history: list[Change] = [
            (transaction["thread"], transaction["xid"].rpartition(":")[2], transaction["scn"], change["table"])
            for transaction in map(json.loads, subprocess.check_output(command).splitlines())
            for change in transaction["changes"]
        ]
        if not {change for change in delivered if change[2]} <= set(history):  # Snapshot rows have no commit SCN.
            raise RuntimeError("the simulated Oracle history has changed; record the fixture again (see README.md)")
        return [change for change in history if change not in delivered]

    def change(self, value: Json) -> Change:
        source = value["source"]
        table = f"{source['pdb']}.{source['schema']}.{source['table']}"
        return source["redo_thread"], source["txId"], int(source["commit_scn"] or 0), table


class ServiceNowSource(Source):
    """The ServiceNow simulator, with rows that have fixed timestamps."""

    def __init__(self, name: str, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(name)
        self.instance = servicenow_instance.Instance(servicenow_instance.build()[1], folder / "servicenow.log")
        cleanup.callback(self.instance.stop)
        self.write(1, second=0)

    def write(self, row: int, second: int) -> Change:
        """Inserts or updates an incident."""
        sys_id, updated = f"{row:032x}", f"2024-01-01 00:00:{second:02}"
        self.instance.steer("write", {"table": "incident", "id": sys_id, "cells": {"sys_updated_on": updated}})
        return None, sys_id, updated

    def address(self) -> dict[str, str]:
        return {"snow.url": self.instance.url}

    def config(self) -> dict[str, str]:
        source: dict[str, str] = self.instance.source(["incident"])
        # With an overlap, a restart deliberately delivers the last seconds again.
        return source | {"snow.table.incident.topic": self.name, "snow.source.overlap.seconds": "0"}

    def has_finished_snapshot(self, offset: Json) -> bool:
        return bool(offset)

    def write_before(self) -> None:
        self.write(2, second=10)
        self.write(3, second=10)

    def has_caught_up(self, offset: Json, delivered: list[Change]) -> bool:
        return int(offset["sys_id"], 16) == 3

    def localise(self, partition: Json, offset: Json) -> tuple[Json, Json]:
        return partition | {"instance": self.instance.address}, offset

    def write_after(self, delivered: list[Change]) -> list[Change]:
        # Row 4 has the same timestamp as the offset, so only its sys_id places it after the offset.
        return [self.write(4, second=10), self.write(1, second=20), self.write(5, second=30)]

    def change(self, value: Json) -> Change:
        return None, value["sys_id"], value["sys_updated_on"]
