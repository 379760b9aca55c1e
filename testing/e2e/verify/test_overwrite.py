"""Checks that only `highwater allow-overwrite` lets a pipeline replace a live database or an earlier copy."""

# suite: part=cutover/overwrite full
# suite: part=cutover/overwrite-mysql-8.4 only=in_mysql mysql=8.4 full repeat

import json
import re
import tempfile
from pathlib import Path

from testing.e2e.verify.engines import Schema, binary
from testing.e2e.verify.test_cutover import CutoverTest
from testing.support.server import Server
from testing.support.waiting import wait_until

IDS = "SELECT id FROM orders ORDER BY id"
LIVE = "1\n2\n100"
WRITE = "INSERT INTO orders (id) VALUES (100)"
DROP_MARKERS = "DROP TABLE highwater_offsets, highwater_tables, highwater_snapshot_keys"


class Overwrite(CutoverTest):
    def file(self, source: Schema, target: Schema, name: str = "", key: str = "moved") -> Path:
        destinations = {key: {"url": target.url(), "overwrite": True}}
        pipeline = {"name": name or source.name, "source": {"url": source.url()}, "destinations": destinations}
        path = self.folder / f"{pipeline['name']}-{key}.yaml"
        path.write_text(json.dumps(pipeline))
        return path

    def apply(self, file: Path, exit_code: int = 0, flags: str = "") -> str:
        return self.shell(f"highwater pipeline apply {file} --yes {flags}", exit_code)

    def expect(self, target: Schema, ids: str) -> None:
        wait_until(f"the target has {ids}", lambda: target.run(IDS) == ids)

    def moved(self, engine: str) -> tuple[Schema, Schema, Path]:
        """Overwrites a database with a file, cuts over, and lets an application write."""
        source, target = self.pair(engine, engine)
        target.run(
            "CREATE TABLE orders (id int PRIMARY KEY, n int, note varchar(20)); INSERT INTO orders (id) VALUES (9)"
        )
        file = self.file(source, target)
        self.apply(file)
        self.command("cutover", source, target)
        target.run(WRITE)
        return source, target, file

    def lose_data_folder(self) -> str:
        """Starts an empty server, and returns the flag that reaches it."""
        server = Server(binary(), self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(server.stop)
        server.start()
        return f"--url http://{server.http}"

    def failure(self, sink: str) -> str:
        show = f"highwater connector show {sink} || true"
        wait_until("the sink refuses", lambda: "CUTOVER_REFUSED" in self.shell(show))
        return self.shell(show)

    def finished_move(self, engine: str) -> None:
        source, target, file = self.moved(engine)
        self.assertIn("was cut over", self.apply(self.file(source, target, key="renamed"), 3))
        self.command("cutover", source, target, "--finish")
        self.assertIn("was cut over", self.apply(file, 3))
        self.assertIn("was cut over", self.replicate(source, target, "--overwrite --name other --detach", 3))
        self.shell(f"highwater pipeline show {source.name}", 6)
        refusal = self.apply(file, 3)
        self.assertEqual(target.run(IDS), LIVE)

        self.allow(refusal)
        self.apply(file)
        self.expect(target, "1\n2")

        self.shell(f"highwater pipeline delete {source.name} --yes")
        self.assertIn("used or outdated", self.allow(refusal, 3))
        self.apply(file, 3)

    def test_a_finished_move_in_postgres(self) -> None:
        self.finished_move("postgres")

    def test_a_finished_move_in_mysql(self) -> None:
        self.finished_move("mysql")

    def test_consent_lets_another_source_replace_a_finished_move_in_mysql_and_postgres(self) -> None:
        for engine in "mysql", "postgres":
            source, target, file = self.moved(engine)
            self.command("cutover", source, target, "--finish")
            other, _ = self.pair(engine, engine)
            self.allow(self.replicate(other, target, "--overwrite --until-caught-up", 3))
            self.replicate(other, target, "--overwrite --until-caught-up")
            self.assertEqual(target.run(IDS), "1\n2")

            target.run("DELETE FROM orders")
            self.assertRegex(self.apply(file, 3), "was cut over.*orders")

    def raw_sink(self, engine: str) -> None:
        source, target, _ = self.moved(engine)
        self.shell(f"highwater pipeline delete {source.name} --yes")
        # The application has emptied one table, and has added another.
        extra = "CREATE TABLE extra (id int PRIMARY KEY); INSERT INTO extra VALUES ({})"
        target.run(f"DELETE FROM orders; {extra.format(100)}")
        source.run(extra.format(1))
        spare = Schema.create(engine)
        for table in "orders", "extra":
            name = f"{source.name}{table}"
            self.replicate(source, spare, f"--name {name} --tables {table} --until-caught-up")
            config = {"connector.class": "SqlSink", "topics": name, "connection.url": target.url()}
            self.server.rest("POST", "/connectors", {"name": f"{name}-raw", "config": config})
            refusal = self.failure(f"{name}-raw")
        self.assertEqual(target.run(f"{IDS}; SELECT id FROM extra"), "100")

        [commands] = re.findall(r"run (highwater allow-overwrite .*, and then highwater connector \w+ \S+)", refusal)
        self.shell(commands.replace("TARGET_URL", target.url()).replace(", and then", " &&"))
        wait_until("the sink has written", lambda: target.run("SELECT id FROM extra") == "1")
        self.shell(f"highwater connector restart {source.name}orders-raw || true")
        self.failure(f"{source.name}orders-raw")
        self.assertEqual(target.run(IDS), "")

    def test_a_raw_sink_in_postgres(self) -> None:
        self.raw_sink("postgres")

    def test_a_raw_sink_in_mysql(self) -> None:
        self.raw_sink("mysql")

    def once(self, engine: str) -> tuple[Schema, Schema, Path]:
        source, target = self.pair(engine, engine)
        file = self.file(source, target)
        self.apply(file)
        self.shell(f"highwater pipeline verify {source.name} && highwater pipeline delete {source.name} --yes")
        target.run(WRITE)
        self.assertIn("only once", self.apply(self.file(source, target, name="renamed"), 3))
        self.allow(self.apply(file, 3))
        self.assertEqual(target.run(IDS), LIVE)
        self.apply(file)
        self.expect(target, "1\n2")
        return source, target, file

    def test_a_file_overwrites_once_in_postgres(self) -> None:
        self.once("postgres")

    def test_a_file_overwrites_once_in_mysql_also_without_its_data_folder(self) -> None:
        source, target, file = self.once("mysql")
        self.shell(f"highwater pipeline verify {source.name} && highwater pipeline pause {source.name}")
        target.run(WRITE)
        at = self.lose_data_folder()
        self.assertIn("--recover", self.apply(file, 3, at))
        self.assertEqual(target.run(IDS), LIVE)
        self.apply(file, 0, f"{at} --recover --reveal-missing")
        self.expect(target, "1\n2")

    def test_no_recovery_covers_an_unfinished_cutover_in_mysql(self) -> None:
        _, target, file = self.moved("mysql")
        at = self.lose_data_folder()
        for flags in at, f"{at} --recover --reveal-missing":
            self.assertIn("was cut over", self.apply(file, 3, flags))
        self.assertEqual(target.run(IDS), LIVE)

    def test_the_data_folder_protects_a_target_without_markers(self) -> None:
        source, target, file = self.moved("postgres")
        self.command("cutover", source, target, "--finish")
        target.run(DROP_MARKERS)
        self.assertNotIn("cutover:", self.shell("highwater pipeline list"))
        self.apply(file, 3)
        refusal = self.replicate(source, target, "--overwrite --detach", 3)
        self.assertEqual(target.run(IDS), LIVE)
        self.allow(refusal)
        self.replicate(source, target, "--overwrite --until-caught-up")
        self.assertEqual(target.run(IDS), "1\n2")

    def test_the_data_folder_protects_a_target_that_was_cut_over_under_another_host_name(self) -> None:
        source, target = self.pair("postgres", "postgres")
        file = self.file(source, target)
        self.apply(file)
        alias = target.url().replace("127.0.0.1", "localhost")
        cutover = f"highwater cutover {source.url()} {alias} --name {source.name}"
        self.shell(f"{cutover} && {cutover} --finish")
        target.run(f"{WRITE}; {DROP_MARKERS}")

        self.assertIn("was cut over", self.apply(file, 3))
        self.assertEqual(target.run(IDS), LIVE)

    def test_a_restart_of_run_after_the_move_ends_with_the_reason(self) -> None:
        source, target, file = self.moved("postgres")
        self.command("cutover", source, target, "--finish")
        empty = Server(binary(), self.enterContext(tempfile.TemporaryDirectory()))
        flags = " ".join([*empty.home.flags(), "--http-listen", empty.http])
        self.assertIn("the move is finished", self.shell(f"highwater run {file} --yes {flags}", 3))
        self.assertEqual(target.run(IDS), LIVE)

    def test_a_move_in_stages_protects_each_stage_in_mysql_and_postgres(self) -> None:
        for engine in "mysql", "postgres":
            source, target = self.pair(engine, engine)
            source.run("INSERT INTO other VALUES (1)")
            for table, left_out in ("orders", "other"), ("other", "orders"):
                self.replicate(source, target, f"--tables {table} --until-caught-up")
                self.command("cutover", source, target, f"--accept 'table {source.table(left_out)}'")
                self.command("cutover", source, target, "--finish")
                target.run(f"DELETE FROM {table}")
            self.assertRegex(self.replicate(source, target, "--overwrite --detach", 3), "orders, .*other")

    def test_another_default_schema_does_not_hide_the_cutover(self) -> None:
        source, target, _ = self.moved("postgres")
        target.run("CREATE SCHEMA own")
        flags = "--overwrite --detach --name other --sink-set 'table.name.format=public.${source.table}'"
        elsewhere = target.url().replace("127.0.0.1", "localhost") + "?currentSchema=own"
        self.assertIn("was cut over", self.replicate(source, f"'{elsewhere}'", flags, 3))
