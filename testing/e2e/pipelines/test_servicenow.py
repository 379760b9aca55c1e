"""Pipelines from a simulated ServiceNow instance."""

# suite: part=pipelines/servicenow-long only=.Long. full
# suite: full

import contextlib
import json
import os
import re
import select
import shutil
import socket
import socketserver
import ssl
import subprocess
import tempfile
import threading
import unittest
from pathlib import Path

from testing.e2e.consumers import retention
from testing.e2e.pipelines.tail import events_until
from testing.support.barrier import await_barrier
from testing.support.mysql import Database
from testing.support.postgres_source import Cluster
from testing.support.server import Server
from testing.support.servicenow_instance import PASSWORD, USER, Instance, build
from testing.support.waiting import wait_until

FUTURE = "2099-01-01 00:00:00"
SETTINGS = ("--set", "snow.source.poll.interval.ms=200", "--set", "snow.source.batch.size=4")


class TlsProxy(socketserver.ThreadingTCPServer):
    """Serves the simulator over TLS."""

    daemon_threads = True

    def __init__(self, address, certificate, key):
        super().__init__(("127.0.0.1", 0), None)
        self.upstream = address.rsplit(":", 1)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(certificate, key)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, _):
        with (
            contextlib.suppress(OSError),
            self.tls.wrap_socket(request, server_side=True) as client,
            socket.create_connection(self.upstream) as upstream,
        ):
            while True:
                sender = select.select([client, upstream], [], [])[0][0]
                if not (data := sender.recv(1 << 16)):
                    return
                (upstream if sender is client else client).sendall(data)


class Case(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)

    def setUp(self):
        self.cluster.run("DROP DATABASE IF EXISTS copy WITH (FORCE); CREATE DATABASE copy")
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        binary, simulator = build()
        self.instance = Instance(simulator, os.devnull)
        self.addCleanup(self.instance.stop)
        cells = {"priority": "3", "active": "true", "due_date": "2026-03-04 05:06:07"}
        self.instance.steer("fill", {"table": "incident", "rows": 10, "per_second": 3, "cells": cells})
        self.source = f"servicenow://{USER}@{self.instance.address}"
        self.target = f"postgres://open@127.0.0.1:{self.cluster.port}/copy"
        self.lake = self.folder / "lake"
        self.lake.mkdir()
        self.server = Server(binary, self.folder)
        self.server.configure(f'worker.allowed_paths = ["{self.lake}"]\nworker.allowed_env = ["SERVICENOW_PASSWORD"]\n')
        self.addCleanup(self.server.stop)
        self.serve()

    def environment(self):
        return self.server.environment() | {"SERVICENOW_PASSWORD": PASSWORD}

    def serve(self):
        self.server.spawn(env=self.environment())
        wait_until("Highwater answers", self.server.answers)

    def highwater(self, *arguments, succeeds=True):
        done = self.server.run(arguments, env=self.environment())
        self.assertEqual(done.returncode == 0, succeeds, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def replicate(self, *more, tables="incident", target=None):
        urls = self.source, target or self.target
        return self.highwater("replicate", *urls, "--tables", tables, "--until-caught-up", *SETTINGS, *more)

    def write(self, row, table="incident", **cells):
        self.instance.steer("write", {"table": table, "id": row, "cells": cells})

    def delete(self, row):
        self.instance.ask("DELETE", f"/api/now/table/incident/{row}")

    def sql(self, statement):
        return self.cluster.run(statement, "copy")

    def cell(self, row, column):
        return self.sql(f"SELECT {column} FROM incident WHERE sys_id = '{row}'")

    def types(self, *columns):
        return self.sql(f"SELECT {', '.join(f'pg_typeof({it})' for it in columns)} FROM incident LIMIT 1")

    def versions(self, row):
        """Returns the number of records of a row in the trail."""
        kcat = ["kcat", "-C", "-b", self.server.kafka, "-t", "servicenow", "-e", "-q", "-f", "%k\n"]
        keys = subprocess.run(kcat, capture_output=True, text=True, timeout=60, check=True).stdout
        return keys.count(f'"{row}"')


class Copy(Case):
    def test_a_typed_copy_follows_changes_deletes_fields_and_future_rows(self):
        self.write("u1", "sys_user", name="Ada")
        self.write("gone", state="1")
        self.write("ahead", state="1", sys_updated_on=FUTURE)
        said = self.replicate(tables="incident,sys_user")
        self.assertIn("deletes are captured from sys_audit_delete for incident, sys_user", said)
        self.assertEqual(self.types("priority", "active", "due_date"), "integer|boolean|timestamp with time zone")
        self.assertEqual(self.sql("SELECT count(*), count(*) FILTER (WHERE active) FROM incident"), "12|10")
        self.assertEqual(self.sql("SELECT name FROM sys_user"), "Ada")

        self.delete("gone")
        self.write("new", state="2")
        self.write("ahead", state="5", sys_updated_on=FUTURE)
        field = {"table": "incident", "field": "u_cost", "internal_type": "decimal", "default": "1.50"}
        self.instance.steer("define", field)
        self.replicate(tables="incident,sys_user")
        self.assertEqual([self.cell(row, "state") for row in ("gone", "new", "ahead")], ["", "2", "5"])
        self.assertEqual(self.sql("SELECT count(*), sum(u_cost) FROM incident"), "12|18.00")
        self.highwater("verify", self.source, self.target, "--tables", "incident,sys_user")


class Long(Case):
    def marks(self):
        return re.findall(r'"op":"(gap|snapshot_begin)"', self.highwater("topic", "read", "servicenow"))

    def test_a_start_over_leaves_a_gap(self):
        self.replicate()
        self.highwater("connector", "stop", "servicenow")
        self.server.rest("DELETE", "/connectors/servicenow/offsets")
        self.highwater("connector", "resume", "servicenow")
        self.replicate()
        self.assertEqual(self.marks(), ["snapshot_begin", "gap", "snapshot_begin"])

    def test_a_lost_data_folder_leaves_a_gap(self):
        self.write("gone", state="1")
        self.replicate()
        self.server.stop()
        shutil.rmtree(self.server.home.data)
        self.delete("gone")
        self.serve()
        self.replicate("--recover", "--yes", "--reveal-missing")
        self.assertEqual((self.marks(), self.cell("gone", "count(*)")), (["gap", "snapshot_begin"], "0"))

    def test_a_future_row_arrives_once_per_version_across_a_crash(self):
        self.replicate()
        self.write("ahead", state="1", sys_updated_on=FUTURE)
        self.replicate()
        self.server.kill()
        self.write("meanwhile", state="2")
        self.serve()
        self.replicate()
        self.assertEqual((self.versions("ahead"), self.cell("meanwhile", "state")), (1, "2"))
        self.write("ahead", state="3", sys_updated_on=FUTURE)
        self.replicate()
        self.assertEqual((self.versions("ahead"), self.cell("ahead", "state")), (2, "3"))

    def test_a_user_without_the_dictionary_and_deletes_gets_text_and_is_told(self):
        self.instance.steer("switches", {"forbidden_tables": ["sys_dictionary", "sys_db_object", "sys_audit_delete"]})
        self.write("gone", state="1")
        said = self.replicate()
        self.assertIn("deletes are not captured for incident", said)
        self.assertIn("fields of incident are text", said)
        self.assertEqual(self.types("priority"), "text")
        self.delete("gone")
        self.instance.steer("switches", {})
        self.replicate()
        self.assertEqual((self.cell("gone", "state"), self.types("priority")), ("", "text"))

    def test_a_delete_in_an_extension_arrives_without_the_hierarchy(self):
        self.instance.steer("define", {"table": "incident", "field": "sys_class_name", "internal_type": "string"})
        self.instance.steer("switches", {"forbidden_tables": ["sys_db_object"]})
        self.write("child", state="1", sys_class_name="u_outage")
        self.replicate()
        self.server.kill()
        self.instance.steer("tamper", {"table": "incident", "id": "child"})
        self.write("audit", "sys_audit_delete", tablename="u_outage", documentkey="child")
        self.serve()
        self.replicate()
        self.assertEqual(self.sql("SELECT count(*) FROM incident"), "10")

    def test_updates_arrive_once_their_timestamp_is_readable(self):
        hidden = {"forbidden_tables": ["sys_dictionary"], "hidden_columns": ["incident.sys_updated_on"]}
        self.instance.steer("switches", hidden)
        self.write("old", state="1", sys_created_on="2020-01-01 00:00:00")
        self.assertIn("updates are not captured", self.replicate())
        self.write("old", state="2")
        self.instance.steer("switches", {})
        self.replicate()
        self.assertEqual(self.cell("old", "state"), "2")
        self.write("old", state="3")
        self.replicate()
        self.assertEqual(self.cell("old", "state"), "3")

    def test_verify_finds_changes_without_a_trace_and_only_a_snapshot_removes_rows(self):
        for row in "changed", "deleted", "hidden":
            self.write(row, category=row)
        self.replicate()
        self.instance.steer("tamper", {"table": "incident", "id": "changed", "cells": {"state": "9"}})
        self.instance.steer("tamper", {"table": "incident", "id": "deleted"})
        self.instance.steer("switches", {"hidden_rows": {"incident": "category=hidden"}})
        said = self.highwater("verify", self.source, self.target, "--tables", "incident", succeeds=False)
        for row in "changed", "deleted", "hidden":
            self.assertIn(row, said)
        self.instance.steer("define", {"table": "incident", "field": "u_new", "internal_type": "string"})
        self.replicate()
        self.assertEqual(self.sql("SELECT count(*) FROM incident"), "13")
        self.highwater("snapshot", "servicenow", "incident", "--wait")
        self.replicate()
        self.assertEqual((self.sql("SELECT count(*) FROM incident"), self.cell("changed", "state")), ("11", "9"))

    def test_each_copy_has_its_own_exclusions_and_repairs(self):
        self.write("u1", "sys_user", name="Ada")
        self.write("gone", state="1", category="private")
        self.cluster.run("DROP DATABASE IF EXISTS narrow WITH (FORCE); CREATE DATABASE narrow")

        def apply(column, succeeds=True):
            source = {"url": self.source, "password": "${env:SERVICENOW_PASSWORD}", "tables": ["incident", "sys_user"]}
            lists = {"exclude_tables": ["sys_user"], "exclude_columns": [column]}
            destinations = {"whole": {"url": self.target}, "feed": {"stream": {}} | lists}
            destinations["narrow"] = {"url": self.target.replace("/copy", "/narrow")} | lists
            pipeline = {"name": "itsm", "source": source, "destinations": destinations}
            (self.folder / "itsm.yaml").write_text(json.dumps(pipeline))
            return self.highwater("pipeline", "apply", "itsm.yaml", succeeds=succeeds)

        self.assertIn("did you mean incident.category?", apply("incident.categry", succeeds=False))
        apply("incident.category")
        self.highwater("pipeline", "verify", "itsm")
        self.assertEqual(self.cell("gone", "category"), "private")
        self.assertEqual(self.cluster.run("SELECT to_regclass('sys_user')", "narrow"), "")
        self.assertNotIn("private", self.cluster.run("SELECT * FROM incident", "narrow"))
        self.write("gone", short_description="the last one", category="private")
        self.assertNotRegex(events_until(self.server, "itsm-feed", "the last one"), "private|Ada")
        self.highwater("pipeline", "verify", "itsm")

        self.instance.steer("tamper", {"table": "incident", "id": "gone"})
        repair = "pipeline", "repair", "itsm", "--destination", "whole", "--recheck", "0s"
        self.assertIn("an access rule hides", self.highwater(*repair, succeeds=False))
        self.assertEqual(self.sql("SELECT count(*) FROM incident"), "11")
        self.highwater(*repair, "--yes")
        self.assertEqual(self.sql("SELECT count(*) FROM incident"), "10")
        self.assertEqual(self.cluster.run("SELECT count(*) FROM incident", "narrow"), "11")

    def test_the_server_compares_through_its_own_certificate_authority(self):
        key, certificate = str(self.lake / "key.pem"), str(self.lake / "certificate.pem")
        names = "-subj /CN=instance -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false"
        create = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes {names}".split()
        subprocess.run([*create, "-keyout", key, "-out", certificate], check=True, capture_output=True)
        proxy = TlsProxy(self.instance.address, certificate, key)
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        self.source = f"servicenow://{USER}@127.0.0.1:{proxy.server_address[1]}?sslmode=verify-full"
        self.replicate("--set", f"snow.tls.truststore.path={certificate}")
        self.highwater("pipeline", "verify", "servicenow")

    def test_a_snapshot_passes_whole_pages_of_hidden_rows(self):
        self.instance.steer("fill", {"table": "incident", "rows": 60, "per_second": 9, "cells": {"category": "x"}})
        self.instance.steer("switches", {"hidden_rows": {"incident": "category=x"}})
        self.assertIn("SNOW_ROWS_HIDDEN", self.replicate() + self.highwater("connector", "show", "servicenow"))
        self.assertEqual(self.sql("SELECT count(*) FROM incident"), "10")

    def test_a_commands_own_snapshot_keeps_hidden_rows(self):
        self.write("hidden", category="x")
        self.replicate()
        self.instance.steer("switches", {"hidden_rows": {"incident": "category=x"}})
        route = "/highwater/v1/connectors/servicenow/snapshots?automatic=gap"
        self.server.rest("POST", route, {"tables": ["incident"]})

        arguments = "replicate", self.source, self.target, "--tables", "incident", "--until-caught-up", *SETTINGS
        self.assertIn("highwater pipeline repair servicenow", self.highwater(*arguments, succeeds=False))
        self.assertIn("has hidden rows", self.highwater("connector", "show", "servicenow-sink"))
        self.assertEqual(self.cell("hidden", "category"), "x")

        self.instance.steer("switches", {"hidden_rows": {}})
        self.highwater("snapshot", "servicenow", "incident", "--wait")
        self.replicate()

    def test_a_value_of_another_type_stops_until_its_field_is_text(self):
        self.replicate()
        self.write("odd", priority="high")
        wait_until("the task fails", lambda: "snow.text.fields" in self.highwater("connector", "show", "servicenow"))
        self.replicate("--set", "snow.text.fields=priority")
        self.assertEqual((self.cell("odd", "priority"), self.types("priority")), ("high", "text"))

    def test_a_guided_stream_has_a_history_and_a_snapshot_after_retention(self):
        self.write("ticket", state="1")
        request = {"source": self.source, "password": PASSWORD, "tables": ["incident"], "name": "itsm"}
        self.server.rest("POST", "/highwater/v1/pipelines", request | {"destination": {"type": "stream"}})
        await_barrier(self.server, "itsm")
        self.write("ticket", state="2")
        await_barrier(self.server, "itsm")
        self.assertIn("2 changes", self.highwater("history", "itsm", "public.incident", "ticket"))
        retention.delete_before(self.server.kafka, "itsm", retention.end_offset(self.server.kafka, "itsm"))
        rows = self.highwater("stream", "tail", "itsm", "--begin", "snapshot", "--count", "12")
        self.assertRegex(rows, "sys_id=ticket .* state=2 ")

    def test_a_copy_in_mysql_is_equal(self):
        mysql = Database()
        mysql.start()
        self.addCleanup(mysql.stop)
        mysql.run("CREATE DATABASE copy; CREATE USER app IDENTIFIED BY 'pw'; GRANT ALL ON *.* TO app")
        for kind, value in ("decimal", "-1.50"), ("float", "0.1"), ("glide_date", "9999-12-31"), ("longint", "7"):
            field = {"table": "incident", "field": f"u_{kind}", "internal_type": kind, "default": value}
            self.instance.steer("define", field)
        target = f"mysql://app:pw@127.0.0.1:{mysql.port}/copy"
        self.replicate(target=target)
        self.assertEqual(mysql.run("SELECT count(*) FROM incident WHERE u_decimal = -1.5", "copy"), "10")
        self.highwater("verify", self.source, target, "--tables", "incident")

    def test_mistakes_are_rejected_before_anything_is_created(self):
        for flags, expected in [
            ((), "SNOW_TABLES"),
            (("--tables", "incidnet"), "incidnet"),
            (("--tables", "incident", "--exclude-columns", "incident.numbr"), "numbr"),
        ]:
            self.assertIn(expected, self.highwater("replicate", self.source, self.target, *flags, succeeds=False))
        self.assertEqual(self.server.rest("GET", "/connectors"), [])

    def test_a_file_copies_into_iceberg_without_an_excluded_field(self):
        secret = self.lake / "url"
        secret.write_text(self.source.replace("@", f":{PASSWORD}@"))
        source = {"url": f"${{file:{secret}}}", "tables": ["inc*"]}
        source["exclude_columns"] = ["incident.priority", "incident.u_later?"]
        pipeline = {"name": "itsm", "source": source, "destinations": {"lake": {"url": f"iceberg:{self.lake}"}}}
        (self.folder / "itsm.yaml").write_text(json.dumps(pipeline))
        self.highwater("pipeline", "apply", "itsm.yaml")
        self.highwater("pipeline", "verify", "itsm")
        self.assertIn(source["url"], self.highwater("pipeline", "export", "itsm"))
        self.assertIn(f"servicenow://{USER}@", self.highwater("pipeline", "show", "itsm"))
        self.assertNotIn("********", str(self.server.rest("GET", "/connectors/itsm/config")))
        metadata = "".join(path.read_text() for path in self.lake.glob("public/incident/metadata/*.json"))
        self.assertIn('"timestamptz"', metadata)
        self.assertNotIn('"priority"', metadata)

    def test_the_envelopes_of_the_plain_source_reach_both_table_sinks(self):
        self.write("gone", state="1")
        self.write("ahead", state="1", sys_updated_on=FUTURE)
        own = {"snow.source.emit.envelope": "true", "snow.table.incident.deletes": "true"}
        self.highwater("topic", "create", "incident")
        for name, config in {
            "plain": self.instance.source(["incident"]) | own | {"snow.source.poll.interval.ms": "200"},
            "sql": {"connector.class": "SqlSink", "topics": "incident", "connection.url": self.target},
            "lake": {"connector.class": "iceberg-sink", "topics": "incident", "iceberg.warehouse": str(self.lake)},
        }.items():
            self.server.rest("PUT", f"/connectors/{name}/config", config)
        wait_until("the row arrives", lambda: self.sql("SELECT to_regclass('incident')") and self.cell("gone", "state"))
        self.delete("gone")
        wait_until("the row is deleted", lambda: self.sql("SELECT count(*) FROM incident") == "10")
        wait_until("Iceberg has rows", lambda: list(self.lake.glob("public/incident/**/*.parquet")))
        self.assertIn("SNOW_FUTURE_ROWS", self.highwater("connector", "show", "plain"))
