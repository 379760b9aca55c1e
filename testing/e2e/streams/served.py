"""A server for a proof, and how its streams are read."""

import contextlib
import itertools
import json
import tempfile
import unittest

from testing.support.server import Server, build
from testing.e2e.streams.trail import Trail
from testing.support.websocket import WebSocket

BASE = "/services/v2/stream"


@contextlib.contextmanager
def running(home=None, kind=Server):
    """A server on that log, or on one of its own."""
    with tempfile.TemporaryDirectory(prefix="highwater-streams-") as folder:
        server = kind(build(), folder, home)
        try:
            server.start()
            yield server
        finally:
            server.kill()


def connect(host, stream, query=""):
    """A connection, for `with`."""
    return contextlib.closing(WebSocket(f"ws://{host}{BASE}/{stream}?{query}"))


def records(connection):
    """Every record that comes."""
    for message in connection.messages():
        yield from json.loads(message)


def until(kind, coming):
    """The records before the first of that kind."""
    return itertools.takewhile(lambda record: record.get("op_type") != kind, coming)


def only(kind, coming):
    """The records of that kind."""
    return (record for record in coming if record.get("op_type") == kind)


def ids(coming):
    """The ids of the new rows among records."""
    return [record["after"]["id"] for record in only("INSERT", coming)]


def read(server, stream, begin="earliest"):
    """The records from there to the end of the trail."""
    with connect(server.http, stream, f"begin={begin}&heartbeat=3600") as connection:
        return list(until("CAUGHT_UP", records(connection)))


class Served(unittest.TestCase):
    """Each test has a server of its own, with an empty trail `shop` and a stream `shop` over it."""

    topic = None

    def setUp(self):
        self.server = self.enterContext(running())
        self.trail = Trail(self.server.kafka, "shop", self.topic)
        self.stream("shop")

    def stream(self, name, **attributes):
        """Makes a stream over the trail."""
        self.server.rest("POST", f"{BASE}/{name}", {"source": {"trail": "shop"}} | attributes)

    def sessions(self, stream="shop"):
        """What the server says of the connections to a stream."""
        return self.server.rest("GET", f"/highwater/v1/streams/{stream}")["sessions"]
