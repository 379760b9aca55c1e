"""The Python library passes mypy's strict checks."""

# suite: part=client-types static lint

import sys
import unittest

from testing.e2e.libraries.programs import LIBRARY
from testing.support.packages import run
from testing.support.paths import target


class Types(unittest.TestCase):
    def test_the_python_library_is_strictly_typed(self):
        run(sys.executable, "-m", "mypy", "--strict", "--cache-dir", f"{target()}/mypy", LIBRARY)
