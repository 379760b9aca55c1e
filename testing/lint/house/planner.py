"""Checks that the crate `pipeline` keeps one planner and one executor. See ARCHITECTURE.md."""

import re
from collections.abc import Iterator, Mapping

from testing.lint.house.folders import TEST_CODE, imports
from testing.lint.house.rust_source import OPAQUE, bare, functions

ROOT = "crates/control/pipeline/src/"
# Each may use only those before it.
STAGES = ("model", "plan", "observe", "execute", "recovery")
CREATOR = "execute/connectors.rs"

TEST_FILE = re.compile(r"(^|/)\w*tests(/|\.rs$)")
RAW_CALL = re.compile(r"\bapi(?:\(\))?\s*\.(?:get|call|send)\(|\.(?:call|send)\(\s*Method::")
STATE = re.compile(r'"(?:UNASSIGNED|RUNNING|PAUSED|FAILED|RESTARTING|STOPPED)"')
CREATION = re.compile(r'\bcreate_stopped\(|"/connectors"')
ASYNC = re.compile(r"\basync\b")


def findings(sources: Mapping[str, str]) -> Iterator[str]:
    """Yields what is wrong. `sources` are Rust files by their path in the repository."""
    files = {
        path.removeprefix(ROOT): TEST_CODE.sub("", text)
        for path, text in sources.items()
        if path.startswith(ROOT) and not TEST_FILE.search(path)
    }
    for path, text in files.items():
        for line, rule in broken_rules(path, text):
            yield f"{ROOT}{path}:{line}: {rule}"

    graph = imports(files)
    for index, stage in enumerate(STAGES):
        for later in STAGES[index + 1 :]:
            if later in graph.get(stage, ()):
                yield f"{ROOT}{stage}: uses {later}, but the order is {', '.join(STAGES)}"


def broken_rules(path: str, text: str) -> Iterator[tuple[int, str]]:
    code = bare(text)
    with_strings = OPAQUE.sub(lambda found: bare(found[0]) if found[0].startswith("/") else found[0], text)

    # A wrapper of a `Server` forwards its requests.
    forwarders = [it for it in functions(text) if it.name == "send"] if "impl Server for" in code else []
    for line in lines_with(RAW_CALL, code):
        if not any(it.first <= line <= it.last for it in forwarders):
            yield line, "call the server through Client, fetch or post"

    for line in lines_with(STATE, with_strings):
        yield line, "use ConnectorState instead of a state's name"

    allowed = 1 if path == CREATOR else 0
    for line in lines_with(CREATION, with_strings)[allowed:]:
        yield line, f"only one place in {CREATOR} creates connectors"

    if path.startswith("plan/"):
        for line in lines_with(ASYNC, code):
            yield line, "plan has no I/O, so nothing in it is async"


def lines_with(pattern: re.Pattern[str], text: str) -> list[int]:
    return [text.count("\n", 0, found.start()) + 1 for found in pattern.finditer(text)]
