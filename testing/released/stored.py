"""Checks that the data a release stored opens whole and can be written to.

The fixture has three copies: a data folder after a clean shutdown, one after kill -9, and a backup to restore.
record_stored.py writes it.
"""

# suite: part=released/data/stored system

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

from testing.released.harness import Highwater, Json, Login, main, read_json, temporary_server, unpack
from testing.support.waiting import wait_until

ROOT, ANN = Login("root", "fixture-root-1"), Login("ann", "fixture-ann-1")
COPIES = ["stopped", "killed", "backup"]
TOPICS = ["plain", "compacted", "transactional", "shop", "shop.schema", "tables.public.orders", "lines"]
CONNECTORS = ["shop", "tables", "lines", "copy"]
STREAMS = ["shop", "lean", "orders"]
# A later release may add members to these observations.
EXTENSIBLE = ("definition of", "settings of")


def settings(server: Highwater) -> str:
    """Returns server settings under which nothing in the fixture expires, however old it is."""
    return f"""
        access.users_file = "{server.folder}/users.toml"
        worker.allowed_paths = ["{server.folder}/files"]
        kafka.offsets.retention_minutes = 2147483647
        kafka.transactions.id_expiration_ms = 3153600000000
    """


def topic_command(server: Highwater, *arguments: str) -> str:
    """Runs `highwater topic` as the administrator."""
    assert server.login
    properties = server.folder / "client.properties"
    properties.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"
        f"sasl.username={server.login.user}\nsasl.password={server.login.password}\n"
    )
    return server.cli("topic", "--kafka-config", properties, *arguments)


def digest(server: Highwater, topic: str, isolation: str = "read_committed") -> Json:
    """Counts and hashes the records of a topic, with their offsets, timestamps, keys and headers."""
    layout = "%p %o %T %K %k %S %s %h\x1e"
    output = server.kcat("-C", "-t", topic, "-e", "-Z", f"-Xisolation.level={isolation}", "-f", layout)
    # The sort is stable, so the order within each partition is kept.
    records = sorted(output.split(b"\x1e")[:-1], key=lambda record: int(record.split(b" ", 1)[0]))
    return {"records": len(records), "sha256": hashlib.sha256(b"\x1e".join(records)).hexdigest()}


def read_as_group(server: Highwater) -> list[str]:
    """Consumes topic plain as group readers and returns the partition and offset of each record."""
    output = server.kcat("-G", "readers", "-Xauto.offset.reset=earliest", "-e", "-f", "%p %o\n", "plain")
    return sorted(output.decode().splitlines())


def observe(server: Highwater, saved: Json) -> Json:
    """Reads everything that is compared, without changing it. `saved` has stream positions and a token."""
    seen = {"cluster id": server.rest("GET", "/")["kafka_cluster_id"]}
    for topic in TOPICS:
        seen[f"topic {topic}"] = digest(server, topic)
        shown = json.loads(topic_command(server, "show", topic, "--output", "json"))
        overrides = {each["name"]: each["value"] for each in shown["settings"] if each["set_on_topic"]}
        seen[f"settings of {topic}"] = {"id": shown["id"]} | overrides
    seen["topic transactional, uncommitted too"] = digest(server, "transactional", "read_uncommitted")
    for name in CONNECTORS:
        server.wait_until_stopped(name)
        seen[f"config of {name}"] = server.rest("GET", f"/connectors/{name}/config")
        seen[f"state of {name}"] = server.rest("GET", f"/connectors/{name}/status")["connector"]["state"]
        seen[f"offsets of {name}"] = server.offsets(name)
    for name in STREAMS:
        seen[f"definition of {name}"] = server.rest("GET", f"/services/v2/stream/{name}")["response"]
        seen[f"stream {name} from earliest"] = server.read_stream(name)
        seen[f"stream {name} from its saved pos"] = server.read_stream(name, saved[name])
    seen["stream lean as ann, by token"] = server.read_stream("lean", authorization=f"Bearer {saved['token']}")
    seen["ann may not"] = [
        server.request("PUT", "/connectors/shop/resume", authorization=ANN.header())[0],
        server.request("GET", "/connectors", authorization=Login(ANN.user, "wrong").header())[0],
    ]
    seen["ann reads plain"] = len(server.kcat("-C", "-t", "plain", "-e", "-f", "x", login=ANN))
    return seen


def differences(expected: object, actual: object, path: str, extensible: bool) -> Iterator[str]:
    """Describes where two JSON values differ. If `extensible`, objects may have further members."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        if not extensible and (added := actual.keys() - expected.keys()):
            yield f"{path}: unexpected members {sorted(added)}"
        for key, value in expected.items():
            yield from differences(value, actual.get(key, "<absent>"), f"{path}.{key}", extensible)
    elif isinstance(expected, list) and isinstance(actual, list):
        if len(expected) != len(actual):
            yield f"{path}: expected {len(expected)} items, found {len(actual)}"
            return
        for index, (left, right) in enumerate(zip(expected, actual, strict=True)):
            yield from differences(left, right, f"{path}[{index}]", extensible)
    elif expected != actual or type(expected) is not type(actual):
        yield f"{path}: expected {expected!r:.200}, found {actual!r:.200}"


def check_continuation(server: Highwater, expected: Json) -> Iterator[str]:
    """Checks that a consumer group, the file connectors and a transactional producer continue from stored state."""
    yield from differences(expected["group reads"], read_as_group(server), "records of group readers", False)

    source, sink, line = server.folder / "files/in.txt", server.folder / "files/out.txt", b"after the upgrade\n"
    before = sink.read_bytes()
    with source.open("ab") as file:
        file.write(line)
    for name in ("lines", "copy"):
        server.rest("PUT", f"/connectors/{name}/resume")
    server.wait_for_connector("copy", "has written the new line", lambda: sink.read_bytes().endswith(line))
    if sink.read_bytes() != before + line:
        yield "the file connectors did not copy exactly the new line"

    server.kcat("-P", "-t", "transactional", "-p", "0", "-Xtransactional.id=writer", stdin="later\n")
    count = expected["seen"]["topic transactional"]["records"] + 1
    # The commit marker can be written after the producer has received its response.
    wait_until("the new transaction is visible", lambda: digest(server, "transactional")["records"] >= count)
    yield from differences(count, digest(server, "transactional")["records"], "records after a new commit", False)


def check_copy(release: Path, copy: str) -> Iterator[str]:
    """Starts a server on one copy of the data and compares it with the recorded observations."""
    expected = read_json(release / "expected.json")
    with temporary_server(ROOT) as server:
        unpack(release / "data.tar.gz", server.folder, copy, "files", "users.toml")
        if copy == "backup":
            server.cli("restore", server.folder / copy, "--data-dir", server.data)
        else:
            (server.folder / copy).rename(server.data)
        server.start(settings(server))
        seen = observe(server, expected["saved"])
        for name, value in expected["seen"].items():
            yield from differences(value, seen[name], name, name.startswith(EXTENSIBLE))
        yield from check_continuation(server, expected)
        server.stop()


def check(release: Path) -> Iterator[str]:
    """Checks all three copies."""
    for copy in COPIES:
        print(f"checking the {copy} copy", flush=True)
        yield from check_copy(release, copy)


if __name__ == "__main__":
    main("data.tar.gz", check)
