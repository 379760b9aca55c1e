"""A server whose Oracle connector mines a history out of a file, for `make bench-oracle`."""

import http.client
import os
import shutil
import subprocess
import time

from testing.benchmarks.contenders import acknowledged_records
from testing.support.server import Server
from testing.support.waiting import wait_until

NAME = "shop"
PATIENCE = 900
# After so many seconds the position behind the last record is stored, too.
SETTLED = 3


def write(binary, folder, shape, number):
    """Writes a history of a shape; how many changes it commits."""
    command = [binary, "history", folder, shape, str(number)]
    return int(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)


def read(binary, folder):
    """Reads the rows of a history and does nothing with them; microseconds of CPU."""
    child = subprocess.Popen([binary, "read", folder], stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    if child.returncode:
        raise RuntimeError(f"reading the history failed with {child.returncode}")
    return (usage.ru_utime + usage.ru_stime) * 1e6


class Mining:
    """One server on a log of its own, and its connector."""

    def __init__(self, binary, folder, history, **settings):
        os.makedirs(folder)
        self.folder = folder
        self.server = Server(binary, folder)
        self.config = {
            "connector.class": "oracle",
            "cdc.database.url": f"file:{history}",
            "cdc.database.user": "bench",
            "cdc.database.password": "bench",
            "cdc.tables.include": r"SHOP\..*",
            "cdc.topic.prefix": NAME,
            "cdc.snapshot.mode": "none",
            "cdc.start.scn": "1000",
            "cdc.buffer.spill.dir": os.path.join(folder, "spill"),
        } | settings

    @property
    def pid(self):
        """The server's process."""
        return self.server.child.pid

    def __enter__(self):
        self.server.start()
        return self

    def __exit__(self, *_):
        """Ends the server and takes away what it wrote."""
        self.stop()
        shutil.rmtree(self.folder)

    def mine(self, changes):
        """Makes the connector and waits until the log has acknowledged so many changes."""
        self.server.rest("POST", "/connectors", {"name": NAME, "config": self.config})
        self.wait(changes)

    def wait(self, changes):
        """Waits until the log has acknowledged so many changes of the table."""
        metrics = http.client.HTTPConnection(self.server.http, timeout=60)
        # Its own records are counted, too, but only the topic says which these are, and asking it is dearer.
        is_mined = lambda: acknowledged_records(metrics) >= changes and self.delivered() >= changes
        wait_until("the changes are mined", is_mined, PATIENCE, details=self.status)
        metrics.close()

    def delivered(self):
        """Records of the table in the log."""
        command = ["kcat", "-Q", "-b", self.server.kafka, "-t", f"{NAME}:0:-1"]
        answer = subprocess.run(command, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout
        return int(answer.split()[-1])

    def status(self):
        """What the connector says of itself."""
        return self.server.rest("GET", f"/connectors/{NAME}/status")

    def facts(self):
        """What its task says: up to which SCN redo is read, and how many transactions are open."""
        tasks = self.status()["tasks"]
        facts = tasks[0]["highwater"].get("facts", {}) if tasks else {}
        return tuple(int(facts.get(name, -1)) for name in ("mined_to_scn", "open_transactions"))

    def restart(self, open_transactions):
        """Kills the server behind the end of the redo and starts it. Seconds from there until its task has read the redo
        as far as before, with as many transactions open, and until the server answers."""
        before = self.facts()
        if before[1] != open_transactions:
            raise RuntimeError(f"not {open_transactions} transactions are open: {self.status()}")
        time.sleep(SETTLED)
        self.server.kill()
        began = time.monotonic()
        self.server.start()
        answers = time.monotonic()
        wait_until("the task is where it was", lambda: self.facts() == before, PATIENCE, every=0.005)
        return time.monotonic() - began, answers - began

    def stop(self):
        """Ends the server."""
        self.server.stop()
