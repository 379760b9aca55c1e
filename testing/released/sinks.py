"""Checks that SQL sinks and a webhook continue from the checkpoints and offsets that a release stored.

The fixture is a data folder with a trail and stopped sinks, and a dump of each SQL target. The sinks of the tables
named mirror stopped inside a snapshot. The others stopped after changes that the source then repeated in the trail.
"""

# suite: part=released/data/sinks arguments=--oldest-and-newest
# suite: part=released/data/sinks full

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from testing.released.harness import Highwater, main, pack, temporary_server, unpack
from testing.released.resume import ADMIN as LOGIN
from testing.released.resume import delivered, read_topic, start_with_admin
from testing.released.sql_sources import AFTER, SNAPSHOT_END, PostgresSource, start_postgres
from testing.support.http_sink import SECRET, Receiver
from testing.support.mysql import Database
from testing.support.postgres import ADMIN, ADMIN_PASSWORD
from testing.support.waiting import wait_until

FIXTURE = "sinks.tar.gz"
IDS = "webhook-ids.txt"
TRAIL = "shop"
KEEP_OFFSETS = "kafka.offsets.retention_minutes = 2147483647"
MODES = ("mirror", "history")
# The constraint stops the snapshot before row 2. Its end must delete row 9, but not row 8, which came later.
MIRROR = """CREATE TABLE mirror (id int PRIMARY KEY, note text, CONSTRAINT halt CHECK (id <> 2));
    INSERT INTO mirror VALUES (1, 'old'), (9, 'stale')"""
AFTER_HALT = "ALTER TABLE mirror DROP CONSTRAINT halt; INSERT INTO mirror VALUES (8, 'added during the snapshot')"
MIRRORED = ["-2 after", "-1 after", "0 last", "1 before", "2 after", "8 added during the snapshot"]
HISTORY = ["r 1", "r 2", "c 3", "u 1", "c -2", "c -1", "u 2", "d 3", "c 0"]


class Target:
    """An empty database in PostgreSQL or MariaDB."""

    def __init__(self, engine: str, folder: Path, cleanup: ExitStack, name: str = "") -> None:
        self.engine = engine
        self.dump_file = folder / f"{name or engine}.sql"
        self.run: Callable[[str], str]
        if engine == "postgres":
            self.postgres = start_postgres(folder / (name or "target"), cleanup)
            self.run = partial(self.postgres.run, database="postgres")
            self.url = f"postgres://127.0.0.1:{self.postgres.port}/postgres"
        else:
            # The dump has MariaDB's collations.
            os.environ.pop("MYSQL_RELEASE", None)
            self.mysql = Database()
            cleanup.callback(self.mysql.stop)
            self.mysql.start()
            self.mysql.run(f"CREATE DATABASE copy; GRANT ALL ON copy.* TO {ADMIN} IDENTIFIED BY '{ADMIN_PASSWORD}'")
            self.run = partial(self.mysql.run, database="copy")
            self.url = f"mysql://127.0.0.1:{self.mysql.port}/copy"

    def login(self) -> dict[str, str]:
        """Returns the connection settings of a SQL sink."""
        return {"connection.url": self.url, "connection.username": ADMIN, "connection.password": ADMIN_PASSWORD}

    def rows(self, columns: str, rest: str) -> list[str]:
        """Returns the rows of a query, with a space between their columns."""
        return self.run(f"SELECT concat_ws(' ', {columns}) FROM {rest}").splitlines()

    def mysql_table(self, table: str) -> str:
        """Returns the statements that create and fill a table in MariaDB."""
        definition = self.run(f"SHOW CREATE TABLE {table}").partition("\t")[2].replace("\\n", "\n")
        columns = [line.split("\t")[:2] for line in self.run(f"DESCRIBE {table}").splitlines()]
        values = [f"concat('0x', hex({name}))" if "binary" in kind else f"quote({name})" for name, kind in columns]
        rows = self.run(f"SELECT concat_ws(', ', {', '.join(values)}) FROM {table}").splitlines()
        return "\n".join([f"{definition};", *(f"INSERT INTO {table} VALUES ({row});" for row in rows)])

    def dump(self) -> None:
        """Writes the tables as plain SQL, without the session settings that only some server versions know."""
        if self.engine == "postgres":
            command = [f"{self.postgres.bin}/pg_dump", "--inserts", "--no-owner", "--no-acl", "-U", ADMIN, self.url]
            text = subprocess.check_output(command, env=self.postgres.environment(), text=True)
        else:
            text = "\n".join(map(self.mysql_table, self.run("SHOW TABLES").split()))
        lines = [line for line in text.splitlines() if line and not line.startswith(("--", "/*", "SET ", "\\"))]
        if self.engine == "postgres":
            lines += self.oid_replacements()
        self.dump_file.write_text("\n".join([*lines, ""]))

    def oid_replacements(self) -> Iterator[str]:
        """Yields statements that replace the OIDs by which the sink recognises tables, since an upgrade keeps them."""
        for oid, table in map(str.split, self.rows("relid, relname", "pg_stat_user_tables ORDER BY relid")):
            replaced = f"""replace(source_name, '"{oid}"', '"' || 'public.{table}'::regclass::oid || '"')"""
            yield f"UPDATE public.highwater_tables SET source_name = {replaced};"

    def restore(self) -> None:
        """Loads the dump."""
        if self.engine == "postgres":
            # No new OID may equal a recorded one.
            self.run("SELECT count(lo_unlink(lo_create(0))) FROM generate_series(1, 500)")
        self.run(self.dump_file.read_text())


def start(server: Highwater, receiver: Receiver) -> None:
    """Starts the server with settings under which no group offset expires."""
    start_with_admin(server, f'worker.allowed_urls = ["{receiver.origin}/"]\n{KEEP_OFFSETS}')


def facts(server: Highwater, name: str) -> dict[str, str]:
    """Returns the facts in the status of a connector's task."""
    tasks = server.rest("GET", f"/connectors/{name}/status")["tasks"]
    return dict(tasks[0].get("highwater", {}).get("facts", {})) if tasks else {}


def resume(server: Highwater, name: str, settings: dict[str, str], has_finished: Callable[[], object]) -> None:
    """Runs a stopped sink with other settings until it has finished."""
    server.resume_connector(name, settings)
    server.wait_for_connector(name, "has applied the last change", has_finished)


def check_target(server: Highwater, target: Target) -> Iterator[str]:
    """Resumes both sinks of a target."""
    target.restore()
    for mode, columns, order, expected in (
        ("mirror", "id, note", "id", MIRRORED),
        ("history", "__op, id", "__offset", HISTORY),
    ):
        name = f"{target.engine}-{mode}"
        resume(server, name, {"connection.url": target.url}, partial(target.rows, "id", f"{mode} WHERE id = 0"))
        if (actual := target.rows(columns, f"{mode} ORDER BY {order}")) != expected:
            yield f"{name}: expected {expected}, found {actual}"
        if warning := facts(server, name).get("warnings"):
            yield f"{name}: {warning}"
        server.stop_connector(name)


def received(receiver: Receiver) -> list[str]:
    """Returns the operation and the key of each row that the webhook has received."""
    return [f"{record['value']['op']} {record['key']['id']}" for record in receiver.accepted() if record["key"]]


def check(release: Path) -> Iterator[str]:
    """Resumes each sink of the fixture."""
    with temporary_server(LOGIN) as server, Receiver() as receiver:
        unpack(release / FIXTURE, server.folder)
        start(server, receiver)
        for engine in ("postgres", "mysql"):
            with ExitStack() as cleanup:
                yield from check_target(server, Target(engine, server.folder, cleanup))
        resume(server, "webhook", {"http.url": f"{receiver.origin}/"}, lambda: HISTORY[-1] in received(receiver))
        # The source's repeats are delivered too, and a receiver recognises them by their ids.
        if received(receiver) != HISTORY[2:]:
            yield f"webhook: expected {HISTORY[2:]}, found {received(receiver)}"
        if [record["id"] for record in receiver.accepted()[:2]] != (server.folder / IDS).read_text().split():
            yield "webhook: a repeated change has another id than the release gave it"
        server.stop()


def record_target(server: Highwater, target: Target) -> None:
    """Runs the mirror until its constraint stops it, and the history to the end of the trail."""
    target.run(MIRROR)
    for mode in MODES:
        config = {"connector.class": "SqlSink", "topics": TRAIL, "write.mode": mode, "collection.name.format": mode}
        server.create_connector(f"{target.engine}-{mode}", config | target.login())
    mirror, history = (f"{target.engine}-{mode}" for mode in MODES)
    wait_until("the mirror stops", lambda: "FAILED" in json.dumps(server.rest("GET", f"/connectors/{mirror}/status")))
    server.wait_for_connector(history, "has four rows", lambda: facts(server, history).get("rows_written") == "4")
    for name in (mirror, history):
        server.stop_connector(name)
    assert target.rows("count(*)", "highwater_snapshot_keys") == ["1"]
    target.run(AFTER_HALT)
    target.dump()


def repeat_last_changes(server: Highwater) -> None:
    """Appends the trail's last two records again, as the source does after a crash."""
    for repeated in read_topic(server, TRAIL)[-2:]:
        headers = [f"-H{name}={text}" for name, text in repeated.headers.items()]
        key = ["-k", repeated.key] if repeated.key else []
        server.kcat("-P", "-t", TRAIL, *key, *headers, stdin=repeated.value or "")


def record(release: Path) -> None:
    """Records the data folder and the dumps."""
    with temporary_server(LOGIN) as server, Receiver() as receiver, ExitStack() as cleanup:
        start(server, receiver)
        source = PostgresSource(TRAIL, server.folder, cleanup)

        def wait_for(change: object) -> None:
            server.wait_for_connector(TRAIL, f"has {change}", lambda: change in delivered(server, source))

        server.create_connector(TRAIL, source.config())
        wait_for(SNAPSHOT_END)
        source.write_before()
        wait_for((None, "u", 1))
        for engine in ("postgres", "mysql"):
            record_target(server, Target(engine, server.folder, cleanup))
        webhook = {"connector.class": "HttpSink", "topics": TRAIL, "http.signing.secrets": SECRET}
        server.create_connector("webhook", webhook | {"http.url": receiver.origin, "http.max.concurrent.requests": "1"})
        server.wait_for_connector("webhook", "has delivered", lambda: HISTORY[3] in received(receiver))
        server.stop_connector("webhook")
        (server.folder / IDS).write_text(" ".join(record["id"] for record in receiver.accepted()[-2:]))
        repeat_last_changes(server)
        for statement in AFTER:
            source.commit(statement)
        wait_for((None, "c", 0))
        server.stop_connector(TRAIL)
        server.stop()
        pack(release / FIXTURE, server.folder, server.data.name, "postgres.sql", "mysql.sql", IDS)


if __name__ == "__main__":
    main(FIXTURE, check, record)
