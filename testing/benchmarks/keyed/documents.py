"""Builds orders with their customers and lines, beside one SQL query and PGSync."""

import json
import os
import subprocess
import time
from pathlib import Path

from testing.benchmarks.iceberg.bench import Cost
from testing.benchmarks.keyed.pipelines import Pipelines
from testing.benchmarks.keyed.stores import OpenSearchStore, RedisStore, Store
from testing.benchmarks.verdict import rounded, say
from testing.support import packages
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, DATABASE

LINES = 5
PRODUCTS = 1000
ORDERS_OF_CUSTOMER = 10
ORDERS_OF_TRANSACTION = 500
PGSYNC = "pgsync==7.3.0"

TABLES = ["orders", "customers", "order_lines", "products"]
SHOP = """
DROP TABLE IF EXISTS order_lines, orders, customers, products CASCADE;
CREATE TABLE customers (id int PRIMARY KEY, name text);
CREATE TABLE products (id int PRIMARY KEY, title text);
CREATE TABLE orders (id int PRIMARY KEY, customer_id int, note text);
CREATE TABLE order_lines (id int PRIMARY KEY, order_id int, product_id int, quantity int);
INSERT INTO customers SELECT n, md5('c' || n) FROM generate_series(0, {customers} - 1) n;
INSERT INTO products SELECT n, md5('p' || n) FROM generate_series(0, {products} - 1) n;
INSERT INTO orders SELECT n, n % {customers}, md5('o' || n) FROM generate_series(0, {orders} - 1) n;
INSERT INTO order_lines SELECT n, n / {lines}, n % {products}, 1 FROM generate_series(0, {orders} * {lines} - 1) n;
ALTER TABLE orders ADD FOREIGN KEY (customer_id) REFERENCES customers;
ALTER TABLE order_lines ADD FOREIGN KEY (order_id) REFERENCES orders, ADD FOREIGN KEY (product_id) REFERENCES products;
CREATE INDEX ON order_lines (order_id);
ANALYZE;
"""
DOCUMENTS = {
    "orders": {
        "customer": {"one": "customers"},
        "lines": {"many": "order_lines", "with": {"product": {"one": "products"}}},
    }
}
QUERY = """
COPY (SELECT json_build_object('id', o.id, 'customer_id', customer_id, 'note', note, 'customer', c, 'lines', (
    SELECT json_agg(json_build_object('id', l.id, 'order_id', order_id, 'product_id', product_id,
        'quantity', quantity, 'product', p) ORDER BY l.id)
    FROM order_lines l LEFT JOIN products p ON p.id = product_id WHERE order_id = o.id))
FROM orders o LEFT JOIN customers c ON c.id = customer_id) TO STDOUT
"""


def create_shop(pipelines: Pipelines, orders: int) -> int:
    """Fills the tables, and returns the number of their rows."""
    customers = orders // ORDERS_OF_CUSTOMER
    pipelines.source.run(SHOP.format(orders=orders, customers=customers, products=PRODUCTS, lines=LINES))
    return orders * (1 + LINES) + customers + PRODUCTS


def build(pipelines: Pipelines, store: Store, place: str, orders: int) -> Cost:
    """Measures the first copy from the start of `apply`, and leaves its pipeline running."""
    rows = create_shop(pipelines, orders)
    pipelines.prepare(place, store.url, TABLES, store.destination(place) | {"documents": DOCUMENTS})
    cost = pipelines.time(rows, pipelines.apply, lambda: store.count(place) >= orders)
    say(f"  {place}: {rounded(vars(cost))}")
    return cost


def change(pipelines: Pipelines, store: RedisStore, place: str, orders: int) -> Cost:
    """Measures a backlog that changes each order and one of its lines."""
    statements = []
    for first in range(0, orders, ORDERS_OF_TRANSACTION):
        ids = f"BETWEEN {first} AND {first + ORDERS_OF_TRANSACTION - 1}"
        statements.append(f"UPDATE order_lines SET quantity = 2 WHERE order_id {ids} AND id % {LINES} = 0;")
        statements.append(f"UPDATE orders SET note = 'changed' WHERE id {ids};")

    def has_last_change() -> bool:
        return "changed" in store.server.call("GET", f"orders:{orders - 1}", database=store.databases[place])

    cost = pipelines.drain(2 * orders, "".join(statements), has_last_change)
    say(f"  {place}, changes: {rounded(vars(cost))}")
    return cost


def compare_with_query(pipelines: Pipelines, store: RedisStore, orders: int) -> dict[str, float]:
    """Builds and changes documents in Redis, and builds ten times as many."""
    built = build(pipelines, store, "documents", orders)
    changed = change(pipelines, store, "documents", orders)
    pipelines.verify()
    pipelines.delete()

    rows = create_shop(pipelines, orders)
    began = time.monotonic()
    pipelines.source.run(QUERY, out=subprocess.DEVNULL)
    query_rate = rows / (time.monotonic() - began)

    large = build(pipelines, store, "documentslarge", 10 * orders)
    pipelines.delete()
    return {
        "documents_rows_per_s": built.rows_per_s,
        "documents_changes_per_s": changed.rows_per_s,
        "documents_of_query": built.rows_per_s / query_rate,
        "documents_at_ten_times": 10 * built.rows_per_s / large.rows_per_s,
        "documents_peak_mb": max(built.peak_mb, changed.peak_mb, large.peak_mb),
    }


def pgsync_node(table: str, label: str, kind: str, *children: object) -> dict[str, object]:
    """Describes a nested table to PGSync."""
    return {"table": table, "label": label, "relationship": {"variant": "object", "type": kind}, "children": children}


def run_pgsync(pipelines: Pipelines, search: OpenSearchStore, queue: RedisStore) -> float:
    """Returns the seconds of PGSync's first copy, without the creation of its triggers and its slot."""
    customer = pgsync_node("customers", "customer", "one_to_one")
    lines = pgsync_node("order_lines", "lines", "one_to_many", pgsync_node("products", "product", "one_to_one"))
    nodes = {"table": "orders", "children": [customer, lines]}
    schema = pipelines.folder / "pgsync.json"
    schema.write_text(json.dumps([{"database": DATABASE, "index": "pgsync", "nodes": nodes}]))

    python = Path(packages.python_with([PGSYNC]))
    environment = os.environ | {
        "CHECKPOINT_PATH": str(pipelines.folder),
        "OPENSEARCH": "true",
        "ELASTICSEARCH_HOST": "127.0.0.1",
        "ELASTICSEARCH_PORT": str(search.server.port),
        "PG_HOST": "127.0.0.1",
        "PG_PORT": str(pipelines.source.port),
        "PG_USER": ADMIN,
        "PG_PASSWORD": ADMIN_PASSWORD,
        "REDIS_HOST": "127.0.0.1",
        "REDIS_PORT": str(queue.server.port),
    }
    packages.run(python, python.with_name("bootstrap"), "--config", schema, env=environment)
    began = time.monotonic()
    packages.run(python, python.with_name("pgsync"), "--config", schema, env=environment)
    seconds = time.monotonic() - began
    packages.run(python, python.with_name("bootstrap"), "--teardown", "--config", schema, env=environment)
    return seconds


def compare_with_pgsync(
    pipelines: Pipelines, search: OpenSearchStore, queue: RedisStore, orders: int
) -> dict[str, float]:
    """Builds the documents in OpenSearch, because PGSync cannot write them to Redis."""
    rows = create_shop(pipelines, orders)
    their_rate = rows / run_pgsync(pipelines, search, queue)
    if search.count("pgsync") < orders:
        raise RuntimeError("PGSync has not stored each order")
    say(f"  PGSync: {rounded(their_rate)} rows/s")

    ours = build(pipelines, search, "searched", orders)
    pipelines.verify()
    pipelines.delete()
    return {"documents_of_pgsync": ours.rows_per_s / their_rate}
