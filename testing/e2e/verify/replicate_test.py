"""The base class of the tests that run `highwater replicate`: a server, and a shell that reaches it."""

import re
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import ClassVar
from urllib.parse import quote

from testing.e2e.verify.engines import PASSWORD, TIMEOUT, Schema, binary
from testing.support.server import Server

TABLES = """CREATE TABLE orders (id int PRIMARY KEY, n int, note varchar(20)); CREATE TABLE other (id int PRIMARY KEY);
    INSERT INTO orders VALUES (1, 0, 'é'), (2, 0, NULL);"""


class ReplicateTest(unittest.TestCase):
    folder: ClassVar[Path]
    server: ClassVar[Server]
    environment: ClassVar[dict[str, str]]

    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="hw-replicate.")))
        cls.server = Server(binary(), cls.folder)
        cls.addClassCleanup(cls.server.stop)
        cls.server.configure("worker.offset_flush_interval_ms = 100")
        cls.server.start()
        cls.environment = {name: value for name, value in cls.server.environment().items() if name[:2] != "PG"}

    def setUp(self) -> None:
        # Cleanups run in reverse order, so the test's own still find their connectors.
        self.addCleanup(self.delete_connectors)

    def delete_connectors(self) -> None:
        """Deletes what a test has left. Even an idle pipeline would use CPU during all later tests."""
        if self.server.responds("/connectors"):
            for name in self.server.rest("GET", "/connectors"):
                self.server.request("DELETE", f"/connectors/{quote(name, safe='')}")

    def shell(self, command: str, exit_code: int = 0) -> str:
        done = subprocess.run(
            ["sh", "-c", command], env=self.environment, stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT,
        )  # fmt: skip
        self.assertEqual(done.returncode, exit_code, f"{command}\n{done.stdout}")
        return done.stdout

    def replicate(
        self, source: Schema | str, target: Schema | str, flags: str = "--until-caught-up", exit_code: int = 0
    ) -> str:
        urls = [it if isinstance(it, str) else it.url() for it in (source, target)]
        printed = self.shell(f"highwater replicate {urls[0]} {urls[1]} --verbose {flags}", exit_code)
        self.assertNotIn(PASSWORD, printed)
        return printed

    def paste(self, label: str, printed: str, flags: str = "") -> str:
        [command] = re.findall(rf"^{label} +(.*)", printed, re.MULTILINE)
        if label == "Remove":
            command += " --yes"
        return self.shell(f"PGPASSWORD={PASSWORD} MYSQL_PWD={PASSWORD} {command} {flags}")

    def pair(self, *engines: str) -> tuple[Schema, Schema]:
        source, target = (Schema.create(engine) for engine in engines)
        source.run(TABLES)
        return source, target
