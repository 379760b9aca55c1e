#!/usr/bin/env python3
"""Tests the web console and `highwater status` in headless Chromium, against the real binary and a real PostgreSQL.

The arguments are those of unittest, such as `test_access` or `-k logout`. Oracle is SIMULATED.
"""

import sys
import unittest
from pathlib import Path

from testing.e2e.console import browser

if __name__ == "__main__":
    browser.install()
    arguments = [f"testing.e2e.console.{name}" if name.startswith("test_") else name for name in sys.argv[1:]]
    if not any(name.startswith("testing.") for name in arguments):
        arguments += sorted(f"testing.e2e.console.{path.stem}" for path in Path(__file__).parent.glob("test_*.py"))
    unittest.main(module=None, argv=["check", *arguments])
