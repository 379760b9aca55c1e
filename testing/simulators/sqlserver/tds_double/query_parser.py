"""Parses the expressions and queries of a T-SQL subset. A node is a tuple that starts with its kind."""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

from .convert import fit_text
from .errors import SqlError
from .sqltypes import FLOAT, INT, MAX, NULL, Type, declared

Node = tuple[Any, ...]
TOKEN = re.compile(
    r"""(?:\s+|--[^\n]*|/\*.*?\*/)*(?:(?P<string>[Nn]?'(?:[^']+|'')*+')|(?P<quoted>\[(?:[^\]]|\]\])*\]|"(?:[^"]|"")*")
    |(?P<hex>0[xX][0-9a-fA-F]*)|(?P<number>(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)|(?P<variable>@[\w@$#]+)
    |(?P<word>[\w#][\w@$#]*)|(?P<symbol><>|!=|<=|>=|::|.)|(?P<end>$))""",
    re.S | re.X,
)
RESERVED = frozenset(
    """add all alter and any as asc authorization backup begin between break browse bulk by cascade case check
    checkpoint close clustered collate column commit compute constraint contains continue create cross current cursor
    database dbcc deallocate declare default delete deny desc distinct double drop else end escape except exec execute
    exists exit external fetch file fillfactor for foreign from full function goto grant group having holdlock identity
    if in index inner insert intersect into is join key kill left like lineno merge national nocheck nonclustered not
    null of off offsets on open option or order outer over percent pivot plan primary print proc procedure public
    raiserror read reconfigure references replication restore restrict return revert revoke right rollback rowcount
    rule save schema select set shutdown some statistics table then to top tran transaction trigger truncate union
    unique update use user values varying view waitfor when where while with""".split()  # noqa: SIM905
)
HINTS = ("nolock", "readuncommitted", "readcommitted", "readcommittedlock", "repeatableread", "serializable",
         "holdlock", "tablock", "tablockx", "updlock", "rowlock", "forceseek")  # fmt: skip


@dataclass
class From:
    """One table of a FROM clause. `source` is a name, a query or a function call."""

    source: Node
    alias: str
    names: list[str]
    hints: list[str]
    is_outer: bool = False
    is_lateral: bool = False
    on: Node | None = None


@dataclass
class Select:
    """A query. Each item is (expression, alias); an alias that starts with @ is a variable to assign."""

    items: list[tuple[Node, str]] = field(default_factory=list)
    is_distinct: bool = False
    top: Node | None = None
    tables: list[From] = field(default_factory=list)
    where: Node | None = None
    group: list[Node] = field(default_factory=list)
    order: list[tuple[Node, bool]] = field(default_factory=list)
    union: list[Select] = field(default_factory=list)
    named: dict[str, Select] = field(default_factory=dict)


def literal(kind: str, text: str) -> Node:
    """Returns a constant with the type that SQL Server gives it."""
    if kind == "string":
        name, limit = ("varchar", 8000) if text[0] == "'" else ("nvarchar", 4000)
        value = fit_text(text[text.index("'") + 1 : -1].replace("''", "'"), Type(name, MAX))
        size = len(value.encode("utf-16-le", "surrogatepass")) // 2
        return "literal", value, Type(name, MAX if size > limit else size or 1)
    if kind == "hex":
        data = bytes.fromhex("0" * (len(text) % 2) + text[2:])
        return "literal", data, Type("varbinary", MAX if len(data) > 8000 else len(data) or 1)
    if "e" in text.lower():
        return "literal", float(text), FLOAT
    if text.isdigit() and int(text) < 2**31:
        return "literal", int(text), INT
    whole, _, fraction = text.partition(".")
    return "literal", Decimal(text), declared("numeric", [len(whole.lstrip("0") + fraction) or 1, len(fraction)])


class QueryParser:
    """A recursive descent parser."""

    def __init__(self, sql: str) -> None:
        self.sql, self.at = sql, 0
        self.tokens = [(it.lastgroup or "", it[it.lastgroup or 0], it.start()) for it in TOKEN.finditer(sql)]
        self.words = [text.lower() if kind in ("word", "symbol") else "" for kind, text, _ in self.tokens]

    @property
    def kind(self) -> str:
        return self.tokens[self.at][0]

    def error(self) -> SqlError:
        text = self.tokens[self.at - (self.kind == "end")][1]
        if self.words[self.at] in RESERVED:
            return SqlError(156, f"Incorrect syntax near the keyword '{text}'.", 15)
        return SqlError(102, f"Incorrect syntax near '{text[:100]}'.", 15)

    def next(self) -> str:
        if self.kind == "end":
            raise self.error()
        self.at += 1
        return self.tokens[self.at - 1][1]

    def sees(self, *words: str) -> bool:
        return self.words[self.at] in words

    def accept(self, *phrases: str) -> str:
        """Consumes and returns the first phrase that follows, if any does."""
        for phrase in phrases:
            if phrase.startswith(self.words[self.at] or "?"):
                words = phrase.split()
                if self.words[self.at : self.at + len(words)] == words:
                    self.at += len(words)
                    return phrase
        return ""

    def expect(self, *phrases: str) -> str:
        if found := self.accept(*phrases):
            return found
        raise self.error()

    def sees_name(self) -> bool:
        return self.kind == "quoted" or (self.kind == "word" and self.words[self.at] not in RESERVED)

    def name(self) -> str:
        if not self.sees_name():
            raise self.error()
        text = self.next()
        name = text[1:-1].replace(text[-1] * 2, text[-1]) if text[0] in '["' else text
        if len(name) > 128:
            raise SqlError(103, f"The identifier that starts with '{name[:128]}' is too long.", 15)
        return name

    def path(self) -> tuple[str, ...]:
        parts = [self.name()]
        while self.sees(".") and self.words[self.at + 1] != "*":
            self.next()
            # The double's own procedures may be named after keywords.
            parts.append("" if self.sees(".") else self.next() if parts == ["sim"] else self.name())
        return tuple(parts)

    def listed[Item](self, item: Callable[[], Item]) -> list[Item]:
        items = [item()]
        while self.accept(","):
            items.append(item())
        return items

    def enclosed[Item](self, item: Callable[[], Item]) -> list[Item]:
        self.expect("(")
        return self.closed([] if self.sees(")") else self.listed(item))

    def closed[Item](self, result: Item) -> Item:
        self.expect(")")
        return result

    def type(self, default_size: int = 1) -> Type:
        name = self.name().lower()
        sizes = self.enclosed(lambda: MAX if self.accept("max") else self.integer()) if self.sees("(") else []
        return declared(name, sizes, default_size)

    def integer(self) -> int:
        if not self.tokens[self.at][1].isdigit():
            raise self.error()
        return int(self.next())

    def expression(self) -> Node:
        node = self.conjunction()
        while self.accept("or"):
            node = "or", node, self.conjunction()
        return node

    def conjunction(self) -> Node:
        node = self.comparison()
        while self.accept("and"):
            node = "and", node, self.comparison()
        return node

    def comparison(self) -> Node:
        if self.accept("not"):
            return "not", self.comparison()
        if self.accept("exists ("):
            return "exists", self.closed(self.subquery())
        left = self.sum()
        if self.sees("=", "<>", "!=", "<", "<=", ">", ">="):
            return "compare", self.next(), left, self.sum()
        if not self.sees("is", "not", "in", "between", "like"):
            return left
        word = self.accept("is null", "is not null", "in", "not in", "between", "not between", "like", "not like")
        node: Node
        if not word:
            return left
        if word.endswith("null"):
            node = "is_null", left
        elif word.endswith("like"):
            node = "like", left, self.sum()
        elif word.endswith("between"):
            low = self.sum()
            self.expect("and")
            node = "and", ("compare", ">=", left, low), ("compare", "<=", left, self.sum())
        elif self.words[self.at + 1] == "select":
            self.expect("(")
            node = "in_query", left, self.closed(self.subquery())
        else:
            self.expect("(")
            node = "or", *(("compare", "=", left, item) for item in self.closed(self.listed(self.sum)))
        return ("not", node) if "not" in word else node

    def sum(self) -> Node:
        node = self.product()
        while self.sees("+", "-", "&", "|"):
            node = "arithmetic", self.next(), node, self.product()
        return node

    def product(self) -> Node:
        node = self.operand()
        while self.sees("*", "/", "%"):
            node = "arithmetic", self.next(), node, self.operand()
        return node

    def operand(self) -> Node:
        if self.accept("-"):
            return "negate", self.operand()
        node = self.primary()
        while self.sees("collate", "at") and (word := self.accept("collate", "at time zone")):
            node = ("collate", node, self.name()) if word == "collate" else ("call", (word,), [node, self.primary()])
        return node

    def primary(self) -> Node:
        if self.kind in ("string", "hex", "number"):
            return literal(self.kind, self.next())
        if self.kind == "variable":
            name = self.next().lower()
            return ("call", (name,), []) if name.startswith("@@") else ("variable", name)
        match self.accept(
            "null", "(", "case", "cast (", "convert (", "count ( * )", "count_big ( * )", "row_number ( )"
        ):
            case "null":
                return "literal", None, NULL
            case "(":
                return self.closed(("subquery", self.subquery()) if self.sees("select") else self.expression())
            case "case":
                return self.case()
            case "cast (":
                value = self.sum()
                self.expect("as")
                return "cast", value, self.closed(self.type(30)), None
            case "convert (":
                kind = self.type(30)
                self.expect(",")
                return "cast", self.sum(), kind, self.closed(self.integer() if self.accept(",") else None)
            case "row_number ( )":
                self.expect("over (")
                partition = self.listed(self.sum) if self.accept("partition by") else []
                self.expect("order by")
                return "row_number", partition, self.closed(self.listed(self.ordering))
            case "":
                path = (self.next(),) if self.sees("left", "right") else self.path()
                return ("call", path, self.enclosed(self.expression)) if self.sees("(") else ("column", path)
            case count:
                return "call", (count.split()[0],), [("literal", 1, INT)]

    def case(self) -> Node:
        subject, branches = None if self.sees("when") else self.sum(), []
        while self.accept("when"):
            test = self.expression()
            self.expect("then")
            branches.append((("compare", "=", subject, test) if subject else test, self.sum()))
        otherwise = self.sum() if self.accept("else") else ("literal", None, NULL)
        self.expect("end")
        return "case", branches, otherwise

    def ordering(self) -> tuple[Node, bool]:
        return self.sum(), self.accept("asc", "desc") == "desc"

    def subquery(self) -> Select:
        select = self.query()
        if select.order and not select.top:
            raise SqlError(1033, "The ORDER BY clause is invalid in derived tables and subqueries without TOP.", 15)
        return select

    def query(self) -> Select:
        select = self.select()
        while word := self.accept("union all", "union"):
            select.union.append(self.select())
            select.is_distinct |= word == "union"
        if self.accept("order by"):
            select.order = self.listed(self.ordering)
        return select

    def select(self) -> Select:
        self.expect("select")
        select = Select(is_distinct=bool(self.accept("distinct")))
        if self.accept("top"):
            select.top = self.closed(self.sum()) if self.accept("(") else ("literal", self.integer(), INT)
        select.items = self.listed(self.item)
        join = self.accept("from")
        while join:
            table = self.table()
            table.is_outer, table.is_lateral = join.startswith(("left", "outer")), join.endswith("apply")
            if join.endswith("join") and join != "cross join":
                self.expect("on")
                table.on = self.expression()
            select.tables.append(table)
            join = self.accept(
                ",", "join", "inner join", "left join", "left outer join", "cross join", "cross apply", "outer apply"
            )
        select.where = self.expression() if self.accept("where") else None
        select.group = self.listed(self.sum) if self.accept("group by") else []
        return select

    def item(self) -> tuple[Node, str]:
        if self.accept("*"):
            return ("star", ""), ""
        if self.words[self.at + 1 : self.at + 2] == ["="]:
            alias = self.next().lower() if self.kind == "variable" else self.name()
            self.next()
            return self.sum(), alias
        node = self.sum()
        if node[0] == "column" and self.accept(". *"):
            return ("star", node[1][-1]), ""
        return node, self.name() if self.accept("as") or self.sees_name() else ""

    def table(self) -> From:
        source: Node
        if self.accept("( values"):
            rows = self.closed(self.listed(lambda: self.enclosed(self.sum)))
            first, *others = (Select([(it, "") for it in row]) for row in rows)
            first.union = others
            source = "query", first
        elif self.accept("("):
            source = "query", self.closed(self.subquery())
        else:
            path = self.path()
            source = ("call", path, self.enclosed(self.sum)) if self.sees("(") else ("name", path)
        alias = self.name() if source[0] == "query" and not self.sees("as") else ""
        alias = alias or (self.name() if self.accept("as") or self.sees_name() else path[-1])
        names = self.enclosed(self.name) if source[0] == "query" and self.sees("(") else []
        return From(source, alias, names, self.enclosed(lambda: self.expect(*HINTS)) if self.accept("with") else [])
