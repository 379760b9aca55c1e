#!/usr/bin/env python3
"""Runs the tests of the HTTP sink, with the Standard Webhooks library installed. Arguments go to unittest."""

import subprocess
import sys
from pathlib import Path

from testing.support.packages import python_with

HERE = Path(__file__).resolve().parent

PACKAGES = ["standardwebhooks==1.4.2"]


if __name__ == "__main__":
    command = [python_with(PACKAGES), "-m", "unittest", *(sys.argv[1:] or ["discover", "-s", str(HERE)])]
    sys.exit(subprocess.call(command))
