"""Lists the cells of the matrix, and selects some of them."""

import itertools
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from testing.e2e.matrix.destinations import DESTINATIONS
from testing.e2e.matrix.events import EVENTS, FIRST_COPY
from testing.e2e.matrix.rules import RULES
from testing.e2e.matrix.sources import SOURCES

# Every destination decodes all rows of the trail, and runs while the others start. The cost of a pipeline therefore
# grows with the square of its destinations.
MAX_DESTINATIONS = 16


class Cell(NamedTuple):
    source: str
    destination: str
    rule: str
    event: str

    def __str__(self) -> str:
        return " ".join(self)


class Selected(NamedTuple):
    """One pipeline of a fixed selection: the rule of each destination, and the events after the first copy."""

    source: str
    rules: Mapping[str, str]
    events: Sequence[str]


# Each source, destination, rule and event occurs at least once, apart from MySQL and OpenSearch.
# An event goes where it does the most: a new type to a database copy, and a hidden column to a rule that hides it.
SELECTION = (
    Selected(
        "postgres",
        {"postgres": "closed", "iceberg": "closed", "redis": "closed", "webhook-events": "closed"},
        (
            "add-column",
            "rejected-schema-change",
            "retype-partitioning-column",
            "rename-hidden-column",
            "reused-column-name",
            "typed-columns",
            "add-table",
            "unchanged-long-value",
            "gap",
            "lost-data-folder",
            "rename-table",
        ),
    ),
    Selected(
        "mariadb",
        {"mariadb": "exclusion", "kafka": "exclusion", "webhook-events": "where", "redis-invalidate": "where"},
        (
            "add-generated-column",
            "widen-column",
            "retype-column",
            "typed-columns",
            "truncate",
            "rebuild-table",
            "cancelled-snapshot",
            "cascade",
        ),
    ),
    Selected("sqlserver", {"kafka-events": "mask", "meilisearch": "mask"}, ("drop-hidden-column", "outage")),
    Selected("oracle", {"kafka-row": "columns", "kafka-simple": "columns", "documents": "columns"}, ("rename-column",)),
    Selected("servicenow", {"webhook-copy": "none", "stream": "none"}, ("late-destination", "drop-column")),
)
# CI takes the paths on which a hidden value is most likely to leak: a rename, and a table's first copy.
CI_PIPELINES = (
    Selected("postgres", {"postgres": "closed", "iceberg": "closed", "redis": "closed"}, ("rename-hidden-column",)),
    Selected("mariadb", {"mariadb": "exclusion", "kafka": "exclusion", "webhook-events": "where"}, ()),
)


def all_cells() -> list[Cell]:
    """Returns the combinations whose events can be staged, in the order in which they run."""
    return [
        Cell(source.name, destination.name, rule.name, event.name)
        for source, event, destination, rule in itertools.product(SOURCES, EVENTS, DESTINATIONS, RULES)
        if event.name not in source.lacks and (not event.destinations or destination.name in event.destinations)
    ]


def cells_of(pipelines: Sequence[Selected]) -> list[Cell]:
    """Returns the cells of a fixed selection."""
    chosen = {
        Cell(pipeline.source, destination, rule, event)
        for pipeline in pipelines
        for destination, rule in pipeline.rules.items()
        for event in (FIRST_COPY.name, *pipeline.events)
    }
    return [cell for cell in all_cells() if cell in chosen]


def rotating_cells(seed: int, count: int) -> list[Cell]:
    """Returns all cells of `count` rules for each source. The next seed continues with the next rules."""
    chosen = {
        (source.name, RULES[(place + seed * count + step) % len(RULES)].name)
        for place, source in enumerate(SOURCES)
        for step in range(count)
    }
    return [cell for cell in all_cells() if (cell.source, cell.rule) in chosen]


def by_pipeline(cells: Sequence[Cell]) -> list[list[Cell]]:
    """Gives each source one pipeline, or one for each rule if it would have too many destinations."""
    groups = []
    for source in dict.fromkeys(cell.source for cell in cells):
        own = [cell for cell in cells if cell.source == source]
        if len({(cell.destination, cell.rule) for cell in own}) <= MAX_DESTINATIONS:
            groups.append(own)
        else:
            rules = dict.fromkeys(cell.rule for cell in own)
            groups += [[cell for cell in own if cell.rule == rule] for rule in rules]
    return groups
