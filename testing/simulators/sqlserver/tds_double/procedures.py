"""Stored procedures: those of CDC, those behind JDBC's metadata, and the double's own in the schema `sim`."""

import copy
import inspect
import re
from collections.abc import Callable
from dataclasses import fields, replace
from typing import Any
from uuid import uuid4

from .catalog import dimensions, indexes_of, visible
from .context import Context, Result
from .database import Database, Instance
from .definitions import require_admin
from .errors import SqlError
from .expressions import like
from .server import Hook
from .sqltypes import MAX
from .statement_parser import parse_columns, parse_path
from .storage import Row, Table

PROCEDURES: dict[str, Callable[..., Result | None]] = {}
# The ODBC type codes that sp_columns_100 reports, after mssql-jdbc has mapped them to java.sql.Types.
JDBC_TYPES = {
    "bit": -7, "tinyint": -6, "smallint": 5, "int": 4, "bigint": -5, "real": 7, "float": 8, "decimal": 3, "numeric": 2,
    "money": 3, "smallmoney": 3, "char": 1, "varchar": 12, "text": -1, "nchar": -15, "nvarchar": -9, "ntext": -16,
    "xml": -16, "binary": -2, "timestamp": -2, "varbinary": -3, "image": -4, "date": 91, "time": 92, "datetime": 93,
    "smalldatetime": 93, "datetime2": 93, "datetimeoffset": -155, "uniqueidentifier": 1, "sql_variant": -150,
}  # fmt: skip


def procedure(function: Callable[..., Result | None]) -> Callable[..., Result | None]:
    """Registers a procedure. Its parameters after the first two are those of T-SQL."""
    PROCEDURES[function.__name__.replace("sim_", "sim.")] = function
    return function


def call(context: Context, path: tuple[str, ...], arguments: list[tuple[str, Any]]) -> Result | None:
    """Runs a procedure. An argument without a name is positional."""
    # The double has no database msdb, in which the procedures of cloud services are.
    database, schema, name = context.locate(path[1:] if path[0] == "msdb" else path)
    if not (function := PROCEDURES.get(name if schema in ("sys", "dbo") else f"{schema}.{name}")):
        raise SqlError(2812, f"Could not find stored procedure '{'.'.join(path)}'.")
    if schema == "sim":
        require_admin(context)
    named = {name[1:]: value for name, value in arguments if name}
    try:
        bound = inspect.signature(function).bind(
            context, database, *(it for name, it in arguments if not name), **named
        )
    except TypeError as error:
        raise SqlError(201 if "missing" in str(error) else 8145, f"Procedure {name}: {error}.") from None
    return function(*bound.args, **bound.kwargs)


def result(columns: str, rows: list[Row]) -> Result:
    return Result(parse_columns(columns), rows, len(rows))


def require_cdc(context: Context, database: Database, needs_owner: bool = True) -> None:
    if needs_owner and not context.is_member(database, "db_owner"):
        raise SqlError(22904, "Caller is not authorized to initiate the requested action. DBO privileges are required.")
    if not database.mapping:
        raise SqlError(22901, f"The database '{database.name}' is not enabled for Change Data Capture.")


def instance_named(database: Database, name: str) -> Instance:
    if instance := database.instances.get(name.lower()):
        return instance
    raise SqlError(22960, f"Change data capture instance '{name}' has not been enabled.")


def source_table(database: Database, schema: str, name: str) -> Table:
    if table := database.tables.get((schema.lower(), name.lower())):
        return table
    raise SqlError(22931, f"Source table '{schema}.{name}' does not exist in the current database.")


@procedure
def sp_cdc_enable_db(context: Context, database: Database) -> None:
    require_admin(context)
    if {"rdsadmin", "gcloud_cloudsqladmin"} & context.server.databases.keys():
        raise SqlError(22902, "Caller is not authorized to initiate the requested action. Sysadmin is required.")
    database.enable(context.server.now())


@procedure
def rds_cdc_enable_db(context: Context, _database: Database, db_name: str) -> None:
    require_admin(context)
    context.server.database(db_name).enable(context.server.now())


PROCEDURES["gcloudsql_cdc_enable_db"] = rds_cdc_enable_db


@procedure
def sp_cdc_vupgrade(context: Context, _database: Database) -> None:
    require_admin(context)
    context.server.switches.command_id_column = 1


@procedure
def sp_cdc_disable_db(context: Context, database: Database) -> None:
    require_admin(context)
    database.disable()


@procedure
def sp_cdc_enable_table(
    context: Context,
    database: Database,
    source_schema: str,
    source_name: str,
    *,
    role_name: str | None,
    capture_instance: str | None = None,
    captured_column_list: str | None = None,
    supports_net_changes: int = 0,
) -> None:
    require_cdc(context, database)
    table = source_table(database, source_schema, source_name)
    name = capture_instance or f"{table.schema}_{table.name}"
    if name.lower() in database.instances or len(name) > 100:
        raise SqlError(22926, f"Could not create a capture instance because the name '{name}' exists or is too long.")
    if len(database.instances_of(table)) == 2:
        raise SqlError(22962, f"Two capture instances already exist for source table '{table.schema}.{table.name}'.")
    context.lock(table, is_whole=True)
    listed = [table.position(parse_path(it)[0]) for it in (captured_column_list or "").split(",") if it]
    captured = [column for index, column in enumerate(table.columns) if not listed or index in listed]
    database.enable_table(table, name, captured, role_name, context.server.now())


@procedure
def sp_cdc_disable_table(
    context: Context, database: Database, source_schema: str, source_name: str, capture_instance: str
) -> None:
    require_cdc(context, database)
    every = database.instances_of(source_table(database, source_schema, source_name))
    for instance in every if capture_instance == "all" else [instance_named(database, capture_instance)]:
        database.disable_table(instance)


@procedure
def sp_cdc_start_job(context: Context, database: Database, job_type: str = "capture") -> None:
    require_cdc(context, database)
    if not context.server.switches.agent or context.server.switches.engine_edition == 5:
        raise SqlError(22022, "SQLServerAgent is not currently running so it cannot be notified of this action.")
    database.is_job_running |= job_type == "capture"


@procedure
def sp_cdc_stop_job(context: Context, database: Database, job_type: str = "capture") -> None:
    require_cdc(context, database)
    database.is_job_running &= job_type != "capture"


@procedure
def sp_cdc_scan(context: Context, database: Database) -> None:
    require_cdc(context, database)
    context.server.scan(database)


@procedure
def sp_cdc_cleanup_change_table(
    context: Context, database: Database, capture_instance: str, low_water_mark: bytes | None, threshold: int = 5000
) -> None:
    require_cdc(context, database)
    instance = instance_named(database, capture_instance)
    assert database.mapping
    if low_water_mark and (low_water_mark.rstrip(b"\0"),) not in database.mapping.versions:
        raise SqlError(22964, "The new low end point must be the start_lsn of an entry in cdc.lsn_time_mapping.")
    database.clean(instance, low_water_mark or instance.start_lsn or bytes(10), context.server.now())


@procedure
def sp_cdc_help_jobs(context: Context, database: Database) -> Result:
    require_cdc(context, database)
    rows: list[Row] = [("capture", round(context.server.switches.capture_interval), 0), ("cleanup", 0, 4320)]
    return result("job_type nvarchar(20), pollinginterval bigint, retention bigint", rows)


@procedure
def sp_cdc_help_change_data_capture(context: Context, database: Database) -> Result:
    require_cdc(context, database, needs_owner=False)
    instances = [it for it in database.instances.values() if context.passes_gate(database, it)]
    rows: list[Row] = [
        (it.source.schema, it.source.name, it.name, it.table.id, it.source.id, it.start_lsn) for it in instances
    ]
    return result(
        "source_schema, source_table, capture_instance, object_id int, source_object_id int, start_lsn binary(10)", rows
    )


@procedure
def sp_rename(context: Context, database: Database, objname: str, newname: str, objtype: str = "OBJECT") -> None:
    """Renames a table or a column. A table keeps its capture instances, and a captured column cannot be renamed."""
    context.require_owner(database)
    path, is_column = parse_path(objname), objtype.upper() == "COLUMN"
    table = context.table(path[:-1] if is_column else path)[1]
    if is_column:
        old = table.columns[table.position(path[-1])]
        if any(old.id in instance.column_ids for instance in database.instances_of(table)):
            raise SqlError(4928, f"Cannot alter column '{old.name}' because it is enabled for Change Data Capture.")
        table.columns = [replace(column, name=newname) if column is old else column for column in table.columns]
        table.key = [newname if name.lower() == old.name.lower() else name for name in table.key]
    elif (table.schema.lower(), newname.lower()) in database.tables:
        raise SqlError(15335, f"The new name '{newname}' is already in use as an object name.")
    else:
        del database.tables[table.schema.lower(), table.name.lower()]
        database.tables[table.schema.lower(), newname.lower()] = table
        table.name = newname
    table.modified = max(context.server.now(), table.modified + 100_000)


@procedure
def sp_configure(context: Context, _database: Database, configname: str, configvalue: int) -> None:
    require_admin(context)
    if configname not in "max text repl size (B)":
        raise SqlError(15123, f"The configuration option '{configname}' does not exist.")
    context.server.text_repl_size = configvalue


def matching(context: Context, database: Database, name: str | None, owner: str | None) -> list[Table]:
    """Returns the tables that two LIKE patterns select."""
    tables = [it for it in visible(context, database) if like(it.name, name or "%") and like(it.schema, owner or "%")]
    return sorted(tables, key=lambda table: (table.schema, table.name))


@procedure
def sp_tables(
    context: Context, database: Database, name: str | None, owner: str | None, _catalog: str, _type: str
) -> Result:
    rows: list[Row] = [
        (database.name, it.schema, it.name, "TABLE", None) for it in matching(context, database, name, owner)
    ]
    return result("TABLE_QUALIFIER, TABLE_OWNER, TABLE_NAME, TABLE_TYPE, REMARKS", rows)


@procedure
def sp_pkeys(_context: Context, database: Database, name: str, owner: str, _catalog: str) -> Result:
    table = source_table(database, owner, name)
    rows: list[Row] = [
        (database.name, owner, name, it, n, indexes_of(table)[0][1]) for n, it in enumerate(table.key, 1)
    ]
    return result("TABLE_QUALIFIER, TABLE_OWNER, TABLE_NAME, COLUMN_NAME, KEY_SEQ smallint, PK_NAME", rows)


def jdbc_columns(context: Context, name: str | None, owner: str | None) -> Result:
    """Answers the batch in which mssql-jdbc wraps sp_columns_100. The double does not parse that batch."""
    rows: list[Row] = []
    for table in matching(context, context.database, name, owner):
        for ordinal, column in enumerate(table.columns, 1):
            kind, (length, precision, scale) = column.type, dimensions(column.type)
            size = 36 if kind.name == "uniqueidentifier" else 2**31 - 1 if kind.size == MAX else precision or kind.size
            if kind.name == "ntext":
                size = 2**30 - 1
            has_scale = kind.family in ("number", "time") and kind.name not in ("bit", "real", "float", "date")
            flags = ("YES" if flag else "NO" for flag in (column.is_nullable, column.is_identity, column.computed))
            rows.append((
                context.database.name, table.schema, table.name, column.name, JDBC_TYPES.get(kind.name, -3),
                kind.name + " identity" * column.is_identity, size, length, scale if has_scale else None, None,
                int(column.is_nullable), *[None] * 5, ordinal, next(flags), *[None] * 4, *flags,
            ))  # fmt: skip
    columns = """TABLE_CAT, TABLE_SCHEM, TABLE_NAME, COLUMN_NAME, DATA_TYPE smallint, TYPE_NAME, COLUMN_SIZE int,
        BUFFER_LENGTH int, DECIMAL_DIGITS smallint, NUM_PREC_RADIX smallint, NULLABLE smallint, REMARKS, COLUMN_DEF,
        SQL_DATA_TYPE smallint, SQL_DATETIME_SUB smallint, CHAR_OCTET_LENGTH int, ORDINAL_POSITION int, IS_NULLABLE,
        SCOPE_CATALOG, SCOPE_SCHEMA, SCOPE_TABLE, SOURCE_DATA_TYPE smallint, IS_AUTOINCREMENT, IS_GENERATEDCOLUMN"""
    return result(columns, rows)


@procedure
def sim_switch(context: Context, _database: Database, name: str, value: Any) -> None:
    switches = context.server.switches
    if name not in (field.name for field in fields(switches)):
        raise SqlError(50000, f"The double has no switch '{name}'.")
    setattr(switches, name, type(getattr(switches, name))(value))


@procedure
def sim_on_statement(
    context: Context, database: Database, pattern: str, run: str, skip: int = 0, after_rows: int = 0, times: int = 1
) -> None:
    context.server.hooks.append(
        Hook(re.compile(pattern, re.I | re.S), database.name.lower(), run, skip, after_rows, times)
    )


@procedure
def sim_disconnect(context: Context, _database: Database) -> None:
    context.server.disconnect()


@procedure
def sim_fail_capture(context: Context, database: Database, number: int, message: str) -> None:
    database.errors.append((context.server.now(), number, message))
    database.is_job_running = False


@procedure
def sim_fail(_context: Context, _database: Database, number: int) -> None:
    raise SqlError(number, "The statement failed on request.")


@procedure
def sim_filter_rows(_context: Context, database: Database, policy: str, table: str, highest: int) -> None:
    source_table(database, "dbo", table).policy = policy, highest


@procedure
def sim_hide_policies(_context: Context, database: Database, is_hidden: int) -> None:
    database.hides_policies = bool(is_hidden)


@procedure
def sim_backup(context: Context, _database: Database, database: str, name: str) -> None:
    context.server.backups[name] = copy.deepcopy(context.server.database(database))


@procedure
def sim_restore(context: Context, _database: Database, database: str, name: str, keep_cdc: int = 1) -> None:
    restored = copy.deepcopy(context.server.backups[name])
    restored.fork = uuid4()
    restored.scans.clear()
    if not keep_cdc:
        restored.disable()
    context.server.databases[database.lower()] = restored
    context.server.disconnect(database.lower())
