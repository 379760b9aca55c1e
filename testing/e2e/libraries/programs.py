"""Installs the client libraries, and gives the commands of their programs."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from testing.support.cargo import built_example
from testing.support.paths import REPOSITORY
from testing.support.packages import python_with, run
from testing.support.npm_package import application

HERE = Path(__file__).resolve().parent

LIBRARY = Path(REPOSITORY, "clients", "python")
PACKAGES = ["websockets==17.4", "psycopg[binary]==3.3.11", "mypy==2.5.0", "flit_core==4.2.0", "gunicorn==27.0.1"]
INSTALL = ["-m", "pip", "install", "-q", "--disable-pip-version-check"]


def install():
    """Runs this script anew where the library is installed from its folder, and returns only in that run."""
    if "HIGHWATER_INSTALLED" in os.environ:
        return
    python = python_with(PACKAGES)
    with tempfile.TemporaryDirectory(prefix="highwater-library-") as folder:
        run(python, *INSTALL, "--no-deps", "--no-build-isolation", "--target", folder, str(LIBRARY))
        installed = {"PYTHONPATH": f"{folder}:{REPOSITORY}", "HIGHWATER_INSTALLED": "1"}
        sys.exit(subprocess.call([python, *sys.argv], env=os.environ | installed))


def rust(example):
    """The command of an example of the crate."""
    return [Path(built_example(example))]


def python(example):
    """The command of its counterpart."""
    return [sys.executable, (HERE if example.endswith("probe") else LIBRARY / "examples") / f"{example}.py"]


def python_asyncio(example):
    """The command of a Python probe that uses the library's asyncio interface."""
    return [*python(example), "asyncio"]


def typescript(example):
    """The command of the compiled TypeScript example."""
    folder = "test" if example in ("probe", "live-probe", "unit") else "examples"
    return ["node", application() / folder / f"{example}.js"]
