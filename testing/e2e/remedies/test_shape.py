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

    def test_a_missing_tested_column_is_never_skipped(self) -> None:
        column = {"name": "note", "source_type": "text", "json_type": "string", "nullable": True, "key": False}
        table = {"table": "s.t", "version": 1, "from_position": "0", "from_index": 0, "columns": [column]}
        self.highwater("topic", "create", f"{self.topic}.schema")
        self.shell(f"kcat -P -b {self.server.kafka} -t {self.topic}.schema", text=json.dumps(table) + "\n")
        self.insert("first")

        self.create({"errors.tolerance": "all", "shape": '{"t": {"where": "gone is null"}}'})
        self.recover("SHAPE_NOT_APPLICABLE", "correct", patch={"shape": '{"t": {"where": "note is not null"}}'})
        self.expect("first")
