"""Tables with each kind of key, all large enough for a direct copy, and random writes to them."""

import os
import random

from testing.e2e.direct.pipeline import DirectTest
from testing.support.gate import marked

ROWS = 800
# This row of each table has the table's name as a marker. No write changes it, so only a read of the table sends it.
# In every key order, it comes after the 256 kB that a MySQL source reads to measure the table.
MARKED_ROW = 502

# The sources read the tables in this order.
TABLES = {
    "archive": "id int PRIMARY KEY, code varchar(40), pad varchar(1100)",
    "customers": "id int PRIMARY KEY, code varchar(40) UNIQUE, pad varchar(1100)",
    "names": "id int, code varchar(40) PRIMARY KEY, pad varchar(1100)",
    "orders": """id int PRIMARY KEY, code varchar(40), pad varchar(1100), customer int,
        FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE CASCADE ON UPDATE CASCADE""",
    "visits": "id int, code varchar(40), pad varchar(1100)",
}


class ShopTest(DirectTest):
    """The source gets the `tables` that a test asks for."""

    def create(self, *tables: str) -> None:
        seed = int(os.environ.get("HW_SEED", 1))
        self.random = random.Random(seed)
        self.tables = tables
        self.serial = 0

        for table in tables:
            rows = ", ".join(self.row(table, number) for number in range(1, ROWS + 1))
            self.source.run(f"""CREATE TABLE {table} ({TABLES[table]});
                INSERT INTO {table} (id, code, pad) VALUES {rows}""")
        if "orders" in tables:
            self.source.run(f"UPDATE orders SET customer = {ROWS + 1} - id WHERE id <> {MARKED_ROW}")
        if "visits" in tables:
            self.source.run("INSERT INTO visits SELECT * FROM visits WHERE id % 50 = 1")
            if self.is_postgres:
                self.source.run("ALTER TABLE visits REPLICA IDENTITY FULL")
        self.analyze(*tables)

    def row(self, table: str, number: int) -> str:
        pad = marked(table) if number == MARKED_ROW else f"repeat(md5('{number}'), 33)"
        return f"({number}, {self.code(number)}, {pad})"

    def code(self, number: int) -> str:
        """Returns a unique text. Its order by bytes differs from that in a case-insensitive collation."""
        return f"'{'aBcDéZ'[number % 6]}{number}'"

    def some_id(self) -> int:
        return self.random.choice([self.random.randrange(1, MARKED_ROW), self.random.randrange(MARKED_ROW + 1, ROWS)])

    def new_id(self) -> int:
        """Returns a key before or after all existing ones."""
        self.serial += 1
        return self.random.choice([-self.serial, ROWS + self.serial])

    def changes(self, table: str, changes_keys: bool) -> list[str]:
        inserted = self.new_id()
        short_lived = self.new_id()
        giver = self.some_id()
        statements = [
            f"INSERT INTO {table} (id, code, pad) VALUES {self.row(table, inserted)}, {self.row(table, short_lived)}",
            f"UPDATE {table} SET pad = 'changed {self.serial}' WHERE id IN ({self.some_id()}, {inserted})",
            f"DELETE FROM {table} WHERE id IN ({self.some_id()}, {short_lived})",
        ]
        if changes_keys or table != "names":
            # A unique value passes from one row to another, which may be on the other side of the read.
            statements += [
                f"UPDATE {table} SET code = {self.code(self.new_id())} WHERE code = {self.code(giver)}",
                f"UPDATE {table} SET code = {self.code(giver)} WHERE id = {self.some_id()}",
            ]
        if changes_keys:
            statements.append(f"UPDATE {table} SET id = {self.new_id()} WHERE id = {self.some_id()}")
        return statements

    def write(self, changes_keys: bool = True) -> None:
        """Commits inserts, updates and deletes in every table. Those of customers cascade to orders."""
        transactions = [self.changes(table, changes_keys) for _ in range(8) for table in self.tables]
        self.source.run("".join(f"BEGIN; {'; '.join(statements)}; COMMIT;\n" for statements in transactions))
