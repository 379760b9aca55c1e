"""Reads and writes the topics of a broker with librdkafka."""

import re
import threading
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from testing.support.waiting import wait_until

TIMEOUT = 120
LISTING_INTERVAL = 0.3
INTERNAL_TOPIC = re.compile(r"highwater\.|_(?!_debezium)")


@dataclass(frozen=True)
class RawRecord:
    """A record as it is stored."""

    topic: str
    partition: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]


class Reader:
    """Follows all topics of a broker from their beginning. Several threads may use one reader."""

    def __init__(self, bootstrap: str) -> None:
        self.consumer = Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": "compat",
                "enable.auto.commit": False,
                "enable.partition.eof": True,
                "fetch.wait.max.ms": 200,
                "log_level": 3,
            }
        )
        self.lock = threading.Lock()
        self.records: dict[str, list[RawRecord]] = defaultdict(list)
        self.assigned: set[tuple[str, int]] = set()
        self.ended: set[tuple[str, int]] = set()
        self.next_listing = 0.0

    def poll(self) -> dict[str, list[RawRecord]]:
        """Returns the records that have been read so far, by topic."""
        with self.lock:
            if time.monotonic() >= self.next_listing:
                self.assign_new_partitions()
                self.next_listing = time.monotonic() + LISTING_INTERVAL
            for message in self.consumer.consume(10_000, 0):
                topic, partition, error = message.topic(), message.partition(), message.error()
                if error is None:
                    record = RawRecord(topic, partition, message.key(), message.value(), message.headers() or [])
                    self.records[topic].append(record)
                elif error.code() == KafkaError._PARTITION_EOF:
                    self.ended.add((topic, partition))
                else:
                    raise RuntimeError(f"cannot read {topic}: {error}")
            return {topic: list(records) for topic, records in self.records.items()}

    def assign_new_partitions(self) -> None:
        """Starts to read the partitions that were created since the last call."""
        topics = self.consumer.list_topics(timeout=TIMEOUT).topics
        wanted = {name: topic for name, topic in topics.items() if not INTERNAL_TOPIC.match(name)}
        new = {(name, number) for name, topic in wanted.items() for number in topic.partitions} - self.assigned
        if new:
            self.consumer.incremental_assign([TopicPartition(name, number, OFFSET_BEGINNING) for name, number in new])
            self.assigned |= new

    def close(self) -> None:
        """Closes the consumer."""
        with self.lock:
            self.consumer.close()


def read_all(bootstrap: str) -> list[RawRecord]:
    """Reads every partition to its current end. Records are ordered by topic, partition and offset."""
    reader = Reader(bootstrap)
    topics: dict[str, list[RawRecord]] = {}

    def has_ended() -> bool:
        topics.update(reader.poll())
        return reader.assigned <= reader.ended

    try:
        wait_until("every partition ends", has_ended, TIMEOUT, details=lambda: sorted(reader.assigned - reader.ended))
        records = [record for each in topics.values() for record in each]
        return sorted(records, key=lambda record: (record.topic, record.partition))
    finally:
        reader.close()


def create(bootstrap: str, topic: str) -> None:
    """Creates a topic with one partition."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 3})
    admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(TIMEOUT)


def produce(bootstrap: str, topic: str, key: str, value: str) -> None:
    """Writes one record."""
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 3})
    producer.produce(topic, key=key, value=value)
    if producer.flush(TIMEOUT):
        raise TimeoutError(f"cannot write to {topic}")
