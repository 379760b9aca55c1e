"""Checks that the MySQL source continues from the optional state fields of a release."""

# suite: part=released/data/state-mysql full

from typing import ClassVar

from testing.released.sql_sources import MySqlSource
from testing.released.state.scenario import run
from testing.released.state.sql import SqlScenario


class MySql(MySqlSource, SqlScenario):
    """Has hidden columns that were renamed with and without the log, and tables that left or were replaced."""

    FIELDS = """signals is_paused departed id charset default is_hidden is_auto_increment inputs row_end dropped_columns
        vacant_names restricted suspects former_name foreign_keys condition baseline stale began frontier
        frontier_bytes"""
    SCHEMA = "shop"
    SETTINGS: ClassVar = {"column.exclude.list": r"shop\.(people|leaving|unlogged|swapped)\.secret"}
    TABLES = (
        """CREATE TABLE people (id int AUTO_INCREMENT PRIMARY KEY, name varchar(9) DEFAULT 'a', spare int, secret int,
            echo int AS (secret) STORED);
        INSERT INTO people (secret) VALUES (7), (7);
        CREATE TABLE versions (id int PRIMARY KEY) WITH SYSTEM VERSIONING; INSERT INTO versions VALUES (1);
        CREATE TABLE parents (id int PRIMARY KEY);
        CREATE TABLE children (id int PRIMARY KEY,
            CONSTRAINT parent FOREIGN KEY (id) REFERENCES parents (id) ON DELETE CASCADE);
        CREATE TABLE leaving (id int PRIMARY KEY, secret int); INSERT INTO leaving VALUES (1, 7);
        CREATE TABLE unlogged LIKE leaving; CREATE TABLE swapped LIKE leaving; CREATE DATABASE attic""",
    )
    STREAMED = (
        "ALTER TABLE people CHANGE secret renamed int, DROP spare; ALTER TABLE orders ADD filled int DEFAULT 1",
        "RENAME TABLE leaving TO attic.leaving",
        """CREATE TABLE attic.fresh LIKE swapped; RENAME TABLE swapped TO attic.swapped, attic.fresh TO swapped""",
        "SET sql_log_bin = 0; ALTER TABLE unlogged CHANGE secret moved int FIRST, ADD other int",
    )
    AFTER = (
        """ALTER TABLE people CHANGE name title varchar(9) DEFAULT 'a'; INSERT INTO people (id, renamed) VALUES (3, 7);
        DELETE FROM versions; INSERT INTO unlogged VALUES (7, 1, 7);
        RENAME TABLE attic.leaving TO returned; INSERT INTO returned VALUES (2, 7);
        RENAME TABLE attic.swapped TO retired; INSERT INTO retired VALUES (2, 7)""",
    )


if __name__ == "__main__":
    run("state-mysql", MySql)
