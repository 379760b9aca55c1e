"""Checks that every rule cited in a comment or document has an entry in internals/invariants.md.

A citation is "rule P4", a list such as "rules L1, L2 and P4 to P6", or a table cell that holds only such a list.
"""

# suite: part=docs

import re
import sys
from collections.abc import Iterator
from pathlib import Path

from testing.support.paths import REPOSITORY

PAGE = "internals/invariants.md"
FOLDERS = ("crates", "docs", "internals", "testing")
SUFFIXES = (".rs", ".md", ".py", ".sh", ".toml")

RULE = r"[PLRSAUT]\d+\b"
# A citation may continue on the next line of a comment.
SPACE = r"(?:\s|//[/!]?|#)+"
RULES = rf"{RULE}(?:(?:,?{SPACE}(?:and|or|to)|,){SPACE}{RULE})*"
CITATION = re.compile(rf"\b[Rr]ules?{SPACE}{RULES}|\| {RULES} (?=\|)")


def defined(page: str) -> set[str]:
    """Returns the rules that have a heading on the page."""
    return set(re.findall(rf"^### ({RULE})$", page, re.M))


def undefined(text: str, rules: set[str]) -> Iterator[tuple[int, str]]:
    """Yields the line number and name of each cited rule that is not in `rules`."""
    for citation in CITATION.finditer(text):
        for rule in re.findall(RULE, citation[0]):
            if rule not in rules:
                yield text.count("\n", 0, citation.start()) + 1, rule


def sources() -> list[Path]:
    """Returns the files that may cite rules."""
    paths = [*REPOSITORY.glob("*"), *(path for name in FOLDERS for path in (REPOSITORY / name).rglob("*"))]
    return sorted(
        path
        for path in paths
        if path.suffix in SUFFIXES
        and path.is_file()
        and not {"target", "node_modules"} & set(path.relative_to(REPOSITORY).parts)
    )


def main() -> None:
    """Prints each citation without an entry, and exits with 1 if there is one."""
    rules = defined((REPOSITORY / PAGE).read_text(encoding="utf-8"))
    problems = [
        f"{path.relative_to(REPOSITORY)}:{line}: {PAGE} has no entry for {rule}"
        for path in sources()
        for line, rule in undefined(path.read_text(encoding="utf-8", errors="replace"), rules)
    ]
    print(*problems, f"{len(rules)} invariants, {len(problems)} problems", sep="\n")
    sys.exit(1 if problems else 0)


if __name__ == "__main__":
    main()
