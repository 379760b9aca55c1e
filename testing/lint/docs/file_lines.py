"""Writes the `connector patch` commands of an error page as lines of a pipeline file, as remedies do."""

import json
import re
import shlex

from testing.support.paths import REPOSITORY

TABLE = (REPOSITORY / "crates/control/reports/src/file_terms/members.txt").read_text(encoding="utf-8")
MEMBERS = dict(line.split() for line in TABLE.splitlines() if not line.startswith("#"))
PATCH = re.compile(r"highwater connector patch (\S+) ([^`#\n]+)(#.*)?")
# The settings that a file derives from a part's `url`.
ADDRESS = ("connection.url", "database.dbname", "database.hostname", "database.port", "store.url")
# The names of the source connectors in the pages.
SOURCES = ("shop", "lines")


def scalar(text: str) -> str:
    """Returns a text as YAML."""
    is_plain = re.fullmatch(r"[A-Za-z0-9][\w./-]*", text) and text.lower() not in ("null", "yes", "no", "on", "off")
    return text if is_plain else json.dumps(text)


def part_lines(settings: dict[str, str]) -> list[str]:
    """Returns the lines of a source or a destination."""
    lines, others = [], []
    for key, value in settings.items():
        member = MEMBERS.get(key)
        if member is None:
            others.append(f"  {key}: {scalar(value)}")
        elif member.endswith("[]"):
            names = [scalar(name) for name in value.replace(".*", "*").replace("\\.", ".").split(",")]
            lines.append(f"{member.removesuffix('[]')}: [{', '.join(names)}]")
        else:
            lines.append(f"{member}: {scalar(value)}")
    return [*lines, "settings:", *others] if others else lines


def file_form(connector: str, arguments: str, comment: str) -> str:
    """Returns the paragraph for one command."""
    words = shlex.split(arguments)
    settings = dict(word.split("=", 1) for word in words if "=" in word)
    if only_new := [f"`{key}`" for key in settings if MEMBERS.get(key) == "+"]:
        return f"To change {' or '.join(only_new)}, also give the destination another name and an empty target."
    if fixed := dict.fromkeys("`url`" if key in ADDRESS else f"`{key}`" for key in settings if MEMBERS.get(key) == "-"):
        return f"To change {' or '.join(fixed)}, add `--in-place`. The plan says whether the position can be kept."
    if "KEY" in settings:
        return "Put `KEY: VALUE` under `settings` of the source or the destination."
    if not settings:
        return f"Remove `{words[-1]}` from `settings`." if "--unset" in words else ""

    head = ["source:"] if connector in SOURCES else ["destinations:", "  NAME:"]
    body = ["  " * len(head) + line for line in part_lines(settings)]
    return "\n".join(line for line in ("```yaml", comment, *head, *body, "```") if line)


def file_section(action: str) -> str:
    """Returns the section for the users of pipeline files, or nothing if the page patches no connector."""
    forms = [form for command in PATCH.findall(action.replace("\\\n", "")) if (form := file_form(*command))]
    if not forms:
        return ""
    intro = "Change the file instead of patching the connector, then run `highwater pipeline apply FILE`."
    return "\n\n".join(["## In a pipeline file", intro, *dict.fromkeys(forms)])
