"""A destination of documents, and the naive join with which it is compared."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from testing.e2e.matrix import records
from testing.e2e.matrix.compare import Check, Fault
from testing.e2e.matrix.keyed import RedisCopy
from testing.e2e.matrix.model import Model, Row
from testing.e2e.matrix.rules import Rule

# The members that the documents add: an item's parts, and a part's item.
PARTS, PARENT = "parts", "parent"


@dataclass(frozen=True)
class Join:
    """Computes the members from the rows as the rule shapes them. `column` has a part's reference to its item."""

    model: Model
    rule: Rule
    column: str
    has_text_keys: bool = False

    def rows(self, name: str) -> list[Row]:
        """Returns a table's rows in the order of an array."""
        table = self.model.tables[name]
        keys = sorted(table.rows, key=str) if self.has_text_keys else sorted(table.rows)
        return list(filter(None, (self.rule.shape(name, table.columns, table.rows[key]) for key in keys)))

    def members(self, name: str) -> dict[str | None, dict[str, Any]]:
        """Returns the members of each document of a table, by its key."""
        items, parts = self.rows(self.rule.items), self.rows(self.rule.parts)
        if name == self.rule.items:
            return {item["id"]: {PARTS: [it for it in parts if it[self.column] == item["id"]]} for item in items}
        if name == self.rule.parts:
            by_key = {item["id"]: item for item in items}
            return {part["id"]: {PARENT: by_key.get(part[self.column])} for part in parts}
        return {}

    def faults(self, name: str, documents: Sequence[dict[str, Any]]) -> Iterator[Fault]:
        """Compares the members. The documents' own columns, and which of them exist, are a copy's matter."""
        expected = self.members(name)
        found = {records.as_text(document).get("id"): members_of(document) for document in documents}
        wrong = sorted(str(key) for key in expected.keys() & found.keys() if found[key] != expected[key])
        if wrong:
            example = f"{wrong[0]} with {str(found[wrong[0]])[:400]} instead of {str(expected[wrong[0]])[:400]}"
            yield Fault(Check.DATA, f"{name}: {len(wrong)} documents have other members, such as {example}")


def members_of(document: dict[str, Any]) -> dict[str, Any]:
    """Returns the members that a document has, with their values as text."""
    members: dict[str, Any] = {}
    if PARTS in document:
        members[PARTS] = document[PARTS] and list(map(records.as_text, document[PARTS]))
    if PARENT in document:
        members[PARENT] = document[PARENT] and records.as_text(document[PARENT])
    return members


class RedisDocuments(RedisCopy):
    """Each of the two first tables is a root, and is nested in the other. A later table is a plain copy."""

    def keys(self) -> dict[str, Any]:
        database = self.site.database
        column = database.spell(database.key_column if database.join_column == "id" else database.join_column)
        items, parts = self.model.tables[self.rule.items].name, self.rule.parts
        documents = {items: {PARTS: {"many": parts, "by": column}}, parts: {PARENT: {"one": items, "by": column}}}
        return super().keys() | {"documents": documents}

    def row(self, value: str) -> Row:
        return records.as_text({name: it for name, it in json.loads(value).items() if name not in (PARTS, PARENT)})

    def faults_of(self, strings: dict[str, str], tables: Sequence[str]) -> list[Fault]:
        database = self.site.database
        join = Join(self.model, self.rule, database.join_column, has_text_keys=database.is_polled)
        faults = super().faults_of(strings, tables)
        # A document has rows of both tables, so it is outdated while either of them waits.
        for name in tables if {self.rule.items, self.rule.parts} <= set(tables) else ():
            prefix = f"{self.rule.target_name(self.model, name)}:"
            documents = [json.loads(value) for key, value in strings.items() if key.lower().startswith(prefix)]
            faults += join.faults(name, documents)
        return faults
