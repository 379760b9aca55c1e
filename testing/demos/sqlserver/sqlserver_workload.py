"""The workload of demo/workload.py, in T-SQL."""

import argparse
import re
import threading
from typing import Any

# Importing sqlserver_database has put these on the path.
from testing.demos import workload
from testing.support.postgres import DATABASE
from testing.support.sqlserver_database import Address, Session

WORDS = {
    "BEGIN;": "BEGIN TRAN;",
    "RELEASE SAVEPOINT kept;": "",
    "SAVEPOINT": "SAVE TRAN",
    "ROLLBACK TO": "ROLLBACK TRAN",
    "NOT active": "1 - active",
    "current_date": "GETDATE()",
}
FOREIGN = re.compile("|".join(["'(?:[^']|'')*'", *WORDS]))


class TranslatingSession(Session):
    """Translates PostgreSQL's words, and makes every string literal Unicode."""

    def run(self, sql: str) -> list[tuple[Any, ...]]:
        return super().run(FOREIGN.sub(lambda found: WORDS.get(found[0], f"N{found[0]}"), sql))


class Planner(workload.Planner):
    """Replaces the expressions that only PostgreSQL understands."""

    count = 0

    def big(self, least: int) -> str:
        part = f"{self.rng.getrandbits(128):032x}"
        return f"REPLICATE(CAST('{part}' AS nvarchar(max)), {least + self.rng.randrange(200)})"

    def text(self) -> str:
        # A counter makes every update change its row. SQL Server captures no update that changes nothing.
        self.count += 1
        return f"{super().text()}/{self.count}"

    def move_lines(self) -> tuple[list[str], int, Any]:
        # A key change of several rows is stored as their deletes and then their inserts.
        statements, events, note = super().move_lines()
        return statements, events if events == 1 else 2 * events, note

    def order_values(self) -> tuple[str, str, str]:
        rating = self.rng.choice(["NULL", "1e300", "0.1", "-0.5", f"{self.rng.random():e}"])
        return rating, self.rng.choice(["NULL", self.big(80), "'ä'"]), self.rng.choice(["NULL", "''", "'a,ü'"])


class Writer(workload.Writer):
    """Adds a column in the documented way: with a second capture instance."""

    planner_class = Planner
    sleep_sql = "WAITFOR DELAY '00:00:{:06.3f}';"
    ledger_sql = "INSERT INTO ledger VALUES ({}, {}, {});"
    meeting = threading.Barrier(2, timeout=120)

    @staticmethod
    def connect(arguments: argparse.Namespace) -> Session:
        return TranslatingSession(Address(arguments.port), DATABASE)

    def transaction(self, number: int) -> None:
        if number != workload.COLUMN_ADDED_AT:
            super().transaction(number)
            return
        # The other writer waits, because values that are written before the second instance exists are not captured.
        self.meeting.wait()
        if self.index == 0:
            self.session.run("""ALTER TABLE orders ADD coupon nvarchar(100);
                EXEC sys.sp_cdc_enable_table @source_schema = 'dbo', @source_name = 'orders', @role_name = NULL,
                    @capture_instance = 'dbo_orders_2';""")
            self.column_added.set()
        self.meeting.wait()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, required=True)
    workload.main(Writer, parser)
