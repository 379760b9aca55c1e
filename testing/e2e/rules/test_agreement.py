"""A test selects the rows that the database selects, or its stream's preview warns that it cannot.

HW_CASES is the number of random tests for each column type, and HW_SEED selects them.
"""

# suite: full
# suite: part=rules/row-images only=whole_row_images full
# suite: part=rules/many only=agrees postgres=18 env=HW_CASES=60 full repeat
# suite: part=rules/many-mysql only=.MySql. mysql=8.4 env=HW_CASES=60 full repeat

import json
import os
import random
import re
import tempfile
import unittest
from pathlib import Path

from testing.e2e.rules import forms, samples
from testing.support.barrier import await_barrier
from testing.support.mysql import Database
from testing.support.postgres_source import Cluster
from testing.support.server import Server, build

OPERATORS = {"eq": "=", "ne": "<>", "lt": "<", "lte": "<=", "gt": ">", "gte": ">=", "in": "IN", "notIn": "NOT IN"}
CASES, SEED = int(os.environ.get("HW_CASES", "3")), os.environ.get("HW_SEED", "1")
ROWS = 10
# The most records that a preview shows.
SHOWN = 20

# A warning is not good enough for these.
ANSWERED = [
    ("boolean", "eq", True),
    ("time(6)", "gte", "09:30"),
    ("timestamp(6)", "lt", "2024-02-29 10:30"),
    ("decimal(9,2)", "in", [1.5, 0]),
]


def literal(value):
    if isinstance(value, list):
        return f"({', '.join(map(literal, value))})"
    return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else json.dumps(value)


class Agreement:
    """Table `t` has a column for each type. A snapshot reads its rows, and the log has them again."""

    def serve(self, config):
        self.columns = {kind: f"c{index}" for index, kind in enumerate(self.samples)}
        columns = ", ".join(f"{name} {kind} NULL" for kind, name in self.columns.items())
        self.sql(f"CREATE TABLE t (id int PRIMARY KEY, {columns})")
        self.insert(0)
        self.server = Server(build(), Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.addCleanup(self.server.stop)
        self.server.configure(f'worker.allowed_urls = ["http://{self.server.http}"]')
        self.server.start()
        self.server.rest("PUT", "/connectors/shop/config", config | {"topic.prefix": "shop"})
        await_barrier(self.server, "shop")
        self.insert(ROWS)
        await_barrier(self.server, "shop")

    def insert(self, first):
        columns = [values + [None] * (ROWS - len(values)) for values, _ in self.samples.values()]
        rows = zip(range(first, first + ROWS), *columns, strict=True)
        self.sql(";".join(f"INSERT INTO t VALUES {literal(list(row))}" for row in rows))

    def preview(self, **settings):
        """Returns the rows that a stream delivers, and its warnings."""
        body = {"source": {"trail": "shop"}} | settings
        answer = self.server.rest("POST", "/highwater/v1/topics/shop/stream-preview", body)
        return [it["record"]["after"] for it in answer["records"] if "after" in it["record"]], answer["warnings"]

    def draw(self):
        chance = random.Random(SEED)
        for kind, (values, others) in self.samples.items():
            pool = values + others
            tests = [(operator, operand) for operator in OPERATORS for operand in pool]
            for operator, operand in chance.sample(tests, min(CASES, len(tests))):
                # SQL converts a list of mixed types in its own way.
                second = chance.choice([it for it in pool if type(it) is type(operand)])
                yield kind, operator, [operand, second] if operator in ("in", "notIn") else operand

    def test_a_rule_agrees_or_warns(self):
        required, differences = ANSWERED + self.answered, []
        for number, case in enumerate([*required, *self.draw()]):
            kind, operator, operand = case
            column = self.columns[kind]
            test = {"operationTypes": ["INSERT"], "where": {column: {operator: operand}}}
            rows, warnings = self.preview(rules=[{"action": "include", "filter": test}])
            if warnings:
                # Compared by position, because a drawn operand of 1 equals a required True.
                differences += [(case, warnings)] if number < len(required) else []
                continue
            found = sorted(row["id"] for row in rows)
            try:
                ids = self.sql(f"SELECT id FROM t WHERE {column} {OPERATORS[operator]} {literal(operand)} ORDER BY id")
            except RuntimeError:
                ids = "rejected"
            if list(map(str, found)) != ids.split():
                differences.append((case, found, ids.split()))
        self.assertFalse(differences, "\n".join(map(str, differences)))
        self.check_generated_copies()

    def shape_conditions(self):
        for kind, operator, operand in [*ANSWERED, *self.draw()]:
            # Text is compared by code points, which only these collations do.
            if self.samples[kind] is not samples.WORDS or kind.endswith('"C"'):
                yield kind, f"NOT ({self.columns[kind]} {OPERATORS[operator]} {literal(operand)})"

        chance = random.Random(SEED)
        for kind, form, fields in forms.draw(chance, self.samples, CASES):
            condition = form.format(C=self.columns[kind], **{name: literal(it) for name, it in fields.items()})
            # The parser rejects a divisor of zero, and a cast that changes its value.
            if (fields["D"] != 0 or "{D}" not in form) and self.is_parsed(condition):
                yield kind, chance.choice([condition, f"NOT ({condition})"])

    def is_parsed(self, condition):
        if "CAST" not in condition and "::" not in condition:
            return True
        body = {"source": {"trail": "shop"}, "shape": {"t": {"where": condition}}}
        return self.server.request("POST", "/highwater/v1/topics/shop/stream-preview", body).status == 200

    def test_a_shape_agrees_or_stops(self):
        differences, answered = [], 0
        for kind, condition in self.shape_conditions():
            # The subset has no exponents, and only a plan knows PostgreSQL's labels.
            if "e+" in condition or (kind == "mood" and "'OK'" in condition):
                continue
            rules = [{"action": "include", "filter": {"operationTypes": ["INSERT"]}}]
            body = {"source": {"trail": "shop"}, "rules": rules, "shape": {"t": {"where": condition}}}
            answer = self.server.rest("POST", "/highwater/v1/topics/shop/stream-preview", body)
            found = sorted(it["record"]["after"]["id"] for it in answer["records"] if "after" in it["record"])
            if answer.get("error"):
                self.assertEqual((answer["error"]["code"], found), ("SHAPE_NOT_APPLICABLE", []), (kind, condition))
                continue

            answered += 1
            try:
                ids = self.sql(f"SELECT id FROM t WHERE {condition} ORDER BY id")
            except RuntimeError:
                ids = "rejected"
            expected = ids.split()
            # If every row matches, a record that is not a row displaces the oldest one from the preview.
            if len(answer["records"]) == SHOWN and len(expected) == SHOWN and len(found) == SHOWN - 1:
                expected = expected[1:]
            if list(map(str, found)) != expected:
                differences.append((kind, condition, found, expected))
        self.assertFalse(differences, "\n".join(map(str, differences)))
        self.assertGreater(answered, 5 * CASES)

    def check_generated_copies(self):
        if not self.delivers_generated:
            return
        self.sql("""
            CREATE TABLE cards (id int PRIMARY KEY, card varchar(20),
                head varchar(20) GENERATED ALWAYS AS (left(card, 8)) STORED,
                twice int GENERATED ALWAYS AS (id * 2) STORED);
            INSERT INTO cards (id, card) VALUES (1, '4111222233334444')""")
        await_barrier(self.server, "shop")
        self.sql("ALTER TABLE cards RENAME COLUMN head TO front; UPDATE cards SET id = 2")
        await_barrier(self.server, "shop")
        rules = [{"action": "include", "filter": {"objectNames": ["*.cards"]}}]
        rows, _ = self.preview(rules=rules, masks=[{"column": "card", "keepLast": 4}])
        self.assertEqual(rows[0], {"id": 2, "card": "****4444", "front": "****", "twice": 4})
        self.assertEqual(rows[-1], {"id": 1, "card": "****4444", "head": "****", "twice": 2})


class Postgres(Agreement, unittest.TestCase):
    def setUp(self):
        self.samples = samples.POSTGRES
        self.answered = [("uuid", "eq", samples.UUIDS[0].upper()), ("mood", "ne", "ok"), ("price", "gt", 9)]
        self.answered += [('text COLLATE "C"', "lt", "b"), ("varchar(9)", "eq", "ann"), ("citext", "eq", "ANN")]
        self.cluster = Cluster()
        self.addCleanup(self.cluster.stop)
        self.delivers_generated = self.cluster.version >= 18
        option = "WITH (publish_generated_columns = stored)" if self.delivers_generated else ""
        self.sql(f"{samples.POSTGRES_TYPES} CREATE PUBLICATION shop FOR ALL TABLES {option}")
        login = {"hostname": "127.0.0.1", "port": self.cluster.port, "user": "open", "dbname": "postgres"}
        config = {"connector.class": "postgres", "publication.name": "shop"}
        self.serve(config | {f"database.{key}": value for key, value in login.items()})

    def sql(self, statements):
        return self.cluster.run(f"SET timezone = 'UTC'; {statements}")


class MySql(Agreement, unittest.TestCase):
    delivers_generated = True

    def setUp(self):
        self.database = Database()
        self.addCleanup(self.database.stop)
        self.database.start()
        self.database.run("CREATE DATABASE shop CHARACTER SET utf8mb4")
        self.samples = samples.MARIADB if self.database.is_mariadb else samples.MYSQL
        self.answered = [("bit(1)", "eq", True), ("bit(8)", "gt", 5), ("enum('sad','ok','it''s')", "eq", "it's")]
        self.serve({"connector.class": "mysql", "database.include.list": "shop"} | self.database.login())

    def sql(self, statements):
        return self.database.run(f"SET time_zone = '+00:00', sql_mode = ''; {statements}", "shop")

    def test_json_value_of_an_object_in_text_is_the_servers(self):
        self.sql("""CREATE TABLE notes (id int PRIMARY KEY, body text);
            INSERT INTO notes VALUES (1, '{"a": {"b": 1}}'), (2, '{"a": [1]}'), (3, '{"a": 1}'), (4, '{}')""")
        await_barrier(self.server, "shop")

        condition = "json_value(body, '$.a') IS NULL"
        rules = [{"action": "include", "filter": {"objectNames": ["*.notes"]}}]
        rows, _ = self.preview(rules=rules, shape={"notes": {"where": condition}})
        expected = self.sql(f"SELECT id FROM notes WHERE {condition} ORDER BY id")
        self.assertEqual(sorted(str(row["id"]) for row in rows), expected.split())

    def test_a_copy_needs_whole_row_images(self):
        self.database.run("SET GLOBAL binlog_row_image = 'MINIMAL'")
        rules = [{"action": "include", "filter": {"where": {"c0": {"eq": True}}}}]
        config = {"connector.class": "HttpSink", "topics": "shop", "http.url": f"http://{self.server.http}"}
        config |= {"http.mode": "copy", "http.rules": json.dumps(rules)}
        request = {"name": "copy", "config": config, "initial_state": "STOPPED"}
        answer = self.server.request("POST", "/connectors", request)
        self.assertEqual(answer.status, 400)
        self.database.run(re.search(r"SET GLOBAL \w+ = '\w+'", answer.body)[0])
        self.server.rest("POST", "/connectors", request)
