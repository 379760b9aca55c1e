"""Stores checkpoints in memory."""

from threading import Lock

from ._forks import PerProcess
from .errors import CheckpointTaken
from .store import Checkpoint, Scope, Store


class MemoryStore(Store):
    """Keeps checkpoints until the process ends. Use it if the effects are in memory too."""

    def __init__(self) -> None:
        self._positions: dict[Scope, str] = {}
        self._lock = PerProcess(Lock)

    def enrol(self, scope: Scope) -> None:
        pass

    def load(self, scope: Scope) -> str:
        return self._positions.get(scope, "")

    def save(self, checkpoint: Checkpoint) -> None:
        with self._lock.get():
            if self.load(checkpoint.scope) != checkpoint.previous:
                raise CheckpointTaken(checkpoint.scope)
            self._positions[checkpoint.scope] = checkpoint.pos
