"""Shows that the comparison can fail, on both databases, and that the histories reach every kind of step."""

# suite: part=migrations/comparison full

import unittest

from testing.e2e.migrations import compare
from testing.e2e.migrations.history import INTERRUPTIONS, TRANSACTIONS, History, draw
from testing.e2e.migrations.replication import default_schema
from testing.e2e.migrations.statements import STEPS
from testing.e2e.verify.engines import Schema

TABLES = """
    CREATE TABLE t (id int PRIMARY KEY, code varchar(9), price decimal(9,{scale})); CREATE TABLE bag (n int);
    INSERT INTO t VALUES (1, '01', 1.5), (2, NULL, 100), (3, 'é|', NULL); INSERT INTO bag VALUES (7), (7);"""

DAMAGES = {
    "UPDATE t SET code = '1' WHERE id = 1": ["wrong rows"],
    "UPDATE t SET code = '' WHERE id = 2": ["wrong rows"],
    "UPDATE t SET price = 10 WHERE id = 2": ["wrong rows"],
    "DELETE FROM t WHERE id = 3": ["wrong rows"],
    "INSERT INTO bag VALUES (7)": ["wrong rows"],
    "ALTER TABLE t RENAME COLUMN code TO other": ["missing column", "extra column"],
    "ALTER TABLE bag RENAME TO other": ["missing table", "extra table"],
    "DROP TABLE bag; CREATE TABLE bag (n text); INSERT INTO bag VALUES ('7'), ('7')": ["wrong type"],
    "ALTER TABLE t RENAME TO old; CREATE TABLE t AS SELECT * FROM old; DROP TABLE old": ["wrong key"],
}


def contents(engine, scale, damage=""):
    database = Schema.create(engine)
    database.run(TABLES.format(scale=scale) + damage)
    return compare.read(engine, default_schema(database), database.run)


class Comparison(unittest.TestCase):
    def test_every_kind_of_damage_is_found(self):
        for source_engine, target_engine in (("postgres", "mysql"), ("mysql", "postgres")):
            source = contents(source_engine, 1)
            for damage, expected in {"": [], **DAMAGES}.items():
                with self.subTest(target_engine, damage=damage):
                    found = compare.differences(source, contents(target_engine, 2, damage))
                    self.assertEqual([difference.kind for difference in found], expected)


class Generator(unittest.TestCase):
    def test_histories_have_every_kind_of_step(self):
        histories = [draw("postgres", "mysql", "full", str(seed)) for seed in range(100)]
        kinds = {step.split()[0] for history in histories for step in history.steps}
        self.assertEqual(kinds, {*STEPS, *INTERRUPTIONS, *TRANSACTIONS})

    def test_a_history_follows_from_its_seed_and_from_its_text(self):
        history = draw("mysql", "postgres", "default", "1")
        self.assertEqual(history, draw("mysql", "postgres", "default", "1"))
        self.assertEqual(history, History.parse(str(history).replace("\n", "; ")))
