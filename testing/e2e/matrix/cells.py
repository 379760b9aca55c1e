"""Lists the cells of the matrix, and selects some of them."""

import itertools
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from testing.e2e.matrix.destinations import DESTINATIONS
from testing.e2e.matrix.events import EVENTS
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


def all_cells() -> list[Cell]:
    """Returns the combinations whose events can be staged, in the order in which they run."""
    return [
        Cell(source.name, destination.name, rule.name, event.name)
        for source, event, destination, rule in itertools.product(SOURCES, EVENTS, DESTINATIONS, RULES)
        if event.name not in source.lacks and (not event.destinations or destination.name in event.destinations)
    ]


def ci_cells() -> list[Cell]:
    """Returns the pairwise selection, and the `ci_routes` in the events through which their sources pass anyway."""
    sources = {source.name for source in SOURCES if source.is_in_ci}
    paired = {it.name for it in DESTINATIONS if it.ci_routes is None}
    chosen = set(pairwise([cell for cell in all_cells() if cell.source in sources and cell.destination in paired]))

    passages = {(cell.source, cell.event) for cell in chosen}
    routes = {(source, it.name, rule) for it in DESTINATIONS for source, rule in it.ci_routes or ()}
    chosen |= {cell for cell in all_cells() if cell[:3] in routes and (cell.source, cell.event) in passages}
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


def pairs(cells: Iterable[Cell]) -> set[tuple[str, ...]]:
    """Returns each destination with its rules and events, and each source with its rules."""
    return {
        pair
        for cell in cells
        for pair in (
            ("destination and rule", cell.destination, cell.rule),
            ("destination and event", cell.destination, cell.event),
            ("source and rule", cell.source, cell.rule),
        )
    }


def pairwise(cells: Sequence[Cell]) -> list[Cell]:
    """Returns a fixed selection that has all `pairs` of the cells.

    The cost of a run depends on the number of times that a source passes through an event, and on the destinations
    that it has meanwhile. So each event is given to one source, and the sources share the destinations' rules.
    """
    sources, destinations, rules, events = (list(dict.fromkeys(names)) for names in zip(*cells, strict=True))
    routes = {
        (sources[(row + place) % len(sources)], destination, rule)
        for (row, destination), (place, rule) in itertools.product(enumerate(destinations), enumerate(rules))
    }
    hardest = {event.name: event.hardest_source for event in EVENTS}
    chosen = set()
    for number, event in enumerate(events):
        able = list(dict.fromkeys(cell.source for cell in cells if cell.event == event))
        if hardest[event] in able:
            able = [hardest[event]]
        runners = sources if number == 0 else [able[number % len(able)]]
        chosen |= {cell for cell in cells if cell.event == event and cell.source in runners and cell[:3] in routes}

    # With more sources than rules, a source lacks some destinations.
    covered = pairs(chosen)
    for cell in cells:
        if not pairs([cell]) <= covered:
            chosen.add(cell)
            covered |= pairs([cell])
    return [cell for cell in cells if cell in chosen]
