"""Stores checkpoints in PostgreSQL. Needs the `postgres` extra."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Self

from psycopg import AsyncConnection, Connection
from psycopg.rows import TupleRow

from ._forks import OwnSocket, Process, keep_inherited, require_own_checkpoint
from .errors import CheckpointTaken, Error
from .store import AsyncStore, Checkpoint, Scope, Store

# IF NOT EXISTS alone needs the CREATE privilege, and fails when two sessions run it at once.
_CREATE = """DO $$ DECLARE web name; BEGIN IF to_regclass('highwater_checkpoints') IS NULL THEN
    PERFORM pg_advisory_xact_lock(hashtext('highwater_checkpoints'));
    CREATE TABLE IF NOT EXISTS highwater_checkpoints
        (stream text, consumer text, pos text NOT NULL, PRIMARY KEY (stream, consumer));
    -- Default privileges can give the table to the roles of a public API.
    FOR web IN SELECT rolname FROM pg_roles WHERE rolname IN ('anon', 'authenticated') AND rolname <> current_user
    LOOP EXECUTE 'REVOKE ALL ON highwater_checkpoints FROM PUBLIC, ' || web; END LOOP;
    END IF; END $$"""
# It also waits for a commit that a killed predecessor left in progress.
_ADD = "INSERT INTO highwater_checkpoints VALUES (%s, %s, '') ON CONFLICT DO NOTHING"
_LOAD = "SELECT pos FROM highwater_checkpoints WHERE stream = %s AND consumer = %s"
_SAVE = "UPDATE highwater_checkpoints SET pos = %s WHERE stream = %s AND consumer = %s AND pos = %s"


class PostgresStore(Store):
    """Uses the table `highwater_checkpoints`. Outside `transaction`, `connection` commits each statement."""

    def __init__(self, conninfo: str) -> None:
        self._conninfo = conninfo
        self._creator = Process()
        self.connection = Connection.connect(conninfo, autocommit=True)

    @property
    def connection(self) -> Connection[TupleRow]:
        """This process's connection. A forked child opens its own."""
        if not self._socket.process.is_current:
            keep_inherited(self._connection)
            self.connection = Connection.connect(self._conninfo, autocommit=True)
        return self._connection

    @connection.setter
    def connection(self, connection: Connection[TupleRow]) -> None:
        self._connection, self._socket = connection, _own_socket(connection)

    def enrol(self, scope: Scope) -> None:
        self.connection.execute(_CREATE)
        self.connection.execute(_ADD, scope)

    def load(self, scope: Scope) -> str:
        [[pos]] = self.connection.execute(_LOAD, scope)
        return str(pos)

    def save(self, checkpoint: Checkpoint) -> None:
        require_own_checkpoint(self._creator, checkpoint.scope)
        if not self.connection.execute(_SAVE, (checkpoint.pos, *checkpoint.scope, checkpoint.previous)).rowcount:
            raise CheckpointTaken(checkpoint.scope)

    @contextmanager
    def transaction(self, checkpoint: Checkpoint) -> Iterator[Connection[TupleRow]]:
        """Commits the statements of the `with` block together with the checkpoint, or neither."""
        require_own_checkpoint(self._creator, checkpoint.scope)
        beginner = Process()
        with self.connection.transaction():
            yield self.connection
            beginner.require_for_transaction()
            self.save(checkpoint)

    def close(self) -> None:
        """Closes the connection."""
        if self._socket.process.is_current:
            self._connection.close()


class AsyncPostgresStore(AsyncStore):
    """A `PostgresStore` for asyncio. Create it with `await AsyncPostgresStore.connect(conninfo)`."""

    def __init__(self, connection: AsyncConnection[TupleRow]) -> None:
        if not connection.autocommit:
            raise Error("options_invalid", "the store's connection must have autocommit=True")
        self._creator = Process()
        self.connection = connection

    @classmethod
    async def connect(cls, conninfo: str) -> Self:
        """Opens a connection for the store."""
        return cls(await AsyncConnection.connect(conninfo, autocommit=True))

    @property
    def connection(self) -> AsyncConnection[TupleRow]:
        """The connection. A forked child gets its own at the first call of the store."""
        return self._connection

    @connection.setter
    def connection(self, connection: AsyncConnection[TupleRow]) -> None:
        self._connection, self._socket = connection, _own_socket(connection)

    async def enrol(self, scope: Scope) -> None:
        connection = await self._own_connection()
        await connection.execute(_CREATE)
        await connection.execute(_ADD, scope)

    async def load(self, scope: Scope) -> str:
        connection = await self._own_connection()
        cursor = await connection.execute(_LOAD, scope)
        [[pos]] = await cursor.fetchall()
        return str(pos)

    async def save(self, checkpoint: Checkpoint) -> None:
        require_own_checkpoint(self._creator, checkpoint.scope)
        connection = await self._own_connection()
        cursor = await connection.execute(_SAVE, (checkpoint.pos, *checkpoint.scope, checkpoint.previous))
        if not cursor.rowcount:
            raise CheckpointTaken(checkpoint.scope)

    @asynccontextmanager
    async def transaction(self, checkpoint: Checkpoint) -> AsyncIterator[AsyncConnection[TupleRow]]:
        """Commits the statements of the `async with` block together with the checkpoint, or neither."""
        require_own_checkpoint(self._creator, checkpoint.scope)
        beginner = Process()
        connection = await self._own_connection()
        async with connection.transaction():
            yield connection
            beginner.require_for_transaction()
            await self.save(checkpoint)

    async def close(self) -> None:
        """Closes the connection."""
        if self._socket.process.is_current:
            await self._connection.close()

    async def _own_connection(self) -> AsyncConnection[TupleRow]:
        if not self._socket.process.is_current:
            keep_inherited(self._connection)
            login = self._connection.info
            self.connection = await AsyncConnection.connect(login.dsn, password=login.password or None, autocommit=True)
        return self._connection


def _own_socket(connection: Connection[TupleRow] | AsyncConnection[TupleRow]) -> OwnSocket:
    return OwnSocket(lambda: -1 if connection.closed else connection.fileno())
