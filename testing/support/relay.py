"""TCP relays before a local server, with which a test watches, delays or breaks connections."""

import contextlib
import socket
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable


def end(*sockets: socket.socket) -> None:
    """Closes sockets, and wakes the threads that read them."""
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)
        each.close()


def in_background(work: Callable[..., object], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Relay(ABC):
    """Listens on `port`, and connects each client to the server. A subclass passes the bytes on."""

    def __init__(self, server_port: int | str) -> None:
        self.sockets: list[socket.socket] = []
        self._server_port = int(server_port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        in_background(self._accept)

    def close(self) -> None:
        """Ends all connections, and stops listening."""
        end(self._listener, *self.sockets)

    @abstractmethod
    def _serve(self, client: socket.socket, server: socket.socket) -> None:
        """Starts the threads of a new connection."""

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client = self._listener.accept()[0]
                # One failed connection must not end this loop, or each later one would wait for ever.
                try:
                    self._connect(client)
                except OSError:
                    end(client)

    def _connect(self, client: socket.socket) -> None:
        server = socket.create_connection(("127.0.0.1", self._server_port))
        self.sockets += [client, server]
        for each in client, server:
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._serve(client, server)


class SilentRelay(Relay):
    """A relay whose connections can fall silent, as behind a firewall that has forgotten them."""

    def __init__(self, server_port: int | str) -> None:
        super().__init__(server_port)
        self.silent: set[socket.socket] = set()
        # A connection becomes silent when it reaches these bytes.
        self.gate = b""

    def silence(self) -> None:
        """Makes the present connections pass nothing on, not even their end. New ones work."""
        self.silent.update(self.sockets)

    def disconnect(self) -> None:
        """Ends the present connections, also the silent ones."""
        for each in self.sockets.copy():
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def _serve(self, client: socket.socket, server: socket.socket) -> None:
        in_background(self._forward, client, server)
        in_background(self._forward, server, client)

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
