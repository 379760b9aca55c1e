"""Parses the statements of a T-SQL subset."""

from dataclasses import replace
from functools import lru_cache

from .errors import SqlError
from .query_parser import From, Node, QueryParser, Select
from .sqltypes import DEFAULT_COLLATION, INT, SYSNAME, Type, collation_named
from .storage import Column

OPTIONS = """ansi_defaults ansi_null_dflt_on ansi_nulls ansi_padding ansi_warnings arithabort concat_null_yields_null
cursor_close_on_commit datefirst dateformat deadlock_priority implicit_transactions language lock_timeout nocount
numeric_roundabort quoted_identifier textsize xact_abort""".split()  # noqa: SIM905
LEVELS = ("read uncommitted", "read committed", "repeatable read", "serializable", "snapshot")
PERMISSIONS = ("select", "view database state", "view database performance state", "view server state",
               "view server performance state", "view definition", "connect", "unmask")  # fmt: skip

PERIOD_END = "'9999-12-31 23:59:59.9999999'"


class StatementParser(QueryParser):
    """Adds statements to the parser of queries."""

    def statements(self) -> list[Node]:
        found = []
        while self.kind != "end" and not self.sees("end"):
            if not self.accept(";"):
                found.append(self.statement())
        return found

    def statement(self) -> Node:
        if self.sees("select", "with"):
            return "select", self.full_query()
        if word := self.accept("begin tran", "begin transaction", "commit", "rollback", "save"):
            self.accept("tran", "transaction", "work")
            return word.split()[0], self.name() if self.sees_name() else ""
        if self.accept("reconfigure"):
            return "block", []
        start = self.tokens[self.at][2]
        match self.expect("insert", "update", "delete", "set", "declare", "if", "begin", "exec", "execute", "use",
                          "waitfor delay", "create", "alter", "drop", "truncate table", "grant", "revoke"):  # fmt: skip
            case "insert":
                self.accept("into")
                path, names = self.path(), self.enclosed(self.name) if self.sees("(") else []
                rows = self.listed(lambda: self.enclosed(self.sum)) if self.accept("values") else self.query()
                if isinstance(rows, list) and len(rows) > 1000:
                    raise SqlError(10738, "The number of row value expressions exceeds the maximum of 1000.", 15)
                return "insert", path, names, rows
            case "update" | "delete" as verb:
                self.accept("from")
                path = self.path()
                items = self.listed(self.assignment) if verb == "update" and self.expect("set") else []
                where = self.expression() if self.accept("where") else None
                return verb, Select(items, tables=[From(("name", path), path[-1], [], [])], where=where)
            case "set":
                return self.set()
            case "declare":
                return "declare", self.listed(self.declaration)
            case "if":
                test, then = self.expression(), self.statement()
                return "if", test, then, self.statement() if self.accept("else", "; else") else ("block", [])
            case "begin":
                body = self.statements()
                self.expect("end")
                return "block", body
            case "exec" | "execute":
                path = self.path()
                has_arguments = self.kind in ("variable", "string", "number", "hex") or self.sees("null")
                return "execute", path, self.listed(self.argument) if has_arguments else []
            case "use":
                return "use", self.name()
            case "waitfor delay":
                return "waitfor", self.primary()
            case verb:
                node = self.definition(verb)
                return "definition", node, self.sql[start : self.tokens[self.at][2]].strip()

    def full_query(self) -> Select:
        named = {}
        if self.at and self.sees("with") and self.words[self.at - 1] != ";":
            raise SqlError(319, "Incorrect syntax near the keyword 'with'. End the previous statement with ';'.", 15)
        while self.accept("with", ","):
            name = self.name().lower()
            self.expect("as (")
            named[name] = self.closed(self.subquery())
        select = self.query()
        select.named = named
        if self.accept("option"):
            self.enclosed(lambda: self.expect("recompile", "maxdop", "fast") == "recompile" or self.integer())
        return select

    def assignment(self) -> tuple[Node, str]:
        name = self.name()
        self.expect("=")
        return self.sum(), name

    def declaration(self) -> tuple[str, Type, Node | None]:
        if self.kind != "variable":
            raise self.error()
        name = self.next().lower()
        self.accept("as")
        kind = self.type()
        self.accept("output", "out")
        return name, kind, self.sum() if self.accept("=") else None

    def argument(self) -> tuple[str, Node]:
        name = ""
        if self.kind == "variable" and self.words[self.at + 1] == "=":
            name = self.next().lower()
            self.next()
        node = self.operand()
        # Only constants and variables are allowed here.
        if node[0] not in ("literal", "variable", "negate"):
            raise self.error()
        return name, node

    def set(self) -> Node:
        if self.kind == "variable":
            return "select", Select([self.item()])
        if self.accept("transaction isolation level"):
            return "set", "isolation", self.expect(*LEVELS)
        return "set", self.expect(*OPTIONS), (self.accept("-") + self.next()).lower()

    def definition(self, verb: str) -> Node:
        if verb == "truncate table":
            return "truncate", self.path()
        if verb in ("grant", "revoke"):
            permission, scope = self.expect(*PERMISSIONS), self.accept("on schema ::", "on object ::", "on")
            path = self.path() if scope else ()
            self.expect("to", "from")
            return "grant", verb == "grant", permission, "schema" in scope, path, self.accept("public") or self.name()
        noun = self.expect("table", "database", "schema", "login", "user", "role", "unique index")
        match verb, noun:
            case "create", "table":
                return self.create_table()
            case "alter", "table":
                path, action = self.path(), self.expect("add", "drop column", "alter column", "switch to", "rebuild")
                if action in ("switch to", "rebuild"):
                    return ("rebuild", path) if action == "rebuild" else ("switch", path, self.path())
                if self.words[self.at + 1 : self.at + 3] == ["add", "masked"]:
                    name = self.name()
                    self.expect("add masked with ( function =")
                    self.closed(self.primary())
                    return "mask_column", path, name
                return action.split()[0] + "_column", path, self.name() if action == "drop column" else self.column([])
            case "drop", "table":
                return "drop_table", self.path()
            case "create", "unique index":
                name = self.name()
                self.expect("on")
                return "create_index", name, self.path(), self.enclosed(self.name)
            case "alter", "database":
                name = self.name()
                self.expect("set")
                option = self.expect("allow_snapshot_isolation", "read_committed_snapshot", "single_user")
                is_on = self.accept("on", "off") == "on"
                self.accept("with rollback immediate")
                return "alter_database", name, option, is_on
            case "alter", "role":
                return "alter_role", self.name(), self.expect("add member", "drop member") == "add member", self.name()
            case "create", "login":
                name = self.name()
                self.expect("with password =")
                return "create_login", name, self.primary()[1]
            case "create", "user":
                name = self.name()
                return "create_user", self.name() if self.accept("for login", "from login") else name
            case ("create", _) | ("drop", "database" | "login"):
                return f"{verb}_{noun}", self.name()
        raise self.error()

    def create_table(self) -> Node:
        path, columns = self.path(), []
        key: list[str] = []
        directions: dict[str, bool] = {}

        def element() -> None:
            if self.accept("constraint"):
                self.name()
            if self.accept("period for system_time"):
                self.enclosed(self.name)
            elif self.accept("primary key"):
                self.accept("clustered", "nonclustered")
                directions.update({node[1][0]: is_descending for node, is_descending in self.enclosed(self.ordering)})
                key.extend(directions)
            else:
                columns.append(self.column(key))

        self.enclosed(element)
        self.accept("with ( system_versioning = on )")
        return "create_table", path, [replace(it, is_descending=directions.get(it.name, False)) for it in columns], key

    def column(self, key: list[str]) -> Column:
        name = self.name()
        if self.accept("as"):
            column = Column(name, INT, computed=self.sum())
            self.accept("persisted")
            return column
        column = Column(name, self.type())
        collation = collation_named(self.name()).name if self.accept("collate") else DEFAULT_COLLATION
        if column.type.family == "string":
            column.type = replace(column.type, collation=collation)
        column.is_nullable = column.type.name != "timestamp"
        if self.accept("generated always as row"):
            is_start = self.expect("start", "end") == "start"
            column.default = StatementParser("SYSUTCDATETIME()" if is_start else PERIOD_END).sum()
            column.is_nullable = False
            self.accept("hidden")
        while word := self.accept("not null", "null", "primary key", "default", "identity"):
            if word == "default":
                column.default = self.sum()
                continue
            column.is_nullable = word == "null"
            if word == "primary key":
                key.append(name)
            elif word == "identity":
                column.is_identity = True
                if self.sees("("):
                    self.enclosed(self.integer)
        return column


@lru_cache(maxsize=256)
def parse(sql: str) -> list[Node]:
    """Returns the statements of a batch."""
    parser = StatementParser(sql)
    found = parser.statements()
    if parser.kind != "end":
        raise parser.error()
    return found


@lru_cache(maxsize=256)
def parse_parameters(text: str) -> list[tuple[str, Type, Node | None]]:
    """Returns the declarations of sp_executesql's second argument."""
    parser = StatementParser(text)
    return parser.listed(parser.declaration) if text.strip() else []


@lru_cache(maxsize=256)
def parse_columns(text: str) -> list[Column]:
    """Returns the columns of a system table or result. A column without a type is a sysname."""
    parser = StatementParser(text)

    def column() -> Column:
        name = parser.name()
        return Column(name, SYSNAME if parser.sees(",") or parser.kind == "end" else parser.type())

    return parser.listed(column)


def parse_path(text: str) -> tuple[str, ...]:
    """Returns the parts of a name that is given as a string, or nothing if it is malformed."""
    parser = StatementParser(text)
    try:
        path = parser.path()
    except SqlError:
        return ()
    return path if parser.kind == "end" else ()
