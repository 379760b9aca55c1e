"""Makes the four assertions about one event: equal data, no leak, only real requests for a person, and `running`."""

import re
import shlex
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testing.e2e.kafka_sink.bus import read_topic
from testing.e2e.matrix import compare
from testing.e2e.matrix.clock import Stopwatch
from testing.e2e.matrix.compare import Check, Fault
from testing.e2e.matrix.pipeline import CommandFailed, Pipeline, Slot
from testing.e2e.matrix.rules import Rule
from testing.e2e.matrix.target import PIPELINE, Allowance, Target
from testing.support import remedy
from testing.support.iceberg_readers import ReaderError

# In seconds.
FIRST_POLL, LAST_POLL = 1.5, 6
QUICK_POLL, QUICK_POLLS = 0.4, 10
# These commands ask for consent, which a test without a terminal gives with a flag.
NEEDS_CONSENT = re.compile(r"highwater pipeline (apply|recover|repair)\b")
RECOVER, REPAIR = "highwater pipeline recover", "highwater pipeline repair"
# By default, a repair watches each copy's differences for 30 seconds. No rows are written meanwhile.
SHORT_RECHECK = ["--recheck", "2s"]
# A sentence can continue after a command, as in "highwater pipeline repair shop shows them".
PROSE_AFTER_COMMAND = re.compile(
    r"^(highwater (?:pipeline (?:recover|repair|restart|show)|connector \w+) \S+(?: --source| --destination \S+)?)"
    r"(?: [a-z]+)+$"
)
# Words of the warning with which a webhook reports a gap to the operator.
MISSED_CHANGES = "missed changes"
REPAIRED = "--repaired"
# Only a simulator's own clock causes a lag of days.
LAG = re.compile(r"\d d\b[^;]* behind|the lag is not shrinking")

Faults = dict[Slot, list[Fault]]


@dataclass(frozen=True)
class Concern:
    """A reason for which the pipeline is not `running`."""

    part: str
    condition: str
    needs_person: bool
    text: str
    advice: str
    # The command that acknowledges the warning, if it can be accepted.
    acknowledgement: str = ""

    @staticmethod
    def parse(concern: Any) -> Iterator[Concern]:
        """Yields each of a part's open warnings by itself, so that a real one does not excuse the others."""
        what = concern.get("what") or concern["sentence"]
        part, advice = concern.get("part") or "", concern.get("do") or ""
        lines = what.splitlines() if concern["kind"] == "warning" else [what]
        for warning in concern.get("warnings") or [{"text": line} for line in lines]:
            if not warning.get("acknowledged"):
                text = f"{concern.get('code') or ''} {warning['text'].strip()}".strip()
                command = warning.get("command") or ""
                yield Concern(part, concern["condition"], concern["needs_attention"], text, advice, command)

    @property
    def identity(self) -> str:
        """The concern without the counts and times that change while it lasts."""
        return self.part + re.sub(r"[\d.,]+ ?\w{0,3}\b", "", self.text)

    def commands(self) -> list[tuple[str, str]]:
        """Returns the kind and text of the acknowledgement, or else of each command of the first alternative.

        The statement that a receiver was repaired follows those commands.
        """
        acknowledgement = [("shell", self.acknowledgement)] if self.acknowledgement else []
        if acknowledgement and REPAIRED not in self.acknowledgement:
            return acknowledgement

        parts = [*remedy.SEPARATOR.split(self.advice), *remedy.SEPARATOR.split(self.text)]
        steps: list[tuple[str, str]] = next(filter(None, (list(remedy.steps(it, PIPELINE)) for it in parts)), [])
        return [(kind, PROSE_AFTER_COMMAND.sub(r"\1", text)) for kind, text in steps] + acknowledgement


class Judge:
    """`causes` are words of the concerns for which the event gives a real reason. Only their remedies are run."""

    def __init__(self, pipeline: Pipeline, causes: Sequence[str], loses_changes: bool, timeout: float) -> None:
        self.pipeline = pipeline
        self.causes = (*causes, MISSED_CHANGES) if loses_changes else causes
        self.loses_changes = loses_changes
        self.timeout = timeout
        self.faults: Faults = defaultdict(list)
        self.is_cascade_limit_named = False
        self.parts_with_gaps: set[str] = set()
        self.has_server_leaked = False
        self.remedied: set[str] = set()
        # The commands that the test has run as remedies.
        self.commands: list[str] = []

    def fail(self, slots: Iterable[Slot], faults: Sequence[Fault]) -> None:
        for slot in slots if faults else ():
            self.faults[slot] += [fault for fault in faults if fault not in self.faults[slot]]

    def await_data(self, tables: Callable[[Rule], Sequence[str]] | None = None) -> None:
        """Pauses the writes in the middle of an event, until each destination has these tables, by default all."""
        with self.pipeline.lock:
            self._wait(tables, until_running=False)

    def conclude(self) -> None:
        self._wait(None, until_running=True)
        self._search_the_server()

    def _wait(self, tables: Callable[[Rule], Sequence[str]] | None, until_running: bool) -> None:
        """Waits until all is well twice in a row, or nothing has changed for `timeout` seconds."""
        # A destination that has failed earlier in the event would make each later wait last until the timeout.
        failed = set(self.faults)
        differences = self._compare(self._await_each(tables), tables)
        states: set[str] = set()
        earlier: list[Concern] = []
        pause, unchanged, was_well = FIRST_POLL, Stopwatch(), False
        while True:
            concerns = self.concerns()
            if self._run_remedies(concerns if until_running else self._caused_by_ddl(concerns), earlier):
                if until_running:
                    self.pipeline.write_all_tables()
                differences = self._compare(self._await_each(tables), tables)
                pause, unchanged = FIRST_POLL, Stopwatch()

            open_concerns = concerns if until_running else []
            is_well = differences.keys() <= failed and not open_concerns
            if is_well and (was_well or not until_running):
                return
            # A state that returns is no progress: the pipeline may be retrying for ever.
            if (state := str((differences, sorted(it.identity for it in concerns)))) not in states:
                states.add(state)
                unchanged = Stopwatch()
            if not is_well and unchanged.seconds() > self.timeout:
                break

            time.sleep(FIRST_POLL if is_well else pause)
            earlier, was_well, pause = concerns, is_well, min(pause * 1.3, LAST_POLL)
            # A snapshot can still change a destination that was equal, so the last comparison covers all.
            differences = self._compare(self.pipeline.targets if is_well else differences, tables)

        for slot, faults in self._compare(self.pipeline.targets, tables).items():
            self.fail([slot], faults)
        for concern in open_concerns:
            self.fail(self._slots_of(concern), [self._fault_of(concern)])

    def _await_each(self, tables: Callable[[Rule], Sequence[str]] | None) -> list[Slot]:
        """Waits for one destination at a time, so that most are read once. Returns the rest if one does not follow."""
        # The last destinations are the cheapest to read.
        waiting = list(self.pipeline.targets)
        polls = 0
        while waiting and polls < QUICK_POLLS:
            if self._compare(waiting[-1:], tables):
                polls += 1
                time.sleep(QUICK_POLL)
            else:
                polls = 0
                waiting.pop()
        return waiting

    def _compare(self, slots: Iterable[Slot], tables: Callable[[Rule], Sequence[str]] | None) -> Faults:
        """Returns the differences, which may still vanish. A leak is recorded at once."""
        found = {}
        for slot in slots:
            target = self.pipeline.targets[slot]
            if faults := self._differences(target, tables(target.rule) if tables else target.rule.tables(target.model)):
                found[slot] = faults
            self.fail([slot], target.leaks())
        return found

    def _differences(self, target: Target, tables: Sequence[str]) -> list[Fault]:
        try:
            return target.differences(tables, self._allowance(target))
        except (ReaderError, RuntimeError, OSError) as error:
            # A table can be altered between two queries of a reader.
            return [Fault(Check.DATA, f"cannot be read: {str(error).strip()[-300:]}")]

    def _allowance(self, target: Target) -> Allowance:
        has_warned = f"{PIPELINE}-{target.name}" in self.parts_with_gaps
        return Allowance(self.loses_changes, has_warned, self.is_cascade_limit_named)

    def concerns(self) -> list[Concern]:
        status = self.pipeline.status()
        limit = self.pipeline.source.cascade_limit
        self.is_cascade_limit_named |= bool(limit) and limit in str(status)
        self.fail(self.pipeline.targets, compare.leaks(str(status)))

        concerns = [
            each for it in status.get("concerns", ()) if it["condition"] != "running" for each in Concern.parse(it)
        ]
        # An acknowledged warning still tells the operator of the gap.
        self.parts_with_gaps |= {it["part"] for it in status.get("concerns", ()) if MISSED_CHANGES in str(it)}
        if status["condition"] != "running" and not concerns:
            return [Concern("", status["condition"], False, "no concern explains the condition", "")]
        return [it for it in concerns if not (self.pipeline.source.has_own_clock and LAG.search(it.text))]

    def is_real(self, concern: Concern) -> bool:
        return any(words in concern.text for words in self.causes)

    def _caused_by_ddl(self, concerns: Sequence[Concern]) -> list[Concern]:
        """Returns the concerns about rows that stay wrong until their remedy, also in the middle of an event."""
        return [it for it in concerns if any(words in it.text for words in self.pipeline.source.causes_after_ddl)]

    def _run_remedies(self, concerns: Sequence[Concern], earlier: Sequence[Concern]) -> bool:
        """Runs the remedies of real concerns that have lasted, each once. Returns whether it ran any."""
        lasting = {it.identity for it in earlier} - self.remedied
        due = [it for it in concerns if it.needs_person and it.identity in lasting and self.is_real(it)]
        # A stopped part comes first, because the other concerns may follow from it.
        due = [it for it in due if it.condition == "broken"] or due

        done: set[str] = set()
        for concern in due:
            self.remedied.add(concern.identity)
            for kind, command in concern.commands():
                if command not in done:
                    done.add(command)
                    self._run(concern, kind, command)
        return bool(done)

    def _run(self, concern: Concern, kind: str, command: str) -> None:
        # The command would race with the server, and then only report the differences that need a repair.
        if command.startswith(RECOVER) and self.pipeline.recovers_by_itself():
            return

        self.commands.append(command)
        try:
            if kind == "sql":
                self.pipeline.database.run_advice(command)
            elif kind == "http":
                self.pipeline.server.rest(*command.split())
            else:
                consent = ["--yes"] if NEEDS_CONSENT.match(command) and "--yes" not in command else []
                recheck = SHORT_RECHECK if command.startswith(REPAIR) else []
                self.pipeline.highwater(*shlex.split(command)[1:], *consent, *recheck)
        except (CommandFailed, RuntimeError) as error:
            self.fail(self._slots_of(concern), [Fault(Check.REMEDY, f"`{command}` fails: {str(error).strip()[-600:]}")])

    def _slots_of(self, concern: Concern) -> list[Slot]:
        """Returns the concern's destination, or else those whose tables it names, or else all."""
        targets = self.pipeline.targets
        own = [slot for slot, target in targets.items() if concern.part == f"{PIPELINE}-{target.name}"]
        named = [slot for slot, target in targets.items() if f"{target.rule.name}_" in concern.text.lower()]
        return own or named or list(targets)

    def _fault_of(self, concern: Concern) -> Fault:
        described = f"{concern.condition}: {concern.text} {concern.advice}".strip()
        if not concern.needs_person:
            return Fault(Check.CONDITION, described)
        if not self.is_real(concern):
            return Fault(Check.REMEDY, f"asks for a person without a cause that the event has; {described}")
        if not concern.commands():
            return Fault(Check.CONDITION, f"no printed command ends the concern; {described}")
        return Fault(Check.REMEDY, f"the concern outlasts its remedy; {described}")

    def _search_the_server(self) -> None:
        """Searches the server's log for all hidden values, and the trail for those that the source excludes."""
        targets = self.pipeline.targets
        log = Path(self.pipeline.server.log).read_text(errors="replace")
        for leak in compare.leaks(log):
            self.has_server_leaked = True
            self.fail(targets, [Fault(Check.LEAK, f"the server's log {leak.detail}")])

        for rule in (it for it in self.pipeline.rules if it.excluded_in_source):
            if rule.marker in str(read_topic(self.pipeline.server.kafka, PIPELINE)):
                self.has_server_leaked = True
                slots = [slot for slot, target in targets.items() if target.rule is rule]
                self.fail(slots, [Fault(Check.LEAK, "the trail has a value that the source excludes")])
