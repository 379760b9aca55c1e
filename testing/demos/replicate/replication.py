"""The steps of `make demo-replicate` that do not depend on the source."""

import json
import os
import random
import signal
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Any

# Importing engines has put these on the path.
from testing.demos.collect import list_trail
from testing.demos.compare import count_reappended
from testing.demos.demo import NAME, detail, say, see_console
from testing.demos.replicate.engines import Engine, LakeFolder
from testing.support import kafka, processes
from testing.support.server import Server
from testing.support.waiting import wait_until

SINK = f"{NAME}-sink"
# Triggers record the target's history, so they must also see the rows that a truncate removes.
SINK_SETTINGS = {"cleanup.cascade.enabled": "true"}
# Only a run that fails waits this long.
TIMEOUT = 300
MOST_FURTHER_KILLS = 12

FAREWELL = """
Everything is up, and stays up until Ctrl-C:

  Console      http://{http}/console/
  Target       {target}
  Kafka        {kafka}, topic {name}
  Logs         {folder}

Try next, each in another terminal:
"""


class Replication[Target: Engine | LakeFolder](ABC):
    """One run, from the empty folder to the comparison."""

    # The processes that are killed after the snapshot, in this order.
    victims: tuple[str, ...]
    comparator = "testing.demos.replicate.replicate_compare"

    def __init__(self, folder: str, broken: str, log: str, target: Target) -> None:
        self.folder = Path(folder)
        self.broken = broken
        self.target = target
        self.seed = os.environ.get("SEED", "1")
        self.rng = random.Random(f"kills/{self.seed}")
        kafka_port, http_port = processes.free_ports(2)
        self.kafka = kafka.make(log, folder, kafka_port)
        self.server = Server(None, folder, self.kafka, http_port)
        self.record: dict[str, Any] = {"source": {}, "target": {}, "kills": []}

    @abstractmethod
    def start_source(self) -> None:
        """Builds the binary, and starts and fills the source."""

    @abstractmethod
    def copy_tables(self) -> None:
        """Creates the connectors, and returns when the target has the snapshot and the source is idle."""

    @abstractmethod
    def start_load(self) -> None:
        """Records the first tables, creates the triggers, and starts the workload."""

    @abstractmethod
    def await_progress(self) -> None:
        """Waits until the target has applied some more changes."""

    @abstractmethod
    def is_behind(self) -> bool:
        """Returns whether the target lacks changes of the source."""

    @abstractmethod
    def finish(self) -> None:
        """Ends the workload, waits for the target, and records the last tables and the histories."""

    @abstractmethod
    def suggestions(self) -> dict[str, str]:
        """Returns commands for a person to try, by their description."""

    def run(self) -> int:
        """Runs everything up to the comparison, and returns its exit code."""
        self.start_source()
        say(f"Starting {self.target.title} as the target, and Highwater")
        self.target.start()
        self.kafka.start()
        self.server.start()
        self.copy_tables()
        # A clean stop stores the source's offset, so that no later kill repeats the snapshot's rows.
        if not self.server.stop():
            raise RuntimeError("Highwater did not stop when it was asked to")
        self.server.start()
        say("Load: kill -9 at random moments")
        self.start_load()
        for victim in self.victims:
            self.await_progress()
            self.kill(victim)
        for _ in range(MOST_FURTHER_KILLS):
            self.await_progress()
            if self.reappended():
                break
            self.kill("server")
        say("Waiting until the target has the last transaction")
        self.finish()
        see_console(self.server, f"connector-{NAME}", f"connector-{SINK}")
        return self.judge()

    def kill(self, victim: str) -> None:
        """Kills Highwater or the target, and starts it again."""
        time.sleep(self.rng.uniform(0, 0.2))
        self.note(victim)
        if victim == "target":
            assert not isinstance(self.target, LakeFolder)
            self.target.crash(self.outage)
        else:
            self.server.kill()
            self.outage()
            self.server.start()

    def outage(self) -> None:
        """Leaves a process down for a moment."""
        time.sleep(self.rng.uniform(0, 0.3))

    def note(self, victim: str, remark: str = "") -> None:
        """Records a kill."""
        in_flight = self.is_behind()
        self.record["kills"].append({"killed": victim, "in_flight": in_flight})
        detail(f"{victim} killed{remark or (', with changes in flight' if in_flight else '')}")

    def wait_for(self, what: str, condition: Callable[[], object], every: float = 0.05) -> None:
        """Waits for a condition. Fails as soon as Highwater or one of its tasks has."""
        next_check = 0.0

        def holds() -> object:
            nonlocal next_check
            if time.monotonic() > next_check:
                self.check()
                next_check = time.monotonic() + 0.5
            return condition()

        wait_until(what, holds, TIMEOUT, every, self.diagnosis)

    def diagnosis(self) -> str:
        """Returns what helps to explain a timeout."""
        return self.cli("status").stdout

    def check(self) -> None:
        """Raises an error if Highwater has ended, or a connector or task has failed."""
        if self.server.answers():
            for name, about in self.server.rest("GET", "/connectors?expand=status").items():
                for part in (about["status"]["connector"], *about["status"]["tasks"]):
                    if part["state"] == "FAILED":
                        raise RuntimeError(f"{name} failed: {part.get('trace')}")

    def cli(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a command of Highwater against this server."""
        return subprocess.run(
            [self.server.binary, *words], env=self.server.environment(), timeout=TIMEOUT, text=True, check=False,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip

    def is_snapshot_complete(self, tables: int) -> bool:
        """Returns whether the trail's last snapshot mark of this many tables is an end."""
        kcat = ["kcat", "-C", "-b", self.kafka.address, "-t", NAME, "-e", "-q"]
        lines = subprocess.run(kcat, capture_output=True, timeout=TIMEOUT, check=False).stdout.splitlines()
        marks = [json.loads(line) for line in lines if b'"op":"snapshot_' in line]
        return list({it["source"]["table"]: it["op"] for it in marks}.values()).count("snapshot_end") == tables

    def reappended(self) -> int:
        """Returns the number of changes that the trail has more than once."""
        list_trail(self.folder / "trail.txt", self.kafka.address, NAME)
        return int(count_reappended(self.folder / "trail.txt"))

    def judge(self) -> int:
        """Writes the record, and runs the comparator on it."""
        say("Comparing the target's tables and history with the source's")
        folder = Path(os.environ.get("DEMO_KEEP") or self.folder)
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "record.json").write_text(json.dumps(self.record | {"reappended": self.reappended()}))
        return subprocess.call([sys.executable, "-m", self.comparator, folder / "record.json"])

    def stay(self) -> None:
        """Prints what to try, and waits for the signal that ends the demo."""
        places = {"http": self.server.http, "target": self.target.url(), "kafka": self.kafka.address}
        print(FAREWELL.format(name=NAME, folder=self.folder, **places))
        steps = self.suggestions() | {"See the lag of both connectors": f"{self.highwater()} status"}
        for number, (what, command) in enumerate(steps.items(), 1):
            print(f"{number}. {what}:\n   {command}\n", flush=True)
        while True:
            signal.pause()

    def highwater(self) -> str:
        """Returns the beginning of a shell command for this server."""
        return f"{self.server.binary} --url http://{self.server.http}"

    def stop(self) -> None:
        """Ends everything that was started."""
        self.server.stop()
        self.kafka.stop()
        self.target.stop()
