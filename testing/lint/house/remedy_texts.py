"""Checks that no message spells out a command or a flag that the user of a pipeline file needs in other terms.

Any string is also a remedy without steps, so the compiler cannot demand a typed step.
An `Action` or a `Choice` has both wordings, whereas a spelled command may reach a file's user as it is. The keys of
settings need no rule, because the printer finds them by their released names.
"""

import re
import tomllib
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path

from testing.lint.house.message_searches import PRODUCT_FILE, TEST_FILE, TEST_MODULE
from testing.lint.house.rust_source import OPAQUE, bare, closing

LIST = Path(__file__).with_suffix(".toml")

# A command on a particular connector. One with the word NAME only explains the command.
COMMAND = re.compile(r'highwater connector (?:patch|update|delete|restart|show)(?: \{| <connector>| ?")')
FLAG = re.compile(
    r"(?<![\w-])--(?:tables|exclude-tables|exclude-columns|schema|lower-case-names|overwrite|sink-set)(?![\w-])"
)
RULES = {COMMAND: "remedy::Action", FLAG: "remedy::Choice"}

# The types' own wordings, and the commands that never act on a pipeline file.
EXEMPT = re.compile(
    r"""crates/(?: runtime/connector/src/remedy/ | control/pipeline-traits/src/(?:choice|remedy)\.rs
                 | highwater/src/cli/(?!pipelines/(?:pipeline|plans|promote|recover|restart|run)\.rs) )""",
    re.VERBOSE,
)
CONTINUATION = re.compile(r"\\\n\s*")


def strings(text: str) -> Iterator[tuple[int, str]]:
    """Yields the line and the literal of each string outside the test modules."""
    code = bare(text)
    tests = [range(module.start(), closing(code, module.end() - 1)) for module in TEST_MODULE.finditer(code)]
    for found in OPAQUE.finditer(text):
        if not found[0].startswith("/") and not any(found.start() in module for module in tests):
            yield text.count("\n", 0, found.start()) + 1, CONTINUATION.sub("", found[0])


def spelled(text: str) -> Iterator[tuple[int, str]]:
    """Yields the line of each string that spells out a step, and the type that should write it."""
    if "highwater" in text or "--" in text:
        for line, literal in strings(text):
            yield from ((line, typed) for rule, typed in RULES.items() if rule.search(literal))


def listed() -> Counter[str]:
    """Returns the number of such strings that the list permits in each file."""
    return sum(map(Counter, tomllib.loads(LIST.read_text()).values()), Counter())


def findings(sources: Mapping[str, str], permitted: Mapping[str, int]) -> Iterator[str]:
    """Yields a finding for each file with more or fewer such strings than `permitted`."""
    found = {
        path: list(spelled(text))
        for path, text in sources.items()
        if PRODUCT_FILE.match(path) and not TEST_FILE.search(path) and not EXEMPT.match(path)
    }
    for path, steps in found.items():
        if len(steps) > permitted.get(path, 0):
            yield from (f"{path}, line {line}: write this command or flag with {typed}" for line, typed in steps)
    for path, count in permitted.items():
        if len(found.get(path, [])) < count:
            yield f"{path}: fewer than {count} spelled commands or flags remain; lower the entry in {LIST.name}"
