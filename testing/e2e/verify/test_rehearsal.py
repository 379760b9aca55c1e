"""Runs `highwater cutover --check`, and the cut-over that follows it."""

# suite: part=cutover/rehearsal full
# suite: part=cutover/rehearsal-long only=.Long. full

import json
import re

from testing.e2e.schema.dumps import dump
from testing.e2e.verify.engines import PASSWORD, Schema
from testing.e2e.verify.test_cutover import CutoverTest

FAMILY = """
    CREATE TABLE parent (id int PRIMARY KEY, note text); CREATE TABLE child (id int PRIMARY KEY, parent int, n int);
    INSERT INTO parent VALUES (1, ''), (2, ''), (3, ''); INSERT INTO child VALUES (1, 1, 0), (2, 2, 0);"""
LINK = "ALTER TABLE child ADD CONSTRAINT link FOREIGN KEY (parent) REFERENCES parent (id)"
WRITTEN = "SELECT count(*) FROM highwater_tables WHERE target_table LIKE '=written.%'"

# What others do to a table with the rows 1 to 3.
WRITES = {
    "inserted": "INSERT INTO {} VALUES (9, 0)",
    "moved": "UPDATE {} SET id = 9 WHERE id = 1",
    "replaced": "DELETE FROM {0} WHERE id = 1; INSERT INTO {0} VALUES (9, 0)",
    "truncated": "TRUNCATE {0}; INSERT INTO {0} VALUES (1, 0)",
    "updated": "UPDATE {} SET n = 9 WHERE id = 2",
    "zeroed": "ALTER TABLE {0} DROP n; ALTER TABLE {0} ADD n int",
}


def bypassing_delete(target: Schema) -> str:
    """Returns SQL that deletes a row of the table `bypassed` without its trigger."""
    delete = "DELETE FROM bypassed WHERE id = 1"
    if target.engine == "postgres":
        return f"ALTER TABLE bypassed DISABLE TRIGGER ALL; {delete}; ALTER TABLE bypassed ENABLE TRIGGER ALL"
    name = target.run("""SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = DATABASE()
        AND event_object_table = 'bypassed' AND event_manipulation = 'DELETE'""")
    return f"DROP TRIGGER {name}; {delete}"


class RehearsalTest(CutoverTest):
    def rehearsed(self, sql: str, engine: str = "postgres") -> tuple[Schema, Schema]:
        source, target = Schema.create(engine), Schema.create(engine)
        source.run(sql)
        self.replicate(source, target, "--schema full --until-caught-up")
        self.assertIn("would pause the writes for about", self.command("cutover", source, target, "--check"))
        return source, target

    def change(self, source: Schema, target: Schema, sql: str) -> None:
        source.run(sql)
        self.replicate(source, target)

    def differing(self, source: Schema, target: Schema, flags: str = "") -> list[str]:
        """Returns the tables for which a cut-over fails."""
        printed = self.command("cutover", source, target, flags, 1)
        return re.findall(r"^\w+\.(\w+) +\d+ +differ", printed, re.MULTILINE | re.IGNORECASE)


class Rehearsal(RehearsalTest):
    def test_only_the_rows_that_either_database_has_changed_are_compared(self) -> None:
        source, target = self.rehearsed(FAMILY + LINK)
        self.assertEqual(self.sink_state(source), "RUNNING")
        self.change(source, target, "UPDATE parent SET id = 4, note = repeat('wide', 9000) WHERE id = 3")
        self.assertEqual(target.run(WRITTEN), "0")
        target.run("SET session_replication_role = replica; DELETE FROM child WHERE id = 2")
        self.assertEqual(self.differing(source, target), ["child"])
        target.run("INSERT INTO child VALUES (2, 2, 0)")
        self.assertIn("0 tables analyzed", self.command("cutover", source, target))
        self.assertEqual(target.run(WRITTEN), "0")
        self.assertEqual(dump(target), dump(source))


class Long(RehearsalTest):
    def unrecorded(self, source: Schema, target: Schema, sql: str) -> None:
        """Changes the target as the sink does, which the rehearsal's triggers ignore."""
        variable = "highwater.sink" if target.engine == "postgres" else "@highwater_sink"
        target.run(f"SET {variable} = '{source.name}-sink'; {sql}")

    def test_every_kind_of_write_to_the_target_is_found(self) -> None:
        create = "CREATE TABLE {0} (id int PRIMARY KEY, n int); INSERT INTO {0} VALUES (1, 0), (2, 0), (3, 0);"
        for engines in (["postgres"] * 2, ["mysql"] * 2, ["postgres", "mysql"], ["mysql", "postgres"]):
            source, target = map(Schema.create, engines)
            source.run("".join(map(create.format, ["bypassed", *WRITES, "undone", "unread"])))
            self.replicate(source, target, "--until-caught-up --sink-set 'table.name.format=${source.table}'")
            self.assertNotIn("all rows", self.command("cutover", source, target, "--check"))

            self.shell(f"highwater connector stop {source.name}-sink")
            target.run(";".join(sql.format(name) for name, sql in WRITES.items()))
            target.run(bypassing_delete(target))
            self.shell(f"highwater connector resume {source.name}-sink")
            target.run("INSERT INTO undone VALUES (9, 0); DELETE FROM undone WHERE id = 9")
            # Only a comparison of all rows would find these.
            self.unrecorded(source, target, "UPDATE undone SET n = 9; UPDATE unread SET n = 9")
            self.assertEqual(self.differing(source, target), ["bypassed", *WRITES], engines)

    def test_a_cascade_in_a_mysql_target_is_found(self) -> None:
        source, target = self.rehearsed(f"{FAMILY} {LINK} ON DELETE CASCADE", "mysql")
        target.run("DELETE FROM parent WHERE id = 1; INSERT INTO parent VALUES (1, '')")
        self.assertEqual(self.differing(source, target), ["child"])

    def test_a_mysql_table_that_gets_no_trigger_is_compared_whole(self) -> None:
        source, target = self.pair("mysql", "mysql")
        self.replicate(source, target)
        user = f"{target.name}_user"
        target.run(f"CREATE USER {user} IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON {target.name}.* TO {user}")
        command = f"highwater cutover {source.url()} {target.url(f'{user}:{PASSWORD}')} --accept privileges"
        self.assertIn("will compare all rows of", self.shell(f"{command} --check"))
        target.run("DELETE FROM orders WHERE id = 1")
        self.assertIn("1 of 2 tables differ", self.shell(command, 1))

    def test_the_triggers_go_with_the_pipeline(self) -> None:
        for engine, triggers in (
            ("postgres", "SELECT count(*) FROM pg_proc WHERE proname LIKE 'highwater%'"),
            ("mysql", "SELECT count(*) FROM information_schema.triggers WHERE trigger_schema = DATABASE()"),
        ):
            source, target = self.rehearsed(FAMILY, engine)
            self.assertNotEqual(target.run(triggers), "0")
            self.assertEqual(self.notes(source, target), [])
            self.shell(f"highwater pipeline delete {source.name} --yes")
            self.assertEqual(target.run(triggers), "0")

    def test_whole_tables_are_compared_after_other_changes_and_on_request(self) -> None:
        names = ["altered", "keyless", "reread", "untouched"]
        create = "CREATE TABLE {0} (id int PRIMARY KEY, n int); INSERT INTO {0} VALUES (1, 0);"
        keyless = "ALTER TABLE keyless DROP CONSTRAINT keyless_pkey, REPLICA IDENTITY FULL"
        source, target = self.rehearsed("".join(map(create.format, names)) + keyless)
        self.shell(f"highwater snapshot {source.name} public.reread --wait")
        self.change(source, target, "ALTER TABLE altered ADD more int")
        self.unrecorded(source, target, "".join(f"INSERT INTO {name} VALUES (9, 9);" for name in names))
        self.assertEqual(self.differing(source, target), names[:3])
        for flags in ("--verify-all", ""):
            self.assertEqual(self.differing(source, target, flags), names)

    def test_a_row_is_found_by_a_key_of_any_type(self) -> None:
        shared = {"decimal(9,2)": "1.50", "char(5)": "'a''é'", "date": "'2020-01-02'"}
        time = "'2020-01-02 03:04:05.5'"
        for engine, own in {
            "postgres": {"timestamptz": time, "bytea": "'a'", "uuid": "gen_random_uuid()", "boolean": "true"},
            "mysql": {"timestamp(3)": time, "datetime(3)": time, "binary(4)": "'a'", "enum('2', '1')": "'1'"},
        }.items():
            tables = {f"t{number}": key for number, key in enumerate((shared | own).items())}
            create = "CREATE TABLE {0} (z {1}, a int, n int, PRIMARY KEY (z, a)); INSERT INTO {0} VALUES ({2}, 1, 0);"
            source, target = self.rehearsed("".join(create.format(it, *key) for it, key in tables.items()), engine)
            update = "".join(f"UPDATE {name} SET n = n + 1;" for name in tables)
            self.change(source, target, update)
            self.unrecorded(source, target, update)
            self.assertEqual(self.differing(source, target), list(tables))

    def test_the_change_of_a_partition_is_compared_in_its_parent(self) -> None:
        source, target = self.rehearsed("""CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
            CREATE TABLE rest PARTITION OF t DEFAULT""")
        self.change(source, target, "INSERT INTO t VALUES (1, 0)")
        self.unrecorded(source, target, "UPDATE t SET n = 9")
        self.assertEqual(self.differing(source, target), ["t"])

    def test_a_write_to_the_copy_of_a_partition_is_found(self) -> None:
        for sql in ("DELETE FROM rest", "TRUNCATE rest"):
            source, target = self.rehearsed("""CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
                CREATE TABLE rest PARTITION OF t DEFAULT; INSERT INTO t VALUES (1, 0)""")
            target.run(sql)
            self.assertEqual(self.differing(source, target), ["t"])

    def test_an_unlogged_cascade_is_compared(self) -> None:
        source, target = self.rehearsed(f"{FAMILY} {LINK} ON DELETE CASCADE", "mysql")
        self.change(source, target, "DELETE FROM parent WHERE id = 1")
        self.unrecorded(source, target, "INSERT INTO child VALUES (1, NULL, 0); UPDATE parent SET note = 'unchecked'")
        self.assertEqual(self.differing(source, target), ["child"])

    def test_changes_that_an_offset_move_has_skipped_are_found(self) -> None:
        source, target = self.rehearsed(FAMILY)
        self.shell(f"highwater connector stop {source.name}")
        source.run("UPDATE child SET n = 9")
        now = source.run("SELECT pg_current_wal_lsn()")
        self.shell(f"highwater offsets set {source.name} --to {now} --allow-skip {now} --reason test")
        self.shell(f"highwater connector resume {source.name}")
        self.assertEqual(self.differing(source, target), ["child"])

    def test_a_reference_that_breaks_later_is_found(self) -> None:
        for engine, bypass in (("postgres", "session_replication_role = replica"), ("mysql", "foreign_key_checks = 0")):
            source, target = self.rehearsed(FAMILY + LINK, engine)
            for sql in ("INSERT INTO child VALUES (3, 9, 0)", "DELETE FROM child WHERE id = 3; DELETE FROM parent"):
                source.run(f"SET {bypass}; {sql}")
                self.assertIn("violate the foreign key link", self.command("cutover", source, target, "", 3))

    def test_all_obstacles_are_listed_and_void_the_last_rehearsal(self) -> None:
        source, target = self.rehearsed(FAMILY + LINK)
        report = json.loads(self.command("cutover", source, target, "--check --output json 2>/dev/null"))
        self.assertGreater(report["estimated_pause_seconds"], 0)
        target.run("SET session_replication_role = replica; DELETE FROM parent WHERE id = 1")
        printed = self.command("cutover", source, target, "--check", 3)
        self.assertRegex(printed, r"1\. rows of the target violate .*\n  2\. 1 of 2 tables differ")
        self.command("cutover", source, target, "", 3)
