"""Migrations between the creation of a copy's tables and their first read, directly and through the trail."""

# suite: part=direct/early-migrations full

from testing.e2e.direct.pipeline import Pipeline
from testing.e2e.direct.shop import ShopTest
from testing.e2e.migrations import compare
from testing.e2e.migrations.replication import default_schema
from testing.support.waiting import wait_until

COLUMNS = "id int PRIMARY KEY, a int NOT NULL DEFAULT 1, b int NOT NULL DEFAULT 2, c varchar(20) DEFAULT 'c'"
ROWS = "(1, 10, 100, '1000'), (2, 20, 200, NULL)"

# The sources read all of these tables after `archive`.
MIGRATIONS = {
    "renamed": ["RENAME COLUMN a TO x"],
    "renamed_key": ["RENAME COLUMN id TO x"],
    "swapped": ["RENAME COLUMN a TO x", "RENAME COLUMN b TO a", "RENAME COLUMN x TO b"],
    "dropped": ["DROP COLUMN b"],
    "dropped_and_renamed": ["DROP COLUMN a", "RENAME COLUMN b TO x"],
    "replaced": ["DROP COLUMN c", "ADD COLUMN x varchar(20) DEFAULT 'x'"],
    "extended": ["ADD COLUMN x int NOT NULL DEFAULT 3"],
    "moved": ["RENAME COLUMN a TO x", "RENAME TO moved_away"],
}
ENGINE_MIGRATIONS = {
    "postgres": {
        "retyped": ["ALTER c DROP DEFAULT", "ALTER c TYPE int USING c::int", "ALTER b TYPE smallint"],
        "rekeyed": ["DROP COLUMN id", "ADD PRIMARY KEY (a)"],
    },
    "mysql": {
        "retyped": ["MODIFY c int", "MODIFY b smallint NOT NULL DEFAULT 2"],
        "rekeyed": ["DROP COLUMN id, ADD PRIMARY KEY (a)"],
    },
}
# In MySQL, columns that have swapped their names keep their order.
DEFINITIONS = {
    "postgres": """
        SELECT concat_ws(' ', table_name, column_name, data_type, is_nullable, column_default)
        FROM information_schema.columns WHERE table_schema = 'public' AND table_name NOT LIKE 'highwater%'
        ORDER BY table_name, ordinal_position;
        SELECT substring(indexdef FROM ' ON .*') FROM pg_indexes
        WHERE schemaname = 'public' AND tablename NOT LIKE 'highwater%' ORDER BY 1""",
    "mysql": """
        SELECT CONCAT_WS(' ', table_name, column_name, column_type, is_nullable, column_default)
        FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name NOT LIKE 'highwater%'
        ORDER BY table_name, column_name;
        SELECT CONCAT_WS(' ', table_name, index_name, column_name) FROM information_schema.statistics
        WHERE table_schema = DATABASE() AND table_name NOT LIKE 'highwater%' ORDER BY 1""",
}


class Postgres(ShopTest):
    is_direct = True

    def start(self, *tables, level="full"):
        """Returns a pipeline whose copy has the `tables`, and whose source is held before it reads them."""
        self.create("archive")
        for table in tables:
            self.source.run(f"""CREATE TABLE {table} ({COLUMNS}); CREATE INDEX {table}_by_a ON {table} (a);
                INSERT INTO {table} VALUES {ROWS}""")

        pipeline = Pipeline(self, self.engine, is_direct=self.is_direct)
        if not self.is_postgres:
            pipeline.source["settings"]["incremental.snapshot.chunk.size"] = "200"
        pipeline.copies[self.engine].keys["schema"] = level
        pipeline.gate.hold_at("archive")
        pipeline.apply()
        self.await_hold(pipeline.gate)

        self.target = pipeline.copies[self.engine].database
        self.assertEqual(self.copied().keys(), {"archive", *tables})
        return pipeline

    def copied(self):
        return compare.read(self.engine, default_schema(self.target), self.target.run)

    def definitions(self, database):
        return database.run(DEFINITIONS[self.engine]).splitlines()

    def await_text(self, text):
        wait_until(f"the status has {text}", lambda: text in self.status(), every=0.5, details=self.details)

    def status(self):
        return " ".join(self.server.run(["status"]).stdout.split())

    def test_the_copy_gets_the_new_definitions(self):
        migrations = MIGRATIONS | ENGINE_MIGRATIONS[self.engine]
        pipeline = self.start(*migrations, "gone")
        for table, clauses in migrations.items():
            self.source.run("".join(f"ALTER TABLE {table} {clause};" for clause in clauses))
        self.source.run("DROP TABLE gone")
        pipeline.gate.release()

        wanted = self.definitions(self.source)
        wait_until(
            "the copy has the source's definitions",
            lambda: self.definitions(self.target) == wanted,
            every=1,
            details=lambda: f"{sorted(set(wanted) ^ set(self.definitions(self.target)))}\n{self.details()}",
        )
        pipeline.assert_equal()

    def test_the_users_columns_and_rows_stay(self):
        pipeline = self.start("changed", "filled", "gone", level="tables")
        self.target.run("""ALTER TABLE changed ADD own int; ALTER TABLE gone ADD own int;
            INSERT INTO filled VALUES (1, 10, 100, '1000')""")
        self.source.run("""ALTER TABLE changed RENAME COLUMN a TO x; ALTER TABLE changed DROP COLUMN c;
            ALTER TABLE filled RENAME COLUMN a TO x; DROP TABLE gone""")
        pipeline.gate.release()

        self.await_text("these columns since the table was created: a")
        self.target.run("ALTER TABLE filled RENAME COLUMN a TO x")
        self.highwater("connector", "restart", f"{pipeline.name}-{self.engine}")

        self.await_text("is kept, because it has the additional column own")
        self.target.run("DROP TABLE gone")
        pipeline.verify()

        found = compare.differences(pipeline.source_tables(), self.copied())
        self.assertEqual([str(difference) for difference in found], ["extra column: changed.own"])


class PostgresTrail(Postgres):
    is_direct = False


class MariaDb(Postgres):
    engine = "mysql"


class MariaDbTrail(MariaDb):
    is_direct = False
