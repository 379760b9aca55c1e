"""The interface of checkpoint stores. The Rust and TypeScript clients use the same files and tables."""

from dataclasses import dataclass
from typing import NamedTuple, Protocol
from urllib.parse import quote


class Scope(NamedTuple):
    """Identifies a checkpoint. Its `str` is safe to use as a file name."""

    stream: str
    consumer: str

    def __str__(self) -> str:
        return f"{quote(self.consumer, safe='')}@{quote(self.stream, safe='')}"


@dataclass(frozen=True)
class Checkpoint:
    """A move from the stored position to the next one. Only one writer can make it."""

    scope: Scope
    previous: str
    pos: str


class Store(Protocol):
    """Stores one position for each scope."""

    def enrol(self, scope: Scope) -> None:
        """Prepares storage for a checkpoint, and keeps an existing one."""

    def load(self, scope: Scope) -> str:
        """Returns the last saved position, or an empty string if there is none."""

    def save(self, checkpoint: Checkpoint) -> None:
        """Replaces `previous` with `pos` atomically and durably. Raises `CheckpointTaken` if another is stored."""


class AsyncStore(Protocol):
    """A `Store` whose methods are coroutines, for `AsyncConsumer`."""

    async def enrol(self, scope: Scope) -> None:
        """Prepares storage for a checkpoint, and keeps an existing one."""

    async def load(self, scope: Scope) -> str:
        """Returns the last saved position, or an empty string if there is none."""

    async def save(self, checkpoint: Checkpoint) -> None:
        """Replaces `previous` with `pos` atomically and durably. Raises `CheckpointTaken` if another is stored."""
