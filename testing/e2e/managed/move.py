"""A move in which the first user runs only the statements that Highwater prints."""

import contextlib
import re
from collections.abc import Iterator

from testing.e2e.managed.server import ServerTest
from testing.e2e.managed.services import MySqlStandIn, StandIn
from testing.support.waiting import wait_until

STATEMENT = re.compile(r"(?m)^ {4,}((?:[A-Z]{2,} .*;|-- ).*)$")
PARAMETER = re.compile(r"-- set (?:the server parameter )?(\w+) to (\w+)")


class MoveTest(ServerTest):
    def start(self, old: StandIn, new: StandIn) -> None:
        self.old = old
        self.new = new
        self.addCleanup(old.stop)
        self.addCleanup(new.stop)

    def attempt(self, command: str, source: StandIn, target: StandIn, *flags: str) -> tuple[int, str]:
        return self.run_command([command, source.url(), target.url(), *flags])

    def succeed(self, command: str, source: StandIn, target: StandIn, *flags: str) -> str:
        """Runs a command, after at most one round of its printed statements. Returns its output."""
        code, first = self.attempt(command, source, target, *flags)
        if code == 0:
            return first

        self.assertRegex(first, STATEMENT)
        # A warning about the source can precede the error. The checks of the way back exchange the roles.
        for message in re.split(r"(?m)^(?=error )", first):
            is_source = "source is not ready" in message or "SQL in the source" in message
            is_of_way_back = "--reverse" in flags and "for --reverse" in message
            self.paste(source if is_source != is_of_way_back else target, message)

        code, second = self.attempt(command, source, target, *flags)
        self.assertEqual(code, 0, f"{first}\nand then:\n{second}")
        return second

    def paste(self, database: StandIn, printed: str) -> None:
        """Runs the statements in a text as the first user, and those that they return."""
        script = "\n".join(STATEMENT.findall(printed))
        if not script:
            return

        returned = database.run(script)
        database.run("\n".join(re.findall(r"(?m)^CALL .*", returned)))
        for name, value in PARAMETER.findall(script):
            assert isinstance(database, MySqlStandIn)
            database.set_parameter(name, value)

    @contextlib.contextmanager
    def stopping(self, database: StandIn, write: str) -> Iterator[None]:
        """Expects that after the block, the application cannot write in an open session or in a new one."""
        session = database.session("app")
        yield
        with self.assertRaises(RuntimeError):
            session.run(write)
        session.close()
        self.assertNotEqual(database.attempt(write, "app").returncode, 0)

    def expect(self, database: StandIn, sql: str, wanted: str) -> None:
        wait_until(
            f"{sql} gives {wanted}",
            lambda: database.run(sql) == wanted,
            details=lambda: database.run(sql) + self.server.run(["status"]).stdout,
        )
