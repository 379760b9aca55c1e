"""A shop whose file is given to `highwater run`, or lies in the followed folder."""

import signal
from pathlib import Path
from typing import Any

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support import processes
from testing.support.health import assert_views_agree
from testing.support.waiting import wait_until


class UnattendedTest(ShopTest):
    def hook(self, **members: Any) -> dict[str, Any]:
        return {"url": self.receiver.origin + "/hook", "mode": "events"} | members

    def log(self) -> str:
        return Path(self.server.log).read_text(encoding="utf-8")

    def run_file(self) -> None:
        self.server.stop()
        Path(self.server.log).write_text("", encoding="utf-8")
        command = self.server.command()
        command[1:2] = ["run", str(self.file)]
        environment = self.server.environment() | {"SHOP_PASSWORD": PASSWORD}
        self.server.child = processes.start(command, self.server.log, signal.SIGTERM, env=environment)
        wait_until("the pipeline runs", lambda: self.server.answers() and "Ctrl-C" in self.log(), details=self.log)

    def use_folder(self, name: str = "files") -> None:
        (self.folder / name).mkdir(exist_ok=True)
        self.file = self.folder / name / "shop.yaml"

    def follow(self) -> None:
        self.serve(f'worker.connectors_dir = "{self.file.parent}"\nworker.connectors_interval_ms = 100')

    def says(self, command: str, text: str) -> None:
        def output() -> str:
            return " ".join(self.server.run(command.split()).stdout.split())

        wait_until(f"{command} says {text}", lambda: text in output(), every=0.3, details=lambda: output() + self.log())

    def is_applied(self) -> None:
        self.says("pipeline show shop", "state running")

    def is_degraded(self, reason: str) -> None:
        for command in "pipeline show shop", "status", "doctor":
            self.says(command, reason)
        assert_views_agree([self.server], "shop", "degraded")

    def order(self, number: int) -> None:
        self.sql(f"INSERT INTO orders VALUES ({number}, 'order {number}')")
        wait_until("the webhook has the order", lambda: f"order {number}" in self.sent(), details=self.log)
