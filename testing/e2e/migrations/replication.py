"""One `highwater replicate` pipeline from a new database into another or into Iceberg, on a server of its own."""

import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from testing.e2e.iceberg.lake import QUICK_COMMITS, Lake
from testing.e2e.migrations import compare, lake_contents, oracle
from testing.e2e.migrations.compare import Difference
from testing.e2e.migrations.oracle import SimulatedOracle
from testing.e2e.verify.engines import Schema, binary
from testing.support.server import Server
from testing.support.waiting import wait_until


class Mismatch(AssertionError):
    """The pipeline stopped, leaked a value, or left a target that differs from the source."""

    def __init__(self, differences: Sequence[Difference]) -> None:
        super().__init__("\n".join(map(str, differences)))
        self.kind = differences[0].kind


def default_schema(database: Schema) -> str:
    return "public" if database.engine == "postgres" else database.name


class Replication:
    """The two databases and the server. The first `catch_up` creates the connectors."""

    def __init__(self, source: Schema, target: Schema | Lake, server: Server, flags: Sequence[str]) -> None:
        self.source, self.target, self.server, self.flags = source, target, server, flags
        self.name = source.name
        self.has_connectors = self.is_running = False
        self.stopped: set[str] = set()
        self.states: list[dict[str, compare.Contents]] = []
        self.reads_versions = isinstance(target, Lake)

    def note_state(self) -> None:
        """Remembers the source's committed rows, which a version of an Iceberg table may show."""
        if self.reads_versions:
            self.states.append(compare.read(self.source.engine, default_schema(self.source), self.source.run))

    def start(self) -> None:
        """Starts whatever is down."""
        if not self.is_running:
            self.server.start()
            self.is_running = True
        while self.stopped:
            self.server.rest("PUT", f"/connectors/{self.stopped.pop()}/resume")

    def kill(self) -> None:
        self.server.kill()
        self.is_running = False

    def stop(self, suffix: str) -> None:
        """Stops the source connector, or with the suffix `-sink` the sink."""
        if self.is_running and self.has_connectors:
            self.server.rest("PUT", f"/connectors/{self.name}{suffix}/stop")
            self.stopped.add(self.name + suffix)

    def catch_up(self) -> None:
        """Runs `replicate --until-caught-up`, which must succeed."""
        self.start()
        if isinstance(self.source, SimulatedOracle):
            self.source.add_missing_keys()
            # Its clock stands still between statements, and a table cannot be read just after its DDL.
            self.source.run("settle")
        command = ["replicate", self.source.url(), self.target.url(), "--until-caught-up", *self.flags]
        try:
            done = self.server.run(command)
        except subprocess.TimeoutExpired as timeout:
            printed = ((timeout.stdout or b"") + (timeout.stderr or b"")).decode()
            raise Mismatch([Difference("never caught up", printed[-1500:])]) from None
        self.has_connectors = True
        if done.returncode:
            raise Mismatch([Difference("replicate failed", done.stderr[-1500:])])

    def assert_equal(self, excluded: Mapping[str, Set[str]] | None = None, allows_extra_columns: bool = False) -> None:
        if isinstance(self.source, SimulatedOracle):
            source_schema, source = oracle.SCHEMA, self.source.read()
        else:
            source_schema = default_schema(self.source)
            source = compare.read(self.source.engine, source_schema, self.source.run)
        if isinstance(self.target, Lake):
            target = lake_contents.read(self.target, source_schema, source)
        else:
            target_schema = source_schema if self.target.engine == "postgres" else self.target.name
            target = compare.read(self.target.engine, target_schema, self.target.run)
        if isinstance(self.source, SimulatedOracle):
            log = Path(self.server.log).read_text(errors="replace")
            hidden = {name.upper(): {column.upper() for column in own} for name, own in (excluded or {}).items()}
            excluded = {name: own | oracle.withheld(log) for name, own in hidden.items()}
            if oracle.has_lacked_proof(log):
                # The old column of an unproven rename stays too.
                target, allows_extra_columns = oracle.without_leftovers(source, target), True
        if found := compare.differences(source, target, excluded, allows_extra_columns):
            raise Mismatch(found)
        if self.states and isinstance(self.target, Lake):
            found = list(lake_contents.wrong_versions(self.target, default_schema(self.source), self.states))
            if found:
                raise Mismatch(found)

    def assert_never_logged(self, text: str) -> None:
        """Searches the connector's topics and the server's own log."""
        places = {"the server's log": Path(self.server.log).read_text(errors="replace")}
        for suffix in ("", ".schema", ".cdc.ops" if self.source.engine == "oracle" else ".state"):
            done = self.server.run(["topic", "read", self.source.name + suffix])
            assert done.returncode == 0 and done.stdout, f"topic {self.source.name}{suffix}: {done.stderr}"
            places[f"topic {self.source.name}{suffix}"] = done.stdout
        for place, content in places.items():
            if leaks := [line for line in content.splitlines() if text in line]:
                raise Mismatch([Difference("leak", f"{place} has {leaks[0][:1500]}")])


def drop(database: Schema) -> None:
    """Drops a database, once PostgreSQL has noticed that its replication slot is no longer used."""
    administration = Schema(database.engine, "postgres" if database.engine == "postgres" else "")

    def is_dropped() -> bool:
        try:
            administration.run(f"DROP DATABASE {database.name}")
        except RuntimeError:
            return False
        return True

    wait_until(f"{database.name} is dropped", is_dropped)


@contextmanager
def replication(source_engine: str, target_engine: str, flags: Sequence[str] = ()) -> Iterator[Replication]:
    """Creates the databases and the server's folder, and removes them afterwards. `flags` are those of `replicate`."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hw-migrations.")))
        lake = folder / "lake"
        source: Schema
        if source_engine == "oracle":
            source = stack.enter_context(closing(SimulatedOracle()))
            flags = [*flags, f"--name={source.name}"]
        else:
            source = Schema.create(source_engine)
            stack.callback(drop, source)
        target: Schema | Lake
        if target_engine == "iceberg":
            target, flags = Lake(lake), [*flags, QUICK_COMMITS]
        else:
            target = Schema.create(target_engine)
            stack.callback(drop, target)
        server = Server(binary(), folder)
        stack.callback(server.kill)
        server.configure(f"worker.offset_flush_interval_ms = 100\nworker.allowed_paths = ['{lake}']")
        yield Replication(source, target, server, flags)
