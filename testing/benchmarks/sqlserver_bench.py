"""`make bench-sqlserver`: the CPU time per change of Debezium Engine and Highwater, against the SIMULATED server.

Every contender is started on the empty table and suspended. The rows are then loaded, 1,000 a transaction, and the
contenders drain them in turns. CPU time is that of the contender's process during its drain, so no start is included.
Debezium's figure also leaves out the JVM's compiler threads, whose share would shrink in a longer run. Rates are not
compared, because the double limits them. Highwater alone then drains as many rows in one transaction.

The last line holds the medians, the targets and whether they are met. Exit code: 0 without a regression,
1 with one, 2 when there are no figures.

Environment:
  HW_RUNS=n          runs of each contender (default 3)
  HW_TRANSACTIONS=n  transactions of 1,000 rows (default 300)
"""

import http.client
import os
import signal
import statistics
import subprocess
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from testing.support.sqlserver_database import Double, restart_with_packages

# The imports after this block need the packages.
if __name__ == "__main__":
    restart_with_packages()

from testing.benchmarks import measure
from testing.benchmarks.contenders import acknowledged_records
from testing.benchmarks.verdict import main, report, rounded, say
from testing.e2e.sqlserver.sqlserver_pipeline import Connector
from testing.peers.debezium.sqlserver.sqlserver_referee import ENGINE, classpath
from testing.support import processes
from testing.support.paths import TESTING
from testing.support.server import Server, build
from testing.support.waiting import wait_until

DATABASE, PER_TRANSACTION, TIMEOUT = "bench", 1000, 1800
TARGETS = {"cpu_of_debezium": ("at most", 0.25), "peak_mb": ("below", 100.0), "large_peak_mb": ("below", 100.0)}
# The columns of the other database benchmarks.
CREATE = """CREATE TABLE loaded (id bigint PRIMARY KEY, number int NOT NULL, body varchar(100) NOT NULL,
    at datetime2(6) NOT NULL, amount decimal(12, 2) NOT NULL, doc nvarchar(max) NOT NULL)"""
INSERT = """DECLARE @at datetime2(6) = SYSUTCDATETIME(), @body varchar(96) = '{body}',
    @amount decimal(12, 2) = {first}.25;
    INSERT INTO loaded SELECT value, value, @body, @at, @amount, N'{{"k": 123, "tag": "5feceb66"}}'
    FROM GENERATE_SERIES({first}, {last})"""
Figures = dict[str, float]


def compiler_us(pid: int) -> float:
    """Returns the CPU time of a JVM's compiler threads."""
    tasks = (it for it in Path(f"/proc/{pid}/task").iterdir() if "Compiler" in (it / "comm").read_text())
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1000


class Bench:
    """One benchmark, from the empty folder to the figures."""

    def __init__(self, folder: str) -> None:
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.rows = int(os.environ.get("HW_TRANSACTIONS", "300")) * PER_TRANSACTION
        self.folder, self.stack, self.binary = Path(folder), ExitStack(), build()
        self.double = Double(folder)
        self.stack.callback(self.double.stop)
        self.session = self.double.address.create_database(DATABASE)

    def run(self) -> int:
        """Runs everything and returns the exit code."""
        self.session.switch(capture_interval=0)
        self.session.run(CREATE)
        self.session.enable("loaded")
        # Debezium does not stream before the database has a captured transaction.
        self.session.run("INSERT INTO loaded VALUES (0, 0, '', '2024-01-01', 0, '')")
        pairs = [
            (self.start_debezium(f"debezium_{run}"), self.start_highwater(f"run_{run}")) for run in range(self.runs)
        ]
        say(f"Loading {self.rows} rows into the SIMULATED server")
        self.load(1)
        theirs, ours = [], []
        for run, (debezium, highwater) in enumerate(pairs, 1):
            theirs.append(self.drain_debezium(debezium))
            ours.append(self.drain_highwater(highwater))
            say(f"run {run}: Debezium {rounded(theirs[-1])}, Highwater {rounded(ours[-1])}")
        say(f"Loading one transaction of {self.rows} rows")
        connector = self.start_highwater("large")
        self.session.run("BEGIN TRAN")
        self.load(self.rows + 1)
        self.session.run("COMMIT")
        large = self.drain_highwater(connector)
        first, second = (
            {name: statistics.median(it[name] for it in runs) for name in runs[0]} for runs in (theirs, ours)
        )
        figures = {
            "cpu_of_debezium": second["cpu_us"] / first["cpu_us"],
            "peak_mb": second["peak_mb"],
            "large_peak_mb": large["peak_mb"],
            "rows": self.rows,
            "runs": self.runs,
            "debezium": first,
            "highwater": second,
        }
        return int(report("sqlserver", figures, TARGETS))

    def load(self, start: int) -> None:
        """Inserts the rows, starting with an id."""
        for first in range(start, start + self.rows, PER_TRANSACTION):
            self.session.run(INSERT.format(body=os.urandom(48).hex(), first=first, last=first + PER_TRANSACTION - 1))

    def config(self, name: str) -> dict[str, str]:
        """Returns the settings that both contenders have."""
        return self.double.address.settings(DATABASE) | {
            "connector.class": "io.debezium.connector.sqlserver.SqlServerConnector",
            "topic.prefix": name,
            "snapshot.mode": "no_data",
        }

    def polls(self) -> int:
        """Returns the number of times that any contender has asked for new commits."""
        return int(self.session.value("SELECT COUNT(*) FROM sim.statements WHERE text LIKE '%lsn_time_mapping%'"))

    def start_debezium(self, name: str) -> subprocess.Popen[bytes]:
        """Starts Debezium Engine, and suspends it once it polls. It will discard its JSON."""
        properties = self.config(name) | ENGINE | {"name": name, "include.schema.changes": "false"}
        properties |= {"decimal.handling.mode": "string"}
        properties |= {f"{part}.converter.schemas.enable": "false" for part in ("key", "value")}
        path = self.folder / f"{name}.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        options = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-XX:-UseDynamicNumberOfCompilerThreads"]
        command = ["java", *options, "-cp", classpath(), TESTING / "benchmarks/Drain.java", path, str(self.rows)]
        before = self.polls()
        child: subprocess.Popen[bytes] = processes.start(command, self.folder / "debezium.log")
        self.stack.callback(processes.kill, child)
        wait_until("Debezium polls", lambda: self.polls() > before + 1, 180, every=0.2)
        child.send_signal(signal.SIGSTOP)
        return child

    def drain_debezium(self, child: subprocess.Popen[bytes]) -> Figures:
        """Lets Debezium continue until it has delivered the rows and exits."""
        start = last = measure.cpu_us(child.pid), compiler_us(child.pid), 0.0
        deadline = time.monotonic() + TIMEOUT
        child.send_signal(signal.SIGCONT)
        while child.poll() is None and time.monotonic() < deadline:
            with suppress(OSError):
                if all(sample := (measure.cpu_us(child.pid), compiler_us(child.pid), measure.peak_mb(child.pid))):
                    last = sample
            time.sleep(0.02)
        if child.returncode != 0:
            raise RuntimeError(f"Debezium failed:\n{processes.tail_of(self.folder / 'debezium.log')}")
        total, compiling = ((last[at] - start[at]) / self.rows for at in (0, 1))
        return {"cpu_us": total - compiling, "compiler_us": compiling, "peak_mb": last[2]}

    def start_highwater(self, name: str) -> Connector:
        """Starts a server, and stops its connector once that has stored its position."""
        (self.folder / name).mkdir()
        server = Server(self.binary, self.folder / name)
        self.stack.callback(server.kill)
        server.start()
        server.rest("POST", "/connectors", {"name": name, "config": self.config(name)})
        connector = Connector(server, name)
        connector.wait("Highwater stores its position", lambda: connector.offset().get("state"))
        connector.stop()
        return connector

    def drain_highwater(self, connector: Connector) -> Figures:
        """Lets Highwater write the rows to a trail on disk, and counts them there."""
        server = connector.server
        assert server.child
        with closing(http.client.HTTPConnection(server.http)) as metrics:
            wanted, cpu = acknowledged_records(metrics) + self.rows, measure.cpu_us(server.child.pid)
            connector.resume()
            wait_until("the rows arrive", lambda: acknowledged_records(metrics) >= wanted, TIMEOUT, every=0.5)
        cpu_us, peak = (measure.cpu_us(server.child.pid) - cpu) / self.rows, measure.peak_mb(server.child.pid)
        connector.stop()
        keys = connector.kcat(connector.name, "-f", "%k\n").split()
        if not len(keys) == len(set(keys)) == self.rows:
            raise RuntimeError(f"Highwater delivered {len(keys)} records with {len(set(keys))} keys")
        server.stop()
        return {"cpu_us": cpu_us, "peak_mb": peak}

    def stop(self) -> None:
        """Ends every process."""
        self.stack.close()


if __name__ == "__main__":
    main(Bench)
