"""The first copy in page order and directly, with kills at the points that decide its result."""

# suite: full

import shutil

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.waiting import wait_until

# A sequence is the switch, because every transaction sees its current value.
GATE = """
    CREATE SEQUENCE gate;
    CREATE FUNCTION pass(waits bool) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
        WHILE waits AND NOT (SELECT is_called FROM public.gate) LOOP PERFORM pg_sleep(0.05); END LOOP;
        RETURN true;
    END $$"""

EVENTS = "CREATE TABLE events (id uuid PRIMARY KEY, n int, pad text)"
FILL = "INSERT INTO events SELECT gen_random_uuid(), n, repeat(md5(n::text), 12) FROM generate_series(1, 40000) n"


class FirstCopy(ShopTest):
    def setUp(self):
        super().setUp()
        self.sql(f"{EVENTS}; {FILL}")
        self.sql(GATE, "copy")
        self.serve()

    def replicate(self, *flags, code=0):
        source, target = (self.url(name).replace("app@", f"app:{PASSWORD}@") for name in ("shop", "copy"))
        return self.highwater("replicate", source, target, *flags, code=code)

    def at_gate(self, database):
        sleeps = f"SELECT 1 FROM pg_stat_activity WHERE datname = '{database}' AND wait_event = 'PgSleep'"
        wait_until("a statement waits at the gate", lambda: self.sql(sleeps), every=0.1, details=self.log)

    def open_gate(self, database):
        self.sql("SELECT nextval('gate')", database)

    def log(self):
        return (self.folder / "server.log").read_text()

    def digest(self, table, database, columns="*"):
        if not self.sql(f"SELECT to_regclass('{table}')", database):
            return ""
        rows = f"(SELECT {columns} FROM {table}) t"
        return self.sql(f"SELECT count(*), sum(hashtextextended(t::text, 0)) FROM {rows}", database)

    def expect_equal(self, table="events", database="copy", columns="*"):
        def is_equal():
            return self.digest(table, database, columns) == self.digest(table, "shop", columns)

        wait_until(f"{database}.{table} is equal", is_equal, 180, 0.5, self.log)

    def change_while_killed(self):
        self.server.kill()
        self.sql("DELETE FROM events WHERE n % 7 = 0; UPDATE events SET pad = 'changed' WHERE n % 1000 = 1")

    def trail_records(self):
        offsets = self.server.rest("GET", "/connectors/shop-sink/offsets")["offsets"]
        return offsets[0]["offset"]["kafka_offset"]

    def source_config(self):
        return self.server.rest("GET", "/connectors/shop/config")

    def state_of_events(self, sink):
        [feed] = self.server.rest("GET", f"/highwater/v1/connectors/{sink}/target")["feeds"]
        return next(table["state"] for table in feed["tables"] if table["table"] == "public.events")

    def add_sink(self, settings):
        sink = {"connector.class": "SqlSink", "topics": "shop", "connection.url": self.url("other")}
        self.server.rest("PUT", "/connectors/later/config", sink | {"connection.password": PASSWORD} | settings)

    def start_in_page_order(self, rows_per_poll=20):
        # Small polls keep the source in the middle of the table when its first rows arrive.
        self.replicate("--detach", "--set", "snapshot.read.order=page", "--set", f"snapshot.fetch.size={rows_per_poll}")

        def has_rows():
            return self.digest("events", "copy")[:1] not in ("", "0")

        wait_until("rows have arrived", has_rows, every=0.05, details=self.log)

    def test_a_table_in_page_order_starts_again_and_loses_deleted_rows(self):
        self.start_in_page_order()
        self.change_while_killed()
        self.serve()
        self.replicate("--until-caught-up")
        self.assertEqual(self.digest("events", "copy"), self.digest("events", "shop"))

        # This sink replays the interrupted snapshot, and its marks delete nothing.
        self.add_sink({"begin": "earliest", "snapshot.delete.enabled": "false"})
        self.expect_equal(database="other")

    def test_an_update_without_its_large_value_waits_for_the_restarted_snapshot(self):
        self.sql("TRUNCATE events; ALTER TABLE events ALTER pad SET STORAGE EXTERNAL")
        self.sql(FILL.replace("40000", "8000"))
        self.sql("INSERT INTO events VALUES (gen_random_uuid(), 0, repeat('x', 9000))")
        self.sql(f"{EVENTS}; ALTER TABLE events ALTER pad SET NOT NULL", "copy")
        self.start_in_page_order(rows_per_poll=1)
        self.server.kill()
        self.sql("UPDATE events SET n = -1 WHERE n = 0; UPDATE orders SET note = 'changed'")
        self.serve()
        self.expect_equal()

    def test_a_file_with_a_webhook_keeps_key_order(self):
        hook = {"url": self.receiver.origin, "mode": "copy"}
        self.write({"replica": self.login("copy"), "hook": hook}, tables=["orders"])
        self.apply()
        self.assertNotIn("snapshot.read.order", self.source_config())

    def test_a_table_that_the_destination_leaves_out_is_read_only_when_it_is_wanted(self):
        self.sql("CREATE TABLE before AS SELECT n AS id, pad FROM events LIMIT 2000")
        self.sql("ALTER TABLE before ADD PRIMARY KEY (id)")
        self.write({"sink": self.login("copy") | {"exclude_tables": ["before"]}})
        self.apply()
        self.assertIn("sink: equal", self.highwater("pipeline", "verify"))
        self.assertLess(self.trail_records(), 100)
        self.write({"sink": self.login("copy")})
        self.apply("--yes")
        self.expect_equal("before")

    def test_a_recovery_tells_an_event_webhook_of_every_table(self):
        self.sql("DELETE FROM events WHERE n > 1000")
        hook = {"url": self.receiver.origin, "mode": "events"}
        self.write({"sink": self.login("copy"), "hook": hook}, settings={"snapshot.direct.sink": "shop-sink"})
        self.apply()
        self.highwater("pipeline", "verify")
        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.sql("TRUNCATE events", "copy")
        self.serve()
        self.apply("--recover", "--yes", "--reveal-missing")
        self.sql("INSERT INTO orders VALUES (2, 'new order')")
        wait_until("the row arrives", lambda: "new order" in self.sent(), every=0.2, details=self.log)
        self.assertIn("changes of public.events were lost", self.sent())
        self.expect_equal()

    def test_a_stalled_read_gives_way_to_ddl(self):
        self.start_in_page_order()
        self.server.rest("PUT", "/connectors/shop/pause")
        self.sql("SET lock_timeout = '60s'; ALTER TABLE events ADD COLUMN later int")
        self.server.rest("PUT", "/connectors/shop/resume")
        self.expect_equal()

    def test_a_kill_during_the_load_repeats_only_that_table(self):
        self.sql("CREATE TABLE before AS SELECT n AS id, pad FROM events; ALTER TABLE before ADD PRIMARY KEY (id)")
        self.sql(f"{EVENTS}; ALTER TABLE events ADD CHECK (pass(n = 30000))", "copy")
        self.replicate("--copy", "direct", "--detach")
        self.at_gate("copy")
        self.change_while_killed()
        self.open_gate("copy")
        self.serve()
        self.replicate("--until-caught-up")
        self.expect_equal()
        self.expect_equal("before")
        for table in "before", "events":
            self.assertEqual(self.log().count(f"copied public.{table} directly"), 1, self.log())
        self.assertLess(self.trail_records(), 100)
        self.assertNotIn("differ", self.highwater("status"))

    def test_a_restart_of_the_sink_alone_repeats_the_offer(self):
        self.sql(f"{EVENTS}; ALTER TABLE events ADD CHECK (pass(n = 30000))", "copy")
        self.replicate("--copy", "direct", "--detach")
        self.at_gate("copy")
        self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        self.open_gate("copy")
        self.expect_equal()
        wait_until(
            "the copy is confirmed", lambda: "copied public.events directly" in self.log(), every=0.2, details=self.log
        )

    def test_a_kill_before_the_key_is_built_ends_with_the_key_and_equal_rows(self):
        self.sql(
            """CREATE FUNCTION before_key() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
                   PERFORM public.pass(current_query() LIKE 'ALTER TABLE %events% ADD CONSTRAINT % PRIMARY KEY%'
                                       AND EXISTS (SELECT FROM pg_class WHERE relname = 'events' AND relkind = 'r'
                                                   AND pg_relation_size(oid) > 0));
               END $$;
               CREATE EVENT TRIGGER before_key ON ddl_command_start EXECUTE FUNCTION before_key()""",
            "copy",
        )
        self.replicate("--copy", "direct", "--detach")
        self.at_gate("copy")
        self.change_while_killed()
        self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        self.open_gate("copy")
        self.serve()
        self.expect_equal()
        key = "SELECT conname FROM pg_constraint WHERE conrelid = 'events'::regclass AND contype = 'p'"
        self.assertEqual(self.sql(key, "copy"), "events_pkey")

    def test_a_file_copies_directly_and_later_readers_get_the_rows(self):
        self.sql("DELETE FROM events WHERE n > 4000")
        self.sql(
            """CREATE TYPE mood AS ENUM ('calm', 'cross');
               CREATE TABLE kinds AS SELECT n, 'calm'::mood AS mood, ARRAY[n, NULL] AS list,
                   E'a\\t\\\\.\\n' || pad AS pad,
                   n * interval '1 hour' AS span, 'SECRET' AS secret, 'SECRET' AS private
                   FROM events WHERE n < 3000;
               ALTER TABLE kinds REPLICA IDENTITY FULL;
               CREATE TABLE masked AS SELECT n AS id, pad FROM events WHERE n < 3000;
               ALTER TABLE masked ADD PRIMARY KEY (id);
               CREATE TABLE parts (id int PRIMARY KEY, pad text) PARTITION BY RANGE (id);
               CREATE TABLE parts_1 PARTITION OF parts FOR VALUES FROM (0) TO (2000);
               CREATE TABLE parts_2 PARTITION OF parts DEFAULT;
               INSERT INTO parts SELECT n, pad FROM events WHERE n < 4000"""
        )
        source = {"exclude_columns": ["kinds.secret"], "settings": {"column.mask.with.3.chars": "public.masked.pad"}}
        self.write({"replica": self.login("copy") | {"exclude_columns": ["kinds.private"]}}, **source)
        self.apply()
        self.sql("UPDATE events SET pad = 'changed' WHERE n < 100")
        self.assertIn("replica: equal", self.highwater("pipeline", "verify"))
        for table in "events", "kinds", "masked", "parts_1", "parts_2":
            self.assertIn(f"copied public.{table} directly", self.log())
        self.assertNotIn("SECRET", self.sql("SELECT * FROM kinds LIMIT 1", "copy"))
        self.assertEqual(self.sql("SELECT DISTINCT pad FROM masked", "copy"), "***")
        self.assertNotIn("snapshot.direct", self.export_has_empty_plan())

        # A sink without `begin` would read this complete-looking trail from its first record.
        self.add_sink({})
        self.expect_equal(database="other")
        self.expect_equal("kinds", columns="n, mood, list, pad, span")

    def test_a_reset_sink_gets_the_rows_although_another_reader_has_had_a_baseline(self):
        self.sql("DELETE FROM events WHERE n > 2000")
        self.replicate("--copy", "direct", "--until-caught-up")
        self.add_sink({})
        self.expect_equal(database="other")

        self.highwater("connector", "stop", "shop-sink")
        self.server.rest("DELETE", "/connectors/shop-sink/offsets")
        self.sql("TRUNCATE events", "copy")
        self.highwater("connector", "resume", "shop-sink")
        self.expect_equal()

    def test_only_a_file_of_plain_copies_lists_its_sinks(self):
        self.sql("TRUNCATE events")
        lake = {"url": f"iceberg:{self.folder}/lake"}
        for others, expected in [
            ({"lake": lake}, "shop-lake,shop-replica"),
            ({"other": self.login("other") | {"settings": {"write.mode": "history"}}}, None),
            ({"feed": {"stream": {}}}, None),
        ]:
            self.write({"replica": self.login("copy")} | others)
            self.apply()
            self.assertEqual(self.source_config().get("snapshot.direct.sink"), expected, others)
            self.highwater("pipeline", "delete", "shop", "--yes")
            self.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public", "copy")

    def test_edits_during_a_direct_copy_leave_the_source_alone(self):
        self.sql("DELETE FROM events WHERE n > 2000")
        self.sql(f"{EVENTS}; ALTER TABLE events ADD CHECK (pass(n = 1000))", "copy")
        replica = {"replica": self.login("copy")}
        self.write(replica | {"other": self.login("other")})
        self.apply()
        self.at_gate("copy")
        config = self.source_config()
        self.assertIn("No changes", self.apply())
        self.assertNotIn("snapshot.direct", self.export_has_empty_plan())

        self.sql("DROP DATABASE IF EXISTS third WITH (FORCE); CREATE DATABASE third", "postgres")
        self.open_gate("copy")
        self.write(replica | {"third": self.login("third")})
        self.apply("--yes")
        self.assertEqual(self.source_config(), config)
        self.expect_equal()
        self.expect_equal(database="third")
        self.assertIn("third: equal", self.highwater("pipeline", "verify"))
        self.assertEqual(self.log().count("copied public.events directly"), 1, self.log())
        self.assertNotIn("snapshot.direct", self.export_has_empty_plan())

    def test_a_table_is_not_shown_as_copied_where_the_sink_has_missed_it(self):
        self.sql("DELETE FROM events WHERE n > 2000")
        self.sql(f"{EVENTS}; ALTER TABLE events ADD CHECK (pass(n = 1000))", "copy")
        self.write({"replica": self.login("copy"), "other": self.login("other")})
        self.apply()
        wait_until("the sink is left behind", lambda: "has missed the direct" in self.log(), 180, 0.5, self.log)
        wait_until("the other sink follows", lambda: self.state_of_events("shop-other") == "following", every=0.5)
        self.assertIn(self.state_of_events("shop-replica"), ["waiting", "copying"])

        self.open_gate("copy")
        self.assertIn("replica: equal", self.highwater("pipeline", "verify"))
        wait_until("the sink follows", lambda: self.state_of_events("shop-replica") == "following", every=0.5)

    def test_a_table_with_rows_takes_the_trail_and_other_types_are_converted(self):
        self.sql("CREATE TABLE prices AS SELECT n AS id, n * 0.125 AS price, pad FROM events WHERE n < 3000")
        self.sql("ALTER TABLE prices ADD PRIMARY KEY (id); DELETE FROM events WHERE n > 3000")
        self.sql(f"{EVENTS}; INSERT INTO events VALUES (gen_random_uuid(), 0, 'foreign')", "copy")
        self.sql("CREATE TABLE prices (id int PRIMARY KEY, price text, pad text)", "copy")
        self.assertIn("--overwrite", self.replicate("--copy", "direct", "--detach", code=3))
        self.replicate("--copy", "direct", "--overwrite", "--until-caught-up")
        self.assertIn("events takes the trail, because the target table already has rows", self.log())
        self.assertIn("copied public.prices directly", self.log())
        self.expect_equal()
        self.expect_equal("prices")
