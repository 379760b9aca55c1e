"""Runs ruff, mypy and shellcheck on the scripts that were added after release 0.1.0.

    python3 -m testing.lint.lint [WORK_TREE]

Tracked and untracked files are checked, except those that Git ignores and those listed in exempt.txt.
mypy skips tests: files named test_*.py and files below a folder named tests. The exit code is 1 on any finding.
"""

# suite: part=lint

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from testing.support.packages import python_with
from testing.support.paths import REPOSITORY, target

PACKAGES = ["ruff==0.17.9", "mypy==2.5.0"]
EXEMPT = Path("testing/lint/exempt.txt")
SHEBANGS = {"python": re.compile(rb"#!.*\bpython3?\b"), "shell": re.compile(rb"#!.*\b(ba|da)?sh\b")}
SUFFIXES = {".py": "python", ".sh": "shell", ".bash": "shell"}


def language(path: Path) -> str | None:
    """Returns "python" or "shell" for a script. A file without an extension is recognised by its first line."""
    if path.suffix:
        return SUFFIXES.get(path.suffix)
    with path.open("rb") as file:
        first_line = file.readline(200)
    return next((name for name, shebang in SHEBANGS.items() if shebang.match(first_line)), None)


def work_tree_files() -> list[Path]:
    """Lists the files that exist and that Git does not ignore."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(command, text=True).split("\0")
    return sorted({Path(name) for name in names if Path(name).is_file()})


def is_test(path: Path) -> bool:
    """Returns whether a Python file is a test."""
    return path.name.startswith("test_") or "tests" in path.parts


def run(tool: str, command: list[str], files: list[Path]) -> bool:
    """Runs a tool on the files, if there are any, and returns whether it found nothing."""
    if not files:
        return True
    passed = subprocess.call([*command, *files]) == 0
    print(f"{'ok' if passed else 'FAILED'}: {tool}, {len(files)} files", flush=True)
    return passed


def main() -> int:
    """Runs every tool, also after one has failed."""
    if not shutil.which("shellcheck"):
        sys.exit("shellcheck is not installed; run: apt-get install shellcheck")
    work_tree = Path(sys.argv[1]).resolve() if sys.argv[1:] else REPOSITORY
    python = os.path.abspath(python_with(PACKAGES))
    os.chdir(work_tree)

    exempt = {Path(line) for line in EXEMPT.read_text().splitlines() if line and not line.startswith("#")}
    files = work_tree_files()
    # A stale line would exempt a future file of the same name.
    stale = sorted(exempt.difference(files))
    for path in stale:
        print(f"FAILED: {EXEMPT} lists {path}, which does not exist", flush=True)

    python_files = [path for path in files if language(path) == "python"]
    new_python = [path for path in python_files if path not in exempt]
    new_shell = [path for path in files if language(path) == "shell" and path not in exempt]
    ruff = [python, "-m", "ruff", "check", "--quiet", "--no-cache", "--config", str(REPOSITORY / "ruff.toml")]
    mypy = [python, "-m", "mypy", "--config-file", str(REPOSITORY / "mypy.ini"), "--no-error-summary"]
    mypy += ["--cache-dir", str(REPOSITORY / target() / "mypy-lint")]
    results = [
        not stale,
        run("ruff", ruff, new_python),
        run("shellcheck", ["shellcheck", "--external-sources"], new_shell),
        run("mypy", mypy, [path for path in new_python if not is_test(path)]),
    ]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
