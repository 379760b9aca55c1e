"""A receiver that only counts events. It has its own process, so that it shares no interpreter with a client."""

import asyncio
import contextlib
import json
import multiprocessing
import re
import socket
import time
from http.client import HTTPConnection
from typing import Any

# Each inserted row of the benchmark has this text once.
MARK = b'"insert"'
KEPT_BODIES = 100
LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)


class Tally:
    """The requests since the last reset."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.events = self.requests = self.untimed = 0
        self.first = self.last = 0.0
        self.bodies: list[bytes] = []

    def add(self, body: bytes) -> None:
        events = body.count(MARK)
        if not events:
            return

        self.last = time.monotonic()
        if not self.requests:
            # The clock starts when the first request has arrived, so its events are not part of the rate.
            self.first = self.last
            self.untimed = events
        self.events += events
        self.requests += 1
        if len(self.bodies) < KEPT_BODIES:
            self.bodies.append(body)

    def answer(self, head: bytes, body: bytes) -> bytes:
        match head.split(b" ", 2)[1]:
            case b"/hooks":
                self.add(body)
                return b""
            case b"/bodies":
                return json.dumps([it.decode() for it in self.bodies]).encode()
            case b"/reset":
                self.reset()

        seconds = self.last - self.first
        rate = (self.events - self.untimed) / seconds if seconds else 0.0
        return json.dumps({"events": self.events, "requests": self.requests, "events_per_s": rate}).encode()

    async def converse(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                length = LENGTH.search(head)
                answer = self.answer(head, await reader.readexactly(int(length[1]) if length else 0))
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%b" % (len(answer), answer))


async def serve(listener: socket.socket) -> None:
    server = await asyncio.start_server(Tally().converse, sock=listener, limit=1 << 20)
    await server.serve_forever()


def run(listener: socket.socket) -> None:
    asyncio.run(serve(listener))


class CountingReceiver:
    """Starts the receiver's process, and reads its counters."""

    def __init__(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            # Accepted connections inherit the option.
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.port = listener.getsockname()[1]
            self.process = multiprocessing.get_context("fork").Process(target=run, args=[listener], daemon=True)
            self.process.start()

    def ask(self, path: str) -> Any:
        with contextlib.closing(HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("GET", path)
            return json.load(connection.getresponse())

    def counts(self) -> dict[str, float]:
        return dict(self.ask("/counts"))

    def bodies(self) -> list[str]:
        """Returns the first bodies since the last reset."""
        return list(self.ask("/bodies"))

    def reset(self) -> None:
        self.ask("/reset")

    def stop(self) -> None:
        self.process.terminate()
        self.process.join()
