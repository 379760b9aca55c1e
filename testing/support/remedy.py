"""Finds the alternatives in the `do` text of an error, and the commands in them that an operator would paste."""

import re
import shlex
from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Any

from testing.support.paths import REPOSITORY

PAGES = REPOSITORY / "docs" / "reference" / "errors"
PAGE_COMMAND = re.compile(r"(?:^|`)(highwater [^`#\n]+)", re.MULTILINE)

RECOVER = "highwater pipeline recover"
# The commands after which a copy loses the rows that its source lacks.
DISCARDING = re.compile(
    r"highwater (?:snapshot \S+ (?!--)|oracle resnapshot \S+ --|offsets set \S+ --to snapshot"
    r"|connector patch \S+ \S*handling\.mode=snapshot|replicate .* --overwrite)"
)
SEPARATOR = re.compile(r"[;,.] (?:[oO]r|[tT]o (?:prevent|continue|stop)|Instead|if the error remains)\b")
STEP = re.compile(
    r"""(?P<shell>\bhighwater\ (?:'[^']*'|\\.|[^;,.)'\n]|[.,](?=\S))+)
      | (?P<sql>\b(?:ALTER|CREATE|GRANT|SELECT|SET)
            \ (?:'[^']*'|"[^"]*"|\([^)]*\)|[^;,.)\n]|\.(?=\S)|,(?!\ then|\ or))+)
      | (?P<http>\b(?:PUT|DELETE)\ /connectors/[^\s,;]+)""",
    re.VERBOSE,
)


def alternative(remedy: str, words: str) -> str:
    """Returns the first alternative that has these words, or an empty string. RECOVER must be asked for."""
    parts = [part for part in SEPARATOR.split(remedy) if words == RECOVER or RECOVER not in part]
    return next((part for part in parts if words in part), "")


def steps(text: str, connector: str) -> Iterator[tuple[str, str]]:
    """Yields the kind (shell, sql or http) and the text of each command. A mention without arguments is prose."""
    for found in STEP.finditer(text):
        if found.lastgroup and (found.lastgroup != "shell" or connector in found[0]):
            yield found.lastgroup, found[0].strip()


def untyped_commands(error: Mapping[str, Any], connector: str) -> list[str]:
    """Returns the commands on a connector that an error has only as text, so that no file's wording replaces them."""
    typed = [step["text"] for step in error.get("advised", [])]
    commands = [step for kind, step in steps(error["do"], connector) if kind == "shell"]
    return [command for command in commands if not any(command.startswith(text) for text in typed)]


def form(command: str) -> set[str]:
    """Returns what a command changes: its verb, alone and with each key, field or target. Values are left out."""
    words = shlex.split(command)[1:]
    if words[0] == "snapshot":
        return {"snapshot"}
    verb, parts = " ".join(words[:2]), []
    for flag, word in pairwise(words[2:]):
        if flag in ("--to", "--remove"):
            parts.append(f"{flag} {word}")
        elif word == "--scn" or ("=" in word and flag not in ("--partition", "--reason")):
            parts.append(word.partition("=")[0])
    return {verb, *(f"{verb} {part}" for part in parts)}


def missing_from(page: str, remedy: str, connector: str) -> list[str]:
    """Returns the forms of a remedy's `highwater` commands that a page lacks."""
    known = {part for command in PAGE_COMMAND.findall(page.replace("\\\n", "")) for part in form(command)}
    # A changed configuration also restarts the tasks.
    if known & {"connector patch", "connector update"}:
        known.add("connector restart")
    commands = [step for kind, step in steps(remedy, connector) if kind == "shell"]
    return sorted({part for command in commands for part in form(command)} - known)


def unannounced_loss(code: str, text: str) -> str | None:
    """Returns the first command of a remedy or page that discards a copy's rows, unless earlier words say so."""
    found = DISCARDING.search(text)
    # A file source has no copies.
    if not found or code.startswith("FILE_") or "discards the rows" in text[: found.start()]:
        return None
    return found[0]


def page_of(code: str) -> str:
    """Returns the page of an error code."""
    return (PAGES / f"{code}.md").read_text(encoding="utf-8")
