#!/usr/bin/env python3
"""Tests the web console and `highwater status` in headless Chromium, against the real binary and a real PostgreSQL.

The arguments are those of unittest, such as `test_access` or `-k logout`. Oracle is SIMULATED.
"""

import sys
import unittest
from pathlib import Path

import browser

if __name__ == "__main__":
    browser.install()
    arguments = sys.argv[1:]
    if not any(it.startswith("test_") for it in arguments):
        arguments += sorted(it.stem for it in Path(__file__).parent.glob("test_*.py"))
    unittest.main(module=None, argv=["check", *arguments])
