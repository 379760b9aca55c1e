"""The cells for a client that asks at a terminal where to begin, and prints what comes (rule T4)."""

import contextlib
import os
import re
from datetime import datetime, timedelta, timezone

from testing.support import processes
from testing.e2e.streams.secured import KAFKA_LOGIN, PASSWORD, WithTls, WithUsers
from testing.e2e.streams.served import BASE, running
from testing.e2e.streams.trail import EPOCH, Trail
from testing.support.waiting import wait_until

# Enough for several full messages.
ROWS, PADDING = 3000, "*" * 700
ROW = re.compile(r"row-(\d+)-")
POS = re.compile(r"""\bpos['"]?: ?['"]([\w.-]{20,})['"]""")


class Failed(Exception):
    """A client did not print what it should."""


class Stage:
    """A server with a stream of rows, its document, and a way to log in: `basic` or `certificate`."""

    def __init__(self, server, login):
        self.server, self.login = server, login
        self.trail = Trail(server.kafka, "shop", login=KAFKA_LOGIN)
        self.write(ROWS)
        server.rest("POST", f"{BASE}/shop", {"source": {"trail": "shop"}})
        self.document = server.folder / "asyncapi.yaml"
        self.document.write_text(server.rest("GET", f"{BASE}/shop/yaml"), encoding="utf-8")
        # Over TLS they always show a certificate; beside a password it is one that opens nothing.
        holder = server.folder / ("visitor" if login == "basic" else "reader")
        values = {"USERNAME": "reader", "PASSWORD": PASSWORD, "CERT": f"{holder}.pem", "KEY": f"{holder}.key"}
        self.environment = {f"ASYNCAPI_WS_CLIENT_{name}": value for name, value in values.items()}
        self.environment["ASYNCAPI_WS_CA_CERT"] = str(server.folder / "ca.pem")

    def write(self, count):
        """Rows that can be told in whichever way they are printed."""
        for _ in range(count):
            self.trail.insert({"id": self.trail.transactions, "note": f"row-{self.trail.transactions}-{PADDING}"})
        self.trail.flush()

    @contextlib.contextmanager
    def started(self, command, begin):
        """A client to which `begin` was typed; gives a function that waits until it has printed a text."""
        log, (keyboard, terminal) = self.server.folder / "printed", os.openpty()
        log.write_text("")
        # The leader of a session gets the terminal that it opens as its /dev/tty.
        shell = ["sh", "-c", f'exec "$@" <{os.ttyname(terminal)}', "sh"]
        child = processes.start([*shell, *command], log, env=os.environ | self.environment)
        try:
            os.write(keyboard, f"{begin}\n".encode())
            yield lambda text: wait_until(f"{text} is printed", lambda: printed(child, log, text))
        finally:
            processes.kill(child)
            os.close(keyboard)
            os.close(terminal)

    def prints(self, command, begin, back):
        """The client prints the last `back` rows, and one that is written while it listens; all its output."""
        end = self.trail.transactions
        with self.started(command, begin) as wait_for:
            wait_for("STREAM_METADATA")
            self.write(1)
            output = wait_for(f"row-{end}-")
        rows = [int(number) for number in ROW.findall(output)]
        if rows != list(range(end - back, end + 1)):
            raise Failed(f"{len(rows)} rows from {rows[0]}, and not each from {end - back} to {end}")
        return output


def printed(child, log, text):
    """The output if it has the text; fails with the client's own error when it has ended without."""
    ended, output = child.poll() is not None, log.read_text(errors="replace")
    if ended and text not in output:
        raise Failed((re.findall(r"\w*(?:Error|Exception|Invalid)\w*: .*", output) or [output[-300:]])[-1])
    return text in output and output


def earliest(stage, command):
    """Nothing is typed: the document's default."""
    stage.prints(command, "", stage.trail.transactions)


def now(stage, command):
    """Only what is new."""
    return stage.prints(command, "now", 0)


def at_time(stage, command, hours=0):
    """A time as it is typed: nobody encodes its colons, or the plus of its zone."""
    time = datetime.fromtimestamp(EPOCH + stage.trail.transactions - 3, timezone(timedelta(hours=hours)))
    stage.prints(command, time.isoformat().replace("+00:00", "Z"), 3)


def at_pos(stage, command):
    """A position as the client has printed it."""
    pos = POS.findall(now(stage, command))[-1]
    stage.write(2)
    stage.prints(command, pos, 2)


# By server and login.
CELLS = {
    (WithTls, "basic"): {
        "earliest": earliest, "now": now, "time": at_time,
        "time with `+02:00`": lambda stage, command: at_time(stage, command, 2), "pos": at_pos,
    },
    (WithUsers, "basic"): {"Basic without TLS": now},
    (WithTls, "certificate"): {"client certificate": now},
}  # fmt: skip


def outcomes(clients_for):
    """Client, cell and error, None where it passed. `clients_for(stage)` gives commands by name."""
    for (kind, login), cells in CELLS.items():
        with running(kind=kind) as server:
            stage = Stage(server, login)
            for client, command in clients_for(stage).items():
                for name, cell in cells.items():
                    try:
                        cell(stage, command)
                        yield client, name, None
                    except (Failed, TimeoutError) as error:
                        yield client, name, str(error)
