"""The two sides of the comparison: Debezium on Kafka Connect, and Highwater."""

import subprocess
from pathlib import Path
from typing import Any

from testing.peers.debezium.case import JSON
from testing.peers.debezium.topics import Reader
from testing.support import processes
from testing.support.paths import DEBEZIUM_SCRIPT
from testing.support.rest import RestClient
from testing.support.server import RestError, Server

# These options reduce the cost of a short run.
KEYS = Path(__file__).with_name("Keys.java")
JAVA = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx512m", "-Duser.timezone=UTC"]
JAVA += ["-Dfile.encoding=UTF-8", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]


def classpath() -> str:
    """Resolves Debezium, Kafka Connect and Apicurio's converter with Maven, and returns their class path."""
    files = [subprocess.check_output([str(DEBEZIUM_SCRIPT), *part], text=True).strip() for part in ([], ["avro"])]
    return ":".join(Path(file).read_text() for file in files)


class Highwater:
    """A Highwater server that runs connectors and stores their records."""

    name = "highwater"

    def __init__(self, binary: str, folder: Path) -> None:
        self.folder = folder / self.name
        self.folder.mkdir()
        self.server = Server(binary, self.folder)
        self.api: RestClient = self.server
        self.broker: str = self.server.kafka
        self.reader: Reader | None = None

    def start(self) -> None:
        """Starts the server. Call it from the main thread, because a child process ends with its parent thread."""
        self.server.start()
        self.reader = Reader(self.broker)

    def create(self, name: str, config: dict[str, str]) -> None:
        """Creates a connector."""
        self.api.rest("POST", "/connectors", {"name": name, "config": config | {"debezium.defaults": "true"}})

    def error(self, name: str) -> str | None:
        """Returns the error of a connector that has failed."""
        try:
            status: dict[str, Any] = self.api.rest("GET", f"/connectors/{name}/status")
        except RestError as error:
            if error.status == 404:  # Kafka Connect stores the first status asynchronously.
                return None
            raise
        for part in (status["connector"], *status["tasks"]):
            if part["state"] == "FAILED":
                return " ".join(line for line in part.get("trace", "FAILED").splitlines() if line[:1] != "\t")
        return None

    def delete(self, name: str) -> None:
        """Deletes a connector. Its topics remain."""
        self.api.rest("DELETE", f"/connectors/{name}")

    def stop(self) -> None:
        """Stops the server."""
        if self.reader:
            self.reader.close()
        self.server.kill()


class Debezium(Highwater):
    """A standalone Kafka Connect worker. Its Highwater server is only its Kafka broker."""

    name = "debezium"

    def __init__(self, binary: str, folder: Path) -> None:
        super().__init__(binary, folder)
        self.api = RestClient(f"127.0.0.1:{processes.free_ports(1)[0]}")
        self.worker: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Starts the broker and the worker, without waiting for the worker."""
        super().start()
        settings = {
            "bootstrap.servers": self.broker,
            "listeners": f"http://{self.api.http}",
            "key.converter": JSON,
            "value.converter": JSON,
            "offset.storage.file.filename": self.folder / "offsets",
            "plugin.discovery": "service_load",
        }
        path = self.folder / "worker.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        command = [*JAVA, "-cp", classpath(), "org.apache.kafka.connect.cli.ConnectStandalone", str(path)]
        self.worker = processes.start(command, self.folder / "worker.log")

    def is_ready(self) -> bool:
        """Returns whether the worker accepts requests."""
        if self.worker and self.worker.poll() is not None:
            raise RuntimeError("Kafka Connect's worker exited:\n" + processes.tail_of(self.folder / "worker.log"))
        return self.api.responds("/health")

    def create(self, name: str, config: dict[str, str]) -> None:
        """Creates a connector."""
        self.api.rest("POST", "/connectors", {"name": name, "config": config})

    def stop(self) -> None:
        """Stops the worker and the broker."""
        processes.kill(self.worker)
        super().stop()
