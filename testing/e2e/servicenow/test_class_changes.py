"""Pipelines whose rows change their class, and so move between the tables of a hierarchy."""

# suite: part=servicenow-classes skip=.Long. full packages=
# suite: part=servicenow-classes-long only=.Long. full packages=

import json
from typing import Any

from testing.e2e.pipelines import test_servicenow_stock as stock
from testing.support.barrier import await_barrier
from testing.support.waiting import wait_until

COMPUTER = "cmdb_ci_computer"
SERVER = "cmdb_ci_server"
LINUX = "cmdb_ci_linux_server"
WINDOWS = "cmdb_ci_win_server"
LIMIT = "snow.class.changes.max.rows"
WARNING = "rows that change their class may remain"
QUICK_FAILURE = {"snow.retry.max.attempts": "1", "snow.source.batch.size": "1", "snow.source.overlap.seconds": "2"}


class Case(stock.Case):
    def set_class(self, name: str, *rows: str) -> None:
        for row in rows:
            self.write(row, "cmdb_ci", sys_class_name=name)

    def switch(self, **switches: object) -> None:
        self.instance.steer("switches", switches)

    def fail_requests(self, text: str) -> None:
        self.instance.steer("faults", [{"fault": {"status": 503}, "on": text, "times": 1_000}])

    def copied(self, table: str) -> list[str]:
        return sorted(self.sql(f"SELECT sys_id FROM {table}").split())

    def deletes(self) -> list[str]:
        """Returns the table and the ID of each delete in the trail, once that has caught up."""
        await_barrier(self.server, "itsm")
        lines = self.highwater("topic", "read", "itsm", "--output", "json").splitlines()
        values = [json.loads(json.loads(line)["value"]) for line in lines]
        return sorted(f"{it['source']['table']} {it['before']['sys_id']}" for it in values if it["op"] == "d")

    def status(self) -> str:
        await_barrier(self.server, "itsm")
        return " ".join(self.highwater("connector", "show", "itsm").split())

    def start(self, *tables: str, **source: Any) -> str:
        output = self.apply(tables=list(tables), **source)
        await_barrier(self.server, "itsm")
        return " ".join(output.split())


class Moves(Case):
    def test_a_row_leaves_exactly_the_copies_of_its_old_tables(self) -> None:
        self.set_class(LINUX, "switched", "downgraded", "returned", "deleted")
        self.set_class(SERVER, "upgraded")
        self.set_class(COMPUTER, "stranger")
        self.assertNotIn(WARNING, self.start(SERVER, LINUX, WINDOWS))

        self.server.kill()
        # Neither the audit nor its permission is needed.
        self.switch(forbidden_tables=["sys_audit"])
        self.set_class(WINDOWS, "switched", "returned")
        self.set_class(COMPUTER, "downgraded", "deleted")
        self.set_class(LINUX, "upgraded", "returned")
        self.set_class("cmdb_ci", "stranger")
        self.instance.ask("DELETE", "/api/now/table/cmdb_ci/deleted")
        self.serve()

        self.verify()
        self.assertEqual(self.copied(SERVER), ["returned", "switched", "upgraded"])
        self.assertEqual([self.copied(LINUX), self.copied(WINDOWS)], [["returned", "upgraded"], ["switched"]])
        expected = [f"{LINUX} {row}" for row in ("deleted", "downgraded", "switched")]
        self.assertEqual(self.deletes(), [*expected, f"{SERVER} deleted", f"{SERVER} downgraded"])


class Long(Case):
    def test_an_incident_becomes_a_problem_and_returns_without_a_barrier(self) -> None:
        self.instance.steer("define", {"table": "task", "field": "sys_class_name", "internal_type": "string"})
        self.write("ticket", state="1")
        self.start("incident", "task", settings={"snow.source.overlap.seconds": "2"})
        self.verify()

        for name, copies in ("problem", "0"), ("incident", "1"), ("task", "0"):
            self.write("ticket", "task", sys_class_name=name)
            wait_until(f"the ticket is a {name}", lambda copies=copies: self.cell("ticket", "count(*)") == copies)
        self.verify()
        self.assertEqual(self.deletes(), ["incident ticket"] * 2)

    def test_a_row_moves_during_an_interrupted_snapshot(self) -> None:
        rows = [f"{number:02x}" for number in range(12)]
        self.set_class(LINUX, *rows)
        second_page = "sys_id>03^ORDERBYsys_id"
        self.instance.steer("faults", [{"fault": {"slow": 50_000}, "on": second_page, "times": 1}])
        self.apply({"feed": {"stream": {}}}, tables=[LINUX], settings={"snow.source.batch.size": "4"})
        wait_until("the first page is read", lambda: second_page in str(self.instance.steer("journal")))
        wait_until("it is in the trail", lambda: '"sys_id":"03"' in self.highwater("topic", "read", "itsm"))

        self.set_class(WINDOWS, "01", "0a")
        self.server.kill()
        self.serve()
        self.assertEqual(self.deletes(), [f"{LINUX} 01"])

    def test_a_hidden_row_is_never_deleted(self) -> None:
        self.set_class(SERVER, "hidden", "filtered", "gone")
        # The user cannot list the subclasses of the table, so the task does not know them.
        denied = ["sys_db_object.super_class.name"]
        self.switch(unmatched_columns=denied)
        self.start(SERVER)

        self.switch(
            unmatched_columns=denied, hidden_rows={SERVER: "sys_id=hidden"}, filtered_rows={SERVER: "sys_id=filtered"}
        )
        self.set_class(LINUX, "hidden", "filtered")
        self.set_class(COMPUTER, "gone")
        self.assertEqual(self.deletes(), [f"{SERVER} gone"])

    def test_a_missing_permission_is_a_warning_and_a_grant_delivers_the_delete(self) -> None:
        self.set_class(LINUX, "moved")
        self.switch(forbidden_tables=["sys_db_object"])
        self.assertIn("its base table is hidden", self.start(LINUX))
        self.assertIn("its base table is hidden", self.status())

        self.switch(forbidden_tables=["cmdb_ci"])
        self.assertIn("the base table cmdb_ci cannot be read", self.status())
        self.set_class(WINDOWS, "moved")
        self.assertEqual(self.deletes(), [])

        self.switch()
        self.assertEqual(self.deletes(), [f"{LINUX} moved"])
        self.assertNotIn(WARNING, self.status())

    def test_a_base_table_that_times_out_delays_only_the_deletes(self) -> None:
        self.set_class(LINUX, "moved")
        self.start(LINUX, settings=QUICK_FAILURE | {"snow.http.request.timeout.ms": "3000"})

        self.instance.steer("faults", [{"fault": {"slow": 10_000}, "on": "/table/cmdb_ci?", "times": 1_000}])
        self.set_class(WINDOWS, "moved")
        self.set_class(LINUX, "new")
        self.assertIn("the base table cmdb_ci cannot be read: no usable response", self.status())
        self.set_class(LINUX, "newer")
        wait_until("the other changes arrive", lambda: self.copied(LINUX) == ["moved", "new", "newer"])

        self.instance.steer("faults", [])
        wait_until("the warning ends", lambda: WARNING not in self.status())
        self.assertEqual(self.deletes(), [f"{LINUX} moved"])

    def test_each_other_failing_query_is_a_warning_until_it_succeeds(self) -> None:
        self.set_class(LINUX, "moved")
        self.start(LINUX, settings={LIMIT: "0"})
        first_ids = "query=sys_idISNOTEMPTY^ORDERBY"
        all_deletes = "query=sys_created_on>"

        self.fail_requests(first_ids)
        self.start(LINUX, settings=QUICK_FAILURE)
        self.assertIn("the IDs of their rows cannot be listed", self.status())
        self.fail_requests(all_deletes)
        wait_until("the deletes fail", lambda: "sys_audit_delete cannot be read" in self.status())
        self.assertNotIn(WARNING, self.status())

        self.fail_requests("sys_idINmoved")
        self.set_class(WINDOWS, "moved")
        wait_until("the lookup fails", lambda: WARNING in self.status())
        self.instance.steer("faults", [])
        wait_until("the warnings end", lambda: "SOURCE_DELETES" not in self.status())
        self.assertEqual(self.deletes(), [f"{LINUX} moved"])

    def test_a_class_that_the_user_cannot_see_is_reported(self) -> None:
        self.set_class(LINUX, "moved")
        self.start(LINUX)
        self.switch(hidden_rows={"cmdb_ci": f"sys_class_name={WINDOWS}"})
        self.set_class(WINDOWS, "moved")
        self.assertIn("access rules hide rows of cmdb_ci", self.status())

    def test_ids_are_listed_for_an_untracked_table_and_after_its_limit_is_raised(self) -> None:
        self.set_class(LINUX, *"abcdef")
        self.start(LINUX, settings={LIMIT: "0"})
        self.assertNotIn("/cmdb_ci?", str(self.instance.steer("journal")))

        self.start(LINUX, settings={LIMIT: "3", "snow.source.batch.size": "2"})
        self.assertIn("the limit of 3 stored IDs", self.status())
        self.start(LINUX, settings={LIMIT: "6", "snow.source.batch.size": "2"})
        self.assertNotIn(WARNING, self.status())

        self.set_class(WINDOWS, "a", "f")
        self.verify()
        self.assertEqual(self.copied(LINUX), list("bcde"))

    def test_the_stored_ids_are_no_tables_to_a_new_consumer(self) -> None:
        self.instance.steer("fill", {"table": LINUX, "rows": 300, "per_second": 50})
        self.apply({"feed": {"stream": {}}}, tables=[LINUX])
        await_barrier(self.server, "itsm")
        # The count includes SNAPSHOT_BEGIN.
        rows = self.highwater("stream", "tail", "itsm-feed", "--begin", "snapshot", "--count", "301")
        self.assertEqual(rows.count(f"sys_class_name={LINUX}"), 300)
