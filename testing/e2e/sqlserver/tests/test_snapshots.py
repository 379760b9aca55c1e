"""Snapshots of tables that are masked, filtered, locked or sorted unusually."""

# suite: part=sqlserver-long only=.Long. full

from testing.e2e.sqlserver.tests.harness import READER, SourceTest

MASK = "ALTER TABLE t ALTER COLUMN {} ADD MASKED WITH (FUNCTION = 'default()')"
NEXT_CHUNK = r"FROM \[dbo\]\.\[t\] WHERE"


class SnapshotTest(SourceTest):
    def numbers(self, count: int, columns: str = "id int PRIMARY KEY") -> list[str]:
        """Creates table t with this many rows, and returns the records of its snapshot."""
        self.table("t", columns, ", ".join(f"({n})" for n in range(1, count + 1)))
        return [f"r{n}" for n in range(1, count + 1)]

    def restart_after(self, sql: str) -> None:
        self.sql(sql)
        self.cli("connector", "restart", self.name)

    def ends(self, table: str = "t") -> None:
        self.connector.wait(f"the snapshot of {table} ends", lambda: self.has("snapshot_end", table))

    def request(self) -> None:
        self.connector.wait("the tables are stored", lambda: self.connector.offset().get("state"))
        self.cli("snapshot", self.name, "dbo.t")


class Switched(SnapshotTest):
    def test_a_masked_column_requires_unmask(self) -> None:
        self.table("t", "id int PRIMARY KEY, card varchar(9)", "(1, '4111')")
        self.sql(MASK.format("card"))
        error = self.refusal()
        self.assertIn("masked values from these columns of dbo.t: card", error)
        self.assertIn(grant := f"GRANT UNMASK TO [{READER}]", error)
        self.restart_after(grant)
        self.ends()
        self.assertEqual(self.replica(), {1: {"id": 1, "card": "4111"}})
        self.sql(f"REVOKE UNMASK FROM {READER}; INSERT INTO t VALUES (2, '4222')")
        self.assertIn("masked values", self.connector.failure())

    def test_a_policy_that_is_added_during_a_snapshot_loses_no_row(self) -> None:
        rows = self.numbers(6)
        self.sql(f"GRANT VIEW DEFINITION TO {READER}")
        self.on_statement(NEXT_CHUNK, "EXEC sim.filter_rows 'tenants', 't', 3")
        self.assertIn("policy tenants filters dbo.t", self.refusal({"incremental.snapshot.chunk.size": "2"}))
        self.assertFalse(self.has("snapshot_end", "t"))
        self.sql("EXEC sim.filter_rows 'tenants', 't', 99")
        self.cli("connector", "patch", self.name, "snapshot.row.security.exempt=true")
        self.ends()
        self.assertEqual(self.ids("r"), rows)

    def test_a_hidden_policy_is_noticed_by_the_number_of_rows(self) -> None:
        rows = self.numbers(30)
        self.sql("EXEC sim.filter_rows 'tenants', 't', 2")
        error = self.refusal()
        self.assertIn("can read only 2 of about 30 rows of dbo.t", error)
        self.assertIn(f"GRANT VIEW DEFINITION TO [{READER}]", error)
        self.assertFalse(self.has("snapshot_end", "t"))
        self.restart_after("EXEC sim.filter_rows 'tenants', 't', 99")
        self.ends()
        self.assertEqual(self.ids("r"), rows[:2] + rows)
        self.assertIn("cannot see row-level security policies", self.cli("doctor"))

    def test_a_policy_that_a_deny_hides_is_noticed_by_the_number_of_rows(self) -> None:
        self.numbers(30)
        self.sql(f"GRANT VIEW DEFINITION TO {READER}")
        self.sql("EXEC sim.filter_rows 'tenants', 't', 2; EXEC sim.hide_policies 1")
        error = self.refusal()
        self.assertIn("can read only 2 of about 30 rows of dbo.t", error)
        self.assertIn("revoke the DENY VIEW DEFINITION", error)
        self.assertFalse(self.has("snapshot_end", "t"))

    def test_a_key_with_both_directions_is_scanned_once(self) -> None:
        rows = [(a, b) for a in range(10) for b in range(10)]
        self.table("t", "a int, b int, PRIMARY KEY (a DESC, b ASC)", ", ".join(map(str, rows)))
        self.start({"incremental.snapshot.chunk.size": "7"})
        self.assertCountEqual([(it.key["a"], it.key["b"]) for it in self.records("r")], rows)
        self.assertLess(sum(scanned for text, scanned in self.statements() if "FROM [dbo].[t]" in text), 150)

    def test_a_locked_table_delays_no_other(self) -> None:
        self.numbers(1)
        self.on_statement(r"TOP \([1-9].*FROM \[dbo\]\.\[t\]", "EXEC sim.fail 1222", times=2)
        self.start()
        self.ends()
        ends = [it.value["source"]["table"] for it in self.connector.records() if it.op == "snapshot_end"]
        self.assertEqual(ends, ["zz_marker", "t"])


class Long(SnapshotTest):
    def test_a_masked_column_may_be_excluded_or_unmasked_for_its_table(self) -> None:
        for settings, sql, row in (
            ({"column.exclude.list": "dbo.t.card"}, "SELECT 1", {"id": 1}),
            ({}, f"GRANT UNMASK ON t TO {READER}", {"id": 1, "card": "4111"}),
        ):
            self.use(self.address)
            self.table("t", "id int PRIMARY KEY, card varchar(9)", "(1, '4111')")
            self.sql(f"{MASK.format('card')}; {sql}")
            self.start(settings)
            self.assertEqual(self.replica(), {1: row})

    def test_a_key_that_is_masked_during_a_snapshot_is_not_delivered(self) -> None:
        rows = self.numbers(6)
        self.on_statement(NEXT_CHUNK, MASK.format("id"))
        self.assertIn("masked values", self.refusal({"incremental.snapshot.chunk.size": "2"}))
        self.restart_after(f"GRANT UNMASK TO {READER}")
        self.ends()
        self.assertEqual(self.ids("r"), rows)

    def test_a_policy_on_a_table_without_a_key(self) -> None:
        self.numbers(2, "id int")
        self.sql(f"GRANT VIEW DEFINITION TO {READER}")
        self.on_statement(r"^SELECT \[id\] FROM \[dbo\]\.\[t\]", "EXEC sim.filter_rows 'tenants', 't', 1")
        self.assertIn("policy tenants", self.refusal())
        self.assertFalse(self.has("snapshot_end", "t"))

    def test_a_request_for_a_filtered_table_fails_and_changes_continue(self) -> None:
        self.numbers(30)
        self.start()
        self.sql("EXEC sim.filter_rows 'tenants', 't', 2")
        self.request()
        self.connector.wait("it fails", lambda: "only 2 of about 30" in self.cli("snapshot", self.name))
        self.sql(f"GRANT VIEW DEFINITION TO {READER}; INSERT INTO t VALUES (31)")
        self.assertIn("policy tenants", self.cli("snapshot", self.name, "dbo.t"))
        self.assertEqual(self.ids(), ["c31"])
        self.assertEqual([it.op for it in self.connector.records()].count("snapshot_end"), 2)

    def test_rows_that_are_inserted_during_a_snapshot_do_not_look_like_a_policy(self) -> None:
        self.numbers(1)
        self.on_statement("sys.partitions", "INSERT INTO t SELECT value FROM GENERATE_SERIES(2, 50)")
        self.start()
        self.assertEqual(len(self.replica()), 50)

    def test_a_request_before_the_switch_to_a_new_instance_has_the_new_column(self) -> None:
        self.use_own_double()
        self.numbers(2)
        self.start()
        self.session.switch(capture_delay=3600)
        self.sql("ALTER TABLE t ADD more int; UPDATE t SET more = 7")
        self.session.enable("t", "second")
        self.request()
        self.connector.wait("it waits", lambda: "new capture instance" in self.cli("connector", "show", self.name))
        self.session.switch(capture_delay=0)
        self.connector.wait("it is read again", lambda: len(self.ids("r")) == 4)
        self.assertEqual(self.replica(), {n: {"id": n, "more": 7} for n in (1, 2)})

    def test_a_table_that_waits_for_the_capture_job_delays_no_other(self) -> None:
        self.table("t", "id int PRIMARY KEY, n decimal(5, 1)", "(1, 1)")
        self.start()
        self.sql("EXEC sys.sp_cdc_stop_job; ALTER TABLE t ALTER COLUMN n decimal(9, 3)")
        self.request()
        self.cli("snapshot", self.name, "dbo.zz_marker")
        self.connector.wait(
            "the other is read", lambda: [it.op for it in self.connector.records()].count("snapshot_end") == 3
        )
        self.connector.wait(
            "the status has the reason", lambda: "applies ALTER" in self.cli("connector", "show", self.name)
        )
