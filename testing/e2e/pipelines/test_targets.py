"""A file's copies get what the file describes, or the plan says why they cannot."""

# suite: part=pipelines/targets only=a_change_that_cannot_be_carried_out full
# suite: part=pipelines/targets-long full

import json

from testing.e2e.iceberg.lake_test import LakeTest
from testing.e2e.verify.engines import Schema
from testing.support import iceberg_readers as readers
from testing.support.waiting import wait_until

SALES = """CREATE TABLE sales (id int PRIMARY KEY, sold date, code char(4));
    INSERT INTO sales VALUES (1, '2024-01-01', 'a'), (2, '2024-02-01', 'b')"""
VISITS = """CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id);
    CREATE TABLE visits_a PARTITION OF visits FOR VALUES FROM (0) TO (10);
    CREATE TABLE visits_b PARTITION OF visits FOR VALUES FROM (10) TO (20);
    CREATE TABLE visits_c PARTITION OF visits FOR VALUES FROM (20) TO (30);
    INSERT INTO visits VALUES (1), (11), (21)"""
PARTITIONS = "iceberg.table.public.sales.partition.by"
VIA_ROOT = "publish.via.partition.root"


class TargetTest(LakeTest):
    def setUp(self):
        super().setUp()
        self.copy = Schema.create(self.engine)
        self.sql(SALES)

    def in_lake(self, settings=None):
        return {"lake": {"url": self.lake.url(), "settings": {"iceberg.commit.interval.ms": 200} | (settings or {})}}

    def in_copy(self, **members):
        return {"sink": {"url": self.copy.url(), **members}}

    def send(self, command, destinations, code=0, **source):
        file = self.server.folder / f"{self.name}.yaml"
        source = {"url": self.source.url(), **source}
        file.write_text(json.dumps({"name": self.name, "source": source, "destinations": destinations}))
        return self.cli(["pipeline", *command.split(), str(file)], code)

    def show(self):
        return self.server.run(["pipeline", "show", self.name]).stdout

    def wait(self, what, condition):
        wait_until(what, condition, every=0.3, details=lambda: self.show() + self.server.run(["status"]).stdout)

    def settle(self):
        self.wait("the schema is finished", lambda: "running" in (text := self.show()) and "The schema" not in text)
        self.cli(["pipeline", "verify", self.name])

    def views(self):
        sql = f"SELECT table_name FROM information_schema.views WHERE table_schema IN ('public', '{self.copy.name}')"
        return sorted(self.copy.run(sql).split())

    def expect_visits(self, ids):
        self.wait(
            "the lake has the rows",
            lambda: "visits" in self.lake.tables("public") and self.column("visits", "id") == ids,
        )
        self.assertEqual(sorted(self.lake.tables("public")), ["sales", "visits"])
        self.settle()
        self.assertEqual(self.copy.run("SELECT id FROM visits ORDER BY id").split(), [str(it) for it in ids])
        self.assertEqual(self.fact("warnings"), "")


class Plans(TargetTest):
    def test_settings_of_tables_are_compared_with_the_catalog(self):
        self.assertNotIn("iceberg.table", self.send("plan", self.in_lake({PARTITIONS: "month(sold), code"})))
        for settings, code, expected in [
            ({PARTITIONS: "month(soldd)"}, 3, "did you mean sold"),
            ({PARTITIONS: "hour(sold)"}, 3, "cannot apply hour"),
            ({PARTITIONS: "day(sold)", "iceberg.string.columns": "public.sales.sold"}, 3, "of type string"),
            ({"iceberg.table.public.sale.sort.by": "id"}, 0, "did you mean public.sales"),
            ({"iceberg.column.public.sales.id.type": "decimal(9,2)"}, 0, "matches no unbounded number"),
        ]:
            self.assertIn(expected, self.send("plan", self.in_lake(settings), code))
        self.assertIn(
            "does not receive", self.send("plan", self.in_lake({PARTITIONS: "code"}), 3, exclude_columns=["code"])
        )

    def test_names_and_types_must_fit(self):
        long_names = {"table.name.format": "x" * 60 + "${source.table}"}
        self.assertIn("exceeds 63 bytes", self.send("plan", self.in_copy(settings=long_names), 3))

        self.sql('ALTER TABLE sales ADD "Code" int')
        folded = self.in_copy(settings={"quote.identifiers": False})
        self.assertIn("the same name", self.send("plan", folded, 3))

        self.copy.run("CREATE TABLE sales (id int PRIMARY KEY, sold uuid, code int)")
        self.assertIn("no value fits public.sales.sold", self.send("plan", self.in_copy(), 3))
        self.assertIn("every value of public.sales.code", self.send("plan", self.in_copy(exclude_columns=["sold"])))

    def test_a_destination_must_read_the_format(self):
        converted = {"debezium.defaults": True, "topic.routing": "trail"}
        avro = converted | {"value.converter": "AvroConverter"}
        for destinations, settings, expected in [
            (self.in_copy(), {"topic.routing": "table"}, "needs a trail"),
            (self.in_copy(settings={"topics": "other"}), {}, "only its pipeline's trail"),
            (self.in_lake(), converted, "default format"),
            (self.in_copy(), avro, "lacks the source's value.converter"),
            ({"app": {"stream": {}}}, avro, "in JSON"),
            ({"hook": {"url": self.server.environment()["HIGHWATER_URL"], "mode": "events"}}, avro, "in JSON"),
        ]:
            self.assertIn(expected, self.send("plan", destinations, 3, settings=settings))

    def test_a_change_that_cannot_be_carried_out_is_refused(self):
        self.send("apply", self.in_copy(schema="full", settings={"unique.checks.deferred": False}) | self.in_lake())
        self.settle()

        for settings in {"write.mode": "history"}, {"iceberg.namespace": "n"}, {"iceberg.table.public.sales.name": "n"}:
            self.assertIn("cannot be applied", self.send("plan", self.in_lake(settings), 3))
        for settings in {"write.mode": "soft_delete"}, {"table.name.format": "n"}, {"begin": "now"}:
            self.assertIn("cannot be applied", self.send("plan", self.in_copy(schema="full", settings=settings), 3))
        self.assertIn("cannot move", self.send("plan", self.in_copy(url=self.copy.url() + "?schema=n"), 3))

        refusal = self.send("apply", self.in_copy() | self.in_lake(), 3)
        self.cli(refusal.split("as it is, run: highwater ")[1].splitlines()[0].split())
        self.send("apply", self.in_copy() | self.in_lake())
        config = self.server.rest("GET", f"/connectors/{self.sink}/config")
        self.assertEqual([config["schema.copy"], config["unique.checks.deferred"]], ["tables", "true"])


class LaterLake(TargetTest):
    level = "tables"

    def test_it_gets_a_partitioned_table_whole_beside_a_copy(self):
        self.sql(VISITS)
        copy = self.in_copy(schema=self.level)
        self.send("apply", copy)
        self.settle()

        narrow = {"app": {"stream": {}, "exclude_tables": ["visits_a"]}}
        self.assertIn("partition public.visits_a", self.send("plan", copy | narrow | self.in_lake(), 3))
        self.assertIn("Read public.visits again", self.send("apply", copy | self.in_lake(), 3))
        self.send("apply --yes", copy | self.in_lake())
        self.sql("UPDATE visits SET id = 12 WHERE id = 1; INSERT INTO visits VALUES (2)")
        self.expect_visits([2, 11, 12, 21])
        self.assertIn(self.fact("gaps"), ["", "0"])

        self.sql("DROP TABLE visits_b; TRUNCATE visits_a")
        self.expect_visits([21])
        self.assertIn("as one table", self.send("plan", copy | self.in_lake(), 3, settings={VIA_ROOT: False}))


class LongRoutes(LaterLake):
    level = "full"

    def test_a_table_that_is_partitioned_after_the_lake_was_added(self):
        self.send("apply", self.in_copy())
        self.send("apply", self.in_copy() | self.in_lake())
        self.sql(VISITS)
        self.expect_visits([1, 11, 21])

    def test_a_copy_after_the_lake(self):
        self.sql(VISITS)
        self.send("apply", self.in_lake())
        self.send("apply", self.in_copy() | self.in_lake())
        self.expect_visits([1, 11, 21])

    def test_changed_settings_rebuild_their_tables(self):
        self.copy.run("CREATE TABLE sales (id int PRIMARY KEY, sold date, code text)")
        self.send("apply", self.in_copy() | self.in_lake())
        self.settle()

        changed = self.in_copy(settings={"convert.char.padding": "keep"}) | self.in_lake({PARTITIONS: "month(sold)"})
        self.assertEqual(self.send("plan", changed).count("Rebuild public.sales"), 2)
        self.send("apply --yes", changed)
        self.settle()
        self.assertEqual(self.copy.run("SELECT DISTINCT length(code) FROM sales").strip(), "4")
        self.assertEqual(readers.planned_files(self.table("sales"), "id > 0"), 2)
        self.assertEqual(readers.planned_files(self.table("sales"), "sold = '2024-01-01'"), 1)

    def test_the_triggers_of_a_later_prepared_table_do_not_fire(self):
        self.sql(VISITS)
        self.copy.run("""CREATE TABLE sales (id int PRIMARY KEY, sold date, code text);
            CREATE FUNCTION spoil() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.code = 0; RETURN NEW; END';
            CREATE TRIGGER spoil BEFORE INSERT ON sales FOR EACH ROW EXECUTE FUNCTION spoil()""")
        self.send("apply", self.in_copy(), tables=["visits"])
        self.send("apply --yes", self.in_copy())
        self.settle()
        self.assertEqual(self.copy.run("SELECT code FROM sales ORDER BY id").split(), ["a", "b"])

    def test_a_failure_to_finish_is_shown_and_survives_a_restart(self):
        self.sql("CREATE VIEW first AS SELECT id FROM sales")
        self.send("apply", self.in_copy())
        self.settle()
        url = self.server.rest("GET", f"/connectors/{self.sink}/config")["schema.source.url"]

        self.stop_sink()
        self.send("apply", self.in_copy(schema="full"))
        self.cli(["connector", "patch", self.sink, f"schema.source.url={url.replace(self.name, 'absent')}"])
        self.server.kill()
        self.server.start()
        self.cli(["connector", "resume", self.sink])
        self.wait("the failure is shown", lambda: "is not finished" in self.show())
        self.assertEqual(self.views(), [])

        self.cli(["connector", "patch", self.sink, f"schema.source.url={url}"])
        self.settle()
        self.assertEqual(self.views(), ["first"])


class LongPostgres(TargetTest):
    def test_later_definitions_reach_only_the_copy_of_a_file(self):
        adopted = Schema.create(self.engine)
        self.sql("CREATE VIEW early AS SELECT id FROM sales")
        self.cli(["replicate", self.source.url(), adopted.url(), "--schema=full", "--detach", f"--name={adopted.name}"])
        self.send("apply", self.in_copy(schema="full"))
        self.settle()
        self.assertEqual(self.views(), ["early"])

        self.sql("""DROP VIEW early; CREATE TABLE refunds (id int PRIMARY KEY, amount int NOT NULL DEFAULT 5);
            CREATE VIEW late AS SELECT amount FROM refunds; INSERT INTO refunds (id) VALUES (1)""")
        self.wait("the views follow", lambda: self.views() == ["late"])
        self.assertEqual(self.copy.run("SELECT amount FROM late").strip(), "5")

        self.copy = adopted
        self.assertNotIn("late", self.views())


class LongMariaDb(LongPostgres):
    engine = "mysql"
