"""The workload of demo/workload.py, in the SQL of MySQL and MariaDB."""

import argparse
import shlex
import threading

# Importing mysql_truth has put these on the path.
from testing.demos import workload
from testing.demos.mysql.mysql_truth import create_triggers
from testing.support.postgres import Session

# Without gap locks, the writers wait for each other only on the rows that they share.
# @writer and @n label the audit rows. These values are those of the workload's last transaction.
SETUP = """
SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
SET sql_mode = 'STRICT_ALL_TABLES,NO_BACKSLASH_ESCAPES', @writer = -1, @n = 4;
"""


class Planner(workload.Planner):
    """Replaces the statements that only PostgreSQL understands."""

    def big(self, least: int) -> str:
        return f"REPEAT(SHA2('{self.rng.random()}', 256), {(least + self.rng.randrange(200)) // 2})"

    def order_values(self) -> tuple[str, str, str]:
        rating = self.rng.choice(["NULL", "1e300", "0.1", "-0.5", str(self.rng.random())])
        doc = self.rng.choice(["NULL", f"JSON_OBJECT('k', {self.big(80)})", "'{\"ä\": [1, null]}'"])
        return rating, doc, self.rng.choice(["NULL", "''", "'a,ü'", "'b c'"])

    def update_order(self) -> tuple[list[str], int, None]:
        # The total always changes. An UPDATE that changes nothing fires the trigger but is not logged.
        (sql,), events, _ = super().update_order()
        return [sql.replace("SET", "SET total = total + 0.001,", 1)], events, None


class Writer(workload.Writer):
    """Labels its transactions for the audit triggers."""

    planner_class = Planner
    sleep_sql = "DO SLEEP({});"
    ledger_sql = "INSERT INTO ledger VALUES ({}, {}, {});"
    meeting = threading.Barrier(2, timeout=120)

    @staticmethod
    def connect(arguments: argparse.Namespace) -> Session:
        session = Session(shlex.split(arguments.client), None)
        session.run(SETUP)
        return session

    def transaction(self, number: int) -> None:
        if number != workload.COLUMN_ADDED_AT:
            self.session.run(f"SET @writer = {self.index}, @n = {number};")
            super().transaction(number)
            return
        # The other writer waits, so that no change falls between the new column and its triggers.
        self.meeting.wait()
        if self.index == 0:
            self.session.run("ALTER TABLE orders ADD COLUMN coupon varchar(100);")
            create_triggers(self.session, "orders")
            self.column_added.set()
        self.meeting.wait()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--client", required=True, help="the command that opens a session")
    workload.main(Writer, parser)
