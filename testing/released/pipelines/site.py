"""A server and two databases whose addresses are the same in the recording and in every check.

Pipeline records and audits store digests of the connectors' settings, so a check must not change a port. The settings
name Unix sockets below the server's working directory instead, which are links to the real sockets.
"""

import copy
import json
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, chdir, contextmanager
from pathlib import Path
from urllib.parse import quote

from testing.released.harness import HOME, Highwater, Json, pack, temporary_server, unpack
from testing.released.resume import ADMIN as LOGIN
from testing.released.resume import localise_offset, localise_state, offset_record, read_topic, start_with_admin
from testing.released.sinks import KEEP_OFFSETS, TRAIL, Target
from testing.released.sql_sources import MySqlSource, PinnedPostgresSource, PostgresSource, SqlSource
from testing.released.stored import topic_command
from testing.support.iceberg_readers import Reader, Row
from testing.support.mysql import Database
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, Postgres

SINK = f"{TRAIL}-sink"
LAKE = "lake"
LAKE_DESTINATION = {"url": f"iceberg:{HOME}/{LAKE}", "settings": {"iceberg.commit.interval.ms": "200"}}


def start_server(server: Highwater, settings: str = "") -> None:
    """Starts the server with access to the lake, and to the sockets that are linked."""
    folders = [server.folder / "sockets", server.folder / LAKE]
    for folder in folders:
        folder.mkdir(exist_ok=True)

    # The server allows a link to MariaDB's socket only together with the socket itself.
    folders += [link.resolve().parent for link in server.folder.glob("sockets/*/socket")]
    paths = f"worker.allowed_paths = {json.dumps(list(map(str, folders)))}"
    start_with_admin(server, f"{paths}\nworker.offset_flush_interval_ms = 100\n{KEEP_OFFSETS}\n{settings}")


def socket_url(name: str) -> str:
    """Returns the URL of the database that `link_socket` has given this name."""
    return f"postgres://{ADMIN}:{ADMIN_PASSWORD}@{quote(f'{HOME}/sockets/{name}', safe='')}:5432/postgres"


def sink_of(destination: str) -> str:
    """Returns the connector of a destination of the pipeline TRAIL."""
    return f"{TRAIL}-{destination}"


def all_tables_file(destinations: Json) -> Json:
    """Returns a file for the pipeline TRAIL, whose source in PostgreSQL also captures later tables."""
    settings = {"publication.name": TRAIL, "trail.retention.ms": "-1"}
    return {"name": TRAIL, "source": {"url": socket_url("source"), "settings": settings}, "destinations": destinations}


def link_socket(server: Highwater, name: str, database: Postgres | Database) -> None:
    """Makes a database reachable for the server and its command line."""
    folder = server.folder / "sockets" / name
    folder.mkdir(parents=True)
    if isinstance(database, Database):
        (folder / "socket").symlink_to(f"{database.folder}/socket")
    else:
        (folder / ".s.PGSQL.5432").symlink_to(f"{database.sockets}/.s.PGSQL.{database.port}")


def lake_rows(server: Highwater, *tables: str) -> list[list[Row]]:
    """Reads tables of the lake, each named NAMESPACE/TABLE, with PyIceberg. Sorts their rows by the column id."""
    # The paths in the tables begin with HOME.
    with chdir(server.folder):
        reader = Reader("pyiceberg")

    found = (reader.call("pyiceberg", table=f"{HOME}/{LAKE}/{table}", where="", properties={}) for table in tables)
    return [sorted(rows, key=lambda row: row["id"]) for rows in found]


def keep_records(server: Highwater) -> None:
    """Turns retention off in the pipelines' topics."""
    for topic in re.findall(r'topic "(.*?)"', server.kcat("-L").decode()):
        if not topic.startswith(("highwater.", "__")):
            topic_command(server, "set", topic, "retention.ms=-1")


def stored_value(server: Highwater, topic: str, key: str) -> Json:
    """Returns the newest value of a key. Only recordings use this, because a later build may store another form."""
    newest = {record.key: record.value for record in read_topic(server, topic)}
    return dict(json.loads(newest.get(key) or "{}"))


def stored_pipeline(server: Highwater, name: str) -> Json:
    """Returns a pipeline's record, for a recording."""
    return stored_value(server, "highwater.configs", f"highwater-pipeline-{name}")


def rows_read(server: Highwater, trail: str, since: int) -> list[str]:
    """Returns the table of each snapshot row in a trail, from this offset on."""
    values = map(json.loads, server.kcat("-C", "-t", trail, "-o", str(since), "-e").splitlines())
    return [value["source"]["table"] for value in values if value["op"] == "r"]


def localise(server: Highwater, source: SqlSource) -> None:
    """Creates a connector's slot if it has one, and makes its offset and state refer to the live database."""
    recorded = offset_record(server, source.name)
    if isinstance(source, PostgresSource):
        slot = json.loads(recorded.value or "")["slot"]
        source.sql(f"SELECT pg_create_logical_replication_slot('{slot}', 'pgoutput')")

    localise_offset(server, source, recorded)
    localise_state(server, source)


def compare(what: str, expected: object, actual: object) -> Iterator[str]:
    """Reports a difference."""
    if actual != expected:
        yield f"{what}: expected {expected!r:.300}, found {actual!r:.300}"


def require_text(what: str, text: str, output: object) -> Iterator[str]:
    """Reports an output that lacks a text."""
    if text not in " ".join(str(output).split()):
        yield f"{what}: {text!r} is not in {output!s:.1000}"


class TargetWithSchemas(Target):
    """A target whose tables may be in any schema, as the copies of MariaDB's tables are."""

    def oid_replacements(self) -> Iterator[str]:
        tables = self.rows("relid, schemaname || '.' || relname", "pg_stat_user_tables ORDER BY relid")
        for oid, table in map(str.split, tables):
            replaced = f"""replace(source_name, '"{oid}"', '"' || '{table}'::regclass::oid || '"')"""
            yield f"UPDATE public.highwater_tables SET source_name = {replaced};"


class SiteWith[Origin: PostgresSource | MySqlSource]:
    """The server, the source database with its tables, and the target database in PostgreSQL."""

    def __init__(self, server: Highwater, cleanup: ExitStack, source: Origin, tables: list[str]) -> None:
        self.server = server
        self.cleanup = cleanup
        self.source = source
        self.target = TargetWithSchemas("postgres", server.folder, cleanup)
        # Further settings of the server.
        self.settings = ""

        for statement in tables:
            self.source.commit(statement)

    def allow(self, variables: dict[str, str]) -> None:
        """Sets the variables that the references in a pipeline file may name, from the next start on."""
        self.server.environment |= variables
        self.settings += f"worker.allowed_env = {json.dumps(list(variables))}\n"

    def allow_urls(self, *urls: str) -> None:
        """Sets the addresses to which the server may connect, from the next start on."""
        self.settings += f"worker.allowed_urls = {json.dumps(urls)}\n"

    def add_database(self, name: str) -> Target:
        """Starts a further PostgreSQL database, and links its socket."""
        database = Target("postgres", self.server.folder, self.cleanup, name)
        self.cleanup.callback(self.server.kill)
        link_socket(self.server, name, database.postgres)
        return database

    def start(self) -> None:
        """Starts the server with access to both databases."""
        link_socket(self.server, "source", self.source.database)
        link_socket(self.server, "target", self.target.postgres)
        start_server(self.server, self.settings)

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

    def deliver(self, destinations: Iterable[str]) -> None:
        """Waits until these destinations of the pipeline TRAIL have all committed changes."""
        self.server.barrier(TRAIL)
        end = self.server.end_offset(TRAIL)
        for name in destinations:
            self.server.wait_for_offset(sink_of(name), end)

    def stop_destinations(self, destinations: Iterable[str]) -> None:
        """Stops these destinations of the pipeline TRAIL, so that later changes wait in the trail."""
        for name in destinations:
            self.server.stop_connector(sink_of(name))

    def save(self, fixture: Path, *members: str) -> None:
        """Writes the data folder of the stopped or killed server, a dump of the target, and further files."""
        self.target.dump()
        pack(fixture, self.server.folder, self.server.data.name, self.target.dump_file.name, *members)

    @contextmanager
    def restoring(self, fixture: Path, *sources: str) -> Iterator[None]:
        """Restores a fixture, and runs the block while no connector can reach a database. Then restarts the server."""
        unpack(fixture, self.server.folder)
        self.target.restore()
        start_server(self.server, self.settings)

        for name in sources:
            source = copy.copy(self.source)
            source.name = name
            localise(self.server, source)

        yield
        self.server.stop()
        self.start()


Site = SiteWith[PinnedPostgresSource]


@contextmanager
def site_with[Origin: PostgresSource | MySqlSource](
    start_source: Callable[[str, Path, ExitStack], Origin], tables: list[str]
) -> Iterator[SiteWith[Origin]]:
    """Yields a site whose server is not started yet."""
    with temporary_server(LOGIN) as server, ExitStack() as cleanup:
        site = SiteWith(server, cleanup, start_source(TRAIL, server.folder, cleanup), tables)
        # PostgreSQL's shutdown would wait for the replication connections.
        cleanup.callback(server.kill)
        yield site


def temporary_site(tables: list[str]) -> AbstractContextManager[Site]:
    """Does the same with a source in PostgreSQL."""
    return site_with(PinnedPostgresSource, tables)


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
