"""`highwater replicate` into Iceberg from the SIMULATED SQL Server and Oracle."""

# suite: part=iceberg/simulated full packages=pymssql==2.6.1,confluent-kafka==2.16.2 env=HW_SQLSERVER_URL=

from datetime import date, datetime
from decimal import Decimal

from testing.e2e.iceberg.lake import QUICK_COMMITS, Lake
from testing.e2e.iceberg.lake_test import shared_server
from testing.e2e.oracle.tests.pipeline import PipelineTest, read_tables
from testing.e2e.sqlserver.tests.harness import PASSWORD, READER, SourceTest
from testing.support import iceberg_readers as readers
from testing.support.waiting import wait_until


def replicate(url, lake, *flags):
    done = shared_server().run(["replicate", url, lake.url(), "--until-caught-up", QUICK_COMMITS, *flags])
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


class SqlServer(SourceTest):
    def source_url(self):
        return f"sqlserver://{READER}:{PASSWORD}@127.0.0.1:{self.address.port}/{self.name}?encrypt=disable"

    def test_a_switch_is_published_whole(self):
        self.table("t", "id int PRIMARY KEY")
        self.sql("CREATE TABLE staging (id int PRIMARY KEY)")
        self.sql("INSERT INTO staging VALUES (1)")
        lake = Lake(shared_server().folder / "lakes/switch")
        replicate(self.source_url(), lake, "--tables=dbo.t")
        self.sql("ALTER TABLE staging SWITCH TO t; INSERT INTO t VALUES (2)")
        table = lake.tables("dbo")["t"]
        wait_until("it is published", lambda: len(readers.rows(table)) == 2, every=1)
        self.assertNotIn([{"id": 2}], [version["rows"] for version in readers.versions(table)])

    def test_rows_and_changes_arrive(self):
        columns = (
            "id int PRIMARY KEY, note nvarchar(max), ok bit, price money, due date, at datetime2(3), raw binary(2)"
        )
        values = "N'湯', 1, -1.5, '2024-02-29', '2024-02-29 01:02:03.004', 0x00ff"
        self.table("t", columns, f"(1, {values}), (2, {values})")
        lake = Lake(shared_server().folder / "lakes/sqlserver")
        url = self.source_url()
        self.assertIn("/sqlserver/dbo/", replicate(url, lake))
        self.sql(f"DELETE t WHERE id = 1; UPDATE t SET ok = 0; INSERT INTO t VALUES (3, {values})")
        replicate(url, lake)
        rest = [Decimal("-1.5"), date(2024, 2, 29), datetime(2024, 2, 29, 1, 2, 3, 4000), b"\0\xff"]
        found = sorted(list(row.values()) for row in readers.rows(lake.tables("dbo")["t"]))
        self.assertEqual(found, [[2, "湯", False, *rest], [3, "湯", True, *rest]])


class Oracle(PipelineTest):
    def test_rows_and_changes_arrive(self):
        self.simulate(actions=60, actions_per_second=1_000, first_rows=5)
        lake = Lake(shared_server().folder / "lakes/oracle")
        url = f"oracle://c##cdc:secret@127.0.0.1:{self.database.port}/ORCL?pdb=PDB1"
        self.assertIn("/oracle/PDB1_SHOP/", replicate(url, lake, "--tables=shop.orders"))
        self.work()
        replicate(url, lake)
        expected = {int(row["ID"]): row for row in read_tables(self.folder, "last")["PDB1.SHOP.ORDERS"]}
        found = readers.rows(lake.tables("PDB1_SHOP")["ORDERS"])
        self.assertEqual(sorted(int(row["ID"]) for row in found), sorted(expected))
        for row in found:
            for column, value in row.items():
                if isinstance(value, str | int | Decimal):
                    self.assertEqual(value, type(value)(expected[int(row["ID"])][column]), column)
