"""Streams of each shape, held against their own AsyncAPI documents by other people's parser and validator.

The real server captures a SIMULATED Oracle, which has DDL, large objects and two redo threads, exactly once.
"""

# suite: part=asyncapi full

import json
import os
import pathlib
import subprocess
import sys
import tempfile

from testing.support import packages
from testing.e2e.oracle.oracle_position import NAME, PREFIX, captured
from testing.support.websocket import WebSocket

HERE = pathlib.Path(__file__).resolve().parent

# The parser fails where npm gives it another copy of ajv than its plugins have.
PACKAGES = ["@asyncapi/parser@3.6.6", "ajv@8"]
FURTHER = ["primaryKeys", "catalog", "schema", "table", "currentTs", "currentTsMicroSecs", "opTsMicroSecs"]
STREAMS = {
    "plain": {},
    "row": {"encoding": {"json": {"model": "row", "metaFields": dict.fromkeys(FURTHER, True)}}},
    "flat": {"encoding": {"json": {"flatten": True, "treatAllColumnsAsStrings": True, "staticFields": {"a: #": "\n"}}}},
    "masked": {"requireGrants": True, "masks": [{"column": "*", "keepLast": 1}]},
    "chunks": {
        "rules": [{"action": "include", "filter": {"objectNames": ["*.orders"], "operationTypes": ["UPDATE"]}}],
        "encoding": {"json": {"maxRecordSize": 131_072, "truncateOrChunk": "chunk", "staticFields": {"a": "x" * 131_072}}},
    },
    "events": {
        "cloudEventsFormat": True,
        "rules": [{"action": "exclude", "filter": {"objectNames": ["*.orders"]}}],
        "encoding": {"json": {"maxLobSize": 10, "maxDDLTextSize": 20}},
    },
}


def messages(server, name):
    """What a stream sends until it has caught up."""
    query = "begin=2026-01-05T08:00:30Z&transactions=whole&heartbeat=1"
    connection = WebSocket(f"ws://{server.http}/services/v2/stream/{name}?{query}")
    for message in connection.messages():
        yield message
        records = (item.get("data", item) for item in json.loads(message))
        if last := next((record for record in records if record.get("op_type") == "CAUGHT_UP"), None):
            assert last["capture"] == {"connector": NAME, "state": "RUNNING"}, last
            break
    connection.close()


def record(server, folder):
    """Makes the stream that a folder is named after, and writes down its document and its messages."""
    made = server.rest("POST", f"/services/v2/stream/{folder.name}", {"source": {"trail": PREFIX}} | STREAMS[folder.name])
    link = next(link["href"] for link in made["links"] if link["rel"] == "describedby")
    subprocess.run(["curl", "-sf", "--noproxy", "*", "--create-dirs", "-o", folder / "asyncapi.yaml", link], check=True)
    (folder / "messages.jsonl").write_text("\n".join(messages(server, folder.name)), encoding="utf-8")
    return folder


def main():
    """One run in a folder of its own."""
    modules = packages.node_modules(PACKAGES)
    with tempfile.TemporaryDirectory(prefix="highwater-asyncapi-") as folder:
        with captured(folder, threads=2, quirks=["LateStrands", "LobPieces", "Ddl"], ddl_rarity=4) as (server, _):
            recorded = [record(server, pathlib.Path(folder, name)) for name in STREAMS]
        sys.exit(subprocess.call(["node", HERE / "validate.js", *recorded], env=os.environ | {"NODE_PATH": modules}))


if __name__ == "__main__":
    main()
