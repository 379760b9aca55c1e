"""A throw-away Meilisearch or OpenSearch from servers/search.sh, and calls to its API."""

import http.client
import json
import shutil
import subprocess
import unittest
from pathlib import Path
from typing import Any

from testing.support.paths import TESTING
from testing.support.waiting import wait_until

SCRIPT = str(TESTING / "support/servers/search.sh")


def install(engine: str) -> bool:
    """Installs a server unless it is there. Returns False if that needs micromamba, and there is none."""
    if not subprocess.run([SCRIPT, "fetch", engine], stdout=subprocess.DEVNULL, check=False).returncode:
        return True
    if shutil.which("micromamba"):
        raise RuntimeError(f"{engine} could not be installed")
    return False


class SearchServer:
    """One server on 127.0.0.1. It is removed by `stop`, or when this process ends."""

    def __init__(self, engine: str, *options: str) -> None:
        self.engine, self.options = engine, options
        self.child: subprocess.Popen[str] | None = None
        self.port = 0
        self.folder = Path()
        self.headers = {"Content-Type": "application/json"}

    @property
    def address(self) -> str:
        """The server's own URL, as the allow-list has it."""
        return f"http://127.0.0.1:{self.port}"

    def start(self) -> None:
        """Starts the server. Skips the calling test if it is missing and cannot be installed."""
        if not install(self.engine):
            raise unittest.SkipTest(f"{self.engine} is not installed; it needs micromamba")

        # In its own session, Ctrl-C does not reach the server before its users have stopped.
        command = [SCRIPT, "hold", self.engine, *self.options]
        self.child = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        port, folder = self._answer().split(maxsplit=1)
        self.port, self.folder = int(port), Path(folder)

    def kill(self) -> None:
        """Ends the server with SIGKILL, and keeps its files."""
        self._command("kill")

    def restart(self) -> None:
        """Starts a killed server on its files and its port."""
        self._command("start")

    def stop(self) -> None:
        """Stops the server and removes its files."""
        if self.child:
            self.child.communicate()
            self.child = None

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Returns the status and the JSON of a response."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), self.headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")
        finally:
            connection.close()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Returns the JSON of a request that must succeed."""
        status, answer = self.request(method, path, body)
        if status >= 300:
            raise RuntimeError(f"{method} {path}: {status} {answer}")
        return answer

    def _command(self, command: str) -> None:
        assert self.child and self.child.stdin
        print(command, file=self.child.stdin, flush=True)
        self._answer()

    def _answer(self) -> str:
        assert self.child and self.child.stdout
        if not (line := self.child.stdout.readline().strip()):
            raise RuntimeError(f"{self.engine} did not start")
        return str(line)


class OpenSearch(SearchServer):
    """An OpenSearch without logins. Its start takes about 35 seconds of CPU time, so tests share it."""

    def __init__(self) -> None:
        super().__init__("opensearch")


class Meilisearch(SearchServer):
    """A Meilisearch that requires `KEY`."""

    KEY = "master-key-of-the-tests"

    def __init__(self, *options: str) -> None:
        super().__init__("meilisearch", "--master-key", self.KEY, *options)
        self.headers["Authorization"] = f"Bearer {self.KEY}"

    def task(self, method: str, path: str, body: object = None) -> None:
        """Sends a request, and waits until its task has succeeded."""
        task = f"/tasks/{self.call(method, path, body)['taskUid']}"
        wait_until(f"{task} has ended", lambda: self.call("GET", task)["finishedAt"])
        if error := self.call("GET", task)["error"]:
            raise RuntimeError(f"{method} {path}: {error}")
