"""Tables and rows on which bulk loaders often fail."""

# suite: part=direct/tables full

from testing.e2e.direct.pipeline import KINDS, Pipeline
from testing.e2e.direct.shop import ROWS, ShopTest


class Postgres(ShopTest):
    def copy_with_definitions(self, *kinds):
        pipeline = Pipeline(self, *kinds)
        for copy in pipeline.copies.values():
            copy.keys["schema"] = "full"
        pipeline.apply()
        self.await_direct(*self.tables)
        return pipeline

    def test_rows_that_are_larger_than_a_batch(self):
        self.create("archive")
        self.source.run(f"""ALTER TABLE archive ADD body {"text" if self.is_postgres else "longtext"};
            UPDATE archive SET body = repeat(concat(md5(code), '''\t'), 90000) WHERE id IN (1, 2, {ROWS})""")
        self.analyze("archive")

        pipeline = Pipeline(self, *KINDS)
        pipeline.apply()
        self.await_direct("archive")
        pipeline.assert_equal()

    def test_a_generated_column(self):
        self.create("archive")
        self.source.run("ALTER TABLE archive ADD twice int GENERATED ALWAYS AS (id * 2) STORED")
        self.analyze("archive")
        self.copy_with_definitions(self.engine).assert_equal()

    def test_children_before_their_parents(self):
        self.create("archive", "customers")
        self.source.run(f"""ALTER TABLE archive ADD customer int, ADD successor int;
            UPDATE archive SET customer = id, successor = nullif(id + 1, {ROWS + 1});
            ALTER TABLE archive ADD FOREIGN KEY (customer) REFERENCES customers (id),
                ADD FOREIGN KEY (successor) REFERENCES archive (id)""")
        self.analyze("archive")
        self.copy_with_definitions("postgres", "mysql").assert_equal()

    def test_keys_that_differ_only_in_case_accents_or_spaces(self):
        self.create("names")
        if not self.is_postgres:
            self.source.run("ALTER TABLE names MODIFY code varchar(40) COLLATE utf8mb4_nopad_bin")
        rows = "(1, 'e'), (2, 'E'), (3, 'é'), (4, 'e '), (5, ''), (6, ' ')"
        self.source.run(f"INSERT INTO names (id, code) VALUES {rows}")
        self.analyze("names")

        pipeline = Pipeline(self, *KINDS)
        pipeline.apply()
        self.await_direct("names")
        pipeline.assert_equal()


class MariaDb(Postgres):
    engine = "mysql"
