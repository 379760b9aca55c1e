"""The unit of delivery to the application."""

from dataclasses import dataclass, field

from .change import Change
from .store import Checkpoint


@dataclass(frozen=True)
class Gap:
    """Changes that will not be delivered.

    `code` is `records_purged`, `transaction_incomplete`, or the error code of a row that the source skipped.
    """

    code: str
    what: str
    table: str | None = field(default=None, compare=False)
    """The qualified table name, if the source skipped changes of one table."""


@dataclass(frozen=True)
class Batch:
    """Changes, and the checkpoint after them.

    A batch without changes carries a heartbeat's position. Commit it too, so that the checkpoint of a consumer whose
    changes are all filtered out stays within retention.
    """

    changes: list[Change]
    """The changes, in stream order."""
    gaps: list[Gap]
    """Gaps before or between the changes. Empty unless `accept_gaps` is set."""
    caught_up: bool
    """Whether the server reported that it had nothing more to send."""
    checkpoint: Checkpoint
    """Save it together with the effect of the changes, or after the effect."""
