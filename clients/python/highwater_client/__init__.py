"""Reads a Highwater data stream from a durable checkpoint.

A `Consumer` yields batches and reconnects when its connection is lost. The application makes the effect of a batch
durable and then commits the batch, or does both in one transaction of its store. A batch that was not committed is
delivered again.

    consumer = Consumer(Options("ws://127.0.0.1:8083", "shop", "billing"), FileStore("checkpoints"))
    for batch in consumer:
        for change in batch.changes:
            print(change)
        consumer.commit(batch)

`AsyncConsumer` does the same with asyncio. `LiveTable` is a map that stays equal to a table.
`highwater_client.postgres` has the PostgreSQL stores. It needs the `postgres` extra.
"""

from ._table_copy import Row
from .async_consumer import AsyncConsumer
from .batch import Batch, Gap
from .change import Cell, Change, Cut, Masked, Missing
from .consumer import Consumer
from .errors import Bounds, CheckpointTaken, Edge, Error, Incomplete, Refused
from .file import FileStore
from .live_table import LiveTable
from .memory import MemoryStore
from .options import Login, Options, Tls
from .schema_change import SchemaAction, SchemaChange, SchemaColumn
from .sqlite import SqliteStore
from .status import Status
from .store import AsyncStore, Checkpoint, Scope, Store

__all__ = [
    "AsyncConsumer", "AsyncStore", "Batch", "Bounds", "Cell", "Change", "Checkpoint", "CheckpointTaken", "Consumer",
    "Cut", "Edge", "Error", "FileStore", "Gap", "Incomplete", "LiveTable", "Login", "Masked", "MemoryStore", "Missing",
    "Options", "Refused", "Row", "SchemaAction", "SchemaChange", "SchemaColumn", "Scope", "SqliteStore", "Status",
    "Store", "Tls",
]  # fmt: skip
