"""Checks that doc comments name their subject, instead of opening with a question word."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping

from testing.lint.house.rust_source import crate_folder

# The first word of each block of `///` or `//!` lines.
FIRST_WORD = re.compile(r"^[ \t]*//[/!] ?(\S*).*\n(?:[ \t]*//[/!].*\n)*", re.M)
QUESTION_WORDS = {"What", "Who", "Where", "How", "Why", "When", "Which"}
MAX_PERCENT = 1


def findings(sources: Mapping[str, str]) -> Iterator[str]:
    """Yields a finding for each crate with too many such comments. `sources` maps paths to Rust code."""
    total: Counter[str] = Counter()
    places: dict[str, list[str]] = {}
    for path, text in sources.items():
        crate = crate_folder(path)
        for found in FIRST_WORD.finditer(text):
            total[crate] += 1
            if found[1].rstrip(",:") in QUESTION_WORDS:
                line = text.count("\n", 0, found.start()) + 1
                places.setdefault(crate, []).append(f"{path}:{line}")
    for crate, found_at in sorted(places.items()):
        if 100 * len(found_at) > MAX_PERCENT * total[crate]:
            yield (
                f"{crate}: {len(found_at)} of {total[crate]} doc comments open with a question word, and at most "
                f"{MAX_PERCENT} % may; start with a verb or a noun in {', '.join(found_at[:5])}"
            )
