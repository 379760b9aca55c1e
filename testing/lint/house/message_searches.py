"""Checks that product code does not search Highwater's own messages, which may be reworded at any time.

A search is a call such as `contains` or `strip_prefix` that looks for a phrase, or whose receiver is named like a
message. A replacement of a configuration key, a comparison of a message with a phrase, and a template's filter with a
phrase are searches too. The check knows no types, so it misses a search for one word or for a variable in a receiver
with a neutral name.
"""

import re
import tomllib
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from testing.lint.house.rust_source import bare, closing, crate_folder, functions

LIST = Path(__file__).with_suffix(".toml")

PRODUCT_FILE = re.compile(r"crates/.+?/(?:src|templates)/")
TEST_FILE = re.compile(r"[/_](tests|fuzz)(/|\.rs$)")
TEST_MODULE = re.compile(r"#\[cfg\(test\)\]\s*(?:#\[[^\]]*\]\s*)*(?:pub\S* )?mod \w+ \{")
SEARCH = re.compile(
    r"\.(?:contains|(?:starts|ends)_with|strip_(?:prefix|suffix)|r?split(?:_once)?"
    r"|r?find|r?match_indices|replacen?|(?:trim_start_|trim_end_)?matches)\(\s*"
)
MESSAGE = r"(?:what|(?<=[.\"])kept|remedy|do|message|trace|warning|error|cause|reason|why|problem|advice|fix"
MESSAGE += r"|help|documentation|sentence|says|activity)"
# A variable, field, method or JSON member with such a name, and any conversions after it.
MESSAGE_RECEIVER = re.compile(rf'\b{MESSAGE}(?:\(\)|"\]|"\)|\}}")?\)?(?:\s*\.(?:as_|to_|trim|unwrap)\w*\(\)\??)*\s*$')
LITERAL = r'"((?:\\.|[^"\\])*)"'
NEEDLE = re.compile(rf"(?:&format!\(\s*)?{LITERAL}|(?:\w+::)*([A-Z_]+)\b", re.S)
CONSTANT = re.compile(rf"const (\w+): &str =\s*{LITERAL}", re.S)
PHRASE = re.compile(r"[a-z]{2}[,;:]? +[a-z]{2}|[.;] [A-Za-z][a-z]|^: |^highwater ")
PLACEHOLDER = re.compile(r"\{[^}]*\}")
# The arguments of a `replace` that renames a configuration key, or that names a flag instead.
RENAMING = re.compile(r'"[a-z]+(?:\.[a-z_]+)+"|[^,()]+,\s*"--')
COMPARISON = re.compile(r" [!=]= ")
FILTER = re.compile(rf"\|\s*(?:split|replace)\(\s*{LITERAL}")
MACRO = re.compile(r"\{%-? macro (\w+)")
# The file that has the phrases of remedies, and the form in which it defines one.
PHRASES_FILE = "crates/runtime/connector/src/remedy/phrase.rs"
ENCODING = re.compile(r"fn text\(.*?\n    \}", re.S)
# Arguments that depend on no wording: none, a closure, one character, and the placeholder for a connector's name.
WORDLESS = re.compile(r"[)|']|CONNECTOR_NAME\b")


class Search(NamedTuple):
    """A search in a message. `place` is the file and the function, as the list names them."""

    place: str
    line: int


@cache
def product_code(text: str) -> str:
    """Returns `text` with its comments, strings and test modules blanked."""
    code: str = bare(text)
    while module := TEST_MODULE.search(code):
        start, end = module.start(), closing(code, module.end() - 1) + 1
        code = code[:start] + " " * (end - start) + code[end:]
    return code


def rust_searches(text: str, constants: Mapping[str, str]) -> Iterator[int]:
    """Yields the offsets of the searches in Rust code. `constants` holds the string constants of its crate."""
    visible = {**constants, **dict(CONSTANT.findall(text))}

    def has_phrase(at: int) -> bool:
        needle = NEEDLE.match(text, at)
        sought = (needle[1] or visible.get(needle[2], "")) if needle else ""
        return bool(PHRASE.search(PLACEHOLDER.sub("", sought)))

    def before(at: int) -> str:
        return text[max(0, at - 200) : at]

    for call in SEARCH.finditer(text):
        is_replace = call[0].startswith(".replace")
        # `Warnings::replace` takes the name of a group of warnings.
        if WORDLESS.match(text, call.end()) or (is_replace and before(call.start()).rstrip().endswith("warnings")):
            continue
        is_renaming = is_replace and RENAMING.match(text, call.end())
        if is_renaming or has_phrase(call.end()) or MESSAGE_RECEIVER.search(before(call.start())):
            yield call.start()
    for sign in COMPARISON.finditer(text):
        if has_phrase(sign.end()) and MESSAGE_RECEIVER.search(before(sign.start())):
            yield sign.start() + 1


def searches(path: str, text: str, constants: Mapping[str, str]) -> Iterator[Search]:
    """Yields the searches of one Rust file or template. A template's macro counts as a function."""
    if path.endswith(".html"):
        for call in FILTER.finditer(text):
            if PHRASE.search(call[1]):
                macro = ["", *MACRO.findall(text, 0, call.start())][-1]
                yield Search(f"{path} {macro}", text.count("\n", 0, call.start()) + 1)
        return
    for at in rust_searches(text, constants):
        if product_code(text)[at] == text[at]:
            line = text.count("\n", 0, at) + 1
            function = next((it.name for it in functions(text) if it.first <= line <= it.last), "")
            yield Search(f"{path} {function}", line)


def copied_phrases(product: Mapping[str, str]) -> Iterator[str]:
    """Yields a finding for each string that spells out a `Phrase`, which a rewording could then miss."""
    encodings = ENCODING.search(product.get(PHRASES_FILE, ""))
    phrases = re.findall(LITERAL, encodings[0]) if encodings else []
    if PHRASES_FILE in product and not phrases:
        yield f"{PHRASES_FILE}: its phrases were not found"
    for phrase in phrases:
        # An introduction counts only at the start of a string. A string may continue on the next line after any word.
        start = '"' if phrase.endswith(":") else ""
        spelled = re.compile(start + r" (?:\\\n\s*)?".join(map(re.escape, phrase.split())))
        for path, text in product.items():
            for copy in spelled.finditer(text) if crate_folder(path) != crate_folder(PHRASES_FILE) else ():
                line = text[text.rfind("\n", 0, copy.start()) + 1 : copy.start()]
                if "//" not in line and not TEST_MODULE.search(bare(text), 0, copy.start()):
                    number = text.count("\n", 0, copy.start()) + 1
                    yield f'{path}, line {number}: write "{phrase}" with its constant in {PHRASES_FILE}'


def listed() -> Counter[str]:
    """Returns the number of searches that the list permits in each place."""
    return sum(map(Counter, tomllib.loads(LIST.read_text()).values()), Counter())


def findings(sources: Mapping[str, str], permitted: Mapping[str, int]) -> Iterator[str]:
    """Yields a finding for each place with more or fewer searches than `permitted`."""
    product = {path: text for path, text in sources.items() if PRODUCT_FILE.match(path) and not TEST_FILE.search(path)}
    constants: defaultdict[str, dict[str, str]] = defaultdict(dict)
    for path, text in product.items():
        constants[crate_folder(path)].update(CONSTANT.findall(text))
    found = [it for path, text in product.items() for it in searches(path, text, constants[crate_folder(path)])]
    yield from copied_phrases(product)
    counts = Counter(search.place for search in found)
    for search in found:
        if counts[search.place] > permitted.get(search.place, 0):
            yield f"{search.place}, line {search.line}: searches a message; decide by a type, a code or a field"
    for place, count in permitted.items():
        if counts[place] < count:
            yield f"{place}: {counts[place]} of {count} searches remain; lower or remove the entry in {LIST.name}"
