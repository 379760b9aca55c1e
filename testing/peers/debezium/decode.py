"""Turns stored records into JSON documents."""

import json
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from testing.peers.debezium.sides import JAVA, classpath
from testing.peers.debezium.topics import RawRecord
from testing.simulators.registry import APICURIO_PATH, Registry


def read_avro(registry: Registry, records: Sequence[RawRecord]) -> dict[bytes, Any]:
    """Decodes keys and values with Apicurio's deserializer, in one JVM."""
    inputs = list({data for record in records for data in (record.key, record.value) if data})
    if not inputs:
        return {}
    program = Path(__file__).with_name("ReadAvro.java")
    command = [*JAVA, "-cp", classpath(), str(program), registry.url + APICURIO_PATH]
    output = subprocess.check_output(command, input="".join(f"{data.hex()}\n" for data in inputs).encode(), timeout=300)
    return dict(zip(inputs, map(json.loads, output.splitlines()), strict=True))


def document(record: RawRecord, avro: Mapping[bytes, Any]) -> dict[str, Any]:
    """Returns a record with its key, value and headers parsed."""

    def parse(data: bytes | None) -> Any:
        if data is None:
            return None
        if data in avro:
            return avro[data]
        try:
            parsed = json.loads(data)
        except ValueError:
            return data.decode(errors="backslashreplace")
        # Scalars stay text, so that `null` differs from a tombstone and `"a"` differs from `a`.
        return parsed if isinstance(parsed, dict | list) else data.decode()

    return {
        "topic": record.topic,
        "partition": record.partition,
        "key": parse(record.key),
        "value": parse(record.value),
        "headers": [[name, parse(value)] for name, value in record.headers],
    }
