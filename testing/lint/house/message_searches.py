"""Checks that product code does not search Highwater's own messages, which may be reworded at any time.

A search is a call such as `contains` or `strip_prefix` that looks for a phrase, or whose receiver is named like a
message. The check knows no types, so it misses a search for one word or for a variable in a receiver with a neutral
name. It also misses a comparison with `==`.
"""

import re
import tomllib
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from testing.lint.house.rust_source import bare, closing, functions

LIST = Path(__file__).with_suffix(".toml")

PRODUCT_FILE = re.compile(r"crates/[^/]+/src/")
TEST_FILE = re.compile(r"[/_](tests|fuzz)(/|\.rs$)")
TEST_MODULE = re.compile(r"#\[cfg\(test\)\]\s*(?:#\[[^\]]*\]\s*)*(?:pub\S* )?mod \w+ \{")
SEARCH = re.compile(
    r"\.(?:contains|(?:starts|ends)_with|strip_(?:prefix|suffix)|r?split(?:_once)?"
    r"|r?find|r?match_indices|replacen?|(?:trim_start_|trim_end_)?matches)\(\s*"
)
MESSAGE = r"(?:what|(?<=[.\"])kept|remedy|do|message|trace|warning|error|cause|reason|why|problem|advice|fix)"
# A variable, field, method or JSON member with such a name, and any conversions after it.
MESSAGE_RECEIVER = re.compile(rf'\b{MESSAGE}(?:\(\)|"\]|"\)|\}}")?\)?(?:\s*\.(?:as_|to_|trim|unwrap)\w*\(\)\??)*\s*$')
LITERAL = r'"((?:\\.|[^"\\])*)"'
NEEDLE = re.compile(rf"(?:&format!\(\s*)?{LITERAL}|(?:\w+::)*([A-Z_]+)\b", re.S)
CONSTANT = re.compile(rf"const (\w+): &str =\s*{LITERAL}", re.S)
PHRASE = re.compile(r"[a-z]{2}[,;:]? +[a-z]{2}|[.;] [A-Za-z][a-z]|^: |^highwater ")
PLACEHOLDER = re.compile(r"\{[^}]*\}")
# Arguments that depend on no wording: none, a closure, one character, and the placeholder for a connector's name.
WORDLESS = re.compile(r"[)|']|CONNECTOR_NAME\b")


class Search(NamedTuple):
    """A search in a message. `place` is the file and the function, as the list names them."""

    place: str
    line: int


def crate(path: str) -> str:
    """Returns the name of the crate that holds a file."""
    return path.split("/")[1]


@cache
def product_code(text: str) -> str:
    """Returns `text` with its comments, strings and test modules blanked."""
    code: str = bare(text)
    while module := TEST_MODULE.search(code):
        start, end = module.start(), closing(code, module.end() - 1) + 1
        code = code[:start] + " " * (end - start) + code[end:]
    return code


def searches(path: str, text: str, constants: Mapping[str, str]) -> Iterator[Search]:
    """Yields the searches of one file. `constants` holds the string constants of its crate."""
    visible = {**constants, **dict(CONSTANT.findall(text))}
    for call in SEARCH.finditer(text):
        if WORDLESS.match(text, call.end()):
            continue
        needle = NEEDLE.match(text, call.end())
        sought = (needle[1] or visible.get(needle[2], "")) if needle else ""
        before = text[max(0, call.start() - 200) : call.start()]
        # `Warnings::replace` takes the name of a group of warnings.
        if before.rstrip().endswith("warnings") and call[0].startswith(".replace"):
            continue
        is_of_message = PHRASE.search(PLACEHOLDER.sub("", sought)) or MESSAGE_RECEIVER.search(before)
        if is_of_message and product_code(text)[call.start()] == ".":
            line = text.count("\n", 0, call.start()) + 1
            function = next((it.name for it in functions(text) if it.first <= line <= it.last), "")
            yield Search(f"{path} {function}", line)


def listed() -> Counter[str]:
    """Returns the number of searches that the list permits in each place."""
    return sum(map(Counter, tomllib.loads(LIST.read_text()).values()), Counter())


def findings(sources: Mapping[str, str], permitted: Mapping[str, int]) -> Iterator[str]:
    """Yields a finding for each place with more or fewer searches than `permitted`."""
    product = {path: text for path, text in sources.items() if PRODUCT_FILE.match(path) and not TEST_FILE.search(path)}
    constants: defaultdict[str, dict[str, str]] = defaultdict(dict)
    for path, text in product.items():
        constants[crate(path)].update(CONSTANT.findall(text))
    found = [search for path, text in product.items() for search in searches(path, text, constants[crate(path)])]
    counts = Counter(search.place for search in found)
    for search in found:
        if counts[search.place] > permitted.get(search.place, 0):
            yield f"{search.place}, line {search.line}: searches a message; decide by a type, a code or a field"
    for place, count in permitted.items():
        if counts[place] < count:
            yield f"{place}: {counts[place]} of {count} searches remain; lower or remove the entry in {LIST.name}"
