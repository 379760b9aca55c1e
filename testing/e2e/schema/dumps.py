"""Reads a database's definitions with `pg_dump`, `mysqldump` or `SHOW CREATE`."""

import re
import subprocess
from pathlib import Path

from testing.e2e.verify.engines import Schema, mysql_server, postgres_server

MYSQL_OBJECTS = """
    SELECT 'TABLE', table_name FROM information_schema.tables
        WHERE table_schema = DATABASE() AND table_name NOT LIKE 'highwater%';
    SELECT routine_type, routine_name FROM information_schema.routines WHERE routine_schema = DATABASE();
    SELECT 'TRIGGER', trigger_name FROM information_schema.triggers WHERE trigger_schema = DATABASE()"""
# MySQL keeps the grants on a table that has been dropped or renamed. The joins leave those out.
MYSQL_GRANTS = """
    SELECT grantee, privilege_type, is_grantable FROM information_schema.schema_privileges
        WHERE table_schema = DATABASE();
    SELECT user, table_name, table_priv FROM mysql.tables_priv JOIN information_schema.tables USING (table_name)
        WHERE db = DATABASE() AND table_schema = DATABASE();
    SELECT user, table_name, column_name, column_priv
        FROM mysql.columns_priv JOIN information_schema.tables USING (table_name)
        WHERE db = DATABASE() AND table_schema = DATABASE();
    SELECT user, routine_name, proc_priv FROM mysql.procs_priv WHERE db = DATABASE()"""
SINK_TABLES = ("highwater_offsets", "highwater_tables", "highwater_snapshot_keys")


def pg_dump(database: Schema, *flags: str) -> str:
    command = [f"{postgres_server()[1]}/pg_dump", "--schema-only", "--no-publications", *flags]
    command += [f"--exclude-table=*.{name}" for name in SINK_TABLES]
    return subprocess.check_output([*command, database.url("open")], text=True)


def mysqldump(database: Schema) -> str:
    server = mysql_server()
    command = [str(Path(server.client).with_name("mysqldump")), "--no-defaults", f"--socket={server.folder}/socket"]
    command += ["--user=root", "--no-data", "--routines", "--set-gtid-purged=OFF"]
    command += [f"--ignore-table={database.table(name)}" for name in SINK_TABLES]
    sql = subprocess.check_output([*command, database.name], text=True)
    # MySQL prints a column's collation if the DDL named it, even if it is the table's default.
    return re.sub(r" CHARACTER SET (\w+) COLLATE (\w+)\b(?=[^;]*DEFAULT CHARSET=\1 COLLATE=\2\b)", "", sql)


def show_create(database: Schema) -> str:
    shown = database.run("".join(f"SHOW CREATE {name};" for name in sorted(database.run(MYSQL_OBJECTS).splitlines())))
    return "\n".join(re.findall(r"\t(CREATE [^\t\n]*)", shown)).replace(r"\n", "\n")


def defining_lines(sql: str) -> list[str]:
    return [line for line in sql.splitlines() if line and not line.startswith(("--", "\\"))]


def script(database: Schema) -> str:
    """Returns the SQL of everything but Highwater's tables, owners and privileges."""
    if database.engine == "postgres":
        return pg_dump(database, "--no-owner", "--no-privileges")
    return re.sub(r" AUTO_INCREMENT=\d+| DEFINER=`.*?`@`.*?`", "", show_create(database))


def dump(database: Schema) -> list[str]:
    """Returns the lines of the script that define something."""
    return defining_lines(script(database))


def dump_with_access(database: Schema) -> list[str]:
    """Returns the definitions with their owners or definers, and the privileges."""
    if database.engine == "postgres":
        return defining_lines(pg_dump(database))
    # The MariaDB packages that the tests need have no dump program.
    sql = show_create(database) if mysql_server().is_mariadb else mysqldump(database)
    # The sink recognises the tables that it has created by this comment.
    sql = re.sub(r" COMMENT='highwater:[0-9a-f]+'", "", sql)
    return defining_lines(sql) + sorted(database.run(MYSQL_GRANTS).splitlines())
