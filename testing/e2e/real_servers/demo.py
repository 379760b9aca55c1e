"""The demo for a real server: copies a busy table into PostgreSQL, kills Highwater, and compares the rows.

`make demo-oracle` and `make demo-sqlserver` compare with their simulators' histories, which a real server lacks.
"""

import random
import tempfile
from collections.abc import Callable
from typing import Any

from testing.e2e.verify.engines import Schema
from testing.support.server import Server, build
from testing.support.waiting import wait_until

COLUMNS = "id numeric(9) PRIMARY KEY, turn numeric(9), note varchar(40)"
ROWS = 100
KILLS = 3
TIMEOUT = 600

# Runs and commits a statement through another driver than Highwater's, and returns its rows.
Sql = Callable[[str], list[tuple[Any, ...]]]


def change_rows(sql: Sql, rng: random.Random, first: int) -> None:
    """Inserts ROWS rows, and updates and deletes earlier ones."""
    for number in range(first, first + ROWS):
        sql(f"INSERT INTO orders VALUES ({number}, 0, 'O''Neil {number}')")
        sql(f"UPDATE orders SET turn = turn + 1 WHERE id = {rng.randint(0, number)}")
        if number % 5 == 0:
            sql(f"DELETE FROM orders WHERE id = {rng.randint(0, number)}")


def play(url: str, schema: str, sql: Sql) -> None:
    """Runs the demo on the empty, captured table `orders`, which has COLUMNS."""
    rng = random.Random(1)
    target = Schema.create("postgres")
    query = "SELECT id, turn, note FROM {} ORDER BY id"

    def copied() -> list[str]:
        for name in "demo", "demo-sink":
            for task in server.rest("GET", f"/connectors/{name}/status")["tasks"]:
                assert task["state"] != "FAILED", task["trace"]
        return target.run(query.format(f'"{schema}".orders')).splitlines()

    def wait_for_equal_rows() -> None:
        rows = ["|".join(map(str, row)) for row in sql(query.format("orders"))]
        wait_until("the copy has the source's rows", lambda: copied() == rows, TIMEOUT, every=0.5)
        print(f"ok: {len(rows)} equal rows", flush=True)

    with tempfile.TemporaryDirectory() as folder:
        server = Server(build(), folder)
        try:
            server.start()
            change_rows(sql, rng, 0)
            flags = ["--name", "demo", "--tables", "orders", "--lower-case-names", "--until-caught-up"]
            done = server.run(["replicate", url, target.url(), *flags])
            assert done.returncode == 0, done.stdout + done.stderr

            for turn in range(KILLS):
                change_rows(sql, rng, (2 * turn + 1) * ROWS)
                server.kill()
                change_rows(sql, rng, (2 * turn + 2) * ROWS)
                server.start()
                wait_for_equal_rows()
        finally:
            server.stop()
