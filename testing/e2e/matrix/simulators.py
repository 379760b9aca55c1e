"""Runs the model's steps in the simulated SQL Server, Oracle and ServiceNow."""

import os
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import Any

from testing.e2e.matrix import model
from testing.e2e.matrix.databases import DATABASE, Database, SqlDatabase, copy_rows
from testing.e2e.matrix.model import Definition, Model, Row, Table, Write
from testing.e2e.matrix.workload import CHUNK_ROWS, COLUMNS, KeyChanges
from testing.e2e.migrations.oracle import SimulatedOracle
from testing.support import servicenow_instance
from testing.support.sqlserver_database import CAPTURE, CAPTURE_PASSWORD, Double


class SqlServer(SqlDatabase):
    """It also does the administrator's part, which is to give each new table and column a capture instance."""

    schema = "dbo"
    begin = "BEGIN TRANSACTION"
    logs_table_names = False

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self.double = Double(folder)
        stack.callback(self.double.stop)
        self.double.admin.switch(capture_interval=0)
        self.session = stack.enter_context(closing(self.double.address.create_database(DATABASE)))
        self.run(f"GRANT VIEW DEFINITION TO {CAPTURE}")
        # The capture instances of each table, the oldest first.
        self.instances: dict[str, list[str]] = {}
        self.instance_count = 0

    def keys(self) -> dict[str, Any]:
        place = f"127.0.0.1:{self.double.address.port}/{DATABASE}"
        url = f"sqlserver://{CAPTURE}:{CAPTURE_PASSWORD}@{place}?encrypt=disable"
        return {"url": url, "settings": {"poll.interval.ms": 1500}}

    def run(self, sql: str) -> object:
        return self.session.run(sql)

    def define(self, tables: Model, step: Definition) -> None:
        if isinstance(step, model.Rebuild):
            self.rebuild(tables.tables[step.table], step)
        else:
            super().define(tables, step)
        if isinstance(step, model.CreateTable | model.AddColumn | model.Rebuild):
            self.capture(step.table)

    def column_definition(self, column: model.Column) -> str:
        return f"{column.name} varchar(max)" if column.type is model.Type.LONG else super().column_definition(column)

    def alteration(self, table: Table, step: Definition) -> str:
        if isinstance(step, model.Retype):
            return f"ALTER TABLE {table.name} ALTER COLUMN {table.column(step.column).name} {step.type.value}"
        if isinstance(step, model.RenameTable):
            return f"EXEC sp_rename '{table.name}', '{step.name}'"
        return super().alteration(table, step)

    def rebuild(self, table: Table, step: model.Rebuild) -> None:
        super().define(Model(), model.CreateTable(f"{step.table}_new", table.columns))
        self.run(copy_rows(table, step))
        self.run(f"DROP TABLE {step.table}; EXEC sp_rename '{step.table}_new', '{step.table}'")
        self.instances[step.table].clear()

    def capture(self, table: str) -> None:
        """A table can have two instances. The older one was replaced in an earlier event, so it is no longer read."""
        instances = self.instances.setdefault(table, [])
        if len(instances) == 2:
            self.run(f"EXEC sys.sp_cdc_disable_table 'dbo', '{table}', '{instances.pop(0)}'")
        self.instance_count += 1
        instances.append(f"{table}_{self.instance_count}")
        self.session.enable(table, instances[-1])

    def discard_log(self) -> None:
        for instance in (each for instances in self.instances.values() for each in instances):
            self.run(f"""DECLARE @mark binary(10) = sys.fn_cdc_get_max_lsn();
                EXEC sys.sp_cdc_cleanup_change_table @capture_instance = '{instance}', @low_water_mark = @mark""")


class Oracle(Database):
    """The simulator takes commands instead of SQL. All columns but the key are text."""

    schema = "SHOP"
    join_column = "id"
    key_changes = KeyChanges.ALONE

    def __init__(self, stack: ExitStack, _: Path) -> None:
        self.simulator = stack.enter_context(closing(SimulatedOracle()))

    def spell(self, name: str) -> str:
        return name.upper()

    def keys(self) -> dict[str, Any]:
        settings = {"cdc.snapshot.chunk.rows": CHUNK_ROWS}
        return {"url": self.simulator.url(), "tables": ["SHOP.*_*"], "settings": settings}

    def run(self, sql: str) -> object:
        raise RuntimeError("the simulated Oracle runs no SQL")

    def write(self, tables: Model, steps: Sequence[Write]) -> None:
        if steps:
            self.simulator.run(";".join(self.row_command(tables.tables[step.table], step) for step in steps))

    def row_command(self, table: Table, step: Write) -> str:
        name = table.name.upper()
        if step.values is None:
            return f"delete {name} {step.key}"
        if step.new_key:
            return f"rekey {name} {step.key} {step.new_key}"
        if step.key in table.rows:
            return f"update {name} {step.key} {cells(table, step.values)}"
        defaults: Row = {each.id: each.default for each in table.columns if each.default}
        return f"insert {name} ID={step.key} {cells(table, defaults | step.values)}"

    def define(self, tables: Model, step: Definition) -> None:
        for command in self.definition_commands(tables, step):
            self.simulator.run(command)
        # Its clock stands still between commands, and a table cannot be read just after its DDL.
        self.simulator.run("settle")

    def definition_commands(self, tables: Model, step: Definition) -> list[str]:
        if isinstance(step, model.CreateTable):
            return [f"create {step.table.upper()} {' '.join(each.name.upper() for each in step.columns[1:])}"]

        table = tables.tables[step.table]
        name = table.name.upper()
        match step:
            case model.AddColumn(column=added):
                return [f"alter {name} add_column {added.name.upper()} {added.default or ''}"]
            case model.Retype(type=model.Type.WIDE):
                return [f"alter {name} retype {table.column(step.column).name.upper()} {model.WIDE_LENGTH}"]
            case model.RenameColumn():
                return [f"alter {name} rename_column {table.column(step.column).name.upper()} {step.name.upper()}"]
            case model.DropColumn():
                return [f"alter {name} drop_column {table.column(step.column).name.upper()}"]
            case model.Truncate():
                return [f"alter {name} truncate"]
            case model.RenameTable():
                return [f"alter {name} rename {step.name.upper()}"]
            case model.Rebuild():
                kept = (row for key, row in table.rows.items() if key > step.above)
                return [
                    *self.definition_commands(tables, model.CreateTable(f"{name}_NEW", table.columns)),
                    *(f"alter {name}_NEW retype {it.name.upper()} {model.WIDE_LENGTH}" for it in wide_columns(table)),
                    ";".join(f"insert {name}_NEW {cells(table, row)}" for row in kept),
                    f"alter {name} drop",
                    f"alter {name}_NEW rename {name}",
                ]
        raise NotImplementedError(step)

    def discard_log(self) -> None:
        self.simulator.run("purge")


class ServiceNow(Database):
    """The instance has no transactions. Its text has no length, and an empty value is NULL."""

    schema = "public"
    key_column = "sys_id"
    join_column = "id"
    columns = tuple(replace(it, type=model.Type.LONG) if it.type is model.Type.SHORT else it for it in COLUMNS)
    is_polled = True
    key_changes = KeyChanges.NEVER

    def __init__(self, stack: ExitStack, _: Path) -> None:
        untyped: Any = servicenow_instance
        self.instance = untyped.Instance(untyped.build()[1], os.devnull)
        stack.callback(self.instance.stop)
        self.tables: list[str] = []

    def keys(self) -> dict[str, Any]:
        settings = {
            "snow.source.batch.size": CHUNK_ROWS,
            "snow.source.poll.interval.ms": 1000,
            "snow.source.overlap.seconds": 2,
            "snow.dictionary.interval.ms": 10_000,
        }
        url = f"servicenow://{servicenow_instance.USER}:{servicenow_instance.PASSWORD}@{self.instance.address}"
        return {"url": url, "tables": self.tables, "settings": settings}

    def run(self, sql: str) -> object:
        raise RuntimeError("ServiceNow runs no SQL")

    def write(self, tables: Model, steps: Sequence[Write]) -> None:
        for step in steps:
            if step.values is None:
                self.instance.ask("DELETE", f"/api/now/table/{step.table}/{step.key}")
                continue
            table = tables.tables[step.table]
            defaults: Row = {it.id: it.default for it in table.columns if it.default and step.key not in table.rows}
            values = {name: value or "" for name, value in (defaults | step.values).items()}
            self.instance.steer("write", {"table": step.table, "id": str(step.key), "cells": values})

    def define(self, tables: Model, step: Definition) -> None:
        match step:
            case model.CreateTable():
                self.instance.steer("create", {"table": step.table})
                self.tables.append(step.table)
                for each in step.columns[1:]:
                    self.add_field(step.table, each)
            case model.AddColumn():
                self.add_field(step.table, step.column)
            case model.DropColumn():
                self.instance.steer("define", {"table": step.table, "field": step.column})
            case _:
                raise NotImplementedError(step)

    def add_field(self, table: str, column: model.Column) -> None:
        kind = "integer" if column.type is model.Type.INTEGER else "string"
        field = {"table": table, "field": column.name, "internal_type": kind, "default": column.default}
        self.instance.steer("define", field)

    def discard_log(self) -> None:
        raise RuntimeError("ServiceNow has no log")


def wide_columns(table: Table) -> list[model.Column]:
    return [each for each in table.columns if each.type is model.Type.WIDE]


def cells(table: Table, values: Row) -> str:
    """Returns the simulator's form of the values that the table has. A name without a value is NULL."""
    named = ((each.name.upper(), values[each.id]) for each in table.columns if each.id in values)
    return " ".join(name if value is None else f"{name}={value}" for name, value in named)
