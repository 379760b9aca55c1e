"""An HTTP sink, and a receiver on loopback whose responses a test chooses."""

import base64
import contextlib
import json
import ssl
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, ClassVar

from testing.support.pipeline_test import PipelineTest

SECRET = "whsec_" + base64.b64encode(bytes(range(32))).decode()


@dataclass
class Request:
    path: str
    headers: dict[str, str]
    body: bytes
    method: str
    time: float = field(default_factory=time.monotonic)
    # None until the receiver has chosen its response.
    status: int | None = None

    @property
    def records(self) -> list[Any]:
        parsed = json.loads(self.body)
        return parsed if isinstance(parsed, list) else [parsed]


@dataclass
class Response:
    """A response with a body is ended by closing the connection."""

    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    body: Iterable[bytes] | None = None


Responder = Callable[[Request], int | Response]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Receiver

    def handle(self) -> None:
        # The sink closes connections when it times out or is killed.
        with contextlib.suppress(OSError):
            super().handle()

    def do_POST(self) -> None:
        length = int(self.headers["content-length"])
        request = Request(self.path, dict(self.headers), self.rfile.read(length), self.command)
        if len(request.body) < length:
            return
        self.server.requests.append(request)
        response = self.server.respond(request)
        response = Response(response) if isinstance(response, int) else response
        request.status = response.status
        self.send_response_only(response.status, "Custom reason")
        framing = {"content-length": "0"} if response.body is None else {"connection": "close"}
        for name, value in (framing | dict(response.headers)).items():
            self.send_header(name, value)
        self.end_headers()
        for chunk in response.body or []:
            self.wfile.write(chunk)

    do_PUT = do_PATCH = do_DELETE = do_POST


class Receiver(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.origin = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.reset()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def reset(self) -> None:
        self.requests: list[Request] = []
        self.respond: Responder = lambda _: 200

    def accepted(self) -> list[Any]:
        """Returns the records of the successful requests, in the order of arrival."""
        return [record for request in list(self.requests) if request.status == 200 for record in request.records]

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class HttpSinkTest(PipelineTest):
    """The server allows the receiver's path /hooks. Each test has a topic with one partition."""

    receiver: ClassVar[Receiver]

    @classmethod
    def setUpClass(cls) -> None:
        cls.receiver = cls.enterClassContext(Receiver())
        super().setUpClass()

    @classmethod
    def urls(cls) -> list[str]:
        return [f"{cls.receiver.origin}/hooks"]

    @classmethod
    def serve(cls, settings: str = "", allowed: str = "files") -> None:
        super().serve(settings or f"worker.allowed_urls = {json.dumps(cls.urls())}", allowed)

    def setUp(self) -> None:
        super().setUp()
        self.receiver.reset()
        self.highwater("topic", "create", self.topic)

    def config(self) -> dict[str, str]:
        return {
            "connector.class": "HttpSink",
            "topics": self.topic,
            "http.url": f"{self.receiver.origin}/hooks",
            "http.signing.secrets": SECRET,
            "http.retry.initial.backoff.ms": "10",
            "http.retry.max.backoff.ms": "100",
            "offset.flush.interval.ms": "50",
        }

    def respond(self, responder: Responder) -> None:
        self.receiver.respond = responder

    def write(self, rows: Iterable[tuple[object, object]]) -> None:
        """Writes a record with a JSON key and value for each key and note."""
        lines = (f"{json.dumps({'id': key})}|{json.dumps({'note': note})}\n" for key, note in rows)
        self.shell(f"kcat -P -b {self.server.kafka} -t {self.topic} -K '|'", text="".join(lines))

    def committed(self, offset: int) -> None:
        self.wait(f"offset {offset} is committed", lambda: self.offset().get("kafka_offset") == offset)

    def arrived(self, count: int) -> list[Request]:
        self.wait(f"{count} requests arrive", lambda: len(self.receiver.requests) >= count)
        return self.receiver.requests

    def notes(self) -> list[object]:
        return [record["value"]["note"] for record in self.receiver.accepted()]

    def insert(self, note: str) -> None:
        self.write([(1, note)])

    def delivered(self) -> str:
        return json.dumps(self.receiver.accepted())
