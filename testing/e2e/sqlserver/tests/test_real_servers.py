"""Behaviours that vendors and other connectors report of real servers, which the double has as switches."""

# suite: part=sqlserver-long only=.Long. full

import json
import re
import subprocess

from testing.e2e.real_servers import demo, sqlserver
from testing.e2e.sqlserver.tests.harness import PASSWORD, READER, certificate, new_folder
from testing.e2e.sqlserver.tests.test_migrations import MigrationTest


class RealServerTest(MigrationTest):
    def doctor(self):
        return " ".join(self.cli("doctor").split())

    def status(self):
        return json.dumps(self.connector.rest("GET", "/status"), ensure_ascii=False)

    def url(self, database=""):
        return f"sqlserver://{READER}:{PASSWORD}@127.0.0.1:{self.address.port}/{database or self.name}?encrypt=disable"


class Switched(RealServerTest):
    def test_later_pages_do_not_scan_earlier_rows(self):
        self.use_own_double(seeks_in_or=0)
        rows = ", ".join(f"({n // 2}, {n})" for n in range(60))
        self.table("t", "a int NOT NULL, id int NOT NULL, PRIMARY KEY (a, id)", rows)
        self.start({"incremental.snapshot.chunk.size": "5", "streaming.fetch.size": "5"})
        self.sql("INSERT INTO t VALUES " + ", ".join(f"(99, {n})" for n in range(100, 160)))
        self.assertEqual(self.ids("rc"), [f"r{n}" for n in range(60)] + [f"c{n}" for n in range(100, 160)])
        pages = [scanned for text, scanned in self.statements() if re.search(r"\[a\] >|UNION ALL SELECT \*", text)]
        self.assertGreater(len(pages), 20)
        self.assertLess(max(pages), 15)

    def test_a_switch_causes_a_second_read_and_a_rebuild_does_not(self):
        self.table("t", "id int PRIMARY KEY", "(1)")
        self.sql("CREATE TABLE archive (id int PRIMARY KEY); CREATE TABLE staging (id int PRIMARY KEY)")
        self.sql("INSERT INTO staging VALUES (2)")
        self.start()
        self.sql("ALTER TABLE t REBUILD")
        self.assertEqual(self.events("t").count("snapshot_begin"), 1)
        self.sql("ALTER TABLE t SWITCH TO archive")
        self.assertEqual(self.copy("t"), [])
        self.sql("ALTER TABLE staging SWITCH TO t")
        self.assertEqual(self.copy("t"), [{"id": 2}])
        self.assertEqual(self.events("t").count("snapshot_begin"), 3)
        # The table has rows before and after, so only cdc.ddl_history shows these two.
        self.stop()
        self.sql("ALTER TABLE t SWITCH TO staging; ALTER TABLE archive SWITCH TO t")
        self.connector.resume()
        self.connector.wait("the task runs", lambda: "waiting for changes" in self.status())
        self.assertEqual(self.copy("t"), [{"id": 1}])

    def test_a_temporal_table_has_debeziums_period_end(self):
        period = (
            "since datetime2 GENERATED ALWAYS AS ROW START, till datetime2 GENERATED ALWAYS AS ROW END HIDDEN, "
            "PERIOD FOR SYSTEM_TIME (since, till)"
        )
        self.sql(f"CREATE TABLE t (id int PRIMARY KEY, {period}) WITH (SYSTEM_VERSIONING = ON)")
        self.sql("INSERT INTO t (id) VALUES (1)")
        self.session.enable("t")
        self.create({"debezium.defaults": "true", "value.converter.schemas.enable": "false"})
        topic = f"{self.name}.{self.name}.dbo.t"
        [record] = self.connector.wait("the row arrives", lambda: self.connector.records(topic))
        self.assertEqual(record.value.get("payload", record.value)["after"]["till"], -4852116231933722724)
        self.connector.wait("the status warns", lambda: "overflowed" in self.status())


class Long(RealServerTest):
    def test_an_agent_that_never_ran_is_reported(self):
        self.use_own_double(agent=0)
        self.server.rest("POST", "/connectors", {"name": self.name, "config": self.config()})
        self.follow()
        self.sql("EXEC sim.switch 'clock_shift', '3600'")
        self.assertRegex(self.doctor(), "SQLSERVER_CAPTURE_STOPPED.*MSSQL_AGENT_ENABLED")
        self.sql("EXEC sim.switch 'agent', '1'; EXEC sys.sp_cdc_start_job")
        self.captured()
        self.assertNotIn("SQLSERVER_CAPTURE_STOPPED", self.doctor())

    def test_a_wildcard_name_and_a_redirect_to_an_instance(self):
        authority, cert, key = certificate("*.shop.test")
        self.use_own_double("--cert", cert, "--key", key, "--force-tls", redirect="127.0.0.1\\node7")
        tls = {"driver.encrypt": "mandatory", "driver.trustStore": authority, "driver.loginTimeout": "30"}
        self.start(tls | {"database.hostNameInCertificate": "*.shop.test", "driver.multiSubnetFailover": "true"})
        self.assertIn(("127.0.0.1\\node7",), self.sql("SELECT server_name FROM sim.login_names"))
        self.use(self.address)
        self.assertIn("SQLSERVER_LOGIN", self.refusal(tls | {"driver.hostNameInCertificate": "*.other.test"}))

    def test_a_column_with_another_collation_is_reported_until_it_is_unicode(self):
        self.use_own_double(damages_text=1)
        self.table("t", "id int PRIMARY KEY, city varchar(9) COLLATE Cyrillic_General_CI_AS")
        self.start()
        self.sql("INSERT INTO t VALUES (1, N'Минск')")
        self.assertEqual(self.replica()[1]["city"], "?????")
        for report in (self.doctor(), self.status()):
            self.assertIn("city (Cyrillic_General_CI_AS)", report)
        self.sql("ALTER TABLE t ALTER COLUMN city nvarchar(9)")
        self.barrier()
        self.sql("INSERT INTO t VALUES (2, N'Минск')")
        self.assertEqual(self.replica()[2]["city"], "Минск")
        self.assertNotIn("collation", self.doctor() + self.status())

    def test_a_lost_value_of_a_deleted_row_is_absent(self):
        self.use_own_double(loses_deleted_bits=1)
        self.table("t", "id int PRIMARY KEY, is_paid bit NOT NULL", "(1, 1)")
        self.start()
        self.sql("DELETE t")
        self.assertEqual(self.changes(), [("d", {"id": 1}, None)])

    def test_a_change_table_without_command_ids_stops_the_task(self):
        self.use_own_double()
        self.start()
        self.sql("EXEC sim.switch 'command_id_column', '0'")
        self.mark()
        self.assertIn("SQLSERVER_OUTDATED", self.connector.failure())
        self.assertIn("sp_cdc_vupgrade", self.cli("capture", self.url(), "--name", "other", "--count", "0"))
        self.sql("EXEC sys.sp_cdc_vupgrade")
        self.cli("connector", "restart", self.name)
        self.assertEqual(self.records(), [])

    def test_remedies_fit_the_platform(self):
        procedures = {"rdsadmin": "rds_cdc_enable_db", "gcloud_cloudsqladmin": "gcloudsql_cdc_enable_db"}
        for marker, procedure in procedures.items():
            self.use_own_double()
            self.sql(f"EXEC sys.sp_cdc_disable_db; CREATE DATABASE {marker}")
            remedy = f"EXEC msdb.dbo.{procedure} N'{self.name}'"
            self.assertIn(remedy, self.cli("capture", self.url(), "--count", "0"))
            self.sql(remedy)

    def test_azure_is_not_told_to_start_an_agent(self):
        self.use_own_double()
        self.start({"capture.stall.timeout.ms": "500"})
        self.sql("EXEC sim.switch 'engine_edition', '5'; EXEC sys.sp_cdc_stop_job")
        self.addCleanup(self.sql, "EXEC sim.switch 'engine_edition', '3'")
        report = self.connector.wait("it is reported", lambda: "CAPTURE_STOPPED" in (text := self.doctor()) and text)
        self.assertNotRegex(report, r"Agent|USE \[")
        self.mark()
        self.sql(re.search(r"/\*.*?\*/ EXEC sys.sp_cdc_scan", report)[0])
        self.connector.wait("the change arrives", lambda: self.has("c", "zz_marker"))

    def test_azure_has_its_retention_in_the_database(self):
        self.use_own_double()
        self.session.switch(engine_edition=5)
        self.addCleanup(self.session.switch, engine_edition=3)
        self.start()
        self.connector.wait("the status has it", lambda: '"log_retention_seconds": "259200"' in self.status())

    def test_the_manuals_script_and_the_demo_with_a_containers_certificate(self):
        folder = new_folder()
        create = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=SSL_Self_Signed_Fallback -keyout key -out cert"
        subprocess.run(create.split(), cwd=folder, check=True, capture_output=True)
        self.use_own_double("--cert", str(folder / "cert"), "--key", str(folder / "key"))
        self.sql("DROP LOGIN highwater")

        url = sqlserver.prepare(self.address)
        self.assertIn(sqlserver.TRUST, self.cli("capture", url.partition("?")[0], "--count", "0"))
        demo.play(url, "dbo", self.address.session("Shop").run)
