"""Runs batches and procedure calls. The outcome is a list of results, notices and errors."""

import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import procedures, writes
from .context import Context, Result
from .convert import converter, parse_time
from .definitions import define
from .errors import SqlError
from .query import plan, root_scope
from .query_parser import Node, Select
from .server import ADMIN, Hook, Server
from .sqltypes import DATETIME, DAY, SECOND, Type
from .statement_parser import parse, parse_parameters
from .storage import Transaction

Argument = tuple[str, Type, Any]
JDBC_COLUMNS = "DECLARE @mssqljdbc_temp_sp_columns_result"


@dataclass
class Notice:
    """A change of the session's environment: "begin", "commit", "rollback" or "use"."""

    kind: str


Outcome = Result | Notice | SqlError


class Session(Context):
    """The statements of one connection."""

    def __init__(self, server: Server, login: str, database: str) -> None:
        super().__init__(server, login, database)
        self.outcomes: list[Outcome] = []
        self.prepared: list[tuple[str, str]] = []
        self.hook: Hook | None = None

    def request(self, text: str, work: Callable[[], object]) -> list[Outcome]:
        """Runs one request. An error ends it."""
        self.outcomes, self.scanned, error = [], 0, 0
        with self.server.lock:
            try:
                self.apply_hook(text)
                work()
            except SqlError as failure:
                self.outcomes.append(failure)
                error = failure.number
            except Exception:
                self.outcomes.append(SqlError(error := 50001, f"The double failed: {traceback.format_exc()[-1500:]}"))
            self.interruption = None
            if self.login != ADMIN:
                self.server.statements.append(
                    (len(self.server.statements) + 1, self.database_name, text, self.scanned, error)
                )
            self.server.log(
                f"{self.login}@{self.database_name}: {text[:4000]}{f' -> {self.outcomes[-1]!r}' if error else ''}"
            )
        return self.outcomes

    def apply_hook(self, text: str) -> None:
        """Applies the first hook that matches. The connection carries out "disconnect" and "hang"."""
        self.hook = None
        hooks = (
            it for it in self.server.hooks if it.database in ("master", self.database_name) and it.pattern.search(text)
        )
        if self.login == ADMIN or not (hook := next(hooks, None)):
            return
        hook.skip -= 1
        if hook.skip >= 0:
            return

        def act() -> None:
            hook.times -= 1
            if not hook.times:
                self.server.hooks.remove(hook)
            if hook.run not in ("disconnect", "hang"):
                Session(self.server, ADMIN, self.database_name).batch(hook.run)

        if hook.run in ("disconnect", "hang"):
            self.hook = hook
        if hook.after_rows and not self.hook:
            self.interruption = hook.after_rows, act
        else:
            act()

    def batch(self, sql: str, variables: dict[str, tuple[Type, Any]] | None = None) -> None:
        outer, self.variables = self.variables, variables or {}
        try:
            if sql.lstrip().startswith(JDBC_COLUMNS):
                self.outcomes.append(procedures.jdbc_columns(self, self.variables["@p0"][1], self.variables["@p1"][1]))
            else:
                self.run(("block", parse(sql)))
        finally:
            self.variables = outer

    def execute_sql(self, sql: str, declarations: str, arguments: list[Argument]) -> None:
        """Runs sp_executesql. Settings and the database return to their values afterwards."""
        declared, variables = parse_parameters(declarations), {}
        if len(arguments) > min(len(declared), 2098):
            raise SqlError(8144, "Procedure or function has too many arguments specified.")
        given = {name.lower() or declared[index][0]: rest for index, (name, *rest) in enumerate(arguments)}
        for name, kind, _ in declared:
            if name not in given:
                raise SqlError(8178, f"The parameterized query expects the parameter '{name}', which was not supplied.")
            source, value = given[name]
            convert = converter(source, kind)
            variables[name] = kind, None if value is None else convert(value)
        settings, database, depth = dict(self.settings), self.database_name, self.depth
        try:
            self.batch(sql, variables)
        finally:
            self.settings, self.database_name = settings, database
        if self.depth != depth and settings.get("implicit_transactions") != "on":
            raise SqlError(266, "Transaction count after EXECUTE indicates a mismatching number of BEGIN and COMMIT.")

    def call(self, path: tuple[str, ...], arguments: list[Argument]) -> None:
        if path[-1].lower() == "sp_executesql":
            if not all(kind.is_unicode or value is None for _, kind, value in arguments[:2]):
                raise SqlError(214, "Procedure expects parameter '@statement' of type 'ntext/nchar/nvarchar'.")
            self.execute_sql(arguments[0][2], (arguments[1][2] if arguments[1:] else "") or "", arguments[2:])
        else:
            self.atomically(lambda: procedures.call(self, path, [(name, value) for name, _, value in arguments]), False)

    def run(self, node: Node) -> None:
        scope = root_scope(self)
        match node:
            case "block", statements:
                for statement in statements:
                    self.run(statement)
            case "if", test, then, otherwise:
                self.run(then if scope.predicate(test)() else otherwise)
            case "select", select:
                self.atomically(lambda: self.select(select), bool(select.tables))
            case "insert", *arguments:
                self.atomically(lambda: Result([], [], writes.insert(self, *arguments)))
            case "update" | "delete" as verb, select:
                self.atomically(lambda: Result([], [], getattr(writes, verb)(self, select)))
            case "definition", definition, text:
                self.atomically(lambda: define(self, definition, text), False)
            case "execute", path, arguments:
                self.call(path, [(name, (value := scope.value(it)).type, value.get()) for name, it in arguments])
            case "declare", declarations:
                for name, kind, value in declarations:
                    self.variables[name] = kind, scope.value(value).to(kind).get() if value else None
            case "set", name, value:
                self.settings[name] = value
            case "use", name:
                if self.server.switches.engine_edition == 5 and name.lower() != self.database_name:
                    raise SqlError(40508, "USE statement is not supported to switch between databases.")
                self.database_name = self.open(name).name.lower()
                self.outcomes.append(Notice("use"))
            case "waitfor", delay:
                end = time.monotonic() + parse_time(scope.value(delay).get(), DATETIME)[0] % DAY / SECOND
                while (left := end - time.monotonic()) > 0:
                    self.server.lock.wait(left)
            case verb, name:
                self.control(verb, name)

    def select(self, select: Select) -> Result | None:
        columns, read = plan(select, root_scope(self))
        rows = list(read())
        if not columns[0].name.startswith("@"):
            return Result(columns, rows, len(rows))
        for column, value in zip(columns, rows[-1], strict=True) if rows else ():
            kind = root_scope(self).value(("variable", column.name)).type
            self.variables[column.name] = kind, None if value is None else converter(column.type, kind)(value)
        return None

    def atomically(self, work: Callable[[], Result | None], reads_data: bool = True) -> None:
        """Runs a statement in the open transaction, or in one of its own."""
        if not self.depth and reads_data and self.settings.get("implicit_transactions") == "on":
            self.control("begin", "")
        if not self.depth:
            self.begin()
        mark = self.transaction.mark()
        try:
            if result := work():
                self.outcomes.append(result)
        except Exception:
            self.transaction.undo(mark)
            raise
        finally:
            if not self.depth:
                self.end()

    def begin(self) -> None:
        self.transaction = Transaction(self.server.now())
        self.server.transactions.add(self.transaction)

    def end(self) -> None:
        """Commits what has not been undone. A transaction may write only to the current database."""
        server = self.server
        if self.transaction.written:
            now = server.now()
            self.transaction.began = now if server.switches.begin_at_commit else self.transaction.began
            self.database.commit(self.transaction, now, bool(server.switches.keep_log))
        server.transactions.discard(self.transaction)
        server.lock.notify_all()
        if self.login == ADMIN and not server.switches.capture_interval:
            server.run_capture_jobs()

    def control(self, verb: str, name: str) -> None:
        """Runs BEGIN, COMMIT, ROLLBACK or SAVE."""
        if verb == "begin":
            self.depth += 1
            if self.depth == 1:
                self.begin()
                self.outcomes.append(Notice(verb))
        elif not self.depth:
            number = {"commit": 3902, "rollback": 3903, "save": 628}[verb]
            raise SqlError(number, f"The {verb.upper()} TRANSACTION request has no corresponding BEGIN TRANSACTION.")
        elif verb == "save":
            self.transaction.savepoints[name] = self.transaction.mark()
        elif verb == "rollback" and name in self.transaction.savepoints:
            self.transaction.undo(self.transaction.savepoints[name])
        elif verb == "commit" and self.depth > 1:
            self.depth -= 1
        else:
            if verb == "rollback":
                self.transaction.undo()
            self.depth = 0
            self.end()
            self.outcomes.append(Notice(verb))
