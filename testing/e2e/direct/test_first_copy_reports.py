"""What a first copy withholds and reports, for rules and values that concern a later table."""

# suite: part=direct/first-copy-reports full

from testing.e2e.direct.pipeline import Pipeline
from testing.e2e.direct.shop import ShopTest
from testing.support.waiting import wait_until


class MariaDb(ShopTest):
    engine = "mysql"

    def shown(self, pipeline):
        return " ".join(self.server.run(["pipeline", "show", pipeline.name]).stdout.split())

    def await_shown(self, pipeline, text):
        wait_until(f"{text} is shown", lambda: text in self.shown(pipeline), every=0.5, details=self.details)

    def test_a_column_that_is_generated_from_an_excluded_one(self):
        self.create("archive")
        self.source.run("ALTER TABLE archive ADD loud varchar(40) AS (upper(code)) STORED")
        self.analyze("archive")
        pipeline = Pipeline(self, "postgres", "lake")
        for copy in pipeline.copies.values():
            copy.keys["exclude_columns"] = ["archive.code"]
        pipeline.apply()
        self.await_shown(pipeline, "archive.loud is withheld")

        self.write()
        self.highwater("pipeline", "verify", pipeline.name)
        source = pipeline.source_tables()
        for kind, copy in pipeline.copies.items():
            missing = [f"{kind}: missing column: archive.{column}" for column in ("code", "loud")]
            self.assertEqual(copy.differences(source), missing)
            copy.keys["exclude_columns"].append("archive.loud")

        pipeline.apply("--yes")
        pipeline.verify()

    def test_a_rule_is_unmatched_only_after_the_first_copy(self):
        self.create("archive", "customers", "names")
        pipeline = Pipeline(self, "postgres")
        pipeline.copies["postgres"].keys |= {"where": {"names": "id > 0"}, "exclude_columns": ["names.pad"]}
        pipeline.source["settings"]["incremental.snapshot.chunk.size"] = "200"
        pipeline.gate.hold_at("customers")
        pipeline.apply()
        self.await_hold(pipeline.gate)
        self.await_direct("archive")

        def tasks():
            return str(self.server.rest("GET", f"/connectors/{pipeline.name}-postgres/status")["tasks"])

        self.assertNotRegex(tasks(), "no such table|matches nothing")

        self.source.run("DROP TABLE names")
        pipeline.gate.release()
        wait_until("the rule is reported", lambda: "no such table" in tasks(), every=0.5, details=self.details)

    def test_zero_dates_in_a_required_column(self):
        self.create("archive")
        self.source.run("""SET sql_mode = ''; ALTER TABLE archive ADD due date NOT NULL;
            UPDATE archive SET due = '2020-01-01' WHERE id <> 654""")
        self.analyze("archive")
        pipeline = Pipeline(self, "postgres")
        keys = pipeline.copies["postgres"].keys
        keys["schema"] = "full"
        self.server.run(["pipeline", "apply", pipeline.write()])
        self.await_shown(pipeline, "convert.zero.dates")

        failed = self.server.run(["pipeline", "verify", pipeline.name])
        self.assertIn("the calendar has no such date", failed.stdout + failed.stderr)

        keys["settings"]["convert.zero.dates"] = "null"
        pipeline.apply("--yes")
        pipeline.verify()
        wait_until("NOT NULL is tried", lambda: "SET NOT NULL" in self.log(), details=self.details)
        wait_until("the schema is finished", lambda: "will be finished" not in self.shown(pipeline), every=0.5)
        self.assertNotIn("rejected", self.shown(pipeline))
