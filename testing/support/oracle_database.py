"""A simulated Oracle database behind a server that speaks Oracle's protocol, and the connector that captures it."""

import json
import os
import pathlib
import socket

from testing.support import processes
from testing.support.cargo import built
from testing.support.waiting import wait_until

THREADS, PDBS = 2, 2


def build():
    """The server, the program that reads the books of a simulated database, and the one that serves it."""
    folder = built("highwater", "oracle-sim", "oracle-double")
    return [os.path.join(folder, name) for name in ("highwater", "oracle-sim", "oracle-double")]


class Database:
    """It goes on by the clock in a process of its own, and notes in a folder how far it is."""

    def __init__(self, folder, name, release=19, **settings):
        self.name = name
        self.folder = pathlib.Path(folder, "oracle", name)
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "simulation.json").write_text(json.dumps({"threads": THREADS, "pdbs": PDBS} | settings))
        [self.port] = processes.free_ports(1)
        self.child = processes.start([build()[2], self.folder, str(self.port), str(release)], self.folder / "log")
        wait_until("the database listens", self.is_listening)

    def is_listening(self):
        """Whether its port is open."""
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def connector(self):
        """The configuration of its connector."""
        return {
            "connector.class": "oracle",
            "cdc.database.host": "127.0.0.1",
            "cdc.database.port": str(self.port),
            "cdc.database.service": "ORCL",
            "cdc.database.user": "c##cdc",
            "cdc.database.password": "secret",
            "cdc.database.pdbs": ",".join(f"PDB{number + 1}" for number in range(PDBS)),
            "cdc.tables.include": r"(.*\.)?SHOP\..*",
            "cdc.users.exclude": "BATCH",
            "cdc.topic.prefix": self.name,
            "cdc.snapshot.mode": "none",
            "cdc.rac.enabled": "true",
            "cdc.lob.mode": "inline",
            "cdc.on.decode.error": "dlq",
            "cdc.buffer.spill.dir": str(self.folder / "spill"),
            "cdc.txjournal.threshold.ms": "1000",
            "cdc.transaction.orphan.check.interval.ms": "1000",
            "cdc.heartbeat.interval.ms": "1000",
        }

    def begin(self):
        """Lets its clients work."""
        (self.folder / "begun").touch()

    def actions(self):
        """How far it is."""
        return self.number("actions")

    def last_commit(self):
        """The SCN of its last commit on captured tables."""
        return self.number("committed")

    def is_at_rest(self):
        """Whether it has done all."""
        return (self.folder / "resting").exists()

    def number(self, name):
        """What it has noted in a file."""
        try:
            return int((self.folder / name).read_text() or 0)
        except FileNotFoundError:
            return 0
