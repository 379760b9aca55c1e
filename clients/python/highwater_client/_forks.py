"""Keeps a forked child away from its parent's connections and checkpoints.

A child has copies of all objects, but none of the other threads, and it shares its parent's sockets and file locks.
Objects also compare process ids when they are used, because a program in C can fork without Python's hooks.
"""

import os
import tempfile
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import RLock

from .errors import CheckpointTaken, Error
from .status import Status
from .store import Scope

NO_FORK = RLock()
"""Held during a short change that a child must inherit whole or not at all. A fork waits for it."""

_HOOKS: dict[int, weakref.WeakMethod[Callable[[], None]]] = {}
_CLAIMS: set[weakref.ref[Claim]] = set()
# The parent's objects. Collecting one would run its cleanup, which can act on what the parent still uses.
_INHERITED: list[object] = []


class Process:
    """The process in which this object was created."""

    def __init__(self) -> None:
        self._id = os.getpid()

    @property
    def is_current(self) -> bool:
        """False in a forked child."""
        return self._id == os.getpid()

    def require_for_transaction(self) -> None:
        """Keeps a child from ending a transaction that this process has begun."""
        if not self.is_current:
            raise Error("store_failed", "the transaction belongs to the parent process; fork outside of it")


class PerProcess[T]:
    """A value that each process creates for itself."""

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values = {os.getpid(): create()}

    def get(self) -> T:
        """Returns this process's value."""
        process = os.getpid()
        if process not in self._values:
            self._values.setdefault(process, self._create())
        return self._values[process]


class OwnSocket:
    """Takes a socket away from children, for as long as this object lives. `descriptor` is -1 once it is closed."""

    def __init__(self, descriptor: Callable[[], int]) -> None:
        self.process = Process()
        self._descriptor = descriptor
        after_fork(self._detach)

    def _detach(self) -> None:
        # The number stays in use, because its owner may still write to it or close it.
        if (descriptor := self._descriptor()) >= 0:
            with open(os.devnull, "rb") as nothing:
                os.dup2(nothing.fileno(), descriptor, inheritable=False)


class Claim:
    """Lets only one of the processes that have inherited a consumer read with it.

    It is a POSIX lock on an unnamed file. A child inherits the file but not the lock, which ends with its process.
    """

    def __init__(self, scope: Scope, status: Status) -> None:
        self.scope = scope
        self._status = status
        self._holder: Process | None = None
        self._file = _unnamed_file()
        weakref.finalize(self, os.close, self._file).atexit = False
        _CLAIMS.add(weakref.ref(self, _CLAIMS.discard))
        after_fork(self._disconnect)

    @contextmanager
    def held(self) -> Iterator[Callable[[], None]]:
        """Holds the claim during the block. Yields a check that fails in a child which has inherited the block."""
        if not self._lock(os.F_TLOCK):
            raise CheckpointTaken(self.scope)
        holder = self._holder = Process()

        def require_holder() -> None:
            if not holder.is_current:
                raise CheckpointTaken(self.scope)

        try:
            yield require_holder
        finally:
            if self._holder is holder:
                self._lock(os.F_ULOCK)

    def is_held_elsewhere(self) -> bool:
        """Whether another process is reading with this consumer."""
        return not self._lock(os.F_TEST)

    def require_free(self) -> None:
        """Raises `CheckpointTaken` if another process is reading with this consumer."""
        if self.is_held_elsewhere():
            raise CheckpointTaken(self.scope)

    def _lock(self, command: int) -> bool:
        try:
            os.lockf(self._file, command, 0)
        except (BlockingIOError, PermissionError):
            return False
        return True

    def _disconnect(self) -> None:
        self._status.connected = False


def is_read_elsewhere(scope: Scope) -> bool:
    """Whether another process is reading with an inherited consumer of this checkpoint."""
    claims = (reference() for reference in _CLAIMS.copy())
    return any(claim and claim.scope == scope and claim.is_held_elsewhere() for claim in claims)


def require_own_checkpoint(creator: Process, scope: Scope) -> None:
    """Keeps an inherited store from moving the checkpoint of another process's consumer."""
    if not creator.is_current and is_read_elsewhere(scope):
        raise CheckpointTaken(scope)


def after_fork(method: Callable[[], None]) -> None:
    """Calls a bound method in each child, without keeping its object alive."""
    # The key is an id, because a live table is not hashable.
    reference = weakref.WeakMethod(method, lambda dead: _HOOKS.pop(id(dead), None))
    _HOOKS[id(reference)] = reference


def keep_inherited(*objects: object) -> None:
    """Prevents the collection of the parent's objects."""
    _INHERITED.extend(objects)


def _unnamed_file() -> int:
    # A container may have no writable folder.
    if hasattr(os, "memfd_create"):
        return os.memfd_create("highwater-consumer")
    with tempfile.TemporaryFile() as file:
        return os.dup(file.fileno())


def _enter_child() -> None:
    NO_FORK.release()
    for reference in _HOOKS.copy().values():
        if method := reference():
            method()


os.register_at_fork(before=NO_FORK.acquire, after_in_parent=NO_FORK.release, after_in_child=_enter_child)
