"""Each command selects the right parts, and builds only their programs."""

import os
import unittest
from collections import Counter
from functools import cache
from unittest import mock

from testing.suite import history, preparation, python, run, rust, selection
from testing.suite.runner import Part
from testing.suite.tiers import Tier
from testing.support import cargo

PARTS = [
    Part("x", print),
    Part("x/browser", print, tier=Tier.SYSTEM),
    Part("x/slow", print, tier=Tier.FULL),
    Part("x/again", print, tier=Tier.FULL, repeat=True),
    Part("xy", print, may_match=False),
    Part("z/style", print, tier=Tier.LINT),
    Part("z/slow", print, tier=Tier.FULL),
]


def names(parts):
    return [part.name for part in parts]


class Choices(unittest.TestCase):
    def test_names(self):
        for asked, tier, expected in (
            (["x"], Tier.TEST, ["x"]),
            (["x"], Tier.SYSTEM, ["x", "x/browser"]),
            (["x"], Tier.FULL, ["x", "x/browser", "x/slow", "x/again"]),
            (["x/slow"], Tier.TEST, ["x/slow"]),
            (["z"], Tier.TEST, ["z/style"]),
        ):
            self.assertEqual(names(selection.of_names(PARTS, asked, [tier])), expected)
        with self.assertRaisesRegex(ValueError, "there is no part y"):
            selection.of_names(PARTS, ["x", "y"], [Tier.TEST])

    def test_a_text_selects_the_full_tier_only_if_no_other_has_it(self):
        self.assertEqual(names(selection.of_text(PARTS, ["x", "xy"], [Tier.TEST])), ["x", "x/browser"])
        self.assertEqual(names(selection.of_text(PARTS[2:4], [], [Tier.TEST])), ["x/slow"])
        self.assertEqual(names(selection.of_text(PARTS, ["x/again"], [Tier.TEST])), ["x/again"])
        self.assertIn("x/again", names(selection.of_text(PARTS, [], [Tier.FULL])))

    def test_a_subject_is_the_start_of_a_word_in_a_name_or_a_path(self):
        parts = [
            Part("cargo/sql-sink/lib", print),
            Part("letters", print, modules=["testing.e2e.sql_sink.test_letters"]),
            Part("mysql-sink", print),
        ]
        self.assertEqual(selection.of_subjects(parts, ["sql-sink"]), parts[:2])
        self.assertEqual(selection.of_subjects(parts, ["letter", "MariaDB"]), parts[1:])
        for unknown in ("ink", "?"):
            with self.assertRaisesRegex(ValueError, "subjects include sql-sink"):
                selection.of_subjects(parts, ["mysql", unknown])

    def test_three_seeds_run_each_rotating_part_once_and_a_larger_scale_runs_all(self):
        rotating = [Part(f"x/{number}", print, tier=Tier.FULL, rotates=True) for number in range(6)]
        parts = [*PARTS, *rotating, Part("cargo/postgres/18", print, tier=Tier.FULL, rotates=True)]
        postponed = Counter(name for seed in (7, 8, 9) for name in names(selection.for_other_seeds(parts, seed, 1)))
        self.assertEqual(postponed, dict.fromkeys(names(rotating), 2))
        self.assertEqual(selection.for_other_seeds(parts, 7, 3), [])

    def test_new_parts_start_first_and_then_the_longest(self):
        self.assertEqual(
            names(history.longest_first(PARTS[:3], {"x": 1, "x/browser": 9})), ["x/slow", "x/browser", "x"]
        )


class Repository(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        # Each search for the parts reads every test file of the repository.
        for module in python, rust:
            cls.enterClassContext(mock.patch.object(module, "parts", cache(module.parts)))

    def setUp(self):
        self.enterContext(mock.patch.dict(os.environ, TIERS="", SUBJECT=""))

    def built(self, command="test", parts=(), text="", crate=""):
        """Returns the test programs and other programs that a command builds."""
        built = set()

        def build_tests(targets):
            built.update(f"{target.folder.name} {target.kind}" for target in targets)
            return {}

        def build_programs(*programs):
            built.update(programs)
            return "folder"

        with (
            mock.patch.dict(os.environ, P=crate, HIGHWATER_BUILT=""),
            mock.patch.multiple(cargo, build_tests=build_tests, build_programs=build_programs),
        ):
            preparation.build(run.select(command, parts, text), is_whole_tier=not (parts or text))
        return built

    def test_a_crate_builds_its_tests_that_need_no_server(self):
        self.assertEqual(self.built("check", crate="cdc"), {"cdc lib", "cdc test"})
        for crate in ("postgres", "highwater-postgres", "crates/sources/postgres/"):
            self.assertEqual(self.built("check", crate=crate), {"postgres lib"})
        with self.assertRaisesRegex(ValueError, "there is no crate cbc; choose from .*cdc"):
            self.built("check", crate="cbc")

    def test_a_text_builds_the_programs_that_have_it(self):
        self.assertEqual(self.built(text="every_run_draws_the_same"), {"testkit lib"})
        self.assertEqual(self.built(text="trail_survives_kills"), {"highwater"})
        self.assertEqual(self.built(text="no_such_name_anywhere"), set())

    def test_a_variable_of_another_command_is_rejected(self):
        for arguments in ({"crate": "cdc"}, {"command": "check", "parts": ["x"]}, {"command": "lint", "text": "x"}):
            with self.assertRaisesRegex(ValueError, "works? .*with make"):
                self.built(**arguments)

    def test_a_part_builds_its_own_program(self):
        self.assertEqual(self.built(parts=["cargo/storage/model"]), {"storage test"})
        self.assertEqual(self.built("lint"), set())

    def test_the_first_tier_needs_no_optional_package_or_server(self):
        self.assertEqual({"interop test", "client lib", "storage test"} & self.built(), {"storage test"})
        for each in (entry.declaration for entry in python.entries()):
            self.assertFalse(each.tier is Tier.TEST and (each.postgres or each.mysql or each.needs), each)

    def test_a_tier_runs_cargo_once_for_its_doc_tests_and_a_crate_runs_its_own(self):
        def doc_parts(command, parts):
            return [part.name for part in run.select(command, parts, "") if part.doctests_of]

        self.assertEqual(doc_parts("test", []), [])
        self.assertCountEqual(doc_parts("full", []), ["cargo/doc", "cargo/client/doc"])
        self.assertEqual(doc_parts("test", ["cargo/doc"]), ["cargo/doc"])
        self.assertEqual(doc_parts("full", ["cargo/cdc"]), ["cargo/cdc/doc"])

    def test_the_parts_have_different_names(self):
        counts = Counter(names(run.select("full", [], "")))
        self.assertEqual([name for name, count in counts.items() if count > 1], [])

    def test_several_tiers_share_one_queue(self):
        separately = [name for tier in ("test", "lint", "system") for name in names(run.select(tier, [], ""))]
        os.environ["TIERS"] = "test,lint,system"
        self.assertCountEqual(names(run.select("test", [], "")), separately)

        os.environ["TIERS"] = "test,sytem"
        with self.assertRaisesRegex(ValueError, "TIERS may list"):
            run.select("test", [], "")
