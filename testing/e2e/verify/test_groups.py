"""`verify` compares small tables in groups, and its checksums miss no kind of difference."""

# suite: part=verify only=every_kind full
# suite: part=verify-mysql-8.4 mysql=8.4 full

import contextlib
import subprocess
import unittest
from urllib.parse import urlsplit

from testing.e2e.verify.engines import ENVIRONMENT, TIMEOUT, Schema, mysql_server, tables_of, verify_command
from testing.support.counting_relay import CountingRelay

COLUMNS = "(id int PRIMARY KEY, m int, n int, a varchar(99), b varchar(99))"
LONG = "x" * 40

# The rows of the source, and those of the target.
DIFFERENCES = {
    "numbers_swapped_in_a_row": ("(1, 1, 2, '', '')", "(1, 2, 1, '', '')"),
    "texts_swapped_in_a_row": ("(1, 0, 0, 'x', 'y')", "(1, 0, 0, 'y', 'x')"),
    "values_swapped_between_rows": ("(1, 0, 0, 'x', ''), (2, 0, 0, 'y', '')", "(1, 0, 0, 'y', ''), (2, 0, 0, 'x', '')"),
    "changes_that_cancel_out": ("(1, 5, 0, '', ''), (2, 5, 0, '', '')", "(1, 4, 0, '', ''), (2, 6, 0, '', '')"),
    "one_change_in_two_rows": ("(1, 0, 0, 'x', ''), (2, 0, 0, 'x', '')", "(1, 0, 0, 'y', ''), (2, 0, 0, 'y', '')"),
    "null_and_empty_text": ("(1, 0, 0, NULL, '')", "(1, 0, 0, '', '')"),
    "null_and_its_token": ("(1, 0, 0, NULL, '')", "(1, 0, 0, 'n', '')"),
    "null_and_zero": ("(1, NULL, 0, '', '')", "(1, 0, 0, '', '')"),
    "null_in_the_next_column": ("(1, NULL, 1, '', '')", "(1, 1, NULL, '', '')"),
    "a_digit_in_the_next_column": ("(1, 12, 3, '', '')", "(1, 1, 23, '', '')"),
    "a_comma_in_the_next_column": ("(1, 0, 0, 'x,', 'y')", "(1, 0, 0, 'x', ',y')"),
    "letter_case": ("(1, 0, 0, 'x', '')", "(1, 0, 0, 'X', '')"),
    "a_trailing_space": ("(1, 0, 0, 'x', '')", "(1, 0, 0, 'x ', '')"),
    "the_middle_of_a_text": (f"(1, 0, 0, '{LONG}0{LONG}', '')", f"(1, 0, 0, '{LONG}1{LONG}', '')"),
    "another_key": ("(1, 0, 0, '', '')", "(2, 0, 0, '', '')"),
}


def verify(source_url, target_url, *flags):
    """Returns the result of each table."""
    command = verify_command(source_url, target_url, "--json", *flags)
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT)
    tables = tables_of(done.stdout)
    assert tables, done.stderr
    return {name: table["result"] for name, table in tables.items()}


def create(schemas, numbers):
    """Gives each database the same small tables, each with a counter."""
    table = "CREATE TABLE t{0} (id serial PRIMARY KEY, note text); INSERT INTO t{0} (note) VALUES ('a'), ('b');"
    for schema in schemas:
        schema.run("".join(map(table.format, numbers)))


def trips_of_verify(schemas):
    """Returns the round trips to each database for a comparison that finds all tables equal."""
    with contextlib.ExitStack() as stack:
        relays, urls = [], []
        for schema in schemas:
            port = urlsplit(schema.url()).port
            relay = stack.enter_context(contextlib.closing(CountingRelay(port, 0.002)))
            relays.append(relay)
            urls.append(schema.url().replace(f":{port}/", f":{relay.port}/"))
        results = verify(*urls)
        assert set(results.values()) == {"equal"}, results
        return [relay.take()["trips"] for relay in relays]


def unequal(results):
    return {name: result for name, result in results.items() if result != "equal"}


class Groups(unittest.TestCase):
    def test_round_trips_are_shared_by_many_tables(self):
        for engine, most in ("postgres", 0.25), ("mysql", 0.35):
            with self.subTest(engine):
                schemas = [Schema.create(engine), Schema.create(engine)]
                create(schemas, range(1))
                for_one = trips_of_verify(schemas)
                create(schemas, range(1, 121))
                for before, after in zip(for_one, trips_of_verify(schemas), strict=True):
                    self.assertLess((after - before) / 120, most)

    def test_every_kind_of_difference_is_found_among_equal_tables(self):
        tables = DIFFERENCES | {f"{name}_equal": (rows, rows) for name, (rows, _) in DIFFERENCES.items()}
        for engines in ("postgres", "postgres"), ("mysql", "mysql"), ("postgres", "mysql"):
            with self.subTest(engines):
                schemas = [Schema.create(engine) for engine in engines]
                for side, schema in enumerate(schemas):
                    fill = "CREATE TABLE {0} {1}; INSERT INTO {0} VALUES {2};"
                    schema.run("".join(fill.format(name, COLUMNS, rows[side]) for name, rows in tables.items()))
                results = verify(*(schema.url() for schema in schemas))
                self.assertEqual(unequal(results), dict.fromkeys(DIFFERENCES, "different"))
                self.assertEqual(len(results), len(tables))

    def test_a_table_with_wrong_statistics_is_compared_to_its_end(self):
        schemas = [Schema.create("postgres"), Schema.create("postgres")]
        for last, schema in enumerate(schemas):
            schema.run(f"""CREATE TABLE t (id int PRIMARY KEY, v int) WITH (autovacuum_enabled = false);
                INSERT INTO t SELECT id, id / 1500 * {last} FROM generate_series(1, 1500) id""")
            schema.run("SELECT pg_stat_reset()")
        self.assertEqual(verify(*(schema.url() for schema in schemas)), {"t": "different"})

    def test_equal_bytes_in_other_encodings_are_different(self):
        source = Schema.create("postgres")
        target = Schema("postgres", f"{source.name}_latin")
        source.run(f"CREATE DATABASE {target.name} ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
        fill = r"""CREATE TABLE same (id int PRIMARY KEY, v text); INSERT INTO same VALUES (1, chr(233));
            CREATE TABLE garbled (id int PRIMARY KEY, v text); INSERT INTO garbled VALUES (1, E'\xc3\xa9')"""
        source.run(fill)
        target.run(fill)
        self.assertEqual(verify(source.url(), target.url()), {"garbled": "different", "same": "equal"})

    def test_a_column_that_the_user_cannot_see_is_not_left_out(self):
        source, target = Schema.create("mysql"), Schema.create("mysql")
        create([source, target], range(2))
        target.run("UPDATE t1 SET note = 'wrong'")
        mysql_server().run(f"""CREATE USER partial IDENTIFIED BY 'p';
            GRANT SELECT ON {source.name}.t0 TO partial; GRANT SELECT (id), INSERT (id) ON {source.name}.t1 TO partial;
            GRANT SHOW VIEW ON {source.name}.t1 TO partial""")
        self.assertEqual(verify(source.url("partial:p"), target.url()), {"t0": "equal", "t1": "incomplete"})

    def test_rows_that_a_policy_hides_are_not_left_out(self):
        source, target = Schema.create("postgres"), Schema.create("postgres")
        create([source, target], range(2))
        target.run("DELETE FROM t1 WHERE id = 2")
        user = f"{source.name}_reader"
        source.run(f"""CREATE USER {user} PASSWORD 'p'; GRANT SELECT ON t0, t1, t0_id_seq, t1_id_seq TO {user};
            ALTER TABLE t1 ENABLE ROW LEVEL SECURITY; CREATE POLICY first ON t1 USING (id = 1)""")
        self.assertEqual(verify(source.url(f"{user}:p"), target.url()), {"t0": "equal", "t1": "incomplete"})

    def test_texts_that_a_collation_or_a_type_equates_are_different(self):
        schemas = [Schema.create("postgres"), Schema.create("postgres")]
        for schema, text in zip(schemas, "aA", strict=True):
            schema.run(f"""CREATE EXTENSION citext;
                CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
                CREATE TABLE collated (id int PRIMARY KEY, v text COLLATE caseless);
                CREATE TABLE typed (id int PRIMARY KEY, v citext);
                INSERT INTO collated VALUES (1, '{text}'); INSERT INTO typed VALUES (1, '{text}')""")
        self.assertEqual(verify(*(schema.url() for schema in schemas)), {"collated": "different", "typed": "different"})

    def test_rows_in_another_table_of_the_group_are_different(self):
        for engine in "postgres", "mysql":
            with self.subTest(engine):
                schemas = [Schema.create(engine), Schema.create(engine)]
                # The names differ only in case, which MySQL's catalog may ignore.
                names = ['"Twin"' if engine == "postgres" else "Twin", "twin"]
                fill = "CREATE TABLE {0} (id int PRIMARY KEY); INSERT INTO {0} VALUES ({1});"
                for schema, values in zip(schemas, [(1, 2), (2, 1)], strict=True):
                    schema.run("".join(map(fill.format, names, values, strict=True)))
                results = verify(*(schema.url() for schema in schemas))
                self.assertEqual(list(results.values()), ["different", "different"])

    def test_a_locked_table_does_not_fail_its_group(self):
        for engine, lock in ("postgres", "BEGIN; LOCK t1;"), ("mysql", "LOCK TABLES t1 WRITE;"):
            with self.subTest(engine):
                source, target = Schema.create(engine), Schema.create(engine)
                create([source, target], range(3))
                pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
                with subprocess.Popen(source.client(), env=ENVIRONMENT, text=True, **pipes) as holder:
                    print(f"{lock} SELECT 1;", file=holder.stdin, flush=True)
                    holder.stdout.readline()
                    self.assertEqual(unequal(verify(source.url(), target.url())), {"t1": "incomplete"})
