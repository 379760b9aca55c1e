"""Checks the indexes, keys and defaults that `highwater replicate --schema full` translates between engines."""

# suite: part=replicate-translation full
# suite: part=replicate-translation-mysql full repeat mysql=8.4

import re

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.replicate_test import ReplicateTest

FULL = "--until-caught-up --schema full"

POSTGRES = """
CREATE DOMAIN age AS int CHECK (VALUE >= 0); CREATE SEQUENCE person_id;
CREATE TABLE person (id bigint PRIMARY KEY DEFAULT nextval('person_id'), slug text UNIQUE, age age, facts jsonb,
    a varchar(255), b varchar(255), c varchar(255), d varchar(255), UNIQUE (a, b, c, d), mail text UNIQUE,
    seen timestamptz NOT NULL DEFAULT now(), utc timestamp DEFAULT (now() AT TIME ZONE 'utc'),
    tags text[] NOT NULL DEFAULT ARRAY[]::text[], until date DEFAULT 'infinity');
CREATE INDEX person_facts ON person (facts); CREATE INDEX person_letters ON person (d, c, b, a);
CREATE TABLE pet (id smallint PRIMARY KEY, owner int REFERENCES person);
CREATE TABLE toy (id int PRIMARY KEY, pet int NOT NULL REFERENCES pet ON DELETE SET NULL,
    giver text REFERENCES person (slug));
CREATE TABLE visit (year int, id serial, page int, PRIMARY KEY (year, id)) PARTITION BY LIST (year);
CREATE TABLE visit_1 PARTITION OF visit FOR VALUES IN (1); CREATE INDEX visit_1_page ON visit_1 (page);
INSERT INTO person (slug, a, b, c, d, until) VALUES ('x', 'a', 'b', 'c', 'd', NULL);
INSERT INTO pet VALUES (1, 1); INSERT INTO toy VALUES (1, 1); INSERT INTO visit (year) VALUES (1);"""

MYSQL = """
SET sql_mode = '';
CREATE TABLE item (id int AUTO_INCREMENT PRIMARY KEY, note int, body text, path text,
    posted datetime NOT NULL DEFAULT '0000-00-00 00:00:00', seen datetime DEFAULT (UTC_TIMESTAMP()),
    KEY note (note), KEY pkey (note, id), KEY body (body(20)), UNIQUE KEY path (path(3)));
CREATE TABLE item_note (id int PRIMARY KEY);
CREATE TABLE size (name enum('s', 'l') PRIMARY KEY);
CREATE TABLE shirt (id int PRIMARY KEY, size enum('s', 'l'), FOREIGN KEY (size) REFERENCES size (name));
INSERT INTO item (path) VALUES ('abc1'); INSERT INTO size VALUES ('s'); INSERT INTO shirt VALUES (1, 's');"""


class Translation(ReplicateTest):
    def copy(self, source: Schema, target: Schema, flags: str = "") -> str:
        printed = self.replicate(source, target, f"{FULL} {flags}")
        self.assertNotIn("warning  left out", printed)
        return printed

    def cut_over(self, source: Schema, target: Schema) -> str:
        command = f"highwater cutover {source.url()} {target.url()}"
        [flags] = re.findall(r"add (--accept .*)", self.shell(command, 3))
        printed = self.shell(f"{command} {flags}")
        self.shell(f"highwater cutover {source.url()} {target.url()} --finish")
        self.assertNotIn("warning  left out", printed)
        return printed

    def assert_rejected(self, database: Schema, sql: str, cause: str) -> None:
        with self.assertRaisesRegex(RuntimeError, cause):
            database.run(sql)

    def test_connected_columns_get_one_type_until_a_value_does_not_fit(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("mysql")
        source.run("""CREATE SEQUENCE ids;
            CREATE TABLE a (id numeric PRIMARY KEY DEFAULT nextval('ids'), n smallint, code text, UNIQUE (n, code));
            CREATE TABLE b (id int PRIMARY KEY REFERENCES a, n int, code text,
                FOREIGN KEY (n, code) REFERENCES a (n, code));
            ALTER TABLE a ADD FOREIGN KEY (n) REFERENCES b;
            INSERT INTO a (code) VALUES ('x'); INSERT INTO b VALUES (1)""")
        keys = "SELECT COUNT(*) FROM information_schema.referential_constraints WHERE constraint_schema = DATABASE()"
        self.assertIn("MODIFY `id` bigint", self.replicate(source, target, "--schema full --dry-run"))
        self.copy(source, target)
        self.assertEqual(target.run(keys), "3")
        self.assertRegex(target.run("SHOW CREATE TABLE a"), r"`id` bigint\S* NOT NULL AUTO_INCREMENT")

        # MySQL would round this key to that of the first row.
        source.run("INSERT INTO a VALUES (1.25); CREATE TABLE c (id smallint PRIMARY KEY REFERENCES b)")
        source.run("INSERT INTO c VALUES (1)")
        self.assertIn("sequence public.a.id", self.copy(source, target))
        self.assertEqual(target.run(f"{keys}; SELECT COUNT(*) FROM a WHERE id = 1.25").split(), ["4", "1"])

        source.run("UPDATE b SET code = repeat('x', 900)")
        self.assertIn("foreign key b_n_code_fkey", self.copy(source, target))
        self.assertEqual(target.run(f"{keys}; SELECT LENGTH(code) FROM b").split(), ["3", "900"])

    def test_from_postgres_to_mysql(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("mysql")
        source.run(POSTGRES)
        printed = self.copy(source, target)
        for omitted in ("domain public.age: .*CHECK", "index visit_1_page of", "default public.person.until"):
            self.assertRegex(printed, omitted)
        self.assert_rejected(target, "INSERT INTO toy VALUES (2, 1, 'nobody')", "foreign key")
        self.assertNotIn("  sequence ", printed)
        source.run("ALTER TABLE pet ADD name text; INSERT INTO pet VALUES (2, 1, 'b')")
        self.assertEqual(self.cut_over(source, target).count("domain public.age:"), 1)

        self.assert_rejected(target, "INSERT INTO pet (id, owner) VALUES (3, 9)", "foreign key")
        self.assert_rejected(target, "DELETE FROM pet WHERE id = 1", "foreign key")
        self.assert_rejected(target, "INSERT INTO person (a, b, c, d) VALUES ('a', 'b', 'c', 'd')", "Duplicate")
        self.assertEqual(target.run("INSERT INTO visit (year) VALUES (2); SELECT MAX(id) FROM visit"), "2")
        row = target.run("""SET time_zone = '+09:00'; INSERT INTO person (slug) VALUES ('y');
            SELECT TIMESTAMPDIFF(HOUR, seen, UTC_TIMESTAMP()), TIMESTAMPDIFF(HOUR, utc, UTC_TIMESTAMP()), tags
            FROM person WHERE slug = 'y'""")
        self.assertEqual(row.split(), ["0", "0", "{}"])
        self.assertIn("`person_mail_key_lookup` (`mail`(191))", target.run("SHOW CREATE TABLE person"))

    def test_from_mysql_to_postgres(self) -> None:
        source, target = Schema.create("mysql"), Schema.create("postgres")
        source.run(MYSQL)
        printed = self.copy(source, target, "--sink-set convert.zero.dates=null")
        self.assertRegex(printed, r"NOT NULL of column \S+item.posted")
        [search_path] = re.findall(r"ALTER DATABASE .* SET search_path .*", printed)
        target.run(search_path)
        self.shell(f"highwater connector restart {source.name}-sink")
        source.run("INSERT INTO item (path, posted) VALUES ('def', '2020-01-02')")
        self.assertNotIn("SET search_path", self.cut_over(source, target))

        self.assertEqual(target.run("SELECT count(*) FROM pg_indexes WHERE tablename = 'item'"), "6")
        self.assert_rejected(target, "INSERT INTO shirt VALUES (2, 'l')", "foreign key")
        self.assert_rejected(target, "INSERT INTO item (path) VALUES ('abc2')", "duplicate")
        long_text = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 500) n)"
        target.run(f"SET timezone = 'Asia/Tokyo'; INSERT INTO item (body, path) VALUES ({long_text}, {long_text})")
        age = "abs(extract(epoch FROM seen - (now() AT TIME ZONE 'UTC')))"
        self.assertEqual(target.run(f"SELECT {age} < 3600 FROM item WHERE body IS NOT NULL"), "t")
