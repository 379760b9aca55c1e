"""Runs `highwater replicate` against real databases, and the commands that it prints."""

# suite: part=verify only=own_target
# suite: part=replicate-command full

import itertools
import json
import re
import signal
import subprocess
import threading
from contextlib import contextmanager

from testing.e2e.verify.engines import TIMEOUT, USER, Schema, binary, mysql_server
from testing.e2e.verify.replicate_test import TABLES, ReplicateTest
from testing.e2e.verify.test_verify import TYPES, of
from testing.support import processes
from testing.support.waiting import wait_until


class Replicate(ReplicateTest):
    def assert_nothing_was_created(self, source):
        self.assertEqual([it for it in self.server.rest("GET", "/connectors") if it.split("-")[0] == source.name], [])
        if source.engine == "postgres":
            slots = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"
            self.assertEqual(source.run(f"{slots} UNION SELECT pubname FROM pg_publication"), "")

    @contextmanager
    def writing(self, source):
        """Updates one row without a pause. Its values repeat, so `verify` finds a match at any lag."""
        with subprocess.Popen(source.client(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            stop = threading.Event()

            def write():
                while not stop.wait(0.005):
                    print("UPDATE orders SET n = (n + 1) % 7 WHERE id = 1; SELECT 1;", file=client.stdin, flush=True)
                    client.stdout.readline()

            writer = threading.Thread(target=write)
            writer.start()
            try:
                yield
            finally:
                stop.set()
                writer.join()

    def follow(self, engines):
        source, target = self.pair(*engines)
        copy = f"{source.name}.orders" if engines == ("mysql", "postgres") else "orders"
        for number, (*types, values) in enumerate(TYPES):
            rows = ", ".join(f"({at}, {of(source, it)})" for at, it in enumerate((*values, "NULL")))
            create = f"CREATE TABLE t{number} (id int PRIMARY KEY, v {of(source, types)})"
            source.run(f"{create}; INSERT INTO t{number} VALUES {rows}")
        printed = self.replicate(source, target)
        self.paste("Verify", printed, "--recheck 0s")
        self.shell(f"highwater connector pause {source.name}-sink && highwater connector stop {source.name}")
        source.run("INSERT INTO orders VALUES (3, 0, 'later'); DELETE FROM orders WHERE id = 2")
        with self.writing(source):
            self.assertIn("Resumed replicating", self.replicate(source, target))
            self.assertEqual(target.run(f"SELECT id FROM {copy} ORDER BY id").split(), ["1", "3"])
            self.paste("Verify", printed)
        self.paste("Remove", printed)
        if source.engine == "postgres":
            self.assertEqual(source.run("SELECT count(*) FROM pg_publication"), "0")
        return source, target, copy

    def test_postgres_to_mysql(self):
        self.follow(("postgres", "mysql"))

    def test_mysql_to_postgres_and_again_after_removal(self):
        source, target, copy = self.follow(("mysql", "postgres"))
        target.run(f"DELETE FROM {copy} WHERE id = 3; INSERT INTO {copy} VALUES (9, 9, 'stale')")
        self.paste("Verify", self.replicate(source, target, "--until-caught-up --overwrite"), "--recheck 0s")

    def test_removal_forgets_a_table_that_is_named_like_a_bookkeeping_row(self):
        source, target = self.pair("postgres", "postgres")
        flags = "--tables orders --sink-set 'table.name.format=*${source.table}' --until-caught-up"
        self.replicate(source, target, flags)
        registered = "SELECT target_table FROM highwater_tables WHERE source_table <> ''"
        self.assertEqual(target.run(registered), "*orders")
        self.shell(f"highwater pipeline delete {source.name} --yes")
        # The bookkeeping tables are dropped only if no row remains.
        self.assertEqual(target.run("SELECT to_regclass('highwater_tables') IS NULL"), "t")

    def test_a_second_run_keeps_the_tables_and_passwords(self):
        source, target = self.pair("postgres", "postgres")
        flags = "--sink-set 'table.name.format=copy_${source.table}' --sink-set write.mode=soft_delete"
        self.replicate(source, target, f"--tables 'ord*' {flags} --detach")
        printed = self.replicate(source.url(USER), target.url(f"{USER}:wrong"), "--detach")
        self.assertNotIn("replacing", printed)
        self.assertIn("LOGIN_REFUSED", self.replicate(source, target.url(f"{USER}:wrong"), exit_code=4))
        source.run("DELETE FROM orders WHERE id = 2")
        lines = self.replicate(source, target, "--until-caught-up --output json 2>/dev/null").splitlines()
        self.assertTrue(json.loads(lines[-1])["caught_up"])
        self.assertEqual(target.run("SELECT to_regclass('copy_orders'), to_regclass('copy_other')"), "copy_orders|")
        self.paste("Verify", printed, "--recheck 0s")
        self.assertIn("another trail or target", self.replicate(source, Schema.create("postgres"), exit_code=3))
        self.assertIn("circulate", self.replicate(target, source, exit_code=3))

    def test_a_new_sink_gets_the_rows_that_the_trail_no_longer_has(self):
        source, target = self.pair("postgres", "postgres")
        self.shell(f"highwater capture {source.url()} --count 0")
        # Without a replica identity, this table is not captured.
        source.run("CREATE TABLE keyless (id int)")
        offsets = f"/connectors/{source.name}/offsets"
        wait_until("the snapshot ends", lambda: "streaming" in str(self.server.rest("GET", offsets)))
        self.assertIn("captures other tables", self.replicate(source, target, "--tables other", exit_code=3))
        printed = self.replicate(source, target)
        self.assertEqual(self.shell(f"highwater topic read {source.name}").count("snapshot_end"), 2)
        self.assertIn("public.keyless is not captured", printed)
        self.paste("Verify", printed, "--recheck 0s --tables orders,other")

    def wait_for_recreation(self, source):
        status = f"/connectors/{source.name}-sink/status"
        wait_until("the sink warns", lambda: "recreated" in str(self.server.rest("GET", status)))

    def test_a_dropped_copy_is_refilled(self):
        for engines in (("postgres", "mysql"), ("mysql", "postgres")):
            source, target = self.pair(*engines)
            schema = f"{source.name}." if target.engine == "postgres" else ""
            printed = self.replicate(source, target)
            self.assertNotIn("again", printed + self.replicate(source, target))
            for dropped, change, cause in (
                (f"{schema}orders", "", "orders was dropped in the target; reading 1 of"),
                (f"{schema}orders", "INSERT INTO orders (id) VALUES (3)", "orders was dropped"),
                (f"{schema}orders, {schema}other, highwater_offsets, highwater_tables", "", ""),
            ):
                target.run(f"DROP TABLE {dropped}")
                source.run(change)
                if change:
                    self.wait_for_recreation(source)
                    self.server.stop()
                    self.server.start()
                self.assertIn(cause, self.replicate(source, target))
                self.paste("Verify", printed, "--recheck 0s")
            self.paste("Remove", printed)

    def test_a_dropped_copy_is_an_error_without_snapshots(self):
        source, target = self.pair("postgres", "postgres")
        self.replicate(source, target, "--until-caught-up --set snapshot.mode=no_data")
        source.run("INSERT INTO orders (id) VALUES (3)")
        self.replicate(source, target)
        target.run("DROP TABLE orders")
        self.shell(re.search("highwater snapshot .*", self.replicate(source, target, exit_code=1))[0])
        self.paste("Verify", self.replicate(source, target), "--recheck 0s --tables orders")

    def test_a_dropped_archive_is_not_refilled_on_every_run(self):
        source, target = self.pair("mysql", "postgres")
        source.run("CREATE TABLE bag (n int); INSERT INTO bag VALUES (1)")
        flags, bag = "--until-caught-up --set skipped.operations=d", f"{source.name}.bag"
        self.replicate(source, target, flags)
        target.run(f"DROP TABLE {bag}")
        source.run("INSERT INTO bag VALUES (2)")
        printed = self.replicate(source, target, flags, 1)
        self.assertEqual(target.run(f"TABLE {bag}").split(), ["2"])
        target.run(f"DELETE FROM {bag}")
        self.shell(re.search(r"highwater snapshot \S+ \S+ --wait", printed)[0])
        target.run(re.search("DELETE FROM .*'", self.shell(f"highwater connector show {source.name}-sink"))[0])
        self.replicate(source, target, flags)
        self.assertEqual(target.run(f"TABLE {bag} ORDER BY n").split(), ["1", "2"])

    def test_the_source_is_never_its_own_target(self):
        for engine in ("postgres", "mysql"):
            source, target = self.pair(engine, engine)
            self.assertIn("captures", self.replicate(source, source.url(host="localhost"), "--overwrite", 3))
            self.assert_nothing_was_created(source)
        for flags in (
            f"--tables 'orders,{target.name}.*'",
            f"--sink-set 'table.name.format={source.name}.x_${{source.table}}'",
            f"--sink-set 'collection.name.format={source.name}.${{source.table}}'",
        ):
            self.assertIn("captures", self.replicate(source, target, flags, 3))
        twin = Schema.create("mysql")
        twin.run(TABLES)
        self.assertIn("both be written", self.replicate(source, target, f"--tables orders,{twin.name}.orders", 3))
        self.assert_nothing_was_created(source)

    def test_the_target_is_checked_first(self):
        mysql_server().run("CREATE USER writer IDENTIFIED BY 'w'")
        for engine in ("postgres", "mysql"):
            source, target = self.pair("postgres", engine)
            target.run(
                "CREATE ROLE writer LOGIN PASSWORD 'w'"
                if engine == "postgres"
                else f"GRANT SELECT ON {target.name}.* TO writer"
            )
            self.assertIn("LOGIN_REFUSED", self.replicate(source, target.url("writer:x"), exit_code=4))
            self.replicate(source, target.url() + "x", exit_code=6)
            printed = self.replicate(source, target.url("writer:w"), exit_code=4)
            target.run(TABLES)
            self.assertIn("--overwrite", self.replicate(source, target, exit_code=3))
            self.assert_nothing_was_created(source)
            target.run("DROP TABLE orders, other;" + "".join(re.findall("GRANT .*;", printed)))
            self.paste("Remove", self.replicate(source, target.url("writer:w")))

    def test_an_old_trail_is_not_replayed(self):
        source, target = self.pair("postgres", "postgres")
        self.shell(
            f"highwater capture {source.url()} --count 1 && highwater connector delete {source.name} --drop-slot"
        )
        printed = self.replicate(source, target, exit_code=3)
        self.shell(re.search("highwater topic delete .*", printed)[0])
        self.paste("Verify", self.replicate(source, target), "--recheck 0s")

    def test_a_signal_stops_the_foreground_server(self):
        source, target = self.pair("postgres", "postgres")
        http, kafka = processes.free_ports(2)
        command = [binary(), "replicate", source.url(), target.url(), "--data-dir", self.folder / "foreground"]
        command += ["--http-listen", f"127.0.0.1:{http}", "--kafka-listen", f"127.0.0.1:{kafka}"]
        for flags, exit_code in (([], 0), (["--until-caught-up"], 1)):
            with subprocess.Popen(
                [*command, *flags], env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
            ) as child:
                lines = list(itertools.takewhile(lambda line: "Ctrl-C" not in line, child.stdout))
                child.send_signal(signal.SIGINT)
                self.assertEqual(child.wait(TIMEOUT), exit_code, [*lines, child.stdout.read()])
