"""Checks that a repair makes one copy equal, and that no other reader takes its records for changes."""

# suite: part=verify only=only_the_differing_rows
# suite: part=audit full

import json
from typing import Any

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.waiting import wait_until

ROWS = "SELECT * FROM orders ORDER BY id"
DAMAGE = """DELETE FROM orders WHERE id = 1; UPDATE orders SET n = 9 WHERE id = 2;
    INSERT INTO orders VALUES (7, 7, 'extra');"""


class Repair(ReplicateTest):
    def start(self, source: Schema, target: Schema, flags: str = "") -> None:
        source.run("INSERT INTO orders VALUES (3, 0, 'untouched')")
        self.addCleanup(self.paste, "Remove", self.replicate(source, target, f"--until-caught-up {flags}"))
        self.name, self.sink = source.name, f"{source.name}-sink"

    def change(self, source: Schema, target: Schema, sql: str) -> str:
        """Runs statements in the target, where MySQL's database is a schema."""
        in_schema = (source.engine, target.engine) == ("mysql", "postgres")
        return target.run(f"SET search_path = {source.name}; {sql}" if in_schema else sql)

    def repair(self, exit_code: int = 0) -> str:
        """Repairs after a comparison that does not wait for lag, and returns the plan's sentences."""
        route = f"/highwater/v1/connectors/{self.sink}"

        def result() -> Any:
            def finished() -> Any:
                status = self.server.rest("GET", f"{route}/verify")
                return status if status["state"] != "running" else None

            return wait_until("the comparison ends", finished, every=0.2)

        self.server.rest("POST", f"{route}/verify", {"recheck_seconds": 0})
        result()
        plan = self.server.rest("GET", f"{route}/repair")
        self.server.rest("POST", f"{route}/repair", {"comparison": plan["comparison"]})
        after = result()
        self.assertEqual(after["state"], "different" if exit_code else "equal", after)
        return " ".join(table["sentence"] for table in plan["tables"])

    def test_only_the_differing_rows_are_read_and_only_for_one_sink(self) -> None:
        for engines in (("postgres", "postgres"), ("mysql", "mysql")):
            source, target = self.pair(*engines)
            self.start(source, target)
            self.assertEqual(self.server.rest("GET", f"/connectors/{self.sink}/config")["audit.enabled"], "true")
            self.shell(f"highwater stream create {self.name} --trail {self.name}")
            target.run(DAMAGE)
            self.assertEqual(self.repair(), "Read 2 rows again, and remove 1 row that only the target has.")
            self.assertEqual(target.run(ROWS), source.run(ROWS))
            records = self.server.rest("GET", f"/highwater/v1/topics/{self.name}/records?from=0&limit=100")["records"]
            named = [it for it in records if {"name": "hw.repair", "value": self.sink} in it["headers"]]
            self.assertEqual([json.loads(it["value"])["op"] for it in named], ["ddl", "r", "r"])
            source.run("INSERT INTO orders VALUES (4, 0, 'later')")
            # A stream that delivered the repair would end before the later row.
            count = len(records) - len(named) + 1
            printed = self.shell(f"highwater stream tail {self.name} --begin earliest --count {count}")
            self.assertIn("later", printed)
            self.doCleanups()

    def test_the_command_asks_first(self) -> None:
        source, target = self.pair("postgres", "mysql")
        self.start(source, target)
        target.run(DAMAGE)
        printed = self.shell("highwater pipeline verify --recheck 0s", 1)
        self.assertRegex(printed, rf"run highwater pipeline repair {self.name}, .*highwater snapshot")
        self.assertRegex(self.shell("highwater pipeline repair", 3), r"(?s)remove 1 row.*--yes")
        self.assertIn("extra", target.run(ROWS))
        self.assertIn("equal", self.shell(f"highwater pipeline repair {self.name} --yes"))
        self.assertNotIn("extra", target.run(ROWS))

    def test_a_repair_that_is_killed_succeeds_when_it_is_repeated(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run("""CREATE TABLE log AS SELECT generate_series(1, 3000) n; ALTER TABLE log REPLICA IDENTITY FULL""")
        self.start(source, target)
        target.run(f"{DAMAGE} DELETE FROM log WHERE n = 1")
        route = f"/highwater/v1/connectors/{self.sink}"
        self.shell(f"highwater pipeline verify {self.name} --recheck 0s", 1)
        plan = self.server.rest("GET", f"{route}/repair")
        self.assertIn("Empty the copy", str(plan))
        self.server.rest("POST", f"{route}/repair", {"comparison": plan["comparison"]})
        records = f"/highwater/v1/topics/{self.name}/records?from=3000&limit=100"
        wait_until("the repair has begun", lambda: "hw.repair" in str(self.server.rest("GET", records)))
        self.server.kill()
        self.server.start()
        self.replicate(source, target)
        self.shell(f"highwater pipeline repair {self.name} --recheck 0s --yes")
        for rows in (ROWS, "SELECT count(*), sum(n) FROM log"):
            self.assertEqual(target.run(rows), source.run(rows))

    def test_many_rows_odd_keys_partitions_and_tables_without_a_key(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run(r"""
            CREATE TABLE odd (a text, b date, PRIMARY KEY (a, b)); INSERT INTO odd VALUES ('it''s \ :x', '2020-01-02');
            CREATE TABLE log (n int); ALTER TABLE log REPLICA IDENTITY FULL; INSERT INTO log VALUES (1), (1);
            CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY RANGE (id);
            CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10);
            CREATE TABLE high PARTITION OF parts FOR VALUES FROM (10) TO (20); INSERT INTO parts VALUES (1), (11);
            INSERT INTO other SELECT generate_series(1, 3000)""")
        self.start(source, target)
        target.run("""UPDATE odd SET a = a || '"'; INSERT INTO log VALUES (2); UPDATE parts SET id = id + 1;
            DELETE FROM other WHERE id % 2 = 0""")
        self.assertIn("Read 1,500 rows again.", self.repair())
        self.assertEqual(target.run("SELECT * FROM log"), "1\n1")

    def test_a_target_that_skips_deletes_keeps_its_extra_rows(self) -> None:
        source, target = self.pair("mysql", "postgres")
        self.start(source, target, "--sink-set delete.enabled=false")
        self.change(source, target, DAMAGE)
        self.assertIn("extra rows stay", self.repair(exit_code=1))
        self.assertEqual(self.change(source, target, "SELECT id, n FROM orders ORDER BY id"), "1|0\n2|0\n3|0\n7|7")

    def test_the_rows_of_another_connector_stay(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.start(source, target)
        shard = Schema.create("postgres")
        shard.run("CREATE TABLE orders (id int PRIMARY KEY, n int, note varchar(20))")
        shard.run("INSERT INTO orders VALUES (8, 0, 'shard')")
        merging = "--sink-set truncate.enabled=false --sink-set snapshot.delete.enabled=false"
        self.addCleanup(self.paste, "Remove", self.replicate(shard, target, f"--until-caught-up {merging}"))
        self.assertIn("other tables or connectors", self.repair(exit_code=1))
        self.assertIn("shard", target.run(ROWS))

    def test_the_automatic_repair_removes_no_row(self) -> None:
        source, target = self.pair("postgres", "postgres")
        settings = ("audit.repair.enabled=true", "audit.busy.percent=100", "audit.interval.ms=1000")
        self.start(source, target, " ".join(f"--sink-set {it}" for it in settings))
        target.run(DAMAGE)
        expected = source.run(ROWS) + "\n7|7|extra"
        wait_until("the rows are repaired", lambda: target.run(ROWS) == expected, every=0.2)
