"""Checks that a cut-over which a release completed still protects its target, and can be finished.

The fixture is the data folder of a `highwater replicate` pipeline, and a dump of its target with the cut-over's marker.
"""

# suite: part=released/data/cutover full

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from testing.released.harness import Highwater, main, pack, temporary_server, unpack
from testing.released.resume import ADMIN as LOGIN
from testing.released.resume import recreate_history, start_with_admin
from testing.released.sinks import KEEP_OFFSETS, TRAIL, Target
from testing.released.sql_sources import PostgresSource
from testing.support.postgres import ADMIN, ADMIN_PASSWORD
from testing.support.waiting import wait_until

FIXTURE = "cutover.tar.gz"
SINK = f"{TRAIL}-sink"
SOURCE_KEYS = ("slot.name", "publication.name", "trail.retention.ms")
ROWS = ["1 before", "2 snapshot", "3 before"]


def urls(source: PostgresSource, target: Target) -> list[str]:
    """Returns the command line's URLs of both databases."""
    ports = source.database.port, target.postgres.port
    return [f"postgres://{ADMIN}:{ADMIN_PASSWORD}@127.0.0.1:{port}/postgres" for port in ports]


def rows(target: Target) -> list[str]:
    """Returns the copied rows."""
    return target.rows("id, note", "orders ORDER BY id")


def check_refusal(server: Highwater, target: Target) -> Iterator[str]:
    """Resumes the sink while the trail has a further change. It must fail before it writes."""

    def status() -> str:
        return json.dumps(server.rest("GET", f"/connectors/{SINK}/status"))

    server.resume_connector(SINK)
    wait_until("the sink fails or writes", lambda: "FAILED" in status() or rows(target) != ROWS)
    if "CUTOVER_REFUSED" not in status() or rows(target) != ROWS:
        yield f"the sink did not refuse the live target, which has {rows(target)}"
    server.stop_connector(SINK)


def check(release: Path) -> Iterator[str]:
    """Changes the source after the cut-over, applies that change, and removes the pipeline."""
    with temporary_server(LOGIN) as server, ExitStack() as cleanup:
        unpack(release / FIXTURE, server.folder)
        start_with_admin(server, KEEP_OFFSETS)
        source, target = PostgresSource(TRAIL, server.folder, cleanup), Target("postgres", server.folder, cleanup)
        recreate_history(server, source)
        target.restore()
        source_url = f"postgres://{ADMIN}@127.0.0.1:{source.database.port}/postgres"
        server.rest("PATCH", f"/connectors/{SINK}/config", target.login() | {"schema.source.url": source_url})
        server.resume_connector(TRAIL, source.address())
        server.barrier(TRAIL)
        command = ["cutover", *urls(source, target)]

        # The marker's offset must be the trail's end now, and precede the next change. Without a marker, the command
        # would begin a new cut-over, which the missing row makes fail.
        target.run("DELETE FROM orders WHERE id = 2")
        server.cli(*command)
        target.run("INSERT INTO orders VALUES (2, 'snapshot')")
        source.commit("INSERT INTO orders VALUES (4, 'late')")
        if "CUTOVER_SOURCE_CHANGED" not in (output := server.try_cli(*command, "--finish")[1]):
            yield f"--finish did not report the late change: {output}"
            return
        yield from check_refusal(server, target)
        server.cli(*command, "--apply-changes")
        if rows(target) != [*ROWS, "4 late"]:
            yield f"--apply-changes left the rows {rows(target)}"
        server.cli(*command, "--finish")
        if left := server.rest("GET", "/connectors"):
            yield f"--finish left the connectors {left}"
        server.stop()


def record(release: Path) -> None:
    """Replicates a database and cuts over to the copy."""
    with temporary_server() as server, ExitStack() as cleanup:
        server.start()
        source, target = PostgresSource(TRAIL, server.folder, cleanup), Target("postgres", server.folder, cleanup)
        source.write_before()
        settings = [f"--set={key}={source.config()[key]}" for key in SOURCE_KEYS]
        server.cli("replicate", *urls(source, target), "--name", TRAIL, "--schema=full", "--until-caught-up", *settings)
        server.cli("cutover", *urls(source, target))
        server.stop_connector(TRAIL)
        server.stop()
        target.dump()
        pack(release / FIXTURE, server.folder, server.data.name, target.dump_file.name)


if __name__ == "__main__":
    main(FIXTURE, check, record)
