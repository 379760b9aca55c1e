"""One service of the compose file beside this module."""

import os
import secrets
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Self

TIMEOUT = 1800


def new_password() -> str:
    """Returns a password that both servers accept, and that needs no quoting in a URL."""
    return f"Aa1{secrets.token_hex(12)}"


class Container:
    """A new server, which is removed with its data at the end of the `with` block."""

    def __init__(self, service: str) -> None:
        self.service = service
        self.password = new_password()
        self.project = f"highwater-{service}-{secrets.token_hex(3)}"

    def __enter__(self) -> Self:
        if not shutil.which("docker"):
            sys.exit(f"Install Docker with Compose, or use your own server with make test-{self.service}-server.")
        return self

    def __exit__(self, *_: object) -> None:
        self.compose("down", "--volumes")

    def compose(self, *arguments: str, stdin: str = "") -> str:
        """Runs a command of Compose, and returns its output."""
        file = str(Path(__file__).with_name("compose.yaml"))
        command = ["docker", "compose", "--file", file, "--project-name", self.project, *arguments]
        variables = os.environ | {"HW_ADMIN_PASSWORD": self.password}
        done = subprocess.run(command, input=stdin, env=variables, capture_output=True, text=True, timeout=TIMEOUT)
        if done.returncode:
            raise RuntimeError(f"docker compose {arguments[0]} failed:\n{done.stdout}{done.stderr}")
        return done.stdout

    def start(self, port: int) -> int:
        """Waits until the server is healthy, and returns the local port that leads to its `port`."""
        try:
            self.compose("up", "--wait", self.service)
        except RuntimeError as error:
            error.add_note(self.compose("logs", "--tail", "50", self.service))
            raise
        return int(self.compose("port", self.service, str(port)).rpartition(":")[2])

    def run(self, *command: str, stdin: str = "") -> str:
        """Runs a program in the container."""
        return self.compose("exec", "-T", self.service, *command, stdin=stdin)
