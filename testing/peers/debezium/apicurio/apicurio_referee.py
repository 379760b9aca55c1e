"""Checks Highwater's Apicurio converters with Apicurio's own, of release 2.6, on a mock registry.

For each case, Apicurio's converter must read from Highwater's records the values that JsonConverter writes. It then
writes those records itself, and so registers its own spelling of the schemas. After a restart, Highwater must write
the same key bytes and schema headers as Apicurio did. CASES=a,b selects cases.
"""

# suite: part=apicurio full

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import Any

# The imports after this block need confluent_kafka.
if __name__ == "__main__" and not find_spec("confluent_kafka"):
    from testing.peers.kafka_clients.clients import PYTHON
    from testing.support.packages import python_with

    interpreter = python_with(PYTHON["confluent-kafka-python"][1])
    os.execv(interpreter, [interpreter, *sys.argv])

from testing.peers.debezium.case import SCHEMALESS
from testing.peers.debezium.sides import JAVA, Highwater
from testing.peers.debezium.topics import RawRecord
from testing.simulators.registry import Registry
from testing.support.mysql import Database
from testing.support.paths import DEBEZIUM_SCRIPT
from testing.support.server import build
from testing.support.waiting import wait_until

TIMEOUT = 180
PACKAGE = "io.apicurio.registry.utils.converter."
SETUP = """
    CREATE DATABASE shop;
    CREATE TABLE shop.t (id INT, name VARCHAR(9), amount DECIMAL(6,2), day DATE, moment DATETIME(6), data BLOB,
        small TINYINT, ratio DOUBLE, state ENUM('a','b'), place POINT, n INT NOT NULL DEFAULT 7,
        PRIMARY KEY (id, name));
    INSERT INTO shop.t VALUES
        (0, 'é', -1.5, '2020-01-02', '2020-01-02 03:04:05.000006', x'00ff', -8, 0.1, 'b', POINT(1, 2), 1);
    INSERT INTO shop.t (id, name) VALUES (1, '');"""


@dataclass(frozen=True)
class Case:
    """One converter. With `api` 3, Highwater gets no options, and Apicurio's imitate the defaults of its client 3."""

    name: str
    converter: str
    options: Mapping[str, str] = field(default_factory=dict)
    api: int = 2


IN_DATA = {"apicurio.registry.headers.enabled": "false"}
CONFLUENT = IN_DATA | {"apicurio.registry.as-confluent": "true", "apicurio.registry.use-id": "contentId"}
CASES = [
    Case("avro", "AvroConverter"),
    Case("avro_in_data", "AvroConverter", IN_DATA),
    Case("avro_confluent", "AvroConverter", CONFLUENT),
    Case("avro_references", "AvroConverter", {"apicurio.registry.dereference-schema": "false"}),
    Case("avro_api3", "AvroConverter", CONFLUENT, api=3),
    Case("json", "ExtJsonConverter"),
]


class Referee:
    """The database, the registry and Highwater."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.database, self.registry, self.highwater = Database(), Registry(), Highwater(build(), folder)
        self.failures: list[str] = []
        for part in (self.database, self.registry, self.highwater):
            part.start()
            stack.callback(part.stop)
        self.database.run(SETUP)

    def options(self, case: Case, api: int = 2) -> dict[str, str]:
        """Returns the options of a case's converter for a version of the registry's API."""
        url = f"{self.registry.url}/apis/registry/v{api}"
        own = case.options if api == 2 else {}
        return {"apicurio.registry.url": url, "apicurio.registry.auto-register": "true", **own}

    def create(self, name: str, converters: Mapping[str, str]) -> None:
        """Creates a connector whose topic prefix is its name."""
        config = {"connector.class": "mysql", "topic.prefix": name, "database.include.list": "shop"}
        self.highwater.create(name, config | self.database.login() | dict(converters))

    def records(self, name: str, count: int) -> list[RawRecord]:
        """Waits until a connector has written a number of records, and returns them."""

        def arrived() -> list[RawRecord]:
            assert self.highwater.reader
            if error := self.highwater.error(name):
                raise RuntimeError(f"{name}: {error}")
            records = self.highwater.reader.poll().get(f"{name}.shop.t", [])
            return records if len(records) >= count else []

        return list(wait_until(f"{name} has {count} records", arrived, TIMEOUT))

    def convert(self, cases: Sequence[Case]) -> dict[str, list[Any]]:
        """Returns the results of Convert.java for the key and the value of both rows of each case."""
        inputs = [
            {"class": PACKAGE + case.converter, "options": self.options(case), "topic": record.topic}
            | {"is_key": is_key, "data": (data or b"").hex(), "headers": schema_headers(record)}
            for case in cases
            for record in self.records(case.name, 2)[:2]
            for is_key, data in ((True, record.key), (False, record.value))
        ]
        files = [subprocess.check_output([DEBEZIUM_SCRIPT, part], text=True) for part in ("mysql", "avro")]
        classpath = ":".join(Path(file.strip()).read_text() for file in files)
        command = [*JAVA, "-cp", classpath, str(Path(__file__).with_name("Convert.java"))]
        text = "".join(f"{json.dumps(line)}\n" for line in inputs)
        results = list(map(json.loads, subprocess.check_output(command, input=text.encode(), timeout=600).splitlines()))
        return {case.name: results[4 * number : 4 * number + 4] for number, case in enumerate(cases)}

    def expect(self, what: str, theirs: object, ours: object) -> None:
        """Notes a failure if two values differ."""
        if theirs != ours:
            self.failures.append(f"FAILED {what}: Apicurio {theirs}, Highwater {ours}")

    def run(self, cases: Sequence[Case]) -> None:
        """Runs the cases."""
        self.create("plain", SCHEMALESS)
        for case in cases:
            options = {f".{key}": text for key, text in self.options(case, case.api).items()}
            options[""] = PACKAGE + case.converter
            sides = ("key", "value")
            self.create(case.name, {f"{side}.converter{key}": text for side in sides for key, text in options.items()})
        results = self.convert(cases)
        plain = [json.loads(data or b"") for record in self.records("plain", 2) for data in (record.key, record.value)]
        for case in cases:
            read = [result.get("value", result) for result in results[case.name]]
            self.expect(f"{case.name} rows", list(map(row_of, read)), list(map(row_of, plain)))
            self.forget_schemas(case.name)
        self.database.run("UPDATE shop.t SET n = 2 WHERE id = 0")
        for case in cases:
            self.compare_update(case, *results[case.name][:2])

    def forget_schemas(self, name: str) -> None:
        """Restarts a connector with new converters. A restart without a change of configuration keeps their caches."""
        rest, path = self.highwater.api.rest, f"/connectors/{name}"
        rest("PUT", f"{path}/stop")
        wait_until(f"{name} has stopped", lambda: not rest("GET", f"{path}/status")["tasks"], TIMEOUT)
        rest("PATCH", f"{path}/config", {"offset.flush.interval.ms": "999"})
        rest("PUT", f"{path}/resume")

    def compare_update(self, case: Case, key: Any, value: Any) -> None:
        """Compares the record of an update with the key and the value that Apicurio wrote for the same row."""

        def update() -> RawRecord | None:
            # A restart may repeat snapshot rows. Only an update has an old row, and so this text twice.
            return next((it for it in self.records(case.name, 3) if (it.value or b"").count("é".encode()) == 2), None)

        record = wait_until(f"{case.name} has the update", update, TIMEOUT)
        self.expect(f"{case.name} key", key.get("data"), (record.key or b"").hex())
        self.expect(f"{case.name} headers", key.get("headers", {}) | value.get("headers", {}), schema_headers(record))


def row_of(part: Any) -> Any:
    """Returns the new row of an envelope, or a key itself."""
    return part.get("after", part)


def schema_headers(record: RawRecord) -> dict[str, str]:
    """Returns Apicurio's headers of a record, in hexadecimal."""
    return {name: (value or b"").hex() for name, value in record.headers if name.startswith("apicurio.")}


def main() -> int:
    """Runs the selected cases and returns the exit code."""
    names = [name for name in os.environ.get("CASES", "").split(",") if name]
    if unknown := set(names) - {case.name for case in CASES}:
        sys.exit(f"Unknown cases: {', '.join(unknown)}. The cases are: {', '.join(case.name for case in CASES)}")
    cases = [case for case in CASES if not names or case.name in names]
    with tempfile.TemporaryDirectory(prefix="highwater-apicurio-") as folder, ExitStack() as stack:
        referee = Referee(Path(folder), stack)
        referee.run(cases)
    print("\n".join([*referee.failures, json.dumps({"cases": len(cases), "failed": len(referee.failures)})]))
    return 1 if referee.failures else 0


if __name__ == "__main__":
    sys.exit(main())
