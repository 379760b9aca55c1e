"""Installs Playwright and axe-core, and starts Chromium. Playwright downloads no browser."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

from testing.support.chromium import CHROMIUM, FLAGS, HEADLESS_SHELL
from testing.support.packages import node_modules, python_with

# The stream page's Python sample needs websockets.
PACKAGES = ["playwright==1.66.1", "websockets==17.4"]
AXE = "axe-core@4.14.2"
TARGET_SIZE = ["wcag22aa"]
WCAG_22_AA = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", *TARGET_SIZE]
AUDIT = """async (values) => {
  const options = { runOnly: { type: "tag", values }, resultTypes: ["violations"], preload: false };
  const { violations } = await axe.run(options);
  return violations.flatMap(({ id, nodes }) => nodes.map((it) => `${id} at ${it.target}: ${it.failureSummary}`));
}"""


def install() -> None:
    """Restarts this script in a virtual environment that has Playwright, unless it already runs there."""
    if not CHROMIUM:
        sys.exit("chromium is not installed; on Debian, run: apt-get install chromium")
    python = os.path.abspath(python_with(PACKAGES))
    if not Path(sys.prefix).samefile(Path(python).parents[1]):
        os.execv(python, [python, *sys.argv])


@contextmanager
def launched() -> Iterator[Any]:
    """Runs one browser for the duration of a block."""
    from playwright.sync_api import sync_playwright

    # FLAGS decides about the sandbox, which Playwright would otherwise turn off.
    options = {"executable_path": HEADLESS_SHELL or CHROMIUM, "args": FLAGS, "chromium_sandbox": True}
    with sync_playwright() as playwright, playwright.chromium.launch(**options) as chromium:
        yield chromium


@cache
def axe() -> str:
    """Returns the source of axe-core."""
    return Path(node_modules([AXE]), "axe-core", "axe.min.js").read_text()


def violations(page: Any, tags: list[str]) -> list[str]:
    """Returns the page's violations of the rules that have these tags."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(f"() => {{ {axe()} }}")
    return list(page.evaluate(AUDIT, tags))
