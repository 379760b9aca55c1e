"""Turns the messages of one connection into runs of changes that can be checkpointed."""

import logging
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from .batch import Gap
from .change import Change
from .errors import Error, Incomplete, Refused, too_large
from .exact_json import Record, loads
from .options import Options
from .status import Status
from .store import Scope

_LOG = logging.getLogger("highwater_client")
_INCOMPLETE_HISTORY = (
    "retention has deleted the start of the history, so rows may be missing; "
    "to get every row, start a new consumer with begin=snapshot"
)


@dataclass
class Run:
    """Consecutive changes, and the position after them."""

    changes: list[Change] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)
    caught_up: bool = False
    pos: str = ""


class Assembler:
    """Holds back incomplete records and transactions."""

    def __init__(self, options: Options, status: Status) -> None:
        self._options, self._status = options, status
        self._tables: dict[str | None, Record] = {}
        self._chunks: list[str] = []
        self._open: set[str] = set()  # by csn: transactions of different redo threads can interleave
        self._held, self._ready = Run(), Run()
        self._held_bytes = 0

    def runs(self, messages: Iterable[bytes]) -> Iterator[Run]:
        """Yields the complete changes that precede an error before raising it."""
        for message in messages:
            fault = self._push(message)
            ready, self._ready = self._ready, Run()
            if ready.pos:
                yield ready
            if fault:
                raise fault

    def _push(self, message: bytes) -> Error | None:
        self._status.bytes += len(message)
        try:
            for item in loads(message):
                if (record := self._joined(_unwrapped(item))) is not None:
                    self._record(record)
                    self._release()
        except Error as error:
            return error
        except (ValueError, TypeError, KeyError) as error:
            return Error("unreadable", f"a message is not an array of records: {error}")
        if self._open or self._chunks:
            self._held_bytes += len(message)
        return too_large() if self._held_bytes > self._options.max_bytes else None

    def _joined(self, record: Record) -> Record | None:
        """Returns the record itself, or the record that a last chunk completes."""
        kind = record.get("op_type")
        if kind == "ERROR":
            raise Refused(record, "unreadable", record.get("retry") in ("now", "later"))
        if kind != "CHUNK" and not self._chunks:
            return record
        if kind != "CHUNK" or record["index"] != len(self._chunks):
            raise Error("unreadable", "a chunk is missing")
        self._chunks.append(record["text"])
        if not record["last"]:
            return None
        text, self._chunks = "".join(self._chunks), []
        return dict(loads(text))

    def _record(self, record: Record) -> None:
        match record.get("op_type"):
            case None if "$schema" in record:
                pass
            case "STREAM_METADATA":
                self._metadata(record)
            case "OBJECT_METADATA":
                self._tables[record.get("qual_table", "")] = record
            case "CAUGHT_UP" | "HEARTBEAT":
                self._heartbeat(record)
            case "COMMIT" if record["csn"] in self._open:
                self._open.remove(record["csn"])
            case "GAP" if isinstance(record.get("pos"), str):
                self._skipped_row(record)
            case "GAP":
                self._open.clear()  # their ends may lie in it
                self._gap(record["code"], record["what"])
            case str() if isinstance(record.get("pos"), str):
                self._change(record)
            case _:  # skipping it could lose a change
                raise Error("unreadable", "a record has no op_type, pos, csn or transInd")

    def _metadata(self, record: Record) -> None:
        self._status.contract = record.get("contract")
        self._status.metadata = record
        if record.get("begin", {}).get("history") == "incomplete":
            self._status.history_incomplete = True
            _LOG.warning("%s: %s", Scope(self._options.stream, self._options.consumer), _INCOMPLETE_HISTORY)

    def _skipped_row(self, record: Record) -> None:
        """Handles a gap that takes the place of one row. No COMMIT follows it directly."""
        self._gap(record["code"], record["what"], record.get("qual_table"))
        self._advance(record)
        if record.get("transInd") in ("E", "W") or record.get("unfinished"):
            self._open.discard(record.get("csn", ""))

    def _advance(self, record: Record) -> None:
        """Takes the record's position and enters its transaction."""
        if self._options.whole_transactions and "transInd" in record:
            self._open.add(record["csn"])
            if record.get("headless"):
                self._gap("transaction_incomplete", f"the start of transaction {record['csn']} is missing")
        self._held.pos = record["pos"]

    def _change(self, record: Record) -> None:
        self._advance(record)
        self._held.changes.append(Change(record, self._tables.get(record.get("qual_table"))))

    def _heartbeat(self, record: Record) -> None:
        """A heartbeat has a position only between transactions, so a transaction that is still open will never end."""
        self._status.heartbeat = record
        if record.get("pos"):
            self._held.pos, self._held.caught_up = record["pos"], record.get("lag") == "0"
            while self._open:
                self._gap("transaction_incomplete", f"the end of transaction {self._open.pop()} is missing")

    def _gap(self, code: str, what: str, table: str | None = None) -> None:
        if not self._options.accept_gaps:
            raise Incomplete(code, f"{what}; reconcile, then resume with accept_gaps")
        self._held.gaps.append(Gap(code, what, table))

    def _release(self) -> None:
        if self._held.pos and not self._open:
            self._ready.changes += self._held.changes
            self._ready.gaps += self._held.gaps
            self._ready.caught_up |= self._held.caught_up
            self._ready.pos = self._held.pos
            self._held, self._held_bytes = Run(), 0


def _unwrapped(item: Record) -> Record:
    """Returns the record inside a CloudEvent. A row can have a column `specversion`, but it also has `op_type`."""
    return dict(item["data"] if "specversion" in item and "op_type" not in item else item)
