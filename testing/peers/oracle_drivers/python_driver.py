"""python-oracledb in thin mode against the double; `drivers.py` starts it."""

import os
import ssl
import unittest
from datetime import datetime, timedelta
from decimal import Decimal

import oracledb

oracledb.defaults.fetch_lobs = False
oracledb.defaults.fetch_decimals = True


def connect(port="PORT", **changes):
    """A session on the double whose port is in this variable."""
    usual = {"user": "c##cdc", "password": "secret", "host": "127.0.0.1", "service_name": "orcl"}
    return oracledb.connect(**usual | changes, port=int(os.environ[port]))


def rows(connection, sql, *binds):
    """All rows of a query."""
    with connection.cursor() as cursor:
        return cursor.execute(sql, binds).fetchall()


class Connecting(unittest.TestCase):
    def works(self, connection):
        with connection:
            self.assertEqual(rows(connection, "select 1 from dual"), [(1,)])
            self.assertEqual(connection.version.split(".")[0], os.environ["RELEASE"])

    def test_by_service(self):
        self.works(connect())

    def test_by_sid(self):
        self.works(connect(service_name=None, sid="ORCL"))

    def test_redirected(self):
        self.works(connect("REDIRECT_PORT"))

    def test_over_tls(self):
        trust = ssl.create_default_context(cafile=os.environ["CERTIFICATE"])
        self.works(connect("TLS_PORT", protocol="tcps", host="localhost", ssl_context=trust))

    def test_wrong_password(self):
        self.assertRaisesRegex(oracledb.Error, "ORA-01017", connect, password="Secret")

    def test_unknown_service_and_sid(self):
        self.assertRaisesRegex(oracledb.Error, "DPY-6001", connect, service_name="XE")
        self.assertRaisesRegex(oracledb.Error, "DPY-6003", connect, service_name=None, sid="XE")


class Asking(unittest.TestCase):
    def setUp(self):
        self.connection = connect()

    def rows(self, sql, *binds):
        return rows(self.connection, sql, *binds)

    def fails(self, sql, error):
        self.assertRaisesRegex(oracledb.Error, error, self.rows, sql)

    def still_works(self):
        self.assertEqual(self.rows("select * from late"), [(1,)])

    def test_every_type(self):
        time = datetime(2024, 2, 29, 23, 59, 58, 123456)
        row = (
            Decimal("-1234567890123456789012345678.0123456789"), "grüß 🌊", "水位 🌊", "long",
            time.replace(microsecond=0), time, time, b"\x00\x01\xff", 1.5, -0.1, oracledb.IntervalYM(-1, -2),
            timedelta(days=1, hours=2, minutes=3, seconds=4.5), "AAAR3sAAEAAAACXAA/",
        )  # fmt: skip
        self.assertEqual(self.rows("select * from every_type"), [row, row, (None,) * len(row)])

    def test_binds_and_running_again(self):
        for number in (Decimal("-0.00123"), Decimal(2**64), Decimal(0)):
            binds = (number, "ü", datetime(1999, 12, 31, 1, 2, 3), b"\x07", timedelta(days=2, seconds=1), None)
            self.assertEqual(self.rows("select :1, :2, :3, :4, :5, :6 from dual", *binds), [binds])

    def test_long_request(self):
        binds = ("x" * 50_000, "short")
        self.assertEqual(self.rows("select :1, :2 from dual" + " " * 200_000, *binds), [binds])

    def test_many_rows(self):
        self.assertEqual(self.rows("select * from series"), [(n, f"group {n // 7}") for n in range(5000)])

    def test_lobs(self):
        row = (1, "ä🌊" * 50_000, "水🌊" * 1000, bytes([29]) * 70_000)
        for _ in range(2):
            self.assertTrue(self.rows("select * from lobs") == [row, row, (None,) * len(row)])

    def test_block(self):
        for binds in [(1, "one"), (2, "two"), (3, "a longer one")]:
            self.connection.cursor().execute("begin remember(:1, :2); end;", binds)
            self.assertEqual(self.rows("select * from remembered"), [binds])

    def test_piggybacks(self):
        self.connection.module, self.connection.current_schema = "module", "SHOP"
        self.connection.ping()
        self.connection.commit()
        self.still_works()

    def test_errors(self):
        self.fails("select * from nowhere", "ORA-00942: table or view does not exist")
        self.fails("select * from too_old", "ORA-01555")
        self.still_works()

    def test_time_out(self):
        # The driver gives the break no longer than the call, so a loaded machine needs a longer time-out.
        for milliseconds in (100, 400, 1600, 6400, 25600):
            self.connection = connect()
            self.connection.call_timeout = milliseconds
            with self.assertRaises(oracledb.Error) as raised:
                self.rows("select * from slow")
            if self.connection.is_healthy():
                break
        self.assertIn("DPY-4024", str(raised.exception))
        self.connection.call_timeout = 0
        self.still_works()

    def test_cut(self):
        self.fails("select * from cut", "DPY-4011")


if __name__ == "__main__":
    # The driver leaves the socket of a refused connect open.
    unittest.main(warnings="ignore")
