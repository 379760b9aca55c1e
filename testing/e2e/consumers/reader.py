"""A consumer that keeps every record, and often disconnects and resumes on any server."""

import json
import random
import threading
from collections import Counter
from contextlib import closing
from urllib.parse import urlencode

from testing.e2e.consumers.comparison import Record
from testing.support.websocket import Closed, Refused, WebSocket


class Reader(threading.Thread):
    """Reads the stream `shop` with the parameters in `query`."""

    def __init__(self, servers: list[str], query: dict[str, str], seed: float) -> None:
        super().__init__(name=f"the consumer with {query}", daemon=True)
        self.records: list[Record] = []
        self.counts: Counter[str] = Counter()
        self.last_error = ""
        # Set when retention may overtake this consumer, which then starts over.
        self.may_expire = False
        self.stopped = threading.Event()
        self._servers, self._query, self._random = servers, query, random.Random(seed)
        self._begin = query["begin"]
        self._open_snapshots: set[str] = set()
        self._requested = self._confirmed = 0

    def request_catch_up(self) -> None:
        """Asks for a new connection, whose CAUGHT_UP covers everything that is in the log now."""
        self._requested += 1

    def has_caught_up(self) -> bool:
        """Returns whether that CAUGHT_UP has arrived."""
        assert self.is_alive(), f"{self.name} stopped; its last error was {self.last_error}"
        return self._confirmed == self._requested

    def run(self) -> None:
        while not self.stopped.is_set():
            try:
                self._read_connection()
            except Refused as refusal:
                self._handle(json.loads(refusal.body), is_retryable=refusal.status >= 500)
            except (Closed, OSError) as error:
                self._handle({"what": str(error)}, is_retryable=True)

    def _read_connection(self) -> None:
        request, remaining = self._requested, self._random.choice([1, 7, 40, 200, 1000])
        query = urlencode(self._query | {"begin": self._begin, "heartbeat": "1"})
        with closing(WebSocket(f"ws://{self._random.choice(self._servers)}/services/v2/stream/shop?{query}")) as socket:
            self.counts["resumes inside a snapshot"] += bool(self._open_snapshots)
            for record in (record for message in socket.messages() for record in json.loads(message)):
                operation = record.get("op_type")
                if operation in ("ERROR", "GAP"):
                    return self._handle(record, is_retryable=record.get("retry") in ("now", "later"))
                self._begin = record.get("pos", self._begin)
                if operation == "CAUGHT_UP":
                    self._confirmed = request
                elif operation != "HEARTBEAT" and "pos" in record:
                    self._keep(record)
                    remaining -= 1
                if not remaining or request != self._requested or self.stopped.is_set():
                    break

    def _keep(self, record: Record) -> None:
        self.records.append(record)
        if record["op_type"] == "SNAPSHOT_BEGIN":
            self._open_snapshots.add(record["qual_table"])
        elif record["op_type"] == "SNAPSHOT_END":
            self._open_snapshots.discard(record["qual_table"])

    def _handle(self, error: Record, is_retryable: bool) -> None:
        self.last_error = str(error)
        if self.may_expire and error.get("code") in ("position_gone", "records_purged"):
            self.records, self._begin, self._open_snapshots = [], self._query["begin"], set()
            self.counts["consumers overtaken by retention"] += 1
        elif not is_retryable:
            self.stopped.set()
        self.stopped.wait(0.2)
