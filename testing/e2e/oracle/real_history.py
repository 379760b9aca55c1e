"""The part of `make test-oracle-server` that captures tables with a history of DDL."""

import json
import subprocess
import time
from contextlib import ExitStack
from typing import Any
from urllib.parse import quote

from testing.e2e.verify.engines import Schema
from testing.support.server import Server
from testing.support.waiting import wait_until

NAME = "history"
TABLE, PARENT, CHILD, ARCHIVE = (f"HIGHWATER_PROOF_{suffix}" for suffix in ("OLD", "PARENT", "CHILD", "ARCHIVE"))
RELAXED = "HIGHWATER_PROOF_RELAXED"
LOGGED = "SUPPLEMENTAL LOG DATA (ALL) COLUMNS"
# Oracle rejects a flashback query for a few seconds after a table's DDL (ORA-01466).
SECONDS_AFTER_DDL = 15
DEFINITIONS = {
    TABLE: f"(ID NUMBER(9) PRIMARY KEY, NOTE VARCHAR2(9), SEEN TIMESTAMP(3), {LOGGED})",
    RELAXED: f"(ID NUMBER(9) PRIMARY KEY, NOTE VARCHAR2(9), {LOGGED})",
    PARENT: f"(ID NUMBER(9) PRIMARY KEY, {LOGGED})",
    CHILD: f"(ID NUMBER(9) PRIMARY KEY REFERENCES {PARENT} ON DELETE CASCADE, {LOGGED})",
    ARCHIVE: f"(ID NUMBER(9) PRIMARY KEY, {LOGGED}) ROW ARCHIVAL",
}
HISTORY = (
    f"INSERT INTO {TABLE} (ID) SELECT LEVEL FROM DUAL CONNECT BY LEVEL <= 5",
    f"INSERT INTO {PARENT} VALUES (1)",
    f"INSERT INTO {CHILD} VALUES (1)",
    f"INSERT INTO {ARCHIVE} (ID, ORA_ARCHIVE_STATE) VALUES (1, '1')",
    f"ALTER TABLE {TABLE} ADD (STATE VARCHAR2(9) DEFAULT 'old' NOT NULL)",
    f"ALTER TABLE {TABLE} ADD (KIND VARCHAR2(9) DEFAULT 'old')",
    f"ALTER TABLE {TABLE} ADD (TAIL NUMBER(9))",
    f"ALTER TABLE {TABLE} MODIFY (STATE DEFAULT 'new', KIND DEFAULT NULL)",
    f"INSERT INTO {RELAXED} (ID) SELECT LEVEL FROM DUAL CONNECT BY LEVEL <= 2",
    f"ALTER TABLE {RELAXED} ADD (STATE VARCHAR2(9) DEFAULT 'old' NOT NULL)",
    f"ALTER TABLE {RELAXED} MODIFY (STATE NULL)",
    f"UPDATE {RELAXED} SET STATE = NULL WHERE ID = 1",
)
OLD_ROW_CHANGES = (
    f"UPDATE {TABLE} SET NOTE = 'a' WHERE ID = 1",
    # This stores a column after the two defaults.
    f"UPDATE {TABLE} SET TAIL = 1 WHERE ID = 2",
    f"UPDATE {TABLE} SET KIND = NULL WHERE ID = 3",
    f"UPDATE {TABLE} SET NOTE = 'b' WHERE ID = 3",
    f"DELETE FROM {TABLE} WHERE ID = 4",
    # Without a guard column, the first row's real NULL is taken as proof that the second hides no default.
    f"UPDATE {RELAXED} SET NOTE = 'a' WHERE ID = 1",
    f"UPDATE {RELAXED} SET NOTE = 'b' WHERE ID = 2",
)
ROUTINE_DDL = (
    f"ALTER TABLE {TABLE} MODIFY (NOTE VARCHAR2(200), ID NUMBER(15), SEEN TIMESTAMP(6))",
    f"ALTER TABLE {TABLE} MODIFY (NOTE DEFAULT 'none')",
    f"ALTER TABLE {TABLE} ADD CONSTRAINT {TABLE}_C CHECK (ID > 0)",
    f"ALTER TABLE {TABLE} DROP CONSTRAINT {TABLE}_C",
    f"COMMENT ON TABLE {TABLE} IS 'old'",
    f"CREATE INDEX {TABLE}_I ON {TABLE} (UPPER(STATE))",
    f"ALTER TABLE {TABLE} RENAME COLUMN TAIL TO LATEST",
)


def run(connection: Any, *statements: str) -> None:
    for statement in statements:
        connection.cursor().execute(statement)
    connection.commit()


def records(server: Server, operation: str) -> list[dict[str, Any]]:
    lines = subprocess.check_output(["kcat", "-C", "-b", server.kafka, "-t", NAME, "-e", "-q"]).splitlines()
    return [record for record in map(json.loads, lines) if record["op"] == operation]


def stop(server: Server) -> None:
    server.rest("PUT", f"/connectors/{NAME}/stop")
    wait_until("the task has ended", lambda: not server.rest("GET", f"/connectors/{NAME}/status")["tasks"])


def check_history(server: Server, connection: Any, url: str, user: str, password: str, pdb: str) -> None:
    """Compares a copy with its tables after old rows have changed, and after DDL that is mined late."""
    source = f"oracle://{quote(user, safe='')}:{quote(password, safe='')}@{url}" + (f"?pdb={pdb}" if pdb else "")
    target = Schema.create("postgres")
    pipeline = [source, target.url(), "--name", NAME]
    replicate = ["replicate", *pipeline, "--tables", ",".join(DEFINITIONS), "--set", "cdc.rac.enabled=true"]

    def assert_copied() -> None:
        for command in ([*replicate, "--until-caught-up"], ["verify", *pipeline, "--recheck", "0s"]):
            done = server.run(command)
            assert done.returncode == 0, done.stdout + done.stderr

    with ExitStack() as created:
        for table, definition in DEFINITIONS.items():
            run(connection, f"CREATE TABLE {table} {definition}")
            created.callback(run, connection, f"DROP TABLE {table} PURGE")
        run(connection, *HISTORY)
        time.sleep(SECONDS_AFTER_DDL)
        assert_copied()
        assert target.run(f'SELECT count(*) FROM "{user.upper()}"."{ARCHIVE}"') == "1"

        run(connection, *OLD_ROW_CHANGES)
        assert_copied()
        [deleted] = [record["before"] for record in records(server, "d")]
        assert (deleted.get("STATE"), deleted.get("KIND")) == ("old", "old"), deleted

        stop(server)
        for key, statement in enumerate(ROUTINE_DDL, 10):
            run(connection, f"INSERT INTO {TABLE} (ID, SEEN) VALUES ({key}, DATE '2024-02-29')", statement)
        run(connection, f"TRUNCATE TABLE {PARENT} CASCADE")
        server.rest("PUT", f"/connectors/{NAME}/resume")
        assert_copied()
        assert len(records(server, "c")) == len(ROUTINE_DDL) and not records(server, "gap")
        print("ok: dictionary defaults, routine DDL, archived rows and a cascaded truncation reach the copy")
