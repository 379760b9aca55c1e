"""New tests are found without a list, run in the declared tier, and have a time limit."""

import os
import re
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from testing.suite import python, runner, rust
from testing.suite.runner import Result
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
            results[part.name, part.full] = Result(part.name)
            part.work(results[part.name, part.full])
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

    def test_a_file_that_cannot_be_imported_fails(self):
        self.write("sample/test_file.py", "# suite: only=x\nimport absent")
        self.assertTrue(all(result.failed for result in self.results().values()))

    def test_a_test_that_hangs_fails_by_name(self):
        self.write("sample/test_file.py", f"# suite: timeout=1{TESTS}    def test_hang(self): time.sleep(900)")
        (result,) = self.results("hang").values()
        self.assertEqual(result.failed, 1)
        self.assertRegex(result.output, r"(?s)FAIL: test_hang.*exceeded its time limit")

    def test_a_misspelt_declaration_is_an_error(self):
        for words in ("ful", "full=yes", "part", "timeout=soon"):
            self.write("sample/test_file.py", f"# suite: {words}")
            with self.assertRaisesRegex(ValueError, "test_file.py: bad suite comment"):
                self.results()


class Rust(Files):
    def test_a_module_declares_only_its_own_tests(self):
        root = self.write("main.rs", "// suite: part=18 postgres=18 skip=slow:: repeat full")
        self.write("slow/mod.rs", "// suite: full")
        target = {"kind": ["test"], "src_path": root}
        program = {"manifest_path": "crate/Cargo.toml", "target": target, "executable": ""}
        with mock.patch.object(rust, "listed", lambda _: ["new::a", "slow::b", "new::slow::c"]):
            found = {part.name: (part.full, part.work.args[1]) for part in rust.parts_of(program)}
            self.assertEqual([part.name for part in rust.parts_of(program, "::b")], ["cargo/crate/slow"])
        expected = {
            "cargo/crate": (False, ["new::a", "new::slow::c"]),
            "cargo/crate/18": (True, ["new::a"]),
            "cargo/crate/slow": (True, ["slow::b"]),
        }
        self.assertEqual(found, expected)

    def test_a_test_that_hangs_fails_by_name(self):
        notice = "has been running for over 60 seconds"
        script = f"printf 'test a {notice}\\ntest b {notice}\\ntest a ... ok\\n'; exec sleep 900"
        result = Result("part")
        with mock.patch.object(runner, "TEST_TIMEOUT_SECONDS", 0.01):
            result.test(["sh", "-c", script])
        self.assertEqual(result.failed, 1)
        self.assertIn("because b exceeded its time limit", result.output)

    def test_every_file_of_a_test_program_is_compiled(self):
        for root in [*REPOSITORY.glob("crates/*/tests/*/main.rs"), *REPOSITORY.glob("testing/*/*/tests/*/main.rs")]:
            for path in set(root.parent.rglob("*.rs")) - {root}:
                module = path.parent if path.name == "mod.rs" else path.with_suffix("")
                parents = [module.parent / "main.rs", module.parent / "mod.rs", module.parent.with_suffix(".rs")]
                text = "".join(parent.read_text() for parent in parents if parent.exists())
                self.assertTrue(re.search(rf"\bmod {module.name};", text), f"no `mod` line names {path}")
