"""Follows one table through the batches of a stream, without I/O."""

from dataclasses import dataclass

from ._table_copy import Column, RowFilter, TableCopy, unsupported
from .batch import Batch, Gap
from .change import Change
from .errors import Error, Incomplete
from .exact_json import Record

RELOAD = "table_reloading"


@dataclass(frozen=True)
class Selection:
    """The table and rows that the application asked for."""

    table: str
    where: RowFilter | None
    accept_gaps: bool


class Replica:
    """The state of one read from `begin=snapshot`.

    It follows the table through renames, until another table takes the requested name.
    """

    def __init__(self, selection: Selection, name: str) -> None:
        self.name = name
        self.copy = TableCopy(selection.where)
        self._selection = selection
        self._has_started = False
        self._has_caught_up = False
        self._is_dropped = False

    @property
    def is_complete(self) -> bool:
        """Whether the stream has caught up once, and no snapshot of the table is running or due."""
        return self._has_caught_up and self.copy.is_complete

    def is_live(self, heartbeat: Record | None) -> bool:
        """Whether the copy is complete, and the source still delivered the table at the last heartbeat."""
        capture = (heartbeat or {}).get("capture", {"state": "RUNNING"})
        is_followed = (
            capture is not None and capture["state"] == "RUNNING" and self.name not in capture.get("stale", ())
        )
        return self.is_complete and is_followed and not self._is_dropped

    def apply(self, batch: Batch, metadata: Record | None) -> bool:
        """Applies a batch, and returns whether it concerned the table. An error with the code RELOAD is not final."""
        if metadata is None:
            raise unsupported("the stream sends no STREAM_METADATA; use a stream with the default encoding")
        self._check_rules(metadata.get("filters", []))
        for change in batch.changes:
            if change.operation == "DDL":
                self._alter(change)
            elif change.table == self.name:
                self._has_started |= change.operation == "SNAPSHOT_BEGIN"
                self._is_dropped &= change.operation != "INSERT"
                self.copy.apply(change, metadata.get("omits_nulls", False))
            elif change.table == self._selection.table and change.operation == "INSERT":
                # Marks do not show that the name is in use: a renamed table's old name gets an empty snapshot.
                raise self._replaced(change.table)
        for gap in batch.gaps:
            self._check_gap(gap)
        self._has_caught_up |= batch.caught_up
        self._check_rows()
        return any(change.table == self.name for change in batch.changes)

    def _alter(self, change: Change) -> None:
        if "schema_change" in change.record.get("_truncated", {}):
            raise unsupported(f"a schema change of {change.table} was truncated; increase the stream's maxRecordSize")
        if (schema := change.schema_change) is None:
            return
        actions = {step.action: step.details for step in schema.actions}
        self._check_partition(change, actions)
        if "table_dropped" in actions:
            if schema.table == self.name and not change.record["schema_change"].get("is_displaced"):
                self.copy.clear()
                self._is_dropped = True
            return
        if actions.get("table_renamed", {}).get("from") == self.name:
            self.name = schema.table
        elif schema.table not in (self.name, self._selection.table):
            return
        elif schema.table != self.name or "table_renamed" in actions or "table_replaced" in actions:
            raise self._replaced(schema.table)
        self._has_started |= "table_created" in actions
        self._is_dropped = False
        self.copy.reshape([Column(column.name, column.id, column.key) for column in schema.columns])

    def _replaced(self, name: str) -> Error:
        self.name = name
        return Error(RELOAD, f"another table has taken the name {name}")

    def _check_rules(self, filters: list[str]) -> None:
        if "changes" in filters:
            raise unsupported("the stream omits changes; use one without operationTypes and changedColumns")
        if "values" in filters and self._selection.where is None:
            raise unsupported("the stream selects rows by value; pass the same condition as where")

    def _check_partition(self, change: Change, actions: dict[str, Record]) -> None:
        former = change.record["schema_change"] if "table_dropped" in actions else actions.get("partition_detached", {})
        if any(parent["table"] == self.name for parent in former.get("parents") or []):
            raise self._incomplete(f"the rows of partition {change.table} left {self.name}")

    def _check_gap(self, gap: Gap) -> None:
        if gap.table is None:
            raise Error(RELOAD, gap.what)
        # A snapshot follows CHANGES_REPLACED.
        if gap.table == self.name and gap.code != "CHANGES_REPLACED" and not self._selection.accept_gaps:
            raise self._incomplete(f"{gap.code}: {gap.what}; remove the cause")

    def _check_rows(self) -> None:
        if self._has_caught_up and not self._has_started:
            raise Error("table_unknown", f"the stream has no table {self.name}; use the name in qual_table")
        if self.is_complete and self.copy.partial:
            raise self._incomplete(
                f"a row of {self.name} arrived without its unchanged values; "
                "set REPLICA IDENTITY FULL in PostgreSQL, or binlog_row_image=FULL in MySQL"
            )

    def _incomplete(self, what: str) -> Incomplete:
        return Incomplete("table_incomplete", f"{what}; request a snapshot of {self.name}, then open the table again")
