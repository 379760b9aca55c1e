"""The decisions of a consumer, without I/O. The blocking and the asyncio consumer share them."""

import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ._assembler import Run
from ._backoff import STABLE, Backoff
from .batch import Batch
from .errors import CheckpointTaken, Error, lost
from .options import Options
from .status import Status
from .store import Checkpoint, Scope

_LOG = logging.getLogger("highwater_client")
# Stored from a start at `now` until the first commit, so that no process starts at a later `now` and skips changes.
NOW = "now"


class Progress:
    """Tracks the stored position, the delivered position and consecutive failures."""

    def __init__(self, options: Options, status: Status, stored: str) -> None:
        self._options, self._status = options, status
        self._scope = Scope(options.stream, options.consumer)
        self._backoff = Backoff()
        self._stored = self._delivered = stored

    def begin(self) -> str:
        """Returns the start of the next connection: the stored position, never the last received one."""
        begin = self._status.committed or self._options.begin
        if begin == self._stored == NOW:
            what = "the consumer started at now and stopped before its first commit; set begin to an earlier time"
            raise Error("position_unknown", what)
        return begin

    def confirm(self, stored: str) -> None:
        """Checks the store's position, because only the store knows whether the application committed."""
        if stored == self._delivered:
            self._stored = stored
            self._status.committed = None if stored in ("", NOW) else stored
        elif stored == self._stored:
            self._delivered = stored
            raise lost("the last batch was not committed, so it will be read again")
        else:
            raise CheckpointTaken(self._scope)

    def checkpoint(self, pos: str) -> Checkpoint:
        """Returns the move to `pos`, which the next `confirm` expects to be stored."""
        self._delivered = pos
        return Checkpoint(self._scope, self._stored, pos)

    def deliver(self, run: Run) -> Batch:
        """Counts a run and returns it as a batch."""
        for gap in run.gaps:
            _LOG.warning("%s: %s", self._scope, gap.what)
        self._status.changes += len(run.changes)
        self._status.gaps += len(run.gaps)
        self._status.received = run.pos
        return Batch(run.changes, run.gaps, run.caught_up, self.checkpoint(run.pos))

    @contextmanager
    def connection(self) -> Iterator[None]:
        """Reports the consumer as connected during the block."""
        self._status.connected, since = True, time.monotonic()
        try:
            yield
        finally:
            self._status.connected = False
            if time.monotonic() - since >= STABLE:
                self._backoff = Backoff()

    def retry_delay(self, error: Error) -> float:
        """Returns the seconds to wait before the next attempt, or raises the error if it is final."""
        self._status.last_error = error.code
        wait = self._backoff.after(error, self._options.max_backoff)
        if wait is None:
            raise error
        self._status.retries += 1
        _LOG.warning("%s: %s; retrying in %.1f s", self._scope, error, wait)
        return wait
