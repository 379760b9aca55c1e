"""Finds the words of a Rust program's test names in its source, so that T= builds only programs that may match.

A word too many costs a build. A missing word would hide a test, so `rust.py` checks every name that a program lists.
"""

import re
from functools import cache
from pathlib import Path

from testing.support.paths import REPOSITORY

MODULE = re.compile(r"\bmod (\w+) *[;{]")
TEST = re.compile(r"#\[(?:\w+::)?test\b.*?\bfn (\$?\w+)", re.S)
MACRO = re.compile(r"macro_rules! (\w+)")
COMMENT = re.compile(r"^\s*//.*", re.M)


@cache
def sources(root: Path) -> list[str]:
    """Returns the text of each file of the program whose first file is `root`."""
    paths = sorted(root.parent.rglob("*.rs")) if root.name in ("main.rs", "lib.rs") else [root]
    return [path.read_text(encoding="utf-8") for path in paths]


@cache
def suites() -> list[str]:
    """Returns the files whose macros define tests in other crates, as the conformance suites do."""
    roots = [*REPOSITORY.glob("crates/*/src/lib.rs"), *REPOSITORY.glob("testing/*/*/src/lib.rs")]
    return [text for root in roots for text in sources(root) if "#[macro_export]" in text and TEST.search(text)]


def words_in(text: str) -> set[str]:
    """Returns a file's modules and tests. Where a macro names the tests, any word may be a name."""
    tests = TEST.findall(text)
    if any(test.startswith("$") for test in tests):
        return set(re.findall(r"\w+", COMMENT.sub("", text)))
    return {*tests, *MODULE.findall(text)}


@cache
def words_of(root: Path) -> str:
    """Returns the words of a program's test names, separated by spaces."""
    own = sources(root)
    words = {word for text in own for word in words_in(text)}
    for suite in suites():
        for macro in MACRO.findall(suite):
            for arguments in re.findall(rf"{macro}!([^;]*)", "".join(own)):
                words |= words_in(suite) | set(re.findall(r"\w+", arguments))
    return " ".join(words)


def may_have(root: Path, text: str) -> bool:
    """Returns false if no test of the program has the text in its name."""
    return all(word in words_of(root) for word in text.split(":") if word)
