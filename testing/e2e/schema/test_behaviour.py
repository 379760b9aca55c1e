"""Checks that columns still behave as in the source after a cut-over to another engine."""

# suite: part=cutover only=mysql_to_postgres full
# suite: part=replicate-translation only=citext,prepared_target full
# suite: part=replicate-translation-mysql only=citext mysql=8.4 full repeat
# suite: part=replicate-flavours only=second_pass mysql=8.4 full

import os
import re
from unittest import mock

from testing.e2e.verify.engines import PASSWORD, Schema, mysql_server
from testing.e2e.verify.test_cutover import CutoverTest

FULL = "--until-caught-up --schema full"


class Behaviour(CutoverTest):
    def test_keys_names_and_timestamps_from_mysql_to_postgres(self) -> None:
        source, target = Schema.create("mysql"), Schema.create("postgres")
        source.run("""CREATE TABLE Member (Code varchar(9) PRIMARY KEY, Mail varchar(80) UNIQUE, Pin varchar(9) UNIQUE,
                Token varchar(9) COLLATE utf8mb4_bin UNIQUE, Serial int AUTO_INCREMENT UNIQUE,
                Seen datetime(3) ON UPDATE CURRENT_TIMESTAMP(3), Saved timestamp NULL ON UPDATE CURRENT_TIMESTAMP);
            INSERT INTO Member VALUES ('a', 'Ann', '1', 't', 1, '2001-01-01', NULL)""")
        self.replicate(source, target, f"{FULL} --lower-case-names")
        source.run("""ALTER TABLE Member RENAME COLUMN Mail TO Address, MODIFY Pin int;
            UPDATE Member SET Code = 'A', Seen = Seen, Saved = Saved""")
        collation = source.run("SELECT @@collation_database")
        printed = self.accepting(source, target, [f"collation {collation}"], "--strict")
        self.assertRegex(printed, r"searches in the target are exact for: \S+code, \S+address\n")
        self.assertNotIn("ON UPDATE", printed)
        table = f"{source.name}.Member"
        insert = f"INSERT INTO {table} (Code, Address, Token) VALUES"
        self.assertEqual(target.run(f"{insert} ('b', 'Bob', 'T') RETURNING Serial"), "2")
        for row in ("('a', 'x', 'x')", "('x', 'ANN', 'x')"):
            self.assertRaisesRegex(RuntimeError, "duplicate", target.run, f"{insert} {row}")
        for change, expected in (("Pin = Pin", "f|f"), ("Seen = '2002-01-01'", "f|t"), ("Pin = 2", "t|t")):
            sql = f"UPDATE {table} SET {change} WHERE Code = 'A' RETURNING Seen > '2020-01-01', Saved IS NOT NULL"
            self.assertEqual(target.run(sql), expected, change)
        self.command("cutover", source, target, "--finish")

    def test_a_prepared_target_with_folded_names_gets_the_values(self) -> None:
        source, target = Schema.create("mysql"), Schema.create("postgres")
        tables = "CREATE TABLE member (id int PRIMARY KEY, FullName text); CREATE TABLE Visit (id int PRIMARY KEY);"
        source.run(f"{tables} INSERT INTO member VALUES (1, 'Ann'); INSERT INTO Visit VALUES (1)")
        use = f"SET search_path = {source.name};"
        target.run(f"CREATE SCHEMA {source.name}; {use} {tables}")
        printed = self.replicate(source, target, exit_code=3)
        for word in ("member.FullName", ".Visit", "--lower-case-names"):
            self.assertIn(word, printed)
        self.replicate(source, target, "--until-caught-up --lower-case-names")
        names = [f"definition of table {source.name}.{table}" for table in ("member", "Visit")]
        self.accepting(source, target, [*names, f"collation {source.run('SELECT @@collation_database')}"], "--strict")
        self.assertEqual(target.run(f"{use} SELECT FullName FROM member JOIN Visit USING (id)"), "Ann")
        self.command("cutover", source, target, "--finish")

    def test_citext_ignores_case_in_mysql(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("mysql")
        source.run("""CREATE EXTENSION citext; CREATE TABLE member (id int PRIMARY KEY, mail citext UNIQUE);
            INSERT INTO member VALUES (1, 'Ann'), (2, 'Änn'); CREATE VIEW mails AS TABLE member""")
        self.replicate(source, target, FULL)
        self.accepting(source, target, ["view public.mails"], "--strict")
        self.assertEqual(target.run("SELECT id FROM member WHERE mail = 'ANN'"), "1")
        self.assertRaisesRegex(RuntimeError, "Duplicate", target.run, "INSERT INTO member VALUES (3, 'ann')")

    def test_a_second_pass_between_mysql_and_mariadb_changes_nothing(self) -> None:
        with mock.patch.dict(os.environ, MYSQL_RELEASE=""):
            mariadb = mysql_server.__wrapped__()
        for name, source, target, collation in (
            ("forth", mysql_server(), mariadb, "utf8mb4_0900_ai_ci"),
            ("back", mariadb, mysql_server(), "utf8mb4_uca1400_ai_ci"),
        ):
            target.run(f"CREATE DATABASE {name}")
            source.run(f"""CREATE DATABASE {name} COLLATE {collation}; USE {name};
                CREATE TABLE item (id int PRIMARY KEY, mail varchar(80) UNIQUE, facts json COMMENT 'a /* b',
                    n int DEFAULT 1 CHECK (n > 0), hidden int INVISIBLE, size enum('s', 'l') DEFAULT 's',
                    seen timestamp DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP);
                INSERT INTO item (id, mail, facts) VALUES (1, 'Ann', '[1]')""")
            urls = " ".join(f"mysql://admin:{PASSWORD}@127.0.0.1:{it.port}/{name}" for it in (source, target))
            self.assertNotIn("warning  left out", self.shell(f"highwater replicate {urls} {FULL}"))
            alterations = "SHOW GLOBAL STATUS LIKE 'Com_alter_table'"
            before = int(target.run(alterations).split()[1])
            command = f"highwater cutover {urls} --strict"
            [flags] = re.findall(r"add (--accept .*)", self.shell(command, 3))
            self.assertIn(f"collation {collation} is replaced", self.shell(f"{command} {flags}"))
            # The only statement removes the comment by which the sink knew its table.
            self.assertEqual(int(target.run(alterations).split()[1]), before + 1)
            self.assertEqual(target.run("SELECT id FROM item WHERE mail = 'änn'", name), "1")
            for change in ("n = 0", "facts = '['"):
                self.assertRaisesRegex(RuntimeError, "(?i)constraint", target.run, f"UPDATE item SET {change}", name)
