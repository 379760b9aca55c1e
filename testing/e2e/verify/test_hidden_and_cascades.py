"""Checks that `replicate` repeats unlogged foreign key actions, and keeps hidden columns out of the target."""

# suite: part=replicate-command full
# suite: part=verify-mysql-8.4 only=only_the_source mysql=8.4 full repeat

import hashlib
import threading

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.replicate_test import ReplicateTest

# The names sort children first.
FAMILY = """CREATE TABLE z_parent (id int PRIMARY KEY, code int UNIQUE, note text);
    CREATE TABLE m_child (parent int, n int, tag binary(2) UNIQUE, PRIMARY KEY (parent, n),
        FOREIGN KEY (parent) REFERENCES z_parent (id) ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE a_grandchild (id int PRIMARY KEY, parent int, n int, tag binary(2), code int,
        FOREIGN KEY (parent, n) REFERENCES m_child (parent, n) ON DELETE CASCADE ON UPDATE CASCADE,
        FOREIGN KEY (tag) REFERENCES m_child (tag) ON DELETE SET NULL,
        FOREIGN KEY (code) REFERENCES z_parent (code) ON DELETE SET NULL ON UPDATE SET NULL);
    CREATE TABLE tree (id int PRIMARY KEY, up int, FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE);
    INSERT INTO z_parent (id, code) VALUES (1, 10), (2, 20), (3, 30), (4, 40), (5, 50);
    INSERT INTO m_child VALUES (1, 1, x'ff00'), (1, 2, NULL), (2, 1, NULL), (3, 1, NULL), (4, 1, NULL);
    INSERT INTO a_grandchild VALUES (1, 1, 1, NULL, NULL), (2, 2, 1, x'ff00', 10), (3, 3, 1, NULL, 30),
        (4, 4, 1, NULL, 50);
    INSERT INTO tree VALUES (1, NULL), (2, 1), (3, 2), (4, 4), (5, 4), (6, NULL);"""

USERS = "CREATE TABLE u (id int PRIMARY KEY, ssn varchar(20)); INSERT INTO u VALUES (1, 'hush');"

# The command's own snapshot keeps an extra row that the audit has found first.
UNAUDITED = "--sink-set audit.enabled=false"


class Pipeline(ReplicateTest):
    def start(self, engines: str, sql: str, flags: str = "") -> None:
        """Starts a pipeline between two new databases. `{schema}` in `flags` is the source's schema."""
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

    def copy(self, sql: str) -> list[str]:
        path = f"SET search_path = {self.source.name}, public;" if self.target.engine == "postgres" else ""
        return self.target.run(path + sql).split()

    def trail(self) -> str:
        return self.shell(f"highwater topic read {self.source.name}")


class Cascades(Pipeline):
    def test_deletes_and_updates_reach_all_descendants(self) -> None:
        for engines in ("mysql postgres", "mysql mysql"):
            self.start(engines, FAMILY)
            printed = self.catch_up("""DELETE FROM z_parent WHERE id = 1; UPDATE z_parent SET id = 7 WHERE id = 2;
                UPDATE z_parent SET code = 31 WHERE id = 3; UPDATE z_parent SET note = 'kept';
                BEGIN; INSERT INTO m_child VALUES (5, 1, NULL); DELETE FROM z_parent WHERE id = 5;
                INSERT INTO z_parent (id) VALUES (5); INSERT INTO m_child VALUES (5, 2, NULL); COMMIT;
                DELETE FROM tree WHERE id IN (1, 4);
                SET foreign_key_checks = 0; DELETE FROM z_parent WHERE id = 4""")
            self.assertNotIn("could not be applied", printed)
            self.assertEqual(self.copy("SELECT parent FROM m_child ORDER BY 1"), ["3", "4", "5", "7"])
            self.verify()

    def test_only_tables_that_no_action_reaches_are_written_ahead(self) -> None:
        self.start("mysql postgres", FAMILY + USERS)
        rounds = [
            f"""INSERT INTO z_parent (id) VALUES (9); INSERT INTO m_child VALUES (9, {n}, NULL);
            INSERT INTO a_grandchild (id, parent, n) VALUES (100 + {n}, 9, {n}); UPDATE u SET ssn = {n};
            INSERT INTO u VALUES (100 + {n}, '');"""
            for n in range(1, 13)
        ]
        self.catch_up("BEGIN;" + "DELETE FROM z_parent WHERE id = 9;".join(rounds) + "COMMIT")
        self.assertEqual(self.copy("SELECT id FROM a_grandchild WHERE id > 100"), ["112"])
        self.verify()

    def test_keys_are_followed_through_migrations_and_snapshots_do_not_cascade(self) -> None:
        tables = """CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (id int PRIMARY KEY, p int);
            INSERT INTO p VALUES (1), (2), (3), (4); INSERT INTO c SELECT id, id FROM p"""
        self.start("mysql postgres", tables)
        self.catch_up("""DELETE FROM p WHERE id = 4; INSERT INTO p VALUES (4);
            ALTER TABLE c ADD CONSTRAINT k FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE;
            DELETE FROM p WHERE id = 1; RENAME TABLE c TO d; ALTER TABLE d RENAME COLUMN p TO q;
            DELETE FROM p WHERE id = 2; SET sql_log_bin = 0, foreign_key_checks = 0; DELETE FROM p WHERE id = 3""")
        self.shell(f"highwater snapshot {self.source.name} {self.source.table('p')} --wait")
        self.catch_up("ALTER TABLE d DROP FOREIGN KEY k; DELETE FROM p WHERE id = 4")
        self.assertEqual(self.copy("SELECT id FROM d ORDER BY 1"), ["3", "4"])
        self.verify()

    def test_an_action_leaves_automatic_timestamps_unchanged(self) -> None:
        tables = """CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1), (2);
            CREATE TABLE c (id int PRIMARY KEY, p int, changed datetime ON UPDATE CURRENT_TIMESTAMP,
                FOREIGN KEY (p) REFERENCES p (id) ON DELETE SET NULL ON UPDATE CASCADE);
            INSERT INTO c SELECT id, id, '2001-02-03' FROM p"""
        self.start("mysql mysql", tables, "--schema full")
        self.assertIn("UPDATE", self.copy("SHOW CREATE TABLE c"))
        self.catch_up("DELETE FROM p WHERE id = 1; UPDATE p SET id = 3")
        self.assertEqual(self.copy("SELECT DISTINCT year(changed) FROM c"), ["2001"])
        self.verify()

    def test_soft_deletes_mark_the_descendants(self) -> None:
        self.start("mysql postgres", FAMILY, "--sink-set write.mode=soft_delete")
        self.catch_up("DELETE FROM tree WHERE id = 1")
        self.assertEqual(self.copy("SELECT id FROM tree WHERE __deleted ORDER BY 1"), ["1", "2", "3"])

    def test_a_child_is_reported_if_an_action_cannot_be_repeated(self) -> None:
        tables = """CREATE TABLE p (id varchar(9) PRIMARY KEY); INSERT INTO p VALUES ('a'), ('b');
            CREATE TABLE c (id int PRIMARY KEY, p varchar(9), FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE);
            INSERT INTO c VALUES (1, 'a'), (2, 'B')"""
        self.start("mysql postgres", tables, "--set column.exclude.list={schema}.c.p " + UNAUDITED)
        self.assertRegex(self.catch_up("DELETE FROM p WHERE id = 'a'"), r"could not be applied.*snapshot \S+ \S+\.c\n")
        self.start("mysql postgres", tables, UNAUDITED)
        self.assertNotIn("could not be applied", self.catch_up("DELETE FROM p WHERE id = 'a'"))
        self.assertIn("could not be applied", self.catch_up("DELETE FROM p WHERE id = 'b'"))
        self.shell(f"highwater snapshot {self.source.name} {self.source.table('c')} --wait")
        self.catch_up()
        self.verify()

    def test_text_that_only_the_source_finds_equal_is_reported(self) -> None:
        tables = """CREATE TABLE p (id varchar(9) PRIMARY KEY) COLLATE {0};
            CREATE TABLE c (id int PRIMARY KEY, p varchar(9) {1}) COLLATE {0};"""
        key = ", FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE ON UPDATE CASCADE"
        rows = """INSERT INTO p VALUES ('a'), ('b'), ('über'), ('東京'), ('京都'), ('strasse');
            INSERT INTO c VALUES (1, 'a'), (2, 'b')"""
        for engine, prepared in (("postgres", ""), ("mysql", tables.format("utf8mb4_general_ci", ""))):
            self.source, self.target = Schema.create("mysql"), Schema.create(engine)
            self.source.run(tables.format("utf8mb4_unicode_ci", key) + rows)
            self.target.run(prepared)
            self.flags = f"--until-caught-up {UNAUDITED}"
            self.printed = self.catch_up()
            self.addCleanup(self.paste, "Remove", self.printed)
            printed = self.catch_up("""DELETE FROM p WHERE id = 'a';
                INSERT INTO c VALUES (3, '東京'), (4, '京都');
                DELETE FROM p WHERE id IN ('b', '東京'); UPDATE p SET id = 'ober' WHERE id = 'über';
                INSERT INTO c VALUES (5, 'straße'); DELETE FROM p WHERE id = 'ober'""")
            self.assertNotIn("could not be applied", printed)
            self.verify()
            self.assertIn("could not be applied", self.catch_up("DELETE FROM p WHERE id = 'strasse'"))

    def test_an_action_that_meets_a_stale_row_does_not_stop_the_sink(self) -> None:
        self.start("mysql postgres", FAMILY, UNAUDITED)
        self.copy("INSERT INTO m_child (parent, n) VALUES (7, 1)")
        self.assertIn("could not be applied", self.catch_up("UPDATE z_parent SET id = 7 WHERE id = 2"))

    def test_deletes_during_the_first_copy_leave_no_orphans(self) -> None:
        self.source, self.target = Schema.create("mysql"), Schema.create("postgres")
        numbers = range(100, 700)
        self.source.run(f"""{FAMILY} INSERT INTO z_parent (id) VALUES {", ".join(f"({n})" for n in numbers)};
            INSERT INTO m_child (parent, n) SELECT id, 1 FROM z_parent WHERE id >= 100;
            INSERT INTO a_grandchild (id, parent, n) SELECT id, id, 1 FROM z_parent WHERE id >= 100;
            INSERT INTO tree SELECT id, NULL FROM z_parent WHERE id >= 100;
            UPDATE tree SET up = 799 - id WHERE id BETWEEN 100 AND 399""")
        is_copied = threading.Event()

        def delete() -> None:
            for number in reversed(numbers):
                if is_copied.is_set():
                    return
                key = 100 + number * 7 % 600
                self.source.run(f"DELETE FROM z_parent WHERE id = {key}; DELETE FROM tree WHERE id = {number}")

        writer = threading.Thread(target=delete)
        writer.start()
        self.flags = "--until-caught-up --set incremental.snapshot.chunk.size=20"
        try:
            self.printed = self.catch_up()
        finally:
            is_copied.set()
            writer.join()
        self.addCleanup(self.paste, "Remove", self.printed)
        self.catch_up()
        self.verify()


class HiddenColumns(Pipeline):
    def swap(self, name: str) -> str:
        self.catch_up(f"CREATE TABLE {name} (id int PRIMARY KEY, ssn varchar(20)); INSERT INTO {name} SELECT * FROM u")
        return self.catch_up(f"DROP TABLE u; ALTER TABLE {name} RENAME TO u")

    def test_a_copy_that_is_filled_under_another_name_leaves_no_hidden_value(self) -> None:
        for engines in ("postgres mysql", "mysql postgres"):
            self.start(engines, USERS, "--set column.exclude.list={schema}.u.ssn")
            self.swap("u_new")
            self.assertNotIn("hush", self.trail())
            self.catch_up("CREATE TABLE other (id int PRIMARY KEY, ssn text); INSERT INTO other VALUES (1, 'hush')")
            self.assertIn("hush", self.copy("SELECT ssn FROM other"))
            self.assertRegex(self.catch_up("DROP TABLE u; ALTER TABLE other RENAME TO u"), r"delivered as \S+other.ssn")
            self.assertEqual(self.copy("SELECT count(*) - count(ssn) FROM u"), ["1"])

    def test_a_masked_column_of_a_copy_is_read_again(self) -> None:
        self.start("postgres postgres", USERS, "--set column.mask.with.3.chars={schema}.u.ssn")
        self.swap("other")
        self.assertEqual(self.copy("SELECT ssn FROM u"), ["***"])

    def test_an_online_rebuild_leaves_no_old_table(self) -> None:
        self.start("mysql mysql", USERS, "--set column.exclude.list={schema}.u.ssn")
        self.catch_up("""CREATE TABLE _u_gho (id int PRIMARY KEY, n int, tax varchar(20));
            INSERT INTO _u_gho SELECT id, 1, ssn FROM u; RENAME TABLE u TO _u_del, _u_gho TO u; DROP TABLE _u_del""")
        self.assertEqual([name for name in self.copy("SHOW TABLES") if "highwater" not in name], ["u"])
        self.assertEqual(self.copy("SELECT id FROM u"), ["1"])
        self.assertNotIn("hush", self.trail())


class Copies(Pipeline):
    def test_a_copy_that_is_recreated_by_hand_is_refilled(self) -> None:
        for engines, sql in (
            ("postgres postgres", "DROP TABLE u; CREATE TABLE u (id int UNIQUE, ssn text)"),
            ("postgres mysql", "CREATE TABLE v LIKE u; DROP TABLE u; RENAME TABLE v TO u"),
        ):
            self.start(engines, USERS, UNAUDITED)
            self.target.run(sql)
            self.assertIn("was dropped in the target", self.catch_up())
            self.verify()
            self.assertNotIn("dropped", self.catch_up())

    def test_a_copy_that_was_set_aside_is_missed(self) -> None:
        self.start("postgres postgres", USERS)
        [stored] = self.copy("SELECT source_name::json->>'id' FROM highwater_tables WHERE target_table LIKE '.%'")
        aside = f"u__old_{hashlib.sha256(stored.encode()).hexdigest()[:8]}"
        self.server.stop()
        self.target.run(f"""ALTER TABLE u RENAME TO {aside};
            UPDATE highwater_tables SET target_table = 'public.{aside}' WHERE source_table <> '';
            UPDATE highwater_tables SET source_name = jsonb_set(source_name::jsonb, '{{table,table}}', '"{aside}"')
                WHERE target_table LIKE '.%'""")
        self.server.start()
        self.assertIn("reading 1 of the source's tables again", self.catch_up())
        self.verify()

    def test_a_second_read_is_no_warning(self) -> None:
        self.start("postgres postgres", USERS, "--set consumers.apply.defaults=false")
        self.assertNotIn("is read in a snapshot", self.catch_up("ALTER TABLE u ADD n int NOT NULL DEFAULT 7"))
        self.verify()
