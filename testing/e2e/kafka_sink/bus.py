"""A pipeline into a second cluster, whose topics kcat reads."""

import json
import subprocess
from typing import Any

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.server import Server, build
from testing.support.waiting import wait_until


def read_topic(broker: str, topic: str) -> list[dict[str, Any]]:
    """Returns the committed records of a topic, or none if it does not exist."""
    options = ["-X", "isolation.level=read_committed", "-X", "fetch.wait.max.ms=20"]
    done = subprocess.run(["kcat", "-CeqJ", "-b", broker, "-t", topic, *options], capture_output=True, timeout=120)
    return [json.loads(line) for line in done.stdout.decode(errors="replace").split("\n") if line]


class BusTest(ShopTest):
    """`broker` is the address for kcat, and `bootstrap` that for the destination."""

    broker: str
    bootstrap: str

    def start_bus(self, *urls: str) -> None:
        """Starts a second Highwater as the cluster, and the server."""
        (self.folder / "bus").mkdir()
        self.bus = Server(build(), self.folder / "bus")
        self.addCleanup(self.bus.stop)
        self.bus.start()
        self.broker = self.bootstrap = self.bus.kafka
        self.allow(f"kafka://{self.bootstrap}", *urls)

    def allow(self, *urls: str) -> None:
        """Starts the server with these URLs on its allow-list."""
        self.server.configure(
            f"worker.allowed_urls = {json.dumps(urls)}\nworker.allowed_paths = ['{self.folder}/kafka']\n"
            "worker.allowed_env = ['SHOP_PASSWORD']\nworker.offset_flush_interval_ms = 100\n"
        )
        self.restart()

    def restart(self) -> None:
        self.server.kill()
        self.server.spawn(env=self.server.environment() | {"SHOP_PASSWORD": PASSWORD})
        wait_until("Highwater answers", self.server.answers)

    def destination(self, settings: dict[str, Any] | None = None, **keys: Any) -> dict[str, Any]:
        quick = {"errors.retry.delay.max.ms": 500}
        url = f"kafka://{self.bootstrap}"
        return {"url": url, "topics": "bus.{table}", "settings": quick | (settings or {})} | keys

    def deliver(self, settings: dict[str, Any] | None = None, code: int = 0, **keys: Any) -> str:
        self.write({"bus": self.destination(settings, **keys)})
        return self.apply("--yes", code=code)

    def records(self, table: str) -> list[dict[str, Any]]:
        return read_topic(self.broker, f"bus.{table}")

    def produce(self, table: str, key: int, note: str) -> None:
        """Writes a record as another program."""
        line = f'{{"id":{key}}}|' + json.dumps({"after": {"id": key, "note": note}})
        command = ["kcat", "-P", "-b", self.broker, "-t", f"bus.{table}", "-K|"]
        subprocess.run(command, input=line, text=True, check=True)

    def replayed(self, table: str) -> list[str]:
        latest = {record["key"]: record["payload"] for record in self.records(table)}
        values = [json.loads(value) for value in latest.values() if value]
        return sorted("|".join(map(str, (value.get("after", value) or {}).values())) for value in values)

    def status(self) -> str:
        return json.dumps(self.server.rest("GET", "/connectors/shop-bus/status"))

    def has(self, table: str, *rows: str) -> None:
        def details() -> str:
            return f"{self.replayed(table)[:20]} {self.status()}"

        wait_until(f"bus.{table} has {rows[:20]}", lambda: self.replayed(table) == sorted(rows), 120, 0.2, details)

    def mirrors(self, table: str) -> None:
        self.has(table, *self.sql(f"SELECT * FROM {table}").splitlines())

    def reports(self, text: str) -> None:
        wait_until(f"the status has {text}", lambda: text in self.status(), 120, 0.2, self.status)

    def verify(self, code: int = 0) -> str:
        return self.highwater("pipeline", "verify", "shop", "--recheck", "1s", code=code)
