"""Writes a trail record by record, for sequences that a real source produces only by chance."""

import json
import subprocess
from collections.abc import Mapping
from typing import Any

Row = Mapping[str, object]


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


class Trail:
    """All tables are in the schema `public`."""

    def __init__(self, broker: str, topic: str) -> None:
        self.broker = broker
        self.topic = topic
        self.connector = "postgresql"
        self.generation = 1
        self.position = 1
        self.index = 0
        self.versions: dict[str, int] = {}

    def produce(self, topic: str, key: object, value: object, headers: Mapping[str, object]) -> None:
        command = ["kcat", "-P", "-b", self.broker, "-t", topic, "-Z", "-K", "\x01"]
        command += [f"-H{name}={compact(content)}" for name, content in headers.items() if content]
        line = f"{compact(key) if key else ''}\x01{compact(value)}\n"
        subprocess.run(command, input=line, text=True, check=True)

    def describe(self, table: str, columns: str, **identity: object) -> None:
        """Writes a table's next version. Each column is `NAME TYPE`, with `*` before the name of a key column."""
        self.versions[table] = version = self.versions.get(table, 0) + 1
        described = []
        for column in columns.split(", "):
            name, declared = column.lstrip("*").split(" ", 1)
            flags = {"key": column.startswith("*"), "nullable": not column.startswith("*")}
            described.append({"name": name, "id": name, "source_type": declared, "json_type": "string", **flags})
        key = {"table": f"public.{table}", "version": version}
        identity = {"id": table, "revision": version, **identity}
        value = {**key, "from_position": "", "from_index": 0, "columns": described, "identity": identity}
        self.produce(f"{self.topic}.schema", key, value, {})

    def write(
        self, op: str, table: str, before: Row | None = None, after: Row | None = None, ends: bool = True, **more: Any
    ) -> None:
        """Writes a record that ends its transaction, unless `ends` is false.

        `more` may have `key`, `states`, and further `members` of the value.
        """
        hw = {"v": 1, "g": f"{self.generation:016x}", "pos": f"{self.position:08}", "i": self.index}
        hw["tv"] = self.versions[table]
        if op in ("c", "u", "d", "t"):
            hw |= {"lane": "pg", "n": self.index + 1} if ends else {"lane": "pg"}
            self.position, self.index = (self.position + 1, 0) if ends else (self.position, self.index + 1)
        source = {"connector": self.connector, "name": self.topic, "db": "shop", "schema": "public", "table": table}
        value = {"before": before, "after": after, "source": source, "op": op, **more.get("members", {})}
        self.produce(self.topic, more.get("key"), value, {"hw": hw, "hw.states": more.get("states")})

    def insert(self, table: str, ends: bool = True, **row: object) -> None:
        self.write("c", table, after=row, ends=ends)

    def snapshot(self, table: str, *rows: Row, ends: bool = True) -> None:
        self.write("snapshot_begin", table)
        for row in rows:
            self.write("r", table, after=row)
        if ends:
            self.write("snapshot_end", table)

    def restart(self, position: int) -> None:
        """Continues at an earlier transaction, as a source does after a crash."""
        self.position, self.index = position, 0
