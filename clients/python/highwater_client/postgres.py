"""Stores checkpoints in PostgreSQL. Needs the `postgres` extra."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Self

from psycopg import AsyncConnection, Connection
from psycopg.rows import TupleRow

from .errors import CheckpointTaken, Error
from .store import AsyncStore, Checkpoint, Scope, Store

# IF NOT EXISTS alone needs the CREATE privilege, and fails when two sessions run it at once.
_CREATE = """DO $$ BEGIN IF to_regclass('highwater_checkpoints') IS NULL THEN
    PERFORM pg_advisory_xact_lock(hashtext('highwater_checkpoints'));
    CREATE TABLE IF NOT EXISTS highwater_checkpoints
        (stream text, consumer text, pos text NOT NULL, PRIMARY KEY (stream, consumer));
    END IF; END $$"""
# It also waits for a commit that a killed predecessor left in progress.
_ADD = "INSERT INTO highwater_checkpoints VALUES (%s, %s, '') ON CONFLICT DO NOTHING"
_LOAD = "SELECT pos FROM highwater_checkpoints WHERE stream = %s AND consumer = %s"
_SAVE = "UPDATE highwater_checkpoints SET pos = %s WHERE stream = %s AND consumer = %s AND pos = %s"


class PostgresStore(Store):
    """Uses the table `highwater_checkpoints`. Outside `transaction`, `connection` commits each statement."""

    def __init__(self, conninfo: str) -> None:
        self.connection = Connection.connect(conninfo, autocommit=True)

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
    def transaction(self, checkpoint: Checkpoint) -> Iterator[Connection[TupleRow]]:
        """Commits the statements of the `with` block together with the checkpoint, or neither."""
        with self.connection.transaction():
            yield self.connection
            self.save(checkpoint)

    def close(self) -> None:
        """Closes the connection."""
        self.connection.close()


class AsyncPostgresStore(AsyncStore):
    """A `PostgresStore` for asyncio. Create it with `await AsyncPostgresStore.connect(conninfo)`."""

    def __init__(self, connection: AsyncConnection[TupleRow]) -> None:
        if not connection.autocommit:
            raise Error("options_invalid", "the store's connection must have autocommit=True")
        self.connection = connection

    @classmethod
    async def connect(cls, conninfo: str) -> Self:
        """Opens a connection for the store."""
        return cls(await AsyncConnection.connect(conninfo, autocommit=True))

    async def enrol(self, scope: Scope) -> None:
        await self.connection.execute(_CREATE)
        await self.connection.execute(_ADD, scope)

    async def load(self, scope: Scope) -> str:
        cursor = await self.connection.execute(_LOAD, scope)
        [[pos]] = await cursor.fetchall()
        return str(pos)

    async def save(self, checkpoint: Checkpoint) -> None:
        cursor = await self.connection.execute(_SAVE, (checkpoint.pos, *checkpoint.scope, checkpoint.previous))
        if not cursor.rowcount:
            raise CheckpointTaken(checkpoint.scope)

    @asynccontextmanager
    async def transaction(self, checkpoint: Checkpoint) -> AsyncIterator[AsyncConnection[TupleRow]]:
        """Commits the statements of the `async with` block together with the checkpoint, or neither."""
        async with self.connection.transaction():
            yield self.connection
            await self.save(checkpoint)

    async def close(self) -> None:
        """Closes the connection."""
        await self.connection.close()
