"""Stores checkpoints in files."""

import fcntl
import os
from pathlib import Path
from typing import TextIO

from ._forks import Process, after_fork, is_read_elsewhere, require_own_checkpoint
from .errors import CheckpointTaken, Error
from .store import Checkpoint, Scope, Store


class FileStore(Store):
    """Keeps each checkpoint in the file `CONSUMER@STREAM.pos` of a folder, and locks it until the store is closed."""

    def __init__(self, folder: str | Path) -> None:
        self._folder = Path(folder)
        self._locks: dict[Scope, TextIO] = {}
        self._creator = Process()
        after_fork(self._leave_busy_locks)

    def enrol(self, scope: Scope) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        lock = (self._folder / f"{scope}.lock").open("w")
        if not _take(lock):
            lock.close()
            raise CheckpointTaken(scope)
        self._locks[scope] = lock

    def load(self, scope: Scope) -> str:
        try:
            pos = (self._folder / f"{scope}.pos").read_text("utf-8").strip()
        except FileNotFoundError:
            return ""
        if not pos:  # no save leaves an empty file, and treating one as a first run could skip changes
            raise Error("store_failed", f"{scope}.pos is empty")
        return pos

    def save(self, checkpoint: Checkpoint) -> None:
        if not self._creator.is_current:
            self._lock_in_child(checkpoint.scope)
        if self.load(checkpoint.scope) != checkpoint.previous:
            raise CheckpointTaken(checkpoint.scope)
        # A crash leaves the old position or the new one.
        fresh = self._folder / f"{checkpoint.scope}.new"
        fresh.write_text(checkpoint.pos + "\n", "utf-8")
        _sync(fresh)
        fresh.replace(fresh.with_suffix(".pos"))
        _sync(self._folder)

    def close(self) -> None:
        """Releases the locks."""
        while self._locks:
            with self._locks.popitem()[1] as lock:
                # Closing alone would leave the lock with the children, and a child must not unlock its parent's.
                if self._creator.is_current:
                    fcntl.flock(lock, fcntl.LOCK_UN)

    def _lock_in_child(self, scope: Scope) -> None:
        require_own_checkpoint(self._creator, scope)
        if scope not in self._locks:
            self.enrol(scope)
        elif not _take(self._locks[scope]):
            raise CheckpointTaken(scope)

    def _leave_busy_locks(self) -> None:
        """A child that outlives a running consumer would keep that consumer's successor out."""
        for scope in list(filter(is_read_elsewhere, self._locks)):
            self._locks.pop(scope).close()


def _take(lock: TextIO) -> bool:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
