"""An event webhook gets the changes of rows that the first snapshot has yet to read, or reports them."""

# suite: full

from unittest import mock

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.mysql import Database
from testing.support.relay import SilentRelay
from testing.support.waiting import wait_until

ROWS = 100
# The first run receives nothing from the first row with this note onwards, so the kill is inside the snapshot.
GATE = "gated row"
TABLES = f"""
    CREATE TABLE big (id int PRIMARY KEY, note text);
    CREATE TABLE later (id int PRIMARY KEY, note varchar(20));
    CREATE TABLE unkeyed (id int, note varchar(20));
    INSERT INTO big VALUES {", ".join(f"({number}, repeat('old', 10000))" for number in range(ROWS))};
    UPDATE big SET note = '{GATE}' WHERE id >= {ROWS // 2};
    INSERT INTO later VALUES (1, 'old'), (2, 'old');
    INSERT INTO unkeyed VALUES (1, 'old'), (2, 'old')"""
CHANGES = f"""
    INSERT INTO big VALUES ({ROWS}, 'new');
    UPDATE later SET note = 'new' WHERE id = 1;
    DELETE FROM later WHERE id = 2;
    UPDATE unkeyed SET note = 'new' WHERE id = 1;
    DELETE FROM unkeyed WHERE id = 2;
    INSERT INTO unkeyed VALUES (3, 'new')"""


class FromPostgres(ShopTest):
    # Small steps and wide rows, which fill a batch, deliver the rows before the gate.
    step = "snapshot.fetch.size"
    big = "big"

    def create(self):
        self.source = f"postgres://app@127.0.0.1:{self.gated(self.cluster.port)}/shop"
        self.change = self.sql
        self.sql(f"{TABLES}; ALTER TABLE unkeyed REPLICA IDENTITY FULL")

    def gated(self, port):
        self.relay = SilentRelay(port)
        self.addCleanup(self.relay.close)
        self.relay.gate = GATE.encode()
        return self.relay.port

    def interrupt(self, settings):
        self.create()
        self.serve()
        destinations = {"sink": self.login("copy"), "hook": {"url": self.receiver.origin, "mode": "events"}}
        self.write(destinations, url=self.source, settings={self.step: "1"} | settings)
        self.apply()
        wait_until("rows have arrived", lambda: self.relay.silent and self.rows(self.big), every=0.2)
        self.server.kill()
        self.relay.gate = b""
        self.relay.disconnect()
        self.change(CHANGES)
        self.serve()
        self.highwater("connector", "patch", "shop", f"{self.step}={ROWS}")
        self.assertIn("sink: equal", self.highwater("pipeline", "verify"))

    def test_every_change_arrives(self):
        self.interrupt({})

        def operations():
            by_offset = {int(record["offset"]): record["value"]["op"] for record in self.receiver.accepted()}
            return "".join(by_offset[offset] for offset in sorted(by_offset))

        wait_until("the changes arrive", lambda: operations() == "cududc", every=0.2, details=self.sent)
        self.assertNotIn("first snapshot", self.server.run(["status"]).stdout)
        self.assertNotIn("need.events", self.export_has_empty_plan())

    def test_capture_sends_the_changes_that_precede_its_webhook(self):
        self.create()
        self.relay.gate = b""
        self.serve()
        # The refused test request leaves the source running and the webhook stopped.
        url = self.source.replace("app@", f"app:{PASSWORD}@")
        command = ["capture", url, "--webhook", self.receiver.origin, "--webhook-mode", "events", "--count", "0"]
        with mock.patch.object(self.receiver, "respond", lambda _: 401):
            self.highwater(*command, code=1)
        self.change("INSERT INTO later VALUES (3, 'early')")
        self.highwater(*command)

        wait_until("the change arrives", lambda: '"early"' in self.sent(), every=0.2, details=self.sent)
        self.assertEqual(self.server.rest("GET", "/connectors/shop/config")["consumers.need.events"], "true")

    def test_merged_changes_are_reported(self):
        self.interrupt({"consumers.need.events": "false"})

        def status():
            return self.server.run(["status"]).stdout

        wait_until("the status warns", lambda: "time of its first snapshot" in status(), every=0.5, details=status)


class FromMySql(FromPostgres):
    step = "incremental.snapshot.chunk.size"
    big = "shop.big"

    def create(self):
        database = Database()
        self.addCleanup(database.stop)
        database.start()
        database.run(f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO app")
        self.source = f"mysql://app@127.0.0.1:{self.gated(database.port)}/shop"
        self.change = lambda statements: database.run(statements, "shop")
        self.change(TABLES)
