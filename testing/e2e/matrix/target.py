"""What the matrix needs from a destination."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from testing.e2e.matrix import compare
from testing.e2e.matrix.compare import Fault, Tables
from testing.e2e.matrix.databases import Database
from testing.e2e.matrix.model import Model
from testing.e2e.matrix.rules import Rule
from testing.e2e.matrix.servers import Servers
from testing.support.server import Server

PIPELINE = "shop"
# The code of a table that does not suit its rules.
STOPPED = "SHAPE_NOT_APPLICABLE"
QUICK_RETRIES = {"errors.retry.delay.max.ms": 1000}


@dataclass(frozen=True)
class Site:
    """What a target needs to know. `name` is its key in the pipeline file."""

    name: str
    rule: Rule
    model: Model
    servers: Servers
    highwater: Server
    database: Database


@dataclass(frozen=True)
class Allowance:
    """The reasons for which a destination of events may lack changes of the present event."""

    # The source has lost changes. The destination must get a gap record, or warn of the gap.
    is_log_lost: bool = False
    has_warned: bool = False
    # The pipeline has named the limit that the source does not log cascades.
    are_cascades_unlogged: bool = False


class Target(ABC):
    """One destination of a running pipeline."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.name = site.name
        self.rule = site.rule
        self.model = site.model
        self.servers = site.servers
        # The text of all that has been read since the last search for hidden values.
        self.received: list[str] = []

    @abstractmethod
    def keys(self) -> dict[str, Any]:
        """Returns the keys in the pipeline file, without those of the rule."""

    @abstractmethod
    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        """Reads the destination, and compares these tables with the model."""

    @abstractmethod
    def set_available(self, is_available: bool) -> None:
        """Begins or ends an outage. Targets that share a server each get the call."""

    def leaks(self) -> list[Fault]:
        received, self.received = self.received, []
        return compare.leaks("\n".join(received))

    def allow_takeover(self, refusal: str) -> bool:
        """Follows the remedy of a recovery's refusal. Returns False if the refusal is not about this target."""
        return False

    def note_start(self) -> None:  # noqa: B027
        """Is called when a file with this destination has been applied."""

    def end_event(self) -> None:  # noqa: B027
        """Is called when an event has been judged."""

    def table_faults(self, tables: Iterable[str], found: Tables, keeps_layouts: bool = False) -> list[Fault]:
        is_polled = self.site.database.is_polled
        faults = list(compare.stray_tables(self.model, self.rule, found))
        for name in tables:
            faults += compare.table_faults(self.model, self.rule, name, found, keeps_layouts, is_polled)
        return faults
