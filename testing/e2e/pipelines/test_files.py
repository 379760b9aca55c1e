"""A pipeline file through its life: plan, apply, change, export and delete."""

# suite: only=the_followed_folder,the_pipeline_of_commands full

import signal

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support import processes
from testing.support.waiting import wait_until


class Files(ShopTest):
    def destinations(self):
        return {
            "replica": self.login("copy"),
            "billing": {"url": self.receiver.origin + "/hook", "mode": "events", "tables": ["orders"]},
            "app": {"stream": {}, "exclude_columns": ["customers.name"]},
        }

    def test_a_file_is_planned_applied_changed_and_deleted(self):
        self.serve()
        source = {"tables": ["orders", "customers"], "exclude_columns": ["customers.card"]}
        destinations = self.destinations()
        self.mistakes_change_nothing(destinations, source)
        self.write(destinations, **source)
        self.assertIn("Add destination replica", self.highwater("pipeline", "plan", self.file))
        self.assertEqual(self.traces(), [])
        self.apply()
        self.sql("INSERT INTO orders VALUES (2, 'new order'); UPDATE customers SET name = 'Grace'")
        self.expect("customers", "1|Grace")
        wait_until("the webhook has the new order", lambda: "new order" in self.sent())
        self.assertNotRegex(self.sent(), "old order|Grace")
        self.assertIn("No changes", self.apply())
        self.assertIn("${env:SHOP_PASSWORD}", self.export_has_empty_plan())
        self.assertNotIn("Grace", self.highwater("stream", "tail", "shop-app", "--begin", "earliest", "--count", "4"))

        # The column moves from the source's list to that of a new destination.
        destinations["narrow"] = self.login("other") | {"tables": ["customers"], "exclude_columns": ["card"]}
        self.write(destinations, tables=["orders", "customers"])
        self.assertRegex(self.apply(code=3), r"! reveal +Send the hidden public.customers.card")
        self.assertEqual(self.rows("customers", "other"), "")
        self.apply("--yes")
        self.expect("customers", "1|Grace|CARD-1")
        self.expect("customers", "1|Grace", "other")
        self.assertEqual(self.rows("orders", "other"), "")

        destinations["narrow"]["tables"].append("orders")
        del destinations["billing"]
        self.write(destinations, tables=["orders", "customers"])
        self.assertIn("Remove destination billing", self.apply("--yes"))
        self.expect("orders", "1|old order\n2|new order", "other")
        self.assertIn("narrow: equal", self.highwater("pipeline", "verify"))
        self.sql("UPDATE orders SET note = 'wrong' WHERE id = 2", "other")
        self.assertIn("narrow: different", self.highwater("pipeline", "verify", "shop", code=1))

        self.assertIn("Drop publication highwater_shop", self.highwater("pipeline", "delete", code=3))
        self.highwater("pipeline", "delete", "--yes")
        self.assertEqual(self.traces(), [])
        self.assertEqual(self.rows("customers"), "1|Grace|CARD-1")

    def mistakes_change_nothing(self, destinations, source):
        for wrong, expected in [
            ({"exclude_columns": ["customers.crad"]}, r"line 11: .* no column customers.crad[^!]*customers.card\?"),
            ({"exclude_columns": ["customers.id"]}, "line 11: .* key"),
            ({"tables": ["oders"]}, r"line 7: .* no table oders[^!]*did you mean orders\?"),
            ({"settings": {"slot.nmae": "a"}}, "line 14: .*did you mean slot.name"),
            ({"password": "${env:HOME}"}, "line 5: .*allowed_env"),
        ]:
            self.write(destinations, **source | wrong)
            self.assertRegex(self.apply(code=3), expected)
        self.write({"one": self.login("copy"), "two": self.login("copy") | {"tables": ["orders"]}})
        self.assertRegex(self.apply(code=3), "two and one would both write .*orders")
        self.write({"hook": {"url": "http://127.0.0.1:1/hook", "mode": "copy"}})
        self.assertIn("allowed_urls", self.apply(code=3))

    def test_the_pipeline_of_commands_is_adopted(self):
        self.serve()
        source, target = (self.url(name).replace("app@", f"app:{PASSWORD}@") for name in ("shop", "copy"))
        self.sql("CREATE PUBLICATION foreign_one FOR TABLE orders, customers")
        flags = ["--exclude-tables", "salaries", "--set", "publication.name=foreign_one"]
        self.highwater("replicate", source, target, *flags, "--until-caught-up")
        hook = self.receiver.origin + "/hook?token=HOOK-TOKEN"
        self.highwater("capture", source, "--webhook", hook, "--exclude-columns", "card", "--count", "0")
        exported = self.export_has_empty_plan()
        self.assertNotRegex(exported, "HOOK-TOKEN|whsec_")
        self.assertIn("exclude_tables: [salaries]", exported)
        self.assertRegex(self.highwater("capture", source, "--print"), r'"column.exclude.list": ".*card')
        self.file.write_text(exported)
        before = self.server.rest("GET", "/connectors?expand=info")
        self.assertIn("No changes", self.apply())
        self.assertEqual(self.server.rest("GET", "/connectors?expand=info"), before)

        self.highwater("pipeline", "pause")
        wait_until("the pipeline is paused", lambda: "paused" in self.highwater("pipeline", "list"))
        self.sql("INSERT INTO orders VALUES (2, 'later')")
        wait_until("the source keeps reading", lambda: '"later"' in self.highwater("topic", "read", "shop"))
        self.expect("orders", "1|old order")
        self.highwater("pipeline", "resume")
        self.expect("orders", "1|old order\n2|later")
        self.assertIn('DROP PUBLICATION "foreign_one"', self.highwater("pipeline", "delete", "shop", "--yes"))
        self.assertEqual(self.traces(), ["foreign_one"])

    def test_the_followed_folder_holds_a_change_and_deletes_nothing(self):
        files = self.folder / "files"
        files.mkdir()
        self.file = files / "shop.json"
        self.write({"replica": self.login("copy")}, exclude_columns=["card"])
        self.serve(f'worker.connectors_dir = "{files}"\nworker.connectors_interval_ms = 100')
        self.expect("customers", "1|Ada")
        self.write({"replica": self.login("copy")})

        def reported(text):
            wait_until(f"the doctor says {text}", lambda: text in self.server.run(["doctor"]).stdout, every=0.5)

        reported("PIPELINE_UNCONFIRMED")
        self.assertIn("Send the hidden *.card", self.highwater("pipeline", "show"))
        self.sql("UPDATE customers SET name = 'Grace'")
        self.expect("customers", "1|Grace")
        self.assertIn("remove the file", self.highwater("pipeline", "delete", "--yes", code=3))
        self.file.unlink()
        reported("is gone")
        self.assertIn("highwater_shop", self.traces())

    def test_a_restarted_run_keeps_the_stored_pipeline_without_consent(self):
        (self.folder / "password").write_text(PASSWORD + "\n")
        (self.folder / "hook").write_text(f"{self.receiver.origin}/{PASSWORD}")
        destinations = self.destinations()
        destinations["billing"]["url"] = "${file:hook}"
        self.write(destinations, password="${file:password}")

        def run(*flags):
            self.server.stop()
            command = self.server.command()
            command[1:2] = ["run", str(self.file), *flags]
            with open(self.server.log, "w", encoding="utf-8"):
                environment = self.server.environment() | {"SHOP_PASSWORD": PASSWORD}
            self.server.child = processes.start(command, self.server.log, signal.SIGTERM, env=environment, cwd="/")
            wait_until("the pipeline runs", lambda: self.server.answers() and "Ctrl-C" in log(), details=log)

        def log():
            with open(self.server.log, encoding="utf-8") as file:
                return file.read()

        run()
        self.expect("orders", "1|old order")
        self.assertNotIn(PASSWORD, next(self.folder.rglob("pipeline-needs.json")).read_text())
        del destinations["billing"]
        self.write(destinations, password="${file:password}")
        run()
        self.assertIn("the change is held", log())
        self.sql("INSERT INTO orders VALUES (2, 'held order')")
        wait_until("the webhook still gets changes", lambda: "held order" in self.sent())
        run("--yes")
        self.assertEqual(sorted(self.server.rest("GET", "/connectors")), ["shop", "shop-replica"])
        self.assertNotIn(PASSWORD, log())
