"""The demo's tables, and the SQL that observes them in PostgreSQL and in MySQL."""

import json
from dataclasses import dataclass

from testing.demos.replicate.engines import Engine

ACCOUNTS, OPENING_BALANCE, FIRST_ENTRIES = 50, 1000, 20_000
# The sum of all balances and entries. Every transaction keeps it.
TOTAL = ACCOUNTS * OPENING_BALANCE + FIRST_ENTRIES


@dataclass(frozen=True)
class Table:
    """A replicated table."""

    # PostgreSQL's types by column name.
    columns: dict[str, str]
    key: tuple[str, ...] = ()


TABLES = {
    # Every transaction first updates row 1, and last updates row 2.
    "progress": Table({"id": "integer", "n": "integer"}, ("id",)),
    "accounts": Table(
        {
            "id": "integer",
            "owner": "varchar(20)",
            "balance": "decimal(12,2)",
            "active": "boolean",
            "seen": "timestamp(6)",
        },
        ("id",),
    ),
    "orders": Table(
        {"id": "bigint", "account_id": "integer", "note": "text", "doc": "jsonb", "rating": "double precision"}, ("id",)
    ),
    "order_lines": Table(
        {"order_id": "bigint", "line": "integer", "product": "varchar(80)", "due": "date"}, ("order_id", "line")
    ),
    "documents": Table({"name": "varchar(40)", "revision": "integer", "body": "text", "scan": "bytea"}, ("name",)),
    "clicks": Table({"page": "varchar(20)", "weight": "integer"}),
    "entries": Table({"id": "bigint", "amount": "decimal(8,2)"}, ("id",)),
    "scratch": Table({"id": "integer", "round": "integer"}, ("id",)),
}
# The workload adds this column to accounts.
ADDED = {"nickname": "text"}
FOREIGN_KEYS = [("orders", "account_id", "accounts"), ("order_lines", "order_id", "orders")]

MYSQL_TYPES = {"timestamp(6)": "datetime(6)", "jsonb": "json", "bytea": "blob"}
# Expressions by type that give the same text in both engines.
AS_TEXT = {
    "postgres": {
        "text": "encode(convert_to({}::text, 'UTF8'), 'hex')",
        "bytea": "encode({}, 'hex')",
        "boolean": "{}::int::text",
        "timestamp": "to_char({}, 'YYYY-MM-DD HH24:MI:SS.US')",
        "other": "{}::text",
    },
    "mysql": {
        "text": "HEX(CONVERT({} USING utf8mb4))",
        "bytea": "LOWER(HEX({}))",
        "timestamp": "DATE_FORMAT({}, '%Y-%m-%d %H:%i:%s.%f')",
        "other": "CAST({} AS CHAR)",
    },
}
# The types that the audit records, and their form there.
AUDITED = {"integer": "{}", "bigint": "{}", "decimal": "{}", "date": "{}", "varchar": "md5({})", "text": "md5({})"}
AUDIT = """
CREATE SCHEMA IF NOT EXISTS witness;
CREATE TABLE witness.audit (id serial PRIMARY KEY, tab text, row_key text, sign text, image text, tx bigint);
"""


def family(kind: str) -> str:
    """Returns the name under which AS_TEXT knows a type."""
    name = kind.partition("(")[0]
    return "text" if name in ("varchar", "jsonb") else name


def create(engine: Engine) -> None:
    """Creates and fills the source's tables."""
    is_mysql = engine.kind == "mysql"
    statements = ["CREATE SCHEMA witness", "CREATE TABLE witness.numbers (n integer PRIMARY KEY)"]
    for name, table in TABLES.items():
        parts = [f"{column} {MYSQL_TYPES.get(it, it) if is_mysql else it}" for column, it in table.columns.items()]
        parts += [f"PRIMARY KEY ({', '.join(table.key)})"] * bool(table.key)
        statements.append(f"CREATE TABLE {name} ({', '.join(parts)}){' COLLATE utf8mb4_bin' * is_mysql}")
    if not is_mysql:
        # Large values are stored out of line, so an update that leaves them alone does not log them.
        statements += ["ALTER TABLE documents ALTER body SET STORAGE EXTERNAL, ALTER scan SET STORAGE EXTERNAL"]
        statements += ["ALTER TABLE clicks REPLICA IDENTITY FULL"]
    engine.run(f"""
        {";".join(statements)};
        INSERT INTO witness.numbers VALUES {", ".join(f"({n})" for n in range(1, FIRST_ENTRIES + 1))};
        INSERT INTO progress VALUES (1, 0), (2, 0);
        INSERT INTO accounts SELECT n, CONCAT('Zoë ', n), {OPENING_BALANCE}, true, NULL
            FROM witness.numbers WHERE n <= {ACCOUNTS};
        INSERT INTO entries SELECT n, 1 FROM witness.numbers;
        INSERT INTO clicks SELECT '/a', NULLIF(n % 3, 2) FROM witness.numbers WHERE n <= 12;""")


class Copy:
    """The shop's tables in one database: the source, or the target."""

    def __init__(self, engine: Engine, schema: str) -> None:
        self.engine = engine
        self.schema = schema

    def add_foreign_keys(self) -> None:
        """Makes the database reject a child row that precedes or outlives its parent."""
        for child, column, parent in FOREIGN_KEYS:
            reference = f"FOREIGN KEY ({column}) REFERENCES {self.schema}.{parent} (id)"
            self.engine.run(f"ALTER TABLE {self.schema}.{child} ADD {reference};")

    def add_audit(self) -> None:
        """Creates the triggers that record each row that is removed (-) or added (+). An update is both."""
        triggers = self.mysql_triggers if self.engine.kind == "mysql" else self.postgres_triggers
        self.engine.run(AUDIT + "".join(triggers(name) for name in TABLES))

    def postgres_triggers(self, name: str) -> str:
        """Returns the triggers of a table. They read rows as JSON, so they survive a change of a column's type."""

        def note(sign: str, row: str) -> str:
            return audit_insert(name, sign, f"to_jsonb({row}) ->> '{{}}'", "txid_current()")

        table = f"{self.schema}.{name}"
        return f"""
            CREATE FUNCTION witness.{name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                IF TG_OP = 'TRUNCATE' THEN {note("-", "gone")} FROM {table} gone; END IF;
                IF TG_OP IN ('UPDATE', 'DELETE') THEN {note("-", "OLD")}; END IF;
                IF TG_OP IN ('UPDATE', 'INSERT') THEN {note("+", "NEW")}; END IF;
                RETURN NULL;
            END $$;
            CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON {table}
                FOR EACH ROW EXECUTE FUNCTION witness.{name}();
            CREATE TRIGGER audit_truncate BEFORE TRUNCATE ON {table} EXECUTE FUNCTION witness.{name}();"""

    def mysql_triggers(self, name: str) -> str:
        """Returns the triggers of a table. Only the workload's session sets @n."""
        removed, added = (audit_insert(name, sign, row, "@n") for sign, row in (("-", "OLD.{}"), ("+", "NEW.{}")))
        bodies = {"INSERT": added, "DELETE": removed, "UPDATE": f"BEGIN {removed}; {added}; END"}
        head = "CREATE TRIGGER {0}_{1} AFTER {1} ON {0} FOR EACH ROW"
        return "\nDELIMITER //\n" + "".join(f"{head.format(name, op)} {body}//\n" for op, body in bodies.items())

    def history(self) -> list[list[str | None]]:
        """Returns the audit rows in order: table, key, sign, image and transaction."""
        rows = self.engine.run(
            "SELECT CONCAT_WS('|', tab, row_key, sign, image, coalesce(tx, 0)) FROM witness.audit ORDER BY id"
        )
        return [[*it[:4], None if it[4] == "0" else it[4]] for it in (line.split("|") for line in rows.splitlines())]

    def tables(self, has_added_column: bool) -> dict[str, list[str]]:
        """Returns each table's rows, in a text that does not depend on the engine."""
        expressions, tables = AS_TEXT[self.engine.kind], {}
        for name, table in TABLES.items():
            columns = table.columns | (ADDED if has_added_column and name == "accounts" else {})
            cells = [expressions.get(family(it), expressions["other"]).format(column) for column, it in columns.items()]
            select = ", ".join(f"coalesce({cell}, 'NULL')" for cell in cells)
            lines = self.engine.run(f"SELECT CONCAT_WS('|', {select}) FROM {self.schema}.{name}").splitlines()
            tables[name] = [repr([*map(decode, line.split("|"), columns.values(), strict=True)]) for line in lines]
        return tables

    def invariants(self) -> str:
        """Returns one query for both progress numbers, the total, and the number of rounds in the table scratch."""
        at = self.schema
        return f"""
            SELECT CONCAT_WS('|',
                (SELECT n FROM {at}.progress WHERE id = 1), (SELECT n FROM {at}.progress WHERE id = 2),
                (SELECT sum(balance) FROM {at}.accounts) + (SELECT sum(amount) FROM {at}.entries),
                (SELECT count(DISTINCT round) FROM {at}.scratch));"""


def audit_insert(name: str, sign: str, cell: str, transaction: str) -> str:
    """Returns the statement that records a row by its numbers and the digests of its texts."""
    table = TABLES[name]
    cells = {
        column: f"coalesce({form.format(cell.format(column))}, 'NULL')"
        for column, kind in table.columns.items()
        if (form := AUDITED.get(kind.partition("(")[0]))
    }
    key, image = (
        f"CONCAT_WS(',', {', '.join(cells[it] for it in columns)})" for columns in (table.key or cells, cells)
    )
    values = f"'{name}', {key}, '{sign}', {image}, {transaction}"
    return f"INSERT INTO witness.audit (tab, row_key, sign, image, tx) SELECT {values}"


def decode(cell: str, kind: str) -> object:
    """Returns the value of a cell that was selected with AS_TEXT."""
    if cell == "NULL":
        return None
    if family(kind) == "text":
        text = bytes.fromhex(cell).decode()
        return json.dumps(json.loads(text), sort_keys=True) if kind == "jsonb" else text
    return float(cell) if kind == "double precision" else cell
