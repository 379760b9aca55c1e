"""`make test-oracle-server`: the source against a real Oracle, as docs/sources/oracle.md says.

Two tables, one with a key and one without, are changed while a snapshot runs and the server is killed. What came is
held against the tables as python-oracledb reads them, and in every column against a second snapshot: so a value
must be the same from the redo and from its table.
"""

import json
import os
import random
import subprocess
import sys
import tempfile
from pathlib import Path

from testing.e2e.oracle.real_history import check_history
from testing.e2e.oracle.real_schema import check_schema
from testing.e2e.oracle.real_verify import check_verify
from testing.support import packages
from testing.support.server import Server, build
from testing.support.waiting import wait_until

URL, USER, PASSWORD, PDB = (os.environ.get(name, "") for name in ("URL", "ORACLE_USER", "HW_ORACLE_PASSWORD", "PDB"))
TABLES = {"HIGHWATER_PROOF": "PRIMARY KEY DEFERRABLE", "HIGHWATER_PROOF_HEAP": "NOT NULL"}
# Type, and its value in row or round :n.
COLUMNS = {
    "AMOUNT": ("NUMBER", ":n / 8 - 100"),
    "WEIGHT": ("BINARY_DOUBLE", ":n * 1.5d"),
    "NAME": ("VARCHAR2(100)", "'O''Brien, ' || :n"),
    "STATE": ("CHAR(8)", "DECODE(MOD(:n, 3), 0, NULL, 'NEW')"),
    "LABEL": ("NVARCHAR2(40)", "UNISTR('\\6E6F ') || :n"),
    "TOKEN": ("RAW(16)", "UTL_RAW.CAST_FROM_BINARY_INTEGER(:n)"),
    "PLACED": ("DATE", "DATE '2024-02-29' + :n / 24"),
    "SEEN": ("TIMESTAMP(9)", "TIMESTAMP '2024-02-29 01:02:03.5' + NUMTODSINTERVAL(:n, 'SECOND')"),
    "PACKED": ("TIMESTAMP WITH TIME ZONE", "TIMESTAMP '2024-02-29 01:02:03 -03:30' + NUMTODSINTERVAL(:n, 'HOUR')"),
    "SENT": ("TIMESTAMP WITH LOCAL TIME ZONE", "TIMESTAMP '2024-02-29 01:02:03 +02:00' + NUMTODSINTERVAL(:n, 'HOUR')"),
    "TERM": ("INTERVAL YEAR(4) TO MONTH", "NUMTOYMINTERVAL(:n, 'MONTH')"),
    "SPAN": ("INTERVAL DAY(5) TO SECOND", "NUMTODSINTERVAL(-:n, 'MINUTE')"),
    "BODY": ("CLOB", "TO_CLOB(RPAD(:n, 3000, 'x')) || RPAD('y', 3000, 'y')"),
    "SCAN": ("BLOB", "TO_BLOB(UTL_RAW.CAST_FROM_BINARY_INTEGER(:n))"),
}
ROWS, ROUNDS, PATIENCE = 2_000, 300, 600


def insert(cursor, table, numbers):
    """A row of each number."""
    values = ", ".join(value for _, value in COLUMNS.values())
    cursor.executemany(f"INSERT INTO {table} VALUES (:n, 0, {values})", [{"n": number} for number in numbers])


def change(connection, number, rng):
    """One transaction, of which a part or all is taken back now and then."""
    cursor, table = connection.cursor(), rng.choice(list(TABLES))
    insert(cursor, table, [ROWS + number])
    assigned = ", ".join(f"{name} = {value}" for name, (_, value) in COLUMNS.items())
    cursor.execute(f"UPDATE {table} SET TURN = :n, {assigned} WHERE ID = :id", n=number, id=rng.randrange(ROWS))
    cursor.execute("SAVEPOINT HALF")
    cursor.execute(f"DELETE FROM {table} WHERE ID = :id", id=rng.randrange(ROWS))
    if rng.random() < 0.3:
        cursor.execute("ROLLBACK TO HALF")
    (connection.rollback if rng.random() < 0.1 else connection.commit)()


def move_keys(connection):
    """Shifts and swaps keys, each in one statement, and edits part of a large object."""
    cursor, table = connection.cursor(), "HIGHWATER_PROOF"
    insert(cursor, table, range(9_000, 9_005))
    connection.commit()
    for statement in (
        f"UPDATE {table} SET ID = ID + 1 WHERE ID >= 9000",
        f"UPDATE {table} SET ID = 18006 - ID WHERE ID >= 9000",
        f"DECLARE edited CLOB; BEGIN SELECT BODY INTO edited FROM {table} WHERE ID = 9001 FOR UPDATE; "
        "DBMS_LOB.WRITE(edited, 3, 4500, 'new'); END;",
        f"UPDATE {table} SET TURN = -ID WHERE ID >= 9000",
    ):
        cursor.execute(statement)
        connection.commit()


def check_warnings(server, connection):
    """Compares the warnings of the status with the dictionary."""
    [(mode,)] = connection.cursor().execute("SELECT FORCE_LOGGING FROM V$DATABASE").fetchall()
    [task] = server.rest("GET", "/connectors/stream/status")["tasks"]
    warnings = task["highwater"]["facts"].get("warnings", "")
    assert "HIGHWATER_PROOF is deferrable" in warnings, warnings
    assert ("not in FORCE LOGGING mode" in warnings) == (mode != "YES"), warnings
    assert ("are NOLOGGING" in warnings) == (mode != "YES"), warnings
    # In FORCE LOGGING mode, a task does not run these two.
    unlogged = "SELECT CON_ID, OWNER, TABLE_NAME FROM CDB_TABLES WHERE LOGGING = 'NO'"
    assert "HIGHWATER_PROOF_HEAP" in [name for *_, name in connection.cursor().execute(unlogged)]
    connection.cursor().execute("SELECT USERNAME FROM ALL_USERS WHERE USERNAME = 'RDSADMIN'").fetchall()
    # A task survives the failure of these queries, and only logs it.
    log = Path(server.log).read_text(errors="replace")
    for failure in ("cannot list the data object numbers", "cannot check the database's logging"):
        assert failure not in log, [line for line in log.splitlines() if failure in line]


def renew_segment(connection, table):
    """Empties a table, so that its ROWIDs no longer begin with its object number. Edits of large objects need both."""
    cursor = connection.cursor()
    insert(cursor, table, [0])
    cursor.execute(f"TRUNCATE TABLE {table}")
    numbers = "SELECT OBJECT_ID, DATA_OBJECT_ID FROM USER_OBJECTS WHERE OBJECT_NAME = :name"
    [(number, segment)] = cursor.execute(numbers, name=table).fetchall()
    assert number != segment, f"TRUNCATE left {table} with the data object number {segment}"


def capture(server, name, mode):
    """A connector of both tables."""
    config = {
        "connector.class": "oracle", "cdc.topic.prefix": name, "cdc.database.url": URL, "cdc.database.user": USER,
        "cdc.database.password": PASSWORD, "cdc.database.pdbs": PDB, "cdc.tables.include": r".*\.HIGHWATER_PROOF(_HEAP)?",
        "cdc.key.columns": f"{USER}.HIGHWATER_PROOF_HEAP:ID", "cdc.lob.mode": "reselect", "cdc.rac.enabled": "true",
        "cdc.snapshot.mode": mode, "cdc.snapshot.chunk.rows": "50",
    }  # fmt: skip
    server.rest("POST", "/connectors", {"name": name, "config": config})


def rows_of(server, name):
    """The records of a connector, applied by key; None while its snapshot runs."""
    for task in server.rest("GET", f"/connectors/{name}/status")["tasks"]:
        if task["state"] == "FAILED":
            raise RuntimeError(task["trace"])
    offsets = server.rest("GET", f"/connectors/{name}/offsets")["offsets"]
    if not offsets or not json.loads(offsets[0]["offset"]["snapshot"])["complete"]:
        return None
    rows = {}
    for record in map(json.loads, subprocess.check_output(["kcat", "-C", "-b", server.kafka, "-t", name, "-e", "-q"]).splitlines()):
        if record["before"]:
            rows.pop((record["source"]["table"], record["before"]["ID"]), None)
        if record["after"]:
            rows[record["source"]["table"], record["after"]["ID"]] = record["after"]
    return rows


def prove(server, connection):
    """With the tables made and filled."""
    capture(server, "stream", "initial")
    rng, cursor = random.Random(1), connection.cursor()
    for number in range(1, ROUNDS):
        change(connection, number, rng)
        if number % 100 == 0:
            server.kill()
            server.start()
    move_keys(connection)
    turns = {(table, key): turn for table in TABLES for key, turn in cursor.execute(f"SELECT ID, TURN FROM {table}").fetchall()}
    has_all = lambda: {key: row["TURN"] for key, row in (rows_of(server, "stream") or {}).items()} == turns
    wait_until("the records are the tables", has_all, PATIENCE, every=2)
    check_warnings(server, connection)
    capture(server, "again", "snapshot_only")
    again = wait_until("the second snapshot is complete", lambda: rows_of(server, "again"), PATIENCE, every=2)
    came = rows_of(server, "stream")
    for key, row in again.items():
        assert came[key] == row, f"{key} is {came[key]} by its records, and {row} in the table"
    print(f"ok: {len(turns)} rows, equal in all of their {len(COLUMNS)} types")


def main():
    """Makes the tables, and drops them in the end."""
    import oracledb  # noqa: PLC0415

    with oracledb.connect(user=USER, password=PASSWORD, dsn=URL) as connection, tempfile.TemporaryDirectory() as folder:
        cursor = connection.cursor()
        server, made = Server(build(), folder), []
        if PDB:
            cursor.execute(f"ALTER SESSION SET CONTAINER = {PDB}")
        try:
            for table, key in TABLES.items():
                columns = ", ".join(f"{name} {kind}" for name, (kind, _) in COLUMNS.items())
                cursor.execute(f"CREATE TABLE {table} (ID NUMBER(9) {key}, TURN NUMBER(9), {columns}, SUPPLEMENTAL LOG DATA (ALL) COLUMNS)")
                made.append(table)
                renew_segment(connection, table)
                insert(cursor, table, range(ROWS))
                connection.commit()
            # This affects only direct-path loads, of which there are none.
            cursor.execute("ALTER TABLE HIGHWATER_PROOF_HEAP NOLOGGING")
            server.start()
            prove(server, connection)
            check_verify(server, connection, URL, USER, PASSWORD, PDB)
            check_schema(server, connection, URL, USER, PASSWORD, PDB)
            check_history(server, connection, URL, USER, PASSWORD, PDB)
        finally:
            server.stop()
            for table in made:
                cursor.execute(f"DROP TABLE {table} PURGE")


if __name__ == "__main__":
    if not (URL and USER and PASSWORD):
        sys.exit("HW_ORACLE_PASSWORD=… make test-oracle-server URL=host:port/service ORACLE_USER=name [PDB=name]")
    if sys.argv[1:] != ["with-driver"]:
        sys.exit(subprocess.call([packages.python_with(["oracledb==26.2.0"]), __file__, "with-driver"]))
    main()
