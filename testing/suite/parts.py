"""The parts that are not found in test files: the checks of Cargo, the book and the release archive."""

import sys
from collections.abc import Sequence

from testing.suite.runner import Part, Result
from testing.support.paths import REPOSITORY, TESTING


def commands(name: str, *steps: Sequence[str], static: bool = False) -> Part:
    """Returns a part that runs commands one after another."""

    def work(result: Result) -> None:
        for step in steps:
            result.test(step)

    return Part(name, work, static=static)


def book(result: Result) -> None:
    """Checks the links of the manual. The book is built only where mdBook needs no compiling."""
    script = TESTING / "lint/docs/book.sh"
    has_book = result.run([script, "--find"])[0] == 0
    if has_book:
        result.test([script])
    else:
        result.skip("building the book", "mdBook is not installed; it needs micromamba")
    result.test([sys.executable, "-m", "testing.lint.docs.links", *([] if has_book else ["--sources"])])


TOOLS = [
    commands("format", ["cargo", "fmt", "--all", "--check"], static=True),
    Part("docs/book", book, static=True),
    # Cargo runs one command at a time in a target folder, so these share a part.
    commands(
        "clippy",
        ["cargo", "test", "--workspace", "--locked", "--doc"],
        ["nice", "cargo", "clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"],
    ),
    commands("dist", [str(REPOSITORY / "packaging" / "test.sh")]),
]

# The longest parts start first, so that no core is idle at the end.
LONGEST = [
    "cargo/oracle/replay",
    "clippy",
    "console/build",
    "console/repair",
    "console",
    "demo-apache",
    "demo",
    "demo-oracle",
    "cargo/log/model",
    "cargo/postgres",
]
