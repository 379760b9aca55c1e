"""A pipeline file with its defaults, from a scripted Oracle database into PostgreSQL."""

# suite: part=oracle-copies full

import json
import subprocess
import time
import unittest
from pathlib import Path

from testing.e2e.migrations.replication import replication
from testing.support.http_sink import Receiver
from testing.support.waiting import wait_until

UNCHANGED = "cdc.lob.unchanged.mode"


class NewPipelines(unittest.TestCase):
    def start(self, *commands, **source):
        self.pipeline = self.enterContext(replication("oracle", "postgres"))
        self.target, self.server = self.pipeline.target, self.pipeline.server
        self.receiver = self.enterContext(Receiver())
        self.server.configure(f'worker.allowed_urls = ["{self.receiver.origin}"]')
        self.source(*commands, "settle")
        self.pipeline.start()
        self.spec = {
            "name": "shop",
            "source": {"url": self.pipeline.source.url(), **source},
            "destinations": {"copy": {"url": self.target.url(), "audit": False}},
        }
        self.apply()
        self.verify()

    def source(self, *commands):
        for command in commands:
            self.pipeline.source.run(command)

    def while_stopped(self, *commands):
        self.command("connector", "stop", "shop")
        self.source(*commands, "settle")
        self.command("connector", "resume", "shop")

    def command(self, *words):
        done = self.server.run(words)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def apply(self, *flags):
        file = Path(self.server.log).with_name("shop.yaml")
        file.write_text(json.dumps(self.spec))
        return self.command("pipeline", "apply", str(file), *flags)

    def verify(self):
        return self.command("pipeline", "verify", "shop")

    def status(self):
        return self.server.run(["pipeline", "show", "shop"]).stdout

    def heard(self, name):
        return int(self.pipeline.source.run(f"heard {name}"))

    def rows(self, columns, table="T"):
        return self.target.run(f'SELECT {columns} FROM "SHOP"."{table}" ORDER BY "ID"').split()

    def await_rows(self, columns, *expected):
        wait_until(f"the copy has {expected}", lambda: self.rows(columns) == list(expected))

    def events(self):
        lines = subprocess.check_output(["kcat", "-C", "-b", self.server.kafka, "-t", "shop", "-e", "-q"], timeout=60)
        values = map(json.loads, lines.splitlines())
        return [it for it in values if it["source"]["table"] == "T"]

    def test_an_added_column_reads_nothing_again_despite_virtual_and_hidden_ones(self):
        self.start(
            "create T A",
            "alter T add_virtual V",
            "alter T add_column B",
            "alter T add_column SYS_NC00005$",
            "alter T add_column SYS_NC00006$",
            "alter T add_column C",
            "insert T ID=1",
        )
        # A position without a mined change looks like one that an operator has set.
        self.source("update T 1 C=mined", "settle")
        self.await_rows('"C"', "mined")
        reads = self.heard("SHOP.T")
        self.while_stopped(
            "insert T ID=200 A=ä B=b C=c", "alter T add_column D", "update T 1 C=x D=d", "alter T add_column E"
        )
        self.await_rows('"ID", "A", "B", "C"', "1|||x", "200|ä|b|c")
        self.assertEqual(self.heard("SHOP.T"), reads)
        self.verify()

    def test_an_unchanged_large_object_is_read_only_for_those_who_need_it(self):
        self.start("create_typed T A=VARCHAR2 BODY=CLOB", "insert T ID=1 BODY=one;insert T ID=2 BODY=two")
        reads = self.heard("SHOP.T")
        self.source("update T 1 A=a;update T 2 ID=2 A=b", "rekey T 2 3")
        self.await_rows("*", "1|a|one", "3|b|two")
        self.assertEqual(self.heard("SHOP.T"), reads + 1)
        self.assertNotIn(UNCHANGED, self.apply() + self.command("pipeline", "export", "shop"))

        sink = {"connector.class": "HttpSink", "topics": "shop", "http.url": self.receiver.origin}
        sink |= {"http.mode": "copy", "http.body": "row"}
        self.assertIn(f"{UNCHANGED}=reselect", self.server.request("PUT", "/connectors/search/config", sink).body)

        self.spec["destinations"]["search"] = {
            "url": self.receiver.origin,
            "mode": "copy",
            "settings": {"http.body": "row", "http.delete.method": "DELETE"},
        }
        self.assertIn(UNCHANGED, self.apply())

        def received():
            return [row for row in self.receiver.accepted() if "ID" in row]

        wait_until("the webhook has the rows", lambda: len(received()) >= 2)
        self.source("update T 1 A=later")
        wait_until("the webhook has the update", lambda: received()[-1]["A"] == "later")
        self.assertEqual(sorted(row.get("BODY", "") for row in received()), ["one", "one", "two"])

    def test_ten_mebibytes_of_text_arrive(self):
        size = 10 << 20
        self.start(
            "create_typed T BODY=CLOB", f"insert T ID=1 BODY=a;insert T ID=2 BODY={'b' * size};insert T ID=3 BODY=c"
        )
        self.source(f"insert T ID=4 BODY={'d' * size}")
        self.await_rows('length("BODY")', "1", str(size), "1", str(size))

    def test_booleans_arrive_although_their_redo_has_no_values(self):
        rows = "insert T ID=1 OK=TRUE;insert T ID=2 OK=FALSE;insert T ID=3"
        self.start("create_typed T OK=BOOLEAN PIN=VARCHAR2", rows, exclude_columns=["t.pin"])
        self.assertEqual(self.rows("*"), ["1|t", "2|f", "3|"])
        self.while_stopped(
            "insert T ID=4 PIN=classified;update T 4 OK=TRUE;delete T 3",
            "insert T ID=5;delete T 5",
            "update T 4 OK=FALSE",
            "rekey T 1 2 2 1",
        )
        self.await_rows("*", "1|f", "2|t", "4|f")
        self.assertEqual(" ".join(it["op"] for it in self.events()), "snapshot_begin r r r snapshot_end c d u d u c")
        self.pipeline.assert_never_logged("classified")
        self.verify()

    def test_an_idle_database_is_mined_at_most_once_a_second(self):
        self.start("create T A")
        began, first = time.monotonic(), self.heard("DBMS_LOGMNR.START_LOGMNR")
        wait_until("ten more steps", lambda: self.heard("DBMS_LOGMNR.START_LOGMNR") >= first + 10)
        # The pause takes four steps to grow.
        self.assertGreater(time.monotonic() - began, 5)

    def test_a_repeated_delivery_begins_at_the_given_scn(self):
        self.start("create T A")
        self.source("insert T ID=1", "insert T ID=2", "insert T ID=3")
        self.await_rows('"ID"', "1", "2", "3")
        scn = self.events()[-2]["source"]["commit_scn"]
        self.command("offsets", "set", "shop", "--scn", scn, "--deliver-again", "--reason", "a test", "--resume")
        self.source("insert T ID=4")
        self.await_rows('"ID"', "1", "2", "3", "4")
        self.assertEqual([it["after"]["ID"] for it in self.events() if it["op"] == "c"], [1, 2, 3, 2, 3, 4])

    def test_a_listed_table_stays_after_a_rename(self):
        self.start("create T A PIN", "insert T ID=1 A=a PIN=classified", tables=["shop.t"], exclude_columns=["t.pin"])
        self.while_stopped("insert T ID=2 A=b PIN=classified", "alter T rename U", "insert U ID=3 A=c PIN=classified")
        wait_until("the status asks for the new name", lambda: "was renamed to SHOP.U" in self.status())
        self.assertIn("SHOP.U", self.verify())
        self.assertEqual(self.rows("*", "U"), ["1|a", "2|b", "3|c"])
        self.assertEqual([it["op"] for it in self.events()][-2:], ["c", "ddl"])
        self.apply()

        reads = self.heard("SHOP.U")
        self.spec["source"] |= {"tables": ["shop.u"], "exclude_columns": ["u.pin"]}
        self.apply()
        self.source("insert U ID=4 A=d PIN=classified")
        wait_until("the copy has the row", lambda: "4|d" in self.rows("*", "U"))
        self.assertEqual(self.heard("SHOP.U"), reads)
        self.assertNotIn("was renamed to SHOP.U", self.status())
        self.pipeline.assert_never_logged("classified")
