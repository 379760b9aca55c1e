"""A removal says what it discards, and leaves nothing of the pipeline behind."""

# suite: full

import re

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.rest import RestError
from testing.support.waiting import wait_until

DELETE = "/highwater/v1/pipelines/shop/delete"


class Removal(ShopTest):
    def hook(self, path="/hook"):
        return {"url": self.receiver.origin + path, "mode": "events"}

    def plan(self, code=0):
        return self.highwater("pipeline", "plan", self.file, code=code)

    def deletion(self):
        return self.server.rest("POST", DELETE, {})

    def cutover(self, *flags, code=0):
        urls = [self.url(database).replace("app@", f"app:{PASSWORD}@") for database in ("shop", "copy")]
        return self.highwater("cutover", *urls, *flags, code=code)

    def start_copy(self):
        self.serve()
        self.write({"copy": self.login("copy")})
        self.apply()
        self.expect("orders", "1|old order")

    def test_a_renamed_webhook_reports_its_backlog_and_keeps_it_under_its_name(self):
        self.serve()
        self.write({"hook": self.hook()})
        self.apply()
        self.sql("INSERT INTO orders VALUES (2, 'first')")
        wait_until("all is confirmed", lambda: "first" in self.sent() and "discards" not in str(self.deletion()))
        approved = self.deletion()["hash"]

        self.highwater("connector", "stop", "shop-hook")
        self.sql("INSERT INTO orders SELECT n, 'waiting' FROM generate_series(11, 30) n")
        wait_until("the plan counts them", lambda: "discards 20 records" in str(self.deletion()))
        self.assertEqual(self.deletion()["hash"], approved)

        self.write({"events": self.hook("/elsewhere")})
        self.assertNotIn("same receiver", self.plan())
        self.write({"events": self.hook()})
        [name] = re.findall(r'discards 20 records.*same receiver.*"name: (\S+)"', self.plan())

        self.write({"events": self.hook() | {"name": name}})
        self.apply()
        self.highwater("connector", "resume", name)
        wait_until("the backlog arrives once", lambda: self.sent().count("waiting") == 20)
        self.assertEqual(self.sent().count("first"), 1)

    def test_a_renamed_copy_and_stream_get_the_names_that_keep_them(self):
        self.start_copy()
        self.write({"copy": self.login("copy"), "feed": {"stream": {}}})
        self.apply()

        self.write({"replica": self.login("copy"), "live": {"stream": {}}})
        [copy] = re.findall(r'"name: (\S+)" to replica', self.plan(3))
        replica = self.login("copy") | {"name": copy}
        self.write({"replica": replica, "live": {"stream": {}}})
        [stream] = re.findall(r'"name: (\S+)" to live', self.plan())

        self.write({"replica": replica, "live": {"stream": {}, "name": stream}})
        self.assertIn("No changes", self.plan())

    def test_finish_waits_for_a_pattern_that_has_read_nothing_and_removes_the_record(self):
        self.start_copy()
        self.cutover()
        config = {"connector.class": "HttpSink", "http.url": self.receiver.origin, "topics.regex": "sh.p"}
        # A paused sink may join its group in time, and that group would keep the trail after its deletion.
        self.server.rest("POST", "/connectors", {"name": "archive", "config": config, "initial_state": "STOPPED"})

        [pipeline] = self.server.rest("GET", "/highwater/v1/overview")["pipelines"]
        self.assertIn("archive", [reader["name"] for reader in pipeline["readers"]])
        self.assertIn("topic shop stays, because connector archive reads it", str(self.deletion()))
        self.assertIn("connector archive also reads", self.cutover("--finish", code=3))

        self.highwater("connector", "delete", "archive")
        self.assertNotIn("warning", self.cutover("--finish"))
        self.assertEqual(self.server.rest("GET", "/highwater/v1/pipelines")["pipelines"], [])
        self.assertEqual([name for name in self.traces() if "shop" in name], [])

    def test_finish_keeps_the_record_of_a_followed_file(self):
        followed = self.folder / "followed"
        followed.mkdir()
        self.file = followed / "shop.yaml"
        self.write({"copy": self.login("copy")})
        self.serve(f'worker.connectors_dir = "{followed}"\nworker.connectors_interval_ms = 100')
        self.expect("orders", "1|old order")
        self.cutover()

        [remedy] = re.findall(r"still lists.*: (highwater pipeline delete .*)", self.cutover("--finish"))
        self.file.unlink()
        wait_until("the remedy works", lambda: self.server.run(f"{remedy} --yes").returncode == 0)
        self.assertEqual(self.server.rest("GET", "/highwater/v1/pipelines")["pipelines"], [])

    def test_a_pipeline_whose_tables_and_publication_are_gone_is_deleted_and_created_again(self):
        self.start_copy()
        self.highwater("pipeline", "pause", "shop", "--source")
        self.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public", "copy")
        self.sql("DROP PUBLICATION " + self.sql("SELECT pubname FROM pg_publication"))

        self.highwater("pipeline", "delete", "shop", "--yes")
        self.assertEqual(self.traces(), [])
        self.apply()
        self.expect("orders", "1|old order")

    def test_the_record_alone_is_not_deleted_while_connectors_exist(self):
        self.start_copy()
        with self.assertRaisesRegex(RestError, "more than its record"):
            self.server.rest("POST", DELETE, {"yes": True, "only_record": True})
