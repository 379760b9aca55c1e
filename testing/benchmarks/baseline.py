"""The release build of commit 46d8793, which some benchmarks run beside the current build."""

import os
import subprocess
import tempfile
from pathlib import Path

from testing.benchmarks.verdict import say
from testing.support.paths import REPOSITORY

COMMIT = "46d8793"


def build() -> str:
    """Returns the path of the binary: `HW_BASELINE`, or one that is built once from Git's history."""
    if binary := os.environ.get("HW_BASELINE"):
        return binary
    target = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")).resolve() / "baseline"
    built = target / "release" / "highwater"
    if not built.exists():
        say(f"Building {COMMIT}")
        with tempfile.TemporaryDirectory() as folder:
            archive = subprocess.check_output(["git", "archive", COMMIT], cwd=REPOSITORY)
            subprocess.run(["tar", "-x"], cwd=folder, input=archive, check=True)
            command = ["cargo", "build", "--release", "--locked", "-p", "highwater", "--target-dir", str(target)]
            subprocess.run(command, cwd=folder, check=True)
    return str(built)
