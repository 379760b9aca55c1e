"""A consumer's state and counters."""

from dataclasses import dataclass

from .exact_json import Record


@dataclass
class Status:
    """State and counters, for an application's metrics. Another thread may read them."""

    connected: bool = False
    retries: int = 0
    """The number of failures that were retried."""
    last_error: str | None = None
    """The code of the last failure."""
    bytes: int = 0
    """Bytes of JSON received."""
    changes: int = 0
    """The number of changes delivered, including repeats."""
    gaps: int = 0
    """The number of gaps delivered."""
    received: str | None = None
    """The position after the last delivered batch."""
    committed: str | None = None
    """The position last read from the store."""
    contract: str | None = None
    """The hash of the stream's rules and encoding. The server rejects a position from a different contract."""
    heartbeat: Record | None = None
    """The last heartbeat record, which includes `lag`."""
    metadata: Record | None = None
    """The last `STREAM_METADATA` record."""
    history_incomplete: bool = False
    """Whether this consumer started at `earliest` after retention had deleted records."""
