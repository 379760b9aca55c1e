"""Draws histories: sequences of DDL over a few names, with DML and interruptions between any two statements."""

import copy
import random
from collections.abc import Iterator
from dataclasses import dataclass

from testing.e2e.migrations import oracle
from testing.e2e.migrations.model import SECRET, TYPES, Inapplicable, Model
from testing.e2e.migrations.statements import STEPS

TABLES = ("t", "u", "v", "w", "p", "q")
COLUMNS = ("id", "a", "b", "c", "d")
LABELS = ("x", "y", "z", "q")
MIGRATIONS = 7

# The steps that act on Highwater, with their weights. A stopped or killed part stays down until `start` or `catch_up`.
INTERRUPTIONS = {"wait": 6, "catch_up": 2, "stop_source": 3, "stop_sink": 1, "kill": 2, "start": 4}
TRANSACTIONS = ("begin", "commit", "rollback")
# The phases of a move. After `cut_over`, the statements run in the other database.
PHASES = ("begin_copy", "rehearse", "cut_over")


@dataclass(frozen=True)
class Setup:
    """The settings of one history."""

    source: str
    target: str
    # MySQL's binlog_row_metadata: `full` or `default`.
    metadata: str = "full"
    # The values of the columns named `secret` are `excluded` or `copied`.
    secrets: str = "copied"
    # PostgreSQL's periodic catalog checks are `frequent` or `rare`.
    checks: str = "frequent"
    # The value of `--schema`, or `default`.
    schema: str = "default"

    def model(self) -> Model:
        return Model(self.source, has_exclusion=self.secrets == "excluded")


@dataclass(frozen=True)
class History:
    """A setup and its steps. A step is the name of a statement or an interruption, followed by its arguments."""

    setup: Setup
    steps: tuple[str, ...]

    def __str__(self) -> str:
        return "\n".join([" ".join(f"{key}={value}" for key, value in vars(self.setup).items()), *self.steps])

    @staticmethod
    def parse(text: str) -> History:
        """Reads the form that `str` gives. Steps may also be separated by semicolons."""
        header, *steps = filter(None, map(str.strip, text.replace(";", "\n").splitlines()))
        return History(Setup(**dict(pair.split("=") for pair in header.split())), tuple(steps))


def applied(model: Model, step: str) -> tuple[Model, str]:
    """Returns the model after a statement's step, and the SQL. Raises Inapplicable if the step does not fit."""
    kind, *arguments = step.split()
    model = copy.deepcopy(model)
    sql = STEPS[kind](model, *arguments)
    return model, oracle.command(model, step) if model.engine == "oracle" else sql


class Generator:
    """Draws the steps of one history. It assumes that the source accepts every statement."""

    def __init__(self, setup: Setup, seed: str) -> None:
        self.random = random.Random(seed)
        self.model = setup.model()
        self.column_names = (*COLUMNS, SECRET) if self.model.has_exclusion else COLUMNS
        self.steps: list[str] = []

    def add(self, step: str) -> bool:
        try:
            self.model, _ = applied(self.model, step)
        except Inapplicable:
            return False
        self.steps.append(step)
        return True

    def pick(self, *choices: object) -> str:
        return str(self.random.choice(choices))

    def table(self) -> str:
        return self.pick(*[table.name for table in self.model.tables] or TABLES)

    def new_table(self) -> str:
        return self.pick(*[name for name in TABLES if not self.model.has(name)] or TABLES)

    def column(self, table: str, exists: bool = True) -> str:
        has = self.model.table(table).has if self.model.has(table) else lambda _: False
        return self.pick(*[name for name in self.column_names if has(name) == exists] or COLUMNS)

    def types(self) -> str:
        return f"{self.pick(*TYPES)} {self.pick(*TYPES)}"

    def write(self, table: str) -> None:
        column, end = self.column(table), self.pick("min", "max")
        writes = {
            f"insert {table}": 8,
            f"update {table} {column} {end}": 6,
            f"set_null {table} {column} {end}": 1,
            f"fill {table} {column}": 1,
            f"delete {table} {end}": 3,
            f"truncate {table}": 0.3,
        }
        self.add(self.random.choices(list(writes), list(writes.values()))[0])

    def column_migration(self, table: str) -> list[str]:
        old, other, new = self.column(table), self.column(table), self.column(table, exists=False)
        definition = f"{self.pick(*TYPES)} {self.pick('null', 'null', 'default', 'required', 'first')}"

        def rename(*names: str) -> list[str]:
            return [f"rename_column {table} {pair}" for pair in names]

        add, drop = f"add_column {table} {new} {definition}", f"drop_column {table} {old}"
        return self.random.choice(
            [
                [add],
                [drop],
                [drop, f"add_column {table} {old} {definition}"],
                [add, f"fill {table} {new}", drop, *rename(f"{new} {old}")],
                [add, f"fill {table} {new}", f"drop_column {table} {new}"],
                rename(f"{old} {new}"),
                rename(f"{old} {new}", f"{new} {old}"),
                rename(f"{old} {new}", f"{other} {old}", f"{new} {other}"),
                [*rename(f"{old} {new}"), f"add_column {table} {old} {definition}"],
                [f"swap_columns {table} {old} {other}"],
                [f"retype {table} {old} {self.pick(*TYPES)}"],
                [f"retype {table} {old} {self.pick(*TYPES)}" for _ in range(3)],
                [f"rewrite {table} {old}"],
                [f"set_key {table} {self.pick(old, f'{old} {other}')}"],
                [f"set_key {table}", f"set_key {table} {old}"],
            ]
        )

    def label_migration(self, table: str) -> list[str]:
        enums = [column.name for column in self.model.table(table).columns if column.type == "enum"]
        column = f"{table} {self.pick(*enums or COLUMNS)}"
        first, second, spare = self.random.sample(LABELS, 3)
        swap = (f"{first} {spare}", f"{second} {first}", f"{spare} {second}")
        return self.random.choice(
            [
                [f"add_label {column} {first} {self.pick('first', 'last')}"],
                [f"add_label {column} {first} last", f"fill {column}", f"rename_label {column} {first} {spare}"],
                [f"rename_label {column} {first} {second}"],
                [f"rename_label {column} {pair}" for pair in swap],
            ]
        )

    def table_migration(self, table: str) -> list[str]:
        other, new = self.table(), self.new_table()
        create, like = f"create_table {new} {self.types()}", f"create_like {new} {table} 0"
        return self.random.choice(
            [
                [create, f"insert {new}"],
                [create, f"insert {new}", f"drop_table {new}"],
                [f"drop_table {table}"],
                [f"drop_table {table}", f"create_table {table} {self.types()}", f"insert {table}"],
                [f"rename_table {table} {new}"],
                [f"rename_table {table} {new}", f"rename_table {new} {table}"],
                [f"rename_table {table} {new}", f"create_like {table} {new} 0", f"insert {table}"],
                [f"rename_table {table} {new}", f"rename_table {other} {table}", f"rename_table {new} {other}"],
                [f"swap_tables {table} {other}"],
                [like, f"insert {new}", f"swap_tables {table} {new}", f"drop_table {new}"],
            ]
        )

    def partition_migration(self, table: str) -> list[str]:
        new, number = self.new_table(), self.pick(0, 1, 2)
        parents = [each.name for each in self.model.tables if each.is_partitioned]
        if not parents:
            unused = [name for name in TABLES if name != new and not self.model.has(name)]
            first = [f"create_partition {name} {new} {index}" for index, name in enumerate(unused[:2])]
            return [f"create_partitioned {new} {self.types()}", *first, f"insert {new}"]
        parent = self.pick(*parents)
        partition = self.pick(*[each.name for each in self.model.tables if each.parent] or [table])
        return self.random.choice(
            [
                [f"create_partition {new} {parent} {number}", f"insert {parent}"],
                [f"create_like {new} {parent} {number}", f"insert {new}", f"attach {new} {parent}"],
                [f"drop_table {partition}"],
                [f"drop_table {partition}", f"create_partition {partition} {parent} {number}", f"insert {parent}"],
                [f"truncate {partition}"],
                [f"detach {partition}"],
                [f"detach {partition}", f"drop_table {partition}"],
                [f"detach {partition}", f"insert {partition}", f"attach {partition} {parent}"],
            ]
        )

    def between_statements(self, in_transaction: bool) -> Iterator[str]:
        if not in_transaction and self.random.random() < 0.35:
            yield from self.random.choices(list(INTERRUPTIONS), list(INTERRUPTIONS.values()))

    def migrate(self) -> bool:
        """Adds one migration, unless its first statement does not fit the model."""
        if not self.model.tables:
            return self.add(f"create_table {self.new_table()} {self.types()}")
        table = self.table()
        kinds = [self.column_migration, self.table_migration, self.label_migration, self.partition_migration]
        statements = self.random.choices(kinds, [10, 5, 4, 3])[0](table)
        try:
            applied(self.model, statements[0])
        except Inapplicable:
            return False
        before = self.model
        in_transaction = self.model.is_postgres and self.random.random() < 0.25
        self.steps += ["begin"] * in_transaction
        for statement in statements:
            self.add(statement)
            for _ in range(self.random.choice((0, 0, 1, 2))):
                self.write(self.pick(table, table, self.table()))
            self.steps += self.between_statements(in_transaction)
        if in_transaction:
            self.steps.append(self.pick("commit", "commit", "commit", "rollback"))
            self.model = before if self.steps[-1] == "rollback" else self.model
            self.steps += self.between_statements(False)
        return True

    def create_first_tables(self, has_partitions: bool) -> None:
        for table in TABLES[:2]:
            for step in (f"create_table {table} {self.types()}", f"insert {table}", f"insert {table}"):
                self.add(step)
        if has_partitions:
            for step in self.partition_migration(TABLES[0]):
                self.add(step)

    def add_phase(self, first_step: str, migrations: int) -> None:
        self.steps.append(first_step)
        for _ in range(migrations):
            while not self.migrate():
                pass


def draw(source: str, target: str, metadata: str, seed: str) -> History:
    """Returns the history of a seed."""
    choices = random.Random(f"setup {seed}")
    secrets, checks = choices.choice(("copied", "copied", "excluded")), choices.choice(("frequent", "rare"))
    setup = Setup(source, target, metadata, secrets, checks)
    generator = Generator(setup, seed)
    generator.create_first_tables(has_partitions=choices.random() < 0.3)
    generator.add_phase("catch_up", MIGRATIONS)
    return History(setup, tuple(generator.steps))


def draw_move(engine: str, seed: str) -> History:
    """Returns a history that moves a database there and back, with migrations after each phase."""
    choices = random.Random(f"setup {seed}")
    setup = Setup(engine, engine, checks=choices.choice(("frequent", "rare")), schema="full")
    generator = Generator(setup, seed)
    generator.create_first_tables(has_partitions=choices.random() < 0.3)
    generator.add_phase("begin_copy", 1)
    for _ in ("there", "back"):
        generator.add_phase("catch_up", 1)
        generator.add_phase("rehearse", 1)
        generator.add_phase("cut_over", 4)
    return History(setup, tuple(generator.steps))
