"""Schemas and migrations as applications have them. After each step, PyIceberg and `verify` must find equal tables."""

# suite: part=iceberg/changes-long full

from testing.e2e.iceberg.lake_test import LakeTest


class Application(LakeTest):
    def migrate(self, *steps):
        for step in steps:
            with self.subTest(step):
                self.sql(step)
                self.assert_mirrored()
                self.verify()


class Postgres(Application):
    def test_partitions_domains_and_enums(self):
        self.migrate(
            """CREATE TYPE state AS ENUM ('new', 'paid'); CREATE DOMAIN email AS text;
            CREATE TABLE users (id serial PRIMARY KEY, mail email, tags text[], prefs jsonb, seen timestamp);
            CREATE TABLE orders (id int, day date, state state, total numeric(8, 2), PRIMARY KEY (id, day))
                PARTITION BY RANGE (day);
            CREATE TABLE old PARTITION OF orders FOR VALUES FROM (MINVALUE) TO ('2025-01-01');
            CREATE TABLE recent PARTITION OF orders FOR VALUES FROM ('2025-01-01') TO ('2026-01-01');
            CREATE TABLE audit (what text); ALTER TABLE audit REPLICA IDENTITY FULL;
            INSERT INTO users VALUES (1, 'a@b', '{x,NULL}', '{"a": 1}', now()); INSERT INTO audit VALUES ('a'), ('a');
            INSERT INTO orders VALUES (1, '2024-05-01', 'new', 100), (2, '2025-05-01', 'paid', 0)""",
            """ALTER TYPE state RENAME VALUE 'new' TO 'open'; ALTER TABLE orders ADD gift bool NOT NULL DEFAULT false;
            ALTER TABLE audit ADD level int DEFAULT 3; UPDATE audit SET what = 'b' WHERE ctid = '(0,1)';
            ALTER TABLE users ALTER seen TYPE timestamptz, ALTER id TYPE bigint""",
            """CREATE TABLE future (LIKE orders INCLUDING ALL); INSERT INTO future VALUES (3, '2026-05-01', 'paid', 5);
            ALTER TABLE orders DETACH PARTITION old; ALTER TABLE users RENAME TO accounts""",
            """ALTER TABLE orders ATTACH PARTITION future DEFAULT; UPDATE orders SET total = 7; DROP TABLE old;
            ALTER TABLE audit ADD id serial PRIMARY KEY""",
            """ALTER TABLE orders RENAME TO sales; ALTER TABLE sales ALTER total TYPE numeric(12, 4);
            ALTER TABLE accounts ALTER id DROP DEFAULT, ALTER id TYPE uuid USING md5(id::text)::uuid""",
        )


class MySql(Application):
    engine = "mysql"

    def test_cascades_enums_and_a_swapped_table(self):
        self.migrate(
            """CREATE TABLE users (id int PRIMARY KEY, role enum('a', 'b'), boss int,
                FOREIGN KEY (boss) REFERENCES users (id) ON DELETE SET NULL);
            CREATE TABLE orders (id int PRIMARY KEY, buyer int,
                FOREIGN KEY (buyer) REFERENCES users (id) ON DELETE CASCADE ON UPDATE CASCADE);
            CREATE TABLE tags (name varchar(9) PRIMARY KEY, n int); INSERT INTO tags VALUES ('red', 1);
            INSERT INTO users VALUES (1, 'a', NULL), (2, 'b', 1), (3, 'a', NULL);
            INSERT INTO orders VALUES (1, 1), (2, 2), (3, 3)""",
            """CREATE TABLE items (id int PRIMARY KEY, o int, FOREIGN KEY (o) REFERENCES orders (id) ON DELETE CASCADE);
            INSERT INTO items VALUES (1, 1), (2, 2), (3, 3); DELETE FROM users WHERE id = 1;
            UPDATE tags SET name = 'RED'""",
            """ALTER TABLE users MODIFY role enum('c', 'b', 'a'), ADD credit decimal(6, 2) NOT NULL DEFAULT 5 FIRST;
            UPDATE users SET id = 9 WHERE id = 2; RENAME TABLE items TO positions;
            CREATE TABLE _tags_new LIKE tags; ALTER TABLE _tags_new MODIFY n text;
            INSERT INTO _tags_new SELECT * FROM tags; RENAME TABLE tags TO _tags_old, _tags_new TO tags;
            DROP TABLE _tags_old""",
            "REPLACE INTO users VALUES (1, 3, 'c', NULL)",
        )
