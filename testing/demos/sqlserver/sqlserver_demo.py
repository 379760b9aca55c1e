"""The demo of demos/demo.py with a SIMULATED SQL Server as the source. It reads the same environment variables."""

import shutil
import signal
import time
from pathlib import Path
from typing import Any

# Importing sqlserver_database has put these on the path.
from testing.demos.collect import CAPTURED, list_trail
from testing.demos.demo import BIG_TABLE, CUSTOMERS, NAME, ORDERS, Demo, detail, play, say
from testing.demos.killer import Killer
from testing.demos.sqlserver import sqlserver_truth
from testing.support.postgres import DATABASE
from testing.support.sqlserver_database import Address, Double, Session, restart_with_packages
from testing.support.waiting import wait_until

HERE = Path(__file__).resolve().parent
FAREWELL = """
Everything is up, and stays up until Ctrl-C:

  Console      http://{http}/console/
  Database     a SIMULATED SQL Server on 127.0.0.1:{at.port}, database {database},
               user {at.user}, password {at.password}
  Kafka        {kafka}, topic {name}
  Stream       ws://{http}/services/v2/stream/{name}
  Logs         {folder}

Try next, each in another terminal:

1. See the changes as they commit:
   {highwater} stream tail {name}

2. Change something in the source, with any SQL Server client:
   UPDATE customers SET name = N'Ada' WHERE id = 1

3. Show the connector's position:
   curl http://{http}/connectors/{name}/offsets

4. Stop the capture job with EXEC sys.sp_cdc_stop_job, wait a minute, and see what needs attention:
   {highwater} status
   {highwater} doctor
"""


class Shop(Address):
    """An address whose sessions start in the demo's database."""

    def session(self, database: str = DATABASE) -> Session:
        return super().session(database)


class SqlServerKiller(Killer):
    """Takes the connector's stored offset as the confirmed position, because the database keeps none."""

    def positions(self) -> tuple[bool, str, str]:
        # The newest commit is read first, so an offset before it lacks a commit that had already happened.
        newest = self.session.value("SELECT sys.fn_cdc_get_max_lsn()").hex()
        offsets = self.server.rest("GET", f"/connectors/{NAME}/offsets")["offsets"]
        stored = offsets[0]["offset"]["commit_lsn"].replace(":", "") if offsets else "none"
        return stored < newest, stored, newest

    def note(self, killed: str, **seen: Any) -> None:
        super().note(killed, time=time.time(), **seen)


class SqlServerDemo(Demo):
    """Replaces the source of the PostgreSQL demo."""

    comparator = str(HERE / "sqlserver_compare.py")
    killer_class = SqlServerKiller
    lines_each = 8

    def __init__(self, folder: str, broken: str, log: str) -> None:
        super().__init__(folder, broken, log)
        self.double = Double(folder)
        self.session = self.double.address.create_database(DATABASE)

    def start_source(self) -> Shop:
        say("Filling the shop in a SIMULATED SQL Server")
        self.session.run(f"""
            DECLARE @customers int = {CUSTOMERS}, @orders int = {ORDERS}, @lines_each int = {self.lines_each};
            ALTER DATABASE {DATABASE} SET ALLOW_SNAPSHOT_ISOLATION ON;
            EXEC sp_configure 'max text repl size', -1; RECONFIGURE;
            {(HERE / "sqlserver_schema.sql").read_text(encoding="utf-8")}""")
        sqlserver_truth.dump_tables(self.session, Path(self.folder), "initial")
        for table in (*CAPTURED, "ledger"):
            self.session.enable(table)
        # Until the connector has its first position, nothing is captured. So it must deliver the whole workload.
        self.session.run("EXEC sys.sp_cdc_scan; EXEC sys.sp_cdc_stop_job")
        self.session.switch(keep_log=1, capture_interval=0.1)
        return Shop(self.double.address.port)

    def source_settings(self) -> dict[str, str]:
        return self.double.address.settings(DATABASE) | {
            "connector.class": "sqlserver",
            "topic.prefix": NAME,
            "table.include.list": rf"dbo\.({'|'.join(CAPTURED)})",
            "incremental.snapshot.chunk.size": "2000",
            "poll.interval.ms": "100",
        }

    def create_stream(self) -> None:
        path = f"/connectors/{NAME}/offsets"
        wait_until("the connector has a position", lambda: self.server.rest("GET", path)["offsets"], 60)
        self.session.run("EXEC sys.sp_cdc_start_job")
        super().create_stream()

    def workload_script(self) -> list[str]:
        return [str(HERE / "sqlserver_workload.py"), "--port", str(self.double.address.port)]

    def kill_inside_snapshot(self) -> None:
        """Kills the server while it reads the big table. The comparator's `resumed` shows that it did."""
        say(f"Snapshot: waiting until it is inside {BIG_TABLE}, then kill -9 of the server")
        least = CUSTOMERS + 5_000 + self.rng.randrange(10_000)
        self.wait_for("the snapshot grows", 180, lambda: self.watch.rows > least, every=0.005)
        self.kill_server(patience=0)
        self.wait_for_snapshot(len(CAPTURED))
        detail(f"snapshot complete: {self.watch.rows} rows came")

    def committed(self) -> int:
        return int(self.session.value("SELECT COUNT(*) FROM ledger WITH (NOLOCK)"))

    def collect(self, record: str) -> None:
        sqlserver_truth.dump_history(self.session, Path(record))
        for path in Path(self.folder).glob("initial-*.txt"):
            shutil.copy(path, record)
        list_trail(Path(record, "trail.txt"), self.kafka.address, NAME)
        list_trail(Path(record, "trail-all.txt"), self.kafka.address, NAME, "read_uncommitted")

    def stop(self) -> None:
        try:
            super().stop()
        finally:
            self.double.stop()


def stay(demo: SqlServerDemo) -> None:
    """Prints what to try, and waits for the signal that ends the demo."""
    http = demo.server.http
    places = {"at": demo.double.address, "kafka": demo.kafka.address, "http": http, "folder": demo.folder}
    highwater = f"{demo.server.binary} --url http://{http}"
    print(FAREWELL.format(database=DATABASE, name=NAME, highwater=highwater, **places), flush=True)
    while True:
        signal.pause()


if __name__ == "__main__":
    restart_with_packages()
    play(SqlServerDemo, stay)
