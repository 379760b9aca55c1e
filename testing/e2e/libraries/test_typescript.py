"""Checks that apply only to the TypeScript client. Building it also runs Biome and the compiler."""

# suite: part=client-types static lint

import json
import unittest

from testing.e2e.libraries.programs import run, typescript
from testing.support.npm_package import SOURCE, application


class Package(unittest.TestCase):
    def test_typescript_unit_tests(self):
        run(*map(str, typescript("unit")), timeout=600)

    def test_each_entry_point_has_type_declarations(self):
        for name in ("node", "browser"):
            self.assertTrue((application() / "node_modules/highwater-client/dist" / f"{name}.d.ts").exists())

    def test_the_lock_file_names_no_registry(self):
        packages = json.loads((SOURCE / "package-lock.json").read_text())["packages"]
        self.assertEqual([name for name, package in packages.items() if "resolved" in package], [])
