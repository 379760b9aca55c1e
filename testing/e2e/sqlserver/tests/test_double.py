"""The double rejects what SQL Server rejects, and behaves as Microsoft documents."""

import unittest

from testing.e2e.sqlserver.tests.harness import new_folder
from testing.support.sqlserver_database import CAPTURE, CAPTURE_PASSWORD, Address, Double, StatementError

REJECTED = {
    "SELECT id FROM t LIMIT 1": 102,
    "SELECT id = 1 AS x FROM t": 156,
    "SELECT key FROM t": 156,
    "SELECT nothing FROM t WHERE 1 = 0": 207,
    "SELECT * FROM nothing": 208,
    "SELECT id FROM t AS a JOIN t AS b ON a.id = b.id": 209,
    "SELECT id FROM t WHERE id = @missing": 137,
    "SELECT id FROM t WHERE id": 4145,
    "SELECT now()": 195,
    "SELECT id, MAX(name) FROM t": 8120,
    "SELECT id FROM t ORDER BY old": 306,
    "SELECT * FROM (SELECT id FROM t ORDER BY id) AS x": 1033,
    "SELECT TOP (N'1') id FROM t": 1060,
    "DECLARE @lsn binary(10) = N'0x01'": 257,
    "DECLARE @day date = 1": 206,
    "SELECT CAST('2024-01-01 00:00:00.0031' AS datetime)": 241,
    "SELECT CAST(old AS int) FROM t": 529,
    "EXEC sp_nothing": 2812,
    "EXEC sp_executesql N'SELECT @a', N'@a int'": 8178,
    "EXEC sp_executesql N'SET TRANSACTION ISOLATION LEVEL SNAPSHOT; SELECT id FROM t'": 3952,
    "TRUNCATE TABLE t": 4711,
    "INSERT INTO t (id) VALUES (1), (1)": 2627,
    "INSERT INTO t (id, body) VALUES (1, REPLICATE(CAST('x' AS varchar(max)), 40000))": 7139,
}


class DoubleTest(unittest.TestCase):
    def setUp(self):
        self.double = Double(new_folder())
        self.addCleanup(self.double.stop)
        self.session = self.double.address.create_database("db")
        self.sql = self.session.run
        self.session.switch(capture_interval=0)
        self.sql("CREATE TABLE t (id int PRIMARY KEY, name varchar(9), body nvarchar(max), old text)")
        self.session.enable("t", role="gate")

    def assert_error(self, number, session, sql):
        with self.subTest(sql), self.assertRaises(StatementError) as caught:
            session.run(sql)
        self.assertEqual(caught.exception.number, number, sql)

    def test_invalid_statements_and_missing_grants_are_rejected(self):
        for sql, number in REJECTED.items():
            self.assert_error(number, self.session, sql)
        reader = Address(self.double.address.port, user=CAPTURE, password=CAPTURE_PASSWORD).session("db")
        self.assertEqual(reader.value("SELECT sys.fn_cdc_get_min_lsn('dbo_t')"), bytes(10))
        self.sql(f"REVOKE SELECT ON SCHEMA::cdc FROM {CAPTURE}")
        self.assert_error(229, reader, "SELECT * FROM cdc.dbo_t_CT")
        self.assert_error(300, reader, "SELECT * FROM sys.dm_server_services")

    def test_order_depends_on_the_query_and_on_the_types(self):
        self.sql("INSERT INTO t (id) SELECT value FROM GENERATE_SERIES(1, 30)")
        ids = [(n,) for n in range(1, 31)]
        self.assertNotEqual(self.sql("SELECT id FROM t"), ids)
        # `id + 0` prevents the seek.
        for key in ("id", "id + 0"):
            found = self.sql(
                f"SELECT TOP (3) id FROM t WHERE {key} = 2 OR {key} > 7 AND {key} <= 9 ORDER BY {key} DESC"
            )
            self.assertEqual(found, [(9,), (8,), (2,)])
        self.assertEqual(self.sql("SELECT 1 WHERE 'a-c' < 'ab' AND N'a-c' > N'ab' AND 'a' = 'A '"), [(1,)])
        low, high = "'F0000000-0000-0000-0000-000000000000'", "'00000000-0000-0000-0000-000000000001'"
        self.assertEqual(self.sql(f"SELECT 1 WHERE CAST({low} AS uniqueidentifier) < {high}"), [(1,)])

    def test_change_rows(self):
        self.sql("INSERT INTO t VALUES (1, 'a', 'b', 'c'); UPDATE t SET name = 'x'; UPDATE t SET id = 2")
        rows = self.sql("""SELECT __$operation, __$update_mask, __$command_id, id, body, old FROM cdc.dbo_t_CT
            ORDER BY __$start_lsn, __$command_id, __$operation""")
        expected = [
            (2, b"\x0f", 1, 1, "b", "c"),
            (3, b"\x02", 1, 1, None, None),
            (4, b"\x02", 1, 1, "b", "c"),
            (1, b"\x0f", 1, 1, "b", None),
            (2, b"\x0f", 2, 2, "b", "c"),
        ]
        self.assertEqual(rows, expected)

    def test_isolation_levels(self):
        other = self.double.address.session("db")
        self.sql("ALTER DATABASE db SET ALLOW_SNAPSHOT_ISOLATION ON; BEGIN TRAN; INSERT INTO t (id) VALUES (1)")
        self.assert_error(1222, other, "SET LOCK_TIMEOUT 0; SELECT id FROM t")
        self.assertEqual(other.run("SET TRANSACTION ISOLATION LEVEL SNAPSHOT; BEGIN TRAN; SELECT id FROM t"), [])
        self.sql("COMMIT")
        self.assertEqual(other.run("SELECT id FROM t"), [])
        self.assertEqual(other.run("COMMIT; SELECT id FROM t"), [(1,)])
