"""Builds and starts Highwater, and runs its command line."""

import os
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol

from testing.support import processes
from testing.support.cargo import build_release, built
from testing.support.kafka import Embedded
from testing.support.rest import RestClient
from testing.support.rest import RestError as RestError
from testing.support.waiting import TIMEOUT, wait_until


def build() -> str:
    """Returns the path of the highwater binary, relative to the current folder because the demos print it."""
    folder = build_release() if os.environ.get("HW_RELEASE") == "1" else built("highwater")
    return os.path.relpath(os.path.join(folder, "highwater"))


class Log(Protocol):
    """The embedded log or an Apache Kafka, from `testing.support.kafka`."""

    address: Any

    def flags(self) -> list[str]:
        """Returns the server's flags for this log."""


class Server(RestClient):
    """A server that can be killed and started again with the same data and ports.

    By default it has free ports, and an embedded log in `folder`. A demo sets `binary` once it is built.
    """

    def __init__(
        self, binary: str | Path | None, folder: str | Path, home: Log | None = None, http_port: int | None = None
    ) -> None:
        super().__init__(f"127.0.0.1:{http_port or processes.free_ports(1)[0]}")
        self.binary = str(binary or "")
        self.folder = Path(folder)
        self.log = str(self.folder / "server.log")
        self.config = str(self.folder / "highwater.toml")
        self.home: Log = home or Embedded(folder, *processes.free_ports(1))
        self.child: Any = None

    @property
    def kafka(self) -> str:
        """The address for Kafka clients."""
        return str(self.home.address)

    def configure(self, text: str) -> None:
        """Writes the configuration file for the next start."""
        Path(self.config).write_text(text, encoding="utf-8")

    def command(self, config: str | Path | None = None) -> list[str]:
        """Returns the command that starts the server, with its own configuration file or another."""
        Path(self.config).touch()
        flags = ["--config", str(config or self.config), "--http-listen", self.http, *self.home.flags()]
        return [os.path.abspath(self.binary), "server", *flags]

    def spawn(self, config: str | Path | None = None, prefix: Sequence[str] = (), **options: Any) -> None:
        """Starts the server without waiting for it. `prefix` is a command that executes its arguments."""
        self.child = processes.start([*prefix, *self.command(config)], self.log, signal.SIGTERM, **options)

    def start(self) -> None:
        """Starts the server and waits until REST answers."""
        self.spawn()
        wait_until("Highwater answers", self.answers)

    def answers(self, path: str = "/") -> bool:
        """Returns whether REST answers. Raises an error if the process has ended."""
        if self.child.poll() is not None:
            raise RuntimeError(f"the server ended with {self.child.returncode}:\n{processes.tail_of(self.log)}")
        return self.responds(path)

    def environment(self) -> dict[str, str]:
        """Returns an environment in which `highwater` is this server's binary, and talks only to this server."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("HIGHWATER_")}
        return inherited | {
            "PATH": f"{Path(self.binary).absolute().parent}{os.pathsep}{os.environ['PATH']}",
            "HIGHWATER_URL": f"http://{self.http}",
            "HIGHWATER_BOOTSTRAP": self.kafka,
            "XDG_STATE_HOME": str(self.folder),
            "no_proxy": "*",
        }

    def run(
        self, command: str | Sequence[str | Path], stdin: str = "", env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Runs a shell command, or `highwater` with a list of arguments, in the server's folder."""
        program = ["sh", "-c", command] if isinstance(command, str) else [os.path.abspath(self.binary), *command]
        return subprocess.run(
            program, env=env or self.environment(), cwd=self.folder,
            input=stdin, capture_output=True, text=True, timeout=TIMEOUT,
        )  # fmt: skip

    def kill(self) -> None:
        """Sends SIGKILL and waits for the process."""
        processes.kill(self.child)

    def stop(self, seconds: float = 20) -> bool:
        """Sends SIGTERM, and SIGKILL after `seconds`. Returns whether the server ended in time."""
        return bool(processes.stop(self.child, seconds=seconds))
