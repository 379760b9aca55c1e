"""Runs the tests of the classes named AnyServer, which need none of the simulator's switches.

    --server    `make test-sqlserver-server`: on the server that URL names
    --rehearse  the same, with a URL that names a new double

URL is sqlserver://user@host:port, and HW_SQLSERVER_PASSWORD is the password. Its query has the connector's `driver.`
settings, as in ?trustServerCertificate=true. The user must be a sysadmin. The tests create one login and a database for
each test, all named highwater_test_*, and drop them. They need SQL Server 2019 or later, with a running Agent.
"""

# suite: part=sqlserver-rehearsal arguments=--rehearse full rotates

import atexit
import os
import sys
import tempfile
import unittest
from pathlib import Path

from testing.support.sqlserver_database import Address, Double, restart_with_packages


def run() -> int:
    """Runs the tests and returns the exit code."""
    files = sorted(Path(__file__).parent.glob("tests/test_*.py"))
    arguments = ["check.py", "-v", "-k.AnyServer.", *(f"testing.e2e.sqlserver.tests.{file.stem}" for file in files)]
    return int(not unittest.main(None, argv=arguments, exit=False).result.wasSuccessful())


def main() -> int:
    """Selects the server and the tests."""
    restart_with_packages()
    os.environ.pop("HW_SQLSERVER_URL", None)
    if sys.argv[1:] == ["--server"]:
        Address.parse(url := os.environ.get("URL", ""))
        os.environ["HW_SQLSERVER_URL"] = url
        return run()
    if sys.argv[1:] == ["--rehearse"]:
        with tempfile.TemporaryDirectory(prefix="highwater-sqlserver-") as folder:
            atexit.register((double := Double(folder)).stop)
            at = double.address
            os.environ["HW_SQLSERVER_URL"] = f"sqlserver://{at.user}:{at.password}@{at.host}:{at.port}?encrypt=false"
            return run()
    sys.exit(__doc__)


if __name__ == "__main__":
    sys.exit(main())
