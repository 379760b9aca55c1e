"""The demo of demos/demo.py with MariaDB or MySQL as the source.

It reads the same environment variables, and one more:
  MYSQL_RELEASE=8.4  use that release of MySQL from conda-forge instead of the system's MariaDB
"""

import shlex
import shutil
import signal
import time
from pathlib import Path
from typing import Any

# Importing database has put these on the path.
from testing.demos.collect import CAPTURED, list_trail
from testing.demos.demo import BIG_TABLE, CUSTOMERS, NAME, ORDERS, Demo, detail, play, say
from testing.demos.killer import Killer
from testing.demos.mysql import mysql_truth
from testing.support.mysql import Database
from testing.support.postgres import DATABASE
from testing.support.waiting import wait_until

HERE = Path(__file__).resolve().parent
FAREWELL = """
Everything is up, and stays up until Ctrl-C:

  Console      http://{http}/console/
  Database     {version} on 127.0.0.1:{port}, database {database}, user root, no password
  Kafka        {kafka}, topic {name}
  REST         http://{http}
  Stream       ws://{http}/services/v2/stream/{name}
  Logs         {folder}

Try next, each in another terminal:

1. See the changes as they commit:
   {highwater} stream tail {name}

2. Change something in the source:
   {client} -e "UPDATE customers SET name = 'Ada' WHERE id = 1"

3. Read the log with any Kafka client:
   kcat -C -b {kafka} -t {name} -o -5 -e -f '%o %k %s\\n  %h\\n'

4. Show the connector's position in the binary log:
   curl http://{http}/connectors/{name}/offsets

5. See whether anything needs attention:
   {highwater} status
   {highwater} doctor

6. Replay the stream from its first record:
   {highwater} stream tail {name} --begin earliest --count 20
"""


class MySqlKiller(Killer):
    """Takes the connector's stored offset as the confirmed position, because the database keeps none."""

    def positions(self) -> tuple[bool, str, str]:
        # The end is read first, so an offset before it lacks a commit that had already happened.
        file, end = self.session.run("SHOW BINARY LOGS;")[-1].split("\t")[:2]
        offsets = self.server.rest("GET", f"/connectors/{NAME}/offsets")["offsets"]
        if not offsets:
            return False, "none", f"{file}:{end}"
        stored = offsets[0]["offset"]
        behind = mysql_truth.position(stored["file"], stored["pos"]) < mysql_truth.position(file, end)
        return behind, f"{stored['file']}:{stored['pos']}", f"{file}:{end}"

    def note(self, killed: str, **seen: Any) -> None:
        super().note(killed, time=time.time(), **seen)


class MySqlDemo(Demo):
    """Replaces the source of the PostgreSQL demo."""

    comparator = str(HERE / "mysql_compare.py")
    killer_class = MySqlKiller
    lines_each = 20

    def __init__(self, folder: str, broken: str, log: str) -> None:
        super().__init__(folder, broken, log)
        self.database = Database(*mysql_truth.SERVER_OPTIONS)

    def start_source(self) -> Database:
        say("Starting the database and filling the shop")
        self.database.start()
        detail(self.database.version)
        numbers = ", ".join(f"({number})" for number in range(1, ORDERS + 1))
        self.database.run(f"""
            CREATE DATABASE {DATABASE}; USE {DATABASE};
            SET @customers = {CUSTOMERS}, @lines_each = {self.lines_each};
            CREATE TABLE numbers (n int PRIMARY KEY); INSERT INTO numbers VALUES {numbers};
            {(HERE / "mysql_schema.sql").read_text(encoding="utf-8")}""")
        session = self.database.session(DATABASE)
        for table in CAPTURED:
            mysql_truth.create_triggers(session, table)
        session.close()
        mysql_truth.dump_tables(self.database, Path(self.folder), "initial")
        return self.database

    def source_settings(self) -> dict[str, str]:
        tables = rf"{DATABASE}\.({'|'.join(CAPTURED)})"
        return {"connector.class": "mysql", "topic.prefix": NAME, "table.include.list": tables, **self.database.login()}

    def workload_script(self) -> list[str]:
        client = shlex.join([*self.database.command(DATABASE), "--unbuffered", "--skip-reconnect"])
        return [str(HERE / "mysql_workload.py"), "--client", client]

    def kill_inside_snapshot(self) -> None:
        """Kills the server while it reads the big table. The comparator's `resumed` shows that it did."""
        say(f"Snapshot: waiting until it is inside {BIG_TABLE}, then kill -9 of the server")
        # The margin allows for changes of customers, which are delivered during the snapshot.
        least = CUSTOMERS + 5_000 + self.rng.randrange(10_000)
        wait_until("the trail grows", lambda: self.trail_end() > least, 60, every=0.005)
        self.kill_server(patience=0)
        self.wait_for_snapshot(len(CAPTURED))
        detail(f"snapshot complete: {self.watch.rows} rows came")

    def committed(self) -> int:
        assert self.killer
        return int(self.killer.session.run(f"SELECT count(*) FROM {DATABASE}.ledger;")[0])

    def collect(self, record: str) -> None:
        mysql_truth.dump_history(self.database, Path(record))
        for path in Path(self.folder).glob("initial-*.txt"):
            shutil.copy(path, record)
        list_trail(Path(record, "trail.txt"), self.kafka.address, NAME)
        list_trail(Path(record, "trail-all.txt"), self.kafka.address, NAME, "read_uncommitted")

    def stop(self) -> None:
        try:
            super().stop()
        finally:
            self.database.stop()


def stay(demo: MySqlDemo) -> None:
    """Prints what to try, and waits for the signal that ends the demo."""
    database, http = demo.database, demo.server.http
    text = FAREWELL.format(
        version=database.version,
        port=database.port,
        database=DATABASE,
        kafka=demo.kafka.address,
        name=NAME,
        http=http,
        folder=demo.folder,
        highwater=f"{demo.server.binary} --url http://{http}",
        client=f"{database.client} --no-defaults -h 127.0.0.1 -P {database.port} -u root {DATABASE}",
    )
    print(text, flush=True)
    while True:
        signal.pause()


if __name__ == "__main__":
    play(MySqlDemo, stay)
