"""Stores checkpoints in SQLite."""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .errors import CheckpointTaken, Error
from .store import Checkpoint, Scope, Store

_CREATE = """CREATE TABLE IF NOT EXISTS highwater_checkpoints
    (stream text, consumer text, pos text NOT NULL, PRIMARY KEY (stream, consumer))"""
_ADD = "INSERT INTO highwater_checkpoints VALUES (?, ?, '') ON CONFLICT DO NOTHING"
_LOAD = "SELECT pos FROM highwater_checkpoints WHERE stream = ? AND consumer = ?"
_SAVE = "UPDATE highwater_checkpoints SET pos = ? WHERE stream = ? AND consumer = ? AND pos = ?"


class SqliteStore(Store):
    """Uses the table `highwater_checkpoints`. Outside `transaction`, `connection` commits each statement."""

    def __init__(self, path: str | Path) -> None:
        # AsyncConsumer calls the store from another thread.
        self.connection = sqlite3.connect(path, isolation_level=None, timeout=60, check_same_thread=False)

    def enrol(self, scope: Scope) -> None:
        self.connection.execute(_CREATE)
        self.connection.execute(_ADD, scope)

    def load(self, scope: Scope) -> str:
        [[pos]] = self.connection.execute(_LOAD, scope)
        return str(pos)

    def save(self, checkpoint: Checkpoint) -> None:
        if not self.connection.execute(_SAVE, (checkpoint.pos, *checkpoint.scope, checkpoint.previous)).rowcount:
            raise CheckpointTaken(checkpoint.scope)

    @contextmanager
    def transaction(self, checkpoint: Checkpoint) -> Iterator[sqlite3.Connection]:
        """Commits the statements of the `with` block together with the checkpoint, or neither."""
        with self.connection:
            self.connection.execute("BEGIN IMMEDIATE")
            yield self.connection
            if not self.connection.in_transaction:  # as by ON CONFLICT ROLLBACK
                raise Error("store_failed", "SQLite rolled back the transaction")
            self.save(checkpoint)

    def close(self) -> None:
        """Closes the connection."""
        self.connection.close()
