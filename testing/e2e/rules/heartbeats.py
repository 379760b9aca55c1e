"""Reads the heartbeat on which a live table bases `is_live`."""

import json
from contextlib import closing

from testing.support.server import Server
from testing.support.websocket import WebSocket


def stale_tables(server: Server, stream: str) -> object:
    """Returns the stale tables in a new connection's first heartbeat, or None."""
    with closing(WebSocket(f"ws://{server.http}/services/v2/stream/{stream}?begin=now&heartbeat=1")) as socket:
        records = (record for message in socket.messages() for record in json.loads(message))
        return next(record["capture"].get("stale") for record in records if "capture" in record)
