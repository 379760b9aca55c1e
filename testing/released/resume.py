"""Checks that source connectors resume from the offsets and state topics that a release stored.

The fixture is a data folder with stopped connectors. Each must deliver exactly the changes after its offset, in
order, without a new snapshot, and under the generation that the release began.
"""

# suite: part=released/data/resume arguments=--oldest-and-newest system
# suite: part=released/data/resume full

import base64
import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from testing.released.harness import Highwater, Json, Login, main, pack, temporary_server, unpack
from testing.released.sources import Change, OracleSource, ResumedSource, ServiceNowSource, Source
from testing.released.sql_sources import (
    SNAPSHOT_END,
    SNAPSHOT_ROWS,
    MySqlSource,
    PostgresSource,
    SqlServerSource,
    SqlSource,
)
from testing.support.sqlserver_database import restart_with_packages

FIXTURE = "connectors.tar.gz"
OFFSETS_TOPIC = "highwater.offsets"
USERS = "users.toml"
# Only an administrator may write to the offsets topic, a state topic or a trail.
ADMIN = Login("admin", "fixture-admin-1")
SOURCES: dict[str, Callable[[str, Path, ExitStack], ResumedSource]] = {
    "postgres": PostgresSource,
    "oracle": partial(OracleSource, threads=1),
    "oracle_rac": partial(OracleSource, threads=2),
    "servicenow": ServiceNowSource,
    "mysql": MySqlSource,
    "sqlserver": SqlServerSource,
    "postgres_snapshot": partial(PostgresSource, is_in_snapshot=True),
    "mysql_snapshot": partial(MySqlSource, is_in_snapshot=True),
    "sqlserver_snapshot": partial(SqlServerSource, is_in_snapshot=True),
}


class Record(NamedTuple):
    """A record of a topic."""

    key: str
    value: str | None
    headers: dict[str, str]


def has_topic(server: Highwater, topic: str) -> bool:
    """Returns whether a topic exists."""
    return f'"{topic}"'.encode() in server.kcat("-L")


def read_topic(server: Highwater, topic: str) -> list[Record]:
    """Reads a topic to its current end. A topic that does not exist has no records."""
    try:
        output = server.kcat("-C", "-t", topic, "-e", "-J", "-Xallow.auto.create.topics=false")
    except RuntimeError as error:
        if "Unknown topic" in str(error):
            return []
        raise

    records = []
    for line in map(json.loads, output.splitlines()):
        headers = line.get("headers", [])
        records.append(Record(line["key"], line["payload"], dict(zip(headers[::2], headers[1::2], strict=True))))
    return records


def delivered(server: Highwater, source: Source) -> list[Change]:
    """Returns the changes in the topic of a source."""
    return [source.change(json.loads(record.value)) for record in read_topic(server, source.name) if record.value]


def offset_record(server: Highwater, connector: str) -> Record:
    """Returns the newest offset record of a connector."""
    return [record for record in read_topic(server, OFFSETS_TOPIC) if json.loads(record.key)[0] == connector][-1]


def localise_offset(server: Highwater, source: Source, recorded: Record) -> None:
    """Appends the recorded offset again, with its headers, if it has values that must be those of the live source."""
    stored = json.loads(recorded.key)[1], json.loads(recorded.value or "")
    partition, offset = source.localise(*stored)
    if (partition, offset) != stored:
        key, value = (json.dumps(each, separators=(",", ":")) for each in ([source.name, partition], offset))
        headers = [f"-H{name}={text}" for name, text in recorded.headers.items()]
        server.kcat("-P", "-t", OFFSETS_TOPIC, "-k", key, *headers, stdin=value)


def localise_state(server: Highwater, source: Source) -> None:
    """Appends each entry of the state topic again that has values which must be those of the live source."""
    topic = f"{source.name}.state"
    newest = {record.key: record.value for record in read_topic(server, topic)}
    for key, text in newest.items():
        stored = json.loads(text or "null")
        if stored and (entry := source.localise_state(stored["entry"])) != stored["entry"]:
            server.kcat("-P", "-t", topic, "-k", key, stdin=json.dumps(stored | {"entry": entry}))


def localise_schema(server: Highwater, source: Source) -> None:
    """Does the same for the table descriptions in the schema topic."""
    topic = f"{source.name}.schema"
    for record in read_topic(server, topic):
        stored = json.loads(record.value or "null")
        if stored and (description := source.localise_description(stored)) != stored:
            server.kcat("-P", "-t", topic, "-k", record.key, stdin=json.dumps(description))


def recreate_history(server: Highwater, source: Source) -> None:
    """Brings a new source to the recorded offset, and makes the stored offset and state refer to that source."""
    source.prepare_check()
    source.write_before()
    localise_offset(server, source, offset_record(server, source.name))
    localise_state(server, source)
    localise_schema(server, source)


def by_lane(changes: list[Change]) -> dict[object, list[Change]]:
    """Groups changes by lane, keeping their order."""
    lanes: dict[object, list[Change]] = {}
    for change in changes:
        lanes.setdefault(change[0], []).append(change)
    return lanes


def has_open_snapshot(server: Highwater, connector: str) -> bool:
    """Returns whether a snapshot is waiting or running. Its rows may not have reached the topic yet."""
    tables = server.rest("GET", f"/highwater/v1/connectors/{connector}/snapshots")["tables"]
    return any(table["state"] in ("waiting", "reading") for table in tables)


def check_source(server: Highwater, source: ResumedSource) -> Iterator[str]:
    """Resumes one connector and compares what it appends with what the source committed after the offset."""
    name = source.name
    before, recorded = delivered(server, source), offset_record(server, name)
    old_records = len(read_topic(server, name))
    recreate_history(server, source)
    expected = source.write_after(before)
    assert before and expected, "the offset must lie between two changes"

    server.resume_connector(name, source.address())
    last = {changes[-1] for changes in by_lane(expected).values()}
    server.wait_for_connector(name, "has delivered the last change", lambda: last <= set(delivered(server, source)))
    if isinstance(source, SqlSource):
        server.wait_for_connector(name, "has no snapshot to finish", lambda: not has_open_snapshot(server, name))
    server.stop_connector(name)

    actual = delivered(server, source)[len(before) :]
    print(f"{name}: {len(before)} changes before the offset, {len(actual)} after it", flush=True)
    if by_lane(actual) != by_lane(expected):
        unexpected = [change for change in actual if change not in expected]
        missing = [change for change in expected if change not in actual]
        yield f"{name}: expected {len(expected)} changes in order; unexpected {unexpected[:5]}, missing {missing[:5]}"
    # Oracle delivers snapshot rows after the changes that precede them, so a new snapshot may not have shown yet.
    if not source.has_finished_snapshot(json.loads(offset_record(server, name).value or "")):
        yield f"{name}: a new snapshot has begun"
    # Streams recognise duplicates only within a generation.
    generation = json.loads(recorded.headers["hw.generation"])["generation"]
    generations = {json.loads(record.headers["hw"])["g"] for record in read_topic(server, name)[old_records:]}
    if generations != {generation}:
        yield f"{name}: expected generation {generation}, found {sorted(generations)}"


def write_users(users: Path) -> None:
    """Writes a users file with the user ADMIN."""
    credentials = json.dumps([ADMIN.verifier(256), ADMIN.verifier(512)])
    users.touch(0o600)
    users.write_text(f"""
        decoy_key = "{base64.b64encode(bytes(32)).decode()}"
        [[user]]
        name = "{ADMIN.user}"
        role = "admin"
        credentials = {credentials}
    """)


def start_with_admin(server: Highwater, settings: str = "") -> None:
    """Starts the server with the user ADMIN, or with the users file of a fixture."""
    if not (server.folder / USERS).exists():
        write_users(server.folder / USERS)
    server.start(f'access.users_file = "{USERS}"\n{settings}')


def check(release: Path) -> Iterator[str]:
    """Resumes each connector of the fixture."""
    with temporary_server(ADMIN) as server:
        unpack(release / FIXTURE, server.folder)
        start_with_admin(server)
        names = server.rest("GET", "/connectors")
        assert names, "the fixture's connectors are gone"
        for name in names:
            with ExitStack() as cleanup:
                yield from check_source(server, SOURCES[name](name, server.folder, cleanup))
        server.stop()


def record_changes(server: Highwater, source: ResumedSource) -> None:
    """Runs a new connector through its snapshot and the first changes, and stops it."""
    name = source.name

    def offset() -> Json:
        return next((each["offset"] for each in server.offsets(name) if each["offset"]), {})

    server.wait_for_connector(name, "has finished its snapshot", lambda: source.has_finished_snapshot(offset()))
    if isinstance(source, SqlSource):
        server.wait_for_connector(name, "has ended its snapshot", lambda: SNAPSHOT_END in delivered(server, source))
    if source.snapshot_config():
        server.stop_connector(name)
        server.rest("PUT", f"/connectors/{name}/config", source.config())
        server.rest("PUT", f"/connectors/{name}/resume")
    source.write_before()
    server.wait_for_connector(name, "has caught up", lambda: source.has_caught_up(offset(), delivered(server, source)))
    server.stop_connector(name)


def record_snapshot(server: Highwater, source: Source) -> None:
    """Stops a new connector soon after the first rows of its snapshot."""
    server.wait_for_connector(source.name, "has a topic", lambda: has_topic(server, source.name))
    server.kcat("-C", "-t", source.name, "-c", "6")
    server.stop_connector(source.name)
    assert len(delivered(server, source)) < SNAPSHOT_ROWS // 2, "the snapshot was too fast; record it again"


def record(release: Path) -> None:
    """Records the data folder."""
    with temporary_server() as server:
        server.start()
        for name, start_source in SOURCES.items():
            with ExitStack() as cleanup:
                source = start_source(name, server.folder, cleanup)
                server.create_connector(name, source.config() | source.snapshot_config())
                (record_snapshot if source.is_in_snapshot else record_changes)(server, source)
            server.cli("topic", "set", name, "retention.ms=-1")
            print(offset_record(server, name))
        server.stop()
        pack(release / FIXTURE, server.folder, server.data.name)


if __name__ == "__main__":
    restart_with_packages()
    main(FIXTURE, check, record)
