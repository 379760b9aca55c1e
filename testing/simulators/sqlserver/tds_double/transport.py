"""TDS packets over a socket, and TLS whose handshake travels inside PRELOGIN packets."""

import socket
import ssl
import struct
from collections.abc import Iterable

REPLY, PRELOGIN = 0x04, 0x12
HEADER = struct.Struct(">BBHHBB")


class Transport:
    """One connection. Its methods raise ConnectionError when the client has gone."""

    def __init__(self, connection: socket.socket) -> None:
        self.socket, self.packet_size = connection, 4096
        self.received = bytearray()
        self.tls: ssl.SSLObject | None = None
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()

    def receive(self) -> bytes:
        if data := self.socket.recv(65_536):
            return data
        raise ConnectionError("the client closed the connection")

    def take(self, size: int) -> bytes:
        while len(self.received) < size:
            try:
                data = self.tls.read(65_536) if self.tls else self.receive()
            except ssl.SSLWantReadError:
                self.incoming.write(self.receive())
                continue
            if not data:
                raise ConnectionError("the client closed the TLS session")
            self.received += data
        data = bytes(self.received[:size])
        del self.received[:size]
        return data

    def read(self) -> tuple[int, bytes]:
        """Returns the type and the payload of the next message."""
        parts = []
        while True:
            kind, status, length, *_ = HEADER.unpack(self.take(HEADER.size))
            if not HEADER.size <= length <= self.packet_size:
                raise ConnectionError(f"a packet has {length} bytes")
            parts.append(self.take(length - HEADER.size))
            if status & 1:
                return kind, b"".join(parts)

    def write(self, parts: Iterable[bytes], kind: int = REPLY) -> None:
        """Sends one message in full packets, so that tokens are split at arbitrary places."""
        pending, room, count = bytearray(), self.packet_size - HEADER.size, 0
        for part in parts:
            pending += part
            while len(pending) > room:
                count += 1
                self.send(HEADER.pack(kind, 0, self.packet_size, 51, count % 256, 0) + pending[:room])
                del pending[:room]
        self.send(HEADER.pack(kind, 1, HEADER.size + len(pending), 51, (count + 1) % 256, 0) + pending)

    def send(self, packet: bytes) -> None:
        if self.tls:
            self.tls.write(packet)
            packet = self.outgoing.read()
        self.socket.sendall(packet)

    def start_tls(self, context: ssl.SSLContext) -> None:
        tls = context.wrap_bio(self.incoming, self.outgoing, server_side=True)
        while not tls.version():
            kind, data = self.read()
            if kind != PRELOGIN:
                raise ConnectionError("the TLS handshake is not in a PRELOGIN packet")
            self.incoming.write(data)
            try:
                tls.do_handshake()
            except ssl.SSLWantReadError:
                pass
            finally:
                if self.outgoing.pending:
                    self.write([self.outgoing.read()], PRELOGIN)
        self.tls = tls
