"""Checks that the PostgreSQL source continues from the optional state fields of a release."""

# suite: part=released/data/state-postgres full

from contextlib import closing
from typing import ClassVar

from testing.released.harness import Highwater
from testing.released.resume import delivered
from testing.released.sql_sources import PinnedPostgresSource
from testing.released.state.scenario import run
from testing.released.state.sql import SqlScenario

# The connector streams these statements, but stops before it compares them with the catalog.
UNCHECKED = (
    "ALTER TYPE size ADD VALUE 'large'",
    "TRUNCATE late; INSERT INTO late VALUES (2); INSERT INTO shirts VALUES (99, 'large')",
)


class Postgres(PinnedPostgresSource, SqlScenario):
    """Has hidden and renamed columns, enums, partitions, and tables that came and went."""

    FIELDS = """next_external_signal is_paused id_prefix via_root former_name labels root_number places
        bounds is_default published_as is_announced used_labels truncations has_leftovers
        family baseline stale begun is_repeat after where"""
    SCHEMA = "public"
    SETTINGS: ClassVar = {
        "column.exclude.list": "public.people.secret,public.events.secret",
        "slot.watch.interval.ms": "3600000",
    }
    TABLES = (
        "CREATE TYPE mood AS ENUM ('calm'); CREATE TYPE size AS ENUM ('small')",
        "CREATE TABLE moods (id int PRIMARY KEY, mood mood); INSERT INTO moods VALUES (1, 'calm')",
        "CREATE TABLE shirts (id int PRIMARY KEY, size size)",
        """CREATE TABLE people (id int PRIMARY KEY, name text, secret int);
        INSERT INTO people VALUES (1, 'a', 7), (2, 'b', 7)""",
        "CREATE TABLE events (id int PRIMARY KEY, kind int, secret int) PARTITION BY RANGE (id)",
        """CREATE TABLE events_1 (secret int, kind int, id int PRIMARY KEY);
        ALTER TABLE events ATTACH PARTITION events_1 FOR VALUES FROM (0) TO (10)""",
        "CREATE TABLE events_2 PARTITION OF events FOR VALUES FROM (10) TO (20)",
        "CREATE TABLE events_rest PARTITION OF events DEFAULT; INSERT INTO events VALUES (1, 0, 7), (11, 0, 7)",
        "CREATE TABLE gone (id int PRIMARY KEY); INSERT INTO gone VALUES (1)",
    )
    STREAMED = (
        "ALTER TABLE people RENAME secret TO renamed; ALTER TABLE orders ADD filled int DEFAULT 1",
        "CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1); DROP TABLE gone",
    )
    AFTER = (
        "ALTER TABLE people RENAME name TO title; INSERT INTO people VALUES (3, 'c', 7)",
        "ALTER TYPE mood RENAME VALUE 'calm' TO 'quiet'; ALTER TYPE size RENAME VALUE 'large' TO 'big'",
        "INSERT INTO events VALUES (2, 0, 7), (22, 0, 7); DROP TABLE events_2",
        "CREATE TABLE gone (id int PRIMARY KEY); INSERT INTO gone VALUES (2)",
    )

    def write_before(self) -> None:
        super().write_before()
        for statement in UNCHECKED:
            self.commit(statement)

    def before_stop(self, server: Highwater) -> None:
        with closing(self.database.session("postgres")) as session:
            # A catalog check begins with this view. LOCK would also lock pg_database, which a login needs.
            session.run("BEGIN; SET allow_system_table_mods = on; ALTER VIEW pg_replication_slots RENAME TO locked;")
            for statement in UNCHECKED:
                self.commit(statement)
            server.wait_for_connector(self.name, "has the last row", lambda: (None, "c", 99) in delivered(server, self))
            server.stop_connector(self.name)


if __name__ == "__main__":
    run("state-postgres", Postgres)
