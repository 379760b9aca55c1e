"""Reaches PostgreSQL through PgBouncer, whose server sessions an application shares."""

# suite: part=verify-pooler full

from dataclasses import dataclass

from testing.e2e.verify.audited import FAST_AUDIT, await_audit
from testing.e2e.verify.engines import Schema, postgres_server
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.pgbouncer import PgBouncer
from testing.support.waiting import wait_until

SHOP = r"""CREATE TABLE orders (id serial PRIMARY KEY, note text, made timestamptz DEFAULT '2020-01-01 00:00Z');
    CREATE TABLE lines (id int PRIMARY KEY, owner int REFERENCES orders);
    CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM orders;
    INSERT INTO orders (note) SELECT 'a\' FROM generate_series(1, 50); INSERT INTO lines VALUES (1, 1);"""
# The sink's statements would be wrong under these.
DEFAULTS = [
    "timezone = 'Europe/Berlin'",
    "standard_conforming_strings = off",
    "default_transaction_isolation = serializable",
]
# Everything that can outlast a transaction. PgBouncer sets the name, and each transaction its isolation.
SESSION_STATE = """SELECT name, setting FROM pg_settings WHERE source = 'session' AND setting <> reset_val
        AND name NOT IN ('application_name', 'transaction_isolation');
    SELECT current_setting('highwater.schema', true) WHERE current_setting('highwater.schema', true) <> '';
    SELECT locktype FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid();
    SELECT name FROM pg_prepared_statements; SELECT name FROM pg_cursors;
    SELECT relname FROM pg_class WHERE relnamespace = pg_my_temp_schema()"""
SOURCE_PARAMETERS = """options, replication, intervalstyle, extra_float_digits, bytea_output, search_path,
    quote_all_identifiers, array_nulls, default_transaction_isolation, default_transaction_read_only,
    statement_timeout, idle_in_transaction_session_timeout""".replace("\n", "")
FULL = "--schema full --until-caught-up"


@dataclass
class Pooled(Schema):
    pooler: PgBouncer

    def url(self, login: str = "", host: str = "") -> str:
        return self.pooler.url(self.name)


class Pooler(ReplicateTest):
    def pooled(self, database: Schema, mode: str = "transaction", size: int = 1, more: str = "") -> Pooled:
        pooler = PgBouncer(postgres_server()[0], mode, size, more)
        self.addCleanup(pooler.stop)
        return Pooled(database.engine, database.name, pooler)

    def shop(self, mode: str = "transaction", size: int = 1) -> tuple[Schema, Pooled]:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        source.run(SHOP)
        for setting in DEFAULTS:
            target.run(f"ALTER DATABASE {target.name} SET {setting}")
        return source, self.pooled(target, mode, size)

    def copy_and_change(self, source: Schema, target: Pooled, flags: str = "") -> None:
        printed = self.replicate(source, target, f"{FULL} {flags} {' '.join(FAST_AUDIT)}")
        self.addCleanup(self.paste, "Remove", printed)
        source.run(r"""UPDATE orders SET note = 'b\' WHERE id < 20; DELETE FROM orders WHERE id > 40;
            ALTER TABLE orders ADD rank int DEFAULT 7; CREATE INDEX ranked ON orders (rank);
            CREATE TABLE "odd\" (id int PRIMARY KEY); INSERT INTO "odd\" VALUES (1)""")
        self.replicate(source, target, FULL)

        self.assertEqual(target.run("SELECT count(*), sum(rank), to_regclass('ranked') FROM orders"), "40|280|ranked")
        self.paste("Verify", printed, "--recheck 0s")
        await_audit(self.server, f"{source.name}-sink", matched=3)
        self.assertEqual(target.run(SESSION_STATE), "")
        self.assertRaisesRegex(RuntimeError, "foreign key", target.run, "INSERT INTO lines VALUES (9, 99)")

    def test_a_pipeline_leaves_nothing_in_one_shared_session(self) -> None:
        self.copy_and_change(*self.shop())

    def test_a_direct_copy_needs_no_second_server_session(self) -> None:
        self.copy_and_change(*self.shop(), "--copy direct")

    def test_each_transaction_may_get_another_session(self) -> None:
        source, target = self.shop(size=3)
        resetting = "server_round_robin = 1\nmin_pool_size = 3\nserver_reset_query_always = 1"
        self.copy_and_change(source, self.pooled(target, size=3, more=resetting))

    def test_session_mode(self) -> None:
        self.copy_and_change(*self.shop("session", 10))

    def test_statement_mode_is_refused_until_the_mode_is_changed(self) -> None:
        source, target = self.shop("statement")
        printed = self.replicate(source, target, FULL, 1)
        self.assertIn("pooler does not allow transactions", printed)
        self.assertEqual(target.run(SESSION_STATE), "")

        target.pooler.set_mode("transaction")
        self.copy_and_change(source, target)

    def test_a_cutover_that_changes_the_search_path_of_an_old_session(self) -> None:
        source, target = self.shop()
        target.run(f"ALTER DATABASE {target.name} RESET ALL")
        source.run(f"CREATE SCHEMA app; ALTER DATABASE {source.name} SET search_path = app, public")
        self.replicate(source, target, FULL)
        self.shell(f"highwater cutover {source.url()} {target.url()}")

        self.assertEqual(target.run("SELECT count(*) FROM public.totals"), "1")
        homes = "SELECT DISTINCT relnamespace::regnamespace FROM pg_class WHERE relname ~ '^highwater_'"
        self.assertEqual(target.run(homes), "app")
        self.assertEqual(target.run(SESSION_STATE), "")

    def test_schema_changes_wait_for_the_lease_of_another_session(self) -> None:
        source, target = self.shop()
        self.addCleanup(self.paste, "Remove", self.replicate(source, target, FULL))
        lease = f"""INSERT INTO highwater_tables VALUES
            ('{source.name}-sink', '^lease', 'other ' || extract(epoch FROM now()), '')
            ON CONFLICT DO NOTHING RETURNING extract(epoch FROM now())"""
        taken = float(wait_until("the lease is free", lambda: target.run(lease)))
        source.run("CREATE INDEX noted ON orders (note)")

        found = "SELECT extract(epoch FROM now()) WHERE to_regclass('noted') IS NOT NULL"
        created = float(wait_until("the index arrives", lambda: target.run(found), seconds=180, every=1))
        self.assertGreaterEqual(created - taken, 30)

    def test_a_source_is_refused_although_the_pooler_ignores_its_startup_options(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        source.run(f"{SHOP} ALTER DATABASE {source.name} SET lc_monetary = 'POSIX'")
        pooled = self.pooled(source, more=f"ignore_startup_parameters = {SOURCE_PARAMETERS}")

        for flags, exit_code in (("--schema full --dry-run", 3), ("--until-caught-up", 1)):
            self.assertIn("connection pooler", self.replicate(pooled, target, flags, exit_code))
            self.assertEqual(pooled.run(SESSION_STATE), "")
