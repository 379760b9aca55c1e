"""Parses the statements of a T-SQL subset."""

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache

from .errors import SqlError
from .query_parser import RESERVED, From, Node, QueryParser, Select
from .sqltypes import DEFAULT_COLLATION, INT, SYSNAME, Type, collation_named
from .storage import Column, Constraint, Index

OPTIONS = """ansi_defaults ansi_null_dflt_on ansi_nulls ansi_padding ansi_warnings arithabort concat_null_yields_null
cursor_close_on_commit datefirst dateformat deadlock_priority implicit_transactions language lock_timeout nocount
numeric_roundabort query_governor_cost_limit quoted_identifier textsize xact_abort""".split()  # noqa: SIM905
LEVELS = ("read uncommitted", "read committed", "repeatable read", "serializable", "snapshot")
PERMISSIONS = ("select", "view database state", "view database performance state", "view server state",
               "view server performance state", "view definition", "connect", "unmask")  # fmt: skip

ACTIONS = ("no action", "cascade", "set null", "set default")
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
                          "waitfor delay", "create", "alter", "drop", "truncate table", "grant", "revoke",
                          "deny"):  # fmt: skip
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
        if verb in ("grant", "revoke", "deny"):
            permission, scope = self.expect(*PERMISSIONS), self.accept("on schema ::", "on object ::", "on")
            path = self.path() if scope else ()
            self.expect("to", "from")
            return "grant", verb, permission, "schema" in scope, path, self.accept("public") or self.name()
        if verb == "create" and (node := self.catalog_object()):
            return node
        noun = self.expect("table", "database", "schema", "login", "user", "role")
        match verb, noun:
            case "create", "table":
                return self.create_table()
            case "alter", "table":
                path = self.path()
                is_trusted = self.accept("with check", "with nocheck") != "with nocheck"
                action = self.expect("add", "drop column", "alter column", "switch to", "rebuild")
                if action == "rebuild" and self.accept("with ( data_compression ="):
                    self.closed(self.expect("none", "row", "page"))
                if action in ("switch to", "rebuild"):
                    return ("rebuild", path) if action == "rebuild" else ("switch", path, self.path())
                if action == "add" and self.sees("constraint", "foreign", "check"):
                    added = self.constraint(self.constraint_name(), ())
                    return "add_constraint", path, replace(added, is_trusted=is_trusted)
                if self.words[self.at + 1 : self.at + 3] == ["add", "masked"]:
                    name = self.name()
                    self.expect("add masked with ( function =")
                    self.closed(self.primary())
                    return "mask_column", path, name
                return action.split()[0] + "_column", path, self.name() if action == "drop column" else self.column([])
            case "drop", "table":
                return "drop_table", self.path()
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

    def catalog_object(self) -> Node | None:
        """Parses the creation of an index, a sequence or a module, whose body is not examined."""
        if kind := self.accept("unique index", "unique nonclustered index", "nonclustered index", "index"):
            name = self.name()
            self.expect("on")
            path, columns = self.path(), [node[1][0] for node, _ in self.enclosed(self.ordering)]
            included = tuple(self.enclosed(self.name)) if self.accept("include") else ()
            condition = self.spelled(self.expression)[1] if self.accept("where") else ""
            return "create_index", path, Index(name, columns, "unique" in kind, included, condition)
        if self.accept("sequence"):
            path = self.path()
            self.accept("as bigint", "as int")
            start = self.signed() if self.accept("start with") else 1
            return "create_sequence", ("dbo", *path)[-2:], start, self.signed() if self.accept("increment by") else 1
        if kind := self.accept("view", "procedure", "trigger"):
            path, table = self.path(), self.path() if kind == "trigger" and self.expect("on") else ()
            self.at = next(at for at, token in enumerate(self.tokens) if token[0] == "end")
            return "create_module", ("dbo", *path)[-2:], kind, table
        return None

    def signed(self) -> int:
        return -self.integer() if self.accept("-") else self.integer()

    def spelled(self, parse: Callable[[], Node]) -> tuple[Node, str]:
        """Parses an expression, and also returns it roughly as the catalog would show it."""
        start, node, text = self.at, parse(), ""
        is_enclosed = self.words[start] == "(" and "(" not in self.words[start + 1 : start + 2]
        is_enclosed &= self.words[start : self.at].count("(") == self.words[start : self.at - 1].count(")") + 1
        for at in range(start + is_enclosed, self.at - is_enclosed):
            kind, word, _ = self.tokens[at]
            if self.words[at] == "convert":
                text += "CONVERT"
            elif self.words[at] in RESERVED:
                text += f" {word.upper()} "
            elif kind == "word":
                text += word.lower() if self.words[at + 1] == "(" else f"[{word}]"
            else:
                text += f"({word})" if kind == "number" else word
        return node, f"({text.replace('  ', ' ').replace('-(', '(-').strip()})"

    def constraint_name(self) -> str:
        return self.name() if self.accept("constraint") else ""

    def constraint(self, name: str, columns: tuple[str, ...]) -> Constraint:
        """Parses a check constraint or a foreign key. `columns` has the column in whose definition it is."""
        if self.accept("check"):
            return Constraint(name, condition=self.spelled(lambda: self.enclosed(self.expression)[0])[1])
        if self.accept("foreign key") and self.sees("("):
            columns = tuple(self.enclosed(self.name))
        self.expect("references")
        parent, parent_columns = self.path(), self.enclosed(self.name) if self.sees("(") else []
        actions = {"on delete": 0, "on update": 0}
        while event := self.accept(*actions):
            actions[event] = ACTIONS.index(self.expect(*ACTIONS))
        return Constraint(name, columns, parent, tuple(parent_columns), (actions["on delete"], actions["on update"]))

    def default(self) -> tuple[Node, str]:
        if start := self.accept("next value for", "( next value for"):
            schema, name = ("dbo", *self.path())[-2:]
            if "(" in start:
                self.expect(")")
            return ("next_value", (schema, name)), f"(NEXT VALUE FOR [{schema}].[{name}])"
        return self.spelled(self.sum)

    def create_table(self) -> Node:
        path, columns = self.path(), []
        key: list[str] = []
        directions: dict[str, bool] = {}
        objects: list[Index | Constraint] = []

        def add_object(name: str, own: tuple[str, ...]) -> None:
            if self.accept("unique"):
                names = list(own or self.enclosed(self.name))
                objects.append(Index(name or f"UQ__{names[0]}", names, is_unique=True))
            else:
                objects.append(self.constraint(name, own))

        def element() -> None:
            name = self.constraint_name()
            if self.accept("period for system_time"):
                self.enclosed(self.name)
            elif self.accept("primary key"):
                self.accept("clustered", "nonclustered")
                directions.update({node[1][0]: is_descending for node, is_descending in self.enclosed(self.ordering)})
                key.extend(directions)
            elif self.sees("foreign", "check", "unique"):
                add_object(name, ())
            else:
                columns.append(self.column(key))
                while self.sees("constraint", "references", "foreign", "check", "unique"):
                    add_object(self.constraint_name(), (columns[-1].name,))

        self.enclosed(element)
        self.accept("with ( system_versioning = on )")
        ordered = [replace(it, is_descending=directions.get(it.name, False)) for it in columns]
        return "create_table", path, ordered, key, objects

    def column(self, key: list[str]) -> Column:
        name = self.name()
        if self.accept("as"):
            column = Column(name, INT)
            column.computed, column.definition = self.spelled(self.sum)
            self.accept("persisted")
            return column
        column = Column(name, self.type())
        collation = collation_named(self.name()).name if self.accept("collate") else DEFAULT_COLLATION
        if column.type.family == "string":
            column.type = replace(column.type, collation=collation)
        column.is_nullable = column.type.name != "timestamp"
        self.accept("sparse")
        column.is_column_set = bool(self.accept("column_set for all_sparse_columns"))
        if self.accept("generated always as row"):
            is_start = self.expect("start", "end") == "start"
            column.default = StatementParser("SYSUTCDATETIME()" if is_start else PERIOD_END).sum()
            column.is_nullable = False
            self.accept("hidden")
        while word := self.accept("not null", "null", "primary key", "default", "identity"):
            if word == "default":
                column.default, column.definition = self.default()
                continue
            column.is_nullable = word == "null"
            if word == "primary key":
                key.append(name)
            elif word == "identity":
                column.is_identity = True
                if self.sees("("):
                    column.seed, column.increment = self.enclosed(self.signed)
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
