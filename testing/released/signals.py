"""Holds a source's snapshots with Debezium's signals, so that a recording can stop inside one."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

from testing.released.harness import Highwater, Json
from testing.released.resume import offset_record, read_topic
from testing.released.stored import topic_command


def prepare_signals(server: Highwater, source: str) -> dict[str, str]:
    """Creates the signal topic of a source, and returns the settings with which the source reads it."""
    topic_command(server, "create", f"{source}-signal", "retention.ms=-1")
    return {"signal.enabled.channels": "kafka", "signal.kafka.topic": f"{source}-signal"}


def send_signal(server: Highwater, source: str, kind: str, data: Json | None = None) -> None:
    """Writes one of Debezium's signals."""
    signal = {"id": kind, "type": kind, "data": data or {}}
    server.kcat("-P", "-t", f"{source}-signal", "-k", source, stdin=json.dumps(signal))


def request_baseline(server: Highwater, topic: str, table: str) -> None:
    """Writes to a source's own signal topic what the server writes for a new consumer."""
    signal = {"id": f"baseline-{table}", "type": "baseline", "data": {"tables": [table]}}
    server.kcat("-P", "-t", topic, stdin=json.dumps(signal))


def wait_until_stored(server: Highwater, source: str, text: str) -> None:
    """Waits until a source's offset or state topic has a text. A barrier would wait for the paused snapshots."""

    def is_stored() -> bool:
        records = [offset_record(server, source), *read_topic(server, f"{source}.state")]
        return any(text in str(record.value).replace("\\", "") for record in records)

    server.wait_for_connector(source, f"has stored {text}", is_stored)


@contextmanager
def paused_inside_snapshot(
    server: Highwater, source: str, chunk_setting: str = "incremental.snapshot.chunk.size"
) -> Iterator[None]:
    """Pauses the snapshot that the block causes, soon after its first rows."""
    server.stop_connector(source)
    end = server.end_offset(source)
    yield
    server.resume_connector(source, {chunk_setting: "1", "offset.flush.interval.ms": "100"})
    server.kcat("-C", "-t", source, "-o", str(end), "-c", "6")
    # A stop takes effect sooner than a signal.
    server.stop_connector(source)
    send_signal(server, source, "pause-snapshot")
    server.resume_connector(source)
    wait_until_stored(server, source, 'paused":true')
    server.stop_connector(source)
    server.resume_connector(source, {chunk_setting: "300"})
