"""The source's writer and the target's reader. Both are threads that reconnect after their database was killed."""

import threading
from collections.abc import Callable
from contextlib import suppress
from decimal import Decimal

from testing.demos.replicate.engines import Engine
from testing.demos.replicate.shop import TOTAL, Copy
from testing.demos.replicate.transactions import Planner

# Importing engines has put this on the path.
from testing.support.postgres import Session

PAUSE_SECONDS = 0.005
# Errors of DDL that was committed before a crash, when its transaction is repeated.
COLUMN_EXISTS = ("already exists", "Duplicate column")


class Client(threading.Thread):
    """Repeats `step` in a session until it is stopped."""

    def __init__(self, engine: Engine) -> None:
        super().__init__(daemon=True)
        self.engine = engine
        self.stopped = threading.Event()
        self.last_error = ""

    def step(self, session: Session) -> None:
        """Does one piece of work."""
        raise NotImplementedError

    def run(self) -> None:
        while not self.stopped.wait(0.1 if self.last_error else 0):
            session = self.engine.session()
            try:
                while not self.stopped.wait(PAUSE_SECONDS):
                    self.step(session)
            except (RuntimeError, OSError) as error:
                self.last_error = str(error)
            with suppress(OSError):
                session.close()


class Writer(Client):
    """Commits the planned transactions in order, each exactly once, while `limit` allows it."""

    def __init__(self, engine: Engine, planner: Planner) -> None:
        super().__init__(engine)
        self.planner = planner
        self.limit: Callable[[], int] = lambda: 0
        self.committed = 0
        self.pending = ""

    def step(self, session: Session) -> None:
        if not self.pending:
            if self.committed >= self.limit():
                return
            self.pending = self.planner.next()
            session.run(self.pending)
        elif session.run("SELECT n FROM progress WHERE id = 2;") == [str(self.committed)]:
            if any(text in self.last_error for text in COLUMN_EXISTS):
                self.pending = "\n".join(line for line in self.pending.split("\n") if "ADD COLUMN" not in line)
            session.run(self.pending)
        self.committed += 1
        self.pending = ""


class Reader(Client):
    """Checks that every state which the target shows is a state between two source transactions."""

    def __init__(self, target: Copy) -> None:
        super().__init__(target.engine)
        self.query = target.invariants()
        self.applied = self.reads = 0
        self.violations: list[str] = []

    def step(self, session: Session) -> None:
        (line,) = session.run(self.query)
        first, last, total, rounds = map(Decimal, line.split("|"))
        if first != last or last < self.applied or total != TOTAL or rounds > 1:
            self.violations.append(
                f"after transaction {self.applied}: progress {first} and {last}, total {total}, {rounds} rounds"
            )
        self.applied = int(last)
        self.reads += 1
        self.stopped.wait(0.02)
