"""Random tables of all types, copied directly and through the trail, under random rules for each destination.

HW_SEED repeats the rounds, and HW_SCALE multiplies them.
"""

# suite: part=direct/types only=MariaDb.test_into_all full
# suite: part=direct/property full rotates

import hmac
import os
import random
import re
from collections import Counter
from dataclasses import dataclass, field
from decimal import Decimal

from testing.e2e.direct import values
from testing.e2e.direct.pipeline import KINDS, DirectTest, Pipeline
from testing.e2e.migrations import compare
from testing.e2e.migrations.replication import default_schema
from testing.support import iceberg_readers as readers
from testing.support.gate import marked

ROWS = 90
MASK_KEY = "the key of this property"
KEYS = ["id", "code", "code, id", None]
# `secret` is excluded at the source, and `masked` may be masked there. A destination may hide the next two.
FIXED_COLUMNS = dict.fromkeys(["secret", "masked", "private", "hashed"], "varchar(40)")
CONVERSIONS = {
    "postgres": {"convert.zero.dates": "null", "convert.nul.characters": "replace"},
    "mysql": {"convert.infinities": "null"},
    "lake": {"iceberg.unfit.values": "null"},
}
# The types whose values every destination prints as the source does, apart from leading and trailing zeros.
NUMBER = re.compile(r"(tiny|small|medium|big)?int(\(1\))?( unsigned)?( zerofill)?$|(decimal|numeric)\(")
TEXT = re.compile(r"(tiny|long)?text$|varchar|enum|set\(|mood")


@dataclass
class Table:
    name: str
    key: str | None
    columns: dict[str, str]
    is_masked: bool


@dataclass
class Rules:
    """One destination's rules for one table."""

    excludes: bool = False
    hashes: bool = False
    least_id: int | None = None
    renames: dict[str, str] = field(default_factory=dict)


def cell(engine, column, type_name):
    """Returns an expression that prints a value exactly, in hexadecimal."""
    if engine == "postgres":
        return compare.hex_text(engine, column, type_name)
    if type_name == "float":
        return f"COALESCE(HEX(CONCAT(`{column}` + 0e0)), '-')"
    if re.search("binary|blob|bit|point", type_name):
        return f"COALESCE(HEX(HEX(`{column}`)), '-')"
    return compare.hex_text(engine, column, type_name)


def read_database(database, schema, name):
    """Returns the columns' types, and the rows as text."""
    types = compare.read_columns(database.engine, schema, database.run)[name].types
    cells = ", ".join(cell(database.engine, *column) for column in types.items())
    lines = database.run(f"SELECT concat_ws('|', {cells}) FROM {schema}.{name}").splitlines()
    texts = [[None if it == "-" else bytes.fromhex(it).decode() for it in line.split("|")] for line in lines]
    return types, [dict(zip(types, row, strict=True)) for row in texts]


def read_copy(copy, name):
    if copy.kind != "lake":
        return read_database(copy.database, copy.schema, name)
    folder = copy.lake.tables(copy.schema)[name]
    rows = [{column: None if it is None else str(it) for column, it in row.items()} for row in readers.rows(folder)]
    return readers.describe(folder)["columns"], rows


class Postgres(DirectTest):
    def test_into_all_destinations(self):
        self.one_round(KINDS, 0)

    def test_into_its_own_engine(self):
        """Only a single PostgreSQL destination takes PostgreSQL's rows unparsed."""
        self.one_round([self.engine], 1)

    def test_into_random_destinations(self):
        for number in range(int(os.environ.get("HW_SCALE", 1))):
            if number:
                self.doCleanups()
                self.setUp()
            chooser = random.Random(f"{os.environ.get('HW_SEED', 1)} kinds {number}")
            self.one_round(chooser.sample(KINDS, chooser.randint(1, 2)), 2 + number)

    def one_round(self, kinds, number):
        self.random = random.Random(f"{os.environ.get('HW_SEED', 1)} {number}")
        tables = self.create_tables()
        rules = {kind: {table.name: self.random_rules(table) for table in tables} for kind in kinds}
        level = self.random.choice(["none", "tables"])
        direct, trail = (self.pipeline(tables, rules, level, is_direct) for is_direct in (True, False))

        direct.apply()
        self.await_direct(*(table.name for table in tables))
        direct.verify()
        trail.apply()
        trail.verify()
        self.assertEqual(self.direct_copies(), {table.name: 1 for table in tables})
        self.assertEqual(direct.snapshot_rows(), {})
        self.assertEqual(trail.snapshot_rows(), {table.name: ROWS for table in tables})

        for table in tables:
            _, source_rows = read_database(self.source, default_schema(self.source), table.name)
            for kind in kinds:
                own = rules[kind][table.name]
                with self.subTest(table=table.name, destination=kind, rules=own, level=level):
                    self.check_table(table, source_rows, own, direct.copies[kind], trail.copies[kind])
        self.check_nothing_hidden_was_sent(direct, tables, rules)

    def create_tables(self):
        literals = values.literals(self.engine)
        types = self.random.sample(list(literals), len(literals))
        if self.is_postgres:
            self.source.run(values.POSTGRES_PREPARATION)

        tables = []
        for number, key in enumerate(self.random.sample(KEYS, len(KEYS))):
            columns = {f"c{at}": declared for at, declared in enumerate(types[number :: len(KEYS)])}
            columns |= FIXED_COLUMNS | {"id": "int", "code": "varchar(40)", "pad": "text"}
            shuffled = dict(self.random.sample(list(columns.items()), len(columns)))
            tables.append(Table(f"t{number}", key, shuffled, is_masked=number == 0 or self.random.random() < 0.2))
            self.fill(tables[-1], literals)
        self.analyze(*(table.name for table in tables))
        return tables

    def fill(self, table, literals):
        """Uses each literal of a type and NULL at least once. The padding makes the table large enough."""
        cells = {column: [marked(f"{table.name}_{column}")] * ROWS for column in FIXED_COLUMNS}
        cells["id"] = [str(number) for number in range(ROWS)]
        cells["code"] = [values.quoted(self.engine, f"{self.random.choice(values.TEXTS)}{it}") for it in range(ROWS)]
        cells["pad"] = [f"repeat(md5('{number}'), 110)" for number in range(ROWS)]
        for column, declared in table.columns.items():
            if column not in cells:
                choices = [*literals[declared], "NULL"]
                cells[column] = self.random.sample((choices * ROWS)[:ROWS], ROWS)

        definitions = [f"{column} {declared}" for column, declared in table.columns.items()]
        if table.key:
            definitions.append(f"PRIMARY KEY ({table.key})")
        rows = zip(*(cells[column] for column in table.columns), strict=True)
        settings = f"ALTER TABLE {table.name} REPLICA IDENTITY FULL, ALTER pad SET STORAGE PLAIN"
        self.source.run(f"""CREATE TABLE {table.name} ({", ".join(definitions)});
            {settings if self.is_postgres else "SET sql_mode = 'STRICT_ALL_TABLES', time_zone = '+00:00'"};
            INSERT INTO {table.name} VALUES {", ".join(f"({', '.join(row)})" for row in rows)}""")

    def random_rules(self, table):
        rules = Rules(excludes=self.random.random() < 0.5)
        if self.random.random() < 0.5:
            rules.hashes = self.random.random() < 0.7
            rules.least_id = self.random.choice([None, ROWS // 3])
            rules.renames = {name: f"new_{name}" for name in (table.name, "id", "c0") if self.random.random() < 0.5}
        return rules

    def pipeline(self, tables, rules, level, is_direct):
        pipeline = Pipeline(self, *rules, is_direct=is_direct)
        masked = [f"{self.source.table(table.name)}.masked" for table in tables if table.is_masked]
        pipeline.source["settings"]["column.mask.with.3.chars"] = ",".join(masked)
        pipeline.source["exclude_columns"] = ["secret"]

        for kind, copy in pipeline.copies.items():
            own = rules[kind].items()
            keys = {
                "exclude_columns": [f"{name}.private" for name, it in own if it.excludes],
                "mask": {f"{name}.hashed": "hash" for name, it in own if it.hashes},
                "mask_key": any(it.hashes for _, it in own) and MASK_KEY,
                "where": {name: f"id >= {it.least_id}" for name, it in own if it.least_id},
                "rename": {
                    old if old == name else f"{name}.{old}": new for name, it in own for old, new in it.renames.items()
                },
                "schema": None if kind == "lake" else level,
            }
            copy.keys |= {key: value for key, value in keys.items() if value}
            copy.keys["settings"] |= CONVERSIONS[kind]
        return pipeline

    def check_table(self, table, source_rows, rules, direct, trail):
        name = rules.renames.get(table.name, table.name)
        types, rows = read_copy(direct, name)
        trail_types, trail_rows = read_copy(trail, name)
        self.assertEqual(list(types.items()), list(trail_types.items()))

        hidden = {"secret", "private"} if rules.excludes else {"secret"}
        names = {column: rules.renames.get(column, column) for column in table.columns if column not in hidden}
        # A database keeps an empty column for one that the source excludes.
        self.assertCountEqual(types.keys() - {"secret"}, names.values())
        self.assertEqual({row.get("secret") for row in rows + trail_rows}, {None})

        wanted = [row for row in source_rows if int(row["id"]) >= (rules.least_id or 0)]
        for each in rows, trail_rows:
            self.assertEqual(Counter(row[names["id"]] for row in each), Counter(row["id"] for row in wanted))
            each.sort(key=lambda row: int(row[names["id"]]))
        wanted.sort(key=lambda row: int(row["id"]))

        for column, copied in names.items():
            declared = table.columns[column]
            found = [row[copied] for row in rows]
            self.assertEqual(found, [row[copied] for row in trail_rows], f"the paths differ in {declared}")

            expected = [self.delivered(table, rules, direct.kind, column, row[column]) for row in wanted]
            if NUMBER.match(declared):
                found, expected = ([it and Decimal(it) for it in each] for each in (found, expected))
            if NUMBER.match(declared) or TEXT.match(declared) or direct.kind == self.engine:
                self.assertEqual(found, expected, f"the copy differs from the source in {declared}")

    def delivered(self, table, rules, kind, column, text):
        """Returns a source's value after the masks and conversions."""
        if column == "masked" and table.is_masked:
            return "***"
        if column == "hashed" and rules.hashes:
            return hmac.new(MASK_KEY.encode(), text.encode(), "sha256").hexdigest()[:32]
        return text.replace("\0", "\ufffd") if text and kind == "postgres" else text

    def check_nothing_hidden_was_sent(self, pipeline, tables, rules):
        """A hidden value must not even reach a database's connection, or the server's log."""
        self.assertNotIn("<<", self.log())
        for kind in pipeline.copies.keys() - {"lake"}:
            visible = set()
            for table in tables:
                own = rules[kind][table.name]
                is_hidden = {"masked": table.is_masked, "private": own.excludes, "hashed": own.hashes}
                visible |= {f"{table.name}_{column}" for column in is_hidden if not is_hidden[column]}
            self.assertEqual(pipeline.copies[kind].gate.seen.keys(), visible, kind)


class MariaDb(Postgres):
    engine = "mysql"
