"""The base of the tests of managed databases."""

import tempfile
import unittest
from collections.abc import Sequence
from pathlib import Path

from testing.e2e.managed.services import passwords
from testing.support.server import Server, build


class ServerTest(unittest.TestCase):
    """A Highwater server, and commands that know the databases' password."""

    def setUp(self) -> None:
        self.server = Server(build(), Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hw-managed."))))
        self.addCleanup(self.server.stop)
        self.server.configure("worker.offset_flush_interval_ms = 100")
        self.server.start()

    def run_command(self, command: str | Sequence[str]) -> tuple[int, str]:
        """Runs a shell command, or `highwater` with a list of arguments. Returns its exit code and output."""
        done = self.server.run(command, env=self.server.environment() | passwords())
        return done.returncode, done.stderr + done.stdout

    def shell(self, command: str, exit_code: int = 0) -> str:
        code, printed = self.run_command(command)
        self.assertEqual(code, exit_code, f"{command}\n{printed}")
        return printed
