"""Installs Python and npm packages below the target folder, once for each set of packages."""

import fcntl
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from testing.support.paths import target


def prepared(name: str, make: Callable[[str], object]) -> str:
    """Returns a folder that `make` fills once. It is filled under another name, so an interruption leaves no half."""
    folder = os.path.join(target(), "clients", name)
    os.makedirs(os.path.dirname(folder), exist_ok=True)

    # Parts that start together would each install the same packages.
    with open(f"{folder}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if os.path.exists(folder):
            return folder

        fresh = tempfile.mkdtemp(prefix="making-", dir=os.path.dirname(folder))
        try:
            make(fresh)
            os.rename(fresh, folder)
        finally:
            shutil.rmtree(fresh, ignore_errors=True)
    return folder


def run(*command: str | Path, **options: Any) -> str:
    """Runs a step of an installation and returns its output. Exits with the output if the step fails."""
    done = subprocess.run(command, capture_output=True, encoding="utf-8", **options)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return str(done.stdout)


def python_with(packages: Sequence[str]) -> str:
    """Returns the interpreter of a virtual environment with these packages."""

    def make(folder: str) -> None:
        run("python3", "-m", "venv", "--copies", folder)
        run(Path(folder, "bin/python"), "-m", "pip", "install", "-q", "--disable-pip-version-check", *packages)

    # An environment keeps its interpreter, which may be too old for the scripts after an upgrade.
    name = "+".join([f"python-{sysconfig.get_python_version()}", *packages]).replace("==", "-")
    return os.path.join(prepared(name, make), "bin", "python")


def node_modules(packages: Sequence[str]) -> str:
    """Returns a node_modules folder with these packages."""

    def make(folder: str) -> None:
        run("npm", "install", "--no-audit", "--no-fund", "--prefix", folder, *packages)

    name = "+".join(package.lstrip("@") for package in packages).replace("@", "-").replace("/", "-")
    return os.path.join(prepared(name, make), "node_modules")
