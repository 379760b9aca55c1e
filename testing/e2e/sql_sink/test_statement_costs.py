"""The target's work for a change of many rows is proportional to their number."""

# suite: part=sql-sink/statement-costs full
# suite: part=sql-sink/statement-costs-mysql-8.4 only=.MySql. mysql=8.4 full repeat

import re

from testing.e2e.sql_sink import sink_test

ROWS = 3_000
CHANGED = 1_500
TABLES = f"""CREATE TABLE single (a int PRIMARY KEY, n int);
    CREATE TABLE pair (a int, b varchar(20), n int, PRIMARY KEY (b, a));
    CREATE TABLE keyless (a int, b varchar(20), n int); ALTER TABLE keyless REPLICA IDENTITY FULL;
    INSERT INTO single SELECT i, 0 FROM generate_series(1, {ROWS}) i;
    INSERT INTO pair SELECT a, 'é' || a % 2, 0 FROM single; INSERT INTO keyless TABLE pair"""


class MySql(sink_test.SinkTest):
    is_mysql = True

    def setUp(self):
        super().setUp()
        self.source(TABLES)
        # A literal must be converted before it is compared with this column.
        self.target("CREATE TABLE pair (a int, b varchar(20) CHARACTER SET latin1, n int, PRIMARY KEY (b, a))")
        self.replicate()
        self.settle()
        for table in "single", "pair", "keyless":
            self.shows(f"SELECT count(*) FROM {table}", str(ROWS))

    def reads(self):
        counters = self.mysql.run("SHOW GLOBAL STATUS LIKE 'Handler_read%'")
        return sum(int(line.split()[1]) for line in counters.splitlines())

    def measure(self, change):
        """Returns the rows that the target reads for a change, and the most alternatives in one statement."""
        self.mysql.run("TRUNCATE mysql.general_log; SET GLOBAL log_output = 'TABLE', general_log = 1")
        before = self.reads()
        change()
        self.settle()
        reads = self.reads() - before

        self.mysql.run("SET GLOBAL general_log = 0")
        statements = re.split("[;\n]", self.mysql.run("SELECT argument FROM mysql.general_log"))
        chains = [chain for sql in statements for chain in sql.split(" END")]
        return reads, max(chain.count(" OR ") + chain.count(" WHEN ") for chain in chains)

    def test_deletes(self):
        for table in "single", "pair", "keyless":
            with self.subTest(table):
                reads, alternatives = self.measure(
                    lambda table=table: self.source(f"DELETE FROM {table} WHERE a <= {CHANGED}")
                )
                self.shows(f"SELECT count(*), min(a) FROM {table}", f"{ROWS - CHANGED}|{CHANGED + 1}")
                self.assertLess(reads, 20 * CHANGED)
                self.assertLessEqual(alternatives, 100)

    def test_a_second_snapshot_and_its_sweep(self):
        for table, extra in ("single", "-1, 0"), ("pair", "-1, 'é', 0"):
            with self.subTest(table):
                self.target(f"INSERT INTO {table} VALUES ({extra})")
                reads, alternatives = self.measure(
                    lambda table=table: self.highwater("snapshot", f"{self.name}-source", f"public.{table}", "--wait")
                )
                self.shows(f"SELECT count(*) FROM {table}", str(ROWS))
                self.assertLess(reads, 20 * ROWS)
                self.assertLessEqual(alternatives, 100)


class Postgres(sink_test.SinkTest):
    def test_key_changes_in_a_table_that_its_statistics_call_empty(self):
        # Only changes of integer keys share a statement.
        pair = "CREATE TABLE pair (a int, b int, PRIMARY KEY (a, b)) WITH (autovacuum_enabled = off)"
        self.source(f"{pair}; INSERT INTO pair SELECT i, i FROM generate_series(1, {ROWS}) i")
        self.target(f"{pair}; INSERT INTO pair VALUES (0, 0); DELETE FROM pair; ANALYZE pair")
        for setting in "session_preload_libraries = auto_explain", "auto_explain.log_min_duration = 0":
            self.administer(f"ALTER DATABASE {self.copy} SET {setting}")
        self.administer(f"ALTER DATABASE {self.copy} SET auto_explain.log_analyze = on")
        self.replicate()
        self.shows("SELECT count(*) FROM pair", str(ROWS))

        self.source(f"UPDATE pair SET a = -a WHERE a <= {CHANGED}; DELETE FROM pair WHERE a > {CHANGED}")
        self.shows("SELECT count(*), min(a), max(a) FROM pair", f"{CHANGED}|-{CHANGED}|-1")

        plans = (self.cluster.folder / "log").read_text(errors="replace")
        self.assertIn("Update on pair", plans)
        rejected = [int(count) for count in re.findall(r"Rows Removed by Join Filter: (\d+)", plans)]
        self.assertLess(max(rejected, default=0), 20 * CHANGED)
