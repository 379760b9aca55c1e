"""A Highwater server in a folder of its own, with its users and its command line."""

import json
import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from testing.support.server import Server, build

PASSWORD = "a-password-for-tests"
ADMIN = "ann"
KAFKA_LOGIN = f"""security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  username="{ADMIN}" password="{PASSWORD}";
"""


class Instance(Server):
    """`users` maps names to the flags of `highwater user add`. Without users, the server needs no login."""

    def __init__(self, folder: Path, settings: str = "", users: Mapping[str, str] | None = None) -> None:
        super().__init__(os.path.abspath(build()), folder)
        self.files, self.url = folder / "files", f"http://{self.http}"
        self.files.mkdir()
        self.tokens: dict[str, str] = {}
        lines = [f'worker.allowed_paths = ["{self.files}"]', "worker.offset_flush_interval_ms = 100", settings]
        if users:
            lines.append(f'access.users_file = "{folder}/users.toml"')
            (folder / "kafka.properties").write_text(KAFKA_LOGIN)
            for name, flags in {ADMIN: "--role admin", **users}.items():
                self.add_user(name, flags)
            self.headers["Authorization"] = f"Bearer {self.tokens[ADMIN]}"
        self.configure("\n".join(lines))

    def add_user(self, name: str, flags: str) -> None:
        """Adds a user who has a password and a token."""
        (self.folder / "password").write_text(PASSWORD)
        self.shell(f"highwater user add {name} {flags} --password-file password --users-file users.toml")
        self.shell(f"highwater user token {name} --label tests --to-file {name}.token --users-file users.toml")
        self.tokens[name] = (self.folder / f"{name}.token").read_text().strip()

    def environment(self, user: str = ADMIN) -> dict[str, str]:
        """Also logs in as a user, if the server has users."""
        if user not in self.tokens:
            return super().environment()
        login = {"HIGHWATER_TOKEN": self.tokens[user], "HIGHWATER_KAFKA_CONFIG": f"{self.folder}/kafka.properties"}
        return super().environment() | login

    def shell(self, command: str, code: int = 0, user: str = ADMIN) -> str:
        """Runs a command as if it were pasted, checks its exit code, and returns its output and then its errors."""
        done = self.run(command, env=self.environment(user))
        if done.returncode != code:
            raise AssertionError(f"{command}: exit code {done.returncode}, not {code}\n{done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def kcat(self, *settings: str) -> list[str]:
        """Returns the start of a kcat command, which logs in as the administrator if the server has users."""
        login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN"]
        login += [f"sasl.username={ADMIN}", f"sasl.password={PASSWORD}"]
        return ["kcat", "-b", self.kafka, *(f"-X{it}" for it in [*(login if self.tokens else []), *settings])]

    def create(self, name: str, config: Mapping[str, str]) -> None:
        """Creates a connector."""
        self.rest("POST", "/connectors", {"name": name, "config": config})

    def file_source(self, topic: str, text: str = "") -> dict[str, str]:
        """Writes a file with the topic's name, and returns the configuration that copies its lines to the topic."""
        (self.files / topic).write_text(text)
        plain = {"value.converter": "org.apache.kafka.connect.storage.StringConverter"}
        return {"connector.class": "file-source", "file": str(self.files / topic), "topic": topic} | plain

    def failing_source(self) -> dict[str, str]:
        """Returns the configuration of a connector that keeps running while its task fails."""
        return self.file_source("too-long", "a line of more than ten bytes\n") | {"line.max.bytes": "10"}

    def append(self, topic: str, text: str) -> None:
        """Appends to the file of `file_source`."""
        with (self.files / topic).open("a") as file:
            file.write(text)

    def overview(self, name: str) -> Any:
        """Returns a connector's state, sentence and numbers."""
        return self.rest("GET", f"/highwater/v1/connectors/{name}/overview")

    def connector_config(self, name: str) -> Any:
        """Returns a connector's configuration."""
        return self.rest("GET", f"/connectors/{name}/config")

    def offset(self, name: str) -> Any:
        """Returns a connector's stored offset, which is empty at first."""
        return (self.rest("GET", f"/connectors/{name}/offsets")["offsets"] or [{}])[0].get("offset") or {}

    def records(self, topic: str) -> list[Any]:
        """Reads a topic through the Kafka listener. A missing topic has no records."""
        output = self.shell(f"highwater topic read {shlex.quote(topic)} --output json || test $? = 6")
        return [json.loads(line) for line in output.split("\n") if line.startswith('{"') and '"offset"' in line]

    def logged(self) -> str:
        """Returns everything that the server has printed."""
        return Path(self.log).read_text()
