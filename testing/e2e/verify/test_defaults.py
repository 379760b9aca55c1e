"""Checks that a constant default reaches a copy without a second read, and that catalogs are read in bulk."""

# suite: part=replicate-defaults full
# suite: part=replicate-defaults-8.4 only=mysql mysql=8.4 full repeat

import json
from collections import Counter

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.barrier import await_barrier
from testing.support.waiting import wait_until

ROWS = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3);"
COMMON = """ADD yes boolean NOT NULL DEFAULT true, ADD plain int, ADD price decimal(6, 2) DEFAULT -1.5,
    ADD word varchar(9) DEFAULT 'it''s', ADD day date DEFAULT '2024-02-29', ADD body text DEFAULT '',
    ADD ratio double precision DEFAULT 0.1"""
OWN = {
    "postgres": """ADD at timestamptz DEFAULT now(), ADD list int[] DEFAULT '{1,NULL}',
        ADD doc jsonb DEFAULT '{"a": 1}', ADD raw bytea DEFAULT '\\x00ff'""",
    "mysql": """ADD count int NOT NULL, ADD bits bit(3) DEFAULT b'10',
        ADD at datetime(3) DEFAULT '2024-01-02 03:04:05', ADD city varchar(9) DEFAULT 'Tromsø'""",
}


class Defaults(ReplicateTest):
    def start(self, engines: str, sql: str = ROWS, flags: str = "") -> None:
        self.source, self.target = (Schema.create(engine) for engine in engines.split())
        self.source.run(sql)
        self.flags = "--until-caught-up " + flags.format(schema=self.source.table("")[:-1])
        self.printed = self.catch_up()
        self.addCleanup(self.paste, "Remove", self.printed)

    def catch_up(self, sql: str = "") -> str:
        if sql:
            self.source.run(sql)
        return self.replicate(self.source, self.target, self.flags)

    def verify(self) -> None:
        self.paste("Verify", self.printed, "--recheck 0s")

    def copy(self, sql: str) -> str:
        path = f"SET search_path = {self.source.name}, public;" if self.target.engine == "postgres" else ""
        return self.target.run(path + sql)

    def trail(self, form: str = "%s") -> str:
        return self.shell(f"kcat -C -e -q -b {self.server.kafka} -t {self.source.name} -f '{form}\\n'")

    def operations(self) -> Counter[str]:
        return Counter(json.loads(line)["op"] for line in self.trail().splitlines())

    def target_defaults(self) -> str:
        schema = "DATABASE()" if self.target.engine == "mysql" else "table_schema"
        return self.target.run(f"""SELECT column_name FROM information_schema.columns WHERE table_name = 't'
            AND table_schema = {schema} AND column_default <> 'NULL'""")

    def check_no_second_read(self, engines: str) -> None:
        self.start(engines)
        source, target = engines.split()
        versions = "SELECT xmin, ctid FROM t WHERE id < 3" if target == "postgres" else "SELECT 1"
        before = self.copy(versions)
        # A row change follows the first statement. Only the catalog shows the second one in PostgreSQL.
        common = COMMON.replace("text DEFAULT ''", "text NOT NULL") if source == "mysql" else COMMON
        self.catch_up(f"""ALTER TABLE t {common}; ALTER TABLE t ALTER price SET DEFAULT 9;
            UPDATE t SET word = NULL WHERE id = 3; INSERT INTO t (id, body) VALUES (4, 'b')""")
        # In PostgreSQL, the copy of the schema converts text to an enum, which rewrites the table.
        labels = ", ADD state enum('new', 'old') NOT NULL" if source == target == "mysql" else ""
        self.catch_up(f"ALTER TABLE t {OWN[source]}{labels}")
        self.verify()
        operations = self.operations()
        self.assertEqual((operations["r"], operations["gap"]), (3, 2))
        self.assertEqual((self.copy(versions), self.target_defaults()), (before, ""))

    def test_postgres_to_postgres(self) -> None:
        self.check_no_second_read("postgres postgres")

    def test_postgres_to_mysql(self) -> None:
        self.check_no_second_read("postgres mysql")

    def test_mysql_to_postgres(self) -> None:
        self.check_no_second_read("mysql postgres")

    def test_mysql_to_mysql(self) -> None:
        self.check_no_second_read("mysql mysql")

    def test_hidden_defaults_stay_out_of_the_trail(self) -> None:
        for engine in ("postgres", "mysql"):
            rules = "--set column.exclude.list={schema}.t.ssn --set column.mask.with.3.chars={schema}.t.card"
            self.start(f"{engine} postgres", flags=rules)
            self.catch_up("ALTER TABLE t ADD ssn varchar(9) DEFAULT 'hush'")
            self.catch_up("ALTER TABLE t ADD card varchar(9) DEFAULT 'hush'")
            self.assertEqual(self.copy("SELECT DISTINCT card FROM t"), "***")
            self.assertNotIn("hush", self.trail("%h %s"))
            self.assertEqual(self.operations()["r"], 3)

    def test_a_column_that_the_target_has_already_is_filled(self) -> None:
        for engine in ("postgres", "mysql"):
            self.start(f"postgres {engine}")
            self.target.run("ALTER TABLE t ADD level int DEFAULT 1")
            self.catch_up("ALTER TABLE t ADD level int DEFAULT 7")
            self.verify()
            self.assertEqual((self.operations()["r"], self.target_defaults()), (3, "level"))

    def test_a_default_that_an_interrupted_task_left_in_mysql_is_removed(self) -> None:
        self.start("postgres mysql")
        self.target.run("ALTER TABLE t ADD level int DEFAULT 7 COMMENT 'highwater:default'")
        self.catch_up("ALTER TABLE t ADD level int DEFAULT 7")
        self.verify()
        self.assertEqual(self.target_defaults(), "")

    def test_a_default_that_does_not_fit_is_reported_if_the_table_has_rows(self) -> None:
        self.start("postgres mysql", ROWS + "CREATE TABLE e (id int PRIMARY KEY)")
        self.catch_up("ALTER TABLE e ADD until timestamp DEFAULT 'infinity'")
        self.source.run("ALTER TABLE t ADD until timestamp DEFAULT 'infinity'")
        printed = self.replicate(self.source, self.target, self.flags, exit_code=1)
        self.assertIn("does not fit column until", printed)

    def test_a_default_that_a_removed_transform_passed_over_is_reported(self) -> None:
        settings = {
            "transforms": "same",
            "transforms.same.type": "org.apache.kafka.connect.transforms.ReplaceField$Value",
            "transforms.same.exclude": "nothing",
        }
        for part in ("key", "value"):
            settings[f"{part}.converter"] = "org.apache.kafka.connect.json.JsonConverter"
            settings[f"{part}.converter.schemas.enable"] = "false"
        self.check_passed_over(settings)

    def test_a_default_that_earlier_settings_passed_over_is_reported(self) -> None:
        self.check_passed_over({"snapshot.delete.enabled": "false"})
        self.check_passed_over({"column.exclude.list": r".*\.t\.level"})

    def check_passed_over(self, earlier: dict[str, str]) -> None:
        self.start("postgres postgres", flags="--set slot.watch.interval.ms=3600000")
        source, sink = self.source.name, f"{self.source.name}-sink"
        plain = self.server.rest("GET", f"/connectors/{sink}/config")
        self.turn(sink, "pause", "PAUSED")
        self.turn(source, "pause", "PAUSED")
        # The rejected row stops the sink between the ddl record and the gap record.
        self.copy("ALTER TABLE t ADD CONSTRAINT stop CHECK (id < 5)")
        self.source.run("ALTER TABLE t ADD level int DEFAULT 7; INSERT INTO t VALUES (4, 4)")
        self.source.run("INSERT INTO t VALUES (5, 5)")
        self.turn(source, "resume", "RUNNING")
        await_barrier(self.server, source)
        # Otherwise the worker would read ahead to the gap record, and get a repair.
        self.server.rest("PUT", f"/connectors/{source}/stop")
        self.server.rest("PUT", f"/connectors/{sink}/config", plain | earlier)
        self.turn(sink, "resume", "FAILED")
        self.assertEqual(self.copy("SELECT count(*) FROM t"), "4", self.server.run(["connector", "show", sink]).stdout)
        self.copy("ALTER TABLE t DROP CONSTRAINT stop")
        self.server.rest("PUT", f"/connectors/{sink}/config", plain)
        self.await_incomplete(sink)
        self.turn(source, "resume", "RUNNING")
        self.shell(f"highwater snapshot {source} {self.source.table('t')} --wait")
        self.catch_up()
        self.verify()

    def turn(self, connector: str, action: str, state: str) -> None:
        def has_state() -> bool:
            tasks = self.server.rest("GET", f"/connectors/{connector}/status")["tasks"]
            return [task["state"] for task in tasks] == [state]

        self.server.rest("PUT", f"/connectors/{connector}/{action}")
        wait_until(f"{connector} is {state}", has_state)

    def await_incomplete(self, sink: str) -> None:
        def shown() -> str:
            return self.server.run(["connector", "show", sink]).stdout

        wait_until("the copy is reported", lambda: "highwater snapshot" in shown(), every=0.5, details=shown)

    def test_values_that_are_not_proved_are_read(self) -> None:
        for engine, sql in (
            ("postgres", "ALTER TABLE t ADD c float DEFAULT random()"),
            ("postgres", "ALTER TABLE t ADD c int DEFAULT 1; ALTER TABLE t ALTER c TYPE int USING c + id"),
            ("mysql", "ALTER TABLE t ADD c int DEFAULT (id + 1)"),
        ):
            self.start(f"{engine} postgres")
            self.catch_up(sql)
            self.verify()
            self.assertEqual(self.operations()["r"], 6)

    def test_every_other_reader_gets_the_snapshot(self) -> None:
        for engine in ("postgres", "mysql"):
            self.start(f"{engine} postgres")
            name = self.source.name
            self.shell(f"highwater stream create {name} --trail {name}")
            self.catch_up("ALTER TABLE t ADD a int DEFAULT 1")
            self.assertEqual(self.operations()["r"], 6)
            self.shell(f"highwater stream delete {name}")
            self.shell(f"kcat -e -q -b {self.server.kafka} -X auto.offset.reset=earliest -G client-{name} {name}")
            self.catch_up("ALTER TABLE t ADD b int DEFAULT 2")
            self.assertEqual((self.operations()["r"], self.operations()["gap"]), (9, 0))
            self.verify()

    def test_a_later_sink_that_cannot_apply_defaults_gets_the_rows(self) -> None:
        for begin in ("snapshot", "earliest"):
            self.start("postgres postgres")
            self.catch_up("ALTER TABLE t ADD level int DEFAULT 7")
            later, name = Schema.create("postgres"), f"{self.source.name}-later"
            config = {"connector.class": "SqlSink", "topics": self.source.name, "connection.url": later.url()}
            self.server.rest("PUT", f"/connectors/{name}/config", config | {"begin": begin})
            self.addCleanup(self.server.rest, "DELETE", f"/connectors/{name}")
            self.await_levels(later, "7")
            self.catch_up("ALTER TABLE t ADD more int DEFAULT 8")
            self.await_levels(later, "8", "more")
            self.assertEqual(self.operations()["gap"], 1)
            # Nobody has asked for these reads, so they are no consent to remove rows.
            self.assertNotIn("hw.read=requested", self.trail("%h"))

    def await_levels(self, copy: Schema, value: str, column: str = "level") -> None:
        def is_filled() -> bool:
            count = f"SELECT count(*) FROM t WHERE to_json(t) ->> '{column}' = '{value}'"
            return bool(copy.run("SELECT to_regclass('t')")) and copy.run(count) == "3"

        wait_until(f"every row has {column}", is_filled)

    def test_mysql_reads_its_dictionary_in_bulk(self) -> None:
        self.start("mysql postgres", ROWS + "".join(f"CREATE TABLE t{n} (id int PRIMARY KEY);" for n in range(60)))
        self.source.run("SET GLOBAL log_output = 'TABLE'; TRUNCATE mysql.general_log; SET GLOBAL general_log = 1")
        self.addCleanup(self.source.run, "SET GLOBAL general_log = 0")
        self.server.rest("POST", f"/connectors/{self.source.name}/restart?includeTasks=true")
        await_barrier(self.server, self.source.name)
        lookups = "SELECT count(*) FROM mysql.general_log WHERE argument LIKE 'SELECT COLUMN_NAME, COLUMN_TYPE%'"
        self.assertIn(int(self.source.run(lookups)), range(1, 30))
