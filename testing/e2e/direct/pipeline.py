"""A pipeline file whose source and database destinations are each behind a gate."""

import json
import re
import subprocess
import tempfile
import unittest
from collections import Counter
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from testing.e2e.iceberg.lake import Lake
from testing.e2e.migrations import compare, lake_contents
from testing.e2e.migrations.replication import default_schema, drop
from testing.e2e.verify.engines import Schema, binary
from testing.support.gate import Gate
from testing.support.server import Server
from testing.support.waiting import wait_until

KINDS = ("postgres", "mysql", "lake")
Keys = dict[str, Any]


def gated(test: unittest.TestCase, database: Schema) -> tuple[Gate, str]:
    """Returns a new gate before a database, and the URL that leads through it."""
    port = urlsplit(database.url()).port
    assert port
    gate = Gate(port)
    test.addCleanup(gate.close)
    plain_text = "sslmode=disable" if database.engine == "postgres" else "ssl-mode=disabled"
    return gate, database.url().replace(f":{port}/", f":{gate.port}/") + f"?{plain_text}"


class DirectTest(unittest.TestCase):
    """Each test has a source database and a server."""

    engine = "postgres"
    maxDiff = 3000

    def setUp(self) -> None:
        self.source = Schema.create(self.engine)
        self.addCleanup(drop, self.source)
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.server = Server(binary(), self.folder)
        self.server.configure(f"worker.offset_flush_interval_ms = 100\nworker.allowed_paths = ['{self.folder}/lakes']")
        (self.folder / "lakes").mkdir()
        self.addCleanup(self.server.kill)
        self.server.start()

    @property
    def is_postgres(self) -> bool:
        return self.engine == "postgres"

    def log(self) -> str:
        return Path(self.server.log).read_text()

    def details(self) -> str:
        events = [line[:400] for line in self.log().splitlines() if " sql=" not in line]
        return "\n".join([*events[-40:], self.server.run(["status"]).stdout])

    def highwater(self, *arguments: str | Path) -> str:
        """Runs a command that must succeed."""
        done = self.server.run(arguments)
        if done.returncode:
            self.fail(done.stdout + done.stderr + self.details())
        return done.stdout + done.stderr

    def analyze(self, *tables: str) -> None:
        """Updates the sizes by which the source chooses each table's path."""
        self.source.run(f"ANALYZE {'' if self.is_postgres else 'TABLE'} {', '.join(tables)}")

    def direct_copies(self) -> Counter[str]:
        """Returns how often the server has reported a direct copy of each table."""
        return Counter(re.findall(r"copied \w+\.(\w+) directly", self.log()))

    def await_direct(self, *tables: str) -> None:
        """Waits until each table has been copied directly, and fails if one takes the trail."""

        def are_copied() -> bool:
            self.assertEqual(re.findall(rf"\.(?:{'|'.join(tables)}) .*takes? the trail.*", self.log()), [])
            return self.direct_copies().keys() >= set(tables)

        wait_until(f"{tables} are copied directly", are_copied, every=0.2, details=self.details)

    def await_direct_or_explained(self, *tables: str) -> set[str]:
        """Waits until each table was copied directly or has a reason for the trail. Returns those with a reason."""

        def explained() -> set[str]:
            return set(re.findall(r"\.(\w+) takes the trail, because \w", self.log()))

        def have_paths() -> bool:
            return self.direct_copies().keys() | explained() >= set(tables)

        wait_until(f"the log has the path of {tables}", have_paths, every=0.2, details=self.details)
        return explained()

    def await_hold(self, gate: Gate) -> None:
        wait_until("the gate holds a connection", lambda: gate.is_holding, details=self.details)


class Copy:
    """One destination. Its `keys` go into the file."""

    def __init__(self, test: DirectTest, kind: str, pipeline: str) -> None:
        self.kind = kind
        self.schema = default_schema(test.source)
        if kind == "lake":
            self.lake = Lake(test.folder / "lakes" / pipeline)
            self.keys: Keys = {"url": self.lake.url(), "settings": {"iceberg.commit.interval.ms": "200"}}
            return

        self.database = Schema.create(kind)
        self.gate, url = gated(test, self.database)
        # An audit would read the source again, and could repair a wrong copy.
        self.keys = {"url": url, "audit": False, "settings": {}}
        if kind == "mysql":
            self.schema = self.database.name

    def differences(self, source: dict[str, compare.Contents]) -> list[str]:
        """Compares the copy with the source's tables, without any code of Highwater."""
        if self.kind == "lake":
            copied = lake_contents.read(self.lake, self.schema, source)
        else:
            copied = compare.read(self.kind, self.schema, self.database.run)
        return [f"{self.kind}: {difference}"[:1000] for difference in compare.differences(source, copied)]


class Pipeline:
    """A file with one destination of each of `kinds`, which are also their names."""

    def __init__(self, test: DirectTest, *kinds: str, is_direct: bool = True) -> None:
        self.test = test
        self.name = f"{test.source.name}_{'direct' if is_direct else 'trail'}"
        self.gate, url = gated(test, test.source)
        self.source: Keys = {"url": url, "settings": {} if is_direct else {"snapshot.direct.sink": ""}}
        self.copies = {kind: Copy(test, kind, self.name) for kind in kinds}
        self.others: Keys = {}

    def apply(self, *flags: str) -> str:
        return self.test.highwater("pipeline", "apply", self.write(), *flags)

    def write(self) -> Path:
        destinations = {kind: copy.keys for kind, copy in self.copies.items()} | self.others
        file = self.test.folder / f"{self.name}.yaml"
        file.write_text(json.dumps({"name": self.name, "source": self.source, "destinations": destinations}, indent=2))
        return file

    def condition(self) -> str:
        return str(self.test.server.rest("GET", f"/highwater/v1/pipelines/{self.name}/status")["condition"])

    def verify(self) -> None:
        """Waits for a good condition. Every copy must then catch up, and be equal."""
        wait_until("the pipeline runs", lambda: self.condition() == "running", every=0.3, details=self.test.details)
        self.test.highwater("pipeline", "verify", self.name)

    def source_tables(self) -> dict[str, compare.Contents]:
        source = self.test.source
        return compare.read(source.engine, default_schema(source), source.run)

    def assert_equal(self) -> None:
        """Expects equal copies, by `verify` and by the databases' own clients."""
        self.verify()
        source = self.source_tables()
        self.test.assertEqual([it for copy in self.copies.values() for it in copy.differences(source)], [])

    def trail(self) -> list[Keys]:
        command = ["kcat", "-C", "-q", "-e", "-b", self.test.server.kafka, "-t", self.name]
        lines = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout.splitlines()
        return [json.loads(line) for line in lines if line]

    def snapshot_rows(self) -> Counter[str]:
        """Returns the number of each table's snapshot rows in the trail."""
        return Counter(record["source"]["table"] for record in self.trail() if record.get("op") == "r")

    def announced(self) -> list[str]:
        """Returns the table of each gap record that announces a direct copy."""
        return [record["source"]["table"] for record in self.trail() if "DIRECT_COPY" in json.dumps(record)]
