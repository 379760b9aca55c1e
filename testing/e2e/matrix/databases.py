"""Runs the model's steps in PostgreSQL, MariaDB and MySQL."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from testing.e2e.matrix import model, servers, typed
from testing.e2e.matrix.clock import wait_until
from testing.e2e.matrix.model import Column, Definition, Model, Table, Write
from testing.e2e.matrix.workload import CHUNK_ROWS, COLUMNS, KeyChanges
from testing.support.gate import Gate

DATABASE = "shop"


class Database(ABC):
    """A running source. `write` and `define` get the model as it is before their steps."""

    gate: Gate
    # The schema of the tables, as the source spells it.
    schema: str
    key_column = "id"
    # The model's column by which documents join parts to items. It must have the type of the key.
    join_column = "item"
    # The columns of a new table.
    columns: tuple[Column, ...] = COLUMNS
    # Whether the source reads the present rows instead of a log. Its file must name each table.
    is_polled = False
    # Whether a change has the name that its table had at the commit, instead of when the change is read.
    logs_table_names = True
    key_changes = KeyChanges.WITH_VALUES
    # The types of the columns of `typed.py`, for those that the source has.
    other_types: Mapping[str, str] = {}

    def spell(self, name: str) -> str:
        """Returns the source's spelling of one of the model's names."""
        return name

    def log_old_rows(self, table: str) -> None:  # noqa: B027
        """Lets a filter tell a row that starts to match from one that has matched before."""

    def is_published(self, table: str) -> bool:
        """Returns whether the source can read the changes that a table gets from now on."""
        return True

    @abstractmethod
    def keys(self) -> dict[str, Any]:
        """Returns the source's keys in the pipeline file."""

    @abstractmethod
    def run(self, sql: str) -> object:
        """Runs statements as the owner of the tables."""

    def run_advice(self, sql: str) -> object:
        """Runs statements that Highwater has printed, as an administrator."""
        return self.run(sql)

    @abstractmethod
    def write(self, tables: Model, steps: Sequence[Write]) -> None:
        """Commits one transaction, which changes each row at most once."""

    @abstractmethod
    def define(self, tables: Model, step: Definition) -> None: ...

    @abstractmethod
    def discard_log(self) -> None:
        """Makes the changes that the stopped pipeline has not read unavailable."""


def literal(value: str | None) -> str:
    return "NULL" if value is None else "'" + value.replace("'", "''") + "'"


class SqlDatabase(Database):
    """The statements that the dialects share."""

    begin = "BEGIN"

    def write(self, tables: Model, steps: Sequence[Write]) -> None:
        statements = [self.row_statement(tables.tables[step.table], step) for step in steps]
        self.run(";\n".join([self.begin, *statements, "COMMIT"]))

    def row_statement(self, table: Table, step: Write) -> str:
        if step.values is None:
            return f"DELETE FROM {table.name} WHERE id = {step.key}"
        values = {table.column(it).name: self.value(it, value) for it, value in step.values.items()}
        if step.key not in table.rows:
            return (
                f"INSERT INTO {table.name} (id, {', '.join(values)}) VALUES ({step.key}, {', '.join(values.values())})"
            )
        if step.new_key:
            values["id"] = str(step.new_key)
        assignments = ", ".join(f"{name} = {value}" for name, value in values.items())
        return f"UPDATE {table.name} SET {assignments} WHERE id = {step.key}"

    def value(self, column: str, text: str | None) -> str:
        return literal(text)

    def define(self, tables: Model, step: Definition) -> None:
        if isinstance(step, model.CreateTable):
            columns = ", ".join(map(self.column_definition, step.columns))
            self.run(f"CREATE TABLE {step.table} ({columns}, PRIMARY KEY (id))")
        elif isinstance(step, model.AddCascade):
            child, parent = tables.tables[step.table].name, tables.tables[step.parent].name
            self.run(f"ALTER TABLE {child} ADD FOREIGN KEY (item) REFERENCES {parent} (id) ON DELETE CASCADE")
        else:
            self.run(self.alteration(tables.tables[step.table], step))

    def column_definition(self, column: Column) -> str:
        default = f" NOT NULL DEFAULT {literal(column.default)}" if column.default else ""
        return f"{column.name} {self.other_types.get(column.id, column.type.value)}{default}"

    def alteration(self, table: Table, step: Definition) -> str:
        alter = f"ALTER TABLE {table.name}"
        match step:
            case model.AddColumn(column=Column(repeats="") as added):
                return f"{alter} ADD {self.column_definition(added)}"
            case model.AddColumn(column=added):
                expression = f"CONCAT({table.column(added.repeats).name}, '')"
                return f"{alter} ADD {added.name} {added.type.value} GENERATED ALWAYS AS ({expression}) STORED"
            case model.RenameColumn():
                return f"{alter} RENAME COLUMN {table.column(step.column).name} TO {step.name}"
            case model.DropColumn():
                return f"{alter} DROP COLUMN {table.column(step.column).name}"
            case model.Truncate():
                return f"TRUNCATE TABLE {table.name}"
            case model.RenameTable():
                return f"{alter} RENAME TO {step.name}"
        raise NotImplementedError(step)


def copy_rows(table: Table, step: model.Rebuild) -> str:
    names = ", ".join(each.name for each in table.columns if not each.repeats)
    return f"INSERT INTO {table.name}_new ({names}) SELECT {names} FROM {table.name} WHERE id > {step.above}"


class Postgres(SqlDatabase):
    schema = "public"
    begin = "SET TIME ZONE 'UTC'; BEGIN"
    other_types = {name: it.postgres for name, it in typed.TYPED.items() if it.postgres}

    def __init__(self, stack: ExitStack, _: Path) -> None:
        self.server = servers.Postgres(stack)
        self.server.create_database(DATABASE)
        self.server.run(f"GRANT CREATE ON SCHEMA public TO {servers.OWNER}", DATABASE)
        self.run(f"CREATE TYPE {typed.ENUM_TYPE} AS ENUM {typed.LABELS}")
        self.gate = self.server.gate

    def keys(self) -> dict[str, Any]:
        settings = {"incremental.snapshot.chunk.size": CHUNK_ROWS, "slot.watch.interval.ms": 2000}
        return {"url": self.server.url(DATABASE), "settings": settings}

    def run(self, sql: str) -> str:
        return self.server.run(f"SET ROLE {servers.OWNER}; {sql}", DATABASE)

    def run_advice(self, sql: str) -> str:
        return self.server.run(f"SET SESSION AUTHORIZATION {servers.USER}; {sql}", DATABASE)

    def log_old_rows(self, table: str) -> None:
        self.run(f"ALTER TABLE {table} REPLICA IDENTITY FULL")

    def is_published(self, table: str) -> bool:
        return bool(self.run(f"SELECT pubname FROM pg_publication_tables WHERE tablename = '{table}'"))

    def alteration(self, table: Table, step: Definition) -> str:
        name = table.name
        match step:
            case model.Retype():
                column = table.column(step.column).name
                conversion = f" USING {column}::int" if step.type is model.Type.INTEGER else ""
                return f"ALTER TABLE {name} ALTER {column} TYPE {step.type.value}{conversion}"
            case model.Rebuild():
                # LIKE does not copy the replica identity.
                is_full = self.run(f"SELECT relreplident FROM pg_class WHERE oid = '{name}'::regclass") == "f"
                return f"""CREATE TABLE {name}_new (LIKE {name} INCLUDING ALL);
                    ALTER TABLE {name}_new REPLICA IDENTITY {"FULL" if is_full else "DEFAULT"};
                    {copy_rows(table, step)};
                    BEGIN; DROP TABLE {name}; ALTER TABLE {name}_new RENAME TO {name}; COMMIT"""
        return super().alteration(table, step)

    def discard_log(self) -> None:
        def is_lost() -> bool:
            self.server.run("SELECT pg_logical_emit_message(false, 'filler', ''); SELECT pg_switch_wal(); CHECKPOINT")
            return self.server.run("SELECT wal_status FROM pg_replication_slots") == "lost"

        self.server.run("ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf()")
        wait_until("the slot is invalidated", is_lost)
        self.server.run("ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()")


class MySql(SqlDatabase):
    schema = DATABASE
    other_types = {name: it.mysql for name, it in typed.TYPED.items() if it.mysql}

    def __init__(self, stack: ExitStack, _: Path, release: str = "") -> None:
        self.server = servers.MySql(stack, release)
        self.server.create_database(DATABASE)
        self.gate = self.server.gate

    def keys(self) -> dict[str, Any]:
        return {"url": self.server.url(DATABASE), "settings": {"incremental.snapshot.chunk.size": CHUNK_ROWS}}

    def run(self, sql: str) -> str:
        return self.server.run(sql, DATABASE)

    def value(self, column: str, text: str | None) -> str:
        if text and column == "a_binary":
            return f"X'{text.removeprefix('\\x')}'"
        return literal(text).replace("\\", "\\\\")

    def alteration(self, table: Table, step: Definition) -> str:
        name = table.name
        match step:
            case model.Retype():
                return f"ALTER TABLE {name} MODIFY {table.column(step.column).name} {step.type.value}"
            case model.Rebuild():
                return f"""CREATE TABLE {name}_new LIKE {name}; {copy_rows(table, step)};
                    RENAME TABLE {name} TO _{name}_old, {name}_new TO {name}; DROP TABLE _{name}_old"""
        return super().alteration(table, step)

    def discard_log(self) -> None:
        self.run("FLUSH BINARY LOGS")
        purge = f"PURGE BINARY LOGS TO '{self.server.server.log_end()[0]}'; SHOW BINARY LOGS"
        wait_until("the logs are purged", lambda: len(self.run(purge).splitlines()) == 1, every=0.5)
