"""The base of the remedy tests: one Highwater server for each class, and one connector for each test."""

import json
import re
import shlex
import tempfile
import unittest
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, ClassVar

from testing.support.remedy import alternative, missing_from, page_of, steps, unannounced_loss, untyped_commands
from testing.support.server import Server, build
from testing.support.waiting import wait_until

APPLY = re.compile(r"^ *apply +(highwater .*)", re.MULTILINE)

Settings = Mapping[str, str]


class PipelineTest(unittest.TestCase):
    """A subclass supplies `config` and `insert`. The connector and its topic are named after the test."""

    server: ClassVar[Server]
    folder: ClassVar[Path]
    environment: ClassVar[dict[str, str]]

    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="hw-remedies.")))
        (cls.folder / "files").mkdir()
        cls.server = Server(build(), cls.folder)
        cls.addClassCleanup(cls.server.stop)
        cls.serve()
        cls.environment = cls.server.environment()

    @classmethod
    def serve(cls, settings: str = "", allowed: str = "files") -> None:
        """Starts the server, or restarts it, with these further lines in its configuration file."""
        cls.server.stop()
        paths = f'worker.allowed_paths = ["{cls.folder / "files"}", "{cls.folder / allowed}"]'
        cls.server.configure(f"{paths}\n{settings}")
        cls.server.start()

    def setUp(self) -> None:
        self.name = self.id().rpartition(".test_")[2][:32]
        self.topic = self.name
        self.seen: list[dict[str, str]] = []

    def config(self) -> dict[str, str]:
        """Returns the configuration of a working connector."""
        raise NotImplementedError

    def insert(self, note: str) -> None:
        """Adds a row with this text to the source."""
        raise NotImplementedError

    def administer(self, sql: str) -> str:
        """Runs SQL as the database's administrator."""
        raise NotImplementedError

    def delivered(self) -> str:
        """Returns everything that the pipeline has delivered."""
        return self.highwater("topic", "read", self.topic, check=False)

    def shell(self, command: str, check: bool = True, text: str = "") -> str:
        """Runs a command as if it were pasted, and returns its standard output."""
        done = self.server.run(command, text, self.environment)
        if check:
            self.assertEqual(done.returncode, 0, f"{command}\n{done.stdout}{done.stderr}")
        return done.stdout

    def highwater(self, *arguments: str, check: bool = True) -> str:
        return self.shell(shlex.join(["highwater", *arguments]), check)

    def produce(self, topic: str, value: str, key: str = "key") -> None:
        """Writes one record. An empty value is a tombstone."""
        self.shell(f"kcat -P -b {self.server.kafka} -t {topic} -Z -K '|'", text=f"{key}|{value}\n")

    def rest(self, method: str, path: str, body: object = None) -> Any:
        return self.server.rest(method, f"/connectors/{self.name}{path}", body)

    def task(self) -> Any:
        return (self.rest("GET", "/status")["tasks"] or [{}])[0]

    def offset(self) -> Any:
        return (self.rest("GET", "/offsets")["offsets"] or [{}])[0].get("offset") or {}

    def wait(self, what: str, condition: Callable[[], object]) -> Any:
        return wait_until(what, condition, details=lambda: f"earlier errors: {self.seen}\ntask: {self.task()}")

    def expect(self, text: str) -> None:
        self.wait(f"{text!r} arrives", lambda: text in self.delivered())

    def create(self, settings: Settings | None = None) -> None:
        self.rest("PUT", "/config", self.config() | dict(settings or {}))
        self.addCleanup(self.highwater, "connector", "delete", self.name, check=False)

    def start(self, settings: Settings | None = None) -> None:
        """Creates the connector, and waits until it delivers and has stored an offset."""
        self.create(settings)
        self.insert("second")
        self.expect("second")
        self.wait("an offset is stored", self.offset)

    def stop(self) -> None:
        self.highwater("connector", "stop", self.name)

    def resume(self, settings: Settings | None = None) -> None:
        if settings:
            self.rest("PATCH", "/config", settings)
        self.rest("PUT", "/resume")

    def store_offset(self, value: str) -> None:
        """Restarts the connector with this offset record."""
        self.stop()
        self.resume(self.offsets_topic(self.rest("GET", "/offsets")["offsets"][0]["partition"], value))

    def offsets_topic(self, partition: object, value: str) -> Settings:
        """Writes an offset record to a new topic, where nothing checks it. Returns the setting that selects it."""
        topic = f"{self.name}-offsets"
        self.highwater("topic", "create", topic, "cleanup.policy=compact")
        self.produce(topic, value, json.dumps([self.name, partition], separators=(",", ":")))
        return {"offsets.storage.topic": topic}

    def fails(self, code: str) -> str:
        """Waits until the task has failed or keeps retrying with this code, and returns the remedy in its status.

        The code's page must have the remedy's commands, and the remedy must announce a loss of rows.
        """

        def new_error() -> Any:
            task = self.task()
            error = task.get("highwater", {}).get("error")
            is_stuck = error and (task["state"] == "FAILED" or error["code"] == code)
            return is_stuck and error not in self.seen and error

        error = self.wait(f"the task fails with {code}", new_error)
        self.seen.append(error)
        self.assertEqual(error["code"], code, error)
        missing = missing_from(page_of(code), error["do"], self.name)
        self.assertEqual(missing, [], f"the page of {code} in errors.toml differs from: {error['do']}")
        self.assertEqual(untyped_commands(error, self.name), [], error)
        self.assertIsNone(unannounced_loss(code, error["do"]), error["do"])
        return str(error["do"])

    def paste(self, text: str) -> None:
        """Runs the commands in a text. A dry run is followed by the command that applies its plan."""
        for kind, step in steps(text, self.name):
            if kind == "sql":
                self.administer(step)
            elif kind == "http":
                self.server.rest(*step.split())
            elif "--dry-run" in step:
                plan = self.shell(step)
                self.assertRegex(plan, APPLY)
                self.shell(APPLY.findall(plan)[0])
            else:
                self.shell(step)

    def follow(
        self, code: str, says: str = "", do: Callable[[], object] | None = None, patch: Settings | None = None
    ) -> None:
        """Waits for the error, and follows the first alternative of its remedy that has the words `says`.

        `do` is a step that the remedy describes in those words, and `patch` sets keys that the remedy must name.
        The alternative's commands run afterwards. The task is restarted only by a command that the remedy prints.
        """
        remedy = self.fails(code)
        chosen = alternative(remedy, says or next(iter(patch or [""])))
        self.assertTrue(chosen, f"the remedy lacks {says or patch}: {remedy}")
        if do:
            do()
        if patch:
            if not says:
                self.assertEqual([key for key in patch if key not in remedy], [], remedy)
            self.highwater("connector", "patch", self.name, *(f"{key}={value}" for key, value in patch.items()))
            return
        restart = f"highwater connector restart {self.name}"
        needs_restart = all(kind == "sql" for kind, _ in steps(chosen, self.name))
        self.paste(f"{chosen}; {restart}" if needs_restart and restart in remedy else chosen)

    def recover(
        self, code: str, says: str = "", do: Callable[[], object] | None = None, patch: Settings | None = None
    ) -> None:
        """Follows the remedy of an error, and expects a new row to arrive."""
        self.follow(code, says, do, patch)
        self.flows()

    def flows(self) -> None:
        """Expects a new row to arrive."""
        self.wait("the task runs", lambda: self.task().get("state") == "RUNNING")
        self.insert("recovered")
        self.expect("recovered")
