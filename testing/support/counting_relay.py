"""A relay before a PostgreSQL server that counts round trips, statements and commits. It cannot read TLS."""

import contextlib
import queue
import socket
import threading
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from testing.support.relay import Relay, in_background

# The codes of SSLRequest and GSSENCRequest. The server answers each with one byte, and the startup message follows.
ENCRYPTION_REQUESTS = {80877103, 80877104}
QUERY, EXECUTE, PARSE, COMMAND_COMPLETE = b"QEPC"


class Frames:
    """Splits one direction of a connection into messages, each a type and a body."""

    def __init__(self, from_client: bool) -> None:
        self.buffer = bytearray()
        self.is_starting = True
        self.from_client = from_client

    def feed(self, data: bytes) -> Iterator[tuple[int, bytes]]:
        """Yields the messages that `data` completes."""
        self.buffer += data
        while self.is_starting and self._skip_startup():
            pass
        while not self.is_starting and len(self.buffer) > (length := max(4, int.from_bytes(self.buffer[1:5]))):
            yield self.buffer[0], bytes(self.buffer[5 : length + 1])
            del self.buffer[: length + 1]

    def _skip_startup(self) -> bool:
        if self.from_client:
            length = max(8, int.from_bytes(self.buffer[:4]))
            if len(self.buffer) < length:
                return False
            self.is_starting = int.from_bytes(self.buffer[4:8]) in ENCRYPTION_REQUESTS
        else:
            if not self.buffer:
                return False
            self.is_starting = self.buffer.startswith(b"N")
            length = int(self.is_starting)
        del self.buffer[:length]
        return True


@dataclass
class Trips:
    """The newest round trip of a connection, and the newest one whose answer has reached the client."""

    begun: int = 0
    answered: int = 0


class CountingRelay(Relay):
    """Counts `trips`, `statements`, `prepares` and `commits`.

    Answers are held back for `delay` seconds. Whatever a client sends before an answer reaches it is one trip, so a
    delay of 0 counts too many trips.
    """

    def __init__(self, port: int, delay: float = 0) -> None:
        super().__init__(port)
        self.delay = delay
        self.counts: Counter[str] = Counter()
        self.lock = threading.Lock()

    def take(self) -> Counter[str]:
        """Returns the counts, and starts again from zero."""
        with self.lock:
            counts, self.counts = self.counts, Counter()
        return counts

    def _count(self, name: str) -> None:
        with self.lock:
            self.counts[name] += 1

    def _serve(self, client: socket.socket, server: socket.socket) -> None:
        trips = Trips()
        answers: queue.SimpleQueue[tuple[float, int, bytes]] = queue.SimpleQueue()
        in_background(self._send_requests, client, server, trips)
        in_background(self._hold_answers, server, answers, trips)
        in_background(self._send_answers, client, answers, trips)

    def _send_requests(self, client: socket.socket, server: socket.socket, trips: Trips) -> None:
        frames = Frames(from_client=True)
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 18):
                if trips.answered == trips.begun:
                    trips.begun += 1
                    self._count("trips")
                for kind, _ in frames.feed(data):
                    if kind in (QUERY, EXECUTE, PARSE):
                        self._count("prepares" if kind == PARSE else "statements")
                server.sendall(data)
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_WR)

    def _hold_answers(
        self, server: socket.socket, answers: queue.SimpleQueue[tuple[float, int, bytes]], trips: Trips
    ) -> None:
        frames = Frames(from_client=False)
        with contextlib.suppress(OSError):
            while data := server.recv(1 << 18):
                for message in frames.feed(data):
                    if message == (COMMAND_COMPLETE, b"COMMIT\0"):
                        self._count("commits")
                answers.put((time.monotonic() + self.delay, trips.begun, data))
        answers.put((0, 0, b""))

    @staticmethod
    def _send_answers(
        client: socket.socket, answers: queue.SimpleQueue[tuple[float, int, bytes]], trips: Trips
    ) -> None:
        with contextlib.suppress(OSError):
            for due, trip, data in iter(answers.get, (0, 0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                trips.answered = trip
                client.sendall(data)
            client.shutdown(socket.SHUT_WR)
