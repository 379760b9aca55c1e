"""The report of a failed run against a real server, which its operator can share.

Messages can contain passwords, hosts and row values, so the report has none. It keeps only places in this repository,
documented error codes and the vendors' error numbers.
"""

import json
import os
import re
import subprocess
import traceback
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path

from testing.support.paths import REPOSITORY, target

PLACE = re.compile(r'File "[^"]*/(testing/[\w/]+\.py)", line (\d+)')
VENDOR_ERROR = re.compile(r"\b(?:ORA-\d{5}|(?:DPY|SP2)-\d{4}|(?:Msg|error) \d{3,5}(?=[:,)])|HTTP [45]\d\d)\b")


@dataclass
class StepResult:
    """The outcome of one step: `passed`, an exception's type, or an exit code."""

    name: str
    outcome: str = "passed"
    places: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)


def failure(name: str, outcome: str, output: str) -> StepResult:
    """Extracts the safe facts from a failed step's output."""
    places = [f"{path}:{line}" for path, line in PLACE.findall(output) if (REPOSITORY / path).is_file()]
    documented = {page.stem for page in (REPOSITORY / "docs/reference/errors").glob("*.md")}
    codes = documented.intersection(re.findall(r"\b[A-Z][A-Z0-9_-]+", output))
    return StepResult(name, outcome, list(dict.fromkeys(places)), sorted(codes.union(VENDOR_ERROR.findall(output))))


class FailureReport:
    """Runs steps, continues after a failed one, and records their outcomes. Step names must be constants."""

    def __init__(self, server: str, folder: Path | None = None) -> None:
        self.path = (folder or Path(target(), "real-servers")) / f"{server}.json"
        self.path.unlink(missing_ok=True)
        self.release = ""
        self.steps: list[StepResult] = []

    @property
    def failed(self) -> bool:
        """Whether any step has failed."""
        return any(step.outcome != "passed" for step in self.steps)

    def version(self, text: str) -> None:
        """Records the dotted number of the server's release."""
        if found := re.search(r"\d+(?:\.\d+)+", text):
            self.release = found[0]

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Runs the block as a step."""
        print(f"== {name}", flush=True)
        try:
            yield
        except (Exception, SystemExit) as error:
            traceback.print_exc()
            self.steps.append(failure(name, type(error).__name__, traceback.format_exc()))
        else:
            self.steps.append(StepResult(name))

    def command(self, name: str, command: Sequence[str], env: Mapping[str, str] | None = None) -> bool:
        """Runs a program as a step, with additional variables. Returns whether it passed."""
        print(f"== {name}", flush=True)
        variables = {**os.environ, **(env or {})}
        lines = []
        with subprocess.Popen(
            command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
        ) as child:
            for line in child.stdout or ():
                print(line, end="", flush=True)
                lines.append(line)

        code = child.returncode
        self.steps.append(failure(name, f"exit code {code}", "".join(lines)) if code else StepResult(name))
        return code == 0

    def finish(self) -> int:
        """Writes the report if a step has failed, and returns the exit code."""
        if not self.failed:
            print(f"All {len(self.steps)} steps passed.")
            return 0

        commit = subprocess.run("git rev-parse HEAD", shell=True, cwd=REPOSITORY, capture_output=True, text=True)
        report = {"commit": commit.stdout.strip(), "release": self.release, "steps": list(map(asdict, self.steps))}
        self.path.parent.mkdir(parents=True, exist_ok=True)
        self.path.write_text(json.dumps(report, indent=2) + "\n", encoding="utf-8")
        print(f"A step failed. {self.path} has no secrets or row values, unlike the output above.")
        return 1
