"""Checks that the MySQL source continues after the renames that a release has followed."""

# suite: part=released/data/state-mysql-renames full

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import ClassVar

from testing.released.harness import Highwater
from testing.released.sql_sources import MySqlSource
from testing.released.state.listed import ListedScenario
from testing.released.state.scenario import run

WITHOUT_STAFF = r"shop\.orders,shop\.customers,shop\.items"
WITH_STAFF = rf"{WITHOUT_STAFF},shop\.staff"


class MySqlRenames(MySqlSource, ListedScenario):
    """Has a listed table that was renamed, one that has returned to the list, and a cascaded delete."""

    FIELDS = "renames is_returning is_repeat cascaded"
    SETTINGS: ClassVar = {"table.include.list": WITH_STAFF, "column.exclude.list": r"shop\.customers\.secret"}
    TABLES = (
        """CREATE TABLE customers (id int PRIMARY KEY, secret int); INSERT INTO customers VALUES (1, 7);
        CREATE TABLE staff (id int PRIMARY KEY); INSERT INTO staff VALUES (1);
        CREATE TABLE items (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES orders (id) ON DELETE CASCADE);
        INSERT INTO items VALUES (1), (2)""",
    )
    STREAMED = ("RENAME TABLE customers TO clients; INSERT INTO clients VALUES (2, 7)",)
    LAST = ("DELETE FROM orders WHERE id = 1",)
    AFTER = ("INSERT INTO clients VALUES (3, 7)",)

    @contextmanager
    def holding(self, server: Highwater) -> Iterator[None]:
        self.select(server, WITHOUT_STAFF)
        server.barrier(self.name)

        with closing(self.database.session("shop")) as session:
            session.run("LOCK TABLES staff WRITE;")
            self.select(server, WITH_STAFF)
            self.write_last()
            yield

    def select(self, server: Highwater, tables: str) -> None:
        """Restarts the connector with another include list."""
        server.stop_connector(self.name)
        server.resume_connector(self.name, {"table.include.list": tables})


if __name__ == "__main__":
    run("state-mysql-renames", MySqlRenames)
