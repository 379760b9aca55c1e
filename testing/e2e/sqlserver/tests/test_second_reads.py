"""Tables that are read again: shared topics, skipped deletes, and the work tables of rebuild tools."""

from testing.e2e.sqlserver.tests.harness import SourceTest

PER_TABLE = {"topic.routing": "table"}


class AnyServer(SourceTest):
    def topic(self, table: str) -> str:
        return f"{self.name}.{self.name}.dbo.{table}"

    def arrives(self, table: str, count: int) -> None:
        self.connector.wait("the rows arrive", lambda: len(self.connector.records(self.topic(table))) >= count)

    def read_again(self, table: str) -> None:
        self.connector.wait("the tables are stored", lambda: self.connector.offset().get("state"))
        self.assertIn("completed", self.cli("snapshot", self.name, f"dbo.{table}", "--wait"))

    def tombstones(self, table: str) -> list[int]:
        return [it.key["id"] for it in self.connector.records(self.topic(table)) if not it.value]

    def warns(self, words: str) -> None:
        self.connector.wait(words, lambda: words in " ".join(self.cli("connector", "show", self.name).split()))

    def test_a_reused_topic_keeps_the_rows_of_its_earlier_table(self) -> None:
        self.table("a$", "id int PRIMARY KEY", "(1), (2)", instance="first")
        self.create(PER_TABLE)
        self.arrives("a_", 2)
        self.cli("connector", "patch", self.name, r"table.exclude.list=dbo\.a\$")
        self.stop()
        self.table("a#", "id int PRIMARY KEY", "(7)", instance="second")
        self.connector.resume()
        self.arrives("a_", 3)
        self.read_again("a#")
        self.assertEqual(self.tombstones("a_"), [])
        self.warns("share the topic")
        self.cli("connector", "patch", self.name, "table.exclude.list=")
        self.assertIn("already the topic of dbo.a#", self.connector.failure())

    def test_skipped_deletes_get_no_tombstones_until_the_setting_is_removed(self) -> None:
        self.table("t", "id int PRIMARY KEY", "(1), (2)")
        self.create(PER_TABLE | {"skipped.operations": "d"})
        self.arrives("t", 2)
        self.sql("DELETE FROM t WHERE id = 1")
        self.read_again("t")
        self.assertEqual(self.tombstones("t"), [])
        self.stop()
        self.cli("connector", "patch", self.name, "skipped.operations=none")
        self.connector.resume()
        self.read_again("t")
        self.assertEqual(self.tombstones("t"), [1])

    def test_with_skipped_deletes_only_the_first_snapshot_has_marks(self) -> None:
        self.table("t", "id int PRIMARY KEY", "(1), (2)")
        self.start({"skipped.operations": "d"})
        self.sql("DELETE FROM t WHERE id = 1")
        self.read_again("t")
        found = [it.op for it in self.connector.records() if it.value["source"]["table"] == "t"]
        self.assertEqual(found, ["snapshot_begin", "r", "r", "snapshot_end", "r"])

    def test_repeated_rows_cause_a_warning(self) -> None:
        self.table("t", "n int", "(1)")
        self.start({"skipped.operations": "d"})
        self.read_again("t")
        self.warns("its new snapshot repeated rows")

    def test_a_wildcard_does_not_capture_a_work_table(self) -> None:
        for name in ("t", "Tmp_t", "tmp_ms_xx_t"):
            self.table(name, "id int PRIMARY KEY, card varchar(9)", "(1, 'secret')")
        for name in ("Tmp_own", "tmp_ms_xx_named"):
            self.table(name, "id int PRIMARY KEY", "(1)")
        self.start({"table.include.list": r"dbo\..*,dbo.tmp_ms_xx_named", "column.exclude.list": "dbo.t.card"})
        self.warns("not captured: dbo.Tmp_t, dbo.tmp_ms_xx_t;")
        self.sql("DROP TABLE t; INSERT INTO Tmp_t VALUES (2, 'secret')")
        self.warns("dropped or renamed")
        records = self.records("rc")
        self.assertCountEqual([it.value["source"]["table"] for it in records], ["t", "Tmp_own", "tmp_ms_xx_named"])
        self.assertNotIn("secret", str(records))

    def test_a_computed_key_column_causes_a_warning(self) -> None:
        self.table("t", "id int NOT NULL, twice AS id * 2 PERSISTED, PRIMARY KEY (id, twice)", "(1)")
        self.start()
        self.warns("dbo.t has no primary key or unique index among its captured columns")
