"""The error of a destination's `where`, `columns`, `mask` and `rename`."""

# suite: full

import json

from testing.support.http_sink import HttpSinkTest


class Shape(HttpSinkTest):
    def insert(self, note: str) -> None:
        source = {"name": self.topic, "schema": "s", "table": "t"}
        value = {"before": None, "after": {"note": note}, "source": source, "op": "c"}
        header = json.dumps({"v": 1, "g": "07", "lane": "pg", "pos": note, "i": 0, "tv": 1})
        command = f"kcat -P -b {self.server.kafka} -t {self.topic} -H 'hw={header}'"
        self.shell(command, text=json.dumps(value, separators=(",", ":")) + "\n")

    def describe(self, table: str) -> None:
        column = {"name": "note", "source_type": "text", "json_type": "string", "nullable": True, "key": False}
        version = {"table": table, "version": 1, "from_position": "0", "from_index": 0, "columns": [column]}
        self.shell(f"kcat -P -b {self.server.kafka} -t {self.topic}.schema", text=json.dumps(version) + "\n")

    def test_a_row_without_a_description_is_never_skipped(self) -> None:
        self.highwater("topic", "create", f"{self.topic}.schema")
        self.describe("s.other")
        self.insert("first")

        self.create({"errors.tolerance": "all", "shape": '{"t": {"where": "note is not null"}}'})
        self.follow("SHAPE_NOT_APPLICABLE", "schema topic", lambda: self.describe("s.t"))
        self.flows()
        self.expect("first")
