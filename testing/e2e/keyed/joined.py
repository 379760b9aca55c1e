"""A pipeline of orders with their customers and lines, whose expected documents the database computes."""

import json
from pathlib import Path
from typing import Any

from testing.e2e.keyed.harness import SINK, KeyedTest
from testing.e2e.keyed.store import Row

TABLES = """
    DROP TABLE orders, salaries;
    CREATE TABLE products (id int PRIMARY KEY, title text);
    CREATE TABLE orders (id int PRIMARY KEY, customer_id int, note text);
    CREATE TABLE lines (id int PRIMARY KEY, order_id int, product_id int, remark text);
    ALTER TABLE lines ALTER remark SET STORAGE EXTERNAL;
    INSERT INTO customers VALUES (2, 'Grace', 'CARD-2');
    INSERT INTO products VALUES (1, 'lamp'), (2, 'desk');
    INSERT INTO orders VALUES (1, 1, 'first'), (2, 2, 'second'), (3, NULL, 'third');
    INSERT INTO lines VALUES (9, 1, 1, repeat(md5('a'), 100)), (10, 1, 2, 'short'), (11, 2, 1, NULL)"""

CUSTOMER = {"one": "customers", "by": "customer_id"}
LINES = {"many": "lines", "by": "order_id", "with": {"product": {"one": "products", "by": "product_id"}}}
DOCUMENTS = {"orders": {"customer": CUSTOMER, "lines": LINES}}

CUSTOMER_SQL = "(SELECT to_json(c) FROM customers c WHERE c.id = o.customer_id) AS customer"
LINES_SQL = """(SELECT coalesce(json_agg(l ORDER BY id), '[]') FROM (
    SELECT *, (SELECT to_json(p) FROM products p WHERE p.id = product_id) AS product FROM lines WHERE order_id = o.id
) l) AS lines"""
JOIN = f"SELECT *, {CUSTOMER_SQL}, {LINES_SQL} FROM orders o"


class JoinedTest(KeyedTest):
    """The tables have the default replica identity, and no foreign keys."""

    def setUp(self) -> None:
        super().setUp()
        self.sql(TABLES)

    def nest(self, settings: dict[str, Any] | None = None, **keys: Any) -> str:
        """Applies the pipeline with `DOCUMENTS`, unless the keys have others."""
        return self.deliver(settings, 0, **{"documents": DOCUMENTS} | keys)

    def query(self, select: str) -> list[Row]:
        """Returns PostgreSQL's own JSON of a query's rows."""
        rows: list[Row] = json.loads(self.sql(f"SELECT coalesce(json_agg(d), '[]') FROM ({select}) d"))
        return rows

    def equals_join(self, select: str = JOIN, table: str = "orders") -> None:
        """Waits until a table's documents are the rows of a query."""
        self.has(table, self.query(select))

    def each(self, *changes: str, select: str = JOIN) -> None:
        """Runs the changes, and compares the documents after each."""
        for change in changes:
            self.sql(change)
            self.equals_join(select)

    def row_file(self) -> Path:
        """Returns the file in which the sink keeps its rows."""
        return next(self.folder.rglob(f"{SINK}*.redb"))
