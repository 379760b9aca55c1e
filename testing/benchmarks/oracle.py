"""`make bench-oracle`: what a change costs the Oracle source. No Oracle takes part.

Three parts. Statements as LogMiner writes them are decoded by Highwater and by Debezium's connector, by turns, in
the same run. The real server mines a history of ordinary transactions out of a file into its log; what reading the
file costs is taken off. It mines one transaction that has millions of changes, and starts again with a thousand
that are open. The last line holds the figures, the targets and whether they are met:
`{"bench":"oracle","figures":{...},"targets":{...},"met":true}`.

Exit code: 0 without a regression, 1 with one, 2 when there are no figures because something failed
or the two decoders made different values of a statement.

Environment:
  HW_RUNS=n     runs of each measurement but that of the large transaction, which has one (default 3)
  HW_CHANGES=n  changes of the history of ordinary transactions (default 500000)
  HW_LARGE=n    changes of the large transaction (default 5000000)
"""

import os
import shutil
import statistics
import subprocess

from testing.benchmarks import decoders
from testing.benchmarks import measure
from testing.benchmarks import mined
from testing.benchmarks.verdict import main, report, rounded, say
from testing.support.cargo import built

TARGETS = {
    "decoding_of_debezium": ("at least", 5.0),
    "change_cpu_of_debezium_decoding": ("at most", 0.66),
    "large_transaction_peak_mb": ("at most", 100.0),
    "restart_of_server_start": ("at most", 5.0),
}
OPEN = 1000
# The least memory that open transactions and the rows of a step can be given, the rest of which is in files, and few
# records between engine and log.
SMALL = {
    "cdc.buffer.memory.max.bytes": "16777216",
    "cdc.mining.stage.max.bytes": "1048576",
    "cdc.poll.max.records": "250",
    "producer.override.buffer.memory": "4194304",
    "producer.override.max.request.size": "1048576",
}


def build():
    """Highwater with a connector that reads redo out of a file."""
    return os.path.join(built("bench_oracle"), "bench_oracle")


class Bench:
    """One bench, from the empty folder to the figures."""

    def __init__(self, folder):
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.changes = int(os.environ.get("HW_CHANGES", "500000"))
        self.large = int(os.environ.get("HW_LARGE", "5000000"))
        self.folder = folder
        self.binary = None
        self.number = 0
        self.running = []

    def run(self):
        """Everything; returns the exit code."""
        say("Building the binary")
        self.binary = build()
        figures = self.decoding() | self.ordinary() | self.one_large() | self.restarts()
        debezium_us = figures["decoding_ns"]["debezium"] / 1000
        figures["change_cpu_of_debezium_decoding"] = figures["change_cpu_us"] / debezium_us
        return report("oracle", figures | {"runs": self.runs}, TARGETS)

    def decoding(self):
        """Both decoders over the same statements."""
        statements = os.path.join(self.folder, "statements")
        with open(statements, "wb") as file:
            subprocess.run([self.binary, "statements"], stdout=file, check=True)
        both = [decoders.highwater(self.binary, self.folder), decoders.debezium(statements, self.folder)]
        self.running += both
        say(f"Both make the same values of {decoders.compare(*both)} statements")
        took = decoders.race(both)
        for question, nanoseconds in took.items():
            say(f"{question:7} {rounded(nanoseconds)} ns a statement")
        self.stop()
        times = {question: each["debezium"] / each["highwater"] for question, each in took.items()}
        return {
            "decoding_of_debezium": times["values"],
            "parsing_of_debezium": times["parse"],
            "decoding_ns": took["values"],
            "parsing_ns": took["parse"],
        }

    def ordinary(self):
        """CPU of a change of ordinary transactions."""
        history, changes = self.history("oltp", self.changes)
        whole, reading = [], []
        for run in range(self.runs):
            reading.append(mined.read(self.binary, history) / changes)
            with self.mining(history) as mining:
                before = measure.cpu_us(mining.pid)
                mining.mine(changes)
                whole.append((measure.cpu_us(mining.pid) - before) / changes)
            say(f"run {run + 1}: {whole[-1]:.2f} us of CPU a change, {reading[-1]:.2f} of them for reading the file")
        costs = [all_of_it - file for all_of_it, file in zip(whole, reading)]
        return {
            "change_cpu_us": statistics.median(costs),
            "reading_cpu_us": statistics.median(reading),
            "changes": changes,
        }

    def one_large(self):
        """The most memory that a large transaction takes."""
        history, changes = self.history("large", self.large)
        with self.mining(history, **SMALL) as mining:
            mining.mine(changes)
            peak = measure.peak_mb(mining.pid)
        say(f"one transaction of {changes} changes: at most {peak:.1f} MB")
        shutil.rmtree(history)
        return {"large_transaction_peak_mb": peak, "large_transaction": changes}

    def restarts(self):
        """From the start of a server that was killed until it has read again what its open transactions need."""
        history, changes = self.history("open", OPEN)
        took = []
        with self.mining(history) as mining:
            mining.mine(changes)
            for run in range(self.runs):
                took.append(mining.restart(OPEN))
                seconds, answers = took[-1]
                say(f"run {run + 1}: {OPEN} open transactions are back after {seconds:.2f} s, the server after {answers:.2f}")
        seconds, answers = (statistics.median(each) for each in zip(*took))
        figures = {"restart_s": seconds, "server_start_s": answers, "open_transactions": OPEN}
        return figures | {"restart_of_server_start": seconds / answers}

    def history(self, shape, number):
        """Writes a history; its folder, and how many changes it commits."""
        folder = os.path.join(self.folder, shape)
        return folder, mined.write(self.binary, folder, shape, number)

    def mining(self, history, **settings):
        """A server with a connector for a history, which ends with its block."""
        self.number += 1
        mining = mined.Mining(self.binary, os.path.join(self.folder, f"server-{self.number}"), history, **settings)
        self.running.append(mining)
        return mining

    def stop(self):
        """Ends what still runs."""
        while self.running:
            self.running.pop().stop()


if __name__ == "__main__":
    main(Bench)
