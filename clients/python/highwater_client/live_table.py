"""A map that stays equal to a source table."""

import asyncio
import logging
import os
import secrets
from collections.abc import Callable, Hashable, ItemsView, Iterator, Mapping, ValuesView
from contextlib import aclosing
from dataclasses import replace
from threading import Lock
from typing import Self

from ._forks import NO_FORK, Process, after_fork, keep_inherited
from ._loop_thread import LoopThread
from ._replica import RELOAD, Replica, Selection
from ._table_copy import Row, RowFilter, find_row
from .async_consumer import AsyncConsumer
from .batch import Batch
from .errors import Error
from .memory import MemoryStore
from .options import Options
from .status import Status

_LOG = logging.getLogger("highwater_client")
_RELOAD_CODES = (RELOAD, "position_gone", "records_purged", "history_changed", "contract_changed")
_RELOAD_SECONDS = 1
_THREAD_NAME = "highwater-live-table"
_MAX_CONSUMER_LENGTH = 64


class LiveTable(Mapping[Hashable, Row]):
    """The rows of one table by key: the key column's value, or a tuple of the key columns' values in table order.

    `with` or `async with` waits for the current rows, for at most `timeout` seconds. A thread or task then applies
    changes until the block ends. After a final error, every read raises that error.

    Only the rows that pass `where` are kept. `on_change` is called in that thread or task when the table is loaded,
    and after each batch that concerns it.

    A forked child continues from the inherited rows, with its own connection and thread.
    """

    def __init__(
        self,
        options: Options,
        table: str,
        *,
        where: RowFilter | None = None,
        on_change: Callable[[LiveTable], object] | None = None,
        timeout: float | None = None,
    ) -> None:
        self.status = Status()
        # The replica decides about gaps, because those of other tables do not matter.
        self._options = replace(options, begin="snapshot", accept_gaps=True)
        self._selection = Selection(table, where, options.accept_gaps)
        self._on_change, self._timeout = on_change, timeout
        # They differ during a reload, when readers still get the earlier rows.
        self._visible = self._receiving = Replica(self._selection, table)
        self._error: Exception | None = _closed()
        self._lock = Lock()
        # The position that the receiving replica has reached. It is None if a child must load the table again.
        self._position: str | None = None
        self._is_callback_due = False
        self._is_open = False
        self._task: asyncio.Task[None] | None = None
        self._thread: LoopThread | None = None
        self._process = Process()
        after_fork(self._adopt)

    @property
    def name(self) -> str:
        """The table's current qualified name."""
        return self._visible.name

    @property
    def is_live(self) -> bool:
        """Whether the rows are complete and follow the source. Otherwise reads return the last known rows."""
        with self._own_lock():
            return self._error is None and self.status.connected and self._receiving.is_live(self.status.heartbeat)

    def __getitem__(self, key: Hashable) -> Row:
        with self._own_lock():
            return find_row(self._rows(), key)

    def __len__(self) -> int:
        with self._own_lock():
            return len(self._rows())

    def __iter__(self) -> Iterator[Hashable]:
        return iter(self.copy())

    def items(self) -> ItemsView[Hashable, Row]:
        return self.copy().items()

    def values(self) -> ValuesView[Row]:
        return self.copy().values()

    def copy(self) -> dict[Hashable, Row]:
        """Returns the rows as they are between two batches. Later changes do not affect the result."""
        with self._own_lock():
            return dict(self._rows())

    async def __aenter__(self) -> Self:
        self._adopt()
        await self._open()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._adopt()
        if self._thread:
            self.__exit__()
        else:
            await self._stop()

    def __enter__(self) -> Self:
        self._adopt()
        self._thread = LoopThread(_THREAD_NAME)
        try:
            self._thread.submit(self._open()).result()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._adopt()
        if thread := self._thread:
            self._thread = None
            try:
                thread.submit(self._stop()).result()
            finally:
                thread.close()

    def _own_lock(self) -> Lock:
        self._adopt()
        return self._lock

    def _adopt(self) -> None:
        """Takes the table over in a forked child, which has neither its thread nor its connection."""
        if self._process.is_current:
            return
        self._lock = Lock()
        self.status = replace(self.status, connected=False)
        self._process = Process()

        keep_inherited(self._thread, self._task)
        self._thread = self._task = None
        if self._is_open:
            self._thread = LoopThread(_THREAD_NAME)
            self._thread.submit(self._start(asyncio.Event()))

    async def _open(self) -> None:
        opened = asyncio.Event()
        self._position = None
        self._is_open = True
        await self._start(opened)
        try:
            await asyncio.wait_for(opened.wait(), self._timeout)
        except BaseException:
            await self._stop()
            raise
        if self._error:
            raise self._error

    async def _start(self, opened: asyncio.Event) -> None:
        self._task = asyncio.create_task(self._run(opened))

    async def _stop(self) -> None:
        self._is_open = False
        try:
            if self._task:
                self._task.cancel()
                await asyncio.wait([self._task])
        finally:
            self._error = self._error or _closed()

    def _rows(self) -> dict[Hashable, Row]:
        if self._error:
            raise self._error.with_traceback(None)
        return self._visible.copy.rows

    async def _run(self, opened: asyncio.Event) -> None:
        runner = Process()
        options = replace(self._options, consumer=_unique_name(self._options.consumer))
        try:
            while runner.is_current:
                try:
                    await self._follow(options, opened)
                except Error as error:
                    if _is_final(error):
                        raise
                    self._position = None
                    _LOG.warning("%s: %s; loading the table again", self.name, error)
                    await asyncio.sleep(min(_RELOAD_SECONDS, self._options.max_backoff))
        except Exception as error:
            # A child can keep running its parent's event loop, but has its own task for the table.
            if runner.is_current:
                self._error = _readable(error)
                self._is_open = False
                _LOG.error("live table %s stopped: %s", self.name, self._error)
        finally:
            opened.set()

    async def _follow(self, options: Options, opened: asyncio.Event) -> None:
        consumer = AsyncConsumer(replace(options, begin=self._position or options.begin), MemoryStore())
        if self._position:
            consumer.status.heartbeat = self.status.heartbeat
        else:
            self._receiving = Replica(self._selection, self._receiving.name)
        self.status = consumer.status

        async with aclosing(aiter(consumer)) as batches:
            async for batch in batches:
                with NO_FORK, self._lock:
                    self._apply(batch, opened)
                if self._on_change and self._is_callback_due and self._visible is self._receiving:
                    self._on_change(self)
                self._is_callback_due = False
                await consumer.commit(batch)

    def _apply(self, batch: Batch, opened: asyncio.Event) -> None:
        replica = self._receiving
        self._position = None
        try:
            self._is_callback_due |= replica.apply(batch, self.status.metadata)
        except Exception as error:
            # Closing the connection takes time, in which readers must not see the failed batch.
            if _is_final(error):
                self._error = _readable(error)
            raise
        self._position = batch.checkpoint.pos

        if replica.is_complete and self._visible is not replica:
            self._visible, self._error, self._is_callback_due = replica, None, True
            opened.set()


def _unique_name(consumer: str) -> str:
    """The server allows one connection for each name, but every worker of an application has its own rows."""
    suffix = f".{os.getpid()}.{secrets.token_hex(4)}"
    return consumer[: _MAX_CONSUMER_LENGTH - len(suffix)] + suffix


def _is_final(error: Exception) -> bool:
    return not (isinstance(error, Error) and error.code in _RELOAD_CODES)


def _closed() -> Error:
    return Error("table_closed", "the live table is not open; read it inside a with or async with block")


def _readable(cause: Exception) -> Error:
    """Wraps a callback's exception, because `get` and `in` would take a KeyError for a missing row."""
    if isinstance(cause, Error):
        return cause
    error = Error("table_closed", f"the live table stopped after {cause!r}")
    error.__cause__ = cause
    return error
