"""Checks that the SQL Server source continues from the optional state fields of a release."""

# suite: part=released/data/state-sqlserver full

from typing import ClassVar

from testing.released.harness import Highwater, Json
from testing.released.sql_sources import SqlServerSource
from testing.released.state.scenario import run
from testing.released.state.sql import SqlScenario
from testing.support.sqlserver_database import restart_with_packages

ENABLE = "EXEC sys.sp_cdc_enable_table @source_schema = 'dbo', @source_name = '{}', @role_name = NULL"


class SqlServer(SqlServerSource, SqlScenario):
    """Has a narrowed column, a table without a key, and a table into which rows are switched during the upgrade."""

    FIELDS = """signals is_paused type_changes partitions filled read_until condition baseline stale has_old_keys
        is_begun snapshot_progress"""
    SCHEMA = "dbo"
    SETTINGS: ClassVar = {"column.exclude.list": "dbo.people.secret"}
    TABLES = (
        "CREATE TABLE people (id int PRIMARY KEY, name varchar(9), secret int)",
        "INSERT INTO people VALUES (1, 'a', 7), (2, 'b', 7)",
        "CREATE TABLE visits (id int); INSERT INTO visits VALUES (1)",
        "CREATE TABLE events (id int PRIMARY KEY); CREATE TABLE staging (id int PRIMARY KEY)",
        "INSERT INTO staging VALUES (1)",
        *map(ENABLE.format, ("tags", "words", "people", "visits", "events")),
    )
    STREAMED = ("ALTER TABLE orders ALTER COLUMN note varchar(10)",)
    AFTER = (
        "ALTER TABLE people ALTER COLUMN name varchar(20)",
        "INSERT INTO people VALUES (3, 'c', 7); INSERT INTO visits VALUES (2)",
        "ALTER TABLE staging SWITCH TO events",
    )

    def continuation(self, server: Highwater) -> Json:
        seen = super().continuation(server)
        tables, live_id = seen["records"], self.table_id("people")
        tables["people"] = [line.replace(live_id, "TABLE_ID") for line in tables["people"]]
        return seen


if __name__ == "__main__":
    restart_with_packages()
    run("state-sqlserver", SqlServer)
