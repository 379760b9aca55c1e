"""The demo with PostgreSQL or MySQL as the source."""

import subprocess
from abc import abstractmethod
from contextlib import suppress

# Importing engines has put these on the path.
from testing.demos.collect import end_of
from testing.demos.demo import NAME, detail, say
from testing.demos.replicate import shop
from testing.demos.replicate.clients import Reader, Writer
from testing.demos.replicate.engines import Engine, LakeFolder
from testing.demos.replicate.replication import SINK, SINK_SETTINGS, Replication
from testing.demos.replicate.transactions import AUDITED_AFTER, DURING_SNAPSHOT, Planner
from testing.support.postgres import DATABASE
from testing.support.server import build

TABLES = ",".join(shop.TABLES)
LEAST_TRANSACTIONS = 600
# The writer waits when it is this many transactions ahead, so a slow machine gets no larger backlog.
MOST_AHEAD = 80
WAITING_FOR_LOCK = {
    "postgres": "SELECT count(*) FROM pg_locks WHERE NOT granted AND locktype = 'transactionid'",
    "mysql": "SELECT count(*) FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'",
}


class ShopReplication[Target: Engine | LakeFolder](Replication[Target]):
    """Runs the workload of transactions.py, whatever the target is."""

    def __init__(self, folder: str, broken: str, log: str, source: Engine, target: Target) -> None:
        super().__init__(folder, broken, log, target)
        self.source = source
        self.original = shop.Copy(source, "public" if source.kind == "postgres" else DATABASE)
        self.writer = Writer(source, Planner(self.seed, source.kind == "mysql"))

    @abstractmethod
    def sink_settings(self) -> dict[str, str]:
        """Returns the values for --sink-set."""

    @abstractmethod
    def last_transaction(self) -> int:
        """Returns the number of the last transaction that the target shows."""

    def start_source(self) -> None:
        say("Building the binary")
        self.server.binary = build()
        say(f"Starting {self.source.title} as the source, and filling the shop")
        self.source.start()
        shop.create(self.source)

    def copy_tables(self) -> None:
        say("Running highwater replicate, with kill -9 of Highwater while the snapshot is copied")
        self.writer.start()
        urls = (self.source.url(), self.target.url())
        settings = [f"--sink-set={key}={value}" for key, value in self.sink_settings().items()]
        done = self.cli("replicate", *urls, "--name", NAME, "--tables", TABLES, *settings, "--detach")
        if done.returncode:
            raise RuntimeError(f"highwater replicate failed:\n{done.stdout}")
        self.writer.limit = lambda: DURING_SNAPSHOT
        least = self.rng.randrange(shop.FIRST_ENTRIES // 2)
        self.wait_for("the trail grows", lambda: self.trail_end() > least, every=0.01)
        self.kill("server")
        self.commit_and_await(DURING_SNAPSHOT + 1)
        self.wait_for("the snapshot is complete", lambda: self.is_snapshot_complete(len(shop.TABLES)), every=0.3)
        self.commit_and_await(AUDITED_AFTER)
        detail(f"the sink {SINK} has created and filled {len(shop.TABLES)} tables")

    def trail_end(self) -> int:
        """Returns the number of records in the trail."""
        with suppress(subprocess.CalledProcessError):  # The trail does not exist yet.
            return int(end_of(self.kafka.address, NAME, "-1"))
        return 0

    def commit_and_await(self, number: int) -> None:
        """Lets the writer commit up to a transaction and no further, and waits until the target has it."""
        self.writer.limit = lambda: number
        self.wait_for(f"the target has transaction {number}", lambda: self.last_transaction() == number, every=0.1)

    def kill(self, victim: str) -> None:
        """Also kills the source."""
        if victim == "source":
            self.note(victim)
            self.source.crash(self.outage)
        else:
            super().kill(victim)

    def stop(self) -> None:
        self.writer.stopped.set()
        try:
            super().stop()
        finally:
            self.source.stop()


class FromShop(ShopReplication[Engine]):
    """Replicates the shop into another database."""

    victims = ("server", "target", "blocked", "source", "server", "target", "source")

    def __init__(self, folder: str, broken: str, log: str, source: Engine, target: Engine) -> None:
        super().__init__(folder, broken, log, source, target)
        self.copy = shop.Copy(target, self.original.schema if target.kind == "postgres" else DATABASE)
        self.reader = Reader(self.copy)

    def sink_settings(self) -> dict[str, str]:
        return SINK_SETTINGS

    def last_transaction(self) -> int:
        with suppress(RuntimeError):  # The table does not exist yet.
            return int(self.target.run(f"SELECT n FROM {self.copy.schema}.progress WHERE id = 2") or 0)
        return 0

    def start_load(self) -> None:
        for side, tables in (("source", self.original), ("target", self.copy)):
            self.record[side]["first"] = tables.tables(has_added_column=False)
            tables.add_audit()
        self.copy.add_foreign_keys()
        self.reader.start()
        self.writer.limit = lambda: self.reader.applied + MOST_AHEAD

    def await_progress(self) -> None:
        wanted = self.writer.committed + self.rng.randint(1, 30)
        self.wait_for(f"the target has transaction {wanted}", lambda: self.reader.applied >= wanted, every=0.01)

    def is_behind(self) -> bool:
        return self.reader.applied < self.writer.committed

    def kill(self, victim: str) -> None:
        """The victim "blocked" is Highwater, while its sink is inside a transaction."""
        if victim == "blocked":
            # Each transaction updates this row last. The killed sink's session may outlive the restart.
            session = self.target.session()
            session.run(f"BEGIN; SELECT n FROM {self.copy.schema}.progress WHERE id = 2 FOR UPDATE;")
            waiting = WAITING_FOR_LOCK[self.target.kind]
            self.wait_for("the sink waits for a lock", lambda: int(self.target.run(waiting)), every=0.2)
            self.note("server", ", with half of a transaction written to the target")
            self.server.kill()
            self.server.start()
            session.close()
        else:
            super().kill(victim)

    def diagnosis(self) -> str:
        errors = f"the writer's last error: {self.writer.last_error}\nthe reader's: {self.reader.last_error}"
        return f"{super().diagnosis()}{errors}"

    def finish(self) -> None:
        self.commit_and_await(max(LEAST_TRANSACTIONS, self.reader.applied + 2 * MOST_AHEAD))
        self.damage()
        for side, tables in (("source", self.original), ("target", self.copy)):
            self.record[side] |= {"last": tables.tables(has_added_column=True), "history": tables.history()}
        if self.source.kind == "mysql":
            self.record["truncated"] = {"scratch": self.source.run("SELECT id FROM scratch").split()}
        self.reader.stopped.set()
        self.record |= {"reads": self.reader.reads, "violations": list(self.reader.violations)}

    def damage(self) -> None:
        """Does to the target what a faulty sink would, if DEMO_BREAK asks for it."""
        accounts, orders = f"{self.copy.schema}.accounts", f"{self.copy.schema}.order_lines"
        last = self.target.run("SELECT max(id) FROM witness.audit")
        if self.broken == "dup":
            self.target.run(f"UPDATE {accounts} SET balance = balance WHERE id = 1")
        elif self.broken == "drop":
            order = self.target.run(f"SELECT max(order_id) FROM {orders}")
            self.target.run(f"""
                DELETE FROM {orders} WHERE order_id = {order};
                DELETE FROM witness.audit WHERE tab = 'order_lines' AND row_key LIKE '{order},%'""")
        elif self.broken == "split":
            self.target.run(f"UPDATE {accounts} SET balance = balance + 1 WHERE id = 1")
            reads = self.reader.reads
            self.wait_for("the reader has looked", lambda: self.reader.reads > reads + 1)
            self.target.run(f"""
                UPDATE {accounts} SET balance = balance - 1 WHERE id = 1;
                DELETE FROM witness.audit WHERE id > {last}""")

    def suggestions(self) -> dict[str, str]:
        return {
            "Change the source": f'''{self.source.client_line()} "UPDATE accounts SET owner = 'Ada' WHERE id = 1"''',
            "Read the target": f'{self.target.client_line()} "SELECT * FROM {self.copy.schema}.accounts WHERE id = 1"',
            "Compare them": f"{self.highwater()} verify {self.source.url()} {self.target.url()} --tables {TABLES}",
        }

    def stop(self) -> None:
        self.reader.stopped.set()
        super().stop()
