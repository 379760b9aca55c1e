"""Runs one case on both sides."""

import os
import time
from collections.abc import Sequence
from contextlib import suppress

from testing.peers.debezium import topics
from testing.peers.debezium.case import MARKER_TABLE, Await, Case, Produce
from testing.peers.debezium.sides import Highwater
from testing.simulators.registry import Registry
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, Postgres

# Only a case that fails waits this long.
TIMEOUT = float(os.environ.get("COMPAT_TIMEOUT", "180"))


def belongs_to(topic: str, case: Case) -> bool:
    """Returns whether a topic is one of a case's."""
    return topic.startswith(f"{case.name}.") or topic == f"__debezium-heartbeat.{case.name}"


class Scenario:
    """The run of a case. After a side has failed, the other side continues alone."""

    def __init__(self, case: Case, postgres: Postgres, registry: Registry, sides: Sequence[Highwater]) -> None:
        self.case = case
        self.postgres = postgres
        self.registry = registry
        self.sides = sides
        self.errors: dict[str, str] = {}
        self.last_transaction = ""

    def run(self) -> None:
        """Runs the SQL, and returns when both sides have written all its records or have failed."""
        case = self.case
        self.postgres.run(f'CREATE DATABASE "{case.name}";', database="postgres")
        self.sql(MARKER_TABLE + case.setup + case.marker.format(number=0, text="marker-0"))
        for side in self.sides:
            for topic in case.input_topics:
                topics.create(side.broker, topic)
            try:
                side.create(case.name, self.config(side))
            except (RuntimeError, OSError) as error:
                self.errors[side.name] = str(error)
        # Marker 0 ends the snapshot, and marker 1 shows that streaming has begun.
        self.wait(None, ["marker-0"])
        self.mark(1)
        for step in case.steps:
            if isinstance(step, Await):
                self.wait(step.topic, step.texts)
            elif isinstance(step, Produce):
                for side in self.sides:
                    topics.produce(side.broker, step.topic, step.key, step.value)
            else:
                self.sql(step)
        # Marker 2 may overtake records for other partitions that are sent with it. Marker 3 is written after marker 2
        # has arrived, so it is in a later request on the same connection.
        self.mark(2)
        self.mark(3)
        for side in self.sides:
            with suppress(RuntimeError, OSError):  # A rejected connector does not exist.
                side.delete(case.name)

    def config(self, side: Highwater) -> dict[str, str]:
        """Returns the connector configuration. Each side has its own slot and publication."""
        config = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "127.0.0.1",
            "database.port": str(self.postgres.port),
            "database.user": ADMIN,
            "database.password": ADMIN_PASSWORD,
            "database.dbname": self.case.name,
            "topic.prefix": self.case.name,
            "plugin.name": "pgoutput",
            "slot.name": f"{self.case.name}_<side>",
            "publication.name": "<side>",
            "topic.creation.default.partitions": "1",
            "topic.creation.default.replication.factor": "1",
            **self.case.config,
            **(self.registry.converter(side.name) if self.case.avro else {}),
        }
        return {key: text.replace("<side>", side.name).replace("<broker>", side.broker) for key, text in config.items()}

    def sql(self, statements: str) -> str:
        """Runs statements in the case's database."""
        return str(self.postgres.run(statements, database=self.case.name))

    def mark(self, number: int) -> None:
        """Inserts a marker row and waits for its record."""
        insert = self.case.marker.format(number=number, text=f"marker-{number}")
        self.last_transaction = self.sql(f"BEGIN; {insert} SELECT txid_current(); COMMIT;")
        self.wait(None, [f"marker-{number}"])

    def wait(self, topic: str | None, texts: Sequence[str]) -> None:
        """Waits for a record that contains all texts, in the given topic or in any topic of the case."""
        for side in self.sides:
            deadline = time.monotonic() + TIMEOUT
            polls = 0
            while side.name not in self.errors and not self.has_record(side, topic, texts):
                polls += 1
                if polls % 10 == 0 and (error := side.error(self.case.name)):
                    self.errors[side.name] = error
                elif time.monotonic() > deadline:
                    self.errors[side.name] = f"no record with {list(texts)} in {topic or 'any topic'} in {TIMEOUT} s"
                time.sleep(0.1)

    def has_record(self, side: Highwater, topic: str | None, texts: Sequence[str]) -> bool:
        """Returns whether the record that `wait` needs has arrived."""
        assert side.reader
        wanted = [text.replace("<side>", side.name).encode() for text in texts]
        return any(
            all(text in (record.key or b"") + (record.value or b"") for text in wanted)
            for name, records in side.reader.poll().items()
            if (name == topic if topic else belongs_to(name, self.case))
            for record in records
        )
