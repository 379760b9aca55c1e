"""Exclusions take effect although their file is held or cannot be checked, also on several servers."""

# suite: full

from testing.e2e.pipelines.shop import PASSWORD
from testing.e2e.pipelines.unattended import UnattendedTest
from testing.support import kafka, processes
from testing.support.server import Server, build


class HidingFirst(UnattendedTest):
    def add_customer(self):
        self.sql("INSERT INTO customers VALUES (2, 'Grace', 'HIDDEN')")

    def assert_hidden(self):
        self.order(2)
        self.assertIn("Grace", self.sent())
        self.assertNotIn("HIDDEN", self.sent())

    def test_a_held_file_hides_by_its_settings_and_removes_no_table(self):
        self.use_folder()
        self.write({"crm": self.hook()})
        self.follow()
        self.is_applied()

        hidden = {"column.exclude.list": r"public\.customers\.card"}
        self.write({"crm": self.hook()}, tables=["customers"], settings=hidden)
        self.is_degraded("Stop updating")
        self.add_customer()
        self.assert_hidden()

        self.file.write_text("name: [")
        self.says("pipeline show", "Its file is not applied")

    def test_an_early_exclusion_that_hides_values_is_lifted_only_with_consent(self):
        self.use_folder()
        self.write({"replica": self.login("copy")})
        self.follow()
        self.expect("customers", "1|Ada|CARD-1")
        self.is_applied()
        self.server.stop()

        self.add_customer()
        self.write({"replica": self.login("copy")}, tables=["nothing"], exclude_columns=["card"])
        self.follow()
        self.expect("customers", "1|Ada\n2|Grace")

        self.write({"replica": self.login("copy")})
        self.is_degraded("Send the hidden")
        self.apply("--yes")
        self.expect("customers", "1|Ada|CARD-1\n2|Grace|HIDDEN")
        self.is_applied()

    def test_a_url_that_cannot_be_resolved_does_not_delay_an_exclusion(self):
        self.write({"crm": self.hook()})
        self.run_file()
        self.server.stop()

        self.add_customer()
        destinations = {"crm": self.hook(exclude_columns=["customers.card", "orders.later?"])}
        self.write(destinations, url="${env:SHOP_MISSING}")
        self.run_file()
        self.assert_hidden()
        self.is_degraded("SHOP_MISSING")

        self.write(destinations)
        self.run_file()
        self.is_applied()

    def test_a_source_that_is_down_or_lacks_its_secret_returns_with_the_exclusion(self):
        secret = self.folder / "password"
        secret.write_text(PASSWORD)
        self.write({"crm": self.hook()}, password="${file:password}")
        self.run_file()
        self.server.stop()

        self.add_customer()
        self.write({"crm": self.hook()}, password="${file:password}", exclude_columns=["card"])
        secret.unlink()
        self.run_file()
        self.cluster.control("pause")
        try:
            secret.write_text(PASSWORD)
            self.server.run(["connector", "restart", "shop"])
            self.says("pipeline show", "without *.card")
        finally:
            self.cluster.control("resume")
        self.assert_hidden()

    def test_a_moved_and_renamed_file_is_recognized_through_its_references(self):
        (self.folder / "url").write_text(self.url("shop"))
        (self.folder / "target").write_text(self.url("copy"))
        self.write({"replica": self.login("copy") | {"url": "${file:target}"}}, url="${file:url}")
        self.run_file()

        self.file = self.file.rename(self.folder / "store.yaml")
        self.file.write_text(self.file.read_text().replace('"shop"', '"store"'))
        self.run_file()
        self.is_degraded("cannot be renamed to store")

    def test_a_server_with_a_newer_file_waits_for_the_leader(self):
        log = kafka.make("apache", self.folder, *processes.free_ports(1))
        log.start()
        self.addCleanup(log.stop)

        def start(name, hidden):
            (self.folder / name).mkdir()
            self.server = Server(build(), self.folder / name, log)
            self.addCleanup(self.server.stop)
            self.use_folder(f"{name}-files")
            self.write({"crm": self.hook(exclude_columns=hidden)}, exclude_columns=hidden)
            self.follow()
            return self.server

        leader = start("first", [])
        self.is_applied()
        start("second", ["card"])
        self.says("status", "until the leader has stored")

        leader.stop()
        self.add_customer()
        self.assert_hidden()
        self.is_applied()
