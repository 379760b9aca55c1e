"""Runs `highwater verify` on real servers, in each combination of engines, with differences that the tests make."""

# suite: part=verify
# suite: part=verify only=always_changes,slow_statement,only_the_chunk,partitions_are,another_shape,random_damage full
# suite: part=verify-mysql-8.4 mysql=8.4 full repeat

import itertools
import json
import math
import os
import random
import subprocess
import time
import unittest

from testing.e2e.verify.engines import ENVIRONMENT, TIMEOUT, Schema, mysql_server, tables_of, verify_command

PAIRS = list(itertools.product(("postgres", "mysql"), repeat=2))
CROSS = [("postgres", "mysql"), ("mysql", "postgres")]

# Adjacent doubles with the longest texts.
NEIGHBOURS = [
    repr(it) for one in (-1.2345678901234568e-300, -1.2345678901234568e-12) for it in (one, math.nextafter(one, 0))
]

# PostgreSQL's type, MySQL's type, and values that all differ. A pair has the literals of both engines.
TYPES = [
    ("boolean", "tinyint(1)", ["true", "false"]),
    ("bigint", "bigint", ["9223372036854775807", "9223372036854775806", "0"]),
    ("numeric(20)", "bigint unsigned zerofill", ["18446744073709551615", "10", "1"]),
    ("numeric", "decimal(65,30)", ["100", "10", "0", "-0.50", "1.000000000000000000000000000001", "1"]),
    ("real", "float", ["0.1", "1.0000001", "1", "3.4e38", "1e-5"]),
    ("float8", "double", ["1e23", "0.1", "1e-5", "1e15", *NEIGHBOURS]),
    ("date", "date", ["'2020-10-10'", "'2020-10-01'", "'1000-01-01'"]),
    ("time(6)", "time(6)", ["'10:00:00'", "'10:00:00.000001'", "'00:00:00'"]),
    ("interval", "time(3)", ["'-100:02:03.5'", "'838:59:50'"]),
    ("timestamp(0)", "datetime", ["'2020-01-01 00:00:10'", "'2020-01-01 00:00:01'"]),
    ("timestamptz", "datetime(6)", [("'2020-01-01 02:00:00.5+02'", "'2020-01-01 00:00:00.5'"),
                                    ("'2020-01-01 00:00+00'", "'2020-01-01'")]),
    ("text", "longtext", ["''", "' '", "'n'", "'NULL'", "'a'", "'A'", "'a '", "'é😀'", "'e😁'"]),
    ("varchar(9)", "varchar(9) character set latin1", ["'é'", "'e'", "'€'"]),
    ("char(5)", "char(5)", ["'ab'", "' ab'", "''"]),
    ("bytea", "longblob", [(r"'\x00ff'", "x'00ff'"), (r"'\x00'", "x'00'"), "''"]),
    ("uuid", "char(36)", [f"'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a1{it}'" for it in "12"]),
    ("jsonb", "json", ["""'{"b":1.50,"a":[1e2, "é"]}'""", """'{"b":1.5,"a":["é", 100]}'""", "'null'", "'{}'"]),
    ("bit(10)", "bit(10)", ["b'0000000101'", "b'1000000101'"]),
    ("text", "enum('z', 'a')", ["'z'", "'a'"]),
    ("int[]", "text", ["'{1,NULL}'", "'{}'"]),
    ("inet", "text", ["'10.0.0.1'", "'10.0.0.1/8'"]),
]  # fmt: skip


def of(schema, choices):
    return choices if isinstance(choices, str) else choices[schema.engine == "mysql"]


def run(command, **variables):
    environment = ENVIRONMENT | variables
    return subprocess.run(
        command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT
    )


def keys(table):
    return [(it["kind"], *it["key"].values(), *it["columns"]) for it in table["keys"]]


class Verify(unittest.TestCase):
    maxDiff = 2000

    def pair(self, engines, sql=""):
        """Creates a source and a target, and runs the same statements in both."""
        pair = [Schema.create(engine) for engine in engines]
        if engines[1] == "postgres" and engines[0] == "mysql":
            # The sink names the schema after the MySQL database.
            pair[1].run(f"CREATE SCHEMA {pair[0].name}; ALTER DATABASE {pair[1].name} SET search_path = {pair[0].name}")
        for schema in pair:
            schema.run(sql)
        return pair

    def verify(self, source, target, *flags, exit_code):
        done = run(verify_command(source.url(), target.url(), "--json", *flags))
        tables = tables_of(done.stdout)
        unequal = [it for it in tables.values() if it["result"] != "equal"]
        self.assertEqual(done.returncode, exit_code, f"{unequal}"[:3000] + done.stderr)
        self.assertEqual(json.loads(done.stdout)["equal"], exit_code == 0)
        return tables

    def test_each_type_is_equal_only_to_the_same_value(self):
        def fill(schema, is_shifted):
            """Each pair of values of a type, and NULL, meets in one row of the shifted target."""
            sql = []
            for number, (*types, values) in enumerate(TYPES):
                pairs = itertools.product([of(schema, it) for it in (*values, "NULL")], repeat=2)
                rows = ", ".join(f"({at}, {pair[is_shifted]})" for at, pair in enumerate(pairs))
                sql += [f"CREATE TABLE IF NOT EXISTS t{number} (id int PRIMARY KEY, v {of(schema, types)})"]
                sql += [f"DELETE FROM t{number}", f"INSERT INTO t{number} VALUES {rows}"]
            schema.run(";".join(sql))

        for engines in PAIRS:
            with self.subTest(engines):
                source, target = self.pair(engines)
                fill(source, False)
                fill(target, False)
                tables = self.verify(source, target, exit_code=0)
                fetched = {TYPES[int(name[1:])][0] for name, it in tables.items() if it["fetched"] != "0"}
                self.assertLessEqual(fetched, {"real", "float8", "jsonb"} if engines in CROSS else set())
                fill(target, True)
                tables = self.verify(source, target, "--max-keys", "200", exit_code=1)
                for number, (name, _, values) in enumerate(TYPES):
                    size = len(values) + 1
                    expected = [("different", str(at), "v") for at in range(size**2) if at // size != at % size]
                    self.assertEqual(keys(tables[f"t{number}"]), expected, name)

    def test_random_damage_is_named_whatever_the_order_of_keys(self):
        tables = {
            "numbers": ("k bigint", "k bigint"),
            "texts": ('k text COLLATE "und-x-icu"', "k varchar(40) COLLATE utf8mb4_bin"),
            "folded": ('k text COLLATE "C"', "k varchar(40) CHARACTER SET latin1"),
            "bytes": ("k bytea", "k varbinary(40)"),
            "padded": ("k char(12)", "k char(12)"),
            "parts": ("e text, k int", "e enum('z', 'm', 'a'), k int"),
        }

        def key(schema, table, number):
            """Returns the literals of a key, and its text in the report."""
            text = "zA_é'bY"[number % 7] + str(number)
            quoted, digits = text.replace("'", "''"), f"{number * 37 % 256:02x}00{number:04x}"
            return {
                "numbers": (str(number * 10**15 - 10**17), [str(number * 10**15 - 10**17)]),
                "bytes": (of(schema, (rf"'\x{digits}'", f"x'{digits}'")), [rf"\x{digits}"]),
                "parts": (f"'{'zma'[number % 3]}', {number}", ["zma"[number % 3], str(number)]),
            }.get(table, (f"'{quoted}'", [text]))

        draw = random.Random(int(os.environ.get("HW_SEED", "1")))
        for engines in PAIRS:
            with self.subTest(engines):
                source, target = self.pair(engines)
                # A long run of extra rows exceeds the limit of one range.
                fate = dict.fromkeys(range(300), "equal") | dict.fromkeys(range(300, 400), "extra")
                fate |= {it: draw.choice(["missing", "extra", "different"]) for it in draw.sample(range(300), 30)}
                for schema, absent in ((source, "extra"), (target, "missing")):
                    sql = []
                    for table, columns in tables.items():
                        names = "e, k" if table == "parts" else "k"
                        sql += [f"CREATE TABLE {table} ({of(schema, columns)}, a int, b int, PRIMARY KEY ({names}))"]
                        rows = (
                            f"({key(schema, table, number)[0]}, 1, {int(schema is target and kind == 'different')})"
                            for number, kind in fate.items()
                            if kind != absent
                        )
                        sql += [f"INSERT INTO {table} VALUES {', '.join(rows)}"]
                    schema.run(";".join(sql))
                if engines == CROSS[0]:
                    target.run("ALTER TABLE padded MODIFY k varchar(12); UPDATE padded SET k = RPAD(k, 12, ' ')")
                found = self.verify(source, target, "--chunk-rows", "20", "--max-keys", "1000", exit_code=1)
                for table in tables:
                    expected = [
                        (kind, *key(source, table, number)[1], *(["b"] if kind == "different" else []))
                        for number, kind in fate.items()
                        if kind != "equal"
                    ]
                    self.assertCountEqual(keys(found[table]), expected, table)
                    self.assertEqual(int(found[table]["rows"]), sum(it != "extra" for it in fate.values()), table)

    def test_only_the_chunk_that_differs_is_fetched(self):
        rows = ", ".join(f"({it}, {it})" for it in range(1000))
        source, target = self.pair(CROSS[0], f"CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES {rows}")
        target.run("UPDATE t SET v = 0 WHERE id IN (501, 502, 503)")
        table = self.verify(source, target, "--chunk-rows", "10", "--max-keys", "2", exit_code=1)["t"]
        self.assertEqual((table["fetched"], table["different"], len(table["keys"])), ("20", "3", 2))

    def test_rows_without_a_key_are_counted(self):
        create = "CREATE TABLE t (a int, f float8, g float8); INSERT INTO t VALUES (1, 1e-5, 2), (1, 1e-5, 2), "
        for engines in CROSS:
            source, target = self.pair(engines, create + "(NULL, 1, 2), (3, 1, 2), (3, 3, 4)")
            self.verify(source, target, exit_code=0)
            source.run("INSERT INTO t VALUES (1, 1e-5, 2), (1, 1e-5, 2)")
            target.run("INSERT INTO t VALUES (NULL, 1, 2); UPDATE t SET g = 6 - g WHERE a = 3")
            table = self.verify(source, target, exit_code=1)["t"]
            self.assertEqual([table[it] for it in ("rows", "missing", "extra", "different")], ["7", "2", "1", "1"])
            self.assertIn(("extra", None, "1", "2"), keys(table))

    def test_the_target_may_have_another_shape(self):
        for engines in CROSS:
            source, target = self.pair(engines)
            names = ("soft", "narrow", "twice", "nulls", "absent")
            source.run(
                "".join(
                    f"CREATE TABLE {it} (id int PRIMARY KEY, v int); INSERT INTO {it} VALUES (1, 1);" for it in names
                )
            )
            target.run("""
                CREATE TABLE soft (__deleted boolean, more int, v bigint, id bigint PRIMARY KEY);
                INSERT INTO soft VALUES (false, 7, 1, 1), (true, 7, 2, 2);
                CREATE TABLE narrow (id int PRIMARY KEY); INSERT INTO narrow VALUES (1);
                CREATE TABLE twice (id int, v int); INSERT INTO twice VALUES (1, 1), (1, 1);
                CREATE TABLE nulls (id int, v int); INSERT INTO nulls VALUES (1, 1), (NULL, 1);""")
            tables = self.verify(source, target, "--chunk-rows", "10", exit_code=1)
            self.assertEqual([name for name, it in tables.items() if it["result"] == "equal"], ["soft"])
            self.assertEqual((tables["narrow"]["missing_columns"], tables["absent"]["missing_table"]), (["v"], True))
            self.assertEqual(keys(tables["twice"]) + keys(tables["nulls"]), [("extra", "1"), ("extra", None, "1")])
            self.verify(source, target, "--tables", "soft,narrow", "--ignore-columns", "narrow.v", exit_code=0)
            for columns, exit_code in ((f"{source.table('narrow')}.v", 0), ("v,typo", 6), ("typo.v", 6)):
                done = run(verify_command(source.url(), target.url(), "--tables", "soft", "--ignore-columns", columns))
                self.assertEqual((done.returncode, "typo" in done.stderr), (exit_code, exit_code == 6), done.stderr)
            target.run("UPDATE soft SET __deleted = true")
            self.assertEqual(
                keys(self.verify(source, target, "--tables", "soft", exit_code=1)["soft"]), [("missing", "1")]
            )

    def test_odd_names_and_values_stay_text(self):
        source, target = self.pair(CROSS[0])
        source.run("""CREATE SCHEMA "S s"; CREATE TABLE "S s"."a""`'.\\" ("k""`" text PRIMARY KEY, h int);
            INSERT INTO "S s"."a""`'.\\" VALUES ('\\''); --', 1), (E'\\x1b[2J', 2)""")
        target.run("""CREATE TABLE `S s_a"``'.\\` (`K"``` varchar(20) PRIMARY KEY, h int);
            INSERT INTO `S s_a"``'.\\` VALUES ('\\\\''); --', 5), (CONCAT('a', CHAR(0)), 2)""")
        (table,) = self.verify(source, target, exit_code=1).values()
        self.assertCountEqual(keys(table), [("different", "\\'); --", "h"), ("missing", "\x1b[2J"), ("extra", "a\0")])
        self.assertNotIn("\x1b", run(verify_command(source.url(), target.url())).stdout)

    def test_partitions_are_compared_under_the_name_that_the_target_has(self):
        source, target = self.pair(PAIRS[0], "CREATE TABLE parent (id int PRIMARY KEY)")
        source.run("""CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE p1 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1);
            CREATE TABLE child () INHERITS (parent); INSERT INTO child VALUES (1)""")
        target.run("CREATE TABLE p1 (id int PRIMARY KEY); INSERT INTO p1 VALUES (1)")
        self.assertEqual(list(self.verify(source, target, "--tables", "p,parent", exit_code=0)), ["p1", "parent"])
        target.run("ALTER TABLE p1 RENAME TO p")
        self.assertEqual(list(self.verify(source, target, "--tables", "p", exit_code=0)), ["p"])

    def test_lag_is_not_reported(self):
        source, target = self.pair(
            CROSS[1], "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1), (2, 2)"
        )
        change = "UPDATE t SET v = 5 WHERE id = 1; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (3, 3)"
        source.run(change)
        command = verify_command(source.url(), target.url(), "--json", "--recheck", "2m")
        with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True) as child:
            is_rechecking = "SELECT 1 FROM pg_stat_activity WHERE query ~ ' IN \\([123]' AND pid <> pg_backend_pid()"
            while child.poll() is None and not target.run(is_rechecking):
                time.sleep(0.02)
            target.run(change)
            table = tables_of(child.communicate(timeout=TIMEOUT)[0])["t"]
        self.assertEqual((child.returncode, table["fetched"]), (0, "4"))

    def test_a_row_that_always_changes(self):
        """A view gives the target a new value for each read, which the source never has."""
        source, target = self.pair(
            PAIRS[0], "CREATE TABLE t (id int PRIMARY KEY, hot bigint, cold int); INSERT INTO t VALUES (1, 0, 1)"
        )
        target.run("""ALTER TABLE t RENAME TO stored;
            CREATE VIEW t AS SELECT id, -(1 + random() * 1e15)::bigint AS hot, cold FROM stored""")
        done = run(verify_command(source.url(), target.url(), "--json", "--recheck", "200ms"))
        table = tables_of(done.stdout)["t"]
        self.assertEqual((done.returncode, table["result"], keys(table)), (1, "incomplete", [("unsettled", "1")]))
        self.assertEqual(json.loads(done.stderr)["error"]["code"], "VERIFY_INCOMPLETE")
        target.run("UPDATE stored SET cold = 2")
        self.assertEqual(
            keys(self.verify(source, target, "--recheck", "200ms", exit_code=1)["t"]), [("different", "1", "cold")]
        )

    def test_what_was_not_compared_is_never_equal(self):
        source, target = self.pair(CROSS[0], "CREATE TABLE t (id int PRIMARY KEY, v int); CREATE TABLE u (id int)")
        source.run("""CREATE ROLE reader LOGIN PASSWORD 'r'; GRANT SELECT ON t, u TO reader;
            ALTER TABLE t ENABLE ROW LEVEL SECURITY; INSERT INTO t VALUES (1, 1)""")
        mysql_server().run(f"CREATE USER reader IDENTIFIED BY 'r'; GRANT SELECT (id) ON {target.name}.t TO reader")
        empty = Schema.create("postgres")
        for urls, flags, exit_code, text in [
            ((source.url("reader:r"), target.url()), [], 4, "row-level security"),
            ((source.url(), target.url("reader:r")), ["--tables", "t"], 4, "MYSQL_PRIVILEGE"),
            ((source.url(), target.url()), ["--tables", "u,typo"], 6, "no table typo"),
            ((empty.url(), target.url()), [], 6, "no tables"),
            ((source.url(), source.url(host="localhost")), [], 2, "the same table"),
            ((target.url(), target.url(host="localhost")), [], 2, "the same table"),
            ((source.url("postgres:s3cret"), target.url()), [], 4, "PGPASSWORD"),
            ((source.url("postgres"), target.url()), [], 4, "PGPASSWORD"),
            ((source.url(), target.url("admin:s3cret")), [], 4, "HIGHWATER_TARGET_PASSWORD"),
            ((source.url() + "x", target.url()), [], 6, "does not exist"),
            ((source.url(), target.url() + "x"), [], 6, "Unknown database"),
            (("jdbc:oracle:thin:u/s3cret@x", target.url()), [], 2, "it has no service name"),
        ]:
            with self.subTest(text):
                done = run(verify_command(*urls, *flags))
                self.assertEqual(done.returncode, exit_code, done.stdout + done.stderr)
                self.assertIn(text, done.stdout + done.stderr)
                self.assertNotIn("s3cret", done.stdout + done.stderr)
        command = verify_command(source.url("reader"), target.url("admin"), "--tables", "u")
        self.assertEqual(run(command, PGPASSWORD="r", HIGHWATER_TARGET_PASSWORD="secret").returncode, 0)

    def test_a_slow_statement_is_cancelled(self):
        source, target = self.pair(PAIRS[0], "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (id int)")
        target.run("DROP TABLE t; CREATE VIEW t AS SELECT 1 AS id FROM pg_sleep(3600)")
        tables = self.verify(source, target, "--statement-timeout", "1s", "--tables", "t", exit_code=1)
        self.assertIn("statement timeout", tables["t"]["error"]["what"])
