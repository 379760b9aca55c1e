"""Runs the documentation's samples and the examples through snapshots, a server restart and a purged position."""

# suite: part=samples

import json
import re
import socket
import subprocess
import sys
import threading
import unittest
from contextlib import suppress

from websockets.sync.client import connect

from testing.e2e.libraries.pages import DOCS, LIBRARY_PAGE, PAGES, PROTOCOL_PAGE, WEBSOCKET_PAGE, blocks, samples
from testing.e2e.libraries.programs import LIBRARY, python, rust, typescript
from testing.e2e.libraries.shop import PATIENCE, opened
from testing.e2e.libraries.sink import Printer, Sink
from testing.support import processes
from testing.support.npm_package import SOURCE
from testing.support.relay import Relay, in_background
from testing.support.waiting import wait_until

# The `load` and `handle` that the samples leave to the reader. The log is the effect, so it also holds the position.
PYTHON_MAIN = """
def load():
    return ([None] + [json.loads(line)["pos"] for line in open("log") if line.startswith("{")])[-1]

follow(load, lambda record: print(json.dumps(record, separators=(",", ":"), default=str), flush=True))
"""
JAVASCRIPT_MAIN = """
const lines = () => require("node:fs").readFileSync("log", "utf8").split("\\n").filter((it) => it.startsWith('{"'));
follow(
  async () => JSON.parse(lines().at(-1) ?? "{}").pos,
  async (record) => {
    await new Promise(setImmediate);
    console.log(JSON.stringify(record));
  },
);
"""
# No double holds this integer.
LARGE_ID = 2**53 + 1
# The table has no key, and each id occurs twice.
KEYLESS = """
CREATE TABLE payments (id bigserial, amount numeric NOT NULL, note text);
ALTER TABLE payments REPLICA IDENTITY FULL;
INSERT INTO payments SELECT n / 2, n, repeat('x', 1000) FROM generate_series(0, 399) n;
SELECT setval('payments_id_seq', 1000);"""


class StallingRelay(Relay):
    """Forwards connections to a port. Each stalls after `limit` bytes from that port, until `released` is set."""

    def __init__(self, port, limit):
        super().__init__(port)
        self.limit = limit
        self.released = threading.Event()

    def _serve(self, client, server):
        in_background(self.forward, client, server, float("inf"))
        in_background(self.forward, server, client, self.limit)

    def forward(self, source, target, limit):
        with source, suppress(OSError):
            while data := source.recv(16384):
                target.sendall(data)
                if (limit := limit - len(data)) < 0:
                    self.released.wait()
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


class Pages(unittest.TestCase):
    def test_every_code_block_is_one_that_a_test_runs(self):
        # The html block and the second sh block of the WebSocket page belong to test_browser.py,
        # and its yaml block to tutorial/test_pipeline_files.py.
        self.assertEqual({page: [language for language, _ in blocks(page)] for page in PAGES if blocks(page)}, {
            LIBRARY_PAGE: ["python", "ts", "rust", "sql", "python", "html"],
            WEBSOCKET_PAGE: ["yaml", "sh", "python", "js", "sh"],
            PROTOCOL_PAGE: ["json"] * 4,
        })  # fmt: skip

    def test_library_samples_equal_the_example_files(self):
        for language, files in {
            "python": [LIBRARY / "examples/follow.py", LIBRARY / "examples/atomic.py"],
            "ts": [SOURCE / "examples/follow.ts"],
            "rust": [DOCS.parent / "crates/client/examples/follow.rs"],
        }.items():
            self.assertEqual(samples(LIBRARY_PAGE, language), [file.read_text() for file in files])


class Programs(unittest.TestCase):
    def test_every_program_stays_exact_and_stops_at_a_purged_position(self):
        shop = self.shop = self.enterContext(opened(capture=False))
        self.sinks = list(self.create_sinks())
        self.printers = list(self.create_printers())
        self.programs = [*self.sinks, *self.printers]
        for program in self.programs:
            self.addCleanup(lambda it=program: processes.kill(it.child))
        self.interrupt_the_first_snapshot()
        self.assert_exact("an interrupted snapshot of a table without a key")

        # The examples ignore deletes, so only the next snapshot can remove these rows from the sinks.
        shop.sql("DELETE FROM payments WHERE id < 1000 AND (id >= 20 OR amount % 2 = 1);")
        shop.highwater("snapshot", "shop", "public.payments", "--wait")
        self.assert_exact("a repeated snapshot")

        shop.sql("ALTER TABLE payments ADD PRIMARY KEY (id); ALTER TABLE payments REPLICA IDENTITY DEFAULT;")
        self.assert_exact("adding a key")
        shop.highwater("snapshot", "shop", "public.payments", "--where", "id < 10", "--wait")
        self.assert_exact("a partial snapshot, which has no SNAPSHOT_BEGIN")

        shop.sql(f"INSERT INTO payments VALUES ({LARGE_ID}, 1);")
        shop.server.stop()
        shop.server.start()
        self.assert_exact("a server restart")
        for printer in self.printers:
            records = re.findall(r'"record_id":"([^"]+)"', printer.log.read_text())
            self.assertEqual(len(records), len(set(records)), printer.name)
            self.assertIn(str(LARGE_ID), printer.log.read_text(), printer.name)

        self.check_protocol_samples()
        self.check_purged_position()

    def create_sinks(self):
        [schema] = samples(LIBRARY_PAGE, "sql")
        patterns = ["atomic", "idempotent", "staged", "reconciled"]
        for language, example in [(typescript, "atomic"), *((it, name) for it in (python, rust) for name in patterns)]:
            sink = Sink(self.shop, f"{language.__name__}_{example}", language(example))
            sink.judged = ["missing", "surplus"]
            key = "ALTER TABLE booked ADD UNIQUE (record_id);" if example in ("idempotent", "staged") else ""
            self.shop.sql(f"SET search_path = {sink.name}; DROP TABLE booked; {schema} {key} RESET search_path;")
            yield sink

    def create_printers(self):
        for language in (python, rust, typescript):
            yield Printer(self.shop, f"{language.__name__}_follow", language("follow"))
        [in_python], [in_js] = (samples(WEBSOCKET_PAGE, it, self.shop.server.http) for it in ("python", "js"))
        yield Printer(self.shop, "python_sample", [sys.executable, "-c", in_python + PYTHON_MAIN])
        yield Printer(self.shop, "javascript_sample", ["node", "-e", in_js + JAVASCRIPT_MAIN])

    def interrupt_the_first_snapshot(self):
        shop, witness = self.shop, self.printers[0]
        shop.sql(KEYLESS)
        # After the first 256 KiB batch of snapshot rows, and before the end of the 400 kB table.
        proxy = StallingRelay(shop.postgres.port, limit=330_000)
        self.addCleanup(proxy.close)
        shop.create_connector(proxy.port, {"snapshot.fetch.size": "20"})
        create_stream = ["sh", "-ec", samples(WEBSOCKET_PAGE, "sh")[0]]
        wait_until(
            "the stream exists",
            lambda: subprocess.run(create_stream, env=shop.server.environment(), capture_output=True).returncode == 0,
        )
        for program in self.programs:
            program.start()
        # The programs that begin at a snapshot receive nothing until it is complete.
        wait_until("the snapshot has started", lambda: witness.has(1))
        shop.server.kill()
        proxy.released.set()
        shop.server.start()
        wait_until("the snapshot ends", lambda: '"SNAPSHOT_END"' in witness.log.read_text())
        self.assertEqual(witness.log.read_text().count('"SNAPSHOT_BEGIN"'), 2)

    def await_payment(self, number):
        for program in self.programs:
            wait_until(f"{program.name} has payment {number}", lambda it=program: it.has(number))

    def assert_exact(self, after):
        self.await_payment(self.shop.pay(1))
        faults = {sink.name: sink.faults() for sink in self.sinks}
        self.assertEqual({name: it for name, it in faults.items() if any(it.values())}, {}, f"after {after}")

    def check_protocol_samples(self):
        """The server accepts the sample streams, and real records have the members of the sample records."""
        heartbeat, rules, masks, error = map(json.loads, samples(PROTOCOL_PAGE, "json"))
        for name, definition in {"rules": rules, "masks": masks}.items():
            self.shop.server.rest("POST", f"/services/v2/stream/{name}", definition)
        with connect(f"{self.shop.url}/services/v2/stream/rules?begin=now&heartbeat=1", proxy=None) as connection:
            records = (record for message in connection for record in json.loads(message))
            real = next(it for it in records if it.get("op_type") == "HEARTBEAT" and "pos" in it)
            self.assertEqual(real.keys(), heartbeat.keys())
            self.shop.stream("rules", "PATCH", description="edited")
            real = next(it for it in records if it.get("op_type") == "ERROR")
            self.assertEqual(real | dict.fromkeys(["what", "kept", "do"], "…"), error)

    def check_purged_position(self):
        for program in self.programs:
            program.kill()
        self.shop.purge()
        for program in self.programs:
            program.start()
        for program in self.programs:
            self.assertNotEqual(program.child.wait(PATIENCE), 0, program.name)
            self.assertIn("position_gone", processes.tail_of(program.log, 60), program.name)
