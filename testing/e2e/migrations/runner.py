"""Runs a history against real databases and the real binary."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from testing.e2e.migrations.history import INTERRUPTIONS, PHASES, TRANSACTIONS, History, Setup, applied
from testing.e2e.migrations.model import SECRET, SECRET_MARK, Inapplicable, Model
from testing.e2e.migrations.move import Move
from testing.e2e.migrations.oracle import SimulatedOracle
from testing.e2e.migrations.replication import Mismatch, Replication, replication
from testing.e2e.migrations.session import Session
from testing.e2e.migrations.statements import preparation

CHECK_INTERVALS_MS = {"frequent": 100, "rare": 3_600_000}
# Usually enough for a running pipeline to read the statements so far. No result depends on that.
WAIT_SECONDS = 0.4


@dataclass
class Failure:
    """A history that broke the property, cut off after the step that showed it."""

    history: History
    mismatch: Mismatch
    # The statements that the source accepted, with the interruptions as comments.
    script: list[str]

    def __str__(self) -> str:
        steps = str(self.history).replace("\n", "; ")
        replay = f"python3 -m testing.e2e.migrations.replay --shrink '{steps}'"
        return "\n".join([*self.script, "", str(self.mismatch), "", "To repeat and shrink it:", replay])


class Run:
    """The state of a history between two steps."""

    def __init__(self, setup: Setup, pipeline: Replication, session: Session | SimulatedOracle) -> None:
        self.pipeline, self.session = pipeline, session
        self.move = Move(pipeline)
        self.model = setup.model()
        self.before_transaction: Model | None = None
        self.script: list[str] = []

    def step(self, step: str) -> None:
        if step in INTERRUPTIONS or step in PHASES:
            self.interrupt(step)
        elif step in TRANSACTIONS:
            self.transaction(step)
        else:
            try:
                model, sql = applied(self.model, step)
            except Inapplicable:
                return
            if self.execute(sql):
                self.model = model

    def execute(self, sql: str) -> bool:
        # MySQL commits each statement of a step, and a lake may publish the state after any of them.
        is_split = self.pipeline.reads_versions and self.pipeline.source.engine == "mysql"
        is_accepted = True
        for part in sql.split("; ") if is_split else [sql]:
            is_accepted &= self.session.accepts(part)
            # Within a transaction, PostgreSQL's DDL would block the read, and MySQL's commits.
            if is_split or self.before_transaction is None or sql == "COMMIT":
                self.pipeline.note_state()
        self.script += [f"{sql};"] * is_accepted
        return is_accepted

    def transaction(self, step: str) -> None:
        if (step == "begin") != (self.before_transaction is None):
            return
        self.execute(step.upper())
        if step == "rollback" and self.before_transaction:
            self.model = self.before_transaction
        self.before_transaction = self.model if step == "begin" else None

    def interrupt(self, step: str) -> None:
        self.transaction("commit")
        self.script.append(f"-- {step}")
        actions: dict[str, Callable[[], None]] = {
            "wait": lambda: time.sleep(WAIT_SECONDS),
            "catch_up": self.catch_up,
            "stop_source": lambda: self.pipeline.stop(""),
            "stop_sink": lambda: self.pipeline.stop("-sink"),
            "kill": self.pipeline.kill,
            "start": self.pipeline.start,
            "begin_copy": self.move.begin_copy,
            "rehearse": self.move.rehearse,
            "cut_over": self.cut_over,
        }
        actions[step]()

    def cut_over(self) -> None:
        # The model knows nothing of the tables and columns that wait for consent.
        if self.move.is_reversed:
            self.catch_up()

        self.session.close()
        self.session = Session(self.move.copy)
        self.move.cut_over()
        self.pipeline.assert_equal()

    def catch_up(self) -> None:
        self.pipeline.catch_up()
        self.move.settle_drops()
        self.model.note_catalog_check()
        if self.model.has_exclusion:
            self.pipeline.assert_never_logged(SECRET_MARK)
        self.pipeline.assert_equal(self.model.excluded_columns(), self.model.has_new_exclusion)


def flags(setup: Setup) -> list[str]:
    key = "cdc.columns.exclude" if setup.source == "oracle" else "column.exclude.list"
    settings = [rf"{key}=.*\.{SECRET}"] if setup.secrets == "excluded" else []
    if setup.source == "postgres":
        settings.append(f"slot.watch.interval.ms={CHECK_INTERVALS_MS[setup.checks]}")
    level = [] if setup.schema == "default" else [f"--schema={setup.schema}"]
    return level + [f"--set={setting}" for setting in settings]


def run(history: History) -> Failure | None:
    """Runs the steps and a last `catch_up`. The target is compared with the source after every `catch_up`."""
    setup = history.setup
    with replication(setup.source, setup.target, flags(setup)) as pipeline:
        if setup.source == "mysql":
            pipeline.source.run(f"SET GLOBAL binlog_row_metadata = {setup.metadata}")
        if isinstance(pipeline.source, SimulatedOracle):
            state = Run(setup, pipeline, pipeline.source)
        else:
            pipeline.source.run(preparation(setup.source))
            state = Run(setup, pipeline, Session(pipeline.source))
        try:
            for count, step in enumerate((*history.steps, "catch_up")):
                try:
                    state.step(step)
                except Mismatch as mismatch:
                    return Failure(History(setup, history.steps[:count]), mismatch, state.script)
        finally:
            state.session.close()
    return None


def shrink(failure: Failure, report: Callable[[Failure], None]) -> Failure:
    """Removes ever shorter runs of steps for as long as a failure of the same kind remains."""
    size = len(failure.history.steps) // 2
    while size:
        end = len(failure.history.steps)
        while end > 0:
            steps, start = failure.history.steps, max(end - size, 0)
            smaller = run(History(failure.history.setup, steps[:start] + steps[end:]))
            if smaller and smaller.mismatch.kind == failure.mismatch.kind:
                failure = smaller
                report(failure)
            end = min(start, len(failure.history.steps))
        size //= 2
    return failure
