"""Order, schema changes, snapshots, and the features that all sources share."""

# suite: part=sqlserver-long only=.Long. skip=resumes_after_rows full
# suite: part=kills/sqlserver only=resumes_after_rows test

import json
import re
import struct
from functools import partial

from testing.benchmarks import measure
from testing.e2e.sqlserver.tests.harness import PAGE, PASSWORD, READER, SourceTest
from testing.simulators.registry import Registry


class AnyServer(SourceTest):
    def test_tables_are_merged_in_commit_order(self):
        for name in "ab":
            self.table(name, "id int PRIMARY KEY")
        self.start({"streaming.fetch.size": "2"})
        late = self.address.session(self.name)
        late.run("BEGIN TRAN; INSERT INTO b VALUES (5)")
        self.sql(
            "BEGIN TRAN; INSERT INTO b VALUES (1); INSERT INTO a VALUES (2), (3); INSERT INTO b VALUES (4); COMMIT"
        )
        self.sql("BEGIN TRAN; INSERT INTO a VALUES (99); ROLLBACK")
        late.run("INSERT INTO a VALUES (6); COMMIT")
        late.close()
        records = self.records()
        self.assertEqual([it.key["id"] for it in records], [1, 2, 3, 4, 5, 6])
        self.assertEqual([it.headers["hw"].get("n") for it in records], [None, None, None, 4, None, 2])

    def test_a_second_capture_instance_takes_over_without_loss_or_repeats(self):
        self.table("t", "id int PRIMARY KEY")
        self.start({"table.change.handling.mode": "warn"})
        self.sql("INSERT INTO t VALUES (1)")
        self.sql("ALTER TABLE t ADD more int")
        self.sql("INSERT INTO t VALUES (2, NULL)")
        self.connector.wait("the status names the column", lambda: "more" in self.cli("status"))
        self.stop()
        self.sql("INSERT INTO t VALUES (3, NULL)")
        self.session.enable("t", "second")
        self.sql("INSERT INTO t VALUES (4, 40)")
        self.connector.resume()
        self.records()
        self.sql(
            "EXEC sys.sp_cdc_disable_table @source_schema = 'dbo', @source_name = 't', @capture_instance = 'dbo_t'"
        )
        self.sql("INSERT INTO t VALUES (5, 50)")
        rows = [after for _, _, after in self.changes("rc")]
        self.assertEqual(rows, [{"id": 1}, {"id": 2}, {"id": 3}, {"id": 4, "more": 40}, {"id": 5, "more": 50}])

    def test_unread_rows_arrive_after_a_type_change(self):
        self.table("t", "id int PRIMARY KEY, n int")
        self.start()
        self.sql("INSERT INTO t VALUES (1, 1)")
        self.sql("ALTER TABLE t ALTER COLUMN n bigint")
        self.sql("INSERT INTO t VALUES (2, 5000000000)")
        self.assertEqual([after["n"] for _, _, after in self.changes()], [1, 5_000_000_000])

    def test_changes_while_capture_was_disabled_are_not_lost(self):
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.start()
        self.stop()
        self.sql("EXEC sys.sp_cdc_disable_table @source_schema = 'dbo', @source_name = 't', @capture_instance = 'all'")
        self.sql("INSERT INTO t VALUES (2)")
        self.session.enable("t")
        self.connector.resume()
        self.connector.wait("the table is read again", lambda: self.ids("r") == ["r1", "r1", "r2"])

    def test_a_snapshot_on_request(self):
        self.table("t", "id int PRIMARY KEY", "(1), (2)")
        self.start()
        self.connector.wait("the tables are stored", lambda: self.connector.offset().get("state"))
        output = self.cli("snapshot", self.name, "dbo.t", "--where", "id > 1")
        self.connector.wait(f"the row arrives after {output}", lambda: self.ids("r") == ["r1", "r2", "r2"])

    def test_table_topics_with_a_transform(self):
        self.table("t", "id int PRIMARY KEY, secret nvarchar(9)", "(1, 'a')")
        transforms = {
            "transforms": "route",
            "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
            "transforms.route.regex": r"(.*)\..*\.dbo\.t",
            "transforms.route.replacement": "$1.routed",
        }
        self.create({"topic.routing": "table", "column.exclude.list": "dbo.t.secret", **transforms})
        topic = f"{self.name}.routed"
        self.connector.wait("the snapshot arrives", lambda: self.connector.records(topic))
        self.sql("UPDATE t SET id = 2")
        self.connector.wait("the key change arrives", lambda: len(self.connector.records(topic)) >= 4)
        found = [(it.key["id"], it.op, it.value.get("after")) for it in self.connector.records(topic)]
        self.assertEqual(found, [(1, "r", {"id": 1}), (1, "d", None), (1, "", None), (2, "c", {"id": 2})])

    def test_two_databases_on_a_compacted_topic_warn(self):
        other, session = self.new_database()
        session.run("INSERT INTO zz_marker VALUES (1)")
        topic = f"{self.name}.merged"
        self.cli("topic", "create", topic)
        self.cli("topic", "set", topic, "cleanup.policy=compact")
        router = {"transforms": "one", "transforms.one.type": "RegexRouter", "transforms.one.replacement": topic}
        router["transforms.one.regex"] = r"\w+\.\w+\.dbo\.zz_marker"
        self.create({"database.names": f"{self.name},{other}", "topic.routing": "table", **router})
        status = partial(self.server.rest, "GET", f"/connectors/{self.name}/status")
        self.connector.wait("it warns", lambda: f"topic {topic} is compacted" in str(status()))

    def test_several_databases_have_their_own_lanes_and_offsets(self):
        other, session = self.new_database()
        session.run("INSERT INTO zz_marker VALUES (1)")
        self.create({"database.names": f"{self.name},{other}", "topic.routing": "table"})

        def lanes(least):
            topics = (f"{self.name}.{database}.dbo.zz_marker" for database in (self.name, other))
            records = [it for topic in topics for it in self.connector.records(topic) if it.key["id"] < 0]
            return len(records) >= least and [it.headers["hw"].get("lane") for it in records]

        for database in (self.name, other):
            self.connector.wait(
                "its snapshot arrives", partial(self.connector.records, f"{self.name}.{database}.dbo.zz_marker")
            )
        for each in (self.session, session):
            each.run("INSERT INTO zz_marker VALUES (-1)")
        self.connector.wait("both changes arrive", lambda: lanes(2))
        self.connector.stop()
        session.run("INSERT INTO zz_marker VALUES (-2)")
        self.connector.resume()
        self.assertEqual(self.connector.wait("the third change arrives", lambda: lanes(3)), [self.name, other, other])
        partitions = [it["partition"] for it in self.connector.rest("GET", "/offsets")["offsets"]]
        self.assertCountEqual(partitions, [{"server": self.name, "database": it} for it in (self.name, other)])


class Switched(SourceTest):
    def test_an_idle_database_gets_one_cheap_query_per_poll(self):
        for name in "abc":
            self.table(name, "id int PRIMARY KEY", "(1)")
        self.start({"trail.freshness.interval.ms": "0"})
        self.records()
        first = len(self.statements()) + 10
        self.connector.wait("it polls", lambda: len(self.statements()) >= first + 40)
        idle = self.statements()[first : first + 40]
        polls = [scanned for text, scanned in idle if "lsn_time_mapping" in text]
        # The others are the checks that run every ten seconds.
        self.assertGreaterEqual(len(polls), 30, idle)
        self.assertLessEqual(max(polls), 2)
        self.assertEqual([text for text, _ in self.statements() if "TABLOCK" in text or "NOLOCK" in text], [])

    def test_a_chunk_that_races_with_writers_converges(self):
        for isolation in ("OFF", "ON"):
            with self.subTest(isolation):
                self.use_own_double(capture_delay=0.3)
                self.sql(f"ALTER DATABASE {self.name} SET ALLOW_SNAPSHOT_ISOLATION {isolation}")
                self.table("t", "id int PRIMARY KEY, n int", ", ".join(f"({n}0, 0)" for n in range(1, 10)))
                moves = "UPDATE t SET id = 5 WHERE id = 90; UPDATE t SET id = 95 WHERE id = 10; UPDATE t SET n = n + 1"
                self.on_statement(r"FROM \[dbo\]\.\[t\]", f"{moves}; DELETE t WHERE id = 30", after_rows=2)
                self.start({"incremental.snapshot.chunk.size": "4"})
                self.assertTrue(self.hooks_ran())
                self.assertEqual(self.replica(), {key: {"id": key, "n": n} for key, n in self.sql("SELECT * FROM t")})

    def test_command_ids_that_restart_for_each_table_lose_nothing(self):
        self.use_own_double(command_ids_per_table=1)
        for name in "ab":
            self.table(name, "id int PRIMARY KEY")
        self.start({"streaming.fetch.size": "1"})
        self.sql("BEGIN TRAN; INSERT a VALUES (1), (2), (3); INSERT b VALUES (4), (5); INSERT a VALUES (6); COMMIT")
        self.assertCountEqual(self.ids(), [f"c{n}" for n in range(1, 7)])

    def test_pages_share_a_few_statements(self):
        self.table("t", "id int PRIMARY KEY, body varchar(8000)")
        self.start()
        for row in range(5):
            self.sql(f"INSERT INTO t VALUES ({row}, REPLICATE('x', {3000 + 20 * row}))")
            self.records()
        pages = {text for text, _ in self.statements() if re.search(PAGE + ".*dbo_t_CT", text)}
        sizes = {int(re.findall(r"TOP \((\d+)", text)[0]) for text in pages}
        self.assertEqual([it for it in sizes if it.bit_count() > 1 and it != 5000], [])

    def test_a_trail_of_several_databases_is_rejected_with_a_working_remedy(self):
        other, session = self.new_database()
        session.run("INSERT INTO zz_marker VALUES (1)")
        names = f"{self.name},{other}"
        self.assertIn("set topic.routing=table", self.refusal({"database.names": names}))
        url = f"sqlserver://{READER}@127.0.0.1:{self.address.port}/{names}?encrypt=disable"
        self.assertIn("add --print", self.cli("capture", url))
        printed = json.JSONDecoder().raw_decode(self.cli("capture", url, "--name", self.name, "--print"))[0]
        printed["config"]["database.password"] = PASSWORD
        self.server.rest("POST", "/connectors", printed)
        self.follow()
        for database in (self.name, other):
            self.connector.wait(
                "its row arrives", partial(self.connector.records, f"{self.name}.{database}.dbo.zz_marker")
            )

    def test_avro(self):
        registry = Registry()
        registry.start()
        self.addCleanup(registry.stop)
        self.table("t", "id int PRIMARY KEY, amount money", "(21, 1.5)")
        self.create({"topic.routing": "table", "debezium.defaults": "true", **registry.converter("highwater")})
        value = self.connector.wait(
            "it arrives", lambda: self.connector.kcat(f"{self.name}.{self.name}.dbo.t", "-f", "%s")
        )
        magic, schema_id = struct.unpack(">BI", value[:5])
        before = json.loads(registry.schemas[schema_id - 1])["fields"][0]
        amount = before["type"][1]["fields"][1]["type"][1]
        self.assertEqual((magic, amount["logicalType"], amount["scale"]), (0, "decimal", 4))
        # No old row, a new row, the id 21, and 15,000 in two bytes.
        self.assertEqual(value[5:12], b"\x00\x02\x2a\x02\x04\x3a\x98")

    def test_the_capture_command(self):
        self.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (7)")
        url = f"sqlserver://{READER}:{PASSWORD}@127.0.0.1:{self.address.port}/{self.name}?encrypt=disable"
        command = ("capture", url, "--name", self.name, "--tables", "dbo.t", "--count", "0")
        remedy = [
            line[line.index("EXEC") :] for line in self.cli(*command).splitlines() if "sp_cdc_enable_table" in line
        ]
        self.sql(remedy[0])
        output = self.cli(*command)
        self.assertNotIn(PASSWORD, output)
        self.follow()
        self.connector.wait(f"the row arrives after {output}", lambda: self.has("r", "t"))


class Long(SourceTest):
    def test_a_huge_transaction_needs_little_memory_and_is_scanned_once(self):
        rows = 50_000
        self.use_own_double()
        self.use_own_server()
        self.table("t", "id int PRIMARY KEY, body varchar(2000)")
        self.start()
        before = measure.peak_mb(self.server.child.pid)
        self.sql(f"""DECLARE @body varchar(2000) = REPLICATE('x', 2000);
            INSERT INTO t SELECT value, @body FROM GENERATE_SERIES(1, {rows})""")
        self.stop()
        self.assertLess(measure.peak_mb(self.server.child.pid) - before, 60, "the transaction has 100 MB")
        self.assertLess(sum(scanned for _, scanned in self.statements()), 2 * rows)
        self.assertEqual(self.connector.kcat(self.name, "-f", "%k\n").count(b'{"id":'), rows + self.markers)

    def test_a_snapshot_resumes_exactly_once(self):
        self.use_own_server(exactly_once="enabled")
        self.kill_inside_snapshot()

    def test_a_snapshot_resumes_after_rows_that_no_offset_covers(self):
        self.use_own_server(flush_ms=60_000)
        self.kill_inside_snapshot()

    def kill_inside_snapshot(self):
        self.table("t", "id int PRIMARY KEY", ", ".join(f"({n})" for n in range(100)))
        self.on_statement(r"FROM \[dbo\]\.\[t\] WHERE", "hang", skip=4)
        self.create({"incremental.snapshot.chunk.size": "10"})
        self.connector.wait("a part is stored", lambda: self.hooks_ran() and self.has("r", "t"))
        self.server.kill()
        self.server.start()
        self.connector.wait("the snapshot ends", lambda: self.has("snapshot_end", "zz_marker"))
        self.assertEqual(self.ids("r"), [f"r{n}" for n in range(100)])

    def test_a_page_that_never_arrives_is_read_again(self):
        self.table("t", "id int PRIMARY KEY")
        self.start({"database.query.timeout.ms": "2000"})
        self.on_statement(PAGE, "hang")
        self.sql("INSERT INTO t VALUES (1)")
        self.assertEqual(self.ids(), ["c1"])

    def test_a_start_before_the_first_scan(self):
        self.use_own_double(agent=0)
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.server.rest("POST", "/connectors", {"name": self.name, "config": self.config()})
        self.follow()
        self.sql("INSERT INTO t VALUES (2)")
        self.connector.wait("it has read the bounds", lambda: len(self.statements()) > 30)
        self.session.switch(agent=1)
        self.connector.wait("the snapshot ends", lambda: self.has("snapshot_end", "zz_marker"))
        self.assertEqual(self.replica(), {1: {"id": 1}, 2: {"id": 2}})

    def test_a_table_that_is_enabled_or_recreated_later_is_read(self):
        self.start()
        for row in (1, 2):
            self.table("t", "id int PRIMARY KEY", f"({row})")
            self.connector.wait("its snapshot arrives", lambda row=row: f"r{row}" in self.ids("r"))
            self.sql(f"INSERT INTO t VALUES ({row + 10})")
            self.assertEqual(self.ids()[-1], f"c{row + 10}")
            self.sql("DROP TABLE t")

    def test_cleanup_behind_the_connector_changes_nothing(self):
        self.table("t", "id int PRIMARY KEY")
        self.start({"table.change.handling.mode": "fail"})
        self.sql("ALTER TABLE t ADD more int")
        self.session.enable("t", "second")
        for row in (1, 2):
            self.sql(f"INSERT INTO t VALUES ({row}, {row})")
            self.stop()
            # This gives both instances the same low bound.
            for instance in ("dbo_t", "second", "dbo_zz_marker"):
                self.sql(self.cleanup(instance))
            self.connector.resume()
        self.sql("INSERT INTO t VALUES (3, 3)")
        self.assertEqual([after for _, _, after in self.changes("rc")], [{"id": n, "more": n} for n in (1, 2, 3)])

    def test_an_instance_that_is_dropped_too_early_is_not_passed_over(self):
        self.table("t", "id int PRIMARY KEY")
        self.start({"table.change.handling.mode": "fail"})
        disable = "EXEC sys.sp_cdc_disable_table 'dbo', 't', 'dbo_t'"
        self.on_statement(PAGE + ".*dbo_t_CT", disable)
        self.sql("""EXEC sys.sp_cdc_stop_job; INSERT INTO t VALUES (1);
            EXEC sys.sp_cdc_enable_table 'dbo', 't', @role_name = NULL, @capture_instance = 'second';
            EXEC sys.sp_cdc_start_job""")
        self.assertIn("SQLSERVER_TABLE_CHANGED", self.connector.failure())

    def test_a_type_change_between_two_pages(self):
        self.table("t", "id int PRIMARY KEY, n decimal(5, 1)")
        self.start({"streaming.fetch.size": "4"})
        alter = "ALTER TABLE t ALTER COLUMN n decimal(9, 3); INSERT INTO t VALUES (10, 1.125); EXEC sys.sp_cdc_scan"
        self.on_statement(PAGE + ".*dbo_t_CT", alter, skip=1)
        self.sql("INSERT INTO t SELECT value, 1.5 FROM GENERATE_SERIES(1, 9) ORDER BY value")
        self.connector.wait("the type changes", self.hooks_ran)
        rows = [(after["id"], float(after["n"])) for _, _, after in self.changes()]
        self.assertEqual(rows, [*((n, 1.5) for n in range(1, 10)), (10, 1.125)])

    def test_a_table_without_a_key_that_changes_during_its_snapshot_is_read_again(self):
        self.table("t", "id int", "(1), (1)")
        self.on_statement(r"^SELECT \[id\] FROM \[dbo\]\.\[t\]", "INSERT INTO t VALUES (2)")
        self.create()
        self.connector.wait("it is read twice", lambda: len(self.records("r")) == 6)
        self.assertCountEqual(self.ids("rc")[-3:], ["r1", "r1", "r2"])
