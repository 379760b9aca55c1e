"""Stores checkpoints in SQLite."""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ._forks import Process, after_fork, require_own_checkpoint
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
        self.connection = _connect(path)
        self._creator = Process()
        # The absolute path. It is empty for a database in memory, of which a child has its own copy.
        self._file: str = self.connection.execute("PRAGMA database_list").fetchall()[0][2]
        # One entry for each unfinished call, in any thread.
        self._calls: list[None] = []
        after_fork(self._keep_open)

    @property
    def connection(self) -> sqlite3.Connection:
        """This process's connection. A forked child opens its own."""
        if self._is_inherited():
            # SQLite's record of the file's locks is per process, and is right again only after a close.
            if self._is_busy():
                raise Error("store_failed", "the process was forked while it used SQLite; fork between transactions")
            self._connection.close()
            self.connection = _connect(self._file)
        return self._connection

    @connection.setter
    def connection(self, connection: sqlite3.Connection) -> None:
        self._connection, self._opener = connection, Process()

    def enrol(self, scope: Scope) -> None:
        with self._used() as connection:
            connection.execute(_CREATE)
            connection.execute(_ADD, scope)

    def load(self, scope: Scope) -> str:
        with self._used() as connection:
            [[pos]] = connection.execute(_LOAD, scope)
        return str(pos)

    def save(self, checkpoint: Checkpoint) -> None:
        require_own_checkpoint(self._creator, checkpoint.scope)
        with self._used() as connection:
            if not connection.execute(_SAVE, (checkpoint.pos, *checkpoint.scope, checkpoint.previous)).rowcount:
                raise CheckpointTaken(checkpoint.scope)

    @contextmanager
    def transaction(self, checkpoint: Checkpoint) -> Iterator[sqlite3.Connection]:
        """Commits the statements of the `with` block together with the checkpoint, or neither."""
        require_own_checkpoint(self._creator, checkpoint.scope)
        beginner = Process()
        with self._used() as connection:
            try:
                connection.execute("BEGIN IMMEDIATE")
                yield connection
                beginner.require_for_transaction()
                if not connection.in_transaction:  # as by ON CONFLICT ROLLBACK
                    raise Error("store_failed", "SQLite rolled back the transaction")
                self.save(checkpoint)
                connection.commit()
            except BaseException:
                if beginner.is_current:
                    connection.rollback()
                raise

    def close(self) -> None:
        """Closes the connection."""
        if self._is_inherited():
            self._keep_open()
        else:
            self._connection.close()

    @contextmanager
    def _used(self) -> Iterator[sqlite3.Connection]:
        connection = self.connection
        self._calls.append(None)
        try:
            yield connection
        finally:
            if not self._is_inherited():
                self._calls.pop()

    def _is_inherited(self) -> bool:
        return not self._opener.is_current and bool(self._file)

    def _is_busy(self) -> bool:
        return bool(self._calls) or self._connection.in_transaction

    def _keep_open(self) -> None:
        """Python would close the connection at exit, which rolls back the parent's transaction in the shared file."""
        import ctypes  # some builds of Python lack it, and only a child needs it

        ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._connection))


def _connect(path: str | Path) -> sqlite3.Connection:
    # AsyncConsumer calls the store from another thread.
    return sqlite3.connect(path, isolation_level=None, timeout=60, check_same_thread=False)
