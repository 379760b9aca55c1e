"""Plans and runs queries: nested loops that seek on a table's key, then grouping, sorting and TOP."""

import random
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import cache
from itertools import islice
from typing import Any

from .catalog import VIEWS
from .context import Context
from .errors import SqlError, unsupported
from .expressions import Aggregate, Getter, Scope, Source, Value, column_value, comparable, unify
from .query_parser import From, Node, Select
from .sqltypes import INT, INTEGER_BYTES, sort_key
from .storage import HIGHEST, Column, Key, Reversed, Row

Rows = Callable[[], Iterator[Row]]
# A comparison of a key column, by its position in the key, with a value that is known before the table is read.
Bound = tuple[int, str, Getter]
MIRRORED = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
SHUFFLE = random.Random(1).shuffle


def root_scope(context: Context) -> Scope:
    """Returns the scope of a statement."""
    return Scope(context, plan)


def plan(select: Select, parent: Scope) -> tuple[list[Column], Rows]:
    """Compiles a query, and returns its columns and the function that runs it."""
    if not select.union:
        query = Query(select, parent)
        return query.columns, query.rows
    first = replace(select, union=[], order=[], is_distinct=False)
    parts = [plan(replace(part, named=select.named), parent) for part in (first, *select.union)]
    if len({len(columns) for columns, _ in parts}) > 1:
        raise SqlError(205, "All queries combined using a UNION must have an equal number of expressions.")
    sources = [Source("", columns, lambda *_: ()) for columns, _ in parts]
    values = [unify([column_value(source, index) for source in sources]) for index in range(len(parts[0][0]))]

    def rows() -> Iterator[Row]:
        for number, source in enumerate(sources):
            yield from (tuple(column[number].get() for column in values) for source.row in parts[number][1]())

    columns = [Column(column.name, value[0].type) for column, value in zip(parts[0][0], values, strict=True)]
    outer = Select([(("star", ""), "")], select.is_distinct, tables=[From(("rows", columns, rows), "", [], [])])
    return plan(replace(outer, order=select.order), parent)


def unkeyed(alias: str, columns: list[Column], rows: Callable[[], Iterable[Row]]) -> Source:
    return Source(alias, columns, lambda *_: (((), row) for row in rows()))


def open_source(table: From, scope: Scope) -> Source:
    """Resolves a table of a FROM clause, and checks the permission to read it."""
    context = scope.context
    match table.source:
        case "rows", columns, rows:
            return unkeyed(table.alias, columns, rows)
        case "query", select:
            columns, rows = plan(select, scope if table.is_lateral else replace(scope, sources=[]))
            columns = [replace(it, name=name) for it, name in zip(columns, table.names, strict=False)] or columns
            if not all(column.name for column in columns):
                raise SqlError(8155, f"No column name was specified for a column of '{table.alias}'.")
            return unkeyed(table.alias, columns, rows)
        case "call", (name,), [first, last] if name.lower() == "generate_series":
            low, high = scope.value(first).get, scope.value(last).get
            return unkeyed(table.alias, [Column("value", INT)], lambda: zip(range(low(), high() + 1)))
        case "call", path, _:
            raise unsupported(f"the function {'.'.join(path)}")
        case "name", (name,) if name.lower() in scope.named:
            return unkeyed(table.alias, *plan(scope.named[name.lower()], replace(scope, sources=[])))
    database, schema, name = context.locate(table.source[1])
    if (schema, name) in VIEWS and (schema != "cdc" or database.mapping):
        if schema != "sys":
            context.require_select(database, schema, name)
        columns, view = VIEWS[schema, name]
        return unkeyed(table.alias, columns, cache(lambda: list(view(context, database))))
    _, stored = context.table(table.source[1])
    context.require_select(database, stored.schema, stored.name, stored.id)
    if stored.name.endswith("_CT") and not context.server.switches.command_id_column:
        raise SqlError(207, "Invalid column name '__$command_id'.")
    if "tablock" in table.hints or "tablockx" in table.hints:
        context.lock(stored, is_whole=True)
    visible = context.view(database, stored, table.hints)

    def read(low: Key, high: Key, step: int) -> Iterator[tuple[Key, Row]]:
        return context.restricted(database, stored, context.scan(stored, visible, low, high, step))

    return Source(table.alias, stored.columns, read, stored)


def key_range(alternatives: list[list[Bound]]) -> tuple[Key, Key]:
    """Returns a range of keys that includes the rows of every alternative."""
    lows: list[Key] = [(HIGHEST,)]
    highs: list[Key] = [()]
    for alternative in alternatives:
        bounds = [(position, symbol, get()) for position, symbol, get in alternative]
        if any(value is None for _, _, value in bounds):
            continue
        prefix: Key = ()
        while equal := [value for position, symbol, value in bounds if (position, symbol) == (len(prefix), "=")]:
            prefix += (equal[0],)
        low, high = prefix, (*prefix, HIGHEST)
        for position, symbol, value in bounds:
            if position == len(prefix):
                edge = (*prefix, value, HIGHEST) if symbol in (">", "<=") else (*prefix, value)
                low, high = (max(low, edge), high) if ">" in symbol else (low, min(high, edge))
        lows.append(low)
        highs.append(high)
    return min(lows), max(highs)


class Query:
    """A compiled SELECT without UNION."""

    def __init__(self, select: Select, parent: Scope) -> None:
        self.select = select
        self.scope = scope = Scope(parent.context, plan, parent, parent.named | select.named)
        self.tests: list[Getter | None] = []
        for table in select.tables:
            scope.sources.append(source := open_source(table, scope))
            source.is_outer = table.is_outer
            self.tests.append(scope.predicate(table.on) if table.on else None)
        self.where = scope.predicate(select.where) if select.where else None
        self.seeks = [self.seek(level) for level in range(len(scope.sources))]
        self.top = parent.value(select.top) if select.top else None
        if self.top and self.top.type.name not in INTEGER_BYTES:
            raise SqlError(1060, "The number of rows provided for a TOP clause must be an integer.", 15)
        scope.used = []
        self.group = [scope.value(node).ordered() for node in select.group]
        grouped, scope.used = scope.used, []
        self.aggregates: list[Aggregate] = []
        self.windows: list[Aggregate] = []
        scope.aggregates, scope.windows = self.aggregates, self.windows
        self.columns: list[Column] = []
        self.values: list[Value] = []
        for node, alias in select.items:
            for name, value in self.expand(node, alias):
                self.columns.append(Column(name, value.type, value.is_nullable))
                self.values.append(value)
        self.order = [(self.ordering(node).ordered(), is_descending) for node, is_descending in select.order]
        for source, index in scope.used if self.aggregates or self.group else ():
            if (source, index) not in grouped:
                raise SqlError(8120, f"Column '{source.columns[index].name}' is not in an aggregate or in GROUP BY.")
        self.step = self.key_direction()

    def expand(self, node: Node, alias: str) -> list[tuple[str, Value]]:
        if node[0] != "star":
            return [(alias or (node[1][-1] if node[0] == "column" else ""), self.scope.value(node))]
        sources = [source for source in self.scope.sources if node[1].lower() in ("", source.alias.lower())]
        if not sources:
            raise SqlError(107, f"The column prefix '{node[1]}' does not match a table of the query.", 15)
        return [(column.name, column_value(it, index)) for it in sources for index, column in enumerate(it.columns)]

    def ordering(self, node: Node) -> Value:
        """Compiles an item of ORDER BY, in which the names of the result come first."""
        if node[0] == "literal":
            if node[2] != INT or not 1 <= node[1] <= len(self.values):
                raise SqlError(408, "A constant expression was encountered in the ORDER BY list.")
            return self.values[int(node[1]) - 1]
        if node[0] == "column" and len(node[1]) == 1:
            named = [
                it
                for it, column in zip(self.values, self.columns, strict=True)
                if column.name.lower() == node[1][0].lower()
            ]
            if len(named) > 1:
                raise SqlError(209, f"Ambiguous column name '{node[1][0]}'.")
            if named:
                return named[0]
        return self.scope.value(node)

    def key_position(self, source: Source, node: Node) -> int | None:
        """Returns the position in a table's key of the column that an expression names."""
        if node[0] != "column" or not source.table:
            return None
        owner, index = self.scope.column(node[1])
        positions = [source.table.position(name) for name in source.table.key]
        return positions.index(index) if owner is source and index in positions else None

    def key_direction(self) -> int:
        """Returns 1 or -1 if reading the first table forwards or backwards gives the requested order, or else 0."""
        order, sources, aliases = self.select.order, self.scope.sources, {alias for _, alias in self.select.items}
        if not order or not sources or not sources[0].table or self.aggregates or self.group or self.windows:
            return 0
        if any(node[0] != "column" or node[1][-1] in aliases for node, _ in order):
            return 0
        is_key = [self.key_position(sources[0], node) for node, _ in order] == list(range(len(sources[0].table.key)))
        stored = [sources[0].columns[sources[0].table.position(it)].is_descending for it in sources[0].table.key]
        directions = {1 if wanted == own else -1 for (_, wanted), own in zip(order, stored, strict=False)}
        return directions.pop() if is_key and len(directions) == 1 else 0

    def seek(self, level: int) -> list[list[Bound]]:
        table = self.select.tables[level]
        nodes = [node for node in (table.on, None if table.is_outer else self.select.where) if node]
        return self.alternatives(level, ("and", *nodes)) if self.scope.sources[level].table else [[]]

    def alternatives(self, level: int, node: Node) -> list[list[Bound]]:
        """Returns the bounds on a table's key in disjunctive normal form."""
        found: list[list[Bound]] = [[]]
        match node:
            case "or", *parts if self.scope.context.server.switches.seeks_in_or:
                return [alternative for part in parts for alternative in self.alternatives(level, part)]
            case "and", *parts:
                for part in parts:
                    found = [one + other for other in self.alternatives(level, part) for one in found]
            case "compare", symbol, left, right if symbol in MIRRORED:
                return [self.bound(level, symbol, left, right) + self.bound(level, MIRRORED[symbol], right, left)]
        return found

    def bound(self, level: int, symbol: str, left: Node, right: Node) -> list[Bound]:
        scope = self.scope
        if (position := self.key_position(scope.sources[level], left)) is None:
            return []
        column, scope.used = scope.value(left), []
        value = comparable(column, scope.value(right))[1]
        if any(source in scope.sources[level:] for source, _ in scope.used):
            return []
        # There is no seek if the comparison converts the column to a type that sorts differently.
        is_same_order = sort_key(value.type) is sort_key(column.type) and value.type.family == column.type.family
        if not is_same_order or column.type.name == "datetime":
            return []
        if scope.sources[level].columns[scope.column(left[1])[1]].is_descending:
            return [(position, MIRRORED[symbol], value.map(value.type, Reversed).get)]
        return [(position, symbol, value.get)]

    def matches(self, step: int = 1, level: int = 0) -> Iterator[None]:
        """Sets each source's row for every combination that satisfies the conditions."""
        sources, where = self.scope.sources, self.where
        if not sources:
            yield from [None] if not where or where() else []
            return
        source, test, is_last, is_matched = sources[level], self.tests[level], level + 1 == len(sources), False
        rows = source.read(*key_range(self.seeks[level]), step)
        for source.key, source.row in rows:
            if not test or test():
                is_matched = True
                if not is_last:
                    yield from self.matches(1, level + 1)
                elif not where or where():
                    yield
        if source.is_outer and not is_matched:
            source.row = (None,) * len(source.columns)
            if not is_last:
                yield from self.matches(1, level + 1)
            elif not where or where():
                yield

    def groups(self) -> Iterator[None]:
        sources, aggregates = self.scope.sources, self.aggregates
        groups: dict[Key, tuple[list[Row], list[list[Any]]]] = {}
        ends = [
            it.name in ("min", "max") and sources and self.key_position(sources[0], it.node) == 0 for it in aggregates
        ]
        matches = self.matches()
        if all(ends) and not self.group:
            matches = (match for step in (1, -1) for match in islice(self.matches(step), 1))
        for _ in matches:
            key = tuple([get() for get in self.group])
            _, collected = groups.setdefault(key, ([source.row for source in sources], [[] for _ in aggregates]))
            for aggregate, values in zip(aggregates, collected, strict=True):
                if (value := aggregate.argument.get()) is not None:
                    values.append(value)
        if not groups and not self.group:
            groups[()] = [], [[] for _ in aggregates]
        for rows, collected in groups.values():
            self.restore(rows)
            for it, values in zip(aggregates, collected, strict=True):
                if it.name in ("min", "max"):
                    it.result = (min if it.name == "min" else max)(values, key=sort_key(it.argument.type), default=None)
                else:
                    it.result = len(values) if "count" in it.name else sum(values) if values else None
            yield

    def restore(self, rows: list[Row]) -> None:
        for source, row in zip(self.scope.sources, rows, strict=False):
            source.row = row

    def numbered(self) -> Iterator[None]:
        """Evaluates the query's one ROW_NUMBER."""
        (window,) = self.windows
        partition = [self.scope.value(node).ordered() for node in window.node[1]]
        order = [(self.scope.value(node).ordered(), is_descending) for node, is_descending in window.node[2]]
        counts: Counter[Key] = Counter()
        for rows in self.sort(self.matches(), order, lambda: [source.row for source in self.scope.sources]):
            self.restore(rows)
            counts[key := tuple(get() for get in partition)] += 1
            window.result = counts[key]
            yield

    def sort(self, matches: Iterator[None], order: list[tuple[Getter, bool]], output: Getter) -> list[Any]:
        """Sorts, and scrambles the rows whose order the query leaves open."""
        entries = [(*[get() for get, _ in order], output()) for _ in matches]
        if self.scope.context.server.switches.scramble:
            SHUFFLE(entries)
        for index in reversed(range(len(order))):
            entries.sort(key=lambda entry: entry[index], reverse=order[index][1])
        return [entry[-1] for entry in entries]

    def rows(self) -> Iterator[Row]:
        limit = self.top.get() if self.top else None
        if self.top and (limit is None or limit < 0):
            raise SqlError(1014, "A TOP clause contains an invalid value.", 15)
        getters = [value.get for value in self.values]
        rows: Iterable[Row]
        if self.step or limit == 0:
            rows = (tuple([get() for get in getters]) for _ in self.matches(self.step))
        else:
            matches = (
                self.groups() if self.aggregates or self.group else self.numbered() if self.windows else self.matches()
            )
            rows = self.sort(matches, self.order, lambda: tuple([get() for get in getters]))
        return islice(dict.fromkeys(rows) if self.select.is_distinct else rows, limit)
