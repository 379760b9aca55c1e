"""Checks that each public `internal` module is hidden, and that no example uses one. See internals/rust-crates.md."""

import re
from collections.abc import Iterator, Mapping

from testing.lint.house.rust_source import OPAQUE

DECLARATION = re.compile(r"(?P<attributes>(?:#\[[^\]]*\]\s*)*)\bpub\s+mod\s+internal\b")
# A segment of a path, or a name in an import such as `use a::{b, internal as c}`.
USE = re.compile(r"\binternal(?=::)|\buse\s[^;]*?\binternal\b")
EXAMPLE = re.compile(r"/examples?/")


def findings(sources: Mapping[str, str]) -> Iterator[str]:
    """Yields a finding for each line that breaks a rule. `sources` maps paths to Rust code."""
    for path, text in sources.items():
        if "internal" not in text:
            continue

        # Comments and strings keep only their line breaks.
        code = OPAQUE.sub(lambda found: "\n" * found[0].count("\n"), text)
        for found in DECLARATION.finditer(code):
            if "#[doc(hidden)]" not in found["attributes"]:
                yield f"{path}:{last_line(found)}: put #[doc(hidden)] before `pub mod internal`"

        if EXAMPLE.search(path):
            for found in USE.finditer(code):
                yield f"{path}:{last_line(found)}: users copy examples, so an example must not use an `internal` module"


def last_line(found: re.Match[str]) -> int:
    """Returns the number of the line on which a match ends."""
    return found.string.count("\n", 0, found.end()) + 1
