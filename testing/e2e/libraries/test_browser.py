"""Runs the documentation's browser sample, and with it the TypeScript client, in headless Chromium."""

# suite: part=browser needs=chromium

import json
import os
import re
import signal
import subprocess
import tempfile
import threading
import unittest
from contextlib import suppress
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from websockets import InvalidStatus
from websockets.sync.client import connect

from testing.e2e.libraries.pages import LIBRARY_PAGE, WEBSOCKET_PAGE, samples
from testing.e2e.libraries.scripted import Scripted, change, ending
from testing.e2e.libraries.shop import opened
from testing.support import processes
from testing.support.chromium import CHROMIUM, FLAGS
from testing.support.npm_package import application
from testing.support.waiting import wait_until

RELOAD = '<script>console.log("page loaded"); fetch("/reload").then(() => location.reload())</script>'
SCRIPT = """<script type="module">
import * as client from "/node_modules/highwater-client/dist/browser.js";
const options = {{ server: "{server}", stream: "shop", consumer: "page", maxBackoff: 0.02 }};
try {{ {body} }} catch (error) {{ console.log("failed with", error.code ?? error); }}
</script>"""


def setUpModule():
    if not CHROMIUM:
        raise unittest.SkipTest("chromium is not installed")


class Handler(SimpleHTTPRequestHandler):
    def do_GET(self):
        site = self.server
        if self.path == "/":
            self.answer(200, site.page.encode())
        elif self.path == "/reload":
            site.reloads.acquire()
            self.answer(200, b"")
        else:
            super().do_GET()

    def do_POST(self):
        self.answer(*self.server.ticket())

    def answer(self, status, body):
        with suppress(OSError):
            self.send_response(status)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *_):
        pass


class Site(ThreadingHTTPServer):
    """An application's web server. It serves one page, the installed package, and tickets."""

    def __init__(self, test):
        super().__init__(("127.0.0.1", 0), partial(Handler, directory=application()))
        self.test, self.origin = test, f"http://127.0.0.1:{self.server_port}"
        self.folder = Path(test.enterContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        self.reloads = threading.Semaphore(0)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def open(self, page):
        """Serves the page and opens it in a new browser."""
        self.page = page
        command = [CHROMIUM, *FLAGS, "--enable-logging=stderr", f"--user-data-dir={self.folder}/profile", self.origin]
        self.browser = processes.start(command, self.folder / "log")
        self.test.addCleanup(self.close_browser)

    def close_browser(self):
        if self.browser.poll() is None:
            os.killpg(self.browser.pid, signal.SIGKILL)
            self.browser.wait()

    def console(self):
        """Returns everything that the page has logged."""
        log = (self.folder / "log").read_text(errors="replace")
        self.test.assertIsNone(self.browser.poll(), log)
        return "\n".join(re.findall(r':CONSOLE[^\]]*\] "(.*)", source:', log))

    def expect(self, text):
        try:
            wait_until(f"the page logs {text}", lambda: text in self.console())
        except TimeoutError as error:
            self.test.fail(f"{error}:\n{self.console()}")


class Sample(unittest.TestCase):
    def test_tickets_origins_restart_reload_and_a_purged_position(self):
        shop = self.shop = self.enterContext(opened())
        users, token = shop.folder / "users.toml", shop.folder / "token"
        (shop.folder / "password").write_text("a-password-for-tests")
        account = ["ann", "--users-file", str(users)]
        shop.highwater("user", "add", *account, "--role", "admin", "--password-file", str(shop.folder / "password"))
        shop.highwater("user", "token", *account, "--label", "backend", "--to-file", str(token))
        self.token, self.issues_tickets = token.read_text().strip(), True
        allowed, foreign = Site(self), Site(self)
        allowed.ticket = foreign.ticket = self.ticket
        config = shop.folder / "secured.toml"
        config.write_text(f'access.users_file = "{users}"\nhttp.allowed_origins = ["{allowed.origin}"]\n')
        [page] = samples(LIBRARY_PAGE, "html", shop.server.http)

        self.restart(config)
        first = f'"id":{shop.pay(1)},'
        allowed.open(page + RELOAD)
        allowed.expect(first)

        foreign.open(page)
        # A page cannot see why its handshake failed, so the same request is also made from here.
        foreign.expect("http.allowed_origins")
        with self.assertRaises(InvalidStatus) as refusal:
            connect(f"{shop.url}/services/v2/stream/shop?refusal=close", origin=foreign.origin, proxy=None).close()
        self.assertEqual(json.loads(refusal.exception.response.body)["code"], "ORIGIN_NOT_ALLOWED")
        self.assertNotIn('"id":', foreign.console())
        foreign.close_browser()

        self.restart(config)
        allowed.expect(f'"id":{shop.pay(1)},')
        # The new page has only IndexedDB to resume from. It may repeat the last batch.
        allowed.reloads.release()
        wait_until("the page reloads", lambda: allowed.console().count("page loaded") == 2)
        allowed.expect(f'"id":{shop.pay(1)},')
        self.assertEqual(allowed.console().count(first), 1)

        # Without tickets, the page stays disconnected while retention deletes its position.
        self.issues_tickets = False
        shop.server.kill()
        shop.server.start()
        shop.purge()
        self.restart(config)
        self.issues_tickets = True
        allowed.expect("position_gone")

    def restart(self, config):
        """Restarts the server with users. The pages retry until it is up."""
        self.shop.server.stop()
        self.shop.server.spawn(config)

    def ticket(self):
        """Runs the documentation's command, as an application's backend would."""
        if not self.issues_tickets:
            return 503, b""
        command = samples(WEBSOCKET_PAGE, "sh", self.shop.server.http)[1]
        environment = self.shop.server.environment() | {"TOKEN": self.token}
        done = subprocess.run(["sh", "-ec", command], env=environment, capture_output=True)
        return 502 if done.returncode else 200, done.stdout


class Transport(unittest.TestCase):
    """Covers what differs from Node: refusals in a message, the bounded queue, and IndexedDB."""

    def test_refusals_overflow_and_fencing(self):
        refusals = [ending("busy", "later") | {"status": 503}, ending("TICKET_INVALID", "never") | {"status": 401}]
        overflow = [[change(str(n), note="x" * 400)] for n in range(2, 9)]
        # The third connection stays open until the page closes it.
        server = Scripted(self, *([[it]] for it in refusals), [[change("1")], *overflow, list], [[change("last")]])
        site = Site(self)
        site.open(SCRIPT.format(server=server.url, body="""
            const store = new client.IndexedDbStore();
            const scope = { stream: "a", consumer: "b" };
            const saves = ["1", "2"].map((pos) => new client.IndexedDbStore().save({ scope, previous: "", pos }));
            console.log("saves", (await Promise.allSettled(saves)).map((it) => it.reason?.code ?? "ok").sort().join());

            const closed = new Promise((resolve) => {
              const close = WebSocket.prototype.close;
              WebSocket.prototype.close = function () {
                if (consumer.status.retries === 2) resolve();
                close.call(this);
              };
            });
            let tickets = 0;
            const ticket = async () => `${++tickets}`;
            const consumer = new client.Consumer({ ...options, begin: "now", maxBytes: 1000, ticket }, store);
            for await (const batch of consumer) {
              await closed;
              await consumer.commit(batch);
              console.log("committed", batch.checkpoint.pos);
            }"""))  # fmt: skip
        site.expect("committed last")
        self.assertIn("saves checkpoint_taken,ok", site.console())
        *before, _ = re.findall(r"committed (\w+)", site.console())
        self.assertEqual(before, [str(n + 1) for n in range(len(before))])
        self.assertLess(len(before), 8)
        self.assertEqual(server.begins()[:4], ["now", "now", "now", before[-1]])
        self.assertEqual([(it["ticket"], it["refusal"]) for it in server.queries[:4]], [(n, "close") for n in "1234"])
