"""Checks that the PostgreSQL source continues after the renames that a release has seen, also only in the stream."""

# suite: part=released/data/state-postgres-renames full

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import ClassVar

from testing.released.harness import Highwater
from testing.released.sql_sources import PinnedPostgresSource
from testing.released.state.listed import ListedScenario
from testing.released.state.scenario import run

PLAIN_TABLES = ("customers", "guests", "staff")


class PostgresRenames(PinnedPostgresSource, ListedScenario):
    """Has a publication with a column list and without truncation, and changes that no catalog check has seen."""

    FIELDS = "renames column_list omitted first_seen other_names delivered_names followed_to doubt"
    SETTINGS: ClassVar = {
        "table.include.list": ",".join(rf"public\.{name}" for name in ("orders", "people.*", *PLAIN_TABLES)),
        "column.exclude.list": r"public\.customers\.secret,public\.guests\.secret",
        "skipped.operations": "t",
        "slot.watch.interval.ms": "3600000",
    }
    TABLES = (
        *(
            f"CREATE TABLE {name} (id int PRIMARY KEY, secret int); INSERT INTO {name} VALUES (1, 7)"
            for name in ("people", *PLAIN_TABLES)
        ),
        f"""DROP PUBLICATION shop; CREATE PUBLICATION shop FOR TABLE orders, people (id), {", ".join(PLAIN_TABLES)}
        WITH (publish = 'insert, update, delete')""",
    )
    STREAMED = ("ALTER TABLE customers RENAME TO clients; INSERT INTO clients VALUES (2, 7)",)
    LAST = (
        "CREATE TABLE people_new (id int PRIMARY KEY)",
        "ALTER PUBLICATION shop ADD TABLE people_new; INSERT INTO people_new VALUES (1)",
        "ALTER TABLE guests RENAME TO visitors; INSERT INTO visitors VALUES (2, 7)",
        """ALTER TABLE people_new RENAME TO people_moved; INSERT INTO people_moved VALUES (2);
        ALTER TABLE people_moved RENAME TO people_new""",
        "ALTER TABLE staff RENAME secret TO a; INSERT INTO staff VALUES (2, 7); ALTER TABLE staff DROP a, ADD b int",
    )
    AFTER = (
        "INSERT INTO clients VALUES (3, 7); INSERT INTO people VALUES (2, 7)",
        "CREATE TABLE guests (id int PRIMARY KEY, secret int)",
    )

    @contextmanager
    def holding(self, server: Highwater) -> Iterator[None]:
        with closing(self.database.session("postgres")) as session:
            # A catalog check begins with this view. LOCK would also lock pg_database, which a login needs.
            session.run("BEGIN; SET allow_system_table_mods = on; ALTER VIEW pg_replication_slots RENAME TO locked;")
            self.write_last()
            yield


if __name__ == "__main__":
    run("state-postgres-renames", PostgresRenames)
