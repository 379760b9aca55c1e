"""The destinations of the conformance suite. Each is read by a program that shares no code with Highwater."""

import json
from pathlib import Path
from typing import Any, ClassVar

from testing.e2e.destinations.trail import Trail
from testing.support import iceberg_readers as readers
from testing.support.pipeline_test import PipelineTest, Settings
from testing.support.postgres_source import Cluster, cheap_verifier


class DestinationTest(PipelineTest):
    """The trail has a table `t` with a key, and a table `bag` without one, in which a repeat would show."""

    code_prefix: ClassVar[str]

    def setUp(self) -> None:
        super().setUp()
        self.highwater("topic", "create", self.topic)
        self.highwater("topic", "create", f"{self.topic}.schema", "cleanup.policy=compact")
        self.trail = Trail(self.server.kafka, self.topic)
        self.trail.describe("t", "*id integer, note text")
        self.trail.describe("bag", "note text")

    def config(self) -> dict[str, str]:
        return {"topics": self.topic, "offset.flush.interval.ms": "100"}

    def rows(self, table: str) -> list[dict[str, Any]]:
        """Returns a table's rows, or none if it does not exist."""
        raise NotImplementedError

    def insert(self, note: str) -> None:
        self.trail.insert("bag", note=note)

    def delivered(self) -> str:
        return str(self.rows("bag"))

    def fact(self, name: str) -> Any:
        return self.task().get("highwater", {}).get("facts", {}).get(name)

    def reaches(self, offset: int) -> None:
        self.wait(
            f"offset {offset} is committed",
            lambda: self.offset().get("kafka_offset") == offset or self.task().get("state") == "FAILED",
        )
        self.assertEqual(self.offset().get("kafka_offset"), offset, self.task())

    def settle(self) -> None:
        """Waits until the sink reports the whole trail as committed."""
        self.reaches(int(self.shell(f"kcat -Q -b {self.server.kafka} -t {self.topic}:0:-1").split()[-1]))

    def has(self, table: str, *rows: str, columns: str = "") -> None:
        """Compares without waiting, because a committed offset promises the rows. Values are separated by spaces."""
        found = [" ".join(str(row[name]) for name in columns.split() or row) for row in self.rows(table)]
        self.assertCountEqual(found, rows)

    def shows(self, table: str, *rows: str, columns: str = "") -> None:
        self.settle()
        self.has(table, *rows, columns=columns)

    def restart(self, settings: Settings | None = None) -> None:
        self.stop()
        self.resume(settings)

    def move_offset(self, offset: int) -> None:
        """Resumes the stopped sink at this offset."""
        partition = {"kafka_topic": self.topic, "kafka_partition": 0}
        self.rest("PATCH", "/offsets", {"offsets": [{"partition": partition, "offset": {"kafka_offset": offset}}]})
        self.resume()

    def warns(self, text: str) -> None:
        self.wait(f"the status warns of {text}", lambda: text in (self.fact("warnings") or ""))

    def has_no_warning(self) -> None:
        self.wait("no warning remains", lambda: self.fact("rows_written") and not self.fact("warnings"))


class SqlDestination(DestinationTest):
    code_prefix = "SQL_SINK"
    cluster: ClassVar[Cluster]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.run(f"CREATE ROLE sink LOGIN PASSWORD '{cheap_verifier('sink-password')}'")

    def setUp(self) -> None:
        super().setUp()
        self.cluster.run(f"CREATE DATABASE {self.name} OWNER sink")

    def config(self) -> dict[str, str]:
        return super().config() | {
            "connector.class": "SqlSink",
            "connection.url": f"postgres://sink@127.0.0.1:{self.cluster.port}/{self.name}",
            "connection.password": "sink-password",
            "schema.evolution": "follow",
        }

    def rows(self, table: str) -> list[dict[str, Any]]:
        if not self.cluster.run(f"SELECT to_regclass('{table}')", self.name):
            return []
        return list(json.loads(self.cluster.run(f"SELECT json_agg({table}) FROM {table}", self.name) or "[]"))


class IcebergDestination(DestinationTest):
    code_prefix = "ICEBERG"
    namespace = "public"

    @property
    def lake(self) -> Path:
        return self.folder / "files" / self.name

    def config(self) -> dict[str, str]:
        return super().config() | {
            "connector.class": "IcebergSink",
            "iceberg.warehouse": str(self.lake),
            "iceberg.commit.interval.ms": "100",
        }

    def rows(self, table: str) -> list[dict[str, Any]]:
        hints = self.lake.glob(f"{self.namespace}/{table}/metadata/version-hint.text")
        return [row for hint in hints for row in readers.rows(hint.parents[1])]
