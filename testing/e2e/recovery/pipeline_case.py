"""A test with a server of its own."""

import json
import tempfile
import unittest
from typing import Any

from testing.support.relay import SilentRelay
from testing.support.server import Server, build
from testing.support.waiting import wait_until


class PipelineCase(unittest.TestCase):
    """The pipeline's connectors are `shop` and `shop-sink`."""

    def setUp(self) -> None:
        self.server = self.serve()

    def serve(self) -> Server:
        folder = self.enterContext(tempfile.TemporaryDirectory())
        server = Server(build(), folder)
        server.configure(f'worker.offset_flush_interval_ms = 100\nworker.allowed_paths = ["{folder}/secrets"]')
        (server.folder / "secrets").mkdir()
        server.start()
        self.addCleanup(server.stop)
        return server

    def relay(self, port: int | str) -> int:
        self.relayed = SilentRelay(port)
        self.addCleanup(self.relayed.close)
        return self.relayed.port

    def run_command(self, command: str, exit_code: int = 0) -> str:
        done = self.server.run(command)
        self.assertEqual(done.returncode, exit_code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def task(self, connector: str = "shop") -> Any:
        return (self.server.rest("GET", f"/connectors/{connector}/status")["tasks"] or [{}])[0]

    def status(self, connector: str = "shop") -> str:
        return json.dumps(self.task(connector))

    def shows(self, text: str, connector: str = "shop") -> None:
        wait_until(f"the status has {text}", lambda: text in self.status(connector), details=self.status)

    def clears(self, text: str) -> None:
        wait_until(f"the status lacks {text}", lambda: text not in self.status(), details=self.status)
