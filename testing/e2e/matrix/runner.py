"""Runs cells: each pipeline passes through the events, and is replaced in part or whole if it fails."""

import json
import re
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from pathlib import Path

from testing.e2e.matrix.cells import Cell, by_pipeline
from testing.e2e.matrix.clock import TIMEOUT
from testing.e2e.matrix.compare import Check, Fault
from testing.e2e.matrix.destinations import DESTINATIONS
from testing.e2e.matrix.events import EVENTS, FIRST_COPY, Event
from testing.e2e.matrix.judge import Faults, Judge
from testing.e2e.matrix.pipeline import CommandFailed, Pipeline, Slot
from testing.e2e.matrix.rules import RULES
from testing.e2e.matrix.sources import SOURCES, Source
from testing.e2e.matrix.target import PIPELINE
from testing.support import search
from testing.support.paths import REPOSITORY

RESULTS = Path(REPOSITORY, "target/matrix.jsonl")
# The errors that end an event early: of a command, of a server or its client, and of a wait.
INTERRUPTIONS = (CommandFailed, RuntimeError, OSError, subprocess.TimeoutExpired)


class Outcome(StrEnum):
    PASSED = "passed"
    REFUSED = "refused"
    FAILED = "failed"


@dataclass(frozen=True)
class Result:
    cell: Cell
    outcome: Outcome
    faults: tuple[Fault, ...] = ()

    def __str__(self) -> str:
        return "\n    ".join([f"{self.outcome} {self.cell}", *map(str, self.faults)])

    def as_json(self) -> str:
        return json.dumps(self.cell._asdict() | {"outcome": self.outcome, "faults": list(map(str, self.faults))})


def run(cells: Sequence[Cell], timeout: float = TIMEOUT, file: Path = RESULTS, jobs: int = 1) -> list[Result]:
    """Returns a result for each cell, and one for each other cell that fails beside them.

    Each result is also written to `file` as soon as it is known. `jobs` pipelines run at once.
    """
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("")
    groups = by_pipeline(with_installed_servers(cells))
    run_group = partial(run_pipeline, timeout=timeout, file=file)
    if jobs == 1:
        return [result for group in groups for result in run_group(group)]
    with ProcessPoolExecutor(jobs) as pool:
        return [result for results in pool.map(run_group, groups) for result in results]


def with_installed_servers(cells: Sequence[Cell]) -> Sequence[Cell]:
    """Leaves out the destinations whose server cannot be installed, and names them."""
    for destination in DESTINATIONS:
        others = [cell for cell in cells if cell.destination != destination.name]
        if len(others) < len(cells) and destination.engine and not search.install(destination.engine):
            print(f"left out {destination.title}: it is not installed, and needs micromamba", file=sys.stderr)
            cells = others
    return cells


def run_pipeline(cells: Sequence[Cell], timeout: float, file: Path) -> list[Result]:
    source = next(it for it in SOURCES if it.name == cells[0].source)
    results = []
    for result in PipelineRun(source, cells, timeout).results():
        results.append(result)
        with file.open("a") as lines:
            lines.write(result.as_json() + "\n")
    return results


def kinds(faults: Sequence[Fault]) -> set[str]:
    """Returns the faults without their numbers and examples."""
    return {re.sub(r"\d+|such as.*", "", str(fault)) for fault in faults}


class PipelineRun:
    def __init__(self, source: Source, cells: Sequence[Cell], timeout: float) -> None:
        self.source = source
        self.cells = cells
        self.timeout = timeout
        self.slots = list(dict.fromkeys((cell.destination, cell.rule) for cell in cells))
        self.title = f"{source.name} {','.join(dict.fromkeys(cell.rule for cell in cells))}"
        self.events = [event for event in EVENTS if any(cell.event == event.name for cell in cells)]
        self.stack = ExitStack()
        self.pipeline: Pipeline | None = None
        self.refused: set[Slot] = set()
        # The slots that the plan has refused without a reason that the source declares.
        self.rejected: Faults = {}
        # The kinds of fault that even a new destination has. Replacing it for these would only take time.
        self.lasting: dict[Slot, set[str]] = defaultdict(set)

    def results(self) -> Iterator[Result]:
        with self.stack:
            for event in self.events:
                judge = self.pass_through(event)
                faults = (judge.faults if judge else {}) | self.rejected
                for slot in self.slots:
                    cell = Cell(self.source.name, *slot, event.name)
                    if slot in faults:
                        yield Result(cell, Outcome.FAILED, tuple(faults[slot]))
                    elif cell in self.cells:
                        yield Result(cell, Outcome.REFUSED if slot in self.refused else Outcome.PASSED)

                if judge and self.pipeline and event is not self.events[-1]:
                    self.prepare_next_event(self.pipeline, judge)

    def pass_through(self, event: Event) -> Judge | None:
        """Returns the event's judge, or None if the plan has refused every destination."""
        began = time.monotonic()
        is_new = self.pipeline is None
        pipeline = self.pipeline = self.pipeline or self.new_pipeline()
        if not pipeline.targets:
            return None

        loses_changes = event.loses_changes or event.name in self.source.loses_changes_in
        causes = event.causes + self.source.causes
        if event.name in self.source.loses_changes_in:
            causes += self.source.causes_after_ddl
        judge = Judge(pipeline, causes, loses_changes, self.timeout)
        try:
            if is_new and event is not FIRST_COPY:
                self.fill(pipeline)
            with pipeline.writes():
                event.run(pipeline, judge)
            judge.conclude()
        except INTERRUPTIONS as error:
            check = Check.PLAN if isinstance(error, CommandFailed) else Check.STAGING
            judge.fail(pipeline.targets, [Fault(check, str(error).strip()[-1500:])])
            self.discard_pipeline()

        place = f"{self.title} {self.events.index(event) + 1}/{len(self.events)}"
        progress = f"{place} {event.name}: {time.monotonic() - began:.0f} s, {len(judge.faults)} failed"
        print(progress, *judge.commands, sep="\n    ran ", file=sys.stderr)
        return judge

    def new_pipeline(self) -> Pipeline:
        """Starts the servers, and leaves out the destinations that the plan refuses."""
        slots = set(self.slots) - self.refused - self.rejected.keys()
        routes = [(it, rule) for it in DESTINATIONS for rule in RULES if (it.name, rule.name) in slots]
        pipeline = Pipeline(self.stack, self.source, routes)
        self.leave_out_refused(pipeline, [slot for slot in pipeline.targets if slot[0] in self.source.refusals])
        if pipeline.targets and pipeline.refusal(pipeline.targets.values()):
            self.leave_out_refused(pipeline, list(pipeline.targets))
        return pipeline

    def leave_out_refused(self, pipeline: Pipeline, slots: Sequence[Slot]) -> None:
        """Plans each of these destinations by itself."""
        for slot in slots:
            if refusal := pipeline.refusal([pipeline.targets[slot]]):
                del pipeline.targets[slot]
                if (reason := self.source.refusals.get(slot[0])) and reason in refusal:
                    self.refused.add(slot)
                else:
                    self.rejected[slot] = [Fault(Check.PLAN, refusal.strip()[-1500:])]

    def fill(self, pipeline: Pipeline) -> None:
        """Fills the new destinations. A fault that lasts is reported by the next event."""
        judge = Judge(pipeline, self.source.causes, False, self.timeout)
        pipeline.apply()
        pipeline.write_all_tables()
        judge.conclude()
        for slot, faults in judge.faults.items():
            self.lasting[slot] |= kinds(faults)

    def prepare_next_event(self, pipeline: Pipeline, judge: Judge) -> None:
        """Replaces the failed destinations, or the whole pipeline if the fault is not theirs alone."""
        for target in pipeline.targets.values():
            target.end_event()
        if not judge.faults:
            return

        try:
            if judge.has_server_leaked or any(it.part in ("", PIPELINE) for it in judge.concerns()):
                self.discard_pipeline()
            elif slots := [slot for slot, faults in judge.faults.items() if not kinds(faults) <= self.lasting[slot]]:
                pipeline.replace(slots)
                pipeline.refusal(pipeline.targets.values())
                self.fill(pipeline)
        except INTERRUPTIONS as error:
            print(f"the failed destinations cannot be replaced: {error}", file=sys.stderr)
            self.discard_pipeline()

    def discard_pipeline(self) -> None:
        self.stack.close()
        self.pipeline = None
