"""A relay that delays one write, as a stalled task or a slow network would."""

import contextlib
import socket
import threading

from testing.support.relay import Relay, in_background


class StallingRelay(Relay):
    """Holds back the first request that contains `marker` until `release`, even if its sender has died."""

    def __init__(self, port: int, marker: bytes) -> None:
        super().__init__(port)
        self.marker = marker
        self.is_holding = threading.Event()
        self.is_released = threading.Event()
        self.is_answered = threading.Event()
        self.stalled: socket.socket | None = None

    def release(self) -> None:
        """Sends the request. `is_answered` is set when the store has responded."""
        self.is_released.set()

    def close(self) -> None:
        super().close()
        self.release()

    def _serve(self, client: socket.socket, server: socket.socket) -> None:
        in_background(self._send_requests, client, server)
        in_background(self._send_answers, server, client)

    def _send_requests(self, client: socket.socket, server: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 20):
                if self.marker in data and not self.is_holding.is_set():
                    self.stalled = server
                    self.is_holding.set()
                    self.is_released.wait()
                server.sendall(data)
            # An HTTP server may drop a request whose connection has ended.
            if server is not self.stalled:
                server.shutdown(socket.SHUT_WR)

    def _send_answers(self, server: socket.socket, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := server.recv(1 << 20):
                if server is self.stalled and self.is_released.is_set():
                    self.is_answered.set()
                client.sendall(data)
            client.shutdown(socket.SHUT_WR)
        if server is self.stalled:
            self.is_answered.set()
