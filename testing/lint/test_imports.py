"""Imports every script, so that a move or a rename cannot break one that only runs in the full tier or by hand."""

import importlib
import re
import subprocess
import sys
import unittest
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from unittest.mock import MagicMock

from testing.suite import loader, python
from testing.support.paths import REPOSITORY, TESTING

SOURCES = {
    path: path.read_text(encoding="utf-8")
    for path in sorted(TESTING.rglob("*.py"))
    if not {"target", "node_modules"} & set(path.relative_to(TESTING).parts)
}
# The other files are imported by these, or are input for a tool such as Django.
SCRIPTS = [path for path, text in SOURCES.items() if re.search(r"^from testing\b|__main__", text, re.M)]
IMPORTED = {name for text in SOURCES.values() for name in re.findall(r"^(?:from|import) (\w+)", text, re.M)}
# A file's bare name is a stale import, apart from `kafka`, which is also a client library.
OWN = {"testing", *(path.stem for path in SOURCES)} - {"kafka"}
THIRD_PARTY = IMPORTED - OWN - sys.stdlib_module_names


class Placeholder(MagicMock):
    """Stands in for a third-party module and for everything in it."""

    __path__ = ()

    def __mro_entries__(self, _bases):
        return (type("Base", (), {}),)


class Placeholders(MetaPathFinder, Loader):
    """Supplies the third-party modules that are not installed."""

    def find_spec(self, name, _path, _target=None):
        return ModuleSpec(name, self, is_package=True) if name.partition(".")[0] in THIRD_PARTY else None

    def create_module(self, _spec):
        return Placeholder()

    def exec_module(self, _module):
        pass


class Imports(unittest.TestCase):
    def setUp(self):
        sys.meta_path.append(Placeholders())
        self.addCleanup(sys.meta_path.pop)

    def test_every_test_is_found_by_its_name_without_an_import(self):
        for entry in (entry for entry in python.entries() if not entry.is_script):
            suite = unittest.defaultTestLoader.loadTestsFromModule(importlib.import_module(entry.module))
            with self.subTest(entry.module):
                self.assertEqual([test.id() for test in loader.flatten(suite) if not entry.may_have(test.id())], [])

    def test_the_declarations_name_real_tests_and_leave_none_out(self):
        """Otherwise, renaming a test would silently take it out of CI."""
        unit_tests = [entry for entry in python.entries() if not entry.is_script]
        for module in sorted({entry.module for entry in unit_tests}):
            suite = unittest.defaultTestLoader.loadTestsFromModule(importlib.import_module(module))
            tests = [test.id() for test in loader.flatten(suite)]
            declared = [entry.declaration for entry in unit_tests if entry.module == module]

            unknown = [text for each in declared for text in each.only if not any(text in test for test in tests)]
            left_out = [test for test in tests if not any(each.selection.has(test) for each in declared)]
            with self.subTest(module):
                self.assertEqual((unknown, left_out), ([], []))

    def test_every_script_can_be_imported(self):
        for path in SCRIPTS:
            with self.subTest(path.name):
                importlib.import_module(".".join(path.relative_to(REPOSITORY).with_suffix("").parts))

    def test_no_script_edits_the_search_path(self):
        self.assertEqual([path for path, text in SOURCES.items() if re.search(r"\bsys\.path\b", text)], [])

    def test_a_script_installs_its_packages_before_it_imports_them(self):
        guard = re.compile(r'^if __name__ == "__main__".*\n(?:(?: .*)?\n)+(?=\S)', re.M)
        openings = {path: text[: found.start()] for path, text in SOURCES.items() if (found := guard.search(text))}
        self.assertTrue(openings)
        for path, opening in openings.items():
            with self.subTest(path.name):
                # With -S, only the standard library is available.
                command = [sys.executable, "-S", "-c", opening]
                done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)
                self.assertEqual(done.returncode, 0, done.stderr)
