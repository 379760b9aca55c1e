"""Checks that pipelines continue from the records that a release stored of their last change.

The fixture is the data folder of a killed server with four pipelines, and a dump of their target. One change had
finished, one was held for consent, and the kill interrupted a change and a creation.
"""

# suite: part=released/data/pipelines full

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from testing.released.harness import HOME, Highwater, Json, main
from testing.released.pipelines.site import (
    Site,
    compare,
    keep_records,
    offline_copy,
    rows_read,
    socket_url,
    stored_pipeline,
    temporary_site,
)
from testing.released.sinks import TRAIL
from testing.support.waiting import wait_until

FIXTURE = "pipelines.tar.gz"
PIPELINES = "/highwater/v1/pipelines"
TABLES = [
    f"CREATE TABLE {name} (id int PRIMARY KEY, card text); INSERT INTO {name} VALUES (1, 'old')"
    for name in ("customers", "staff", "suppliers", "guests")
]
FILE_SETTING = "snapshot.fetch.size"
OPERATOR_SETTING = "incremental.snapshot.chunk.size"


def pipeline(name: str, tables: list[str], source: Json | None = None, sink: Json | None = None) -> Json:
    """Returns a pipeline file with one copy. `source` and `sink` have further keys."""
    source = source or {}
    settings = {"publication.name": TRAIL, "trail.retention.ms": "-1"} | source.get("settings", {})
    return {
        "name": name,
        "source": {"url": socket_url("source")} | source | {"tables": tables, "settings": settings},
        "destinations": {"sink": {"url": socket_url("target"), "audit": False} | (sink or {})},
    }


FINISHED = pipeline("finished", ["orders"], {"settings": {FILE_SETTING: "77"}})
BEFORE_HELD = pipeline("held", ["customers"], {"exclude_columns": ["customers.card"]})
HELD = pipeline("held", ["customers"])
BEFORE_CHANGING = pipeline(
    "changing", ["staff", "suppliers"], {"exclude_columns": ["suppliers.card"]}, {"exclude_columns": ["staff.card"]}
)
CHANGING = pipeline("changing", ["staff", "suppliers"])
CREATING = pipeline("creating", ["guests"])


def file_request(file: Json) -> Json:
    """Returns the request that plans or applies a file. The command line would store the file's real path."""
    return {"text": json.dumps(file), "path": f"{HOME}/{file['name']}.json"}


def apply(server: Highwater, file: Json, **options: bool) -> str:
    """Applies a file, and returns the state of its plan."""
    return str(server.rest("POST", f"{PIPELINES}/apply", file_request(file) | options)["state"])


def status(server: Highwater, name: str) -> Json:
    """Returns the status of a pipeline."""
    return dict(server.rest("GET", f"{PIPELINES}/{name}/status"))


def config(server: Highwater, connector: str) -> Json:
    """Returns the settings of a connector."""
    return dict(server.rest("GET", f"/connectors/{connector}/config"))


def cards(site: Site, table: str) -> list[str]:
    """Returns the rows of a copy, which may lack the column card."""
    return site.target.rows("id, to_jsonb(copied) ->> 'card'", f"{table} copied ORDER BY id")


def check_finished(site: Site, trail_end: int) -> Iterator[str]:
    """Applies the same file, and then one without a setting. Only the record tells which settings the file had."""
    server = site.server
    yield from compare("finished: file", f"{HOME}/finished.json", status(server, "finished").get("file"))
    yield from compare("finished: steps", [], server.rest("POST", f"{PIPELINES}/plan", file_request(FINISHED))["steps"])

    apply(server, pipeline("finished", ["orders"]))
    settings = config(server, "finished")
    yield from compare("finished: the file's setting", None, settings.get(FILE_SETTING))
    yield from compare("finished: the operator's setting", "55", settings.get(OPERATOR_SETTING))

    site.catch_up("finished")
    rows = site.target.rows("id, note", "orders ORDER BY id")
    yield from compare("finished: rows", ["1 snapshot", "2 snapshot", "3 new"], rows)
    yield from compare("finished: rows read again", [], rows_read(server, "finished", trail_end))


def check_held(site: Site, trail_end: int) -> Iterator[str]:
    """Requires that the pipeline runs and hides the column until the change has consent."""
    server = site.server
    yield from compare("held: steps", ["reveal"], [step["effect"] for step in status(server, "held")["held"]])
    yield from compare("held: without consent", "planned", apply(server, HELD, unattended=True))

    site.catch_up("held")
    yield from compare("held: rows", ["1", "2"], cards(site, "customers"))
    yield from compare("held: rows read again", [], rows_read(server, "held", trail_end))

    apply(server, HELD, yes=True)
    site.catch_up("held")
    yield from compare("held: rows after consent", ["1 old", "2 new"], cards(site, "customers"))
    yield from compare("held: steps after consent", [], status(server, "held")["held"])


def check_interrupted(site: Site, file: Json) -> Iterator[str]:
    """Applies the file again. Only the record has the consent, the tables to read and the connectors to start."""
    name = file["name"]
    apply(site.server, file)
    yield from compare(f"{name}: phase after a second apply", "applied", status(site.server, name)["phase"])

    site.catch_up(name)
    for table in file["source"]["tables"]:
        yield from compare(f"{name}: {table}", ["1 old"], cards(site, table))


def check(release: Path) -> Iterator[str]:
    """Continues each pipeline."""
    phases = {"finished": "applied", "held": "applied", "changing": "changing", "creating": "creating"}

    with temporary_site(TABLES) as site:
        server = site.server
        with site.restoring(release / FIXTURE, "finished", "held", "changing"):
            yield from compare("phases", phases, {name: status(server, name)["phase"] for name in phases})
            ends = {name: server.end_offset(name) for name in ("finished", "held")}
            site.source.sql("INSERT INTO orders VALUES (3, 'new'); INSERT INTO customers VALUES (2, 'new')")

        yield from check_finished(site, ends["finished"])
        yield from check_held(site, ends["held"])
        yield from check_interrupted(site, CHANGING)
        yield from check_interrupted(site, CREATING)
        server.stop()


def hides_columns(server: Highwater, connector: str) -> bool:
    """Returns whether a connector excludes a column."""
    return bool(config(server, connector).get("column.exclude.list"))


def kill_during_applies(site: Site) -> None:
    """Kills the server before a new pipeline has started its sink, and after a change has reconfigured its sink."""
    server = site.server
    with ThreadPoolExecutor() as requests, closing(site.source.database.session("postgres")) as session:
        try:
            # A new slot waits for open transactions.
            session.run("BEGIN; SELECT txid_current();")
            requests.submit(apply, server, CREATING)
            slot = "SELECT 1 FROM pg_replication_slots WHERE slot_name LIKE '%creating'"
            wait_until("the slot is being created", lambda: site.source.sql(slot))

            requests.submit(apply, server, CHANGING, yes=True)
            wait_until("the sink is reconfigured", lambda: not hides_columns(server, "changing-sink"), every=0.002)
        finally:
            server.kill()


def require_records(server: Highwater) -> None:
    """Fails unless each pipeline has stopped where it should."""
    for name, phase, fields in (
        ("finished", "applied", "file digest trail keys known_keys"),
        ("held", "applied", "held"),
        ("changing", "changing", "approved reads is_source_changed"),
        ("creating", "creating", "starting"),
    ):
        stored = stored_pipeline(server, name)
        assert stored["phase"] == phase and all(map(stored.get, fields.split())), stored

    assert not hides_columns(server, "changing-sink")
    assert hides_columns(server, "changing"), "the kill came too late; record it again"
    assert server.rest("GET", "/connectors/creating-sink/status")["connector"]["state"] == "STOPPED"


def record(release: Path) -> None:
    """Records the data folder and the dump."""
    with temporary_site(TABLES) as site:
        server = site.server
        site.start()
        for file in (FINISHED, BEFORE_HELD, BEFORE_CHANGING):
            apply(server, file)
            site.catch_up(file["name"])

        server.cli("connector", "patch", "finished", f"{OPERATOR_SETTING}=55")
        apply(server, HELD, unattended=True)
        keep_records(server)
        kill_during_applies(site)
        site.save(release / FIXTURE)

    with offline_copy(release / FIXTURE) as server:
        require_records(server)


if __name__ == "__main__":
    main(FIXTURE, check, record)
