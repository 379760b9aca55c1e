"""A test with a server of its own, and a relay whose connections can fall silent."""

import contextlib
import json
import socket
import tempfile
import threading
import unittest
from typing import Any

from testing.support.server import Server, build
from testing.support.waiting import wait_until


class Relay:
    """Forwards connections to a local port."""

    def __init__(self, port: int | str) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.sockets = [self.listener]
        self.silent: set[socket.socket] = set()
        # A connection becomes silent when it reaches these bytes.
        self.gate = b""
        threading.Thread(target=self._accept, args=(int(port),), daemon=True).start()

    def _accept(self, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, far = self.listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                self.sockets += [near, far]
                for pair in (near, far), (far, near):
                    threading.Thread(target=self._forward, args=pair, daemon=True).start()

    def _forward(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while (data := source.recv(65536)) and source not in self.silent:
                if (gate := self.gate) and gate in data:
                    self.silent.add(source)
                    data = data[: data.index(gate)]
                sink.sendall(data)
        if source not in self.silent:
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_WR)

    def silence(self) -> None:
        """Makes the present connections pass nothing on, not even their end. New ones work."""
        self.silent.update(self.sockets)

    def disconnect(self) -> None:
        """Ends the present connections, also the silent ones."""
        for each in self.sockets[1:]:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        for each in self.sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()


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
        self.relayed = Relay(port)
        self.addCleanup(self.relayed.close)
        return int(self.relayed.port)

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
