"""Checks that the commands, flags, settings and routes in the last release's manual still exist.

interfaces.txt lists them, one group on each line. On a release's commit, --record writes it again.
"""

# suite: part=released/interfaces system

import argparse
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from testing.released.harness import Highwater, temporary_server
from testing.support.paths import REPOSITORY

RECORDED = Path(__file__).with_suffix(".txt")
DOCS = REPOSITORY / "docs"
# Deliberate breaks, as the check prints them. Each needs its step in the changelog and on the upgrade page.
BREAKS: set[str] = set()

# The names in each group, such as a command's flags or a path's methods.
Groups = dict[str, set[str]]

METHODS = {"GET", "PUT", "POST", "PATCH", "DELETE"}
# /openapi.json does not describe these paths.
OTHER_PATHS = ["/openapi.json", "/metrics", *(f"/services/v2/stream{end}" for end in ("", "/{}", "/{}/yaml"))]


def commands(server: Highwater, path: tuple[str, ...] = (), common: frozenset[str] = frozenset()) -> Groups:
    """Lists a command and those below it, with their flags and variables. Only the program has the common ones."""
    text = server.cli(*path, "--help") + "\n"
    names = {flag for flags in re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)", text, re.M) for flag in flags if flag}
    names |= set(re.findall(r"\[(?:alias(?:es)?|env): ([\w-]+)", text))
    found = {" ".join(("highwater", *path)): names - common}

    section = re.search(r"^Commands:\n((?:  .*\n)+)", text, re.M)
    for name in re.findall(r"^  (\S+)", section[1] if section else "", re.M):
        if name != "help":
            found |= commands(server, (*path, name), common or frozenset(names))
    return found


def has_route(server: Highwater, method: str, path: str) -> bool:
    """Requests an object that does not exist, and tells that error from an unknown path or method."""
    status, body = server.request(method, path.replace("{}", "absent"), None if method in ("GET", "DELETE") else {})
    if status == 404:
        return bool(body) and "path_unknown" not in body.lower()
    return status != 405


def routes(server: Highwater) -> Groups:
    """Lists the methods of each path. The names of a path's parameters are no part of the interface."""
    described = server.rest("GET", "/openapi.json")["paths"]
    found = {re.sub(r"\{\w+\}", "{}", path): METHODS & set(map(str.upper, described[path])) for path in described}

    assert not has_route(server, "GET", "/services/v2/stream/{}/absent"), "an unknown path is mistaken for a route"
    return found | {path: {it for it in METHODS if has_route(server, it, path)} for path in OTHER_PATHS}


def file_keys(schema: Any) -> set[str]:
    """Returns the keys that a JSON Schema describes, at any depth."""
    if isinstance(schema, list):
        return {key for member in schema for key in file_keys(member)}
    if isinstance(schema, dict):
        return set(schema.get("properties", ())) | file_keys(list(schema.values()))
    return set()


def settings(server: Highwater) -> Groups:
    """Lists the keys of the pipeline file, of the server, of topics, of all connectors and of each plugin."""
    found = {"pipeline file": file_keys(json.loads(server.cli("pipeline", "schema")))}

    # The binary cannot list these, but its own tests compare the reference's tables with its definitions.
    reference = (DOCS / "reference/configuration.md").read_text(encoding="utf-8")
    for table in ("server keys", "worker keys", "record keys", "sink keys", "topic keys"):
        rows = reference.partition(f"<!-- begin {table} -->")[2].partition("<!-- end")[0]
        found[table] = set(re.findall(r"^\| `([^`]+)`", rows, re.M))

    common = found["worker keys"] | found["record keys"] | found["sink keys"]
    for plugin in server.rest("GET", "/connector-plugins?connectorsOnly=false"):
        keys = server.rest("GET", f"/connector-plugins/{plugin['class']}/config")
        found[plugin["class"]] = {key["name"] for key in keys} - common
    return found


def inspect() -> Groups:
    """Returns the interfaces of the current build."""
    with temporary_server() as server:
        server.start()
        return commands(server) | settings(server) | routes(server)


def record() -> None:
    """Writes the names that the manual shows."""
    manual = "".join(page.read_text(encoding="utf-8") for page in DOCS.rglob("*.md"))
    groups = sorted(inspect().items())
    lines = [" ".join([f"{group}:", *sorted(name for name in names if name in manual)]) for group, names in groups]
    RECORDED.write_text("\n".join(lines) + "\n", encoding="utf-8")


def missing(current: Groups) -> Iterator[str]:
    """Yields each recorded group or name that is gone."""
    for line in RECORDED.read_text(encoding="utf-8").splitlines():
        group, _, names = line.partition(":")
        if group in current:
            yield from (f"{group}: {name}" for name in names.split() if name not in current[group])
        else:
            yield group


def check() -> list[str]:
    """Returns what is gone by accident, and the entries of BREAKS that are no break."""
    gone = set(missing(inspect()))
    problems = [f"gone since the last release, and not in BREAKS: {name}" for name in sorted(gone - BREAKS)]
    return problems + [f"in BREAKS, but not gone: {name}" for name in sorted(BREAKS - gone)]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", action="store_true", help=f"write {RECORDED.name}")
    if parser.parse_args().record:
        record()
    else:
        sys.exit("\n".join(check()) or 0)
