"""Adds partitions to a topic, for which kcat and `highwater topic` have no command."""

import socket
import struct

TIMEOUT_SECONDS = 60


def add_partitions(broker: str, topic: str, total: int) -> None:
    """Sends version 0 of the CreatePartitions request, and waits for its answer."""
    header = struct.pack(">hhih", 37, 0, 1, -1)
    body = struct.pack(f">ih{len(topic)}siii?", 1, len(topic), topic.encode(), total, -1, TIMEOUT_SECONDS * 1000, False)

    host, port = broker.split(":")
    with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as connection:
        connection.sendall(struct.pack(">i", len(header + body)) + header + body)
        connection.recv(4096)
