"""A test case with a temporary folder, a PostgreSQL server and processes that end with the test."""

import os
import signal
import subprocess
import tempfile
import unittest
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from testing.support import processes
from testing.support.paths import target
from testing.support.postgres import Postgres
from testing.support.waiting import wait_until

BUILT = Path(os.environ.get("HIGHWATER_BUILT") or f"{target()}/debug").resolve()
# Only ends a test that hangs.
TIMEOUT_SECONDS = 300

Command = Sequence[str | Path]


class Sandbox(unittest.TestCase):
    """Runs programs outside the checkout, without the caller's environment."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="highwater-packaging-")))
        # Under root, PostgreSQL runs as another user.
        self.folder.chmod(0o755)
        self.postgres_port, self.http_port, self.kafka_port = processes.free_ports(3)
        self.http, self.kafka = f"127.0.0.1:{self.http_port}", f"127.0.0.1:{self.kafka_port}"
        self.environment = {
            "PATH": os.environ["PATH"],
            "XDG_STATE_HOME": str(self.folder / "state"),
            "HIGHWATER_URL": f"http://{self.http}",
            "HIGHWATER_BOOTSTRAP": self.kafka,
        }
        self.children: dict[str, subprocess.Popen[bytes]] = {}

    def start_postgres(self, database: str, sql: str, settings: Mapping[str, str]) -> Postgres:
        """Starts a server on loopback with only these settings, and runs the SQL in a new database."""
        postgres = Postgres(self.folder, self.postgres_port)
        postgres.settings = {**settings, "listen_addresses": "127.0.0.1"}
        self.addCleanup(postgres.stop)
        postgres.start()
        postgres.run(f"CREATE DATABASE {database}", database="postgres")
        postgres.run(sql, database=database)
        return postgres

    def execute(self, command: Command, **environment: str) -> subprocess.CompletedProcess[str]:
        """Runs a command to its end."""
        variables = self.environment | environment
        return subprocess.run(
            command, cwd=self.folder, env=variables, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )

    def output_of(self, command: Command, **environment: str) -> str:
        """Runs a command that must succeed, and returns its standard output."""
        done = self.execute(command, **environment)
        self.assertEqual(done.returncode, 0, f"{command}\n{done.stdout}{done.stderr}")
        return done.stdout

    def start(self, name: str, command: Command, **environment: str) -> None:
        """Starts a process whose output is kept under this name."""
        log = self.folder / f"{name}.log"
        log.write_text("")
        self.children[name] = processes.start(command, log, cwd=self.folder, env=self.environment | environment)
        self.addCleanup(processes.kill, self.children[name])

    def stop(self, name: str) -> int:
        """Sends SIGTERM to a process and returns its exit code."""
        child = self.children.pop(name)
        child.send_signal(signal.SIGTERM)
        return child.wait(TIMEOUT_SECONDS)

    def printed(self, name: str) -> str:
        """Returns what a process has written so far."""
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def wait_for_text(self, name: str, text: str) -> None:
        """Waits until a process has printed the text."""
        self.wait_until(f"{name} prints {text}", lambda: text in self.printed(name))

    def wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        """Waits for a condition. Fails, with the output of every process, as soon as one of them has ended."""

        def logs() -> str:
            return "".join(f"\n--- {name}\n{self.printed(name)}" for name in self.children)

        def holds() -> bool:
            if condition():
                return True
            if ended := [name for name, child in self.children.items() if child.poll() is not None]:
                self.fail(f"{', '.join(ended)} ended while waiting until {what}{logs()}")
            return False

        wait_until(what, holds, TIMEOUT_SECONDS, details=logs)
