"""Records the parts of `make test-full` that have passed, so that RESUME=1 can continue an interrupted run."""

import json
import subprocess
import threading
from dataclasses import asdict, dataclass, field
from pathlib import Path

from testing.suite.costs import Cost
from testing.suite.runner import Result
from testing.suite.skips import Skip, assigned_part
from testing.support.paths import REPOSITORY


@dataclass
class PassedPart:
    """The outcome of a part without failures."""

    revision: str
    passed: int
    seconds: float
    skips: list[Skip]
    cpu_seconds: float = 0.0


@dataclass
class Progress:
    """The seed and scale of a run, and the parts that passed with them."""

    path: Path
    seed: str
    scale: str
    parts: dict[str, PassedPart] = field(default_factory=dict)
    lock: threading.Lock = field(default_factory=threading.Lock)

    @classmethod
    def load(cls, path: Path) -> Progress:
        """Reads the record of an earlier run."""
        try:
            stored = json.loads(path.read_text())
            progress = cls(path, stored["seed"], stored["scale"])
            for name, part in stored["parts"].items():
                progress.parts[name] = PassedPart(**{**part, "skips": [Skip(**skip) for skip in part["skips"]]})
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise ValueError(f"there is no run to resume in {path} ({error}); start one without RESUME") from error
        return progress

    def record(self, result: Result, revision: str) -> None:
        """Stores the outcome of a part. One that failed, or skipped a test that no part runs, will run again."""
        with self.lock:
            self.parts.pop(result.name, None)
            if not result.failed and all(assigned_part(result.name, skip) for skip in result.skips):
                self.parts[result.name] = PassedPart(
                    revision, result.passed, result.seconds, result.skips, result.cpu_seconds
                )
            self.save()

    def save(self) -> None:
        """Replaces the file atomically, because the run may be killed at any time."""
        parts = {name: asdict(part) for name, part in self.parts.items()}
        self.path.parent.mkdir(parents=True, exist_ok=True)
        temporary = self.path.with_suffix(".tmp")
        temporary.write_text(json.dumps({"seed": self.seed, "scale": self.scale, "parts": parts}, indent=1))
        temporary.replace(self.path)

    def result_of(self, name: str) -> Result:
        """Returns the result of a part that passed earlier."""
        part = self.parts[name]
        costs = {"(before the run was resumed)": Cost(part.seconds, part.cpu_seconds)}
        return Result(name, passed=part.passed, seconds=part.seconds, skips=part.skips, costs=costs)


def current_revision() -> str:
    """Returns the checked-out commit, with the suffix "-dirty" if files have changed."""
    command = ["git", "describe", "--always", "--dirty"]
    try:
        return subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return "an unknown revision"
