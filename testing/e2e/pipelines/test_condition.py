"""Every view shows a pipeline's one condition, and the lines that a remedy gives for its file work."""

# suite: full

import json
import re
from typing import Any

from testing.e2e.pipelines.unattended import UnattendedTest
from testing.support.health import assert_views_agree
from testing.support.waiting import wait_until

INDENTED = re.compile(r"^( +)([\w.-]+):(?: (.+))?$")


class Condition(UnattendedTest):
    def agree(self, condition: str) -> Any:
        return assert_views_agree([self.server], "shop", condition)

    def follow_lines(self, remedy: str) -> None:
        """Merges the first lines of a remedy into the file, and runs the command after them."""
        found = re.search(r"into (\S+):\n(.*?)\n +then run (highwater pipeline apply [^\s;,]+)", remedy, re.DOTALL)
        assert found, remedy
        self.assertEqual(found[1], str(self.file))

        document = json.loads(self.file.read_text())
        parents = {0: document}
        for line in found[2].splitlines():
            indent, key, value = INDENTED.findall(line)[0]
            parent = parents[max(depth for depth in parents if depth < len(indent))]
            if value:
                parent[key] = value.strip('"')
            else:
                parents[len(indent)] = parent.setdefault(key, {})

        self.file.write_text(json.dumps(document))
        self.highwater(*found[3].split()[1:])

    def test_the_lines_of_a_remedy_repair_the_pipeline(self) -> None:
        self.write({"copy": self.login("copy")}, tables=["orders"])
        self.run_file()
        self.expect("orders", "1|old order")
        self.agree("running")

        self.sql("ALTER TABLE orders ADD CHECK (id <> 2)", "copy")
        self.sql("INSERT INTO orders VALUES (2, 'rejected'), (3, 'next')")
        self.agree("broken")
        views = [self.server.run(command).stdout for command in (["status"], ["doctor"], ["pipeline", "show"])]
        for text in *views, re.sub("<[^>]*>", "", self.server.text("/console/pipelines/shop")):
            self.assertIn("errors.tolerance: all", text)
            self.assertNotIn("connector patch", text)

        self.follow_lines(views[0])
        self.expect("orders", "1|old order\n3|next")
        self.highwater("status")

    def test_the_lines_that_run_prints_repair_a_source(self) -> None:
        self.write({"copy": self.login("copy")}, settings={"table.change.handling.mode": "fail"})
        self.run_file()
        self.expect("orders", "1|old order")

        self.sql("ALTER TABLE orders ALTER note TYPE varchar(20) USING upper(note); INSERT INTO orders VALUES (2, 'b')")
        wait_until("run prints the remedy", lambda: "pipeline apply" in self.log(), details=self.log)
        self.follow_lines(self.log())
        self.expect("orders", "1|OLD ORDER\n2|b")
        self.agree("running")

    def test_missing_and_resting_parts(self) -> None:
        self.serve()
        self.write({"hook": self.hook(), "app": {"stream": {}}})
        self.apply()

        self.highwater("connector", "pause", "shop")
        self.assertTrue(self.agree("paused")["needs_attention"])
        self.highwater("pipeline", "resume")
        self.agree("running")
        self.assertIn("add --source", self.highwater("pipeline", "pause"))
        self.says("status", "1 paused")
        self.assertFalse(self.agree("paused")["needs_attention"])
        self.highwater("pipeline", "pause", "--source")
        self.says("status", "2 paused")
        self.assertFalse(self.agree("paused")["needs_attention"])
        self.highwater("pipeline", "resume")

        for route in "/services/v2/stream/shop-app", "/connectors/shop-hook":
            self.server.rest("DELETE", route)
            self.assertIn(route.rpartition("/")[2], self.agree("degraded")["sentence"])
            self.apply()
            self.agree("running")

        self.server.rest("DELETE", "/connectors/shop")
        self.agree("broken")
        self.highwater("status")

    def test_a_selected_table_that_is_not_captured(self) -> None:
        self.serve()
        self.write({"hook": self.hook()}, settings={"trail.freshness.interval.ms": "1000"})
        self.apply()

        self.sql("CREATE UNLOGGED TABLE refunds (id int PRIMARY KEY)")
        self.assertIn("refunds", self.agree("degraded")["concerns"][0]["what"])
        self.sql("ALTER TABLE refunds SET LOGGED")
        self.agree("running")

    def test_a_renamed_table_until_the_file_has_its_name(self) -> None:
        self.serve()
        self.write({"copy": self.login("copy")}, tables=["orders"])
        self.apply()
        self.expect("orders", "1|old order")

        self.sql("ALTER TABLE orders RENAME TO sales; INSERT INTO sales VALUES (2, 'new')")
        self.says("pipeline show", "former name")
        self.agree("degraded")
        self.write({"copy": self.login("copy")}, tables=["sales"])
        self.apply()
        self.agree("running")

    def test_a_file_that_was_never_applied_or_is_gone(self) -> None:
        self.use_folder()
        self.write({"hook": self.hook()}, tables=["ordrs"])
        self.follow()
        self.says("status", "ordrs")
        self.highwater("status", "--check", code=1)
        self.assertIn('needs_attention="true"', self.server.text("/metrics"))
        self.assertIn("ordrs", self.server.text("/console/"))

        self.write({"hook": self.hook()}, tables=["orders"])
        self.is_applied()
        self.file.unlink()
        self.assertIn("is gone", self.agree("degraded")["sentence"])

    def test_a_plan_advises_no_flags(self) -> None:
        self.serve()
        self.sql("CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (9, 'own')", "copy")
        self.write({"copy": self.login("copy")})
        refusal = self.highwater("pipeline", "plan", self.file, code=3)
        self.assertIn("overwrite: true", refusal)
        self.assertNotIn("--overwrite", refusal)

        self.sql("CREATE VIEW notes AS SELECT note FROM orders; ALTER TABLE orders ADD CHECK (id > 0)")
        self.write({"copy": self.login("other") | {"schema": "tables"}})
        plan = self.apply("--output", "json")
        self.assertIn("schema: full", plan)
        self.assertNotIn("--schema", plan)
