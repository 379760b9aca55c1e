#!/usr/bin/env python3
"""Runs the tests in tests/.

    check.py [NAME...]   modules, classes or tests, such as test_values or test_reports.AnyServer; by default all
    check.py --short     the CI tier; --long runs the others
    check.py --server    `make test-sqlserver-server`: the tests that need no switches, on the server that URL names
    check.py --rehearse  the same, with a URL that names a new double

URL is sqlserver://user@host:port, and HW_SQLSERVER_PASSWORD is the password. Its query has the connector's `driver.`
settings, as in ?trustServerCertificate=true. The user must be a sysadmin. The tests create one login and a database for
each test, all named highwater_test_*, and drop them. They need SQL Server 2019 or later, with a running Agent.
"""

import atexit
import os
import sys
import tempfile
import unittest

from testing.support.sqlserver_database import Address, Double, restart_with_packages

ANY_SERVER = [f"{module}.AnyServer" for module in ("test_reports", "test_values", "test_delivery", "test_second_reads")]
SWITCHED = [f"test_{name}.Switched" for name in ("reports", "delivery", "faults", "snapshots")]
SHORT = ["test_double", *ANY_SERVER, *SWITCHED]
LONG = ["test_drivers", "test_delivery.Long", "test_faults.Long", "test_snapshots.Long"]


def run(names: list[str]) -> int:
    """Runs tests and returns the exit code."""
    names = [f"testing.e2e.sqlserver.tests.{name}" if name.startswith("test_") else name for name in names]
    return int(not unittest.main(None, argv=["check.py", "-v", *names], exit=False).result.wasSuccessful())


def main() -> int:
    """Selects the server and the tests."""
    restart_with_packages()
    os.environ.pop("HW_SQLSERVER_URL", None)
    if sys.argv[1:] == ["--server"]:
        Address.parse(url := os.environ.get("URL", ""))
        os.environ["HW_SQLSERVER_URL"] = url
        return run(ANY_SERVER)
    if sys.argv[1:] == ["--rehearse"]:
        with tempfile.TemporaryDirectory(prefix="highwater-sqlserver-") as folder:
            atexit.register((double := Double(folder)).stop)
            at = double.address
            os.environ["HW_SQLSERVER_URL"] = f"sqlserver://{at.user}:{at.password}@{at.host}:{at.port}?encrypt=false"
            return run(ANY_SERVER)
    return run({"": SHORT + LONG, "--short": SHORT, "--long": LONG}.get("".join(sys.argv[1:]), sys.argv[1:]))


if __name__ == "__main__":
    sys.exit(main())
