"""The servers that the tests share, and a database and a connector for each test."""

import atexit
import os
import secrets
import shutil
import subprocess
import tempfile
import unittest
from functools import cache
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from testing.e2e.sqlserver.sqlserver_pipeline import TIMEOUT, Connector
from testing.support.server import RestError, Server, build
from testing.support.sqlserver_database import Address, Double, quoted, text
from testing.support.waiting import wait_until

URL = os.environ.get("HW_SQLSERVER_URL", "")
READER, PASSWORD = f"highwater_test_{secrets.token_hex(4)}", f"Aa1-{secrets.token_hex(12)}"
# Matches the connector's query for a page of changes.
PAGE = r"__\$update_mask"
WORKER = '[worker]\nexactly_once_source_support = "{}"\noffset_flush_interval_ms = {}\n'
FOLDER = Path(tempfile.mkdtemp(prefix="highwater-sqlserver-"))
atexit.register(shutil.rmtree, FOLDER, ignore_errors=True)


def new_folder():
    return Path(tempfile.mkdtemp(dir=FOLDER))


def add_reader(address):
    address.session().run(f"CREATE LOGIN {READER} WITH PASSWORD = '{PASSWORD}'")
    return address


@cache
def shared_address():
    if not URL:
        atexit.register((double := Double(new_folder())).stop)
    address = add_reader(Address.parse(URL) if URL else double.address)
    atexit.register(lambda: address.session().run(f"DROP LOGIN {READER}"))
    return address


@cache
def binary():
    return build()


@cache
def shared_server():
    server = Server(binary(), new_folder())
    atexit.register(server.kill)
    server.configure(WORKER.format("disabled", 100))
    server.start()
    return server


def certificate(name="localhost"):
    """Returns the paths of a new authority's certificate, and of a certificate for a DNS name and its key."""
    folder = new_folder()
    create = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    authority = ["-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.pem"]
    leaf = ["-subj", "/CN=localhost", "-keyout", "key.pem", "-out", "cert.pem", "-CA", "ca.pem", "-CAkey", "ca.key"]
    leaf += ["-addext", f"subjectAltName=DNS:{name}", "-addext", "basicConstraints=CA:FALSE"]
    for options in (authority, leaf):
        subprocess.run([*create, *options], cwd=folder, check=True, capture_output=True)
    return [str(folder / name) for name in ("ca.pem", "cert.pem", "key.pem")]


class SourceTest(unittest.TestCase):
    """Each test has a database with the captured table zz_marker, whose rows show how far the connector is."""

    maxDiff = 3000

    def setUp(self):
        self.server = shared_server()
        self.use(shared_address())

    def use(self, address):
        self.address, self.markers = address, 0
        self.name, self.session = self.new_database()
        self.sql = self.session.run

    def use_own_double(self, *options, **switches):
        """Continues on a new double, whose switches affect no other test."""
        double = Double(new_folder(), *options)
        self.addCleanup(double.stop)
        if switches:
            double.admin.switch(**switches)
        self.use(add_reader(double.address))

    def use_own_server(self, exactly_once="disabled", flush_ms=100):
        self.server = Server(binary(), new_folder())
        self.addCleanup(self.server.kill)
        self.server.configure(WORKER.format(exactly_once, flush_ms))
        self.server.start()

    def new_database(self):
        name = f"highwater_test_{secrets.token_hex(4)}"
        session = self.address.create_database(name, READER)
        self.addCleanup(self.drop_database, name, session)
        session.run("CREATE TABLE zz_marker (id int PRIMARY KEY)")
        session.enable("zz_marker")
        return name, session

    @staticmethod
    def drop_database(name, session):
        session.run("EXEC sys.sp_cdc_disable_db")
        session.run("USE master")
        session.run(f"ALTER DATABASE {name} SET SINGLE_USER WITH ROLLBACK IMMEDIATE")
        session.run(f"DROP DATABASE {name}")
        session.close()

    def table(self, name, columns, rows="", **options):
        """Creates and fills a table, and then captures it."""
        self.sql(f"CREATE TABLE {quoted(name)} ({columns})")
        if rows:
            self.sql(f"INSERT INTO {quoted(name)} VALUES {rows}")
        self.session.enable(name, **options)

    def config(self, settings=None):
        drivers = parse_qsl(urlsplit(URL).query) if URL else [("encrypt", "disable")]
        return self.address.settings(self.name) | {
            "connector.class": "sqlserver",
            "topic.prefix": self.name,
            "database.user": READER,
            "database.password": PASSWORD,
            "poll.interval.ms": "20",
            "driver.encrypt": "true",
            **{f"driver.{key}": value for key, value in drivers},
            **(settings or {}),
        }

    def create(self, settings=None):
        self.captured()
        self.server.rest("POST", "/connectors", {"name": self.name, "config": self.config(settings)})
        self.follow()

    def follow(self):
        self.connector = Connector(self.server, self.name)
        self.addCleanup(self.connector.rest, "DELETE")

    def start(self, settings=None):
        """Creates the connector, and waits for the end of the snapshot, which reads zz_marker last."""
        self.create(settings)
        self.connector.wait("the snapshot ends", lambda: self.has("snapshot_end", "zz_marker"))

    def refusal(self, settings=None):
        """Returns the error with which a new connector is rejected or fails."""
        try:
            self.create(settings)
        except RestError as error:
            return str(error)
        return self.connector.failure()

    def has(self, op, table):
        return any(it.op == op and it.value["source"]["table"] == table for it in self.connector.records())

    def mark(self):
        self.markers += 1
        self.sql(f"INSERT INTO zz_marker VALUES ({self.markers})")

    def captured(self):
        """Waits until the capture job has copied every commit so far. Returns the LSN of a marker after them."""
        self.mark()
        query = f"SELECT __$start_lsn FROM cdc.dbo_zz_marker_CT WHERE id = {self.markers}"
        return wait_until("the capture job runs", lambda: self.sql(query), TIMEOUT, every=0.02)[0][0]

    def records(self, ops="cud"):
        """Waits until every commit so far is delivered. Returns the trail's records, without the markers."""
        self.mark()

        def arrived():
            records = self.connector.records()
            is_done = any(
                it.value["source"]["table"] == "zz_marker" and it.key == {"id": self.markers} for it in records
            )
            return records if is_done else []

        records = self.connector.wait("the marker arrives", arrived)
        return [it for it in records if it.op in list(ops) and it.value["source"]["table"] != "zz_marker"]

    def changes(self, ops="cud"):
        """Returns the operation, the old row and the new row of each record."""
        return [(it.op, it.value["before"], it.value["after"]) for it in self.records(ops)]

    def ids(self, ops="cud"):
        """Returns each record as its operation and the id of its newest image, such as "c1"."""
        return [f"{op}{(after or before)['id']}" for op, before, after in self.changes(ops)]

    def replica(self, key="id"):
        """Returns the rows that a consumer has after applying the trail of one table."""
        rows = {}
        for _, before, after in self.changes("rcud"):
            old = rows.pop(before[key], {}) if before else {}
            if after:
                rows[after[key]] = old | after
        return rows

    def stop(self):
        """Stops the connector once its stored offset covers every commit so far."""
        lsn = self.captured().hex()
        self.connector.wait(
            "the offset is stored", lambda: self.connector.offset().get("commit_lsn", "").replace(":", "") >= lsn
        )
        self.connector.stop()

    @staticmethod
    def cleanup(instance):
        """Returns the T-SQL that removes all of an instance's changes before the newest commit."""
        return f"""DECLARE @mark binary(10) = sys.fn_cdc_get_max_lsn();
            EXEC sys.sp_cdc_cleanup_change_table @capture_instance = '{instance}', @low_water_mark = @mark;"""

    def on_statement(self, pattern, run, **options):
        named = "".join(f", @{name} = {value}" for name, value in options.items())
        self.sql(f"EXEC sim.on_statement @pattern = {text(pattern)}, @run = {text(run)}{named}")

    def hooks_ran(self):
        return not self.sql("SELECT 1 FROM sim.hooks WHERE database_name = DB_NAME()")

    def statements(self):
        """Returns the text of each statement that the connector has sent, and the rows that it scanned."""
        return self.sql("SELECT text, scanned FROM sim.statements WHERE database_name = DB_NAME() ORDER BY id")

    def cli(self, *arguments):
        """Returns the output of a command."""
        done = self.server.run(arguments)
        return done.stdout + done.stderr
