"""Runs mutants: a crate's sites under their names, each broken once, and the test that must notice it (rule T3).

A site is broken by the environment variable HW_MUTANT, so that the tests are built once.
"""

import json
import os
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from testing.support.paths import REPOSITORY

# The unit tests of a file stand at its end.
TESTS = re.compile(r"#\[cfg\(test\)\]\s*mod \w+ \{")

# Seconds. A mutant that waits for ever is not killed; a thousand histories take minutes on a slow machine.
PATIENCE = 600


def code_of(path):
    """The text of a source file with comments and unit tests blanked, line by line."""
    code = re.sub(r"//[^\n]*", lambda comment: " " * len(comment[0]), path.read_text())
    return TESTS.split(code)[0]


def complaints(sites, killers):
    """What is wrong with the names. Sites are pairs of a name, None where there is none, and a place."""
    names = [name for name, _ in sites]
    wrong = [f"{place}: a site without a name" for name, place in sites if name is None]
    wrong += [f"{place}: the name {name} stands twice" for name, place in sites if name and names.count(name) > 1]
    wrong += [f"{place}: {name} has no test in KILLERS" for name, place in sites if name and name not in killers]
    return wrong + [f"KILLERS: there is nothing named {name}" for name in killers if name not in names]


def build(scope, feature, killers):
    """Builds the test programs of a crate or of the workspace; their paths by name."""
    command = ["cargo", "test", *scope, "--features", feature, "--locked", "--no-run"]
    programs = sorted({killer.split()[0] for killer in killers.values()})
    command += ["--lib" if program == "lib" else f"--test={program}" for program in programs]
    command.append("--message-format=json-render-diagnostics")
    done = subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.PIPE, encoding="utf-8", check=True)
    messages = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    built = [message for message in messages if message.get("executable")]
    name = {"lib": "lib", "test": None}
    return {name[it["target"]["kind"][0]] or it["target"]["name"]: it["executable"] for it in built}


class Bench:
    """Test programs of one crate, and how a test of them is run."""

    def __init__(self, crate, programs, environment=None):
        self.crate = crate
        self.programs = programs
        self.environment = environment or {}

    def run(self, killer, mutant=None):
        """Runs a test; (exit code, what it printed), None for the code after a time-out."""
        program, test = killer.split()
        environment = os.environ | self.environment | {"HW_MUTANT": mutant or "", "RUST_BACKTRACE": "0"}
        command = [self.programs[program], "--include-ignored", "--exact", test]
        try:
            done = subprocess.run(
                command, cwd=self.crate, env=environment, encoding="utf-8", errors="replace", timeout=PATIENCE,
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            )  # fmt: skip
        except subprocess.TimeoutExpired:
            return None, ""
        return done.returncode, done.stdout

    def panic(self, killer, output):
        """The file and the line in which a test ended; None where it did not end so."""
        test = killer.split()[1]
        panic = re.search(rf"thread '{re.escape(test)}'[^\n]* panicked at ([^:\n]+):(\d+):", output)
        if not panic:
            return None
        path = self.path(panic[1])
        return (path, int(panic[2])) if path else None

    def is_ended_by_assertions(self, killer, result):
        """Whether assertions ended a test, which a property tries again and again, and nothing else has panicked."""
        code, output = result
        panics = re.findall(r"^thread '(.*?)'.* panicked at ([^:\n]+):(\d+):", output, re.MULTILINE)
        if code != 101 or killer.split()[1] not in [thread for thread, _, _ in panics]:
            return False
        return all(is_assertion(self.path(name), int(line)) for _, name, line in panics)

    def path(self, name):
        """A source file that a panic names; None where it is none of ours."""
        return next((path for path in (REPOSITORY / name, self.crate / name) if path.exists()), None)


def is_assertion(path, line):
    """Whether an assertion begins in a line of a file."""
    text = path.read_text().splitlines()[line - 1].strip() if path else ""
    return text.startswith(("assert", "prop_assert", "proptest!"))


def passed(result):
    """Whether exactly one test ran, and passed."""
    return result[0] == 0 and "test result: ok. 1 passed" in result[1]


def broken_as_it_is(bench, killers):
    """Tests that do not pass without a mutant, with what they print."""
    tests = sorted(set(killers.values()))
    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        results = list(zip(tests, pool.map(bench.run, tests)))
    return [(test, result[1]) for test, result in results if not passed(result)]


def judge(bench, sites, killers, is_killed, counts=None):
    """Runs all mutants, prints a table and, as last line, the counts, with more before them; the exit code."""
    for test, output in broken_as_it_is(bench, killers):
        print(f"{test} does not pass as it is:\n{output}")
        return 1
    places = dict(sites)

    def one(item):
        started = time.monotonic()
        result = bench.run(item[1], item[0])
        return item[0], is_killed(item[1], result), result[1], time.monotonic() - started

    survived = 0
    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        for name, killed, output, seconds in pool.map(one, killers.items()):
            survived += not killed
            word = "killed" if killed else "SURVIVED"
            print(f"{word:9}{seconds:6.1f} s  {name:24} {places[name]:44} {killers[name]}", flush=True)
            if not killed:
                print(output)
    counts = (counts or {}) | {"mutants": len(killers), "killed": len(killers) - survived, "survived": survived}
    print(json.dumps(counts, separators=(",", ":")))
    return 1 if survived else 0
