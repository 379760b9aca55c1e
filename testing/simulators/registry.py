"""A mock schema registry that keeps schemas in memory.

It has the calls of Confluent's API that Highwater uses, and those of Apicurio's API v2 that Apicurio's converter and
deserializer use. Both APIs share one set of ids.
"""

import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

APICURIO_PATH = "/apis/registry/v2"


class Registry(ThreadingHTTPServer):
    """The server, on a free loopback port."""

    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.schemas: list[str] = []
        self.lock = threading.Lock()

    def start(self) -> None:
        """Serves requests in a background thread."""
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def stop(self) -> None:
        """Stops serving and closes the socket."""
        self.shutdown()
        self.server_close()

    def register(self, schema: str) -> int:
        """Returns the id of a schema, which is added if it is new."""
        with self.lock:
            if schema not in self.schemas:
                self.schemas.append(schema)
            return self.schemas.index(schema) + 1

    def converter(self, side: str) -> dict[str, str]:
        """Returns the connector keys for Avro keys and values in Confluent's wire format.

        Confluent's converter is not on Maven Central, so Debezium uses Apicurio's.
        """
        options = {"": "io.confluent.connect.avro.AvroConverter", ".schema.registry.url": self.url}
        if side == "debezium":
            options = {
                "": "io.apicurio.registry.utils.converter.AvroConverter",
                ".apicurio.registry.url": self.url + APICURIO_PATH,
                ".apicurio.registry.auto-register": "true",
                ".apicurio.registry.as-confluent": "true",
                ".apicurio.registry.headers.enabled": "false",
                ".apicurio.registry.dereference-schema": "true",
            }
        return {f"{part}.converter{key}": value for part in ("key", "value") for key, value in options.items()}


class Handler(BaseHTTPRequestHandler):
    """Answers one request."""

    server: Registry

    def do_POST(self) -> None:
        """Registers a schema."""
        body = self.read_body()
        if re.fullmatch(r"/subjects/[^/]+/versions", self.path):
            self.answer(200, {"id": self.server.register(json.loads(body)["schema"])})
        elif self.path.startswith(f"{APICURIO_PATH}/groups/"):
            extended = "extended" in self.headers.get("Content-Type", "")
            number = self.server.register(json.loads(body)["content"] if extended else body)
            artifact = self.headers.get("X-Registry-ArtifactId")
            self.answer(200, {"id": artifact, "version": "1", "type": "AVRO", "globalId": number, "contentId": number})
        else:
            self.not_found()

    def do_GET(self) -> None:
        """Returns a schema by its id, or its references, of which there are none."""
        found = re.match(rf"{APICURIO_PATH}/ids/\w+/(\d+)/?(references)?", self.path)
        if confluent := re.fullmatch(r"/schemas/ids/(\d+)", self.path):
            self.answer(200, {"schema": self.server.schemas[int(confluent[1]) - 1]})
        elif not found or not 0 < int(found[1]) <= len(self.server.schemas):
            self.not_found()
        else:
            self.answer(200, [] if found[2] else json.loads(self.server.schemas[int(found[1]) - 1]))

    def read_body(self) -> str:
        """Reads the request body. Java's client sends it in chunks."""
        if "Content-Length" in self.headers:
            return self.rfile.read(int(self.headers["Content-Length"])).decode()
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()
        return body.decode()

    def not_found(self) -> None:
        """Rejects a call that the mock does not have."""
        self.answer(404, {"error_code": 404, "message": f"the mock registry has no {self.command} {self.path}"})

    def answer(self, status: int, document: object) -> None:
        """Sends a JSON response."""
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Logs nothing."""
