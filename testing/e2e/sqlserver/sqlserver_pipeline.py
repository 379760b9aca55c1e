"""A Highwater server and its SQL Server connectors, seen through REST and kcat."""

import json
import os
import subprocess
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from testing.support.rest import RestClient
from testing.support.server import Server
from testing.support.waiting import wait_until

TIMEOUT = int(os.environ.get("COMPAT_TIMEOUT", "120"))


def create_at(server: RestClient, config: Mapping[str, str], offset: Mapping[str, object]) -> None:
    """Creates a stopped connector that is named after its topic prefix, and sets its offset."""
    name = config["topic.prefix"]
    server.rest("POST", "/connectors", {"name": name, "config": config, "initial_state": "STOPPED"})
    offsets = [{"partition": {"server": name, "database": config["database.names"]}, "offset": offset}]
    server.rest("PATCH", f"/connectors/{name}/offsets", {"offsets": offsets})


@dataclass(frozen=True)
class Record:
    """A stored record. A tombstone has an empty value."""

    key: Any
    value: dict[str, Any]
    headers: dict[str, Any]

    @property
    def op(self) -> str:
        return str(self.value.get("op", ""))


class Connector:
    """A connector whose trail has its name."""

    def __init__(self, server: Server, name: str) -> None:
        self.server, self.name = server, name

    def rest(self, method: str, path: str = "") -> Any:
        return self.server.rest(method, f"/connectors/{self.name}{path}")

    def error(self) -> str:
        """Returns the error of a connector that has failed."""
        status = self.rest("GET", "/status")
        return " ".join(
            it.get("trace", "FAILED") for it in (status["connector"], *status["tasks"]) if it["state"] == "FAILED"
        )

    def failure(self) -> str:
        """Waits until the connector has failed, and returns its error."""
        return str(wait_until(f"{self.name} fails", self.error, TIMEOUT))

    def wait[Found](self, what: str, condition: Callable[[], Found]) -> Found:
        """Waits for a condition, and raises the connector's error if it fails first."""

        def checked() -> Found:
            if not (found := condition()) and (error := self.error()):
                raise RuntimeError(f"{self.name} failed before {what}: {error}")
            return found

        result: Found = wait_until(what, checked, TIMEOUT)
        return result

    def kcat(self, topic: str, *options: str) -> bytes:
        """Reads the committed records of a topic. A topic that does not exist has none."""
        command = ["kcat", "-C", "-b", self.server.kafka, "-t", topic, "-e", "-q", "-X", "fetch.wait.max.ms=10"]
        return subprocess.run([*command, *options], capture_output=True, timeout=TIMEOUT, check=False).stdout

    def records(self, topic: str = "") -> list[Record]:
        """Returns the JSON records of a topic, by default of the trail."""
        records = []
        for line in map(json.loads, self.kcat(topic or self.name, "-J").splitlines()):
            pairs = line.get("headers", [])
            named = zip(pairs[::2], pairs[1::2], strict=True)
            headers = {name: json.loads(it) for name, it in named if name in ("hw", "hw.states")}
            records.append(Record(json.loads(line["key"] or "null"), json.loads(line["payload"] or "{}"), headers))
        return records

    def offset(self) -> dict[str, Any]:
        """Returns the stored offset of the first database."""
        offsets = self.rest("GET", "/offsets")["offsets"]
        return dict(offsets[0]["offset"]) if offsets else {}

    def stop(self) -> None:
        """Stops the task."""
        self.rest("PUT", "/stop")
        self.wait("it stops", lambda: not self.rest("GET", "/status")["tasks"])

    def resume(self) -> None:
        self.rest("PUT", "/resume")
