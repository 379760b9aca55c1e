"""Provides the server releases and programs that tests declare, or skips the tests if that is impossible."""

import os
import shutil
import threading

from testing.suite.declarations import Declaration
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


def environment(declaration: Declaration, result: Result) -> dict[str, str] | None:
    """Returns the variables for the tests. Returns None, and records why, if they cannot run."""
    if declaration.needs and not shutil.which(declaration.needs):
        result.skip("all tests", f"{declaration.needs} is not installed")
        return None
    variables = dict(variable.split("=", 1) for variable in declaration.env)
    if declaration.mysql:
        if not install(result, MYSQL_SCRIPT, "MySQL", declaration.mysql):
            return None
        variables["MYSQL_RELEASE"] = declaration.mysql
    if declaration.postgres:
        if not (programs := install(result, POSTGRES_SCRIPT, "PostgreSQL", declaration.postgres)):
            return None
        variables["PG_BIN"] = programs
        # The schema copy needs a pg_dump of that release.
        variables["PATH"] = f"{programs}{os.pathsep}{os.environ['PATH']}"
    return variables
