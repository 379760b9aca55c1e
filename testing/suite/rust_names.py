"""Finds the words of a Rust program's test names in its source, so that T= builds only programs that may match.

It also finds the ignored tests, so that the full tier has no part without a test.

A word too many costs a build. A missing word would hide a test, so `rust.py` checks every name that a program lists.
"""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from testing.support.paths import REPOSITORY

MODULE = re.compile(r"\bmod (\w+) *[;{]")
TEST = re.compile(r"#\[(?:\w+::)?test\b.*?\bfn (\$?\w+)", re.S)
MACRO = re.compile(r"macro_rules! (\w+)")
COMMENT = re.compile(r"^\s*//.*", re.M)
# The attribute may be an argument of a macro, and then no function follows it.
IGNORED = re.compile(r'\bignore(?: = "[^"]*"|\])(?:[^{;]*?\bfn (\w+))?')
# rustfmt gives the closing brace the indentation of `mod`. The lookahead lets nested modules match too.
INLINE_MODULE = re.compile(r"^( *)mod (?P<name>\w+) \{$(?=(?P<body>.*?)^\1\})", re.M | re.S)


def files(root: Path) -> list[Path]:
    """Returns the files of the program whose first file is `root`."""
    return sorted(root.parent.rglob("*.rs")) if root.name in ("main.rs", "lib.rs") else [root]


@cache
def sources(root: Path) -> list[str]:
    """Returns the text of each file of a program."""
    return [path.read_text(encoding="utf-8") for path in files(root)]


def module_of(path: Path, root: Path) -> str:
    """Returns the path of the module that a file of a program defines. That of the first file is empty."""
    if path == root:
        return ""
    return "::".join(path.relative_to(root.parent).with_suffix("").parts).removesuffix("::mod")


def ignored_tests(root: Path) -> Iterator[str]:
    """Yields the names of a program's ignored tests. Where a macro names them, it yields only their module."""
    for path, text in zip(files(root), sources(root), strict=True):
        for test in IGNORED.finditer(text):
            opened = INLINE_MODULE.finditer(text)
            inline = [it["name"] for it in opened if it.start("body") < test.start() < it.end("body")]
            yield "::".join([module_of(path, root), *inline, test[1] or ""]).removeprefix("::")


@cache
def suites() -> list[str]:
    """Returns the files whose macros define tests in other crates, as the conformance suites do."""
    roots = [*REPOSITORY.glob("crates/**/src/lib.rs"), *REPOSITORY.glob("testing/*/*/src/lib.rs")]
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
