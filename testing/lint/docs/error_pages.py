"""Generates the error pages, their index and their lines in SUMMARY.md from docs/reference/errors.toml.

    python3 -m testing.lint.docs.error_pages [--check]

Pages without an entry are removed. With --check nothing is written, and the exit code is 1 if a file is out of date.
The comment at the top of errors.toml describes the format.
"""

import argparse
import re
import sys
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from testing.lint.docs.file_lines import file_section
from testing.support.paths import REPOSITORY

DOCS = REPOSITORY / "docs"
SOURCE = Path("reference/errors.toml")
PAGES = Path("reference/errors")
INDEX = Path("reference/errors.md")
SUMMARY = Path("SUMMARY.md")

FOOTER = "<!-- Generated from docs/reference/errors.toml. Do not edit. -->"
CODE = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")
REFERENCE = re.compile(r"\{\{(\w+)\}\}")
SUMMARY_LIST = re.compile(r"^(- \[.*\]\(reference/errors\.md\)\n)(?: +- \[.*\]\(reference/errors/.*\)\n)*", re.M)
REQUIRED = ("summary", "cause", "kept", "action")
DEFAULTS = ("kept", "retry")


class SourceError(Exception):
    """The pages cannot be generated. The message says where the mistake is."""


@dataclass(frozen=True)
class Entry:
    """One error code, with defaults applied and shared texts inserted."""

    code: str
    summary: str
    cause: str
    kept: str
    retry: str
    action: str


@dataclass(frozen=True)
class Section:
    """A group of codes under one heading of the index."""

    title: str
    intro: str
    entries: list[Entry]


class SharedTexts:
    """Replaces each {{name}} with its value in the [text] table, and records which names were used."""

    def __init__(self, texts: Mapping[str, object]) -> None:
        self.texts = texts
        self.unused = set(texts)

    def expand(self, value: object, where: str, parents: tuple[str, ...] = ()) -> str:
        """Returns a string of the source with its references replaced. Shared texts may refer to each other."""
        if not isinstance(value, str):
            raise SourceError(f"{where} must be a string")

        def replace(match: re.Match[str]) -> str:
            name = match[1]
            if name not in self.texts:
                raise SourceError(f"{where} refers to {match[0]}, which is not in [text]")
            if name in parents:
                raise SourceError(f"text.{name} refers to itself")
            self.unused.discard(name)
            return self.expand(self.texts[name], f"text.{name}", (*parents, name))

        return REFERENCE.sub(replace, value).strip()

    def fields(self, table: Mapping[str, object], allowed: tuple[str, ...], where: str) -> dict[str, str]:
        """Expands every value of a table, and rejects keys that are not allowed."""
        if unknown := sorted(set(table).difference(allowed)):
            raise SourceError(f"{where} has unknown keys: {', '.join(unknown)}")
        return {key: self.expand(value, f"{where}: {key}") for key, value in table.items()}


def parse_entry(code: str, fields: Mapping[str, str]) -> Entry:
    """Validates the fields of one code."""
    if not CODE.fullmatch(code):
        raise SourceError(f"{code!r} is not a valid code")
    if missing := [key for key in REQUIRED if not fields.get(key)]:
        raise SourceError(f"{code} lacks {', '.join(missing)}")
    # The summary can also appear in the index, which is in another folder than the page.
    if any(mark in fields["summary"] for mark in ("\n", "|", "](")):
        raise SourceError(f"{code}: summary must be one line without a link or |")
    return Entry(code, fields["summary"], fields["cause"], fields["kept"], fields.get("retry", ""), fields["action"])


def parse_section(table: Mapping[str, object], texts: SharedTexts) -> Section:
    """Reads one [[section]]. Its sub-tables are its codes."""
    codes = {key: value for key, value in table.items() if isinstance(value, dict)}
    settings = {key: value for key, value in table.items() if key not in codes}
    own = texts.fields(settings, ("title", "intro", *DEFAULTS), f"section {table.get('title')!r}")
    if not own.get("title") or not codes:
        raise SourceError(f"section {table.get('title')!r} needs a title and at least one code")
    defaults = {key: own[key] for key in DEFAULTS if key in own}
    entries = [
        parse_entry(code, defaults | texts.fields(fields, (*REQUIRED, "retry"), code)) for code, fields in codes.items()
    ]
    return Section(own["title"], own.get("intro", ""), entries)


def parse(source: str) -> tuple[str, list[Section]]:
    """Returns the introduction of the index and the sections."""
    try:
        document = tomllib.loads(source)
    except tomllib.TOMLDecodeError as error:
        raise SourceError(str(error)) from error
    texts = SharedTexts(document.pop("text", {}))
    sections = [parse_section(table, texts) for table in document.pop("section", [])]
    intro = texts.fields(document, ("intro",), "the top level").get("intro", "")
    if not sections:
        raise SourceError("there is no [[section]]")
    if texts.unused:
        raise SourceError(f"[text] has unused names: {', '.join(sorted(texts.unused))}")
    # `highwater explain` and some file systems ignore case.
    seen: set[str] = set()
    for entry in (entry for section in sections for entry in section.entries):
        if entry.code.lower() in seen:
            raise SourceError(f"{entry.code} is defined twice (case is ignored)")
        seen.add(entry.code.lower())
    return intro, sections


def markdown(*blocks: str) -> str:
    """Joins the blocks that are not empty, and appends the footer."""
    return "\n\n".join(block for block in (*blocks, FOOTER) if block) + "\n"


def render_page(entry: Entry) -> str:
    """Returns the page of one code."""
    return markdown(
        f"# {entry.code}",
        entry.summary,
        f"**Cause.** {entry.cause}",
        f"**What is safe.** {entry.kept}",
        f"**Retry.** {entry.retry}" if entry.retry else "",
        "## What to do",
        entry.action,
        file_section(entry.action),
    )


def render_codes(entries: list[Entry]) -> str:
    """Lists the codes of a section. A numbered code says nothing by itself, so it gets its summary."""
    links = {entry.code: f"[{entry.code}](errors/{entry.code}.md)" for entry in entries}
    numbered = [f"- {links[entry.code]}: {entry.summary}" for entry in entries if entry.code[-1].isdigit()]
    named = [links[code] for code in sorted(links) if not code[-1].isdigit()]
    return "\n\n".join(block for block in (",\n".join(named), "\n".join(numbered)) if block)


def render_index(intro: str, sections: list[Section]) -> str:
    """Returns the index, with the codes of each section."""
    blocks = ["# Error codes", intro]
    for section in sections:
        blocks += [f"## {section.title}", section.intro, render_codes(section.entries)]
    return markdown(*blocks)


def render_summary(summary: str, codes: list[str]) -> str:
    """Replaces the list of error pages in the table of contents, and leaves the rest as it is."""
    lines = "".join(f"  - [{code}]({PAGES.as_posix()}/{code}.md)\n" for code in sorted(codes))
    updated, count = SUMMARY_LIST.subn(lambda match: match[1] + lines, summary)
    if count != 1:
        raise SourceError(f"{SUMMARY} must have exactly one top-level item that links to {INDEX}")
    return updated


def read(path: Path) -> str | None:
    """Returns the text of a file, or None if the file does not exist."""
    return path.read_text(encoding="utf-8") if path.exists() else None


def pending_changes(docs: Path) -> dict[Path, str | None]:
    """Returns the new text of each file that is out of date, or None for a page that must be removed."""
    intro, sections = parse(read(docs / SOURCE) or "")
    entries = [entry for section in sections for entry in section.entries]
    # Removals come first: where case is ignored, a page whose code changed only in case is the same file.
    wanted: dict[Path, str | None] = dict.fromkeys(sorted((docs / PAGES).glob("*.md")))
    wanted |= {docs / PAGES / f"{entry.code}.md": render_page(entry) for entry in entries}
    wanted[docs / INDEX] = render_index(intro, sections)
    wanted[docs / SUMMARY] = render_summary(read(docs / SUMMARY) or "", [entry.code for entry in entries])
    return {path: text for path, text in wanted.items() if read(path) != text}


def check(docs: Path = DOCS) -> list[str]:
    """Returns one message for each file that is out of date, or for a mistake in the source."""
    try:
        paths = [path.relative_to(docs) for path in pending_changes(docs)]
    except SourceError as error:
        return [f"docs/{SOURCE}: {error}"]
    remedy = f"edit docs/{SOURCE} and run python3 -m testing.lint.docs.error_pages"
    return [f"docs/{path} is out of date; {remedy}" for path in paths]


def generate(docs: Path = DOCS) -> int:
    """Brings the files up to date and returns how many changed. Writes nothing if the source has a mistake."""
    changes = pending_changes(docs)
    (docs / PAGES).mkdir(exist_ok=True)
    for path, text in changes.items():
        if text is None:
            path.unlink()
        else:
            path.write_text(text, encoding="utf-8")
    return len(changes)


def main(arguments: list[str], docs: Path = DOCS) -> int:
    """Generates or checks the files, and returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a file is out of date")
    if parser.parse_args(arguments).check:
        problems = check(docs)
        print("\n".join(problems) or "the error pages are up to date")
        return 1 if problems else 0
    try:
        print(f"{generate(docs)} files changed")
    except SourceError as error:
        print(f"docs/{SOURCE}: {error}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
