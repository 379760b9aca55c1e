"""`make bench-streams`: what a data stream costs, beside a bare loop that sends bytes which are framed already.

For each number of clients and size of records a new server has them catch up with a trail, follow one that is written
as fast as it goes, and follow one that gets 1,000 changes a second. The bare loop then sends as many messages of the
same size to the same clients. Server, writer and clients share the machine. The last line holds the figures.

Exit code: 0 without a regression, 1 with one, 2 when there are no figures.

Environment:
  HW_RUNS=n     runs of the cases that have a target, of which the median counts (default 3)
  HW_CASES=targets  only the cases that have a target
"""

import contextlib
import itertools
import json
import os
import resource
import statistics
import subprocess
import tempfile
import threading
import time

from testing.benchmarks import measure
from testing.benchmarks import verdict
from testing.support.cargo import built
from testing.support.server import Server

RATE, SECONDS = 1000, 5
STREAM = "/services/v2/stream/bench"
# Figure: mode, clients, bytes, what of it, target.
TARGETS = {
    "tail_100_of_bare": ("full rate", 100, 256, "of bare", ("at least", 0.6)),
    "kb_per_client_at_rest": ("1k/s", 1000, 256, "KB/client", ("at most", 64)),
}
COLUMNS = ["records/s", "messages/s", "us/record", "us/message", "bare us/msg", "of bare", "p50 ms", "p99 ms", "KB/client"]


def build():
    """The folder of the server and of the bench's own program."""
    return built("highwater", "bench_streams")


def said(child):
    """The next line of one of the bench's programs."""
    if line := child.stdout.readline():
        return json.loads(line)
    raise RuntimeError(f"{child.args} ended, or took too long")


class Bench:
    """One bench, from the empty folder to the figures."""

    def __init__(self, folder):
        self.folder, self.built = folder, build()
        self.binary = os.path.join(self.built, "highwater")
        resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)

    def command(self, *arguments):
        """Of the bench's own program."""
        return [os.path.join(self.built, "bench_streams"), *map(str, arguments)]

    @contextlib.contextmanager
    def running(self, *arguments):
        """That program, for five minutes at most."""
        with subprocess.Popen(self.command(*arguments), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as child:
            patience = threading.Timer(300, child.kill)
            patience.start()
            try:
                yield child
            finally:
                patience.cancel()
                child.kill()

    @contextlib.contextmanager
    def server(self):
        """A new server with the defaults, and a stream over an empty trail."""
        with tempfile.TemporaryDirectory(dir=self.folder) as folder:
            server = Server(self.binary, folder)
            try:
                server.start()
                for topic in ("bench", "bench.schema"):
                    subprocess.check_output([server.binary, "topic", "create", topic, "--bootstrap", server.kafka])
                server.rest("POST", STREAM, {"source": {"trail": "bench"}})
                yield server
            finally:
                server.kill()

    def ours(self, mode, clients, size, rows, rate):
        """What the clients saw, with seconds, the server's CPU, and what its memory has grown by when all is sent."""
        with self.server() as server:
            pid, writer = server.child.pid, self.command("write", server.kafka, rows, size, rate)
            if mode == "catching up":
                subprocess.run(writer, check=True)
            memory, cpu, began = measure.now_mb(pid), measure.cpu_us(pid), time.time()
            with self.running("read", server.http, STREAM, clients, rows, int(mode == "one asleep")) as readers:
                said(readers)
                if mode != "catching up":
                    cpu, began = measure.cpu_us(pid), time.time()
                    subprocess.run(writer, check=True)
                seen = said(readers) | {"cpu": measure.cpu_us(pid) - cpu, "mb": measure.now_mb(pid) - memory}
        return seen | {"seconds": seen["ended_us"] / 1e6 - began}

    def bare(self, clients, ours, seconds):
        """Seconds a byte and CPU a message of the bare loop, for the messages that the server sent."""
        with self.running("bare", clients, ours["messages"] // clients, ours["bytes"] // ours["messages"], seconds) as loop:
            with self.running("read", said(loop), "/", clients, 1, 0) as readers:
                said(readers)
                cpu, began = measure.cpu_us(loop.pid), time.time()
                loop.stdin.write(b"\n")
                seen = said(readers)
                return (seen["ended_us"] / 1e6 - began) / seen["bytes"], (measure.cpu_us(loop.pid) - cpu) / seen["messages"]

    def case(self, mode, clients, size):
        """One run of one case: its columns. None moves more than some gigabytes."""
        rate = 0 if mode in ("catching up", "full rate") else RATE
        rows = min(RATE * SECONDS, int(2e10 / clients / size)) if rate else int(min(2.56e8, 2e9 / clients) / size)
        seen = self.ours(mode, clients, size, rows, rate)
        bare_pace, bare_cpu = self.bare(clients, seen, rows / rate if rate else 0)
        counts = (rows * clients, seen["messages"])
        figures = [count / seen["seconds"] for count in counts] + [seen["cpu"] / count for count in counts]
        found = dict(zip(COLUMNS, [*figures, bare_cpu])) | {"KB/client": seen["mb"] * 1000 / clients}
        if rate:
            return found | {"p50 ms": seen["p50_us"] / 1000, "p99 ms": seen["p99_us"] / 1000}
        return found | {"of bare": bare_pace * seen["bytes"] / seen["seconds"]}

    def line(self, case):
        """The medians of a case, which are shown."""
        has_target = any(target[:3] == case for target in TARGETS.values())
        runs = [self.case(*case) for _ in range(int(os.environ.get("HW_RUNS", "3")) if has_target else 1)]
        found = {name: statistics.median(run[name] for run in runs) for name in runs[0]}
        cells = verdict.rounded([*case, *(found.get(name, "") for name in COLUMNS)])
        verdict.say("".join(f"{cell:>12}" for cell in cells))
        return found

    def run(self):
        """All cases; the exit code."""
        verdict.say("".join(f"{name:>12}" for name in ["", "clients", "bytes", *COLUMNS]))
        cases = itertools.product(("catching up", "full rate", "1k/s"), (1, 100, 1000, 5000), (256, 4096))
        cases = [*cases, ("one asleep", 100, 4096)]
        if os.environ.get("HW_CASES") == "targets":
            cases = [target[:3] for target in TARGETS.values()]
        found = {case: self.line(case) for case in cases}
        figures = {name: found[target[:3]][target[3]] for name, target in TARGETS.items()}
        return verdict.report("streams", figures, {name: target[4] for name, target in TARGETS.items()})

    def stop(self):
        """Each case ends what it started."""


if __name__ == "__main__":
    verdict.main(Bench)
