"""A mock schema registry that keeps schemas in memory.

It has the calls of Confluent's API that Highwater uses, and those of Apicurio's APIs v2 and v3 that Highwater and
Apicurio's converters use. Confluent's ids are Apicurio's global ids. Content ids are other numbers.
"""

import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote, urlsplit

APICURIO_PATH = "/apis/registry/v2"
# A content id is the global id plus this number, so that a client that confuses the two fails.
CONTENT_IDS = 1000


class Registry(ThreadingHTTPServer):
    """The server, on a free loopback port."""

    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.schemas: list[str] = []
        # The ids of the versions of each subject of Confluent's API.
        self.subjects: dict[str, list[int]] = {}
        # The value of the Authorization header that Confluent's subjects need, if any.
        self.authorization: str | None = None
        self.is_read_only = False
        # The global ids of the versions of each Apicurio artifact, by its path.
        self.artifacts: dict[str, list[int]] = {}
        self.references: dict[int, list[Any]] = {}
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

    def add_version(self, group: str, artifact: str, content: dict[str, Any]) -> dict[str, Any]:
        """Adds a schema to an Apicurio artifact unless it has that text, and returns the version's metadata."""
        number = self.register(content["content"])
        with self.lock:
            self.references[number] = content.get("references") or []
            versions = self.artifacts.setdefault(f"{group}/artifacts/{artifact}", [])
            if number not in versions:
                versions.append(number)
        names = {"groupId": group, "id": artifact, "artifactId": artifact, "version": str(versions.index(number) + 1)}
        return names | ids(number)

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


def ids(number: int) -> dict[str, Any]:
    """Returns Apicurio's two ids of a schema."""
    return {"globalId": number, "contentId": number + CONTENT_IDS}


class Handler(BaseHTTPRequestHandler):
    """Answers one request."""

    server: Registry

    def do_POST(self) -> None:
        """Registers a schema, or looks it up."""
        body = self.read_body()
        if subject := re.fullmatch(r"/subjects/([^/]+)(/versions)?", self.path):
            self.use_subject(unquote(subject[1]), json.loads(body)["schema"], adds=bool(subject[2]))
        elif found := re.fullmatch(r"/apis/registry/v(.)/groups/([^/]+)/artifacts", urlsplit(self.path).path):
            self.create_artifact(found[1], unquote(found[2]), body)
        else:
            self.not_found()

    def use_subject(self, subject: str, schema: str | None, adds: bool = False) -> None:
        """Adds a schema to a subject, or sends its version. Without a schema, sends the latest version."""
        registry = self.server
        versions = registry.subjects.get(subject, [])
        found = [number for number in versions if schema in (None, registry.schemas[number - 1])]
        if registry.authorization not in (None, self.headers.get("Authorization")):
            self.answer(401, {"error_code": 401, "message": "Unauthorized"})
        elif adds and registry.is_read_only:
            self.answer(403, {"error_code": 40301, "message": "the mock registry is read-only"})
        elif found:
            self.answer(200, {"id": found[-1], "schema": registry.schemas[found[-1] - 1]})
        elif adds and schema:
            number = registry.register(schema)
            registry.subjects.setdefault(subject, []).append(number)
            self.answer(200, {"id": number})
        else:
            self.answer(404, {"error_code": 40403 if versions else 40401, "message": f"not found in {subject}"})

    def create_artifact(self, api: str, group: str, body: str) -> None:
        """Registers a schema with Apicurio's API."""
        if api == "3":
            request = json.loads(body)
            version = self.server.add_version(group, request["artifactId"], request["firstVersion"]["content"])
            self.answer(200, {"artifact": {"artifactId": request["artifactId"]}, "version": version})
        else:
            content = json.loads(body) if "extended" in self.headers.get("Content-Type", "") else {"content": body}
            self.answer(200, self.server.add_version(group, self.headers["X-Registry-ArtifactId"], content))

    def do_GET(self) -> None:
        """Returns a schema, its references or its ids."""
        path = unquote(urlsplit(self.path).path)
        by_id = re.fullmatch(r"/apis/registry/v./ids/(global|content)Ids/(\d+)/?(references)?", path)
        by_name = re.fullmatch(r"/apis/registry/v(.)/groups/([^/]+/artifacts/[^/]+)(?:/versions/([^/]+))?/?(\w*)", path)
        if confluent := re.fullmatch(r"/schemas/ids/(\d+)", path):
            self.send_schema(int(confluent[1]))
        elif latest := re.fullmatch(r"/subjects/([^/]+)/versions/latest", path):
            self.use_subject(latest[1], None)
        elif by_id:
            self.send_part(int(by_id[2]) - (CONTENT_IDS if by_id[1] == "content" else 0), by_id[3] or "content")
        elif by_name and (versions := self.server.artifacts.get(by_name[2])):
            number = versions[int(by_name[3]) - 1] if (by_name[3] or "").isdigit() else versions[-1]
            self.send_part(number, by_name[4] or ("content" if by_name[1] == "2" else "meta"))
        else:
            self.not_found()

    def send_schema(self, number: int) -> None:
        """Sends the schema with an id in Confluent's form."""
        if 0 < number <= len(self.server.schemas):
            self.answer(200, {"schema": self.server.schemas[number - 1]})
        else:
            self.answer(404, {"error_code": 40403, "message": f"the mock registry has no schema {number}"})

    def send_part(self, number: int, part: str) -> None:
        """Sends the content, the references or the metadata of the schema with a global id."""
        if not 0 < number <= len(self.server.schemas):
            self.answer(404, {"error_code": 404, "name": "ArtifactNotFoundException", "message": f"no id {number}"})
        elif part == "content":
            self.answer(200, json.loads(self.server.schemas[number - 1]))
        else:
            self.answer(200, self.server.references.get(number, []) if part == "references" else ids(number))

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
