#!/usr/bin/env python3
"""Runs the tests of the HTTP sink, with the Standard Webhooks library installed. Arguments go to unittest."""

import os
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "compat"))

from clients import python_with  # noqa: E402

PACKAGES = ["standardwebhooks==1.4.2"]

if __name__ == "__main__":
    path = os.pathsep.join(str(folder) for folder in (HERE, HERE.parent / "remedies"))
    command = [python_with(PACKAGES), "-m", "unittest", *(sys.argv[1:] or ["discover", "-s", str(HERE)])]
    sys.exit(subprocess.call(command, env=os.environ | {"PYTHONPATH": path}))
