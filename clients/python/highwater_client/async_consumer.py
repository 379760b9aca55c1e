"""The consumer for asyncio."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from inspect import iscoroutinefunction
from typing import cast

from ._assembler import Assembler
from ._forks import Claim, PerProcess
from ._progress import NOW, Progress
from ._websocket import connected_async
from .batch import Batch
from .errors import Error
from .options import Options
from .status import Status
from .store import AsyncStore, Checkpoint, Scope, Store


class AsyncConsumer:
    """A `Consumer` for `async for`. A blocking store is called in a thread, so it does not block the event loop."""

    def __init__(self, options: Options, store: Store | AsyncStore) -> None:
        self.status = Status()
        self._options = options
        self._store = cast(AsyncStore, store) if iscoroutinefunction(store.load) else _ThreadedStore(cast(Store, store))
        self._scope = Scope(options.stream, options.consumer)
        self._claim = Claim(self._scope, self.status)
        self._progress: Progress | None = None

    async def __aiter__(self) -> AsyncGenerator[Batch]:
        """Yields the batches after the stored checkpoint, and reconnects as needed. It raises only final errors.

        Cancellation closes the connection and loses nothing: the next iteration starts at the checkpoint.
        """
        with self._claim.held() as require_holder:
            if self._progress is None:
                await self._store.enrol(self._scope)
                self._progress = Progress(self._options, self.status, await self._store.load(self._scope))
            while True:
                try:
                    async with aclosing(self._follow(self._progress, require_holder)) as batches:
                        async for batch in batches:
                            yield batch
                except Error as error:
                    await asyncio.sleep(self._progress.retry_delay(error))

    async def commit(self, batch: Batch) -> None:
        """Saves the checkpoint of a batch. Call it after the batch's effect is durable."""
        self._claim.require_free()
        await self._store.save(batch.checkpoint)

    async def _follow(self, progress: Progress, require_holder: Callable[[], None]) -> AsyncGenerator[Batch]:
        # A child that keeps running its parent's event loop can resume after any await.
        require_holder()
        progress.confirm(await self._store.load(self._scope))
        begin = progress.begin()
        async with connected_async(self._options, begin) as receive:
            with progress.connection():
                if begin == NOW:
                    await self._store.save(progress.checkpoint(NOW))
                    progress.confirm(await self._store.load(self._scope))
                assembler = Assembler(self._options, self.status)
                while True:
                    for run in assembler.runs([await receive()]):
                        require_holder()
                        yield progress.deliver(run)
                        require_holder()
                        progress.confirm(await self._store.load(self._scope))


class _ThreadedStore(AsyncStore):
    """Calls a blocking store in one thread, so that a load cannot overtake a save whose caller was cancelled."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._thread = PerProcess(lambda: ThreadPoolExecutor(1, "highwater-store"))

    async def enrol(self, scope: Scope) -> None:
        await asyncio.wrap_future(self._thread.get().submit(self._store.enrol, scope))

    async def load(self, scope: Scope) -> str:
        return await asyncio.wrap_future(self._thread.get().submit(self._store.load, scope))

    async def save(self, checkpoint: Checkpoint) -> None:
        await asyncio.wrap_future(self._thread.get().submit(self._store.save, checkpoint))
