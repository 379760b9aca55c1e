"""Checks that CI runs a test behind each command in the README's table of contracts."""

# suite: part=docs

import re
import sys
from collections.abc import Callable, Iterator

from testing.lint.docs.promises import is_test
from testing.suite import python, rust
from testing.suite.tiers import Tier
from testing.support import cargo
from testing.support.paths import REPOSITORY

HEADER = "| Contract | Guarantee | Shown by |"
ROW = re.compile(r"\| [^|]*\]\(docs/[^|]*\| [^|]+\| `([^`]+)` \|")

# The file and the name of the test behind each command.
TESTS = {
    "make test T=OffsetsAndRecovery": (
        "testing/e2e/oracle/tests/test_offsets_and_recovery.py",
        "OffsetsAndRecovery.test_the_page_from_top_to_bottom",
    ),
    "make test T=a_client_sees_everything_once": (
        "crates/runtime/streams/tests/embedded.rs",
        "a_client_sees_everything_once_through_restarts_and_re_appends",
    ),
    "ONCE=1 make demo-servicenow": ("testing/demos/test_demos.py", "ServiceNow.test_notices_damage"),
    "make test T=max_timestamp": (
        "crates/log/broker/tests/broker/records/list_offsets.rs",
        "row_6_last_record_does_not_have_the_max_timestamp",
    ),
}


def rows(readme: str) -> list[str]:
    """Returns the lines of the table, without its header."""
    table = readme.partition(HEADER)[2].partition("\n\n")[0]
    return table.splitlines()[2:]


def tier_of(path: str, test: str) -> Tier | None:
    """Returns the first tier that runs a test, or None if it does not exist."""
    file = REPOSITORY / path
    text = file.read_text(encoding="utf-8") if file.is_file() else ""
    owner, _, function = test.rpartition(".")
    if not is_test(text, function) or (owner and f"class {owner}(" not in text):
        return None

    if file.suffix == ".py":
        entries = [entry for entry in python.entries() if entry.path == file]
        return min(it.declaration.tier for it in entries if it.declaration.selection.has(f"{it.module}.{test}"))

    if re.search(rf"#\[ignore[^\n]*\](?:\s*#\[[^\n]*\])*\s*(?:async )?fn {function}\(", text):
        return Tier.FULL
    programs = [it for it in cargo.targets() if file.is_relative_to(it.root.parent)]
    return min(rust.first_tier(it) for it in programs if it.root == file or it.root.name in ("main.rs", "lib.rs"))


def problems(readme: str, tier: Callable[[str, str], Tier | None]) -> Iterator[str]:
    """Yields what is wrong with the table. `tier` looks a test up."""
    commands = []
    for line in rows(readme):
        if row := ROW.fullmatch(line):
            commands.append(row[1])
        else:
            yield f"a row lacks its page, its guarantee or its command: {line}"

    for command in sorted(set(commands) - set(TESTS)):
        yield f"`{command}` has no entry in TESTS"
    for command, (path, test) in TESTS.items():
        if command not in commands:
            yield f"no row has `{command}`"
        if command.partition(" T=")[2] not in test:
            yield f"`{command}` does not select {test}"
        found = tier(path, test)
        if found is None:
            yield f"{path} has no test {test}"
        elif found is Tier.FULL:
            yield f"CI does not run {test}, the test of `{command}`"


def main() -> int:
    """Prints what is wrong, and returns the exit code."""
    found = list(problems((REPOSITORY / "README.md").read_text(encoding="utf-8"), tier_of))
    for problem in found:
        print(f"README.md: {problem}")
    print(f"{len(TESTS)} commands, {len(found)} problems")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
