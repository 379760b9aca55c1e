"""Causes that pass, with PostgreSQL: the copy ends equal without a command."""

# suite: part=incidents-causes full

import subprocess
from pathlib import Path

from testing.e2e.recovery.pipeline_case import PipelineCase
from testing.support.paths import POSTGRES_SCRIPT
from testing.support.postgres_source import Cluster
from testing.support.waiting import wait_until

ROWS = "SELECT * FROM orders ORDER BY id"


class Causes(PipelineCase):
    def setUp(self):
        self.database = Cluster()
        self.addCleanup(self.database.stop)
        self.database.run("CREATE DATABASE shop; CREATE DATABASE copy; CREATE ROLE cdc SUPERUSER LOGIN PASSWORD 'a'")
        self.write("CREATE TABLE orders (id serial PRIMARY KEY, n int); INSERT INTO orders (n) VALUES (1)")
        super().setUp()

    def write(self, sql):
        return self.database.run(sql, "shop")

    def replicate(self, flags="", source=None, target=None):
        ports = (ports or [self.database.port] for ports in (source, target))
        hosts = (",".join(f"127.0.0.1:{port}" for port in each) for each in ports)
        urls = "postgres://cdc:a@{}/shop postgres://postgres:secret@{}/copy".format(*hosts)
        return self.run_command(f"highwater replicate {urls} --until-caught-up {flags}")

    def flows(self):
        self.write("INSERT INTO orders (n) VALUES (2)")
        wait_until(
            "the copy is equal",
            lambda: self.database.run(ROWS, "copy") == self.write(ROWS),
            every=0.3,
            details=lambda: self.status() + self.status("shop-sink"),
        )

    def test_of_several_hosts_the_primary_is_used_and_its_slot_is_reported_as_unsafe(self):
        follow = [POSTGRES_SCRIPT, "follow", self.database.folder, self.database.port]
        ports = [subprocess.check_output(follow, text=True).strip(), self.database.port]
        self.replicate(source=ports, target=ports)
        self.flows()
        version = int(self.write("SHOW server_version_num"))
        risk = "synchronized_standby_slots is empty" if version >= 170_000 else "the slot is not a failover slot"
        wait_until("the doctor warns", lambda: risk in str(self.server.rest("GET", "/highwater/v1/doctor")))
        self.assertEqual(risk in self.status(), version >= 170_000)

    def test_a_dead_session_on_the_slot_is_ended(self):
        self.database.run("ALTER ROLE cdc SET wal_sender_timeout = 0")
        self.replicate("--set status.update.interval.ms=500", source=[self.relay(self.database.port)])
        self.relayed.silence()
        self.run_command("highwater connector restart shop")
        self.flows()
        # A new process knows the session only by its mark and its silence.
        self.relayed.silence()
        self.server.kill()
        self.server.start()
        self.flows()

    def test_a_silent_target_is_given_up(self):
        self.replicate(target=[self.relay(self.database.port)])
        self.relayed.silence()
        self.flows()

    def test_a_silent_target_is_given_up_after_a_rotation_of_its_password(self):
        secret = self.server.folder / "secrets" / "password"
        secret.write_text("secret")
        self.replicate(target=[self.relay(self.database.port)])
        self.run_command(f"highwater connector patch shop-sink 'connection.password=${{file:{secret}}}'")
        self.flows()
        self.write("ALTER ROLE postgres PASSWORD 'rotated'")
        self.relayed.silence()
        self.write("INSERT INTO orders (n) VALUES (3)")
        wait_until("the probe is rejected", lambda: "rejects a second login" in Path(self.server.log).read_text())
        secret.write_text("rotated")
        self.flows()

    def test_a_long_statement_is_awaited(self):
        self.replicate()
        self.database.run(
            """CREATE SEQUENCE attempts;
            CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN PERFORM nextval(''attempts''), pg_sleep(70); RETURN NEW; END';
            CREATE TRIGGER slow AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION slow();
            ALTER TABLE orders ENABLE ALWAYS TRIGGER slow""",
            "copy",
        )
        self.flows()
        self.assertEqual(self.database.run("SELECT last_value FROM attempts", "copy"), "1")

    def test_a_connection_limit_is_named(self):
        self.replicate()
        self.write("ALTER TABLE orders OWNER TO cdc; ALTER ROLE cdc NOSUPERUSER REPLICATION CONNECTION LIMIT 0")
        self.server.run("highwater connector restart shop")
        self.shows("a connection limit is reached")
        self.write("ALTER ROLE cdc CONNECTION LIMIT -1")
        self.flows()

    def end_kept_sessions(self) -> None:
        """The periodic checks would otherwise log in again only after ten minutes."""
        kept = "usename = 'cdc' AND backend_type = 'client backend'"
        self.write(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {kept}")

    def test_background_checks_use_a_rotated_password(self):
        secret = self.server.folder / "secrets" / "password"
        secret.write_text("a")
        self.replicate(f"--set slot.watch.interval.ms=1000 --set 'database.password=${{file:{secret}}}'")
        reader = "SELECT active_pid FROM pg_replication_slots"
        before = self.write(reader)
        self.write("ALTER ROLE cdc PASSWORD 'b'")
        self.end_kept_sessions()
        self.shows("the last check of the tables failed")
        secret.write_text("b")
        self.clears("the last check of the tables failed")
        self.assertEqual(self.write(reader), before)
        self.write("ALTER SYSTEM SET max_slot_wal_keep_size = '512MB'; SELECT pg_reload_conf()")
        self.shows("PG_RETENTION_SHORT")

    def test_the_schema_follows_after_a_rotation_of_both_passwords(self):
        source, target = (self.server.folder / "secrets" / name for name in ("source", "target"))
        source.write_text("a")
        target.write_text("secret")
        self.replicate("--schema full")
        secrets = f"'schema.source.password=${{file:{source}}}' 'connection.password=${{file:{target}}}'"
        self.run_command(f"highwater connector patch shop-sink {secrets}")
        self.flows()
        self.write("ALTER ROLE cdc PASSWORD 'b'; ALTER ROLE postgres PASSWORD 'c'")
        self.end_kept_sessions()
        self.shows("do not follow the source", "shop-sink")
        target.write_text("c")
        source.write_text("b")
        self.write("CREATE INDEX later ON orders (n)")
        wait_until("the index follows", lambda: self.database.run("SELECT to_regclass('later')", "copy"), every=0.5)

    def test_a_replaced_server_does_not_claim_the_checkpoint(self):
        self.replicate()
        replaced = self.server
        replaced.kill()
        self.server = self.serve()
        self.replicate("--overwrite --set slot.adopt=resnapshot")
        self.flows()
        claim = "SELECT epoch, owner FROM highwater_offsets"
        before = self.database.run(claim, "copy")
        self.server = replaced
        replaced.start()
        self.shows("SINK_SUPERSEDED", "shop-sink")
        self.assertEqual(self.database.run(claim, "copy"), before)
