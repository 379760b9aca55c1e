"""The tables' first rows, and the writes that continue during every event."""

import itertools
import random
from collections.abc import Iterable
from enum import Enum, auto

from testing.e2e.matrix import typed
from testing.e2e.matrix.model import Model, Row, Type, Write, column
from testing.e2e.matrix.rules import SECRETS, SELECTED_REGION, Rule

COLUMNS = (
    column("id", Type.INTEGER),
    column("item", Type.INTEGER),
    *map(column, ("region", "title", "code", "zone", "spare", *SECRETS)),
)
# The size of a snapshot's chunk and of a sink's batch. Even a filtered table of parts is larger.
# Every destination decodes the rows of all rules, so the tables are no larger than they must be.
CHUNK_ROWS = 10
PARTS = range(1, 21)
# Events choose their rows among the items up to this key, and the continuous writes change only the last of PARTS.
LAST_RESERVED = 900
ITEMS = (*range(1, 27), *range(LAST_RESERVED + 1, LAST_RESERVED + 7))


class KeyChanges(Enum):
    """How a source can change a row's key."""

    NEVER = auto()
    ALONE = auto()
    WITH_VALUES = auto()


class Workload:
    def __init__(self, model: Model, key_changes: KeyChanges = KeyChanges.WITH_VALUES) -> None:
        self.model = model
        self.key_changes = key_changes
        self.numbers = itertools.count(1000)
        self.random = random.Random(1)

    def values(self, rule: Rule, table: str, is_selected: bool) -> Row:
        """Returns new values for the columns that an update changes."""
        number = next(self.numbers)
        row: Row = {"region": SELECTED_REGION if is_selected else "us", "title": f"t{number}"}
        prefix = f"<<{rule.marker}>>" if rule.hides_secrets(table, row) else "shown-"
        row |= {name: f"{prefix}{name[0]}{number}" for name in SECRETS}
        row["spare"] = None if number % 5 == 0 else f"s{number}"
        row |= typed.samples(number)
        return {each.id: row[each.id] for each in self.model.tables[table].columns if each.id in row}

    def insert(self, rule: Rule, table: str, key: int, is_selected: bool = True) -> Write:
        row = self.values(rule, table, is_selected) | {"item": str(key if key in PARTS else PARTS[-1])}
        # SQL Server also converts the unread changes, so the rows that keep changing have no leading zeros.
        keeps_changing = key > LAST_RESERVED or key == PARTS[-1]
        for name, number in ("code", key), ("zone", key % 2):
            is_text = self.model.tables[table].column(name).type is not Type.INTEGER
            row[name] = f"00{number}" if is_text and not keeps_changing else str(number)
        return Write(table, key, row)

    def fill(self, rule: Rule, table: str, keys: Iterable[int]) -> list[Write]:
        """Returns inserts of the missing keys. A filter selects four fifths of them."""
        return [self.insert(rule, table, key, key % 5 != 0) for key in keys if key not in self.model.tables[table].rows]

    def transaction(self, rule: Rule, table: str) -> list[Write]:
        """Returns an insert, a delete, a key change and updates. A row may enter or leave the filter."""
        first = LAST_RESERVED if table == rule.items else len(PARTS) // 2
        keys = [key for key in self.model.tables[table].rows if key > first]
        deleted, moved, *updated = self.random.sample(keys, 4)
        if table == rule.items:
            # Most parts refer to this item, so its change reaches many documents.
            updated.append(PARTS[-1])
        # Each delete of a parent may cascade, which would give every warning that a remedy has ended a new cause.
        is_parent = any(other.parent == table for other in self.model.tables.values())
        return [
            self.insert(rule, table, next(self.numbers)),
            *([] if is_parent else [Write(table, deleted, None)]),
            *(Write(table, key, self.values(rule, table, self.random.random() < 0.6)) for key in updated),
            *self.move(rule, table, moved),
        ]

    def move(self, rule: Rule, table: str, key: int) -> list[Write]:
        """Returns an update that gives a row a new key, if the source allows one."""
        if self.key_changes is KeyChanges.NEVER:
            return []
        values = self.values(rule, table, self.random.random() < 0.6)
        return [Write(table, key, values if self.key_changes is KeyChanges.WITH_VALUES else {}, next(self.numbers))]
