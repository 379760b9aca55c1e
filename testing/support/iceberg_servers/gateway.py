"""An HTTP proxy in front of one test server. A test's rule can check logins, and delay, fail or repeat requests."""

import contextlib
import http.client
import json
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from testing.support import processes
from testing.support.packages import run
from testing.support.waiting import TIMEOUT


@dataclass
class Reply:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


def json_reply(status: int, value: object) -> Reply:
    return Reply(status, json.dumps(value).encode())


@dataclass
class Request:
    """Header names are in lower case."""

    upstream: str
    method: str
    path: str
    headers: dict[str, str]
    body: bytes

    def forward(self) -> Reply:
        """Keeps the Host header, so that a signature stays valid."""
        address = self.upstream.removeprefix("http://")
        with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
            connection.request(self.method, self.path, self.body, self.headers)
            response = connection.getresponse()
            headers = {name.lower(): value for name, value in response.getheaders()}
            headers.pop("transfer-encoding", None)
            return Reply(response.status, response.read(), headers)


class Gateway(ThreadingHTTPServer):
    """`rule` answers each request. If it returns None, the connection is closed without a response."""

    request_queue_size = 64

    def __init__(self, upstream: str) -> None:
        (port,) = processes.free_ports(1)
        super().__init__(("127.0.0.1", port), Handler)
        self.upstream, self.url = upstream, f"http://127.0.0.1:{port}"
        self.rule: Callable[[Request], Reply | None] = Request.forward
        self.requests: list[Request] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def require_tls(self, folder: Path) -> Path:
        """Switches to HTTPS before the first request, and returns the self-signed certificate."""
        certificate, key = folder / "gateway.pem", folder / "gateway.key"
        run(
            "openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=gateway", "-keyout", key,
            "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", "-out", certificate,
        )  # fmt: skip
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = self.url.replace("http:", "https:")
        return certificate

    def stop(self) -> None:
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: Gateway

    def do_GET(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        length = int(headers.get("content-length", 0))
        # Tests kill clients and servers at any moment.
        with contextlib.suppress(ConnectionError):
            request = Request(self.server.upstream, self.command, self.path, headers, self.rfile.read(length))
            self.server.requests.append(request)
            if len(request.body) == length and (reply := self.server.rule(request)):
                self.send_response_only(reply.status)
                for name, value in ({"content-length": str(len(reply.body))} | reply.headers).items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(reply.body)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET
