"""Compiles expressions to closures. Names and types are checked before any row is read, as SQL Server does."""

import operator
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from decimal import Decimal, localcontext
from functools import reduce
from typing import Any

from .context import Context
from .convert import EXACT, converter
from .errors import SqlError, unsupported
from .functions import FUNCTIONS
from .query_parser import Node, Select
from .sqltypes import (
    BIGINT,
    INT,
    INTEGER_BYTES,
    MAX,
    MINUTE,
    TEXT,
    Type,
    collation_named,
    common_type,
    sort_key,
    unchanged,
)
from .storage import Column, Key, Row, Table

Getter = Callable[[], Any]
COMPARISONS = {"=": operator.eq, "<>": operator.ne, "!=": operator.ne, "<": operator.lt, "<=": operator.le,
               ">": operator.gt, ">=": operator.ge}  # fmt: skip
OPERATORS = {"+": operator.add, "-": operator.sub, "*": operator.mul, "/": operator.truediv, "%": operator.mod,
             "&": operator.and_, "|": operator.or_}  # fmt: skip
AGGREGATES = ("count", "count_big", "min", "max", "sum")


@dataclass
class Value:
    """A compiled expression."""

    type: Type
    get: Getter
    is_nullable: bool = True

    def map(self, kind: Type, function: Callable[[Any], Any]) -> Value:
        """Applies a function to values that are not NULL."""
        get = self.get
        if function is unchanged:
            return Value(kind, get)
        return Value(kind, lambda: None if (value := get()) is None else function(value))

    def to(self, kind: Type, is_explicit: bool = False, style: int | None = None) -> Value:
        return self.map(kind, converter(self.type, kind, is_explicit, style))

    def ordered(self) -> Getter:
        """Returns the getter of a sort key in which NULL is lowest."""
        get, key = self.get, sort_key(self.type)
        return lambda: () if (value := get()) is None else (key(value),)


@dataclass(eq=False)
class Source:
    """A table of a FROM clause, with the row that is being evaluated."""

    alias: str
    columns: list[Column]
    read: Callable[[Key, Key, int], Iterable[tuple[Key, Row]]]
    table: Table | None = None
    is_outer: bool = False
    row: Row = ()
    key: Key = ()


@dataclass
class Aggregate:
    """An aggregate function, and its result for the current group."""

    name: str
    argument: Value
    node: Node
    result: Any = None


@dataclass
class Scope:
    """The names that an expression can use. `used` lists the columns that were resolved here."""

    context: Context
    plan: Callable[[Select, Scope], tuple[list[Column], Callable[[], Iterator[Row]]]]
    parent: Scope | None = None
    named: dict[str, Select] = field(default_factory=dict)
    sources: list[Source] = field(default_factory=list)
    used: list[tuple[Source, int]] = field(default_factory=list)
    # These are None in clauses that allow no aggregate or window function.
    aggregates: list[Aggregate] | None = None
    windows: list[Aggregate] | None = None

    def column(self, path: tuple[str, ...]) -> tuple[Source, int]:
        name, alias = path[-1].lower(), path[-2].lower() if len(path) > 1 else ""
        sources = [source for source in self.sources if alias in ("", source.alias.lower())]
        found = [
            (it, index) for it in sources for index, column in enumerate(it.columns) if column.name.lower() == name
        ]
        if len(found) > 1:
            raise SqlError(209, f"Ambiguous column name '{path[-1]}'.")
        if found:
            self.used.append(found[0])
            return found[0]
        if self.parent and not (alias and sources):
            return self.parent.column(path)
        if alias and not sources:
            raise SqlError(4104, f'The multi-part identifier "{".".join(path)}" could not be bound.')
        raise SqlError(207, f"Invalid column name '{path[-1]}'.")

    def value(self, node: Node) -> Value:
        match node:
            case "literal", constant, kind:
                return Value(kind, lambda: constant, constant is None)
            case "variable", name:
                if name not in self.context.variables:
                    raise SqlError(137, f'Must declare the scalar variable "{name}".', 15)
                kind, constant = self.context.variables[name]
                return Value(kind, lambda: constant)
            case "column", path:
                return column_value(*self.column(path))
            case "cast", inner, kind, style:
                value = self.value(inner)
                # The result keeps the collation, and so the code page, of a string argument.
                return value.to(
                    replace(kind, collation=value.type.collation) if kind.family == "string" else kind, True, style
                )
            case "collate", inner, name:
                if (value := self.value(inner)).type.family != "string":
                    raise SqlError(447, f"Expression type {value.type.name} is invalid for COLLATE clause.")
                return value.to(replace(value.type, collation=collation_named(name).name))
            case "negate", inner:
                value = self.value(inner)
                return value.map(value.type, lambda it: it.copy_negate() if isinstance(it, Decimal) and it else -it)
            case "arithmetic", symbol, left, right:
                return arithmetic(symbol, self.value(left), self.value(right))
            case "case", branches, otherwise:
                tests = [*(self.predicate(test) for test, _ in branches), lambda: True]
                values = unify([*(self.value(result) for _, result in branches), self.value(otherwise)])
                return Value(
                    values[0].type, lambda: next(it for test, it in zip(tests, values, strict=True) if test()).get()
                )
            case "subquery", select:
                kind, rows = self.single_column(select)
                return Value(kind, lambda: only([row[0] for row in rows()]))
            case "row_number", _, _ if self.windows is not None:
                self.windows.append(window := Aggregate("row_number", Value(BIGINT, int), node))
                return Value(BIGINT, lambda: window.result)
            case "call", path, arguments:
                return self.call(path, arguments)
        raise SqlError(102, "Incorrect syntax: a condition is not a value.", 15)

    def single_column(self, select: Select) -> tuple[Type, Callable[[], Iterator[Row]]]:
        columns, rows = self.plan(select, self)
        if len(columns) != 1:
            raise SqlError(116, "Only one expression can be specified in the select list of this subquery.")
        return columns[0].type, rows

    def call(self, path: tuple[str, ...], nodes: list[Node]) -> Value:
        name = ".".join(path[-2:]).lower()
        if name in AGGREGATES and len(nodes) == 1:
            return self.aggregate(name, nodes[0])
        if name == "datepart" and nodes:
            name, nodes = f"{name} {nodes[0][1][0].lower()}", nodes[1:]
        values = [self.value(node) for node in nodes]
        if name in ("coalesce", "isnull") and len(values) >= 2:
            values = unify(values) if name == "coalesce" else [value.to(values[0].type) for value in values]
            return Value(values[0].type, lambda: next((got for it in values if (got := it.get()) is not None), None))
        if name == "replicate" and len(values) == 2:
            kind = values[0].type
            kind = replace(kind, size=MAX if kind.size == MAX else 4000 if kind.is_unicode else 8000)
            return values[0].map(replace(kind, size=MAX), lambda text: text * values[1].get()).to(kind)
        if name == "todatetimeoffset" and len(values) == 2:
            # The result has the precision of the argument.
            kind = Type("datetimeoffset", scale=3 if values[0].type.name == "datetime" else values[0].type.scale)
            offset = values[1].to(INT).get
            return values[0].to(kind).map(kind, lambda it: (it[0] - offset() * MINUTE, offset()))
        if not (function := FUNCTIONS.get(name)):
            if len(path) > 1:
                raise SqlError(4121, f'Cannot find the user-defined function or aggregate "{name}".')
            raise SqlError(195, f"'{name}' is not a recognized built-in function name.", 15)
        if not 0 <= len(function.parameters) - len(values) <= function.optional:
            raise SqlError(174, f"The {name} function requires {len(function.parameters)} argument(s).", 15)
        getters = [value.to(kind).get for value, kind in zip(values, function.parameters, strict=False)]
        context, database = self.context, self.context.open(path[0] if len(path) == 3 else "")

        def call() -> Any:
            arguments = [get() for get in getters]
            return None if None in arguments else function.call(context, database, *arguments)

        if all(node[0] in ("literal", "variable") or (node[0], node[-1]) == ("call", []) for node in nodes):
            constant = call()
            return Value(function.result, lambda: constant)
        return Value(function.result, call)

    def aggregate(self, name: str, node: Node) -> Value:
        if self.aggregates is None:
            raise SqlError(147, "An aggregate may not appear in this clause.", 15)
        count = len(self.used)
        self.aggregates.append(aggregate := Aggregate(name, self.value(node), node))
        del self.used[count:]
        if aggregate.argument.type.name == "bit" and "count" not in name:
            raise SqlError(8117, f"Operand data type bit is invalid for {name} operator.")
        return Value({"count": INT, "count_big": BIGINT}.get(name, aggregate.argument.type), lambda: aggregate.result)

    def predicate(self, node: Node) -> Getter:
        """Compiles a condition. Its result is None if it is unknown."""
        match node:
            case "and" | "or" as word, *parts:
                return reduce(lambda left, right: logical(word == "or", left, right), map(self.predicate, parts))
            case "not", inner:
                test = self.predicate(inner)
                return lambda: None if (result := test()) is None else not result
            case "compare", symbol, left, right:
                compare, (first, second) = COMPARISONS[symbol], comparable(self.value(left), self.value(right))
                one, other = first.get, second.get
                return lambda: None if (a := one()) is None or (b := other()) is None else compare(a, b)
            case "is_null", inner:
                get = self.value(inner).get
                return lambda: get() is None
            case "like", left, right:
                text, pattern = self.value(left).to(TEXT), self.value(right).to(TEXT)
                return text.map(INT, lambda it: like(it, pattern.get())).get
            case "exists", select:
                rows = self.plan(select, self)[1]
                return lambda: any(True for _ in rows())
            case "in_query", left, select:
                kind, rows = self.single_column(select)
                source = Source("", [Column("", kind)], lambda *_: ())
                first, second = comparable(self.value(left), column_value(source, 0))

                def contains() -> bool | None:
                    wanted, keys = first.get(), [second.get() for source.row in rows()]
                    if wanted is not None and wanted in keys:
                        return True
                    return None if wanted is None or None in keys else False

                return contains
        raise SqlError(4145, "An expression of non-boolean type specified where a condition is expected.", 15)


def column_value(source: Source, index: int) -> Value:
    column = source.columns[index]
    return Value(column.type, lambda: source.row[index], column.is_nullable or source.is_outer)


def logical(decisive: bool, left: Getter, right: Getter) -> Getter:
    """Returns OR if `decisive` is true, and otherwise AND."""

    def test() -> bool | None:
        first: bool | None = left()
        second: bool | None = first if first is decisive else right()
        if second is decisive:
            return second
        return None if first is None or second is None else not decisive

    return test


def like(text: str, pattern: str | None) -> bool | None:
    if pattern is None:
        return None
    parts = re.findall(r"\[[^\]]+\]|.", pattern, re.S)
    expression = "".join({"%": ".*", "_": "."}.get(it, it if len(it) > 1 else re.escape(it)) for it in parts)
    return bool(re.fullmatch(expression, text, re.I | re.S))


def only(values: list[Any]) -> Any:
    if len(values) > 1:
        raise SqlError(512, "Subquery returned more than 1 value.")
    return values[0] if values else None


def unify(values: list[Value]) -> list[Value]:
    """Converts values to their common type."""
    kind = reduce(common_type, (value.type for value in values))
    return [value.to(kind) for value in values]


def comparable(left: Value, right: Value) -> tuple[Value, Value]:
    """Returns the sort keys of two operands under their common type."""
    if len({left.type.collation, right.type.collation} - {""}) > 1:
        raise SqlError(468, "Cannot resolve the collation conflict in the comparison.")
    kind = common_type(left.type, right.type)
    key = sort_key(kind)
    is_exact = kind.family == "binary" or kind.name in INTEGER_BYTES
    first, second = ((it if is_exact and it.type.family == kind.family else it.to(kind)) for it in (left, right))
    return first.map(kind, key), second.map(kind, key)


def arithmetic(symbol: str, left: Value, right: Value) -> Value:
    """Compiles an operator. The scale of a decimal result is only approximately SQL Server's."""
    kind = common_type(left.type, right.type)
    operate = OPERATORS[symbol]
    if kind.family in ("string", "binary") and symbol == "+":
        kind = replace(kind, size=MAX if kind.size == MAX else 4000 if kind.is_unicode else 8000)
    elif kind.family != "number" or kind.name == "bit":
        raise unsupported(f"the operator {symbol} for {kind.name}")
    one, other = left.to(kind).get, right.to(kind).get
    fit = converter(Type("numeric"), kind) if kind.family == "number" else unchanged

    def get() -> Any:
        if (first := one()) is None or (second := other()) is None:
            return None
        if symbol in "/%" and not second:
            raise SqlError(8134, "Divide by zero error encountered.")
        if isinstance(first, Decimal):
            with localcontext(EXACT):
                return fit(operate(first, second))
        return fit(
            operate(Decimal(first), second) if symbol in "/%" and isinstance(first, int) else operate(first, second)
        )

    return Value(kind, get)
