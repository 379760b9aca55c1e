"""The model, the comparison and the selection of cells, without servers."""

# suite: test static

import unittest
from dataclasses import replace

from testing.e2e.matrix import cells, compare, manual, model, typed
from testing.e2e.matrix.compare import UNCHANGED, Check, RowEvent
from testing.e2e.matrix.destinations import DESTINATIONS
from testing.e2e.matrix.documents import Join
from testing.e2e.matrix.events import EVENTS
from testing.e2e.matrix.judge import Concern
from testing.e2e.matrix.model import Model, Type, Write, column
from testing.e2e.matrix.records import Record, Replica
from testing.e2e.matrix.rules import HIDDEN, RULES
from testing.e2e.matrix.sources import SOURCES
from testing.e2e.matrix.workload import CHUNK_ROWS, COLUMNS, ITEMS, PARTS, Workload

NONE, EXCLUSION, WHERE, MASK, LISTED, CLOSED = RULES


def filled(rule):
    """Returns a workload whose model has a rule's tables."""
    workload = Workload(Model())
    for table, keys in (rule.items, ITEMS), (rule.parts, PARTS):
        workload.model.define(model.CreateTable(table, COLUMNS))
        for step in workload.fill(rule, table, keys):
            workload.model.write(step)
    return workload


def right_rows(tables, rule, name):
    table = tables.tables[name]
    return [shaped for row in table.rows.values() if (shaped := rule.shape(name, table.columns, row))]


class Steps(unittest.TestCase):
    def setUp(self):
        self.model = filled(NONE).model
        self.items = self.model.tables[NONE.items]

    def test_a_default_reaches_old_and_new_rows(self):
        self.model.define(model.AddColumn(NONE.items, column("state", default="new")))
        self.model.write(Write(NONE.items, 999, {"title": "t"}))
        self.assertEqual({row["state"] for row in self.items.rows.values()}, {"new"})

    def test_a_retyped_column_changes_its_values_without_changes_of_rows(self):
        count = len(self.model.changes)
        self.assertEqual(self.items.rows[7]["code"], "007")
        self.model.define(model.Retype(NONE.items, "code", Type.INTEGER))
        self.assertEqual(self.items.rows[7]["code"], "7")
        self.assertEqual(len(self.model.changes), count)

    def test_a_transaction_moves_a_row_to_another_key(self):
        [move] = [step for step in Workload(self.model).transaction(NONE, NONE.items) if step.new_key]
        code = self.items.rows[move.key]["code"]
        self.model.write(move)
        self.assertNotIn(move.key, self.items.rows)
        self.assertEqual(self.items.rows[move.new_key]["code"], code)

    def test_a_delete_cascades_only_under_a_foreign_key(self):
        self.model.write(Write(NONE.items, 1, None))
        self.model.define(model.AddCascade(NONE.parts, NONE.items))
        self.model.write(Write(NONE.items, 2, None))
        self.assertEqual(set(PARTS) - self.model.tables[NONE.parts].rows.keys(), {2})
        self.assertTrue(self.model.changes[-1].is_cascaded)


class Rules(unittest.TestCase):
    def test_hidden_values_are_planted_wherever_a_rule_hides_and_nowhere_else(self):
        for rule in RULES:
            workload = filled(rule)
            for _ in range(30):
                for step in workload.transaction(rule, rule.items):
                    workload.model.write(step)
            changes = workload.model.changes
            sent = [rule.shape(it.table, it.columns, row) for it in changes for row in (it.before, it.after)]
            self.assertEqual(HIDDEN in str(changes), rule is not NONE, rule)
            self.assertEqual(compare.leaks(str(sent)), [], rule)

    def test_every_table_is_larger_than_a_chunk(self):
        for rule in RULES:
            self.assertGreater(len(right_rows(filled(rule).model, rule, rule.parts)), CHUNK_ROWS)

    def test_a_rule_follows_a_rename_and_hides_a_generated_copy(self):
        tables = filled(MASK).model
        tables.define(model.RenameColumn(MASK.items, "pin", "tan"))
        tables.define(model.AddColumn(MASK.items, column("echo", repeats="secret")))
        row = right_rows(tables, MASK, MASK.items)[0]
        self.assertEqual(row["tan"], "redacted")
        self.assertNotIn("echo", row)
        self.assertEqual(MASK.keys(tables)["mask"]["mask_items.tan"], "redacted")

    def test_the_file_has_the_present_names_of_tables_and_tested_columns(self):
        tables = filled(WHERE).model
        tables.define(model.RenameTable(WHERE.items, "where_wares"))
        tables.define(model.RenameColumn(WHERE.items, "region", "area"))
        self.assertEqual(WHERE.keys(tables)["where"], {"where_wares": "area = 'eu'", "where_parts": "region = 'eu'"})
        self.assertEqual(WHERE.target_name(tables, WHERE.items), "where_wares")
        self.assertEqual(WHERE.target_of(tables.changes[0]), "where_items")

    def test_a_new_column_and_a_new_table_wait_until_the_file_is_applied(self):
        tables = filled(CLOSED).model
        tables.define(model.AddColumn(CLOSED.items, replace(column("state", default="new"), is_held=True)))
        tables.define(model.CreateTable(CLOSED.notes, COLUMNS))
        self.assertIsNone(right_rows(tables, CLOSED, CLOSED.items)[0]["state"])
        self.assertNotIn(CLOSED.notes, CLOSED.tables(tables))
        tables.review()
        self.assertEqual(right_rows(tables, CLOSED, CLOSED.items)[0]["state"], "new")
        self.assertIn(CLOSED.notes, CLOSED.tables(tables))


class Tables(unittest.TestCase):
    def setUp(self):
        self.model = filled(WHERE).model
        self.rows = right_rows(self.model, WHERE, WHERE.items)

    def faults(self, rows, keeps_layouts=False):
        found = compare.table_faults(self.model, WHERE, WHERE.items, {WHERE.items: rows}, keeps_layouts)
        return " ".join(map(str, found))

    def test_each_kind_of_damage_is_found(self):
        first, *others = self.rows
        self.assertEqual(self.faults(self.rows), "")
        self.assertIn("1 rows are missing", self.faults(others))
        self.assertIn("1 rows are extra", self.faults([*self.rows, self.model.tables[WHERE.items].rows[5]]))
        self.assertIn("1 rows repeat a key", self.faults([*self.rows, first]))
        for damage in {"title": "other"}, {"title": None}, {"more": None}:
            self.assertIn("1 rows are different", self.faults([first | damage, *others]))

    def test_only_an_empty_table_may_be_left_behind(self):
        self.assertEqual(len(list(compare.stray_tables(self.model, WHERE, {"old": [], "new": self.rows}))), 1)

    def test_a_topic_keeps_old_columns_until_a_row_changes(self):
        self.model.define(model.RenameColumn(WHERE.items, "title", "heading"))
        self.assertEqual(self.faults(self.rows, keeps_layouts=True), "")
        self.assertIn(f"{len(self.rows)} rows are different", self.faults(self.rows))
        self.model.write(Write(WHERE.items, 1, {}))
        self.assertIn("1 rows are different", self.faults(self.rows, keeps_layouts=True))
        self.model.define(model.AddColumn(WHERE.items, column("state", default="new")))
        self.assertIn(f"{len(self.rows)} rows are different", self.faults(self.rows, keeps_layouts=True))

    def test_a_planted_value_is_found_in_any_text(self):
        [leak] = compare.leaks(f'{{"before": {{"pin": "<<{MASK.marker}>>p17"}}}}')
        self.assertIs(leak.check, Check.LEAK)


class Events(unittest.TestCase):
    def setUp(self):
        tables = filled(WHERE).model
        tables.changes.clear()
        for values in {"title": "a"}, {"region": "us"}, {"title": "b"}, {"region": "eu"}:
            tables.write(Write(WHERE.items, 1, values))
        self.due = list(filter(None, (compare.due(WHERE, change, False) for change in tables.changes)))
        self.events = [each.event for each in self.due]

    def test_a_row_leaves_and_enters_a_filter(self):
        self.assertEqual([each.operation for each in self.events], ["u", "u", "u"])
        self.assertEqual([each.after is None for each in self.events], [False, True, False])
        self.assertEqual(compare.event_faults(self.due, self.events), [])

    def test_a_lost_repeated_reordered_or_invented_event_is_found(self):
        update, left, entered = self.events
        invented = RowEvent(WHERE.items, "2", "d", None)
        for found in [update, entered], [update, *self.events], [left, update, entered], [*self.events, invented]:
            self.assertTrue(compare.event_faults(self.due, found), found)

    def test_an_announced_gap_excuses_only_missing_events(self):
        optional = [replace(each, is_optional=True) for each in self.due]
        self.assertEqual(compare.event_faults(optional, self.events[2:]), [])
        self.assertTrue(compare.event_faults(optional, self.events[::-1]))

    def test_an_event_that_is_due_may_equal_an_earlier_optional_one(self):
        left = self.due[1]
        self.assertEqual(compare.event_faults([replace(left, is_optional=True), left], [left.event]), [])

    def test_an_update_that_arrives_as_a_delete_or_an_insert_is_found(self):
        update, left, entered = self.events
        for found in [update, replace(left, operation="d"), entered], [update, left, replace(entered, operation="c")]:
            self.assertTrue(compare.event_faults(self.due, found), found)

    def test_only_an_unchanged_value_may_be_omitted(self):
        update = self.events[0]
        for name, is_wrong in ("code", False), ("title", True):
            found = replace(update, after=update.after | {name: UNCHANGED})
            self.assertEqual(bool(compare.event_faults(self.due[:1], [found])), is_wrong)

    def test_a_row_that_enters_a_filter_may_omit_only_an_unchanged_default(self):
        tables = filled(WHERE).model
        tables.define(model.AddColumn(WHERE.items, column("state", default="new")))
        tables.write(Write(WHERE.items, 5, {"region": "eu"}))
        entered = compare.due(WHERE, tables.changes[-1], False)

        for name, is_wrong in ("state", False), ("code", True):
            found = replace(entered.event, after=entered.event.after | {name: UNCHANGED})
            self.assertEqual(bool(compare.event_faults([entered], [found])), is_wrong)


class KeysAndTruncates(unittest.TestCase):
    def setUp(self):
        self.model = filled(WHERE).model
        self.model.changes.clear()

    def dues(self):
        return [compare.due(WHERE, change, False) for change in self.model.changes]

    def test_a_key_change_has_only_the_keys_of_selected_rows(self):
        for key, region in (1, "eu"), (2, "us"), (5, "eu"):
            self.model.write(Write(WHERE.items, key, {"region": region}, key + 50))
        self.assertEqual([(it.event.old_key, it.event.key) for it in self.dues()], [("1", "51"), ("", "2"), ("", "55")])

    def test_a_key_change_is_one_update_with_both_keys_unless_the_format_splits_it(self):
        self.model.write(Write(WHERE.items, 1, {}, 51))
        update = self.dues()[0].event
        halves = [it.event for it in compare.split_key_changes(self.dues())]
        self.assertEqual([(it.operation, it.key) for it in halves], [("d", "1"), ("c", "51")])
        self.assertEqual(compare.event_faults(self.dues(), [update]), [])
        for found in halves, [replace(update, old_key="")]:
            self.assertTrue(compare.event_faults(self.dues(), found), found)

    def test_a_truncate_arrives_once_and_in_its_place(self):
        self.model.write(Write(WHERE.items, 1, {}))
        self.model.define(model.Truncate(WHERE.items))
        self.model.write(Write(WHERE.items, 2, {"region": "eu"}))
        update, truncate, insert = events = [it.event for it in self.dues()]
        self.assertEqual(compare.event_faults(self.dues(), events), [])
        for found in [update, insert], [truncate, update, insert], [update, insert, truncate], [*events, truncate]:
            self.assertTrue(compare.event_faults(self.dues(), found), found)


class LateInserts(unittest.TestCase):
    def setUp(self):
        tables = Model()
        tables.define(model.CreateTable(NONE.notes, COLUMNS))
        for key, title in (1, "a"), (2, "b"), (1, "c"):
            tables.write(Write(NONE.notes, key, {"title": title}))
        for step in Write(NONE.notes, 1, {}, 9), Write(NONE.notes, 2, None), Write(NONE.notes, 3, {"title": "d"}):
            tables.write(step)
        self.changes = tables.changes

    def is_wrong(self, *indexes):
        """Takes the rows after these changes as late inserts. The table was published after the third change."""
        found = [RowEvent(NONE.notes, self.changes[it].key, "c", self.changes[it].after) for it in indexes]
        return bool(compare.late_insert_faults(NONE, self.changes[:3], self.changes[3:], found))

    def test_a_row_arrives_with_any_later_version_and_a_deleted_one_may_be_absent(self):
        for indexes in (2,), (3,), (1, 3):
            self.assertFalse(self.is_wrong(*indexes), indexes)

    def test_a_missing_outdated_or_repeated_row_is_found(self):
        for indexes in (), (1,), (0,), (2, 3), (2, 5):
            self.assertTrue(self.is_wrong(*indexes), indexes)


class Types(unittest.TestCase):
    def test_the_forms_of_one_value_have_one_text(self):
        for name, debezium, *forms in (
            ("a_decimal", "7Hg=", "-0.5000", -0.5),
            ("a_float", 0.1, "0.1", 0.10000000149011612),
            ("a_boolean", True, "1", 1),
            ("a_date", -1, "1969-12-31"),
            ("a_time", 1_500_000, "00:00:01.5", "00:00:01.500000"),
            ("a_timestamp", -500_000, "1969-12-31T23:59:59.5", "1969-12-31 23:59:59.500000"),
            ("an_instant", "2024-03-31T01:30:00Z", "2024-03-31 03:30:00+02"),
            ("a_document", '{"a":1, "b":2}', {"b": 2, "a": 1}),
            ("a_binary", "AP8=", "\\x00ff", b"\0\xff"),
            ("an_array", [1, None], "{1,NULL}"),
        ):
            texts = {typed.as_text(name, form) for form in forms}
            self.assertEqual(texts, {typed.as_text(name, debezium, is_debezium=True)})
            self.assertNotIn("unreadable", str(texts))

    def test_a_rounded_shifted_or_undecoded_value_has_another_text(self):
        for name, right, wrong in (
            ("a_bigint", "9007199254740993", 9007199254740993.0),
            ("a_decimal", "12345678901234567890.1234", 12345678901234567890.1234),
            ("a_decimal", "-0.5", "7Hg="),
            ("a_double", "0.30000000000000004", 0.3),
            ("a_timestamp", "2024-02-29 13:14:15.000001", "2024-02-29 13:14:15"),
            ("a_timestamp", "2024-02-29 13:14:15", "2024-02-29 13:14:15Z"),
            ("a_binary", "\\x", None),
        ):
            self.assertNotEqual(typed.as_text(name, right), typed.as_text(name, wrong), name)


class PolledEvents(unittest.TestCase):
    def setUp(self):
        tables = filled(WHERE).model
        tables.changes.clear()
        tables.review()
        for values in {"title": "a"}, {"region": "us"}, {"title": "b"}, {"region": "eu"}:
            tables.write(Write(WHERE.items, 1, values))
        self.due = compare.polled_dues(tables, WHERE, [(change, False) for change in tables.changes])
        self.events = [each.event for each in self.due]

    def test_every_version_but_the_last_may_be_missed(self):
        self.assertEqual([each.operation for each in self.events], ["u"] * 4)
        for found in self.events, self.events[-1:]:
            self.assertEqual(compare.event_faults(self.due, found), [])

    def test_a_missing_last_version_or_a_return_to_an_earlier_one_is_found(self):
        for found in self.events[:-1], self.events * 2, self.events[::-1]:
            self.assertTrue(compare.event_faults(self.due, compare.polled_events(found)), found)

    def test_a_delete_can_overtake_the_update_that_leaves_a_filter(self):
        tables = filled(WHERE).model
        tables.changes.clear()
        tables.review()
        for values in {"region": "us"}, None:
            tables.write(Write(WHERE.items, 1, values))
        due = compare.polled_dues(tables, WHERE, [(change, False) for change in tables.changes])

        self.assertEqual(compare.event_faults(due, [due[1].event]), [])
        self.assertTrue(compare.event_faults(due, []))


class Receivers(unittest.TestCase):
    def test_a_snapshot_removes_rows_at_its_begin_or_its_end(self):
        for removes_at_end in False, True:
            replica = Replica(removes_at_end)
            replica.apply(Record("c", "t", "1", {"id": "1"}))
            replica.apply(Record("snapshot_begin", "t"))
            self.assertEqual(len(replica.tables()["t"]), int(removes_at_end))
            replica.apply(Record("r", "t", "2", {"id": "2"}))
            replica.apply(Record("snapshot_end", "t"))
            self.assertEqual(replica.tables(), {"t": [{"id": "2"}]})

    def test_a_key_change_takes_its_unchanged_values_along(self):
        replica = Replica(removes_at_end=False)
        replica.apply(Record("c", "t", "1", {"id": "1", "body": "long"}))
        replica.apply(Record("u", "t", "2", {"id": "2", "body": UNCHANGED}, old_key="1"))
        self.assertEqual(replica.tables(), {"t": [{"id": "2", "body": "long"}]})

    def test_an_unchanged_value_is_kept_but_never_invented(self):
        replica = Replica(removes_at_end=False)
        replica.apply(Record("c", "t", "1", {"body": "long"}))
        for key in "1", "2":
            replica.apply(Record("u", "t", key, {"body": UNCHANGED}))
        self.assertEqual(replica.tables(), {"t": [{"body": "long"}, {"body": UNCHANGED}]})


class Concerns(unittest.TestCase):
    def test_each_warning_has_the_commands_of_its_own_first_alternative(self):
        what = "one is stale: highwater pipeline repair shop shows it; or highwater snapshot shop t\n  another"
        status = {"kind": "warning", "condition": "degraded", "needs_attention": True, "what": what}
        found = [concern.commands() for concern in Concern.parse(status)]
        self.assertEqual(found, [[("shell", "highwater pipeline repair shop")], []])


class Keyed(unittest.TestCase):
    def setUp(self):
        self.model = filled(WHERE).model

    def test_a_cached_row_is_stale_once_it_changes_or_leaves_the_filter(self):
        cached = compare.cache_entries(self.model, WHERE, WHERE.items)
        self.assertEqual(compare.stale_entries(WHERE.items, cached, cached), [])

        for key, values in (1, {"title": "other"}), (2, {"region": "us"}), (3, None), (5, {"title": "not selected"}):
            self.model.write(Write(WHERE.items, key, values))
        current = compare.cache_entries(self.model, WHERE, WHERE.items)
        [fault] = compare.stale_entries(WHERE.items, cached, current)
        self.assertIn("3 keys are stale", fault.detail)
        self.assertEqual(compare.stale_entries(WHERE.items, {}, current), [])

    def test_documents_have_only_the_selected_rows_in_the_order_of_their_keys(self):
        self.model.write(Write(WHERE.parts, 11, {"item": "2"}))
        self.model.write(Write(WHERE.parts, 3, {"item": "5"}))
        join = Join(self.model, WHERE, "item")
        parts = join.members(WHERE.items)["2"]["parts"]
        self.assertEqual([part["id"] for part in parts], ["2", "11"])
        self.assertEqual(join.members(WHERE.parts)["3"], {"parent": None})

        self.assertEqual(list(join.faults(WHERE.items, [{"id": 2, "parts": parts}])), [])
        for wrong in {"parts": parts[::-1]}, {"parts": parts[:1]}, {"parts": None}, {}:
            self.assertEqual(len(list(join.faults(WHERE.items, [{"id": 2} | wrong]))), 1)


class Selection(unittest.TestCase):
    def test_it_has_every_source_destination_rule_and_event_whose_server_is_installed(self):
        selected = cells.cells_of(cells.SELECTION)
        for field, absent in ("source", {"mysql"}), ("destination", {"opensearch"}), ("rule", set()), ("event", set()):
            every, chosen = ({getattr(cell, field) for cell in it} for it in (cells.all_cells(), selected))
            self.assertEqual(every - chosen, absent)

    def test_ci_runs_a_part_of_the_selection(self) -> None:
        self.assertLess(set(cells.cells_of(cells.CI_PIPELINES)), set(cells.cells_of(cells.SELECTION)))

    def test_the_plan_refuses_no_selected_destination(self):
        refused = {(source.name, destination) for source in SOURCES for destination in source.refusals}
        self.assertEqual(refused & {cell[:2] for cell in cells.cells_of(cells.SELECTION)}, set())

    def test_every_cell_is_in_one_pipeline_and_the_selection_has_one_for_each_source(self):
        every = cells.all_cells()
        self.assertEqual(sorted(cell for group in cells.by_pipeline(every) for cell in group), sorted(every))
        self.assertEqual(len(cells.by_pipeline(cells.cells_of(cells.SELECTION))), len(cells.SELECTION))

    def test_each_rotation_has_every_rule_and_event_and_six_have_every_cell(self):
        every = cells.all_cells()
        rotations = [cells.rotating_cells(seed, 1) for seed in range(7, 13)]
        self.assertEqual(sorted(cell for rotation in rotations for cell in rotation), sorted(every))
        for rotation in rotations:
            self.assertEqual({cell[1:3] for cell in rotation}, {cell[1:3] for cell in every})
            self.assertEqual({(*it[:2], it.event) for it in rotation}, {(*it[:2], it.event) for it in every})
        self.assertEqual(cells.rotating_cells(7, 10), every)

    def test_the_manual_is_current(self):
        self.assertEqual(manual.PAGE.read_text(), manual.page(), "run python3 -m testing.e2e.matrix.manual")

    def test_every_name_in_the_declarations_exists(self):
        events, destinations = {it.name for it in EVENTS}, {it.name for it in DESTINATIONS}
        for source in SOURCES:
            self.assertLessEqual(source.lacks.keys(), events)
            self.assertLessEqual(source.refusals.keys(), destinations)
        for event in EVENTS:
            self.assertLessEqual(set(event.destinations), destinations)
