"""Follows the remedy that rebuilds a stopped table, in a database and in a lake."""

# suite: part=remedies/rebuild full

import json
import re
from typing import Any

from testing.e2e.pipelines.shop import ShopTest
from testing.support.waiting import wait_until

DECIMAL = "iceberg.decimal.type"
PARTITIONS = "iceberg.table.public.payments.partition.by"
UNFIT = "INSERT INTO payments VALUES (2, 10 / 3.0); INSERT INTO orders VALUES (2, 'later')"
CORRECTION = "UPDATE payments SET amount = round(amount, 2)"
CORRECTED = "1|5.00\n2|3.33"


class Rebuild(ShopTest):
    def setUp(self) -> None:
        super().setUp()
        self.sql("CREATE TABLE payments (id int PRIMARY KEY, amount numeric); INSERT INTO payments VALUES (1, 5)")
        self.payments = self.folder / "lake/public/payments"
        self.serve()

    def lake(self, settings: dict[str, str]) -> dict[str, Any]:
        return {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": "200"} | settings}

    def copy(self) -> dict[str, Any]:
        """Returns a database whose whole sink stops at a rejected row."""
        return self.login("copy") | {"settings": {"table.isolation.enabled": "false"}}

    def start(self, **destinations: Any) -> None:
        self.write(destinations)
        self.apply("--yes")
        self.verify()
        if "copy" in destinations:
            self.sql("ALTER TABLE payments ADD CONSTRAINT own CHECK (scale(amount) < 3)", "copy")

    def verify(self, code: int = 0) -> str:
        return self.highwater("pipeline", "verify", "--recheck=0s", code=code)

    def repair(self, *flags: str, code: int = 0) -> str:
        return self.highwater("pipeline", "repair", "shop", "--recheck=0s", *flags, code=code)

    def route(self, destination: str) -> str:
        parts = self.server.rest("GET", "/highwater/v1/pipelines/shop/status")["destinations"]
        return f"/highwater/v1/connectors/{next(it['part'] for it in parts if it['name'] == destination)}/rebuild"

    def metadata(self) -> Any:
        folder = self.payments / "metadata"
        return json.loads((folder / f"v{(folder / 'version-hint.text').read_text()}.metadata.json").read_text())

    def test_a_corrected_row_no_longer_stops_its_table(self) -> None:
        self.start(copy=self.copy(), lake=self.lake({DECIMAL: "decimal(38,9)"}))
        self.sql("CREATE VIEW report AS SELECT * FROM payments", "copy")
        table = self.metadata()["table-uuid"]
        self.sql(UNFIT)
        self.assertRegex(self.verify(code=1), r"pipeline\s+repair\s+shop")

        self.sql(CORRECTION)
        self.assertIn("needs consent", self.repair(code=3))
        self.repair("--yes")
        self.assertEqual(self.rows("report"), CORRECTED)
        self.assertEqual(self.rows("orders"), "1|old order\n2|later")
        self.assertEqual(self.metadata()["table-uuid"], table)

        # The consent is used up.
        self.sql("INSERT INTO payments VALUES (3, 1 / 3.0)")
        self.assertEqual(sorted(set(re.findall(r"(\w+): not compared", self.verify(code=1)))), ["copy", "lake"])

    def test_a_row_that_still_does_not_fit_stops_the_table_again(self) -> None:
        lake = self.lake({DECIMAL: "decimal(38,9)", "iceberg.failure.scope": "task"})
        self.start(copy=self.copy(), lake=lake)
        self.sql(UNFIT)
        self.assertIn("cannot be written", self.repair("--yes", code=1))

        self.sql("DELETE FROM payments WHERE id = 2")
        self.highwater("pipeline", "recover", "--yes")
        self.assertEqual(self.rows("payments"), "1|5")

    def test_a_second_stopped_table_and_a_child_row(self) -> None:
        self.sql("CREATE TABLE fees (id int PRIMARY KEY, payment int REFERENCES payments)")
        self.start(copy=self.copy() | {"schema": "full"}, other=self.login("other"))
        self.sql("ALTER TABLE orders ADD CONSTRAINT own CHECK (note <> 'later')", "copy")
        self.sql("INSERT INTO payments VALUES (9, 9)", "other")
        self.sql(f"{UNFIT}; INSERT INTO fees VALUES (1, 2); {CORRECTION}; UPDATE orders SET note = 'fine'")

        self.repair("--yes", "--destination=copy")
        self.assertEqual(self.rows("fees"), "1|2")
        self.expect("payments", f"{CORRECTED}\n9|9", "other")

    def test_a_request_outlives_the_server(self) -> None:
        self.start(copy=self.copy(), lake=self.lake({DECIMAL: "decimal(38,9)"}))
        self.sql(f"{UNFIT}; {CORRECTION}")
        self.verify(code=1)

        self.highwater("connector", "stop", "shop")
        for destination in "copy", "lake", "lake":
            answer = self.server.rest("POST", self.route(destination), {"tables": ["public.payments"]})
            self.assertEqual(answer["pending"], ["public.payments"])
        self.expect("orders", "1|old order\n2|later")
        self.server.kill()

        self.serve()
        self.highwater("connector", "resume", "shop")
        self.verify()
        self.assertEqual(self.rows("payments"), CORRECTED)

    def test_new_types_and_partitions_replace_a_table_and_its_files(self) -> None:
        self.start(lake=self.lake({}))
        files = list(self.payments.rglob("*.parquet"))
        self.assertTrue(files)

        sink = self.route("lake").split("/")[-2]
        self.highwater("connector", "patch", sink, f"{PARTITIONS}=bucket(4, missing)")
        self.repair("--yes", code=1)
        self.assertTrue(all(file.exists() for file in files))

        self.highwater("connector", "patch", sink, f"{PARTITIONS}=bucket(4, id)", f"{DECIMAL}=decimal(20,2)")
        self.repair("--yes")
        metadata = self.metadata()
        self.assertEqual(metadata["schemas"][-1]["fields"][1]["type"].replace(" ", ""), "decimal(20,2)")
        self.assertEqual([it["transform"] for it in metadata["partition-specs"][-1]["fields"]], ["bucket[4]"])
        self.assertFalse(any(file.exists() for file in files))
        wait_until("the table is complete", lambda: self.metadata()["properties"]["highwater.complete"] == "true")

    def test_a_lost_manifest(self) -> None:
        self.start(lake=self.lake({}))
        self.server.stop()
        for file in self.payments.rglob("*.avro"):
            file.unlink()

        self.serve()
        self.sql(UNFIT)
        self.assertIn("ICEBERG_TABLE_INVALID", self.verify(code=1))
        self.repair("--yes")

    def test_a_file_rebuilds_a_table_without_a_key_through_crashes(self) -> None:
        self.sql("""ALTER TABLE payments DROP CONSTRAINT payments_pkey, REPLICA IDENTITY FULL;
            INSERT INTO payments SELECT n / 2, 7 FROM generate_series(1, 10000) n""")
        self.start(lake=self.lake({}))
        old = next(self.payments.rglob("*.parquet"))

        self.write({"lake": self.lake({DECIMAL: "decimal(20,2)"})})
        self.apply("--yes")
        wait_until("the table is replaced", lambda: not old.exists(), every=0.01)
        self.server.kill()

        self.sql("DELETE FROM payments WHERE id = 3; ALTER TABLE payments ADD note text")
        self.serve()
        self.server.rest("POST", self.route("lake"), {"tables": ["public.payments"]})
        self.server.kill()

        self.serve()
        self.verify()
        self.assertIn("decimal", self.metadata()["schemas"][-1]["fields"][1]["type"])

    def test_a_copy_that_keeps_deleted_rows_is_not_rebuilt(self) -> None:
        self.start(copy=self.copy() | {"settings": {"delete.enabled": "false"}})
        self.sql(f"DELETE FROM payments; {UNFIT}; {CORRECTION}")

        self.assertIn("skip deletes", self.repair("--yes", code=3))
        self.assertEqual(self.rows("payments"), "1|5")
