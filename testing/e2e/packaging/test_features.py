"""A smaller build names each missing feature, and keeps the connectors that need one.

The test builds the smaller program, unless HW_SMALL_BINARY names one that has at most the feature `kafka`.
"""

# suite: part=packaging/features full compiles timeout=3600

import json
import os
from functools import cache

from testing.e2e.consumers import retention
from testing.e2e.pipelines.shop import ShopTest
from testing.support import cargo
from testing.support.health import assert_views_agree
from testing.support.mysql import CAPTURE, CAPTURE_PASSWORD, Database
from testing.support.server import build
from testing.support.waiting import wait_until

REFUSED = 3
SHORT_RETENTION = {"trail.retention.ms": 1}


@cache
def small_binary():
    if given := os.environ.get("HW_SMALL_BINARY"):
        return os.path.abspath(given)

    return os.path.join(cargo.build_smaller("small", "kafka"), "highwater")


class FeatureTest(ShopTest):
    def assert_names(self, feature, text):
        text = " ".join(text.split())
        self.assertIn(f"needs the Cargo feature {feature},", text)
        self.assertRegex(text, rf"cargo install .* --no-default-features --features [\w,]*{feature}")

    def refuses(self, feature, *arguments):
        output = self.highwater(*arguments, code=REFUSED)
        self.assertIn("FEATURE_MISSING", output)
        self.assert_names(feature, output)


class Requests(FeatureTest):
    def setUp(self):
        super().setUp()
        self.server.binary = small_binary()
        self.serve()

    def test_commands_and_files_name_the_feature(self):
        for scheme, feature in ("mariadb", "mysql"), ("mssql", "sqlserver"), ("oracle",) * 2, ("servicenow",) * 2:
            url = f"{scheme}://app@127.0.0.1:{self.cluster.port}/shop"
            self.refuses(feature, "capture", url)
            self.refuses(feature, "replicate", url, self.url("copy"))
            self.refuses(feature, "verify", url, self.url("copy"))
            self.refuses(feature, "cutover", url, self.url("copy"))
            self.write({"copy": self.login("copy")}, url=url)
            self.refuses(feature, "pipeline", "apply", self.file)

        lake = f"iceberg:{self.folder}/lake"
        self.refuses("iceberg", "replicate", self.url("shop"), lake)
        self.write({"lake": {"url": lake}})
        self.refuses("iceberg", "pipeline", "apply", self.file)

        self.refuses("oracle", "oracle", "setup-sql")
        self.refuses("servicenow", "servicenow", "translate", "--file", self.file)
        self.assertEqual(self.traces(), [])

    def test_rest_requests_name_the_feature(self):
        for name, feature in ("io.debezium.connector.mysql.MySqlConnector", "mysql"), ("iceberg-sink", "iceberg"):
            config = {"connector.class": name}
            for method, path, body, status in [
                ("POST", "/connectors", {"name": "new", "config": config}, 400),
                ("PUT", f"/connector-plugins/{name}/config/validate", config, 400),
                ("GET", f"/connector-plugins/{name}/config", None, 404),
            ]:
                response = self.server.request(method, path, body)
                self.assertEqual(response.status, status, response)
                self.assert_names(feature, response.json()["message"])

        self.assertNotIn("Iceberg", self.server.text("/connector-plugins"))
        self.assertEqual(self.server.rest("GET", "/connectors"), [])


class StoredConnectors(FeatureTest):
    def setUp(self):
        super().setUp()
        self.depot = Database()
        self.addCleanup(self.depot.stop)
        self.depot.start()
        self.depot.run("CREATE DATABASE depot; CREATE TABLE depot.parts (id int PRIMARY KEY)")
        self.depot.run("INSERT INTO depot.parts VALUES (1)")
        (self.folder / "followed").mkdir()

    def run_build(self, binary):
        self.server.stop()
        self.server.binary = binary
        followed = f'worker.connectors_dir = "{self.folder}/followed"\nworker.connectors_interval_ms = 100'
        self.serve(f"log.retention_interval_ms = 200\n{followed}")

    def create_pipelines(self):
        """`shop` has a copy and a lake. `depot` reads MariaDB, and comes from the followed folder."""
        lake = {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": 200}}
        self.write({"copy": self.login("copy"), "lake": lake}, settings=SHORT_RETENTION)
        self.apply()

        source = {"url": f"mysql://{CAPTURE}@127.0.0.1:{self.depot.port}/depot", "password": CAPTURE_PASSWORD}
        depot = {"name": "depot", "source": source, "destinations": {"copy": self.login("other")}}
        (self.folder / "followed" / "depot.yaml").write_text(json.dumps(depot))
        self.expect("orders", "1|old order")
        wait_until("depot is copied", lambda: self.rows(self.parts(), "other") == "1")
        self.highwater("pipeline", "verify", "shop")

    def parts(self):
        found = self.sql("SELECT schemaname || '.parts' FROM pg_tables WHERE tablename = 'parts'", "other")
        return found or "parts"

    def stored(self):
        topics = self.server.rest("GET", "/highwater/v1/topics")["topics"]
        names = self.server.rest("GET", "/connectors")
        configs = {name: self.server.rest("GET", f"/connectors/{name}/config") for name in names}
        return configs, sorted(it["name"] for it in topics)

    def start_of(self, topic):
        return retention.start_offset(self.server.kafka, topic)

    def await_retention(self):
        """Waits until retention has deleted a record that is newer than those of `shop`."""
        (self.folder / "lake" / "lines").write_text("one\n")
        self.highwater("topic", "create", "lines", "retention.ms=1")
        config = {"connector.class": "FileStreamSource", "file": f"{self.folder}/lake/lines", "topic": "lines"}
        self.server.rest("POST", "/connectors", {"name": "lines", "config": config})
        wait_until("retention has run", lambda: self.start_of("lines") > 0)

    def test_a_full_build_continues_after_a_smaller_one(self):
        self.run_build(build())
        self.create_pipelines()
        before = self.stored()
        files = [self.highwater("pipeline", "export", name) for name in ("shop", "depot")]

        self.run_build(small_binary())
        for connector in "shop-lake", "depot":
            self.says("FEATURE_MISSING", "connector", "show", connector)
        self.assert_names("iceberg", self.server.run(["doctor"]).stdout)
        self.assert_names("mysql", self.server.run(["status"]).stdout)
        assert_views_agree([self.server], "shop", "broken")
        assert_views_agree([self.server], "depot", "broken")

        self.write({"copy": self.login("copy")}, settings=SHORT_RETENTION)
        self.refuses("iceberg", "pipeline", "apply", self.file, "--yes")
        self.refuses("iceberg", "pipeline", "delete", "shop", "--yes")
        self.refuses("iceberg", "pipeline", "export", "shop")
        self.refuses("mysql", "pipeline", "export", "depot")
        self.assertEqual(self.stored(), before)

        unread = retention.end_offset(self.server.kafka, "shop")
        self.sql("INSERT INTO orders VALUES (2, 'new order')")
        self.depot.run("INSERT INTO depot.parts VALUES (2)")
        self.expect("orders", "1|old order\n2|new order")
        self.await_retention()
        self.assertLessEqual(self.start_of("shop"), unread)

        self.run_build(build())
        self.expect(self.parts(), "1\n2", "other")
        for name, file in zip(("shop", "depot"), files, strict=True):
            assert_views_agree([self.server], name, "running")
            self.highwater("pipeline", "verify", name)
            self.assertEqual(self.highwater("pipeline", "export", name), file)

        # A source that had lost its offset would have read its first row again.
        self.assertEqual(self.highwater("topic", "read", "depot").count('"op":"r"'), 1)

    def says(self, text, *arguments):
        def output():
            return self.server.run(arguments).stdout

        wait_until(f"{arguments} says {text}", lambda: text in output(), every=0.3, details=output)
