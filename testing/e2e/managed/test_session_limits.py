"""Copies between databases whose limits and formats were chosen for their applications."""

# suite: part=managed/sessions full
# suite: part=managed/sessions-postgres-18 only=.Postgres. postgres=18 repeat full
# suite: part=managed/sessions-mysql-8.4 only=.Mysql. mysql=8.4 repeat full

import tempfile
import unittest
from contextlib import suppress
from pathlib import Path

from testing.support import mysql, postgres, processes
from testing.support.server import Server, build
from testing.support.waiting import wait_until


class Copies:
    """A subclass starts the database, with the empty databases `old` and `new`."""

    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hw-sessions.")))
        self.folder.chmod(0o755)
        self.server = Server(build(), self.folder)
        self.addCleanup(self.server.stop)
        self.server.start()

    def highwater(self, command, *flags, succeeds=True):
        done = self.server.run([command, f"{self.url}/old", f"{self.url}/new", *flags])
        self.assertEqual(done.returncode == 0, succeeds, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def wait_for_equal(self, query):
        def rows():
            return [self.database.run(query, name) for name in ("old", "new")]

        def is_equal():
            # The sink may not have created the table yet.
            with suppress(RuntimeError):
                return len(set(rows())) == 1

        def details():
            return f"{rows()}\n{processes.tail_of(self.server.log)}"

        wait_until("the copy is equal", is_equal, every=0.5, details=details)


class Postgres(Copies, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.database = postgres.Postgres(self.folder, *processes.free_ports(1))
        self.addCleanup(self.database.stop)
        self.database.start()
        self.url = f"postgres://app:secret@127.0.0.1:{self.database.port}"
        sql = "CREATE USER app SUPERUSER PASSWORD 'secret';\nCREATE DATABASE old;\nCREATE DATABASE new;"
        self.database.run(sql, "postgres")

    def set_defaults(self, database, settings):
        """Sets those of the user's defaults that this release has."""
        known = self.database.run("SELECT lower(name) FROM pg_settings", "postgres").split()
        for name, value in settings.items():
            if name in known:
                self.database.run(f"ALTER ROLE app IN DATABASE {database} SET {name} = '{value}'", "postgres")

    def test_formats_change_no_value_and_no_definition(self):
        table = r"""CREATE TABLE things(id int PRIMARY KEY, page xml, tags text[], body bytea DEFAULT '\x00ff',
            path text DEFAULT 'a\b' CHECK (path <> 'c\d'), day date DEFAULT '2020-03-04',
            span interval, ratio float8)"""
        row = r"""INSERT INTO things(id, page, tags, span, ratio)
            VALUES ({}, 'text <b/> <b/>', '{{a,NULL}}', '-1 day 2 hours', 0.1::float8 + 0.2)"""
        self.database.run(f"{table}; {row.format(1)}", "old")
        formats = {"xmloption": "document", "array_nulls": "off", "bytea_output": "escape", "datestyle": "SQL, DMY"}
        formats |= {"intervalstyle": "sql_standard", "extra_float_digits": "-5", "quote_all_identifiers": "on"}
        formats |= {"standard_conforming_strings": "off", "transform_null_equals": "on", "exit_on_error": "on"}
        for database in "old", "new":
            self.set_defaults(database, formats)

        self.highwater("replicate", "--schema", "full", "--detach")
        self.database.run(row.format(2), "old")
        self.wait_for_equal("SELECT things::text FROM things ORDER BY id")
        self.wait_for_equal("SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'things'::regclass")
        self.highwater("verify")
        self.highwater("cutover")

    def test_time_limits_end_no_session(self):
        self.database.run("CREATE TABLE orders(id int PRIMARY KEY); INSERT INTO orders VALUES (1), (2)", "old")
        slow = "CREATE TABLE orders(id int PRIMARY KEY CHECK (pg_sleep(2)::text = ''))"
        self.database.run(slow, "new")
        names = "statement", "transaction", "idle_session", "idle_in_transaction_session"
        for database in "old", "new":
            self.set_defaults(database, {f"{name}_timeout": "3s" for name in names})

        self.highwater("replicate", "--copy", "direct", "--detach")
        self.wait_for_equal("SELECT count(*) FROM orders")
        idle = """SELECT count(*) FROM pg_stat_activity
            WHERE datname = 'new' AND state = 'idle' AND state_change < now() - interval '4 s'"""
        wait_until("the sink's session outlasts the limit", lambda: self.database.run(idle, "new") != "0", every=0.5)
        self.highwater("verify")
        self.assertNotRegex(Path(self.database.log).read_text(), "due to .*timeout")


class Mysql(Copies, unittest.TestCase):
    def start_database(self, *options):
        self.database = mysql.Database(*options)
        self.addCleanup(self.database.stop)
        self.database.start()
        self.url = f"mysql://app:secret@127.0.0.1:{self.database.port}"
        self.database.run("""CREATE DATABASE old CHARACTER SET utf8mb4; CREATE DATABASE new CHARACTER SET utf8mb4;
            CREATE USER app IDENTIFIED BY 'secret'; GRANT ALL ON *.* TO app""")

    def test_rows_that_fit_the_packet(self):
        self.start_database("--max-allowed-packet=1M")
        values = ["repeat(unhex('00ff275c'), 240000), 'small'", "x'00', repeat('''', 960000)"]
        values += [r"x'', repeat('\\é''?', 190000)", "repeat('a', 470000), repeat('''', 470000)"]
        columns = "body longblob, note longtext COLLATE utf8mb4_unicode_ci"
        self.database.run(
            f"CREATE TABLE files(id int PRIMARY KEY, {columns}); CREATE TABLE log(id int, {columns})", "old"
        )

        def insert(first):
            for table in "files", "log":
                for number, row in enumerate(values, first):
                    self.database.run(f"INSERT INTO {table} VALUES ({number}, {row})", "old")

        insert(0)
        self.highwater("replicate", "--copy", "direct", "--detach")
        insert(10)
        for table in "files", "log":
            self.database.run(
                f"UPDATE {table} SET id = id + 100 WHERE id < 10; DELETE FROM {table} WHERE id = 11", "old"
            )
            self.wait_for_equal(f"SELECT id, sha2(body, 256), sha2(note, 256) FROM {table} ORDER BY id")
        self.highwater("verify")

        self.database.run("UPDATE files SET body = repeat(unhex('00ff275d'), 240000) WHERE id = 10", "new")
        self.assertIn("body", self.highwater("verify", succeeds=False))

    def test_a_blob_is_never_compared_as_null(self):
        self.start_database("--max-allowed-packet=1M")
        table = "CREATE TABLE files(id int PRIMARY KEY, body {}); INSERT INTO files VALUES (1, {})"
        self.database.run(table.format("longblob", "repeat('a', 700000)"), "old")
        self.database.run(table.format("longtext", "NULL"), "new")
        self.assertIn("raise max_allowed_packet", self.highwater("verify", succeeds=False))

    def test_limits_and_modes_change_nothing(self):
        self.start_database()
        self.database.run(
            """CREATE TABLE orders(id int PRIMARY KEY AUTO_INCREMENT, `order` text, at timestamp(0) NULL);
            CREATE TABLE log(note text); INSERT INTO log VALUES ('a'), ('b');
            INSERT INTO orders(`order`) VALUES ('a'), ('b'), ('c')""",
            "old",
        )
        settings = ["sql_select_limit = 1", "max_join_size = 1", "sql_safe_updates = 1", "sql_auto_is_null = 1"]
        settings += ["sql_quote_show_create = 0", "completion_type = 'RELEASE'", "lc_messages = 'de_DE'"]
        if self.database.is_mariadb:
            settings += ["idle_transaction_timeout = 1", "max_statement_time = 2"]
        self.database.run(";".join(f"SET GLOBAL {setting}" for setting in settings))
        plain = "SET sql_big_selects = 1, sql_safe_updates = 0, sql_select_limit = 100;"

        self.highwater("replicate", "--detach")
        self.database.run(f"{plain} DELETE FROM log WHERE note = 'a'; UPDATE orders SET `order` = 'd'", "old")
        self.wait_for_equal(f"{plain} SELECT * FROM orders ORDER BY id; SELECT * FROM log")
        self.highwater("verify")
        self.assertNotIn("closed the connection", Path(self.server.log).read_text())
