"""Builds the TypeScript client outside the source tree, and installs it as an application would."""

import hashlib
import os
import shutil
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from testing.support.packages import prepared, run
from testing.support.paths import REPOSITORY

SOURCE = Path(REPOSITORY, "clients", "typescript")
IGNORED = shutil.ignore_patterns("node_modules", "dist", "build", "*.tgz")
QUIET = ["--no-audit", "--no-fund", "--prefer-offline"]


def digest(files: Iterable[Path]) -> str:
    """Returns a hash of the paths and contents of files."""
    contents = b"\0".join(bytes(file.relative_to(REPOSITORY)) + b"\0" + file.read_bytes() for file in sorted(files))
    return hashlib.sha256(contents).hexdigest()[:12]


def source_files() -> list[Path]:
    """Returns the files from which the package is built."""
    files = (file for file in SOURCE.rglob("*") if file.is_file())
    return [file for file in files if not IGNORED(SOURCE, list(file.relative_to(SOURCE).parts))]


def tools() -> Path:
    """Returns the node_modules folder that the lock file describes."""
    manifests = [SOURCE / "package.json", SOURCE / "package-lock.json"]

    def make(folder: str) -> None:
        for manifest in manifests:
            shutil.copy(manifest, folder)
        run("npm", "ci", *QUIET, cwd=folder)

    return Path(prepared(f"typescript-tools-{digest(manifests)}", make), "node_modules").resolve()


def link(path: Path, destination: Path) -> None:
    """Creates a relative link, which stays valid when the target folder is moved or restored from a cache."""
    path.symlink_to(os.path.relpath(destination, path.parent.resolve()))


@cache
def application() -> Path:
    """Lints, compiles and packs the client. Returns a folder with the installed package and the compiled examples."""

    def make(folder: str) -> None:
        package, installed = Path(folder, "package"), Path(folder, "application")
        shutil.copytree(SOURCE, package, ignore=IGNORED)
        link(package / "node_modules", tools())
        run("npm", "run", "lint", cwd=package)
        run("npm", "pack", cwd=package)
        run("npm", "run", "build:examples", cwd=package)
        shutil.copytree(package / "build", installed)
        (installed / "package.json").write_text('{"type": "module"}')
        run("npm", "install", *QUIET, *map(str, package.glob("*.tgz")), cwd=installed)
        # The examples use node-postgres, which the package does not depend on.
        link(installed / "node_modules" / "pg", tools() / "pg")

    files = [*source_files(), Path(__file__).resolve()]
    return Path(prepared(f"typescript-{digest(files)}", make), "application").resolve()
