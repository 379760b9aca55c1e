"""Errors of the SQL sink."""

# suite: part=remedies/sql-sink postgres=15 full

from testing.e2e.sql_sink.sink_test import FOLLOW, FOLLOWED, PASSWORD, SinkTest


class Postgres(SinkTest):
    def test_login_refused(self) -> None:
        self.replicate({"connection.password": "wrong-password"})
        self.recover("SQL_SINK_LOGIN_REFUSED", patch={"connection.password": PASSWORD})

    def test_foreign_key_refers_to_a_table_that_is_recreated(self) -> None:
        self.source("CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1)")
        self.replicate(FOLLOW, FOLLOWED)
        self.shows("SELECT id FROM p", "1")
        self.target("CREATE TABLE own (p int, FOREIGN KEY (p) REFERENCES p (id))")
        self.source("DROP TABLE p; CREATE TABLE p (id text PRIMARY KEY); INSERT INTO p VALUES ('new')")
        self.recover("SQL_SINK_TABLE", "drop the foreign keys")
        self.shows("SELECT id FROM p", "new")

    def test_foreign_key_has_rows_of_a_table_that_is_recreated(self) -> None:
        self.source("CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1)")
        self.replicate(FOLLOW, FOLLOWED)
        self.shows("SELECT id FROM p", "1")
        self.target("CREATE TABLE own (p int, FOREIGN KEY (p) REFERENCES p (id)); INSERT INTO own VALUES (1)")
        self.source("DROP TABLE p; CREATE TABLE p (id text PRIMARY KEY); INSERT INTO p VALUES ('new')")
        self.recover("SQL_SINK_TABLE", "drop the foreign keys")
        self.shows("SELECT id FROM p", "new")

    def test_excluded_field_is_renamed_on_a_table_topic(self) -> None:
        self.source("ALTER TABLE t ADD ssn text DEFAULT 'hush'")
        sink = {"topics": f"{self.name}.public.t", "field.exclude.list": "ssn"}
        self.replicate(sink, {"topic.routing": "table"})
        self.settle()
        self.source("ALTER TABLE t RENAME ssn TO tax")
        self.insert("renamed")
        self.recover("SQL_SINK_TABLE", patch={"field.exclude.list": "ssn,tax"})
        self.has_columns("t", "id", "note")

    def test_missing_table(self) -> None:
        self.replicate({"schema.evolution": "none"})
        self.recover("SQL_SINK_TABLE", "schema.evolution=basic")

    def test_two_sources_for_one_table(self) -> None:
        self.source("CREATE TABLE u (id int PRIMARY KEY, note text); INSERT INTO u VALUES (-1, 'other')")
        self.replicate({"collection.name.format": "t"})
        self.recover("SQL_SINK_TABLE", "truncate.enabled=false")
        self.shows("SELECT note FROM t", "first", "other", "recovered")

    def test_key_changed_at_the_source(self) -> None:
        self.replicate()
        self.settle()
        self.source(
            "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id, note); INSERT INTO t VALUES (1, 'twin')"
        )
        self.recover("SQL_SINK_TABLE", "replace it")
        self.shows("SELECT note FROM t WHERE id = 1", "first", "twin")

    def migrate(self, settings: dict[str, str], target: str, source: str) -> None:
        """Copies table e, changes the target, and then the source."""
        table = "CREATE TABLE e (id int PRIMARY KEY, a text, b text)"
        self.source(f"{table}; INSERT INTO e VALUES (1, 'a', 'b')")
        self.target(f"{table}; CREATE TABLE t (id int PRIMARY KEY, note text)")
        self.replicate(settings, FOLLOWED)
        self.settle()
        self.target(target or "SELECT 1")
        self.source(f"BEGIN; {source}; COMMIT")

    def test_swap_is_followed(self) -> None:
        self.migrate({}, "", "ALTER TABLE e RENAME a TO c; ALTER TABLE e RENAME b TO a; ALTER TABLE e RENAME c TO b")
        self.recover("SQL_SINK_TABLE", "schema.evolution=follow")
        self.shows("SELECT a, b FROM e", "b|a")

    def test_rename_is_made_by_hand(self) -> None:
        rename = "ALTER TABLE e RENAME COLUMN a TO c"
        self.migrate({"schema.evolution": "none"}, "", rename)
        self.recover("SQL_SINK_TABLE", "make it in the target", lambda: self.target(rename))
        self.shows("SELECT c FROM e", "a")

    def test_column_name_is_taken(self) -> None:
        self.migrate(FOLLOW, "ALTER TABLE e ADD c int", "ALTER TABLE e RENAME a TO c")
        self.recover("SQL_SINK_TABLE", "rename it")
        self.shows("SELECT c FROM e", "a")

    def test_table_name_is_taken(self) -> None:
        self.migrate(FOLLOW, "CREATE TABLE f (own int)", "ALTER TABLE e RENAME TO f")
        self.recover("SQL_SINK_TABLE", "otherwise rename it")
        self.shows("SELECT a FROM f", "a")

    def test_rename_leaves_a_field_list(self) -> None:
        self.migrate(FOLLOW | {"field.exclude.list": "a"}, "", "ALTER TABLE e RENAME a TO c")
        self.recover("SQL_SINK_TABLE", patch={"field.exclude.list": "a,c"})
        self.has_columns("e", "id", "a", "b")

    def test_rename_meets_another_source_table(self) -> None:
        self.source("CREATE SCHEMA o; CREATE TABLE o.f (id int PRIMARY KEY); INSERT INTO o.f VALUES (7)")
        self.migrate(FOLLOW | {"collection.name.format": "${source.table}"}, "", "ALTER TABLE e RENAME TO f")
        self.follow("SQL_SINK_TABLE", patch={"collection.name.format": "${source.schema}.${source.table}"})
        # The earlier copy of o.f is in the schema public, so it has the name that the renamed table now needs.
        self.recover("SQL_SINK_TABLE", "otherwise rename it")
        self.highwater("snapshot", f"{self.name}-source", "public.f", "o.f")
        self.shows("SELECT id FROM public.f UNION ALL SELECT id FROM o.f", "1", "7")

    def test_view_blocks_a_drop(self) -> None:
        self.migrate(FOLLOW, "CREATE VIEW v AS SELECT a FROM e", "ALTER TABLE e DROP a")
        self.recover("SQL_SINK_TABLE", "fix the cause", lambda: self.target("DROP VIEW v"))
        self.has_columns("e", "id", "b")

    def test_text_does_not_read_back(self) -> None:
        self.migrate({}, "", "ALTER TABLE e ALTER id TYPE text; INSERT INTO e VALUES ('01', 'new')")
        self.recover("SQL_SINK_RECORD", "fix the target", lambda: self.target("ALTER TABLE e ALTER id TYPE text"))
        self.shows("SELECT id, a FROM e", "1|a", "01|new")

    def test_ids_are_unreadable(self) -> None:
        self.replicate()
        self.settle()
        self.stop()
        self.target("UPDATE highwater_tables SET source_name = '{' WHERE target_table LIKE '.%'")
        self.resume()
        self.target(self.fails("SQL_SINK_TABLE").partition("by name: ")[2].partition("; ")[0])
        self.highwater("connector", "restart", self.name)
        self.flows()

    def test_target_is_the_source(self) -> None:
        own = f"postgres://127.0.0.1:{self.cluster.port}/{self.name}"
        self.replicate({"connection.url": own, "connection.username": "open"})
        copy = {key: self.config()[key] for key in ("connection.url", "connection.username")}
        self.recover("SQL_SINK_TABLE", "connection.url", patch=copy)

    def truncate_a_parent(self) -> None:
        self.replicate()
        self.settle()
        self.target("CREATE TABLE child (t int REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (1)")
        self.source("TRUNCATE t; INSERT INTO t VALUES (5, 'again')")

    def test_cascade_is_dropped(self) -> None:
        self.truncate_a_parent()
        self.recover("SQL_SINK_TABLE", "DROP CONSTRAINT child_t_fkey")
        self.shows("SELECT * FROM child", "1")

    def test_cascade_is_suspended(self) -> None:
        if int(self.source("SHOW server_version_num")) < 150000:
            self.skipTest("GRANT SET needs PostgreSQL 15")
        self.truncate_a_parent()
        self.addCleanup(self.administer, "REVOKE SET ON PARAMETER session_replication_role FROM sink")
        self.recover("SQL_SINK_TABLE", "GRANT SET")
        self.shows("SELECT * FROM child", "1")

    def test_cascade_is_allowed(self) -> None:
        self.truncate_a_parent()
        self.recover("SQL_SINK_TABLE", "cleanup.cascade.enabled=true")
        self.shows("SELECT count(*) FROM child", "0")

    def test_cascade_within_one_truncate(self) -> None:
        child = "CREATE TABLE child (id int PRIMARY KEY REFERENCES t ON DELETE CASCADE)"
        self.source(child)
        self.replicate({"batch.size": "1"})
        self.settle()
        self.target("ALTER TABLE child ADD FOREIGN KEY (id) REFERENCES t ON DELETE CASCADE")
        self.source("INSERT INTO child VALUES (1); TRUNCATE t, child; INSERT INTO t VALUES (5, 'again')")
        self.settle()
        self.shows("SELECT count(*) FROM child", "0")

    def test_trigger_changes_another_table(self) -> None:
        self.target("""CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (-1, 'stale');
            CREATE TABLE other AS SELECT 1 AS n;
            CREATE FUNCTION clear() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN DELETE FROM other; RETURN OLD; END $$;
            CREATE TRIGGER clear AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION clear()""")
        self.replicate()
        self.recover("SQL_SINK_TABLE", "DISABLE TRIGGER clear")
        self.shows("SELECT * FROM other", "1")

    def test_partition_is_another_copy(self) -> None:
        self.source("CREATE TABLE old (id int PRIMARY KEY, note text); INSERT INTO old VALUES (-1, 'kept')")
        self.target("""CREATE TABLE t (id int PRIMARY KEY, note text) PARTITION BY LIST (id);
            CREATE TABLE old PARTITION OF t FOR VALUES IN (-1); CREATE TABLE rest PARTITION OF t DEFAULT""")
        self.replicate()
        # A first snapshot into empty tables removes no rows, so it needs no stop.
        self.shows("SELECT id FROM t", "-1", "1")
        self.source("TRUNCATE t; INSERT INTO t VALUES (1, 'first')")
        self.recover("SQL_SINK_TABLE", "DETACH PARTITION old")
        self.shows("SELECT note FROM old", "kept")

    def test_key_change_across_partitions(self) -> None:
        self.highwater("topic", "create", f"{self.name}.public.t", "--partitions", "4")
        self.source("""ALTER TABLE t ALTER note SET STORAGE EXTERNAL; DELETE FROM t;
            INSERT INTO t SELECT n, n || repeat('x', 9000) FROM generate_series(1, 9) n""")
        self.capture({"topic.routing": "table"})
        self.source("UPDATE t SET id = id + 10")
        count = f"kcat -C -b {self.server.kafka} -t {self.name}.public.t -e -f x"
        self.wait("the changes are in the log", lambda: len(self.shell(count)) == 36)
        self.create({"topics": f"{self.name}.public.t"})
        self.follow("SQL_SINK_RECORD", "errors.tolerance=all")
        self.highwater("snapshot", f"{self.name}-source", "public.t")
        self.shows("SELECT id, left(note, 1) FROM t", *(f"1{n}|{n}" for n in range(1, 10)))

    def test_a_full_queue_does_not_split_a_key_change(self) -> None:
        table = "CREATE TABLE k (id int PRIMARY KEY, body text, pad text)"
        self.source(f"{table}; ALTER TABLE k ALTER body SET STORAGE EXTERNAL")
        self.source("INSERT INTO k VALUES (0, repeat('x', 16000))")
        self.capture({"topic.routing": "table"})
        self.source("UPDATE k SET id = id + 1, pad = repeat('x', 200000);" * 50)
        count = f"kcat -C -b {self.server.kafka} -t {self.name}.public.k -e -f x"
        self.wait("the changes are in the log", lambda: len(self.shell(count)) == 151)
        self.target(f"""{table}; CREATE SEQUENCE calls;
            CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                IF nextval('calls') = 1 THEN PERFORM pg_sleep(7); END IF; RETURN NULL; END $$;
            CREATE TRIGGER stall BEFORE INSERT ON k EXECUTE FUNCTION stall()""")
        # Each poll ends after a delete.
        self.create({"topics": f"{self.name}.public.k", "consumer.override.max.poll.records": "3"})
        self.shows("SELECT id, length(body) FROM k", "50|16000")

    def test_value_does_not_fit(self) -> None:
        self.target("CREATE TABLE t (id int PRIMARY KEY, note varchar(2))")
        self.replicate({"schema.evolution": "basic"})
        self.recover("SQL_SINK_RECORD", "fix the target", lambda: self.target("ALTER TABLE t ALTER note TYPE text"))

    def test_fractional_seconds(self) -> None:
        self.source("ALTER TABLE t ADD at timestamp DEFAULT '2024-01-01 00:00:00.9'")
        self.target("CREATE TABLE t (id int PRIMARY KEY, note text, at timestamp(0))")
        self.replicate({"schema.evolution": "none"})
        self.recover("SQL_SINK_RECORD", "time.truncate.enabled")
        self.shows("SELECT DISTINCT at FROM t", "2024-01-01 00:00:00")

    def test_retention_passed_the_sink(self) -> None:
        self.replicate()
        self.highwater("connector", "patch", f"{self.name}-source", "recovery.policy=manual")
        self.settle()
        self.stop()
        self.source("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (50, 'missed')")
        self.wait("the row is in the log", lambda: "missed" in self.highwater("topic", "read", self.name))
        self.highwater("topic", "set", self.name, "retention.ms=1")
        self.wait("retention deletes it", lambda: "missed" not in self.highwater("topic", "read", self.name))
        self.highwater("topic", "set", self.name, "retention.ms=-1")
        self.resume()
        self.recover("SQL_SINK_POSITION_LOST")
        self.highwater("snapshot", f"{self.name}-source", "public.t")
        self.shows("SELECT id FROM t", "2", "50", "51")

    def test_target_was_written_by_another_server(self) -> None:
        self.replicate()
        self.insert("second")
        self.expect("second")
        self.stop()
        self.target("UPDATE highwater_offsets SET topic_id = 'other', last_timestamp = last_timestamp + 3600000")
        self.resume()
        self.recover("SINK_SUPERSEDED")

    @classmethod
    def serve(cls, settings: str = "", allowed: str = "files") -> None:
        super().serve(f"log.retention_interval_ms = 200\n{settings}", allowed)


class MySql(SinkTest):
    is_mysql = True

    def test_table_without_transactions(self) -> None:
        self.target("CREATE TABLE t (id int PRIMARY KEY, note text) ENGINE=MyISAM")
        self.replicate({"write.mode": "soft_delete"})
        self.recover("SQL_SINK_TABLE", "convert")

    migrate = Postgres.migrate
    test_key_changed_at_the_source = Postgres.test_key_changed_at_the_source
    test_rename_is_made_by_hand = Postgres.test_rename_is_made_by_hand
    test_foreign_key_refers_to_a_table_that_is_recreated = Postgres.test_foreign_key_refers_to_a_table_that_is_recreated
    test_column_name_is_taken = Postgres.test_column_name_is_taken
    test_table_name_is_taken = Postgres.test_table_name_is_taken

    def test_snapshot_breaks_a_foreign_key(self) -> None:
        self.target("CREATE TABLE u (id int PRIMARY KEY)")
        self.target("CREATE TABLE t (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES u (id))")
        self.replicate()
        self.recover("SQL_SINK_RECORD", "foreign.key.checks=false")

    def test_trigger_changes_another_table(self) -> None:
        self.target("""CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (-1, 'stale');
            CREATE TABLE other AS SELECT 1 AS n;
            CREATE TRIGGER clear AFTER DELETE ON t FOR EACH ROW DELETE FROM other""")
        self.replicate()
        drop = f"DROP TRIGGER `{self.copy}`.`clear`"
        self.recover("SQL_SINK_TABLE", drop, lambda: self.administer(drop))
        self.shows("SELECT * FROM other", "1")
