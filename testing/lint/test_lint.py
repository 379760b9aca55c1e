#!/usr/bin/env python3
"""Runs lint.py on small work trees to show what it rejects and what it skips."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

LINT = Path(__file__).with_name("lint.py")
UNUSED_IMPORT = "import os\n"
UNTYPED = "def double(number):\n    return 2 * number\n"
UNQUOTED = "#!/bin/sh\nls $1\n"


def lint(files: dict[str, str], exempt: list[str]) -> tuple[int, str]:
    """Returns the exit code and the output for a work tree with these untracked files."""
    with tempfile.TemporaryDirectory(prefix="highwater-lint-") as folder:
        subprocess.run(["git", "init", "--quiet", folder], check=True)
        for name, text in (files | {"testing/lint/exempt.txt": "\n".join(exempt)}).items():
            path = Path(folder, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        done = subprocess.run([sys.executable, LINT, folder], capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


class Lint(unittest.TestCase):
    def test_each_tool_alone_fails_the_run(self) -> None:
        for name, text, finding in [
            ("test_new.py", UNUSED_IMPORT, "F401"),
            ("new.py", UNTYPED, "no-untyped-def"),
            ("new.sh", UNQUOTED, "SC2086"),
            ("no-extension", UNQUOTED, "SC2086"),
        ]:
            with self.subTest(name):
                code, output = lint({name: text}, [])
                self.assertEqual(code, 1, output)
                self.assertIn(finding, output)

    def test_exempt_files_are_skipped_and_can_be_imported(self) -> None:
        old = {"testing/demos/old.py": UNUSED_IMPORT + UNTYPED, "old.sh": UNQUOTED}
        new = {"new.py": "from testing.demos import old\n\nprint(old.double(1))\n", "test_untyped.py": UNTYPED}
        code, output = lint(old | new, list(old))
        self.assertEqual(code, 0, output)

    def test_an_exempt_file_must_exist(self) -> None:
        code, output = lint({}, ["deleted.py"])
        self.assertEqual(code, 1, output)
        self.assertIn("deleted.py", output)


if __name__ == "__main__":
    unittest.main()
