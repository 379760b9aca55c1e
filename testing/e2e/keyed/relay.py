"""A relay that delays one write, as a stalled task or a slow network would."""

import contextlib
import socket
import threading


class StallingRelay:
    """Holds back the first request that contains `marker` until `release`, even if its sender has died."""

    def __init__(self, port: int, marker: bytes) -> None:
        self.marker = marker
        self.is_holding = threading.Event()
        self.is_released = threading.Event()
        self.is_answered = threading.Event()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.listener.getsockname()[1]
        self.sockets = [self.listener]
        self.stalled: socket.socket | None = None
        threading.Thread(target=self._accept, args=(port,), daemon=True).start()

    def release(self) -> None:
        """Sends the request. `is_answered` is set when the store has responded."""
        self.is_released.set()

    def close(self) -> None:
        """Ends all connections."""
        for each in self.sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()
        self.release()

    def _accept(self, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, server = self.listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                self.sockets += [client, server]
                threading.Thread(target=self._send_requests, args=(client, server), daemon=True).start()
                threading.Thread(target=self._send_answers, args=(server, client), daemon=True).start()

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
