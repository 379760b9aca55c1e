"""Reads the code samples of the documentation."""

import re

from testing.support.paths import REPOSITORY

DOCS = REPOSITORY / "docs"
LIBRARY_PAGE = "applications/client-library.md"
RECIPES_PAGE = "applications/client-recipes.md"
WEBSOCKET_PAGE = "applications/websocket-client.md"
PROTOCOL_PAGE = "reference/stream-protocol.md"
PAGES = [LIBRARY_PAGE, WEBSOCKET_PAGE, PROTOCOL_PAGE, "reference/client-api.md"]
DEFAULT_ADDRESS = "127.0.0.1:8083"


def blocks(page: str) -> list[tuple[str, str]]:
    """Returns the language and the text of each code block."""
    return re.findall(r"^```(\w*)[^\n]*\n(.*?)^```", (DOCS / page).read_text(), re.MULTILINE | re.DOTALL)


def samples(page: str, language: str, address: str = DEFAULT_ADDRESS) -> list[str]:
    """Returns the code blocks in a language, with `address` in place of the server's default address."""
    return [text.replace(DEFAULT_ADDRESS, address) for kind, text in blocks(page) if kind == language]
