#!/usr/bin/env python3
"""Tests the client libraries.

    check.py            type checks, lints, and the tests that all three libraries share
    check.py samples    the samples of the documentation, and the examples
    check.py browser    the TypeScript client in Chromium

Further arguments are those of unittest, such as `-k chunks`.
"""

import sys
import unittest

from testing.e2e.libraries.programs import HERE, LIBRARY, install, run
from testing.support.paths import target

OWN_PARTS = ["samples", "browser"]

if __name__ == "__main__":
    install()
    arguments = sys.argv[1:]
    if arguments and arguments[0] in OWN_PARTS:
        arguments[0] = f"testing.e2e.libraries.test_{arguments[0]}"
    else:
        run(sys.executable, "-m", "mypy", "--strict", "--cache-dir", f"{target()}/mypy", str(LIBRARY))
        arguments += sorted(f"testing.e2e.libraries.{it.stem}" for it in HERE.glob("test_*.py") if it.stem.removeprefix("test_") not in OWN_PARTS)
    unittest.main(module=None, argv=["check", *arguments])
