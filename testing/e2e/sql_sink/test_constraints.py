"""Constraints and triggers of the target do not stop the SQL sink when the source's commits satisfy them."""

# suite: part=sql-sink/constraints full
# suite: part=sql-sink/constraints-mysql-8.4 only=.MySql. mysql=8.4 full repeat

from testing.e2e.sql_sink.sink_test import FOLLOW, FOLLOWED, SinkTest

DEFERRED = {"unique.checks.deferred": "true"}
SUSPENDING = {"foreign.key.suspend.enabled": "true"}
SEATS = "CREATE TABLE w (id int PRIMARY KEY, seat int {});"
# The child's name sorts first, so a snapshot reads it before its parent.
FAMILY = """CREATE TABLE z (id int PRIMARY KEY);
    CREATE TABLE a (id int PRIMARY KEY, z int, seat int {unique} {key});"""
KEY = ", FOREIGN KEY (z) REFERENCES z (id) ON DELETE CASCADE"


class Constrained(SinkTest):
    def let_a_row_wait(self, settings=None, source=None, index="UNIQUE"):
        """Copies two rows with one seat. The second waits, because a later change may free its seat."""
        self.source(SEATS.format("") + "INSERT INTO w VALUES (1, 1), (2, 1)")
        self.target(SEATS.format(index))
        self.replicate(DEFERRED | (settings or {}), source)
        self.waits()
        self.wait("the index is named", lambda: "seat" in (self.fact("index_violated") or ""))

    def waits(self):
        self.wait("a row waits", lambda: self.fact("rows_waiting") or self.task().get("state") == "FAILED")
        self.shows("SELECT * FROM w", "1|1")
        self.assertIn("violate a unique index", self.fact("warnings") or self.task())

    def warns(self, text):
        self.wait(f"the warning {text!r}", lambda: text in (self.fact("warnings") or ""))

    def copy_family(self, key=KEY):
        self.source(FAMILY.format(unique="UNIQUE DEFERRABLE", key=""))
        self.source("INSERT INTO z VALUES (1), (2); INSERT INTO a VALUES (1, 1, 1), (2, 2, 2)")
        self.target(FAMILY.format(unique="UNIQUE", key=key))
        self.replicate(DEFERRED | SUSPENDING | {"batch.size": "1"})
        self.shows("SELECT z.id FROM a JOIN z ON a.z = z.id", "1", "2")


class Behaviour:
    def test_a_waiting_row_outlasts_a_kill(self):
        self.let_a_row_wait()
        self.server.kill()
        self.server.start()
        self.waits()
        self.source("UPDATE w SET seat = 5 WHERE id = 1")
        self.shows("SELECT * FROM w", "1|5", "2|1")
        self.has_no_warning()
        self.shows("SELECT count(*) FROM highwater_tables WHERE target_table LIKE '!%'", "0")

    def test_a_waiting_row_moves_to_a_taken_key(self):
        self.let_a_row_wait()
        self.target("INSERT INTO w VALUES (9, 9)")
        self.source("BEGIN; UPDATE w SET id = 9 WHERE id = 2; UPDATE w SET seat = 5 WHERE id = 1; COMMIT")
        self.shows("SELECT * FROM w", "1|5", "9|1")
        self.has_no_warning()

    def test_a_deleted_row_stops_waiting(self):
        self.let_a_row_wait()
        self.source("DELETE FROM w")
        self.has_no_warning()
        self.shows("SELECT * FROM w")

    def test_waiting_rows_are_not_abandoned(self):
        self.let_a_row_wait()
        self.highwater("connector", "patch", self.name, "unique.checks.deferred=false", "write.mode=history")
        self.follow("SQL_SINK_TABLE", "unique.checks.deferred")
        self.wait("the row waits again", lambda: self.fact("rows_waiting"))
        self.source("UPDATE w SET seat = 5 WHERE id = 1")
        self.shows("SELECT * FROM w", "1|5", "2|1")

    def test_a_rename_follows_a_swap(self):
        self.source(SEATS.format("UNIQUE DEFERRABLE") + "INSERT INTO w VALUES (1, 1), (2, 2)")
        self.target(SEATS.format("UNIQUE"))
        self.replicate(DEFERRED | FOLLOW, FOLLOWED)
        self.settle()
        self.source("""BEGIN; UPDATE w SET seat = 3 - seat; ALTER TABLE w RENAME TO v;
            ALTER TABLE v RENAME seat TO place; INSERT INTO v VALUES (3, 3); COMMIT""")
        self.has_no_warning()
        self.shows("SELECT id, place FROM v", "1|2", "2|1", "3|3")

    def test_a_waiting_row_follows_renames(self):
        self.let_a_row_wait(FOLLOW, FOLLOWED)
        self.source("ALTER TABLE w RENAME TO v; ALTER TABLE v RENAME id TO code")
        self.has_columns("v", "code", "seat")
        # MySQL shows the columns before the sink has committed, and a kill at that moment discards the row.
        stored = "SELECT source_name FROM highwater_tables WHERE target_table LIKE '!%'"
        self.wait("the row has followed", lambda: '"code"' in (row := self.target(stored)) and "migrating" not in row)
        self.server.kill()
        self.server.start()
        self.source("UPDATE v SET seat = 5 WHERE code = 1")
        self.shows("SELECT * FROM v", "1|5", "2|1")
        self.has_no_warning()

    def test_a_waiting_row_gets_new_columns(self):
        self.let_a_row_wait(FOLLOW, FOLLOWED | {"consumers.apply.defaults": "true"})
        self.source("ALTER TABLE w ADD gone int")
        self.has_columns("w", "id", "seat", "gone")
        self.source("ALTER TABLE w DROP gone")
        self.has_columns("w", "id", "seat")
        self.source("BEGIN; ALTER TABLE w ADD level int DEFAULT 7; UPDATE w SET seat = 5 WHERE id = 1; COMMIT")
        self.shows("SELECT * FROM w", "1|5|7", "2|1|7")
        self.has_no_warning()
        self.assertEqual(self.highwater("topic", "read", self.name).count('"after":{"id":2,"seat"'), 1)

    def test_a_waiting_row_outlasts_widening(self):
        self.let_a_row_wait()
        self.source("BEGIN; ALTER TABLE w ADD note text; UPDATE w SET seat = 5 WHERE id = 1; COMMIT")
        self.shows("SELECT id, seat FROM w", "1|5", "2|1")
        self.has_no_warning()

    def test_an_incomplete_snapshot_loses_a_waiting_row(self):
        self.let_a_row_wait({"errors.tolerance": "all"})
        self.target("ALTER TABLE w ADD CHECK (id + seat <> 3)")
        self.stop()
        self.highwater("snapshot", f"{self.name}-source", "public.w", "--wait")
        self.resume()
        self.warns("could not be applied completely")

    def test_equal_rows_without_a_key_wait(self):
        self.source("""CREATE TABLE w (seat int UNIQUE DEFERRABLE INITIALLY DEFERRED);
            ALTER TABLE w REPLICA IDENTITY FULL; INSERT INTO w VALUES (1), (2), (3), (4)""")
        self.target("CREATE TABLE w (seat int UNIQUE)")
        self.replicate(DEFERRED | {"batch.size": "1"})
        self.settle()
        self.source("""BEGIN; UPDATE w SET seat = 1; INSERT INTO w VALUES (1);
            DELETE FROM w WHERE ctid = (SELECT max(ctid) FROM w);
            UPDATE w SET seat = n + 4 FROM (SELECT ctid AS place, row_number() OVER () AS n FROM w) numbered
                WHERE ctid = place; COMMIT""")
        self.has_no_warning()
        self.shows("SELECT * FROM w", "5", "6", "7", "8")

    def test_keys_are_suspended_for_one_record(self):
        self.copy_family()
        self.wait("the records are counted", lambda: self.fact("rows_without_foreign_key_checks"))
        self.source("INSERT INTO a VALUES (3, 7, 3); DELETE FROM z WHERE id = 1")
        self.shows("SELECT id FROM a", "2", "3")

    def test_keys_are_suspended_for_a_waiting_row(self):
        self.copy_family()
        self.source("UPDATE a SET seat = 3 - seat, z = 7")
        self.shows("SELECT * FROM a", "1|7|2", "2|7|1")

    def test_rows_without_a_key_share_a_scan(self):
        columns = "n int, note varchar(9), amount decimal(40, 20), ratio float8, document json, at date"
        self.source(f"""CREATE TABLE bag ({columns}); ALTER TABLE bag REPLICA IDENTITY FULL;
            INSERT INTO bag SELECT n, nullif(chr(65 + n % 3), 'A'), n / 7.0, 10 ^ (n % 60 - 30) / 3,
                json_build_array(n), '2020-01-01'::date + n FROM generate_series(1, 400) n;
            INSERT INTO bag SELECT * FROM bag WHERE n < 3""")
        self.target(f"CREATE TABLE bag ({columns}); CREATE TABLE fired (event char(1))")
        self.record_events()
        self.replicate()
        self.settle()
        before = self.scans()
        self.source("""BEGIN; UPDATE bag SET n = n + 1, amount = amount * 1e15, ratio = ratio / 7, at = at + 1;
            DELETE FROM bag WHERE n > 201; COMMIT""")
        self.has_no_warning()
        self.assertLess(self.scans() - before, 50)
        self.shows("SELECT event, count(*) FROM fired GROUP BY 1", "U|402", "D|200")
        self.source("BEGIN; UPDATE bag SET n = -n WHERE n < 6; UPDATE bag SET n = n * 2 WHERE n < 0; COMMIT")
        self.settle()
        self.source("""BEGIN; INSERT INTO bag SELECT * FROM bag WHERE n > 198;
            DELETE FROM bag WHERE ctid IN (SELECT max(ctid) FROM bag WHERE n > 198 GROUP BY n); COMMIT""")
        self.has_no_warning()
        url = self.config()["connection.url"].replace("//", f"//sink:{self.config()['connection.password']}@")
        source = f"postgres://open@127.0.0.1:{self.cluster.port}/{self.name}"
        self.highwater("verify", source, url, "--recheck", "0s")


class Postgres(Behaviour, Constrained):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.run("ALTER ROLE sink SUPERUSER")

    def record_events(self):
        self.target("""CREATE SEQUENCE scans; SELECT nextval('scans');
            CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                IF TG_LEVEL = 'ROW' THEN INSERT INTO fired VALUES (left(TG_OP, 1));
                ELSE PERFORM nextval('scans'); END IF;
                RETURN NULL; END $$;
            CREATE TRIGGER each_row AFTER UPDATE OR DELETE ON bag FOR EACH ROW EXECUTE FUNCTION note();
            CREATE TRIGGER each_scan AFTER UPDATE OR DELETE ON bag EXECUTE FUNCTION note()""")

    def scans(self):
        return int(self.target("SELECT last_value FROM scans"))

    def test_deferred_keys_are_suspended(self):
        self.copy_family(f"{KEY} DEFERRABLE INITIALLY DEFERRED")

    def test_a_row_waits_for_a_deferrable_index(self):
        self.let_a_row_wait(index="UNIQUE DEFERRABLE")
        self.source("UPDATE w SET seat = 5 WHERE id = 1")
        self.shows("SELECT * FROM w", "1|5", "2|1")

    def test_other_constraints_stay_deferred(self):
        self.source(FAMILY.format(unique="", key=""))
        self.target(FAMILY.format(unique="", key=f"{KEY} DEFERRABLE"))
        self.let_a_row_wait(index="UNIQUE DEFERRABLE")
        self.stop()
        self.source("""BEGIN; INSERT INTO a VALUES (1, 1, 1); INSERT INTO z VALUES (1);
            INSERT INTO w VALUES (3, 3); COMMIT""")
        self.target("INSERT INTO w VALUES (9, 3)")
        self.resume({"errors.tolerance": "all"})
        self.shows("SELECT id FROM a", "1")

    def test_a_row_waits_for_an_index_of_one_partition(self):
        table = """CREATE TABLE w (id int PRIMARY KEY, seat int) PARTITION BY HASH (id);
            CREATE TABLE part PARTITION OF w FOR VALUES WITH (MODULUS 1, REMAINDER 0);"""
        self.source(table + "INSERT INTO w VALUES (1, 1), (2, 1)")
        self.target(table + "CREATE UNIQUE INDEX ON part (seat)")
        self.replicate(DEFERRED | FOLLOW, FOLLOWED)
        self.waits()
        self.source("UPDATE w SET seat = 5 WHERE id = 1")
        self.shows("SELECT * FROM w", "1|5", "2|1")
        self.source("TRUNCATE part")
        self.shows("SELECT * FROM w")

    def test_suspending_needs_the_privilege(self):
        self.cluster.run("ALTER ROLE sink NOSUPERUSER")
        self.addCleanup(self.cluster.run, "ALTER ROLE sink SUPERUSER")
        self.source(FAMILY.format(unique="", key="") + "INSERT INTO a VALUES (1, 1, 1)")
        self.target(FAMILY.format(unique="", key=KEY))
        self.replicate(SUSPENDING)
        self.assertIn("foreign key", self.fails("SQL_SINK_RECORD"))
        self.assertEqual(self.target("SELECT count(*) FROM a"), "0")


class MySql(Behaviour, Constrained):
    is_mysql = True

    def record_events(self):
        for event in ("UPDATE", "DELETE"):
            self.target(f"""CREATE TRIGGER on_{event} AFTER {event} ON bag
                FOR EACH ROW INSERT INTO fired VALUES ('{event[0]}')""")

    def scans(self):
        """Returns the number of rows that the server has scanned, in units of half the table."""
        return int(self.target("SHOW GLOBAL STATUS LIKE 'Handler_read_rnd_next'").partition("|")[2]) // 200
