"""Finds the linters that conda-forge provides."""

import shutil

from testing.support import packages


def find(name: str, version: str, purpose: str) -> str | None:
    """Returns that version of a program, or without micromamba the one on PATH. Reports a skip if there is none."""

    def make(folder: str) -> None:
        channel = ["--override-channels", "-c", "conda-forge"]
        packages.run("micromamba", "create", "-y", "-q", "-p", f"{folder}/env", *channel, f"{name}={version}")

    if shutil.which("micromamba"):
        return packages.prepared(f"{name}-{version}", make) + f"/env/bin/{name}"
    if program := shutil.which(name):
        return program
    print(f"Left out, because {name} is not installed; it needs micromamba: {purpose}.", flush=True)
    return None
