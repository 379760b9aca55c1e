"""A Kafka Connect worker with Debezium's JDBC sink, and a schema registry that it shares with Highwater."""

import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

from testing.peers.debezium.case import JSON
from testing.simulators.registry import Handler, Registry
from testing.support import processes
from testing.support.kafka import Running
from testing.support.paths import DEBEZIUM_SCRIPT
from testing.support.server import RestError, Server
from testing.support.waiting import wait_until

JDBC_SINK = "io.debezium.connector.jdbc.JdbcSinkConnector"


def classpath(plugins: Sequence[str] = ("jdbc", "avro")) -> str:
    """Resolves Kafka Connect and plugins, named as for fetch.sh, with Maven. Returns their class path."""
    files = [subprocess.check_output([DEBEZIUM_SCRIPT, part], text=True).strip() for part in plugins]
    return ":".join(Path(file).read_text() for file in files)


class JdbcWorker(Server):
    """A standalone worker. It has the same REST interface as a Highwater server."""

    def __init__(
        self, folder: Path, broker: str, java_options: Sequence[str], plugins: Sequence[str] = ("jdbc", "avro")
    ) -> None:
        self.plugins = plugins
        self.folder = folder / "connect"
        self.folder.mkdir()
        super().__init__("java", self.folder, Running(broker))
        self.broker = broker
        self.java_options = java_options

    def start(self) -> None:
        """Starts the worker and waits until it accepts connectors."""
        settings = {
            "bootstrap.servers": self.broker,
            "listeners": f"http://{self.http}",
            "key.converter": JSON,
            "value.converter": JSON,
            "offset.storage.file.filename": self.folder / "offsets",
            "offset.flush.interval.ms": 1000,
            "plugin.discovery": "service_load",
        }
        path = self.folder / "worker.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        options = ["-Duser.timezone=UTC", "-Dfile.encoding=UTF-8", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
        main = ["-cp", classpath(self.plugins), "org.apache.kafka.connect.cli.ConnectStandalone", str(path)]
        self.child = processes.start(["java", *self.java_options, *options, *main], self.log)
        wait_until("Kafka Connect's worker answers", lambda: self.answers("/health"), 300, every=0.2)


def failure(worker: Server, name: str) -> str | None:
    """Returns the error of a connector or task that has failed, without its stack frames."""
    try:
        status = worker.rest("GET", f"/connectors/{name}/status")
    except RestError as error:
        if error.status == 404:  # The first status is stored asynchronously.
            return None
        raise
    failed = (
        part.get("trace", "FAILED") for part in (status["connector"], *status["tasks"]) if part["state"] == "FAILED"
    )
    return next((" ".join(line for line in trace.splitlines() if line[:1] != "\t") for trace in failed), None)


class ReadingHandler(Handler):
    """Adds the call with which a reader of Confluent's wire format gets a schema."""

    def do_GET(self) -> None:
        if (found := re.match(r"/schemas/ids/(\d+)", self.path)) and 0 < int(found[1]) <= len(self.server.schemas):
            self.answer(200, {"schema": self.server.schemas[int(found[1]) - 1]})
        else:
            super().do_GET()


def start_registry() -> Registry:
    """Starts a mock schema registry for both writers and readers."""
    registry = Registry()
    registry.RequestHandlerClass = ReadingHandler
    registry.start()
    return registry
