"""Runs tests against a chosen release of a database server, or skips them if the release cannot be installed."""

import shutil
import threading
from collections.abc import Sequence
from pathlib import Path

from testing.suite.runner import Result
from testing.support.paths import MYSQL_SCRIPT, POSTGRES_SCRIPT

# Two parts must not install into the same folder at once.
_installing = threading.Lock()


def install(result: Result, script: str, name: str, release: str) -> str | None:
    """Returns the folder of a release, which is installed if it is missing. Returns None if that is impossible."""
    with _installing:
        code, output = result.run([script, "fetch", release])
    if code == 0:
        return output.splitlines()[-1]
    if shutil.which("micromamba"):
        result.check(False, f"{name} {release} could not be installed")
    else:
        result.skip("all tests", f"{name} {release} is not installed; it needs micromamba")
    return None


def has_mysql(result: Result, release: str) -> bool:
    """Returns whether a release of MySQL is available."""
    return install(result, MYSQL_SCRIPT, "MySQL", release) is not None


def test_on_mysql(release: str, command: Sequence[str], folder: Path, result: Result) -> None:
    """Runs tests against a release of MySQL."""
    if has_mysql(result, release):
        result.test(command, folder, {"MYSQL_RELEASE": release})


def test_on_postgres(release: str, command: Sequence[str], folder: Path, result: Result) -> None:
    """Runs tests against a release of PostgreSQL."""
    if programs := install(result, POSTGRES_SCRIPT, "PostgreSQL", release):
        result.test(command, folder, {"PG_BIN": programs})
