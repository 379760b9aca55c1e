"""Restores, unlogged transactions, stalled replicas and failovers of MariaDB and MySQL."""

# suite: part=recovery/mariadb only=a_crash_is_no_restore
# suite: part=incidents-mariadb full
# suite: part=incidents-mysql skip=earlier_doubt,doubt_starts,gap_during_a_repair mysql=8.4 repeat full

import re
import subprocess

from testing.e2e.recovery.pipeline_case import PipelineCase
from testing.support.mysql import CAPTURE, CAPTURE_PASSWORD, Database
from testing.support.waiting import wait_until

ROWS = "SELECT * FROM orders ORDER BY id"


class History(PipelineCase):
    @classmethod
    def setUpClass(cls):
        cls.target = Database()
        cls.addClassCleanup(cls.target.stop)
        cls.target.start()

    def setUp(self):
        self.source = self.start()
        self.source.run("CREATE DATABASE shop")
        self.write("CREATE TABLE orders (id int PRIMARY KEY, n int); INSERT INTO orders VALUES (1, 1), (2, 2)")
        self.target.run("DROP DATABASE IF EXISTS copy; CREATE DATABASE copy")
        super().setUp()

    def start(self):
        database = Database("--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1")
        self.addCleanup(database.stop)
        database.start()
        return database

    def start_replica(self):
        replica = self.start()
        if replica.is_mariadb:
            change = "RESET MASTER; CHANGE MASTER TO MASTER_USE_GTID = slave_pos, MASTER_HOST = '127.0.0.1'"
            change += f", MASTER_PORT = {self.source.port}, MASTER_USER = 'root'"
        else:
            change = "RESET BINARY LOGS AND GTIDS; CHANGE REPLICATION SOURCE TO SOURCE_AUTO_POSITION = 1"
            change += f", SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {self.source.port}, SOURCE_USER = 'root'"
        replica.run(f"DROP USER {CAPTURE}; {change}; START REPLICA; SET GLOBAL read_only = ON")
        self.await_replica(replica)
        return replica

    def await_replica(self, replica):
        wait_until("the table is replicated", lambda: replica.run("SHOW DATABASES LIKE 'shop'"))
        wait_until("the table is replicated", lambda: replica.run("SHOW TABLES", "shop"))
        wait_until("the rows are replicated", lambda: replica.run(ROWS, "shop") == self.write(ROWS))

    def write(self, sql):
        return self.source.run(sql, "shop")

    def replicate(self, flags="", exit_code=0, ports=None, target_port=None):
        hosts = ",".join(f"127.0.0.1:{port}" for port in ports or [self.source.port])
        target = f"mysql://root@127.0.0.1:{target_port or self.target.port}/copy"
        command = f"highwater replicate mysql://{CAPTURE}:{CAPTURE_PASSWORD}@{hosts}/shop {target}"
        return self.run_command(f"{command} --until-caught-up {flags}", exit_code)

    def await_equal_copy(self):
        wait_until(
            "the copy is equal",
            lambda: self.target.run(ROWS, "copy") == self.write(ROWS),
            every=0.3,
            details=lambda: self.status() + self.status("shop-sink"),
        )

    def while_killed(self, script):
        """Kills the source, runs a script in its folder, and starts it again."""
        for command in "kill", "start":
            print(command, file=self.source.child.stdin, flush=True)
            self.source.child.stdout.readline()
            if command == "kill":
                subprocess.run(["sh", "-ec", script], cwd=self.source.folder, check=True)

    def purge(self):
        statements = f"PURGE BINARY LOGS TO '{self.source.log_end()[0]}'; SHOW BINARY LOGS"
        wait_until("the logs are purged", lambda: len(self.write(statements).splitlines()) == 1)

    def start_over(self):
        plan = self.run_command("highwater offsets set shop --to snapshot --dry-run")
        self.run_command(re.findall(r"^ *apply +(highwater .*)", plan, re.MULTILINE)[0])
        self.replicate()

    def test_a_crash_is_no_restore_and_a_restore_revives_tables_without_lost_values(self):
        self.write("CREATE TABLE people (id int PRIMARY KEY, name text); INSERT INTO people VALUES (1, 'a')")
        self.replicate()
        self.while_killed("cp -a data saved")
        self.write("DROP TABLE people; ALTER TABLE orders DROP n, ADD note text; UPDATE orders SET note = 'lost'")
        self.replicate()
        self.run_command("highwater connector stop shop")
        self.while_killed("rm -r data; mv saved data")
        self.write(";".join(f"INSERT INTO orders VALUES ({n}, 0)" for n in range(3, 40)))
        self.server.rest("PUT", "/connectors/shop/resume")
        self.shows("MYSQL_LOG_RESET")
        self.start_over()
        self.write("ALTER TABLE orders ADD note text; INSERT INTO people VALUES (2, 'b')")
        self.replicate()
        for query in "SELECT id, n, note FROM orders ORDER BY id", "SELECT * FROM people ORDER BY id":
            self.assertEqual(self.target.run(query, "copy"), self.write(query))

    def test_a_restore_is_noticed_after_its_first_files_were_purged(self):
        self.replicate()
        self.while_killed("cp -a data saved")
        self.write("INSERT INTO orders VALUES (3, 3); INSERT INTO orders VALUES (4, 4)")
        self.replicate()
        self.run_command("highwater connector stop shop")
        self.while_killed("rm -r data; mv saved data")
        self.write("INSERT INTO orders VALUES (5, 5); FLUSH BINARY LOGS")
        self.purge()
        self.write("INSERT INTO orders VALUES (6, 6); INSERT INTO orders VALUES (7, 7)")
        self.server.rest("PUT", "/connectors/shop/resume")
        self.shows("MYSQL_LOG_RESET")

    def test_a_restore_that_passes_the_position_and_is_purged_waits(self):
        self.replicate()
        self.while_killed("cp -a data saved")
        self.write("INSERT INTO orders VALUES (3, 3)")
        self.replicate()
        self.run_command("highwater connector stop shop")
        self.while_killed("rm -r data; mv saved data")
        self.write("".join(f"INSERT INTO orders VALUES ({n}, 0); FLUSH BINARY LOGS;" for n in range(4, 9)))
        self.purge()
        self.server.rest("PUT", "/connectors/shop/resume")
        self.shows("MYSQL_HISTORY_UNPROVEN")
        plan = self.run_command("highwater pipeline recover shop", exit_code=3)
        self.assertIn("1 extra", plan)
        self.assertNotIn("by itself", plan)
        self.run_command("highwater pipeline recover shop --yes")
        self.await_equal_copy()

    def test_a_reset_and_purge_that_end_at_the_same_gtids_put_the_tables_in_doubt(self):
        reset = "RESET MASTER" if self.source.is_mariadb else "RESET BINARY LOGS AND GTIDS"
        self.write(f"{reset}; UPDATE orders SET n = 5")
        self.replicate()
        self.run_command("highwater connector stop shop")
        self.write(f"{reset}; UPDATE orders SET n = 6; FLUSH BINARY LOGS")
        self.purge()
        self.run_command("highwater connector resume shop")
        self.assertIn("MYSQL_HISTORY_DOUBTFUL", self.replicate(exit_code=1))
        self.assertIn("2 different", self.run_command("highwater pipeline recover shop", exit_code=3))
        self.run_command("highwater pipeline recover shop --yes")
        self.await_equal_copy()

    def test_a_purge_does_not_end_an_earlier_doubt(self):
        self.replicate()
        self.skip_gtids(500, "DELETE FROM orders")
        self.assertIn("MYSQL_HISTORY_DOUBTFUL", self.replicate(exit_code=1))
        self.run_command("highwater connector stop shop")
        self.write("INSERT INTO orders VALUES (3, 3); FLUSH BINARY LOGS")
        self.purge()
        self.server.rest("PUT", "/connectors/shop/resume")
        self.shows("FAILED")
        plan = self.run_command("highwater pipeline recover shop", exit_code=3)
        self.assertNotIn("by itself", plan)
        self.assertIn("2 extra", plan)

    def test_a_restore_renews_every_id_and_keeps_a_renamed_column_hidden(self):
        def ids():
            versions = self.run_command("highwater topic read shop.schema --output json")
            return set(re.findall(r'"id\\?":\\?"(\w{16})', versions))

        self.write("CREATE TABLE people (id int PRIMARY KEY, card text); INSERT INTO people VALUES (1, 'secret')")
        self.replicate("--exclude-columns people.card")
        self.write("ALTER TABLE people RENAME COLUMN card TO old")
        self.replicate()
        self.while_killed("cp -a data saved")
        self.write("ALTER TABLE orders RENAME COLUMN n TO m; UPDATE orders SET m = 9")
        self.replicate()
        self.run_command("highwater connector stop shop")
        self.while_killed("rm -r data; mv saved data")
        before = ids()
        self.run_command("highwater pipeline recover shop --yes")
        # Two tables, with two columns each.
        self.assertEqual(len(ids() - before), 6)
        self.run_command("highwater connector restart shop")
        self.write("INSERT INTO people VALUES (2, 'secret')")
        self.run_command("highwater pipeline verify")
        self.assertEqual(self.target.run("SELECT id, n FROM orders ORDER BY id", "copy"), self.write(ROWS))
        self.assertNotIn("secret", self.run_command("highwater topic read shop"))

    def skip_gtids(self, number, unlogged):
        if not self.source.is_mariadb:
            self.skipTest("needs MariaDB")
        logged = f"SET sql_log_bin = 1, gtid_seq_no = {number}; INSERT INTO orders VALUES ({number}, 0)"
        self.write(f"SET sql_log_bin = 0; {unlogged}; {logged}")

    def test_a_doubt_starts_the_audit_which_repairs_nothing_and_takes_one_command(self):
        def audit():
            return self.server.rest("GET", "/highwater/v1/connectors/shop-sink/overview").get("audit") or {}

        self.replicate("--sink-set audit.repair.enabled=true --sink-set audit.busy.percent=100")
        wait_until("the first pass has ended", lambda: audit().get("matched") == 1, details=lambda: str(audit()))
        self.skip_gtids(500, "UPDATE orders SET n = 7 WHERE id = 1")
        wait_until("the audit finds the row", lambda: audit().get("different") == 1, details=lambda: str(audit()))
        self.assertIn("1 different", self.run_command("highwater pipeline recover shop", exit_code=3))
        self.run_command("highwater pipeline recover shop --yes")
        self.replicate()
        self.await_equal_copy()

    def test_a_gap_during_a_repair_is_not_lost_with_the_doubt_that_it_ends(self):
        def rows_read():
            [table] = self.server.rest("GET", "/highwater/v1/connectors/shop/snapshots")["tables"]
            return table["state"] != "stale" and int(table.get("rows") or 0) > 0

        self.write("INSERT INTO orders VALUES " + ",".join(f"({n}, 0)" for n in range(3, 200)))
        self.replicate()
        self.run_command("highwater connector patch shop incremental.snapshot.chunk.size=1")
        self.skip_gtids(500, "SELECT 1")
        self.shows("MYSQL_HISTORY_DOUBTFUL")
        self.run_command("highwater snapshot shop shop.orders")
        wait_until("the first row has been read", rows_read)
        self.skip_gtids(900, "UPDATE orders SET n = 7 WHERE id = 1")
        # The read starts over. If it had ended already, the table is in doubt again.
        self.assertIn("equal", self.run_command("highwater pipeline verify || highwater pipeline recover shop --yes"))
        self.await_equal_copy()

    def test_transactions_that_the_log_never_had_withhold_caught_up(self):
        self.replicate()
        self.write("SET sql_log_bin = 0; INSERT INTO orders VALUES (3, 3)")
        if self.source.is_mariadb:
            self.write("SET gtid_seq_no = 500; INSERT INTO orders VALUES (4, 4)")
            self.assertIn("MYSQL_HISTORY_DOUBTFUL", self.replicate(exit_code=1))
            self.run_command("highwater snapshot shop shop.orders")
            self.replicate()
        else:
            self.write("SET GLOBAL gtid_purged = '+aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa:1-9'; FLUSH BINARY LOGS")
            self.shows("MYSQL_UNLOGGED_TRANSACTIONS")
            self.start_over()
        self.await_equal_copy()

    def test_a_replica_that_does_not_replay_is_reported(self):
        replica = self.start_replica()
        self.replicate(ports=[replica.port])
        self.assertNotIn("MYSQL_SOURCE_STALLED", self.status())
        replica.run("STOP REPLICA SQL_THREAD")
        self.write("INSERT INTO orders VALUES (3, 3)")
        self.shows("MYSQL_SOURCE_STALLED")
        replica.run("START REPLICA")
        self.clears("MYSQL_SOURCE_STALLED")
        self.await_equal_copy()

    def test_of_several_hosts_the_writable_one_is_used_before_and_after_a_failover(self):
        replica = self.start_replica()
        ports = [replica.port, self.source.port]
        self.replicate(ports=ports)
        self.write("INSERT INTO orders VALUES (3, 3)")
        self.await_replica(replica)
        self.source.stop()
        self.shows("is read-only")
        self.source = replica
        if replica.is_mariadb:
            self.write(f"GRANT SLAVE MONITOR ON *.* TO {CAPTURE}")
        self.write("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = OFF; INSERT INTO orders VALUES (4, 4)")
        self.replicate(ports=ports)
        self.await_equal_copy()
        self.assertNotIn("warnings", self.task()["highwater"]["facts"])

    def test_a_silent_target_is_given_up(self):
        self.replicate(target_port=self.relay(self.target.port))
        self.relayed.silence()
        self.write("INSERT INTO orders VALUES (3, 3)")
        self.await_equal_copy()

    def test_a_connection_limit_is_named(self):
        self.replicate()
        self.write(f"ALTER USER {CAPTURE} WITH MAX_USER_CONNECTIONS 1")
        self.server.run("highwater connector restart shop")
        self.shows("MYSQL_CONNECTION_LIMIT")
        self.write(f"ALTER USER {CAPTURE} WITH MAX_USER_CONNECTIONS 0; INSERT INTO orders VALUES (3, 3)")
        self.await_equal_copy()
