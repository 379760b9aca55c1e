"""An HTTP client for the REST APIs of Highwater, Kafka Connect and the simulators. It ignores proxy variables."""

import json
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any, NamedTuple

from testing.support.waiting import TIMEOUT


class RestError(RuntimeError):
    """A response that is not a success."""

    def __init__(self, request: str, status: int, body: str) -> None:
        super().__init__(f"{request}: HTTP {status}: {body}")
        self.status = status


class Response(NamedTuple):
    """A response. The names of its headers are in lower case."""

    status: int
    headers: dict[str, str]
    body: str

    def json(self) -> Any:
        """Parses the body. An empty body is an empty object."""
        return json.loads(self.body) if self.body else {}


def send(address: str, method: str, path: str, body: str | bytes | None, headers: Mapping[str, str]) -> Response:
    """Sends a request to host:port exactly as it is given."""
    with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request(method, path, body, dict(headers))
        response = connection.getresponse()
        named = {name.lower(): value for name, value in response.getheaders()}
        return Response(response.status, named, response.read().decode(errors="replace"))


class RestClient:
    """A client of the API at `http`, which is host:port. Every request has the `headers`, such as a login."""

    def __init__(self, http: str) -> None:
        self.http = http
        self.headers: dict[str, str] = {}

    def request(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> Response:
        """Sends a request with a JSON body, and returns the response whatever its status is."""
        content_type = {} if body is None else {"Content-Type": "application/json"}
        text = None if body is None else json.dumps(body)
        return send(self.http, method, path, text, {**content_type, **self.headers, **(headers or {})})

    def rest(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request that must succeed, and returns the JSON of the response."""
        return self._successful(method, path, body).json()

    def text(self, path: str) -> str:
        """Returns a page that is not JSON, such as the metrics."""
        return self._successful("GET", path, None).body

    def _successful(self, method: str, path: str, body: object) -> Response:
        response = self.request(method, path, body)
        if response.status >= 300:
            raise RestError(f"{method} {path}", response.status, response.body)
        return response

    def responds(self, path: str) -> bool:
        """Returns whether a GET request succeeds."""
        try:
            self.rest("GET", path)
        except (OSError, RestError, HTTPException):
            return False
        return True
