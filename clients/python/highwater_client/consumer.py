"""The consumer. Every connection starts at the stored position, never at the last received one."""

import time
from collections.abc import Callable, Generator, Iterator

from ._assembler import Assembler
from ._forks import Claim
from ._progress import NOW, Progress
from ._websocket import connected
from .batch import Batch
from .errors import Error
from .options import Options
from .status import Status
from .store import Scope, Store


class Consumer:
    """Reads one stream under one name. It is connected while it is iterated. `status` has its counters."""

    def __init__(self, options: Options, store: Store) -> None:
        self.status = Status()
        self._options, self._store = options, store
        self._scope = Scope(options.stream, options.consumer)
        self._claim = Claim(self._scope, self.status)
        store.enrol(self._scope)
        self._progress = Progress(options, self.status, store.load(self._scope))

    def __iter__(self) -> Generator[Batch, None, None]:
        """Yields the batches after the stored checkpoint, and reconnects as needed.

        It raises only errors that reconnecting cannot fix. Report them to an operator instead of retrying.
        """
        with self._claim.held() as require_holder:
            while True:
                try:
                    yield from self._follow(require_holder)
                except Error as error:
                    time.sleep(self._progress.retry_delay(error))

    def commit(self, batch: Batch) -> None:
        """Saves the checkpoint of a batch. Call it after the batch's effect is durable."""
        self._claim.require_free()
        self._store.save(batch.checkpoint)

    def _follow(self, require_holder: Callable[[], None]) -> Iterator[Batch]:
        progress = self._progress
        progress.confirm(self._store.load(self._scope))
        begin = progress.begin()
        with connected(self._options, begin) as messages, progress.connection():
            if begin == NOW:
                self._store.save(progress.checkpoint(NOW))
                progress.confirm(self._store.load(self._scope))
            for run in Assembler(self._options, self.status).runs(messages):
                yield progress.deliver(run)
                require_holder()
                progress.confirm(self._store.load(self._scope))
