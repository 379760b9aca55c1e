"""The rules: what each puts into the pipeline file, and what a destination must then receive.

Each rule has its own tables, whose names start with the rule's name. One source therefore serves all rules, including
the one that changes the source.
"""

import hashlib
import hmac
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from testing.e2e.matrix.model import SHORT_LENGTH, Change, Column, Model, Row, Table, Type

# Every value that must not arrive has this text.
HIDDEN = "HIDDEN"
MASK_KEY = "the-mask-key-of-the-matrix"
HASH = "hash"
HASH_DIGITS = 32
TEMPLATE = "{hash:16}@example.com"
SECRETS = ("secret", "pin")
SELECTED_REGION = "eu"


@dataclass(frozen=True)
class Rule:
    """Tables and columns are given by id. A rule names the two first tables, and not the one that is added later."""

    name: str
    title: str
    excluded_in_source: tuple[str, ...] = ()
    # A condition that selects the rows of SELECTED_REGION.
    condition: str = ""
    # Whether the condition is written once, for every table.
    is_for_all_tables: bool = False
    # Whether the destination has `new: hold`.
    holds_new: bool = False
    masks: Mapping[str, str] = field(default_factory=dict)
    # The only columns that are sent, or none for all.
    listed: tuple[str, ...] = ()
    renames: Mapping[str, str] = field(default_factory=dict)
    # Whether destinations of events also have `when` and `message_key`, which a copy cannot have.
    chooses_events: bool = False

    @property
    def items(self) -> str:
        """The table that the events change."""
        return f"{self.name}_items"

    @property
    def parts(self) -> str:
        """The table whose rows refer to items."""
        return f"{self.name}_parts"

    @property
    def notes(self) -> str:
        """The table that an event adds."""
        return f"{self.name}_notes"

    @property
    def holds_columns(self) -> bool:
        """Whether a later column waits for a review."""
        return self.holds_new or bool(self.masks)

    @property
    def marker(self) -> str:
        """The word in each value that the rule hides. A gate counts it, because it is between << and >>."""
        return f"{HIDDEN}_{self.name}"

    def tables(self, model: Model) -> list[str]:
        """Returns the tables that the destination must get."""
        return [name for name in self.existing_tables(model) if name not in self.waiting_tables(model)]

    def existing_tables(self, model: Model) -> list[str]:
        return [name for name in (self.items, self.parts, self.notes) if name in model.tables]

    def waiting_tables(self, model: Model) -> list[str]:
        """A later table waits for a review, because it has the columns that the rule masks or tests."""
        is_new = self.notes in model.tables and model.tables[self.notes].is_new
        return [self.notes] if is_new and (self.masks or self.condition) else []

    def target_name(self, model: Model, table: str) -> str:
        return self._renamed(table) or model.tables[table].name

    def target_of(self, change: Change) -> str:
        """Returns the table's name in the event of a change."""
        return self._renamed(change.table) or change.table_name

    def _renamed(self, table: str) -> str:
        return f"{self.name}_goods" if self.renames and table == self.items else ""

    def selects(self, table: str, row: Row) -> bool:
        is_filtered = self.condition and (self.is_for_all_tables or table != self.notes)
        return not is_filtered or row["region"] == SELECTED_REGION

    def hides_secrets(self, table: str, row: Row) -> bool:
        """Returns whether the destination must not get this row's SECRETS."""
        hides_columns = bool(self.excluded_in_source or self.masks or self.listed)
        return (table != self.notes and hides_columns) or not self.selects(table, row)

    def shape(self, table: str, columns: Iterable[Column], row: Row | None) -> Row | None:
        """Returns a row as the destination must get it, by column name, or None if it must not get the row."""
        if row is None or not self.selects(table, row):
            return None
        if table == self.notes:
            return {each.name: row[each.id] for each in columns}
        sent = filter(self._sends, columns)
        return {self.renames.get(each.id, each.name): self._masked(each, row[each.id]) for each in sent}

    def _sends(self, column: Column) -> bool:
        if self.listed:
            return column.id in self.listed
        return column.id not in self.excluded_in_source and not self._repeats_hidden(column)

    def _repeats_hidden(self, column: Column) -> bool:
        return column.repeats in self.excluded_in_source or column.repeats in self.masks

    def _unsent(self, model: Model) -> list[str]:
        """Returns TABLE.COLUMN for each column that the destination must not get."""
        tables = self._first_tables(model)
        return [f"{table.name}.{it.name}" for table in tables for it in table.columns if not self._sends(it)]

    def _first_tables(self, model: Model) -> list[Table]:
        return [model.tables[self.items], model.tables[self.parts]]

    def _masked(self, column: Column, value: str | None) -> str | None:
        if value is None or column.is_held:
            return None
        if (mask := self.masks.get(column.id)) not in (HASH, TEMPLATE):
            return mask or value

        digits = hmac.new(MASK_KEY.encode(), value.encode(), hashlib.sha256).hexdigest()
        if mask == TEMPLATE:
            return TEMPLATE.replace("{hash:16}", digits[:16])
        return digits[: SHORT_LENGTH if column.type is Type.SHORT else HASH_DIGITS]

    def source_exclusions(self, model: Model) -> list[str]:
        """Returns the entries of the source's `exclude_columns`, with the present names."""
        return self._unsent(model) if self.excluded_in_source else []

    def excluded_names(self, model: Model, table: str) -> list[str]:
        """Returns the present names of the columns that the source leaves out of a table."""
        entries = (entry.partition(".") for entry in self.source_exclusions(model))
        return [column for name, _, column in entries if name == table]

    def keys(self, model: Model, key_column: str = "id") -> dict[str, Any]:
        """Returns the keys of a destination in the pipeline file, with the present names."""
        keys: dict[str, Any] = {"tables": [f"{self.name}_*"]}
        items = model.tables[self.items]
        if self.condition:
            keys["where"] = self._conditions(model)
        if self.holds_new:
            keys["new"] = "hold"
        held = [f"{items.name}.{it.id}" for it in items.columns if it.is_held]
        if reviewed := self.waiting_tables(model) + held:
            keys["reviewed"] = reviewed
        if self.masks:
            masks = {it: {"template": mask} if mask == TEMPLATE else mask for it, mask in self.masks.items()}
            keys["mask"] = {name: masks[it] for name, it in self._named(model, self.masks).items()}
            keys["mask_key"] = "${env:MASK_KEY}"
            if generated := self._unsent(model):
                keys["exclude_columns"] = generated
        if self.listed:
            keys["columns"] = {
                table.name: [key_column, *(it.name for it in table.columns[1:] if it.id in self.listed)]
                for table in self._first_tables(model)
            }
        if self.renames:
            keys["rename"] = {name: self.renames[it] for name, it in self._named(model, self.renames).items()}
            keys["rename"][items.name] = self._renamed(self.items)
        return keys

    def _conditions(self, model: Model) -> dict[str, str]:
        tables = self._first_tables(model)
        own = {table.name: self.condition.replace("region", table.column("region").name) for table in tables}
        if not self.is_for_all_tables:
            return own
        return {"*": self.condition} | {name: it for name, it in own.items() if it != self.condition}

    def event_keys(self) -> dict[str, Any]:
        """Returns the further keys of a destination of events."""
        if not self.chooses_events:
            return {}
        return {"when": {self.parts: "insert, update"}, "message_key": {self.parts: ["item"]}}

    def sends_event(self, change: Change) -> bool:
        return not (self.chooses_events and change.table == self.parts and change.after is None)

    def _named(self, model: Model, ids: Iterable[str]) -> dict[str, str]:
        """Returns those of the ids that still exist, by TABLE.COLUMN."""
        tables = self._first_tables(model)
        return {f"{table.name}.{it.name}": it.id for table in tables for it in table.columns if it.id in ids}


RULES = (
    Rule("none", "No rule"),
    Rule("exclusion", "`exclude_columns` in the source", excluded_in_source=SECRETS),
    Rule("where", "`where` with a comparison", condition=f"region = '{SELECTED_REGION}'"),
    Rule("mask", "`mask` with a hash and a constant", masks={"secret": HASH, "pin": "redacted"}, chooses_events=True),
    Rule(
        "columns",
        "`columns` with `rename`",
        listed=("id", "item", "title", "code", "zone", "spare"),
        renames={"title": "label"},
    ),
    Rule(
        "closed",
        '`where` with `LIKE` for `"*"`, `mask` with a template, and `new: hold`',
        condition=f"lower(region) LIKE BINARY '{SELECTED_REGION[0]}%'",
        is_for_all_tables=True,
        holds_new=True,
        masks={"secret": TEMPLATE, "pin": "redacted"},
    ),
)
