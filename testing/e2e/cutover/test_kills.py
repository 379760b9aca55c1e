"""Kills the command and the server at each step of a cut-over, and of the return without the new server."""

# suite: part=cutover/kills full

import http.client
import http.server
import re
import subprocess
import threading
from collections.abc import Callable

from testing.e2e.cutover.bank import COUNTS, CUT_OVER, BankTest, Host
from testing.e2e.verify.engines import TIMEOUT
from testing.e2e.verify.test_reverse import PAY


class Relay(http.server.ThreadingHTTPServer):
    """Forwards the command's requests. The answer to a change is lost if `interrupts` returns true for it."""

    def __init__(self, upstream: str, interrupts: Callable[[str], bool]) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.upstream = upstream
        self.interrupts = interrupts
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignores the connections that a kill breaks."""


class Forwarder(http.server.BaseHTTPRequestHandler):
    server: Relay

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        connection = http.client.HTTPConnection(self.server.upstream)
        connection.request(self.command, self.path, body or None, {"Content-Type": "application/json"})
        answer = connection.getresponse()
        content = answer.read()
        connection.close()

        is_change = self.command != "GET" and not re.search("/(plan|validate)", self.path)
        if is_change and answer.status < 300 and self.server.interrupts(f"{self.command} {self.path}"):
            return
        self.send_response_only(answer.status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = forward


def phase_in(target: Host) -> str:
    marker = target.run("SELECT source_name FROM highwater_tables WHERE target_table = '=cutover'")
    return "".join(re.findall(r'"phase":"(\w+)"', marker))


class Kills(BankTest):
    def run_with_kills(self, command: str, target: Host) -> set[str]:
        """Repeats the command, with one kill after each kind of change in each phase. Returns those phases."""
        seen: list[tuple[str, str]] = []

        def interrupts(request: str) -> bool:
            step = phase_in(target), request
            if step in seen:
                return False
            seen.append(step)
            self.server.kill()
            child.kill()
            return True

        with Relay(self.server.http, interrupts) as relay:
            arguments = [*command.split(), "--url", f"http://127.0.0.1:{relay.server_port}"]
            while True:
                child = subprocess.Popen(
                    arguments, env=self.environment, text=True,
                    stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                )  # fmt: skip
                self.addCleanup(child.kill)
                printed = child.communicate(timeout=TIMEOUT)[0]
                if child.returncode >= 0:
                    break
                self.server.start()
            relay.shutdown()

        self.assertEqual(child.returncode, 0, f"after {seen}\n{printed}")
        print(f"{len(seen)} kills in {command}")
        return {phase for phase, _ in seen}

    def test_a_promotion(self) -> None:
        self.start("postgres", reports=True, mask={"entries.amount": None})
        self.export_passwords()
        phases = self.run_with_kills("highwater pipeline promote bank --destination moved --yes", self.new)
        self.assertEqual(phases, {"", "verified", "stopped", "done"})

        self.shell("highwater pipeline apply bank.yaml")
        self.old.run(PAY + PAY)
        self.expect(COUNTS, "3 3", "reports")
        self.assertEqual(self.new.run(PAY + COUNTS), "2 2")

    def there_and_back(self, engine: str, reports: bool) -> None:
        self.start(engine, reports=reports)
        self.export_passwords()
        self.shell(f"{CUT_OVER} --check")
        followers = ["bank", "reports"] if reports else ["bank"]

        phases = self.run_with_kills(f"{CUT_OVER} --reverse", self.new)
        self.assertEqual(phases, {"", "verified", "stopped", "done", "removing", "removed"})
        self.new.run(PAY)
        for database in followers:
            self.expect(COUNTS, "2 2", database)

        self.new.power(False)
        phases = self.run_with_kills("highwater pipeline cutover bank-back --to sink --source-lost --yes", self.old)
        self.assertEqual(phases, {"", "stopped", "done"})
        self.old.run(PAY)
        for database in followers:
            self.expect(COUNTS, "3 3", database)

    def test_postgres_alone(self) -> None:
        self.there_and_back("postgres", reports=False)

    def test_postgres_with_a_second_copy(self) -> None:
        self.there_and_back("postgres", reports=True)

    def test_mysql_with_a_second_copy(self) -> None:
        self.there_and_back("mysql", reports=True)
