"""Moving a position through its plan. Oracle is SIMULATED, because PostgreSQL cannot move back."""

import json
import re
from datetime import UTC, datetime

from testing.e2e.console.console_test import ConsoleTest, Shop, button, expect, fact, link
from testing.e2e.console.instance import ADMIN
from testing.support import oracle_database, processes
from testing.support.waiting import wait_until


def header(record):
    return json.loads(next(it["value"] for it in record["headers"] if it["name"] == "hw"))


def scn_of(record):
    return int(json.loads(record["value"])["source"]["scn"])


def lanes(records):
    """Returns the changes of each redo thread in their order."""
    found = {}
    for record in records:
        hw, event = header(record), json.loads(record["value"])
        found.setdefault(hw["lane"], []).append((hw["pos"], scn_of(record), event["before"], event["after"]))
    return found


class Moves(ConsoleTest):
    users = {"bob": "--role admin"}

    def plan(self, page, to):
        page.get_by_label("Move to").fill(to)
        button(page, "Show the plan").click()
        expect(page.locator("#plan")).to_be_visible()
        return page.locator("#plan")

    def apply(self, page, name, reason, resume=True, skip=None):
        page.get_by_label("Reason").fill(reason)
        page.get_by_label("Type the connector's name").fill(name)
        page.get_by_label("Resume the connector").set_checked(resume)
        if skip:
            page.get_by_label("to accept the loss").fill(skip)
        with page.expect_navigation() as navigation:
            button(page, "Move the position").click()
        return navigation.value.status

    def moves(self, name):
        return self.server.rest("GET", f"/highwater/v1/connectors/{name}/history")["moves"]

    def oracle(self, name, **settings):
        """Captures all that a simulated database does, stops the connector, and returns its records."""
        settings = {"seed": 0, "actions": 600, "actions_per_second": 3_000} | settings
        database = oracle_database.Database(self.server.folder, name, 23, **settings)
        self.addCleanup(processes.stop, database.child)
        self.server.create(name, database.connector() | {"cdc.heartbeat.interval.ms": "100"})
        wait_until("the connector starts", lambda: self.server.offset(name))
        database.begin()
        wait_until("the database rests", database.is_at_rest)
        wait_until("all arrives", lambda: self.server.offset(name).get("last_commit_scn") == database.last_commit())
        # Open transactions hold the resume point back until they are journaled.
        wait_until("it has advanced", lambda: self.server.offset(name)["resume_scn"] >= database.last_commit())
        self.server.shell(f"highwater connector stop {name}")
        return self.server.records(name)

    def lines(self, name, count):
        """Copies lines of 10 bytes."""
        self.server.create(name, self.server.file_source(name, "".join(f"line {n:04}\n" for n in range(count))))
        wait_until("the file is read", lambda: self.server.offset(name).get("position") == 10 * count)

    def test_a_move_back_in_time_repeats_exactly_the_planned_records(self):
        earlier = self.oracle("back")
        time = datetime.fromtimestamp(header(earlier[len(earlier) // 2])["ct"] / 1e6, UTC)
        before = self.server.offset("back")["resume_scn"]
        page = self.open("connectors/back/position", user="bob")
        plan = self.plan(page, time.isoformat())
        [count] = re.findall(r"^(\d+) records are delivered again\.$", fact(plan, "Delivered again").inner_text())
        expect(fact(plan, "Skipped")).to_have_text("No records are skipped.")
        expect(fact(plan, "Effects")).to_contain_text("repeated without their earlier changes")
        self.assertEqual((self.moves("back"), self.server.offset("back")["resume_scn"]), ([], before))

        self.apply(page, "back", "replay the import")
        expect(page.locator("#notice")).to_have_text("The position was moved.")
        expect(button(page, "Undo the last move…")).to_be_enabled()
        wait_until("the repeats arrive", lambda: len(self.server.records("back")) >= len(earlier) + int(count))
        wait_until("the redo is read", lambda: self.server.offset("back")["resume_scn"] >= before)
        again = self.server.records("back")[len(earlier) :]
        self.assertEqual(len(again), int(count))
        after = self.moves("back")[0]["after"]["position"]
        self.assertEqual(lanes(again), lanes(it for it in earlier if scn_of(it) >= int(after)))
        self.assertTrue({header(it)["g"] for it in again}.isdisjoint(header(it)["g"] for it in earlier))

        link(page, "History").click()
        move = page.locator("#moves tbody tr")
        expect(move.locator("td")).to_contain_text(["UTC", "bob", "replay the import", f"Move back from {before} to"])
        move.locator("summary").click()
        expect(move.locator('dt:has(:text-is("resume_scn")) + dd')).to_have_text([str(before), after])
        self.assert_accessible(page)
        self.assertRegex(self.server.logged(), "who=User:bob .*/back/offsets/apply")

    def test_an_scn_above_2_to_the_53_keeps_its_digits(self):
        records = self.oracle("large", first_scn=2**53 + 1)
        end = self.server.offset("large")
        # No odd number of this size is a double.
        scn = next(str(it) for it in map(scn_of, records[20:]) if it % 2)
        page = self.open(f"topics/large?q={scn}")
        expect(page.locator(".record pre").first).to_contain_text(f'"{scn}"')
        page.goto("connectors/large/position")
        stored = page.locator('#position dt:has(:text-is("resume_scn")) + dd')
        expect(stored).to_have_text(str(end["resume_scn"]))

        expect(self.plan(page, scn)).to_contain_text(f"from {end['resume_scn']} to {scn}")
        self.apply(page, "large", "a large number", resume=False)
        expect(stored).to_have_text(scn)
        self.assertEqual(self.server.offset("large")["resume_scn"], int(scn))
        self.assertRegex(self.server.shell("highwater offsets show large"), rf"resume_scn\W+{scn}\b")
        self.assertIn(scn, self.server.shell("highwater offsets history large"))
        self.assertIn(f'"resume_scn":{scn}', str(self.server.records("highwater.offsets")))

        button(page, "Undo the last move…").click()
        self.apply(page, "large", "undo", resume=False, skip=str(end["resume_scn"]))
        expect(stored).to_have_text(str(end["resume_scn"]))
        self.assertEqual(self.server.offset("large"), end)

    def test_a_plan_is_stale_after_another_operators_move(self):
        self.tolerate_status(409)
        self.lines("raced", 100)
        page = self.open("connectors/raced/position")
        expect(self.plan(page, "200")).to_contain_text("80 records are delivered again")
        [command] = re.findall(r"(?m)^apply +(.*)", self.server.shell("highwater offsets set raced --to 200 --dry-run"))
        self.server.shell("highwater offsets set raced --to 500 --reason first", user="bob")

        self.assertIn("OFFSET_PLAN_STALE", self.server.shell(command, code=3))
        self.assertEqual(self.apply(page, "raced", "second"), 409)
        expect(fact(page, "Code")).to_have_text("OFFSET_PLAN_STALE")
        expect(page.locator("#plan")).to_contain_text("from 500 to 200: 30 records are delivered again")
        self.assertEqual((self.server.offset("raced")["position"], len(self.moves("raced"))), (500, 1))

        self.apply(page, "raced", "second", resume=False)
        moves = [(it["who"], it["reason"]) for it in self.moves("raced")]
        self.assertEqual(moves, [(ADMIN, "second"), ("bob", "first")])

    def test_redo_that_is_gone_is_refused_with_the_oldest_position(self):
        self.oracle("purged")
        page = self.open("connectors/purged/position")
        plan = self.plan(page, "5")
        expect(plan.get_by_role("heading")).to_have_text("This move is refused")
        expect(plan).to_contain_text(re.compile(r"oldest readable redo\D+\d+"))
        expect(button(page, "Move the position")).to_have_count(0)

    def test_wal_that_is_gone_is_refused_and_a_skip_needs_its_confirmation(self):
        self.tolerate_status(400)
        shop = Shop("skipping").capture(self.server)
        self.server.shell("highwater connector stop skipping")
        wait_until("the slot is free", lambda: shop.slot("active") == "f")
        start = self.server.offset("skipping")
        page = self.open("connectors/skipping/position")
        expect(self.plan(page, "0/1")).to_contain_text(re.compile(f"refused.*{shop.slot('confirmed_flush_lsn')}", re.S))
        expect(button(page, "Move the position")).to_have_count(0)
        self.assert_accessible(page)

        shop.sql("DO $$ BEGIN FOR n IN 1..1000 LOOP INSERT INTO orders DEFAULT VALUES; COMMIT; END LOOP; END $$")
        end = shop.sql("SELECT pg_current_wal_lsn()")
        for flags in ("--to 0/1", f"--to {end}", f"--to {end} --reason r", f"--to {end} --allow-skip {end}"):
            self.server.shell(f"highwater offsets set skipping {flags}", code=3)
        expect(fact(self.plan(page, end), "Skipped")).to_contain_text("bytes of WAL")
        for name, reason, skip in [("skipping", "r", "yes"), ("skipping", " ", end), ("another", "r", end)]:
            self.assertEqual(self.apply(page, name, reason, skip=skip), 400)
        self.assertEqual((self.server.offset("skipping"), self.moves("skipping")), (start, []))

        self.apply(page, "skipping", "a bad import", skip=end)
        shop.insert("later")
        self.wait_for_record("skipping", "later")
        inserts = [it["key"] for it in self.server.records("skipping") if '"op":"c"' in str(it["value"])]
        self.assertEqual(inserts, ['{"id":1002}'])
