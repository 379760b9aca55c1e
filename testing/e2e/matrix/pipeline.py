"""One running pipeline: its source, server and destinations, and the writes to its source."""

import itertools
import json
import os
import re
import subprocess
import tempfile
import threading
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from testing.e2e.matrix.clock import TIMEOUT, Stopwatch, wait_until
from testing.e2e.matrix.destinations import Destination
from testing.e2e.matrix.model import CreateTable, Definition, Model, Write
from testing.e2e.matrix.rules import MASK_KEY, Rule
from testing.e2e.matrix.servers import Servers
from testing.e2e.matrix.sources import Source
from testing.e2e.matrix.target import PIPELINE, Site, Target
from testing.e2e.matrix.workload import ITEMS, PARTS, Workload
from testing.support.server import Server, build

# The names of a destination and a rule.
Slot = tuple[str, str]

# In seconds. The pause between transactions grows, so that a slow machine does not get ever more of them.
FIRST_PAUSE, PAUSE_GROWTH = 0.3, 1.8
# Applying a file starts dozens of destinations, one after the other.
COMMAND_TIMEOUT = 4 * TIMEOUT
PREREQUISITE = re.compile(r"ALTER TABLE \S+ REPLICA IDENTITY FULL")


class CommandFailed(Exception):
    """A `highwater` command has failed. The argument is its output."""


class Pipeline:
    def __init__(self, stack: ExitStack, source: Source, routes: Sequence[tuple[Destination, Rule]]) -> None:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hw-matrix."))).resolve()
        self.source = source
        self.database = source.start(stack, folder)
        self.servers = Servers(stack, folder)
        self.server = Server(build(), folder)
        stack.callback(self.server.kill)
        self.file = folder / f"{PIPELINE}.yaml"

        self.model = Model()
        self.workload = Workload(self.model, self.database.key_changes)
        # Keeps the model and the source in step. Whoever holds it also pauses the continuous writes.
        self.lock = threading.RLock()
        self.routes = {(destination.name, rule.name): (destination, rule) for destination, rule in routes}
        self.rules = list({rule.name: rule for _, rule in routes}.values())
        self.targets: dict[Slot, Target] = {}
        self.numbers = itertools.count(1)

        for rule in self.rules:
            for table, keys in (rule.items, ITEMS), (rule.parts, PARTS):
                self.define(CreateTable(table, self.database.columns))
                self.write(self.workload.fill(rule, table, keys))
        self.replace(self.routes)
        self.server.configure(
            f"worker.allowed_urls = {json.dumps(self.servers.allowed_urls())}\n"
            f"worker.allowed_paths = ['{self.servers.lakes}']\nworker.allowed_env = ['MASK_KEY']\n"
            "worker.request_timeout_ms = 3600000\n"
        )
        self.start_server()

    def start_server(self) -> None:
        self.server.spawn(env=self.server.environment() | {"MASK_KEY": MASK_KEY})
        wait_until("Highwater answers", self.server.answers)

    def replace(self, slots: Iterable[Slot]) -> None:
        """Gives each slot a new, empty destination. The next `apply` creates it, and removes the old one."""
        for slot in list(slots):
            destination, rule = self.routes[slot]
            name = f"{destination.name}-{rule.name}-{next(self.numbers)}"
            site = Site(name, rule, self.model, self.servers, self.server, self.database)
            self.targets[slot] = destination.create(site)

    def write_file(self, targets: Iterable[Target]) -> None:
        excluded = [entry for rule in self.rules for entry in rule.source_exclusions(self.model)]
        source = self.database.keys() | ({"exclude_columns": excluded} if excluded else {})
        destinations = {it.name: it.keys() | it.rule.keys(self.model, self.database.key_column) for it in targets}
        for keys in destinations.values():
            # A poll has no old values, so the plan refuses a condition whose readers may see no other keys.
            if self.database.is_polled and "where" in keys:
                keys["other_keys"] = "send"
        self.file.write_text(json.dumps({"name": PIPELINE, "source": source, "destinations": destinations}, indent=1))

    def refusal(self, targets: Iterable[Target]) -> str:
        """Plans a file with these destinations, and runs the statements that it asks for. Returns a final refusal."""
        self.write_file(targets)
        done: set[str] = set()
        while (plan := self.run("pipeline", "plan", str(self.file))).returncode:
            statements = set(PREREQUISITE.findall(plan.stderr)) - done
            if not statements:
                return plan.stderr
            self.database.run_advice(";".join(statements))
            done |= statements
        return ""

    def apply(self, *flags: str) -> None:
        """Writes the file with the model's present names, and applies it."""
        self.write_file(self.targets.values())
        with self.lock:
            self.model.review()
        self.highwater("pipeline", "apply", str(self.file), "--yes", *flags)
        with self.lock:
            for target in self.targets.values():
                target.note_start()

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs `highwater` with a timeout that allows for the machine's load."""
        command = [os.path.abspath(self.server.binary), *arguments]
        stopwatch = Stopwatch()
        with subprocess.Popen(
            command, env=self.server.environment(), cwd=self.server.folder, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        ) as child:  # fmt: skip
            while stopwatch.seconds() < COMMAND_TIMEOUT:
                with suppress(subprocess.TimeoutExpired):
                    output, errors = child.communicate(timeout=5)
                    return subprocess.CompletedProcess(command, child.returncode, output, errors)
            child.kill()
        raise subprocess.TimeoutExpired(command, COMMAND_TIMEOUT)

    def highwater(self, *arguments: str) -> str:
        done = self.run(*arguments)
        if done.returncode:
            raise CommandFailed(done.stdout + done.stderr)
        return done.stdout + done.stderr

    def status(self) -> Any:
        return self.server.rest("GET", f"/highwater/v1/pipelines/{PIPELINE}/status")

    def recovers_by_itself(self) -> bool:
        """Returns whether the server has begun a recovery, or will begin one without consent."""
        plan = self.server.rest("POST", f"/highwater/v1/pipelines/{PIPELINE}/recover", {})
        return plan["state"] == "applied" or any(step.get("names") == ["automatic"] for step in plan["steps"])

    def define(self, step: Definition) -> None:
        with self.lock:
            self.database.define(self.model, step)
            self.model.define(step)

    def write(self, steps: Sequence[Write]) -> None:
        with self.lock:
            self.database.write(self.model, steps)
            for step in steps:
                self.model.write(step)

    def write_all_tables(self) -> None:
        with self.lock:
            tables = [(rule, table) for rule in self.rules for table in rule.existing_tables(self.model)]
            filled = [(rule, table) for rule, table in tables if self.model.tables[table].rows]
            self.write([step for rule, table in filled for step in self.workload.transaction(rule, table)])

    @contextmanager
    def writes(self) -> Iterator[None]:
        """Commits transactions before, during and after the block."""
        has_ended = threading.Event()

        def keep_writing() -> None:
            pause = FIRST_PAUSE
            while not has_ended.wait(pause):
                self.write_all_tables()
                pause *= PAUSE_GROWTH

        self.write_all_tables()
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(keep_writing)
            try:
                yield
            finally:
                has_ended.set()
            writer.result()
        self.write_all_tables()
