"""Runs the tests for an operator's own server, and writes the report if they fail.

Usage: python3 -m testing.e2e.real_servers.own_server NAME MODULE [ARGUMENT...]
"""

import sys

from testing.e2e.real_servers.failure_report import FailureReport

if __name__ == "__main__":
    report = FailureReport(sys.argv[1])
    report.command("the tests", [sys.executable, "-m", *sys.argv[2:]])
    sys.exit(report.finish())
