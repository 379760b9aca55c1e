"""The SQL sink follows schema changes by the ids of tables and columns."""

# suite: part=sql-sink/postgres-tables only=Postgres.test_columns_are_renamed,Postgres.test_only_its_own
# suite: part=sql-sink/postgres-tables only=Postgres.test_an_excluded_column
# suite: part=sql-sink/mariadb only=MySql.test_columns_are_renamed
# suite: part=sql-sink/postgres skip=.MySql. full
# suite: part=sql-sink/mariadb skip=.Postgres. full
# suite: part=sql-sink/mysql-8.4 only=.MySql. mysql=8.4 full repeat

from testing.e2e.sql_sink.sink_test import FOLLOW, FOLLOWED, WATCHFUL, SinkTest

PAIR = "CREATE TABLE e (id int PRIMARY KEY, a text, b text); INSERT INTO e VALUES (1, 'a', 'b');"
TABLES = """CREATE TABLE x (id int PRIMARY KEY, v text); INSERT INTO x VALUES (1, 'x');
    CREATE TABLE y (id int PRIMARY KEY, v text); INSERT INTO y VALUES (2, 'y');"""
SWAP_TABLES = "ALTER TABLE x RENAME TO z; ALTER TABLE y RENAME TO x; ALTER TABLE z RENAME TO y;"
SWAP_COLUMNS = "".join(f"ALTER TABLE e RENAME COLUMN {old} TO {new};" for old, new in ("ac", "ba", "cb"))


class Behaviour:
    def copy_of(self, sql, settings=FOLLOW, source=FOLLOWED):
        self.source(sql)
        self.replicate(settings, source)
        self.settle()

    def test_columns_are_renamed_and_swapped(self):
        self.copy_of(PAIR)
        self.source(f"""BEGIN; INSERT INTO e VALUES (2, 'a', 'b'); {SWAP_COLUMNS} ALTER TABLE e RENAME id TO k;
            INSERT INTO e VALUES (3, 'a', 'b'); COMMIT""")
        self.shows("SELECT k, a, b FROM e", "1|b|a", "2|b|a", "3|b|a")

    def test_a_reused_name_has_no_old_values(self):
        self.target("CREATE TABLE e (id int PRIMARY KEY, a text NOT NULL, b text NOT NULL, own text)")
        self.copy_of(PAIR)
        self.source("ALTER TABLE e DROP a; ALTER TABLE e RENAME b TO a; ALTER TABLE e ADD b int")
        self.source("INSERT INTO e VALUES (2, 'new', 5)")
        self.shows("SELECT id, a, b FROM e", "1|b|", "2|new|5")
        self.has_columns("e", "id", "a", "b", "own")

    def test_an_excluded_column_stays_without_its_values(self):
        self.target("CREATE TABLE e (id int PRIMARY KEY, a text NOT NULL, b text)")
        self.copy_of(PAIR)
        self.highwater("connector", "patch", f"{self.name}-source", "column.exclude.list=public.e.a")
        self.wait("the source has restarted", self.inserts_null)
        self.shows("SELECT a, b FROM e WHERE id = 1", "|b")

    def inserts_null(self):
        self.source("INSERT INTO e SELECT max(id) + 1, 'a', 'b' FROM e")
        self.settle()
        return self.target("SELECT id FROM e WHERE a IS NULL")

    def test_types_and_keys_change(self):
        self.copy_of(f"{PAIR} INSERT INTO e VALUES (2, 'long', 'b')")
        self.source("ALTER TABLE e ALTER id TYPE text, ALTER a TYPE int USING length(a)")
        self.source("INSERT INTO e VALUES ('01', 7, 'b')")
        self.shows("SELECT id, a + 1 FROM e", "1|2", "2|5", "01|8")
        self.source("ALTER TABLE e DROP id, ADD k serial PRIMARY KEY; UPDATE e SET b = 'c' WHERE a = 7")
        self.shows("SELECT k, b, a FROM e", *self.source("SELECT k, b, a FROM e").splitlines())
        self.has_columns("e", "k", "a", "b")
        self.has_no_warning()

    def test_tables_are_swapped_and_replaced(self):
        self.copy_of(TABLES)
        self.target("INSERT INTO x VALUES (9, 'not read again')")
        self.source(f"{SWAP_TABLES} INSERT INTO x VALUES (3, 'y')")
        self.shows("SELECT id FROM x", "2", "3")
        self.shows("SELECT id FROM y", "1", "9")
        self.source("ALTER TABLE x RENAME TO old; CREATE TABLE x (n int PRIMARY KEY); INSERT INTO x VALUES (4)")
        self.has_tables("t", "x", "y", "old")
        self.shows("SELECT * FROM x UNION ALL SELECT id FROM old", "2", "3", "4")
        self.has_no_warning()

    def test_only_its_own_tables_are_dropped(self):
        self.target("CREATE TABLE y (id int PRIMARY KEY, v text)")
        self.copy_of(TABLES + PAIR)
        self.target("ALTER TABLE e ADD own text")
        self.source("DROP TABLE x, y, e")
        self.has_tables("t", "y", "e")
        self.shows("SELECT (SELECT count(*) FROM y), count(*) FROM e", "0|0")
        self.source("CREATE TABLE y (k text PRIMARY KEY, v int); INSERT INTO y VALUES ('01', 1)")
        self.shows("SELECT k, v + 1 FROM y", "01|2")

    def test_a_migration_in_the_target_is_accepted(self):
        self.copy_of(TABLES + PAIR + "ALTER TABLE e ADD gone int")
        self.stop()
        migration = f"{SWAP_TABLES} {SWAP_COLUMNS} ALTER TABLE e DROP gone; ALTER TABLE e ADD n int;"
        self.target(migration)
        self.source(f"{migration} INSERT INTO e VALUES (2, 'a', 'b', 0); INSERT INTO x VALUES (3, 'y')")
        self.resume()
        self.shows("SELECT id, a, b, n FROM e", "1|b|a|", "2|b|a|0")
        self.shows("SELECT id, v FROM x", "2|y", "3|y")
        self.settle()
        self.shows("SELECT id, v FROM y", "1|x")
        self.has_no_warning()

    def test_a_replay_ends_in_the_same_state(self):
        self.copy_of(TABLES + PAIR)
        self.source(f"{SWAP_TABLES} {SWAP_COLUMNS} INSERT INTO e VALUES (2, 'a', 'b')")
        self.shows("SELECT v FROM y UNION ALL SELECT a FROM e", "x", "b", "b")
        self.stop()
        self.highwater("offsets", "delete", self.name)
        self.resume()
        self.settle()
        self.shows("SELECT v FROM y UNION ALL SELECT a FROM e", "x", "b", "b")
        self.has_tables("t", "e", "x", "y")

    def test_a_replay_does_not_narrow_a_column(self):
        self.copy_of("CREATE TABLE w (id int PRIMARY KEY, v varchar(3)); INSERT INTO w VALUES (1, 'a')")
        self.source("ALTER TABLE w ALTER v TYPE varchar(9); INSERT INTO w VALUES (2, 'too long')")
        self.shows("SELECT v FROM w", "a", "too long")
        self.stop()
        self.target("DELETE FROM t WHERE id = 1")
        self.highwater("offsets", "delete", self.name)
        self.resume()
        self.shows("SELECT note FROM t WHERE id = 1", "first")
        self.has_no_warning()
        self.shows("SELECT v FROM w", "a", "too long")

    def test_values_of_an_own_column_are_reported(self):
        self.copy_of(PAIR)
        self.target("ALTER TABLE e ADD n int; UPDATE e SET n = 7")
        self.source("ALTER TABLE e ADD n int")
        self.wait("the status warns", lambda: "since a schema change" in (self.fact("warnings") or ""))
        self.highwater("snapshot", f"{self.name}-source", "public.e")
        self.shows("SELECT id, n FROM e", "1|")
        self.has_no_warning()

    def test_a_partition_gets_its_own_key(self):
        self.copy_of("""CREATE TABLE s (id int, n int) PARTITION BY LIST (n);
            CREATE TABLE s1 PARTITION OF s FOR VALUES IN (1); ALTER TABLE s1 REPLICA IDENTITY FULL;
            INSERT INTO s VALUES (1, 1)""")
        self.source("ALTER TABLE s1 ADD PRIMARY KEY (id); ALTER TABLE s1 REPLICA IDENTITY DEFAULT")
        self.has_columns("s", "id", "n", "__source_partition")
        self.has_no_warning()
        self.shows("SELECT id, n FROM s", "1|1")

    def test_a_table_replaced_by_hand_is_reported(self):
        self.copy_of(PAIR, {}, WATCHFUL)
        self.target("DROP TABLE e; CREATE TABLE e (id int PRIMARY KEY, a text, b text)")
        self.wait("the status warns", lambda: "was dropped in the target" in (self.fact("warnings") or ""))
        self.highwater("snapshot", f"{self.name}-source", "public.e")
        self.shows("SELECT * FROM e", "1|a|b")
        self.has_no_warning()

    def test_other_modes_keep_names_and_right_values(self):
        self.copy_of(PAIR + TABLES, {"schema.evolution": "basic"}, WATCHFUL)
        self.source("ALTER TABLE e RENAME a TO c; ALTER TABLE x RENAME TO z")
        self.shows("SELECT a, b, c FROM e", "a|b|a")
        self.source("ALTER TABLE e DROP b; ALTER TABLE e RENAME c TO b")
        self.shows("SELECT b FROM e", "a")
        self.shows("SELECT (SELECT count(*) FROM x), v FROM z", "0|x")
        self.target("DROP TABLE y")
        self.source("DROP TABLE y; ALTER TABLE e ADD a int; INSERT INTO e (id) VALUES (2)")
        self.shows("SELECT id, a FROM e", "1|", "2|")
        self.wait("the drop is in the log", lambda: "table_dropped" in self.highwater("topic", "read", self.name))
        self.settle()
        self.has_tables("t", "e", "x", "z")
        self.has_no_warning()

    def test_range_and_list_partitions(self):
        self.copy_of("""
            CREATE TABLE s (id int, day date, zone text, PRIMARY KEY (id, day, zone)) PARTITION BY RANGE (day);
            CREATE TABLE s1 PARTITION OF s FOR VALUES FROM (MINVALUE) TO ('2024-01-01');
            CREATE TABLE s2 PARTITION OF s FOR VALUES FROM ('2024-01-01') TO ('2025-01-01') PARTITION BY LIST (zone);
            CREATE TABLE s2a PARTITION OF s2 FOR VALUES IN ('a', 'b'); CREATE TABLE s2z PARTITION OF s2 DEFAULT;
            CREATE TABLE s3 PARTITION OF s DEFAULT;
            INSERT INTO s VALUES (1, '2023-12-31', 'a'), (2, '2024-01-01', 'a'), (3, '2024-06-01', 'A'),
                (4, '2025-01-01', 'b')""")
        self.has_tables("t", "s")
        self.source("TRUNCATE s2z; ALTER TABLE s RENAME day TO sold")
        self.shows("SELECT id FROM s WHERE sold IS NOT NULL", "1", "2", "4")
        self.has_columns("s", "id", "sold", "zone")
        self.target("INSERT INTO s VALUES (8, '2024-02-02', 'b'), (9, '2026-01-01', 'b')")
        self.highwater("snapshot", f"{self.name}-source", "public.s3")
        self.shows("SELECT id FROM s", "1", "2", "4", "8")
        self.source("DROP TABLE s1")
        self.shows("SELECT id FROM s", "2", "4", "8")
        self.source("ALTER TABLE s2 DETACH PARTITION s2a")
        self.shows("SELECT id, 's' FROM s UNION ALL SELECT id, 'own' FROM s2a", "2|own", "4|s")
        self.source("ALTER TABLE s2 ATTACH PARTITION s2a FOR VALUES IN ('a')")
        self.has_tables("t", "s")
        self.shows("SELECT id FROM s", "2", "4")
        self.has_no_warning()

    def test_hash_partitions_and_local_keys(self):
        self.copy_of("""CREATE TABLE h (id int PRIMARY KEY) PARTITION BY HASH (id);
            CREATE TABLE h0 PARTITION OF h FOR VALUES WITH (MODULUS 2, REMAINDER 0);
            CREATE TABLE h1 PARTITION OF h FOR VALUES WITH (MODULUS 2, REMAINDER 1);
            INSERT INTO h SELECT generate_series(1, 9);
            CREATE TABLE k (id int, n int) PARTITION BY LIST (n);
            CREATE TABLE k1 PARTITION OF k (PRIMARY KEY (id)) FOR VALUES IN (1);
            CREATE TABLE k2 PARTITION OF k (PRIMARY KEY (id)) FOR VALUES IN (2);
            INSERT INTO k VALUES (1, 1), (1, 2), (2, 1), (2, 2)""")
        self.source("INSERT INTO h SELECT generate_series(10, 19); DELETE FROM h WHERE id % 3 = 0; TRUNCATE h0")
        self.source("DELETE FROM k1 WHERE id = 1")
        self.shows("SELECT id, n FROM k", "1|2", "2|1", "2|2")
        self.shows("SELECT * FROM h", *self.source("TABLE h").splitlines())
        self.source("DROP TABLE k2")
        self.shows("SELECT id, n FROM k", "2|1")

    def test_partitions_keep_the_tables_that_they_have(self):
        tables = """CREATE TABLE s (id int PRIMARY KEY) PARTITION BY LIST (id);
            CREATE TABLE s1 PARTITION OF s FOR VALUES IN (1, 2); INSERT INTO s VALUES (1)"""
        self.copy_of(tables, {}, WATCHFUL)
        self.stop()
        self.resume(FOLLOW)
        self.source("INSERT INTO s VALUES (2)")
        self.shows("SELECT * FROM s1", "1", "2")
        self.has_tables("t", "s1")


class Postgres(Behaviour, SinkTest):
    def test_a_partitioned_target(self):
        self.target("""CREATE TABLE s (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE s1 PARTITION OF s FOR VALUES FROM (0) TO (2); CREATE TABLE rest PARTITION OF s DEFAULT""")
        self.copy_of("""CREATE TABLE s (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE s1 PARTITION OF s FOR VALUES FROM (0) TO (5);
            CREATE TABLE s2 PARTITION OF s FOR VALUES FROM (5) TO (9); INSERT INTO s VALUES (1), (3), (6)""")
        self.source("DROP TABLE s1")
        self.shows("TABLE s", "6")

    def test_a_partition_leaves_its_published_root(self):
        tables = """CREATE TABLE s (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE s1 PARTITION OF s FOR VALUES FROM (0) TO (5);
            CREATE TABLE s2 PARTITION OF s FOR VALUES FROM (5) TO (9); INSERT INTO s VALUES (1), (6)"""
        self.copy_of(tables, FOLLOW, FOLLOWED | {"publish.via.partition.root": "true"})
        self.target("INSERT INTO s VALUES (7)")
        self.source("DROP TABLE s1")
        self.shows("TABLE s", "6", "7")

    def test_a_table_moves_to_another_schema(self):
        self.copy_of(TABLES)
        self.source("CREATE SCHEMA o; ALTER TABLE x RENAME TO z; ALTER TABLE z SET SCHEMA o")
        self.shows("TABLE o.z", "1|x")
        self.has_tables("t", "y")


class MySql(Behaviour, SinkTest):
    is_mysql = True

    def set_on_mysql(self, *settings):
        """MariaDB ignores these comments."""
        self.administer("".join(f"/*!80000 SET GLOBAL {setting} */;" for setting in settings))

    def test_steps_that_a_crash_left_unrecorded(self):
        # MySQL's GTIDs forbid the trigger's write to a MyISAM table.
        self.set_on_mysql("gtid_mode=ON_PERMISSIVE", "gtid_mode=OFF_PERMISSIVE", "enforce_gtid_consistency=OFF")
        self.addCleanup(self.set_on_mysql, "enforce_gtid_consistency=ON", "gtid_mode=ON_PERMISSIVE", "gtid_mode=ON")
        self.copy_of(TABLES + PAIR)
        self.stop()
        self.source(f"{SWAP_COLUMNS} INSERT INTO e VALUES (2, 'a', 'b'); {SWAP_TABLES}")
        # Each statement of the sink commits, and the first attempt to record it fails.
        self.administer("""CREATE TABLE mysql.seen (state char(32) PRIMARY KEY) ENGINE=MyISAM;
            DELIMITER //
            CREATE TRIGGER crash BEFORE UPDATE ON highwater_tables FOR EACH ROW
            IF NEW.target_table LIKE '.%' AND NEW.source_name <> OLD.source_name
                AND MD5(NEW.source_name) NOT IN (SELECT state FROM mysql.seen) THEN
                INSERT INTO mysql.seen VALUES (MD5(NEW.source_name));
                SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = 1213;
            END IF //""")
        self.resume({"errors.retry.delay.max.ms": "10"})
        self.shows("SELECT v FROM y UNION ALL SELECT a FROM e", "x", "b", "b")
        self.has_tables("t", "e", "x", "y")
        self.assertGreater(int(self.administer("SELECT count(*) FROM mysql.seen")), 4)
