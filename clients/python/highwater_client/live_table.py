"""A map that stays equal to a source table."""

import asyncio
import logging
from collections.abc import Callable, Hashable, ItemsView, Iterator, Mapping, ValuesView
from contextlib import ExitStack, aclosing
from dataclasses import replace
from threading import Lock, Thread
from typing import Self

from ._replica import RELOAD, Replica, Selection
from ._table_copy import Row, RowFilter, find_row
from .async_consumer import AsyncConsumer
from .errors import Error
from .memory import MemoryStore
from .options import Options
from .status import Status

_LOG = logging.getLogger("highwater_client")
_RELOAD_CODES = (RELOAD, "position_gone", "records_purged", "history_changed", "contract_changed")
_RELOAD_SECONDS = 1


class LiveTable(Mapping[Hashable, Row]):
    """The rows of one table by key: the key column's value, or a tuple of the key columns' values in table order.

    `with` or `async with` waits for the current rows, for at most `timeout` seconds. A thread or task then applies
    changes until the block ends. After a final error, every read raises that error.

    Only the rows that pass `where` are kept. `on_change` is called in that thread or task when the table is loaded,
    and after each batch that concerns it.
    """

    def __init__(
        self,
        options: Options,
        table: str,
        *,
        where: RowFilter | None = None,
        on_change: Callable[["LiveTable"], object] | None = None,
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

    @property
    def name(self) -> str:
        """The table's current qualified name."""
        return self._visible.name

    @property
    def is_live(self) -> bool:
        """Whether the rows are complete and follow the source. Otherwise reads return the last known rows."""
        with self._lock:
            return self._error is None and self.status.connected and self._receiving.is_live(self.status.heartbeat)

    def __getitem__(self, key: Hashable) -> Row:
        with self._lock:
            return find_row(self._rows(), key)

    def __len__(self) -> int:
        with self._lock:
            return len(self._rows())

    def __iter__(self) -> Iterator[Hashable]:
        return iter(self.copy())

    def items(self) -> ItemsView[Hashable, Row]:
        return self.copy().items()

    def values(self) -> ValuesView[Row]:
        return self.copy().values()

    def copy(self) -> dict[Hashable, Row]:
        """Returns the rows as they are between two batches. Later changes do not affect the result."""
        with self._lock:
            return dict(self._rows())

    async def __aenter__(self) -> Self:
        opened = asyncio.Event()
        self._task = asyncio.create_task(self._run(opened))
        try:
            await asyncio.wait_for(opened.wait(), self._timeout)
        except BaseException:
            await self.__aexit__()
            raise
        if self._error:
            raise self._error
        return self

    async def __aexit__(self, *_: object) -> None:
        self._task.cancel()
        await asyncio.wait([self._task])
        self._error = self._error or _closed()

    def __enter__(self) -> Self:
        loop = asyncio.new_event_loop()
        thread = Thread(target=loop.run_forever, name="highwater-live-table", daemon=True)
        thread.start()
        with ExitStack() as cleanup:
            cleanup.callback(loop.close)
            cleanup.callback(thread.join)
            cleanup.callback(loop.call_soon_threadsafe, loop.stop)
            opening = asyncio.run_coroutine_threadsafe(self.__aenter__(), loop)
            cleanup.callback(lambda: asyncio.run_coroutine_threadsafe(self.__aexit__(), loop).result())
            opening.result()
            self._cleanup = cleanup.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def _rows(self) -> dict[Hashable, Row]:
        if self._error:
            raise self._error.with_traceback(None)
        return self._visible.copy.rows

    async def _run(self, opened: asyncio.Event) -> None:
        try:
            while True:
                try:
                    await self._follow(opened)
                except Error as error:
                    if _is_final(error):
                        raise
                    _LOG.warning("%s: %s; loading the table again", self.name, error)
                    await asyncio.sleep(min(_RELOAD_SECONDS, self._options.max_backoff))
        except Exception as error:
            self._error = _readable(error)
            _LOG.error("live table %s stopped: %s", self.name, self._error)
        finally:
            opened.set()

    async def _follow(self, opened: asyncio.Event) -> None:
        replica = self._receiving = Replica(self._selection, self._receiving.name)
        consumer = AsyncConsumer(self._options, MemoryStore())
        self.status = consumer.status
        async with aclosing(aiter(consumer)) as batches:
            async for batch in batches:
                with self._lock:
                    try:
                        has_changed = replica.apply(batch, consumer.status.metadata)
                    except Exception as error:
                        # Closing the connection takes time, in which readers must not see the failed batch.
                        if _is_final(error):
                            self._error = _readable(error)
                        raise
                    if replica.is_complete and self._visible is not replica:
                        self._visible, self._error, has_changed = replica, None, True
                        opened.set()
                if self._on_change and has_changed and self._visible is replica:
                    self._on_change(self)
                await consumer.commit(batch)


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
