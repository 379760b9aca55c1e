"""Stand-ins for the IAM login of Amazon RDS: TLS proxies that compare each token with the one of boto3.

A proxy logs in to its database without a password. No real service takes part.
"""

import select
import socket
import ssl
import struct
import threading
from contextlib import suppress
from datetime import datetime
from socketserver import BaseRequestHandler, ThreadingTCPServer
from unittest import mock
from urllib.parse import parse_qs

import boto3

from testing.support.aws_credentials import KEY_ID, SECRET_KEY, SESSION_TOKEN

REGION = "eu-west-1"
CLIENT_SSL = 0x800


class Gateway(ThreadingTCPServer):
    """Listens on a free port of 127.0.0.1, in front of the database at `database_port`."""

    daemon_threads = True
    # The clock of botocore is patched for the whole process.
    clock = threading.Lock()

    def __init__(self, handler: type[BaseRequestHandler], database_port: int, tls: ssl.SSLContext) -> None:
        super().__init__(("127.0.0.1", 0), handler)
        self.database_port, self.tls = database_port, tls
        self.port = self.server_address[1]
        self.accepted: list[str] = []
        self.rejected: list[str] = []
        # A token from before this time is rejected, as an expired one is.
        self.valid_from = ""
        self.signer = boto3.client(
            "rds", REGION,
            aws_access_key_id=KEY_ID, aws_secret_access_key=SECRET_KEY, aws_session_token=SESSION_TOKEN,
        )  # fmt: skip

    def admits(self, user: str, token: str) -> bool:
        """Returns whether boto3 makes the same token at the token's time, apart from the order of parameters."""
        address, parameters = parts(token)
        [time] = parameters.get("X-Amz-Date", ["19700101T000000Z"])
        now = datetime.strptime(f"{time}+0000", "%Y%m%dT%H%M%SZ%z").replace(tzinfo=None)
        with self.clock, mock.patch("botocore.auth.get_current_datetime", return_value=now):
            expected = self.signer.generate_db_auth_token("127.0.0.1", self.port, user)

        is_valid = (address, parameters) == parts(expected) and time >= self.valid_from
        (self.accepted if is_valid else self.rejected).append(token)
        return is_valid

    def connect(self) -> socket.socket:
        """Opens a connection to the database."""
        return socket.create_connection(("127.0.0.1", self.database_port))


def parts(token: str) -> tuple[str, dict[str, list[str]]]:
    """Returns the address and the parameters of a token."""
    address, _, query = token.partition("?")
    return address, parse_qs(query)


def receive(stream: socket.socket, size: int) -> bytes:
    """Reads exactly `size` bytes."""
    data = b""
    while len(data) < size:
        if not (piece := stream.recv(size - len(data))):
            raise ConnectionResetError
        data += piece
    return data


def relay(client: ssl.SSLSocket, database: socket.socket) -> None:
    """Copies bytes in both directions until one side closes."""
    for stream in client, database:
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    while True:
        for stream in [client] if client.pending() else select.select([client, database], [], [])[0]:
            if not (data := stream.recv(1 << 16)):
                return
            (database if stream is client else client).sendall(data)


class PostgresLogin(BaseRequestHandler):
    """Asks for the token as a cleartext password."""

    server: Gateway

    def handle(self) -> None:
        with suppress(OSError):
            # libpq may ask for GSSAPI before it asks for TLS.
            while receive(self.request, 8) != struct.pack(">ii", 8, 80877103):
                self.request.sendall(b"N")
            self.request.sendall(b"S")
            with self.server.tls.wrap_socket(self.request, server_side=True) as client:
                self.log_in(client)

    def log_in(self, client: ssl.SSLSocket) -> None:
        length = receive(client, 4)
        startup = receive(client, int.from_bytes(length) - 4)
        fields = startup[4:].decode().split("\0")
        user = dict(zip(fields[::2], fields[1::2], strict=False))["user"]

        client.sendall(b"R" + struct.pack(">ii", 8, 3))
        token = receive(client, int.from_bytes(receive(client, 5)[1:]) - 4)
        if not self.server.admits(user, token.rstrip(b"\0").decode()):
            error = b"SFATAL\0C28P01\0MPAM authentication failed\0\0"
            client.sendall(b"E" + (len(error) + 4).to_bytes(4) + error)
            return

        with self.server.connect() as database:
            database.sendall(length + startup)
            relay(client, database)


def read_packet(stream: socket.socket) -> bytes:
    """Reads the payload of a MySQL packet."""
    return receive(stream, int.from_bytes(receive(stream, 4)[:3], "little"))


def send_packet(stream: socket.socket, number: int, payload: bytes) -> None:
    """Writes a MySQL packet with this sequence number."""
    stream.sendall(len(payload).to_bytes(3, "little") + bytes([number]) + payload)


class MysqlLogin(BaseRequestHandler):
    """Switches to mysql_clear_password, as AWSAuthenticationPlugin does."""

    server: Gateway

    def handle(self) -> None:
        with suppress(OSError), self.server.connect() as database:
            greeting = bytearray(read_packet(database))
            # The capabilities follow the version, the connection's id and the start of the nonce.
            greeting[greeting.index(0) + 15] |= CLIENT_SSL >> 8
            send_packet(self.request, 0, bytes(greeting))
            read_packet(self.request)
            with self.server.tls.wrap_socket(self.request, server_side=True) as client:
                self.log_in(client, database)

    def log_in(self, client: ssl.SSLSocket, database: socket.socket) -> None:
        response = read_packet(client)
        user = response[32:].partition(b"\0")[0]
        send_packet(client, 3, b"\xfemysql_clear_password\0")
        if not self.server.admits(user.decode(), read_packet(client).rstrip(b"\0").decode()):
            send_packet(client, 5, b"\xff" + (1045).to_bytes(2, "little") + b"#28000Access denied")
            return

        capabilities = (int.from_bytes(response[:4], "little") & ~CLIENT_SSL).to_bytes(4, "little")
        send_packet(database, 1, capabilities + response[4:32] + user + b"\0\0mysql_native_password\0")
        answer = read_packet(database)
        # The account may have another method, which also accepts the empty password.
        if answer.startswith(b"\xfe"):
            send_packet(database, 3, b"")
            answer = read_packet(database)
        send_packet(client, 5, answer)
        relay(client, database)
