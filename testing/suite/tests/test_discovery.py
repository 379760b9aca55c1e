"""New tests are found without a list, run in the declared tier, and have a time limit."""

import os
import re
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from testing.suite import command, python, rust
from testing.suite.runner import Result
from testing.suite.tiers import Tier
from testing.support.cargo import Target
from testing.support.paths import REPOSITORY

TESTS = """
import time, unittest
class Fast(unittest.TestCase):
    def test_one(self): pass
    def test_two(self): pass
class Slow(unittest.TestCase):
    def test_three(self): pass
"""


class Files(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, PYTHONPATH=f"{self.folder}:{REPOSITORY}", HW_SCALE="1"))

    def write(self, name, text):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path


class Python(Files):
    def results(self, name=""):
        results = {}
        for part in python.parts(name, self.folder / "sample"):
            results[part.name, part.tier is Tier.FULL] = Result(part.name)
            part.work(results[part.name, part.tier is Tier.FULL])
        return results

    def passed(self, name=""):
        return {part: result.passed for part, result in self.results(name).items() if not result.is_empty}

    def test_a_file_without_a_declaration_runs_in_ci(self):
        self.write("sample/new_area/test_new_file.py", TESTS)
        self.write("sample/new_area/helper.py", "raise SystemExit(1)")
        self.assertEqual(self.passed(), {("new-area/new-file", False): 3})

    def test_the_tests_that_no_declaration_names_stay_in_ci(self):
        self.write("sample/area/__init__.py", "# suite: part=area")
        self.write("sample/area/test_file.py", f"# suite: only=.Slow. full{TESTS}")
        self.write("sample/area/script.py", "# suite: part=script arguments=x\nimport sys; assert sys.argv[1] == 'x'")
        self.assertEqual(self.passed(), {("area", False): 2, ("area/full", True): 1, ("script", False): 1})
        self.assertEqual(self.passed("Fast.test_two"), {("area", False): 1})
        self.assertEqual(self.passed("absent"), {})

    def test_a_file_may_leave_the_tier_of_its_folder(self):
        self.write("sample/area/__init__.py", "# suite: part=area system")
        self.write("sample/area/test_file.py", f"# suite: only=.Fast. test{TESTS}")
        tiers = {part.name: part.tier for part in python.parts("", self.folder / "sample")}
        self.assertEqual(tiers, {"area": Tier.TEST, "area/system": Tier.SYSTEM})

    def test_each_test_has_a_cost(self):
        self.write("sample/test_file.py", TESTS)
        (result,) = self.results("Fast").values()
        self.assertCountEqual(
            result.costs, ["(fixtures)", "sample.test_file.Fast.test_one", "sample.test_file.Fast.test_two"]
        )

    def test_a_file_that_cannot_be_imported_fails(self):
        self.write("sample/test_file.py", "# suite: only=x\nimport absent")
        self.assertTrue(all(result.failed for result in self.results().values()))

    def test_a_test_that_hangs_fails_by_name(self):
        self.write("sample/test_file.py", f"# suite: timeout=1{TESTS}    def test_hang(self): time.sleep(900)")
        (result,) = self.results("hang").values()
        self.assertEqual(result.failed, 1)
        self.assertRegex(result.output, r"(?s)FAIL: test_hang.*exceeded its time limit")

    def test_a_misspelt_declaration_is_an_error(self):
        for words in ("ful", "full=yes", "part", "timeout=soon", "processes=0"):
            self.write("sample/test_file.py", f"# suite: {words}")
            with self.assertRaisesRegex(ValueError, "test_file.py: bad suite comment"):
                self.results()


class Rust(Files):
    def ran(self, tests, ignored=(), **target):
        """Returns the tier and the tests of each part of a program with these tests."""
        target = Target("crate", "test", "main", self.folder / "main.rs", Path("crate"), **target)
        self.enterContext(mock.patch.object(rust, "listed", lambda _, *only: ignored if only else [*tests, *ignored]))
        self.enterContext(mock.patch.dict(rust.executables, {target: ""}))
        test = self.enterContext(mock.patch.object(Result, "test"))
        self.result = mock.Mock(env={})
        found = {}
        for part in rust.parts_of(target):
            test.reset_mock()
            part.work(self.result)
            if ran := sorted(word for call in test.call_args_list for word in call.args[0] if "::" in word):
                found[part.name] = (part.tier, ran)
        return found

    def test_a_module_declares_only_its_own_tests(self):
        self.write("main.rs", "// suite: part=18 skip=slow:: repeat full")
        self.write("new.rs", '#[ignore = "slow"]\nfn d() {}')
        self.write("slow/mod.rs", '// suite: full\n#[ignore = "slow"]')
        expected = {
            "cargo/crate": (Tier.TEST, ["new::a"]),
            "cargo/crate/ignored": (Tier.FULL, ["new::d", "new::slow::c"]),
            "cargo/crate/18": (Tier.FULL, ["new::a", "new::d"]),
            "cargo/crate/slow": (Tier.FULL, ["slow::b"]),
        }
        self.assertEqual(self.ran(["new::a"], ["slow::b", "new::slow::c", "new::d"]), expected)

    def test_a_program_may_declare_a_later_tier(self):
        self.write("main.rs", '// suite: server system\n#[ignore = "slow"]')
        expected = {"cargo/crate": (Tier.SYSTEM, ["new::a"]), "cargo/crate/ignored": (Tier.FULL, ["new::b"])}
        self.assertEqual(self.ran(["new::a"], ["new::b"]), expected)

    def test_no_part_is_made_for_ignored_tests_that_others_run(self):
        self.write("main.rs", "// suite: part=apache only=apache full")
        self.write("kills.rs", "// suite: part=kills")
        self.write("new.rs", 'mod apache {\n    #[ignore = "slow"]\n    fn a() {}\n}\n')
        target = Target("crate", "test", "main", self.folder / "main.rs", Path("crate"))
        names = {part.name for part in rust.parts_of(target)}
        self.assertEqual(names, {"cargo/crate", "cargo/crate/apache", "cargo/crate/kills"})

    def test_an_ignored_test_without_a_part_fails(self):
        self.write("main.rs", "mod new { #[test]\nfn a() {} #[test]\nfn b() {} }")
        self.ran(["new::a"], ["new::b"])
        self.result.check.assert_called_once_with(False, mock.ANY)

    def test_each_test_runs_in_exactly_one_process(self):
        self.write("main.rs", "")
        for count in range(1, 10):
            tests = [f"new::t{number}" for number in range(count)]
            self.assertEqual(self.ran(tests), {"cargo/crate": (Tier.TEST, tests)})

    def test_the_tier_of_some_tests_applies_only_if_they_are_ignored(self):
        self.write("main.rs", "// suite: part=slow only=slow:: full")
        self.assertEqual(self.ran(["slow::a"]), {"cargo/crate": (Tier.TEST, ["slow::a"])})
        self.assertEqual(self.ran(["new::a"], is_default_member=False), {"cargo/crate": (Tier.SYSTEM, ["new::a"])})

    def test_a_name_that_the_source_hides_fails(self):
        self.write("main.rs", "mod new { #[tokio::test]\nasync fn written() {} }")
        self.ran(["new::written"])
        self.result.check.assert_not_called()
        self.ran(["new::generated"])
        self.result.check.assert_called_once_with(False, mock.ANY)

    def test_a_test_that_hangs_fails_by_name(self):
        script = "printf 'test a ... ok\\ntest b ... '; exec sleep 900"
        result = Result("part")
        with mock.patch.object(command, "TEST_TIMEOUT_SECONDS", 0.01):
            result.test(["sh", "-c", script], harness=command.LIBTEST)
        self.assertEqual(result.failed, 1)
        self.assertIn("because b exceeded its time limit", result.output)

    def test_every_file_of_a_test_program_is_compiled(self):
        for root in [*REPOSITORY.glob("crates/**/tests/*/main.rs"), *REPOSITORY.glob("testing/*/*/tests/*/main.rs")]:
            for path in set(root.parent.rglob("*.rs")) - {root}:
                module = path.parent if path.name == "mod.rs" else path.with_suffix("")
                parents = [module.parent / "main.rs", module.parent / "mod.rs", module.parent.with_suffix(".rs")]
                text = "".join(parent.read_text() for parent in parents if parent.exists())
                self.assertTrue(re.search(rf"\bmod {module.name};", text), f"no `mod` line names {path}")
