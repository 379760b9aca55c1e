"""Draws migrations of views, routines, triggers, policies, sequences, types, partitions and grants.

The names come from small sets, so that statements meet each other's objects. The source rejects those that do not fit.
"""

import random

ROLES = ("clerk", "auditor", "visitor")

# The first group creates objects, the second changes them, and the third changes their owners and privileges.
# `a` and `b` select names, and `n` is a new number.
POSTGRES = (
    (
        "CREATE TYPE e{a} AS ENUM ('x', 'y')",
        "CREATE DOMAIN d{a} AS int CONSTRAINT c0 CHECK (VALUE >= 0)",
        "CREATE SEQUENCE s{a}",
        "CREATE OR REPLACE FUNCTION f{a}(int) RETURNS int LANGUAGE sql AS 'SELECT $1 + {n}'",
        "CREATE OR REPLACE FUNCTION g{a}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n = {n};RETURN NEW;END'",
        "CREATE TABLE t{a} (n int NOT NULL DEFAULT 1, id serial, e e{b} DEFAULT 'x', d d{b}, PRIMARY KEY (id))",
        "CREATE TABLE p (n int, id int, k int, PRIMARY KEY (k, id)) PARTITION BY LIST (k); CREATE INDEX ON p (n)",
        "CREATE TABLE p{a} PARTITION OF p FOR VALUES IN ({b}); INSERT INTO p VALUES (0, {n}, {b})",
        "CREATE OR REPLACE VIEW v{a} AS SELECT id, e, f{b}(id) AS f, {n} AS k FROM t{b}",
        "CREATE MATERIALIZED VIEW m{a} AS SELECT id, k FROM v{b}",
        "CREATE TRIGGER r{a} BEFORE INSERT ON t{b} FOR EACH ROW EXECUTE FUNCTION g{a}()",
        "CREATE POLICY o{a} ON t{b} USING (n < {n}); ALTER TABLE t{b} ENABLE ROW LEVEL SECURITY",
        "CREATE INDEX i{a} ON t{b} (n) WHERE id > {n}",
        "INSERT INTO t{a} (d) VALUES ({n})",
        "INSERT INTO p VALUES (0, {n}, {a})",
    ),
    (
        "ALTER TYPE e{a} ADD VALUE 'z{n}' BEFORE 'x'",
        "ALTER TYPE e{a} RENAME VALUE 'y' TO 'y{n}'",
        "ALTER TYPE e{a} RENAME TO e{b}",
        "ALTER DOMAIN d{a} ADD CONSTRAINT c{b} CHECK (VALUE > -{n})",
        "ALTER DOMAIN d{a} DROP CONSTRAINT c{b}",
        "ALTER SEQUENCE s{a} INCREMENT {n}",
        "ALTER SEQUENCE s{a} RENAME TO s{b}",
        "DROP SEQUENCE s{a} CASCADE",
        "ALTER FUNCTION f{a} RENAME TO f{b}",
        "DROP FUNCTION f{a} CASCADE; CREATE FUNCTION f{a}(int) RETURNS bigint LANGUAGE sql AS 'SELECT {n}'",
        "DROP FUNCTION g{a} CASCADE",
        "ALTER TABLE t{a} RENAME TO t{b}",
        "ALTER TABLE t{a} ALTER n SET DEFAULT nextval('s{b}')",
        "ALTER TABLE t{a} ALTER d TYPE bigint",
        "ALTER TABLE t{a} ADD c{b} varchar({n}) DEFAULT ''",
        "ALTER TABLE t{a} DISABLE ROW LEVEL SECURITY",
        "DROP TABLE t{a} CASCADE",
        "ALTER VIEW v{a} RENAME TO v{b}",
        "DROP VIEW v{a} CASCADE",
        "COMMENT ON VIEW v{a} IS '{n}'",
        "ALTER TRIGGER r{a} ON t{a} RENAME TO r{b}",
        "ALTER TABLE t{a} DISABLE TRIGGER r{b}",
        "ALTER POLICY o{a} ON t{b} USING (id < {n})",
        "DROP POLICY o{a} ON t{b}",
        "ALTER INDEX i{a} RENAME TO i{b}",
        "ALTER TABLE p DETACH PARTITION p{a}",
        "ALTER TABLE p ATTACH PARTITION p{a} FOR VALUES IN ({a})",
        "ALTER TABLE p{a} RENAME TO p{b}",
        "DROP TABLE p{a}",
    ),
    (
        "GRANT SELECT, INSERT ON t{a} TO {role}",
        "GRANT UPDATE (n) ON t{a} TO {role} WITH GRANT OPTION",
        "GRANT SELECT ON v{a} TO PUBLIC",
        "GRANT DELETE ON p{a} TO {role}",
        "GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}",
        "GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO {role}",
        "GRANT CREATE ON SCHEMA public TO {role}",
        "GRANT EXECUTE ON FUNCTION f{a} TO {role}",
        "REVOKE ALL ON t{a} FROM {role}",
        "REVOKE EXECUTE ON FUNCTION g{a} FROM PUBLIC",
        "REVOKE USAGE ON TYPE e{a} FROM PUBLIC",
        "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO {role}",
        "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC",
        "ALTER FUNCTION f{a} SECURITY DEFINER",
        "ALTER POLICY o{a} ON t{a} TO {role}",
        "ALTER TABLE t{a} OWNER TO {role}",
        "ALTER TABLE p OWNER TO {role}",
        "ALTER TABLE p{a} OWNER TO {role}",
        "ALTER VIEW v{a} OWNER TO {role}",
        "ALTER MATERIALIZED VIEW m{a} OWNER TO {role}",
        "ALTER FUNCTION f{a} OWNER TO {role}",
        "ALTER SEQUENCE s{a} OWNER TO {role}",
        "ALTER TYPE e{a} OWNER TO {role}",
        "ALTER DOMAIN d{a} OWNER TO {role}",
    ),
)
MYSQL = (
    (
        "CREATE TABLE t{a} (n int NOT NULL DEFAULT 1, id int AUTO_INCREMENT, e enum('x', 'y'), PRIMARY KEY (id))",
        "CREATE TABLE p (id int, k int, PRIMARY KEY (k, id)) PARTITION BY HASH (k) PARTITIONS 2",
        "CREATE FUNCTION f{a}(x int) RETURNS int DETERMINISTIC RETURN x + {n}",
        "CREATE PROCEDURE g{a}() SELECT {n}",
        "CREATE OR REPLACE VIEW v{a} AS SELECT id, {n} AS k FROM p",
        "CREATE TRIGGER r{a} BEFORE INSERT ON t{b} FOR EACH ROW SET NEW.n = {n}",
        "CREATE INDEX i ON t{b} (n)",
        "INSERT INTO t{a} (e) VALUES ('x')",
        "INSERT INTO p VALUES ({n}, {a})",
    ),
    (
        "RENAME TABLE t{a} TO t{b}",
        "DROP TABLE t{a}",
        "ALTER TABLE t{a} MODIFY e enum('z{n}', 'x')",
        "ALTER TABLE t{a} MODIFY n bigint NULL COMMENT '{n}'",
        "ALTER TABLE t{a} MODIFY n mediumint DEFAULT {n}",
        "ALTER TABLE t{a} ADD c{b} varchar({n}) DEFAULT '' FIRST",
        "ALTER TABLE t{a} COMMENT '{n}'",
        "ALTER TABLE t{a} DROP INDEX i",
        "ALTER TABLE p ADD PARTITION PARTITIONS 1",
        "ALTER FUNCTION f{a} SQL SECURITY INVOKER",
        "DROP FUNCTION f{a}",
        "DROP PROCEDURE g{a}",
        "RENAME TABLE v{a} TO v{b}",
        "DROP VIEW v{a}",
        "DROP TRIGGER r{a}",
    ),
    (
        "GRANT SELECT, TRIGGER ON * TO {role}",
        "GRANT SELECT, INSERT ON t{a} TO {role}",
        "GRANT UPDATE (n) ON t{a} TO {role} WITH GRANT OPTION",
        "GRANT SELECT ON v{a} TO {role}",
        "GRANT EXECUTE ON FUNCTION f{a} TO {role}",
        "GRANT EXECUTE ON PROCEDURE g{a} TO {role}",
        "REVOKE INSERT ON t{a} FROM {role}",
        "CREATE DEFINER = {role} PROCEDURE g{a}() SELECT {n}",
        "CREATE DEFINER = {role} TRIGGER r{a} BEFORE UPDATE ON t{b} FOR EACH ROW SET NEW.n = {n}",
        "ALTER DEFINER = {role} SQL SECURITY INVOKER VIEW v{a} AS SELECT id, {n} AS k FROM p",
    ),
)
INTERRUPTIONS = ("catch_up", "stop_sink", "kill", "start", "wait")
STEPS = 100


def draw(engine: str, seed: str) -> list[str]:
    """Returns statements and interruptions. The first `catch_up` finds two objects of each kind, and some grants."""
    chance = random.Random(seed)
    creations, changes, grants = POSTGRES if engine == "postgres" else MYSQL
    steps = [sql.format(a=name, b=name, n=1) for name in range(2) for sql in creations]
    steps += [sql.format(a=0, b=0, n=1, role=ROLES[0]) for sql in chance.sample(grants, k=5)]
    steps.append("catch_up")
    for number in range(2, STEPS):
        step = chance.choice(INTERRUPTIONS if chance.random() < 0.1 else creations + changes + grants)
        steps.append(step.format(a=chance.randrange(3), b=chance.randrange(3), n=number, role=chance.choice(ROLES)))
    return steps
