"""A relay before a database server that counts marked values, and can hold a connection at one. It cannot read TLS."""

import contextlib
import re
import socket
import threading
from collections import Counter

from testing.support.relay import Relay, end, in_background

# A value such as `<<orders>>` is a marker.
MARKER = re.compile(rb"<<(\w{1,30})>>")
LONGEST_MARKER = 34
# Only a reader of MySQL's binary log sends this. That log also has the rows of a copy on the same server.
REPLICA_SETTING = b"_binlog_checksum ="


def marked(name: str) -> str:
    """Returns a marker as an SQL literal."""
    return f"'<<{name}>>'"


class Gate(Relay):
    """Counts the markers in both directions in `seen`."""

    def __init__(self, server_port: int) -> None:
        super().__init__(server_port)
        self.seen: Counter[str] = Counter()
        self.is_holding = False
        self._held_marker = ""
        self._is_down = False
        self._released = threading.Event()
        self._lock = threading.Lock()

    def hold_at(self, marker: str) -> None:
        """Stops each connection just before this marker, until `release`. Connections held earlier continue."""
        with self._lock:
            earlier, self._released = self._released, threading.Event()
            self._held_marker = marker
            self.is_holding = False
        earlier.set()

    def release(self) -> None:
        """Lets held connections continue, and accepts new ones."""
        self._held_marker = ""
        self._is_down = False
        self._released.set()

    def go_down(self) -> None:
        """Ends all connections, and every new one until `release`."""
        with self._lock:
            self._is_down = True
            sockets, self.sockets = self.sockets, []
        end(*sockets)

    def close(self) -> None:
        self.go_down()
        self._released.set()
        super().close()

    def _connect(self, client: socket.socket) -> None:
        with self._lock:
            if self._is_down:
                end(client)
            else:
                super()._connect(client)

    def _serve(self, client: socket.socket, server: socket.socket) -> None:
        is_replica = threading.Event()
        in_background(self._pass_on, client, server, is_replica)
        in_background(self._pass_on, server, client, is_replica)

    def _pass_on(self, sender: socket.socket, receiver: socket.socket, is_replica: threading.Event) -> None:
        tail = b""
        with contextlib.suppress(OSError):
            while data := sender.recv(1 << 16):
                if REPLICA_SETTING in data:
                    is_replica.set()

                sent = 0
                # A marker can begin in the previous read.
                for found in () if is_replica.is_set() else MARKER.finditer(tail + data):
                    if found.end() > len(tail) and (released := self._note(found[1].decode())):
                        start = max(sent, found.start() - len(tail))
                        receiver.sendall(data[sent:start])
                        sent = start
                        released.wait()

                receiver.sendall(data[sent:])
                tail = (tail + data)[-LONGEST_MARKER:]
        end(sender, receiver)

    def _note(self, marker: str) -> threading.Event | None:
        """Counts a marker. Returns the event for which its connection must wait, if any."""
        with self._lock:
            self.seen[marker] += 1
            if marker != self._held_marker:
                return None
            self.is_holding = True
            return self._released
