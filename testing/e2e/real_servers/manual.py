"""Reads the setup scripts from the manual, so that a real server tests what its readers run."""

import re

from testing.support.paths import REPOSITORY


def block(page: str, containing: str) -> str:
    """Returns the first code block of a page that contains the text."""
    text = (REPOSITORY / "docs" / page).read_text(encoding="utf-8")
    for code in re.findall(r"(?ms)^```\w*\n(.*?)^```", text):
        if containing in code:
            return str(code)
    raise LookupError(f"docs/{page} has no code block with {containing}")
