"""A bank whose pipeline file moves it to a second server, which a test can kill."""

import json
import re
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

from testing.e2e.verify.engines import binary
from testing.e2e.verify.test_reverse import BANK, PAY, TRIGGERS
from testing.support import first_user
from testing.support.mysql import Database
from testing.support.paths import POSTGRES_SCRIPT
from testing.support.postgres_source import Cluster
from testing.support.server import Server
from testing.support.waiting import wait_until

PASSWORD = "s3cret-of-app"
CUT_OVER = "highwater pipeline cutover bank --to moved"
COUNTS = "SELECT CONCAT(count(*), ' ', (SELECT count(*) FROM entries)) FROM payments"


class Host:
    """A database server with the database `bank`."""

    def __init__(self, engine: str) -> None:
        self.engine = engine
        self.server = Cluster() if engine == "postgres" else Database()
        if isinstance(self.server, Cluster):
            first_user.in_postgres(self.server, "app", PASSWORD)
        else:
            self.server.start()
            first_user.in_mysql(self.server, "app", PASSWORD)
        self.server.run("CREATE DATABASE bank")

    def run(self, sql: str, database: str = "bank") -> str:
        return self.server.run(sql, database)

    def login(self, database: str = "bank") -> dict[str, str]:
        return {"url": f"{self.engine}://app@127.0.0.1:{self.server.port}/{database}", "password": PASSWORD}

    def power(self, is_on: bool) -> None:
        """Kills the server, or starts it again."""
        if isinstance(self.server, Database):
            child = self.server.child
            assert child and child.stdin and child.stdout
            print("start" if is_on else "kill", file=child.stdin, flush=True)
            child.stdout.readline()
        elif is_on:
            self.server.control("resume")
        else:
            subprocess.run([POSTGRES_SCRIPT, "halt", self.server.folder, "immediate"], check=True)


class BankTest(unittest.TestCase):
    def start(self, engine: str, more: str = "", reports: bool = False, applies: bool = True, **moved: Any) -> None:
        """Writes and applies the file. `reports` adds a second copy, on the old server."""
        self.old = Host(engine)
        self.addCleanup(self.old.server.stop)
        self.new = Host(engine)
        self.addCleanup(self.new.server.stop)
        self.old.run(BANK + TRIGGERS[engine] + PAY + more)

        folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hw-cutover.")))
        self.server = Server(binary(), folder)
        self.addCleanup(self.server.stop)
        self.server.configure("worker.offset_flush_interval_ms = 100")
        self.server.start()
        self.environment = self.server.environment()

        destinations = {"moved": self.new.login() | {"schema": "full"} | moved}
        if reports:
            self.old.run("CREATE DATABASE reports")
            destinations["reports"] = self.old.login("reports")
        self.spec: dict[str, Any] = {"name": "bank", "source": self.old.login(), "destinations": destinations}
        self.file = folder / "bank.yaml"
        self.file.write_text(json.dumps(self.spec))
        if applies:
            self.shell("highwater pipeline apply bank.yaml --yes")

    def export_passwords(self) -> None:
        self.environment |= dict.fromkeys(["PGPASSWORD", "MYSQL_PWD"], PASSWORD)

    def shell(self, command: str, exit_code: int = 0) -> str:
        done = self.server.run(command, env=self.environment)
        printed = done.stderr + done.stdout
        self.assertEqual(done.returncode, exit_code, f"{command}\n{printed}")
        self.assertNotIn(PASSWORD, printed)
        return printed

    def finish(self, printed: str, flags: str = "") -> None:
        [command] = re.findall(r"(?m)^Finish +(.*)", printed)
        self.shell(f"{command} {flags}")

    def status(self, name: str = "bank") -> Any:
        return self.server.rest("GET", f"/highwater/v1/pipelines/{name}/status")

    def expect(self, sql: str, wanted: str, database: str = "bank") -> None:
        """Waits for a result on the old server."""
        wait_until(
            f"{sql} gives {wanted}",
            lambda: self.old.run(sql, database) == wanted,
            details=lambda: self.old.run(sql, database) + self.server.run(["status"]).stdout,
        )
