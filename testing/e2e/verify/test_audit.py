"""Checks that the audit finds the differences that exist, and no others, while the source is written."""

# suite: part=verify only=a_planted_difference
# suite: part=audit full

import itertools
import random
import re
import subprocess
import threading
from collections.abc import Callable
from typing import Any

from testing.e2e.verify.engines import ENVIRONMENT, TIMEOUT, Schema, postgres_server
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.waiting import wait_until

AUDITED = "--sink-set audit.enabled=true --sink-set audit.busy.percent=100 --sink-set audit.interval.ms=1000"


class Audit(ReplicateTest):
    def start(self, source: Schema, target: Schema, flags: str = "") -> None:
        self.addCleanup(self.paste, "Remove", self.replicate(source, target, f"--until-caught-up {AUDITED} {flags}"))
        [self.sink] = [name for name in self.server.rest("GET", "/connectors") if name != source.name]

    def audit(self) -> dict[str, Any]:
        return self.server.rest("GET", f"/highwater/v1/connectors/{self.sink}/overview").get("audit") or {}

    def status(self) -> str:
        return self.shell("highwater status")

    def until(self, what: str, holds: Callable[[dict[str, Any]], object]) -> None:
        wait_until(what, lambda: holds(self.audit()), every=0.2, details=self.audit)

    def passes_without_alarm(self, count: int) -> None:
        starts = {self.audit().get("matched_since")}

        def has_passed(audit: dict[str, Any]) -> bool:
            self.assertFalse(audit.get("different"), audit)
            starts.add(audit.get("matched_since"))
            return len(starts - {None}) > count

        self.until(f"{count} more passes have ended", has_passed)

    def write(self, source: Schema, statements: Callable[[int], str]) -> Callable[[], None]:
        """Runs statements until the returned function is called."""
        client = subprocess.Popen(
            source.client(), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, env=ENVIRONMENT, text=True, bufsize=1
        )
        stopped = threading.Event()

        def feed() -> None:
            assert client.stdin
            with client.stdin:
                for number in itertools.takewhile(lambda _: not stopped.wait(0.02), itertools.count()):
                    print(statements(number), file=client.stdin)

        def stop() -> None:
            stopped.set()
            self.assertEqual(client.wait(TIMEOUT), 0)

        threading.Thread(target=feed, daemon=True).start()
        self.addCleanup(stop)
        return stop

    def repair(self) -> None:
        [command] = set(re.findall(r"highwater pipeline repair .*", self.status()))
        self.shell(f"{command} --yes")
        self.until("the difference has cleared", lambda audit: audit["state"] != "different")

    def test_a_planted_difference_is_found_survives_a_restart_and_clears(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.start(source, target, "--exclude-columns orders.note")
        stop = self.write(source, lambda number: f"UPDATE orders SET n = {number % 2} WHERE id = 1;")
        self.passes_without_alarm(1)
        target.run("UPDATE orders SET n = 9 WHERE id = 2")
        self.until("the difference is found", lambda audit: audit["state"] == "different")
        stop()
        self.server.stop()
        self.server.start()
        self.assertEqual(self.audit()["state"], "different")
        status = wait_until("the pipeline runs", lambda: re.match(r"(?s).*tables that differ.*", self.status()))[0]
        self.assertRegex(status, r"public.orders: rows differ: 1 different\n +row +different id=2 in n\n")
        self.assertRegex(status, r"degraded .*\(tables that differ\)")
        metric = f'highwater_audit_tables{{connector="{self.sink}",state="different"}} 1'
        wait_until("the metric shows it", lambda: metric in self.server.text("/metrics"))
        self.repair()
        self.until("all tables match", lambda audit: audit["state"] == "matched")
        self.assertIn("all 2 tables matched within the last", self.status())
        self.shell(f"highwater connector patch {self.sink} audit.enabled=false")
        self.until("the result is removed", lambda audit: not audit)

    def test_a_table_that_is_never_copied_does_not_match(self) -> None:
        source, target = self.pair("postgres", "postgres")
        # Only the source's warning can make the audit look again within this interval.
        self.start(source, target, "--set slot.watch.interval.ms=500 --sink-set audit.interval.ms=3600000")
        self.until("all tables match", lambda audit: audit.get("state") == "matched")

        source.run("CREATE UNLOGGED TABLE drafts (id int PRIMARY KEY); INSERT INTO drafts VALUES (1)")
        self.until("the table is counted", lambda audit: audit["uncopied"] == 1)
        self.assertRegex(self.status(), "2 of 3 tables matched .*; 1 table is not copied")

        source.run("ALTER TABLE drafts SET LOGGED")
        self.until("it has matched too", lambda audit: audit["matched"] == 3 and audit["coverage"] == 1)
        [feed] = self.server.rest("GET", f"/highwater/v1/connectors/{self.sink}/target")["feeds"]
        self.assertEqual([table["audit"]["state"] for table in feed["tables"]], ["matched"] * 3)

    def test_periodic_checks_keep_their_sessions_and_replace_lost_ones(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.start(source, target, "--schema full --set slot.watch.interval.ms=100 --sink-set audit.enabled=false")
        own = """FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'highwater'
            AND backend_type = 'client backend'"""
        reused = f"SELECT count(*) {own} AND state = 'idle' AND query_start > backend_start + '9s'"

        wait_until("the source keeps two sessions, and the sink one", lambda: source.run(reused) == "3", every=0.5)
        source.run(f"SELECT pg_terminate_backend(pid) {own}; CREATE INDEX later ON orders (n)")
        wait_until("the index follows", lambda: target.run("SELECT to_regclass('later')"), every=0.5)

        self.doCleanups()
        wait_until("no session is left", lambda: source.run(f"SELECT count(*) {own}") == "0")

    def test_an_audit_that_cannot_log_in_stalls(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.start(source, target)
        self.until("all tables match", lambda audit: audit.get("state") == "matched")

        Schema("postgres", "postgres").run(f"ALTER DATABASE {target.name} ALLOW_CONNECTIONS false")
        metric = f'highwater_audit_stalled{{connector="{self.sink}"}} 1'
        wait_until("the metric shows it", lambda: metric in self.server.text("/metrics"), TIMEOUT, every=1)
        self.assertIn("stalled because", self.status())

        Schema("postgres", "postgres").run(f"ALTER DATABASE {target.name} ALLOW_CONNECTIONS true")
        wait_until("it advances again", lambda: not self.audit()["stalled"], TIMEOUT, every=1)

    def test_migrations_are_no_difference_but_a_dropped_copy_is(self) -> None:
        for engines in (("postgres", "mysql"), ("mysql", "postgres")):
            source, target = self.pair(*engines)
            self.start(source, target, "--exclude-columns orders.note")
            self.write(source, lambda number: f"INSERT INTO orders (id, n) VALUES ({number + 9}, 0);")
            for migration in (
                "ALTER TABLE orders ADD level int NOT NULL DEFAULT 7",
                "ALTER TABLE orders RENAME COLUMN note TO remark",
                "CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1)",
                "ALTER TABLE late RENAME TO later",
            ):
                source.run(migration)
                self.passes_without_alarm(2)
            self.replicate(source, target, "--until-caught-up")
            target.run(f"DROP TABLE {'' if target.engine == 'mysql' else source.name + '.'}later")
            self.until("the missing table is found", lambda audit: audit["state"] == "different")
            self.repair()
            self.until("all tables match", lambda audit: audit["state"] == "matched")
            self.doCleanups()

    def test_all_planted_differences_are_found_under_pgbench_and_no_others(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        pgbench = f"{postgres_server()[1]}/pgbench"
        subprocess.run([pgbench, "-iq", source.url()], env=ENVIRONMENT, check=True, capture_output=True)
        source.run("ALTER TABLE pgbench_history REPLICA IDENTITY FULL; DELETE FROM pgbench_accounts WHERE aid > 5000")
        self.start(source, target)
        # The sink would repair a row that pgbench updates, so pgbench gets only the lower accounts.
        script = self.folder / "pgbench.sql"
        shown = subprocess.run([pgbench, "--show-script=tpcb-like"], check=True, capture_output=True, text=True)
        script.write_text(shown.stderr.replace("100000 * :scale", "4000"))
        load = subprocess.Popen(
            [pgbench, "-n", "-c2", "-R50", "-T3600", "-f", script, source.url()],
            env=ENVIRONMENT, stdout=subprocess.DEVNULL,
        )  # fmt: skip
        self.addCleanup(load.wait)
        self.addCleanup(load.terminate)
        self.passes_without_alarm(2)
        self.until("three tables match", lambda audit: self.assertFalse(audit["different"]) or audit["matched"] == 3)
        self.assertIn("public.pgbench_history: it has no usable key", self.status())
        keys = [str(key) for key in random.Random(1).sample(range(4001, 5001), 70)]
        target.run(f"""BEGIN; DELETE FROM pgbench_accounts WHERE aid IN ({",".join(keys[:30])});
            UPDATE pgbench_accounts SET abalance = 1 WHERE aid IN ({",".join(keys[30:])});
            INSERT INTO pgbench_accounts (aid) SELECT generate_series(-29, 0); COMMIT""")
        expected = [("public.pgbench_accounts", "rows differ: 30 missing, 30 extra, 40 different")]
        self.until(
            "exactly the planted differences are found",
            lambda audit: [(it["table"], it["what"]) for it in audit["tables"] if it["do"]] == expected,
        )
        self.repair()
        self.passes_without_alarm(1)
        self.assertIsNone(load.poll())
