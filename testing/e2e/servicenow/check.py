#!/usr/bin/env python3
"""Runs the tests of this folder with other people's ServiceNow clients at hand; arguments go to unittest."""

import os
import subprocess
import sys

from testing.support.packages import python_with

HERE = os.path.dirname(os.path.abspath(__file__))

PACKAGES = ["pysnc==1.2.1", "pysnow==0.7.17", "aiosnow==0.6.0", "aiohttp==3.14.5"]


if __name__ == "__main__":
    command = [python_with(PACKAGES), "-W", "ignore", "-m", "unittest", "discover", "-s", HERE, *sys.argv[1:]]
    sys.exit(subprocess.call(command))
