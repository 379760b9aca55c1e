"""Finds the alternatives in the `do` text of an error, and the commands in them that an operator would paste."""

import re
from collections.abc import Iterator

SEPARATOR = re.compile(r"[;,.] (?:[oO]r|[tT]o (?:prevent|continue|stop)|Instead|if the error remains)\b")
STEP = re.compile(
    r"""(?P<shell>\bhighwater\ (?:'[^']*'|\\.|[^;,.)'\n]|[.,](?=\S))+)
      | (?P<sql>\b(?:ALTER|CREATE|GRANT|SELECT|SET)
            \ (?:'[^']*'|"[^"]*"|\([^)]*\)|[^;,.)\n]|\.(?=\S)|,(?!\ then|\ or))+)
      | (?P<http>\b(?:PUT|DELETE)\ /connectors/[^\s,;]+)""",
    re.VERBOSE,
)


def alternative(remedy: str, words: str) -> str:
    """Returns the first alternative that has these words, or an empty string."""
    return next((part for part in SEPARATOR.split(remedy) if words in part), "")


def steps(text: str, connector: str) -> Iterator[tuple[str, str]]:
    """Yields the kind (shell, sql or http) and the text of each command. A mention without arguments is prose."""
    for found in STEP.finditer(text):
        if found.lastgroup and (found.lastgroup != "shell" or connector in found[0]):
            yield found.lastgroup, found[0].strip()
