"""A Highwater server in a folder of its own, with its users and its command line."""

import json
import os
import shlex
import subprocess
import urllib.error
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from testing.support import processes
from testing.support.kafka import Embedded
from testing.support.server import RestError, Server, build

# Only a failing test waits this long.
TIMEOUT = int(os.environ.get("HW_TIMEOUT", "120"))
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
        http, kafka = processes.free_ports(2)
        super().__init__(os.path.abspath(build()), folder, Embedded(folder, kafka), http)
        self.folder, self.files, self.url = folder, folder / "files", f"http://{self.http}"
        self.files.mkdir()
        self.tokens: dict[str, str] = {}
        lines = [f'worker.allowed_paths = ["{self.files}"]', "worker.offset_flush_interval_ms = 100", settings]
        if users:
            lines.append(f'access.users_file = "{folder}/users.toml"')
            (folder / "kafka.properties").write_text(KAFKA_LOGIN)
            for name, flags in {ADMIN: "--role admin", **users}.items():
                self.add_user(name, flags)
        self.configure("\n".join(lines))

    def add_user(self, name: str, flags: str) -> None:
        """Adds a user who has a password and a token."""
        (self.folder / "password").write_text(PASSWORD)
        self.shell(f"highwater user add {name} {flags} --password-file password --users-file users.toml")
        self.shell(f"highwater user token {name} --label tests --to-file {name}.token --users-file users.toml")
        self.tokens[name] = (self.folder / f"{name}.token").read_text().strip()

    def rest(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request as the administrator, and returns its JSON."""
        headers = {"Content-Type": "application/json"}
        if self.tokens:
            headers["Authorization"] = f"Bearer {self.tokens[ADMIN]}"
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            with error:
                raise RestError(f"{method} {path}", error.code, error.read().decode()) from None

    def environment(self, user: str = ADMIN) -> dict[str, str]:
        """Returns an environment in which `highwater` is this server's binary and talks to this server."""
        own = {"HIGHWATER_URL": self.url, "HIGHWATER_BOOTSTRAP": self.kafka, "XDG_STATE_HOME": str(self.folder)}
        if user in self.tokens:
            own |= {"HIGHWATER_TOKEN": self.tokens[user], "HIGHWATER_KAFKA_CONFIG": f"{self.folder}/kafka.properties"}
        return os.environ | own | {"PATH": f"{Path(self.binary).parent}:{os.environ['PATH']}", "no_proxy": "*"}

    def shell(self, command: str, code: int = 0, user: str = ADMIN) -> str:
        """Runs a command as if it were pasted, checks its exit code, and returns its output and then its errors."""
        done = subprocess.run(
            ["sh", "-c", command], env=self.environment(user), cwd=self.folder,
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT,
        )  # fmt: skip
        if done.returncode != code:
            raise AssertionError(f"{command}: exit code {done.returncode}, not {code}\n{done.stdout}{done.stderr}")
        return done.stdout + done.stderr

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
