"""Runs the guide and the tutorials against a real PostgreSQL and a real server.

The `sh` blocks run as they are printed, and their output is compared with the `text` block that follows. The
guide's chapters share one shell, in the order of SUMMARY.md. Each tutorial has its own.

Free ports and the temporary PostgreSQL are passed in the environment variables that the pages offer. In a text
block, `…` stands for any text, and a line with only `…` for any number of lines.
"""

# suite: part=tutorial arguments=beginning,files
# suite: part=tutorial full

import os
import re
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testing.support.iceberg_readers import PYICEBERG
from testing.support.packages import python_with
from testing.support.processes import free_ports
from testing.support.paths import REPOSITORY
from testing.support.cargo import built
from testing.support.postgres_source import Cluster

DOCS = REPOSITORY / "docs"
GUIDE = "guide"
# The first chapters of the guide, which CI follows.
BEGINNING, FIRST_CHAPTERS = "beginning", 3
TUTORIALS = {"files": DOCS / "connectors/files.md", "oracle": REPOSITORY / "internals/oracle-simulator.md"}
BLOCK = re.compile(r"^```(sh|text)\n(.*?)^```$", re.M | re.S)
MARK = "== end of block"
# Only ends a block that hangs, after one to two such periods. The whole guide can take longer on a slow machine.
BLOCK_SECONDS = 300


def chapters():
    """Returns the guide's pages in reading order."""
    return [DOCS / name for name in re.findall(rf"\(({GUIDE}/.+\.md)\)", (DOCS / "SUMMARY.md").read_text("utf-8"))]


def python_environment(path):
    """Returns the variables that give `python3` the packages which the guide tells its reader to install."""
    (websockets,) = Path(python_with(["websockets==17.4"])).parents[1].glob("lib/*/site-packages")
    return {
        "PATH": os.path.dirname(python_with(PYICEBERG)) + os.pathsep + path,
        "PYTHONPATH": os.pathsep.join([str(REPOSITORY / "clients/python"), str(websockets)]),
    }


def steps(page):
    """Each shell block with the text that it must print; None where the page shows none."""
    found = []
    for kind, text in BLOCK.findall(page):
        if kind == "sh":
            found.append((text, None))
        else:
            found[-1] = (found[-1][0], text)
    return found


def script(blocks):
    """One program of all blocks, a mark behind each."""
    return "set -eu\n" + "\n".join(f"{block}\necho '{MARK}'" for block in blocks)


def pattern(text):
    """What a block of text stands for."""
    lines = (r"(?:.*\n)*?" if line == "…" else line_pattern(line) for line in text.splitlines())
    return re.compile("".join(lines) + r"\Z")


def line_pattern(line):
    """One line of it."""
    return ".*".join(map(re.escape, line.split("…"))).replace(r"\ .*", r"\s.*") + "\n"


def different(expected, printed):
    """Whether a block printed something else than the page shows."""
    return expected is not None and not pattern(expected).match(printed)


def environment(folder, postgres_port, postgres_folder):
    """What a reader's shell would have."""
    kafka, http, oracle, billing, accounts, redis = free_ports(6)
    config = os.path.join(folder, "ports.toml")
    with open(config, "w", encoding="utf-8") as file:
        file.write(f"[kafka]\nlisten = '127.0.0.1:{kafka}'\n[http]\nlisten = '127.0.0.1:{http}'\n")
    return os.environ | {
        "PATH": os.pathsep.join([built("highwater", "oracle-double"), postgres_folder, os.environ["PATH"]]),
        "HIGHWATER_CONFIG": config, "HIGHWATER_URL": f"http://127.0.0.1:{http}",
        "KAFKA": f"127.0.0.1:{kafka}", "HTTP": f"127.0.0.1:{http}", "PGHOST": "127.0.0.1", "PGPORT": postgres_port,
        "ORACLE_PORT": str(oracle), "BILLING_PORT": str(billing), "ACCOUNTS_PORT": str(accounts),
        "HIGHWATER_BOOTSTRAP": f"127.0.0.1:{kafka}", "XDG_STATE_HOME": os.path.join(folder, "state"),
        "REDIS_PORT": str(redis), "no_proxy": "127.0.0.1",
    }  # fmt: skip


def run(blocks, folder, environment):
    """What each block printed, and the exit code."""
    with tempfile.NamedTemporaryFile(prefix="hw-tutorial-output-") as file:
        output = Path(file.name)
        child = subprocess.Popen(
            ["bash", "-c", script(blocks)], cwd=folder, env=environment,
            stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT, start_new_session=True,
        )  # fmt: skip
        try:
            wait_while_blocks_end(child, output)
        finally:
            end_group(child.pid)
        code = child.wait()
        return output.read_text("utf-8", errors="replace").split(MARK + "\n"), code


def wait_while_blocks_end(child, output: Path) -> None:
    """Returns when the shell has ended, or when no block has ended for BLOCK_SECONDS."""
    ended = 0
    while True:
        try:
            child.wait(BLOCK_SECONDS)
            return
        except subprocess.TimeoutExpired:
            earlier, ended = ended, output.read_bytes().count(MARK.encode())
            if ended == earlier:
                print(f"Killed, because no block has ended for {BLOCK_SECONDS} s.")
                return


def end_group(group):
    """Ends what a tutorial that broke off has left running."""
    try:
        os.killpg(group, signal.SIGKILL)
    except ProcessLookupError:
        pass


def compare(page, steps, printed, code):
    """Prints what is not as on the page; returns how many blocks that are."""
    wrong = 0
    for at, (block, expected) in enumerate(steps):
        if at >= len(printed) - 1 or different(expected, printed[at]):
            wrong += 1
            shown = printed[at] if at < len(printed) else "(was not run)\n"
            print(f"--- {page}, block {at + 1}:\n{block}--- printed:\n{shown}--- the page shows:\n{expected}")
            break
    print(f"{page}: {len(steps)} blocks, exit code {code}, {'FAILED' if wrong or code else 'as on the page'}")
    return wrong or code


def follow(page, postgres_port, postgres_folder):
    """Runs the guide or a tutorial in a folder of its own. Returns whether it failed."""
    guides = {GUIDE: chapters(), BEGINNING: chapters()[:FIRST_CHAPTERS]}
    paths = guides.get(page) or [TUTORIALS[page]]
    found = [step for path in paths for step in steps(path.read_text("utf-8"))]
    with tempfile.TemporaryDirectory(prefix="hw-tutorial-") as folder:
        shell = environment(folder, postgres_port, postgres_folder)
        if page in guides:
            shell |= python_environment(shell["PATH"])
        printed, code = run([block for block, _ in found], folder, shell)
        failed = compare(page, found, printed, code)
        if failed and os.path.exists(log := os.path.join(folder, "server.log")):
            with open(log, encoding="utf-8", errors="replace") as file:
                print("--- server.log:\n" + file.read()[-4000:])
    return bool(failed)


def main():
    """Follows what the arguments name (`guide`, `beginning`, `files` or `oracle`), or everything."""
    pages = sys.argv[1:] or [GUIDE, *TUTORIALS]
    built("highwater", "oracle-double")  # Before the threads start, so that only one build runs.
    database = Cluster()
    try:
        port, postgres_folder = database.port, database.programs
        # The guide spends much of its time waiting, so the tutorials run beside it.
        with ThreadPoolExecutor(2) as pool:
            failed = any(list(pool.map(lambda page: follow(page, port, postgres_folder), pages)))
    finally:
        database.stop()
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
