"""Draws random transactions, and keeps a ledger of the changes that they must produce."""

import random
from typing import NamedTuple

# The key columns of each table. Nothing writes to `vacant`.
KEYS = {"items": ["id"], "pairs": ["part", "id"], "events": [], "vacant": ["id"]}
WRITTEN = ["items", "pairs", "events"]
COLUMNS = ["id", "part", "version", "body"]
ID_RANGE = 150
# PostgreSQL stores a value of this size out of line, and omits it from an update that does not change it.
LARGE = 2500


class Entry(NamedTuple):
    """One expected change. Each insert and update has a version of its own."""

    operation: str
    table: str
    id: int | None = None
    version: int | None = None


def schema(is_postgres: bool) -> str:
    """Returns the statements that create the tables. In PostgreSQL, only `items` logs no whole old rows."""
    statements = []
    for table, key in KEYS.items():
        constraint = f", PRIMARY KEY ({', '.join(key)})" if key else ""
        statements.append(f"CREATE TABLE {table} (id int, part varchar(9), version int, body text{constraint});")
        if is_postgres:
            identity = "DEFAULT" if table == "items" else "FULL"
            statements.append(f"ALTER TABLE {table} ALTER body SET STORAGE EXTERNAL, REPLICA IDENTITY {identity};")
    return "\n".join(statements)


class Workload:
    """The statements of one writer, which must run in the order in which they are drawn."""

    def __init__(self, seed: int) -> None:
        self.ledger: list[Entry] = []
        self._random = random.Random(seed)
        self._ids: dict[str, set[int]] = {table: set() for table in WRITTEN}
        self._version = 0

    def transaction(self) -> str:
        """Returns the next transaction."""
        if self._random.random() < 0.004:
            table = self._random.choice(WRITTEN)
            self._ids[table].clear()
            self.ledger.append(Entry("TRUNCATE", table))
            return f"TRUNCATE TABLE {table};"
        statements = [self._statement(self._random.choice(WRITTEN)) for _ in range(self._random.randint(1, 5))]
        return f"BEGIN; {' '.join(statements)} COMMIT;"

    def _statement(self, table: str) -> str:
        self._version += 1
        ids, version = self._ids[table], self._version
        row, other = self._random.sample(range(ID_RANGE), 2)
        if row not in ids:
            ids.add(row)
            self.ledger.append(Entry("INSERT", table, row, version))
            body = f"concat('{version}', repeat('x', {self._random.choice([0, 0, LARGE])}))"
            return f"INSERT INTO {table} VALUES ({row}, 'p{version % 3}', {version}, {body});"
        ids.remove(row)
        if self._random.random() < 0.3:
            self.ledger.append(Entry("DELETE", table, row))
            return f"DELETE FROM {table} WHERE id = {row};"
        target = row if other in ids else other
        ids.add(target)
        self.ledger.append(Entry("UPDATE", table, target, version))
        return f"UPDATE {table} SET id = {target}, version = {version} WHERE id = {row};"
