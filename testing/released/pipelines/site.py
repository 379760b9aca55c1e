"""A server and two PostgreSQL databases whose addresses are the same in the recording and in every check.

Pipeline records and audits store digests of the connectors' settings, so a check must not change a port. The settings
name Unix sockets below the server's working directory instead, which are links to the real sockets.
"""

import copy
import json
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import quote

from testing.released.harness import HOME, Highwater, Json, pack, temporary_server, unpack
from testing.released.resume import ADMIN as LOGIN
from testing.released.resume import localise_offset, localise_state, offset_record, read_topic, start_with_admin
from testing.released.sinks import KEEP_OFFSETS, TRAIL, Target
from testing.released.sql_sources import PinnedPostgresSource, PostgresSource
from testing.released.stored import topic_command
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, Postgres

SINK = f"{TRAIL}-sink"


def start_server(server: Highwater) -> None:
    """Starts the server with access to the sockets that are linked."""
    sockets = server.folder / "sockets"
    sockets.mkdir(exist_ok=True)
    start_with_admin(
        server, f'worker.allowed_paths = ["{sockets}"]\nworker.offset_flush_interval_ms = 100\n{KEEP_OFFSETS}'
    )


def socket_url(name: str) -> str:
    """Returns the URL of the database that `link_socket` has given this name."""
    return f"postgres://{ADMIN}:{ADMIN_PASSWORD}@{quote(f'{HOME}/sockets/{name}', safe='')}:5432/postgres"


def link_socket(server: Highwater, name: str, database: Postgres) -> None:
    """Makes a database reachable for the server and its command line."""
    folder = server.folder / "sockets" / name
    folder.mkdir(parents=True)
    (folder / ".s.PGSQL.5432").symlink_to(f"{database.sockets}/.s.PGSQL.{database.port}")


def keep_records(server: Highwater) -> None:
    """Turns retention off in the pipelines' topics."""
    for topic in re.findall(r'topic "(.*?)"', server.kcat("-L").decode()):
        if not topic.startswith(("highwater.", "__")):
            topic_command(server, "set", topic, "retention.ms=-1")


def stored_value(server: Highwater, topic: str, key: str) -> Json:
    """Returns the newest value of a key. Only recordings use this, because a later build may store another form."""
    newest = {record.key: record.value for record in read_topic(server, topic)}
    return dict(json.loads(newest.get(key) or "{}"))


def rows_read(server: Highwater, trail: str, since: int) -> list[str]:
    """Returns the table of each snapshot row in a trail, from this offset on."""
    values = map(json.loads, server.kcat("-C", "-t", trail, "-o", str(since), "-e").splitlines())
    return [value["source"]["table"] for value in values if value["op"] == "r"]


def localise(server: Highwater, source: PostgresSource) -> None:
    """Creates a connector's slot, and makes its offset and state refer to the live database."""
    recorded = offset_record(server, source.name)
    slot = json.loads(recorded.value or "")["slot"]
    source.sql(f"SELECT pg_create_logical_replication_slot('{slot}', 'pgoutput')")

    localise_offset(server, source, recorded)
    localise_state(server, source)


def compare(what: str, expected: object, actual: object) -> Iterator[str]:
    """Reports a difference."""
    if actual != expected:
        yield f"{what}: expected {expected!r:.300}, found {actual!r:.300}"


class Site:
    """The server, the source database with its tables, and the target database."""

    def __init__(self, server: Highwater, cleanup: ExitStack, tables: list[str]) -> None:
        self.server = server
        self.source = PinnedPostgresSource(TRAIL, server.folder, cleanup)
        self.target = Target("postgres", server.folder, cleanup)

        for statement in tables:
            self.source.commit(statement)

    def start(self) -> None:
        """Starts the server with access to both databases."""
        link_socket(self.server, "source", self.source.database)
        link_socket(self.server, "target", self.target.postgres)
        start_server(self.server)

    def replicate(self, *flags: str) -> None:
        """Runs `highwater replicate` with a direct copy."""
        urls = map(socket_url, ("source", "target"))
        self.server.cli(
            "replicate", *urls, f"--name={TRAIL}", f"--set=publication.name={TRAIL}", "--copy=direct", *flags
        )

    def catch_up(self, source: str) -> None:
        """Waits until a pipeline's sink has all committed changes and all due snapshots."""
        self.server.barrier(source)
        self.server.wait_for_sink(f"{source}-sink", source)

    def save(self, fixture: Path) -> None:
        """Writes the data folder of the stopped or killed server, and a dump of the target."""
        self.target.dump()
        pack(fixture, self.server.folder, self.server.data.name, self.target.dump_file.name)

    @contextmanager
    def restoring(self, fixture: Path, *sources: str) -> Iterator[None]:
        """Restores a fixture, and runs the block while no connector can reach a database. Then restarts the server."""
        unpack(fixture, self.server.folder)
        self.target.restore()
        start_server(self.server)

        for name in sources:
            source = copy.copy(self.source)
            source.name = name
            localise(self.server, source)

        yield
        self.server.stop()
        self.start()


@contextmanager
def temporary_site(tables: list[str]) -> Iterator[Site]:
    """Yields a site whose server is not started yet."""
    with temporary_server(LOGIN) as server, ExitStack() as cleanup:
        site = Site(server, cleanup, tables)
        # PostgreSQL's shutdown would wait for the replication connections.
        cleanup.callback(server.kill)
        yield site


@contextmanager
def offline_copy(fixture: Path) -> Iterator[Highwater]:
    """Yields a server on a copy of a fixture, without databases, so that a recording can see what it has stored."""
    with temporary_server(LOGIN) as server:
        unpack(fixture, server.folder)
        start_server(server)
        try:
            yield server
        except AssertionError:
            fixture.unlink()
            raise
