"""Every route to one file ends with the same settings, tables, definitions and rows (rule U10)."""

# suite: part=pipelines/routes full

import json
import os
import random

from testing.e2e.iceberg.lake import Lake
from testing.e2e.iceberg.lake_test import LakeTest
from testing.e2e.migrations import compare, lake_contents
from testing.e2e.migrations.replication import default_schema
from testing.e2e.verify.engines import Schema
from testing.support.waiting import wait_until

# The manual lists these under "What depends on the route".
OF_THE_ROUTE = {
    "begin",
    "snapshot.direct.sink",
    "snapshot.read.order",
    "extension.tables.enabled",
    "producer.override.compression.type",
    "consumers.follow.ids",
    "consumers.apply.defaults",
    "database.server.id",
}
# The manual also lists this, which only a copy that a command has created lacks.
ISOLATION = "-sink table.isolation.enabled"
TABLES = ["orders", "people", "events"]
COLUMNS = ["amount decimal(9, 2) DEFAULT 1.5", "code varchar(9) NOT NULL DEFAULT 'x'", "qty int CHECK (qty > 0)"]
MIGRATIONS = [
    "ALTER TABLE {table} ADD added int DEFAULT 7",
    "CREATE INDEX {table}_card ON {table} (id, note)",
    "CREATE VIEW {table}_ids AS SELECT id FROM {table}",
    "ALTER TABLE {table} RENAME COLUMN spare TO renamed",
]


def tables_of(database):
    relations = compare.read(database.engine, default_schema(database), database.run)
    return {name: contents for name, contents in relations.items() if not name.endswith("_ids")}


class Route:
    """One pipeline with its own copy and lake."""

    def __init__(self, test, label):
        self.test = test
        self.name = f"{label}_{test.name}"
        self.copy = Schema.create(test.engine)
        self.lake = Lake(test.lake.folder / self.name)

    def apply(self, tables, destinations, hidden):
        known = {
            "sink": {"url": self.copy.url(), "schema": "full"},
            "lake": {"url": self.lake.url(), "settings": {"iceberg.commit.interval.ms": 200}},
            "stream": {"stream": {}, "name": self.name},
        }
        source = {"url": self.test.source.url(), "exclude_columns": hidden}
        # Only a copy of all tables gets the views.
        if len(tables) < len(TABLES):
            source["tables"] = sorted(tables)
        file = self.test.lake.folder / f"{self.name}.yaml"
        chosen = {key: known[key] for key in destinations}
        file.write_text(json.dumps({"name": self.name, "source": source, "destinations": chosen}))
        self.test.cli(["pipeline", "apply", str(file), "--yes"])

    def neutral(self, text):
        return text.replace(self.name, "PIPELINE").replace(self.copy.name, "COPY")

    def settings(self):
        configs = {
            it: self.test.server.rest("GET", f"/connectors/{self.name}{it}/config") for it in ("", "-sink", "-lake")
        }
        return {
            f"{part} {key}": self.neutral(value)
            for part, config in configs.items()
            for key, value in config.items()
            if key not in OF_THE_ROUTE
        }

    def definitions(self):
        lines = self.neutral(self.copy.run(self.test.definitions)).splitlines()
        return {line for line in lines if "highwater" not in line}

    def wrong_rows(self, source):
        copy = tables_of(self.copy)
        # A PostgreSQL copy has an excluded column, without values.
        for table in copy.values():
            if all(row.get("card") is None for row in table.rows):
                table.columns.pop("card", None)
        lake = lake_contents.read(self.lake, default_schema(self.test.source), source)
        return [str(it) for target in (copy, lake) for it in compare.differences(source, target)]


class FromPostgres(LakeTest):
    maxDiff = None
    partitioned = """PARTITION BY RANGE (id);
        CREATE TABLE events_low PARTITION OF events FOR VALUES FROM (0) TO (2);
        CREATE TABLE events_high PARTITION OF events FOR VALUES FROM (2) TO (99)"""
    definitions = """
        SELECT table_name, column_name, data_type, is_nullable, column_default
            FROM information_schema.columns WHERE table_schema = 'public';
        SELECT indexdef FROM pg_indexes WHERE schemaname = 'public';
        SELECT conrelid::regclass, pg_get_constraintdef(oid)
            FROM pg_constraint WHERE connamespace = 'public'::regnamespace"""

    def test_all_routes_end_alike(self):
        draw = random.Random(int(os.environ.get("HW_SEED", "1")))
        tables = draw.sample(TABLES, 3)
        for table in tables:
            rest = self.partitioned if table == "events" else ""
            columns = ", ".join(draw.sample(COLUMNS, 2))
            self.sql(
                f"CREATE TABLE {table} (id int PRIMARY KEY, note varchar(9), spare int, card int, {columns}) {rest}"
            )
            self.sql(f"INSERT INTO {table} (id, note, spare, card) VALUES (1, 'old', 1, 1)")
        hidden = [f"{tables[0]}.card"]
        destinations = draw.sample(["sink", "lake", "stream"], 3)
        forwards, backwards, by_command, at_once = (
            Route(self, it) for it in ("forwards", "backwards", "command", "once")
        )

        flags = ["--name", by_command.name, "--tables", tables[0], "--exclude-columns", *hidden]
        self.cli(["replicate", self.source.url(), by_command.copy.url(), *flags, "--schema=full", "--detach"])
        for step, migration in enumerate(draw.sample(MIGRATIONS, 3), start=1):
            forwards.apply(tables[:step], destinations[:step], hidden)
            backwards.apply(tables, destinations[-step:], hidden)
            self.sql(migration.format(table=draw.choice(tables)))
            for table in tables:
                self.sql(f"INSERT INTO {table} (id, note, card) VALUES ({step + 1}, 'new', 2)")
            if step == 2:
                self.server.kill()
                self.server.start()
        by_command.apply(tables, destinations, hidden)
        at_once.apply(tables, destinations, hidden)

        source = tables_of(self.source)
        del source[tables[0]].columns["card"]
        for route in at_once, forwards, backwards, by_command:
            self.compare(route, at_once, source)

    def compare(self, route, reference, source):
        def differences():
            return sorted(route.definitions() ^ reference.definitions()) or route.wrong_rows(source)

        def details():
            return "\n".join([*differences(), self.server.run(["pipeline", "show", route.name]).stdout])

        wait_until(f"{route.name} ends like the file alone", lambda: not differences(), 180, 3, details)
        expected = reference.settings()
        self.assertEqual(expected[ISOLATION], "true")
        if route.name.startswith("command_"):
            del expected[ISOLATION]
        self.assertEqual(route.settings(), expected)


class FromMariaDb(FromPostgres):
    engine = "mysql"
    partitioned = ""
    definitions = """
        SELECT table_name, column_name, column_type, is_nullable, column_default
            FROM information_schema.columns WHERE table_schema = database();
        SELECT table_name, index_name, column_name FROM information_schema.statistics WHERE table_schema = database();
        SELECT table_name, check_clause
            FROM information_schema.check_constraints WHERE constraint_schema = database()"""
