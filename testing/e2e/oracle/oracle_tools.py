"""The operator's commands of the Oracle source, against the real server over a SIMULATED Oracle.

What needs logs that are gone is tried in crates/sources/oracle/tests/oracle/connector/operator_actions.rs, where they can be taken away.
"""

# suite: part=oracle-tools full

import json
import pathlib
import subprocess
import tempfile

from testing.demos.oracle.oracle_demo import PATIENCE
from testing.e2e.oracle.oracle_position import NAME, PREFIX, SCN, captured, changes, trail, wait_for_last
from testing.support.waiting import wait_until

FAILED, USAGE, REFUSED, NOT_FOUND = 1, 2, 3, 6


def command(server, *words, ends=0):
    """Runs one, which must end so; what it printed, and what it said besides."""
    done = subprocess.run(
        [server.binary, "--url", f"http://{server.http}", *map(str, words)],
        capture_output=True, text=True, timeout=PATIENCE, check=False,
    )  # fmt: skip
    assert done.returncode == ends, (words, done.returncode, done.stdout, done.stderr)
    return done.stdout, done.stderr


def answer(server, *words, ends=0):
    """Its JSON."""
    return json.loads(command(server, "--output", "json", *words, ends=ends)[0])


def state(server):
    """That of the connector."""
    return server.rest("GET", f"/connectors/{NAME}/status")["connector"]["state"]


def stored(server):
    """The offset, with what the server says of it."""
    return server.rest("GET", f"/connectors/{NAME}/offsets")["offsets"][0]


def own_topic(server, ending):
    """The values of one of the connector's own topics; what is not committed so far holds nothing back."""
    kcat = ["kcat", "-C", "-b", server.kafka, "-t", f"{PREFIX}.cdc.{ending}", "-e", "-q"]
    said = subprocess.check_output([*kcat, "-X", "isolation.level=read_uncommitted"], timeout=PATIENCE)
    return [json.loads(line) for line in said.splitlines()]


def refusals_leave_it_running(server):
    """The database is asked before anything is stopped."""
    for scn, why in [(1, "is no longer available"), (2**60, "ahead of the database")]:
        _, said = command(server, "offsets", "set", NAME, "--scn", scn, "--reason", "a test", ends=REFUSED)
        assert "OFFSET_CHANGE_REFUSED" in said and why in said, said
    command(server, "offsets", "set", NAME, "--scn", SCN, ends=USAGE)
    command(server, "oracle", "transactions", "nobody", ends=NOT_FOUND)
    assert state(server) == "RUNNING"


def reports(server):
    """Of a connector that runs."""
    listed = answer(server, "oracle", "transactions", NAME)
    assert any(it["open"] for it in listed["transactions"]) and listed["buffer"]["mined_to_scn"], listed
    assert "FIRST SCN" in command(server, "oracle", "transactions", NAME)[0]
    assert "would restore" in command(server, "oracle", "journal", "inspect", NAME)[0]


def checks(server, folder):
    """The database is fit, and a user with a wrong name gets no script."""
    file, config = pathlib.Path(folder, "checked.json"), server.rest("GET", f"/connectors/{NAME}/config")
    file.write_text(json.dumps({"name": NAME, "config": config | {"cdc.database.password": "secret"}}))
    assert answer(server, "oracle", "check", "--file", file)["errors"] == 0
    for scn, code in {"5": "CDC-2002", str(2**40): "CDC-5001"}.items():
        file.write_text(json.dumps({"name": NAME, "config": config | {"cdc.database.password": "secret", "cdc.start.scn": scn}}))
        assert code in command(server, "oracle", "check", "--file", file, ends=1)[0]
    assert "percent not captured" in command(server, "oracle", "redo-profile", NAME)[0]
    assert "grant_sys_object('V_$LOG', 'CDC'" in command(server, "oracle", "setup-sql", "--platform", "rds")[0]
    command(server, "oracle", "setup-sql", "--user", "x; DROP", ends=USAGE)


def moves(server, history):
    """Back to an SCN, from where all comes again; forward only when that is said."""
    first = trail(server)
    moved = answer(server, "offsets", "set", NAME, "--scn", SCN, "--reason", "once more")
    assert state(server) == "STOPPED" and moved["stopped"], moved
    assert stored(server)["offset"] == moved["offset"] and stored(server)["highwater"]["reason"] == "once more"
    [event] = [event for event in own_topic(server, "ops") if event["type"] == "offsets-set"]
    assert (event["details"]["to_scn"], event["details"]["reason"]) == (str(SCN), "once more"), event

    _, said = command(server, "offsets", "set", NAME, "--scn", SCN + 1, "--reason", "on", ends=REFUSED)
    assert "--allow-skip" in said and stored(server)["offset"] == moved["offset"], said

    command(server, "offsets", "set", NAME, "--scn", SCN, "--reason", "all of it", "--deliver-again", "--resume")
    cut = set(changes(told for told in history if told["start_scn"] < SCN <= told["scn"]))
    again = [change for change in wait_for_last(server, first[-1], len(first)) if change not in cut]
    assert again == changes(told for told in history if told["start_scn"] >= SCN)


def signals(server, history):
    """They are written whether the connector runs or not, and leave it as it is."""
    table = history[-1]["changes"][0]["table"]
    command(server, "oracle", "resnapshot", NAME, "--tables", "NO.SUCH.TABLE", "--reason", "a test", ends=REFUSED)
    command(server, "oracle", "signal", NAME, "dance", ends=REFUSED)
    logged = answer(server, "oracle", "signal", NAME, "log-state")
    assert state(server) == "RUNNING"
    command(server, "connector", "stop", NAME)
    asked = answer(server, "oracle", "resnapshot", NAME, "--tables", table, "--reason", "a test")
    assert asked["signal"]["data"]["tables"] == [table] and "moved" not in asked, asked
    assert own_topic(server, "signals") == [logged["signal"], asked["signal"]]

    kcat = ["kcat", "-P", "-b", server.kafka, "-t", f"{PREFIX}.cdc.signals"]
    subprocess.run(kcat, input=b'{"id": "by hand", "type": "dance"}\n', check=True, timeout=PATIENCE)
    command(server, "connector", "resume", NAME)
    events = lambda kind: [event["details"] for event in own_topic(server, "ops") if event["type"] == kind]
    wait_until("the snapshot is complete", lambda: events("snapshot-complete"), PATIENCE, every=0.3)
    assert [event["outcome"] for event in events("signal-ack")] == ["ok", "ok", "unknown"]
    assert {event["table"] for event in events("snapshot-chunk-done")} == {table}


def snapshots(server, history):
    """`highwater snapshot`: completed, rejected, cancelled, and with a stopped connector."""
    table = history[-1]["changes"][0]["table"]
    command(server, "snapshot", NAME, "NO.SUCH.TABLE", ends=REFUSED)
    command(server, "snapshot", NAME, table, "--where", "1=1) OR (1=1", ends=REFUSED)
    command(server, "snapshot", NAME, "--wait", ends=USAGE)
    command(server, "snapshot", "nobody", "--status", ends=NOT_FOUND)

    def rows():
        kcat = ["kcat", "-C", "-b", server.kafka, "-t", PREFIX, "-e", "-q"]
        return subprocess.check_output(kcat, timeout=PATIENCE).count(b'"op":"r"')

    before = rows()
    done = answer(server, "snapshot", NAME, table.lower(), "--wait")
    expected = {"table": table, "state": "completed", "rows": str(rows() - before), "request": done["request"]}
    assert done["tables"] == [expected] and rows() > before, done
    assert done["request"] in command(server, "snapshot", NAME)[0]
    assert answer(server, "snapshot", NAME, table, "--where", "1 = 0", "--wait")["tables"][0]["rows"] == "0"
    _, said = command(server, "snapshot", NAME, table, "--where", "NO_SUCH_COLUMN = 1", "--wait", ends=REFUSED)
    assert "REQUEST_INVALID" in said and "ORA-" in said, said

    command(server, "connector", "stop", NAME)
    assert "STOPPED" in command(server, "snapshot", NAME, table, "--wait", ends=FAILED)[1]
    asked, cancel = answer(server, "snapshot", NAME, table), answer(server, "snapshot", NAME, "--cancel")
    status = lambda: answer(server, "snapshot", NAME, "--status")
    assert status()["pending_requests"][1:] == [asked["request"], cancel["request"]], status()
    command(server, "connector", "resume", NAME)
    wait_until("the requests are taken", lambda: not status()["pending_requests"], PATIENCE, every=0.3)
    assert status()["tables"] == [{"table": table, "state": "cancelled", "request": asked["request"]}], status()


def damage(server):
    """A record in the journal that is no chunk. Nobody else may write to the connector's own, so it gets another."""
    # First, because the restarted connector would create the topic itself.
    command(server, "topic", "create", "odd", "cleanup.policy=compact", "--bootstrap", server.kafka)
    server.rest("PATCH", f"/connectors/{NAME}/config", {"cdc.txjournal.topic": "odd"})
    assert answer(server, "oracle", "journal", "inspect", NAME)["records"] == 0
    kcat = ["kcat", "-P", "-b", server.kafka, "-t", "odd", "-k", "odd"]
    subprocess.run(kcat, input=b"odd\n", check=True, timeout=PATIENCE)
    assert answer(server, "oracle", "journal", "inspect", NAME, ends=FAILED)["damage"]["code"] == "CDC-4002"


def doctor_of_a_failed_task(server):
    """It says more than what the task stopped with."""
    server.rest("PATCH", f"/connectors/{NAME}/config", {"cdc.archive.destination": "NOWHERE"})
    tasks = lambda: server.rest("GET", f"/connectors/{NAME}/status")["tasks"]
    wait_until("it has failed", lambda: any(it["state"] == "FAILED" for it in tasks()), PATIENCE)
    codes = lambda: {it["code"] for it in server.rest("GET", "/highwater/v1/doctor")["findings"]}
    wait_until("both are found", lambda: {"CDC-5001", "ORACLE_LOGGING_MISSING"} <= codes(), PATIENCE)


def translation(server, folder):
    """The server takes what is translated, and the report has no secret."""
    old, offsets, new = (pathlib.Path(folder, name) for name in ("old.properties", "offsets.json", "new.json"))
    old.write_text(
        "connector.class=io.debezium.connector.oracle.OracleConnector\ntopic.prefix=moved\ndatabase.hostname=db\n"
        "database.dbname=ORCL\ndatabase.user=dbz\ndatabase.password=open-sesame\nlog.mining.strategy=hybrid\n"
    )
    offsets.write_text(json.dumps({"offsets": [{"partition": {"server": "moved"}, "offset": {"scn": str(SCN)}}]}))
    translate = ["oracle", "translate", "--file", old, "--offsets", offsets]
    assert "debezium.defaults" not in command(server, *translate, "--accept-forms")[0]
    printed, report = command(server, *translate)
    assert json.loads(printed)["config"]["debezium.defaults"] == "true"
    assert "open-sesame" in printed and "open-sesame" not in report and "database.password" in report, report
    assert json.loads(printed)["config"]["cdc.start.scn"] == str(SCN)
    new.write_text(printed)
    command(server, "connector", "validate", "--file", new)


def main():
    """One run in a folder of its own."""
    with tempfile.TemporaryDirectory(prefix="highwater-oracle-tools-") as folder:
        with captured(folder, threads=1, quirks=["LateStrands"]) as (server, history):
            refusals_leave_it_running(server)
            reports(server)
            checks(server, folder)
            moves(server, history)
            signals(server, history)
            snapshots(server, history)
            damage(server)
            doctor_of_a_failed_task(server)
            translation(server, folder)
    print("ok: offsets set --scn, transactions, journal inspect, resnapshot, signal, snapshot, translate and the checks")


if __name__ == "__main__":
    main()
