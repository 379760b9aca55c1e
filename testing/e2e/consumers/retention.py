"""Moves the start of a topic to an exact offset, in the same way on the embedded log and on Apache Kafka."""

import socket
import struct

LIST_OFFSETS, DELETE_RECORDS = 2, 21
LATEST = -1
EARLIEST = -2


def end_offset(broker: str, topic: str) -> int:
    """Returns the offset after the last record."""
    return _list_offset(broker, topic, LATEST)


def start_offset(broker: str, topic: str) -> int:
    """Returns the first offset that has not been deleted."""
    return _list_offset(broker, topic, EARLIEST)


def _list_offset(broker: str, topic: str, time: int) -> int:
    replica_id = struct.pack(">i", -1)
    response = _call(broker, LIST_OFFSETS, replica_id + _first_partition(topic, time))
    error, _timestamp, offset = struct.unpack(">hqq", response[-18:])
    assert error == 0, f"ListOffsets failed with {error}"
    return int(offset)


def delete_before(broker: str, topic: str, offset: int) -> None:
    """Deletes the records before an offset."""
    timeout_ms = struct.pack(">i", 60_000)
    response = _call(broker, DELETE_RECORDS, _first_partition(topic, offset) + timeout_ms)
    start, error = struct.unpack(">qh", response[-10:])
    assert error == 0 and start >= offset, f"DeleteRecords failed with {error}"


def _first_partition(topic: str, value: int) -> bytes:
    return struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">iiq", 1, 0, value)


def _call(broker: str, api_key: int, body: bytes) -> bytes:
    """Sends version 1 of a request, with an empty client id."""
    host, _, port = broker.rpartition(":")
    request = struct.pack(">hhih", api_key, 1, 0, 0) + body
    with socket.create_connection((host, int(port)), timeout=120) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return stream.read(int.from_bytes(stream.read(4)))
