"""Debezium Engine and Highwater with ExtractNewRecordState and Avro, for `make bench-postgres`."""

import io
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any

from testing.benchmarks.contenders import PATIENCE, Debezium, Highwater
from testing.benchmarks.rows import TABLE, Digest
from testing.simulators.registry import Registry
from testing.support import processes
from testing.support.paths import DEBEZIUM_SCRIPT
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, DATABASE, Postgres

HERE = Path(__file__).resolve().parent

COMMON = {
    "decimal.handling.mode": "string",
    "transforms": "unwrap",
    "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
}
# The magic byte and the schema id.
WIRE_HEADER_BYTES = 5


def read_long(stream: IO[bytes]) -> int:
    """Reads an Avro int or long, which is a zigzag varint."""
    number = shift = 0
    while True:
        byte = stream.read(1)[0]
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return (number >> 1) ^ -(number & 1)


def read_rows(stream: IO[bytes]) -> Iterator[list[int | str]]:
    """Reads length-prefixed Avro values. A row has two numbers and four strings, none of which is optional."""
    while length := stream.read(4):
        value = io.BytesIO(stream.read(int.from_bytes(length))[WIRE_HEADER_BYTES:])
        yield [read_long(value), read_long(value), *(value.read(read_long(value)).decode() for _ in range(4))]


def digest_of(stream: IO[bytes]) -> Digest:
    """Returns the digest of length-prefixed Avro values."""
    digest = Digest()
    for row in read_rows(stream):
        digest.add(row)
    return digest


class DebeziumAvro(Debezium):
    """Debezium Engine with Apicurio's Avro converter. The records are discarded."""

    name = "debezium_avro"

    def __init__(self, postgres: Postgres, folder: str, registry: Registry) -> None:
        super().__init__(postgres, folder)
        self.registry = registry
        file = subprocess.check_output([DEBEZIUM_SCRIPT, "avro"], text=True).strip()
        self.classpath += ":" + Path(file).read_text()

    def digest(self, slot: str, rows: int, _end: str) -> Digest:
        """Drains a slot into a file and reads the rows from it."""
        out = Path(self.folder, "debezium.avro")
        child = self._start(slot, rows, str(out))
        child.wait()
        self._said(child)
        with out.open("rb") as file:
            return digest_of(file)

    def _start(self, slot: str, rows: int, *out: str) -> Any:
        properties = {
            "name": "bench",
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "offset.storage": "org.apache.kafka.connect.storage.MemoryOffsetBackingStore",
            "database.hostname": "127.0.0.1",
            "database.port": self.postgres.port,
            "database.user": ADMIN,
            "database.password": ADMIN_PASSWORD,
            "database.dbname": DATABASE,
            "topic.prefix": "bench",
            "plugin.name": "pgoutput",
            "slot.name": slot,
            "publication.name": "bench",
            "publication.autocreate.mode": "disabled",
            "table.include.list": f"public.{TABLE}",
            "snapshot.mode": "no_data",
            **COMMON,
            **self.registry.converter("debezium"),
        }
        path = Path(self.folder, f"{slot}.properties")
        path.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        command = ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", self.classpath]
        command += [str(HERE / "DrainAvro.java"), str(path), str(rows), *out]
        return processes.start(command, self._log(), stdout=subprocess.PIPE, encoding="utf-8")


class HighwaterAvro(Highwater):
    """Highwater with Debezium's defaults, which writes the records to the table's topic in its embedded log."""

    name = "highwater_avro"

    def __init__(self, postgres: Postgres, folder: str, binary: str, registry: Registry) -> None:
        super().__init__(postgres, folder, binary)
        self.registry = registry

    def digest(self, slot: str, rows: int, _end: str) -> Digest:
        """Drains a slot and reads the rows from the topic with kcat."""
        server = self._start(slot)
        try:
            self._drain(server, slot, rows)
            command = ["kcat", "-C", "-b", server.kafka, "-t", f"{slot}.public.{TABLE}", "-o", "beginning"]
            command += ["-c", str(rows), "-q", "-f", "%R%s"]
            return digest_of(io.BytesIO(subprocess.check_output(command, timeout=PATIENCE)))
        finally:
            server.stop()

    def _connector(self, slot: str) -> dict[str, str]:
        direct: dict[str, str] = super()._connector(slot)
        return direct | {"debezium.defaults": "true"} | COMMON | self.registry.converter("highwater")


def avro_contenders(postgres: Postgres, folder: str, binary: str) -> list[Debezium | Highwater]:
    """Returns both contenders. Their mock registry runs in a thread until the process exits."""
    registry = Registry()
    registry.start()
    return [DebeziumAvro(postgres, folder, registry), HighwaterAvro(postgres, folder, binary, registry)]
