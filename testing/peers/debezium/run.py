"""`make compat-debezium`: compares Highwater's records with those of Debezium on Kafka Connect.

Both capture the same PostgreSQL databases with the same configurations. A cell is one topic of one case. The last line
is JSON that counts the cells: equal, equal apart from the entries of differences.py, and failed. The exit code is 1 if
a cell failed.

Environment:
  CASES=a,b         runs only these cases
  COMPAT_TIMEOUT=n  seconds to wait for a record before a case fails (default 180)
"""

# suite: part=debezium full
# suite: part=debezium-kafka-sink full arguments=--destination

import argparse
import json
import os
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path

# The imports after this block need confluent_kafka.
if __name__ == "__main__" and not find_spec("confluent_kafka"):
    from testing.peers.kafka_clients.clients import PYTHON
    from testing.support.packages import python_with

    interpreter = python_with(PYTHON["confluent-kafka-python"][1])
    os.execv(interpreter, [interpreter, *sys.argv])

from testing.peers.debezium import cases_pipelines, cases_values, destination
from testing.peers.debezium.case import Case
from testing.peers.debezium.comparison import Record, Report
from testing.peers.debezium.decode import document, read_avro
from testing.peers.debezium.differences import LISTED, LISTED_FOR_SOURCE
from testing.peers.debezium.normalise import normalise
from testing.peers.debezium.scenario import Scenario, belongs_to
from testing.peers.debezium.sides import Debezium, Highwater
from testing.peers.debezium.topics import read_all
from testing.simulators.registry import Registry
from testing.support import processes
from testing.support.postgres import Postgres
from testing.support.server import build
from testing.support.waiting import wait_until

CASES = [*cases_pipelines.CASES, *cases_values.CASES]
CONCURRENT_CASES = 10
# Records by side and case.
Captured = dict[tuple[str, str], list[Record]]


def select(short: bool) -> list[Case]:
    """Returns the cases that the options and CASES select."""
    names = [name for name in os.environ.get("CASES", "").split(",") if name]
    known = {case.name: case for case in CASES}
    if unknown := [name for name in names if name not in known]:
        sys.exit(f"Unknown cases: {', '.join(unknown)}. The cases are: {', '.join(known)}")
    return [known[name] for name in names] or [case for case in CASES if case.short or not short]


def supported(cases: list[Case], postgres: Postgres) -> list[Case]:
    """Leaves out the cases that need an extension which the server does not have."""
    available = [None, *postgres.run("SELECT name FROM pg_available_extensions;", database="postgres").split()]
    for case in cases:
        if case.extension not in available:
            print(f"Left out, because PostgreSQL has no extension {case.extension}: case {case.name}.", flush=True)
    return [case for case in cases if case.extension in available]


def capture(cases: list[Case], folder: Path, options: argparse.Namespace) -> tuple[list[Scenario], Captured]:
    """Starts the servers, runs the cases and reads all topics."""
    binary = build()
    debezium = Debezium(binary, folder)
    registry = Registry()
    sides: list[Highwater] = [debezium]
    if options.destination:
        sides.append(destination.KafkaDestination(binary, folder, registry.url))
    elif not options.only_debezium:
        sides.append(Highwater(binary, folder))
    slots = 2 * len(cases) + 10
    limits = {"max_replication_slots": slots, "max_wal_senders": slots, "max_connections": 300}
    postgres = Postgres(str(folder), *processes.free_ports(1), fsync="off", autovacuum="off", **limits)
    with ExitStack() as stack:
        registry.start()
        stack.callback(registry.stop)
        servers: list[Highwater | Postgres] = [*sides, postgres]
        for server in servers:
            stack.callback(server.stop)
            server.start()
        scenarios = [Scenario(case, postgres, registry, sides) for case in supported(cases, postgres)]
        wait_until("Kafka Connect's worker answers", debezium.is_ready, 300, every=0.2)
        pool = ThreadPoolExecutor(CONCURRENT_CASES)
        stack.callback(pool.shutdown, wait=False, cancel_futures=True)
        list(pool.map(Scenario.run, scenarios))

        stored = {side.name: read_all(side.broker) for side in sides}
        avro_cases = [case for case in cases if case.avro]
        everything = [record for records in stored.values() for record in records]
        avro = read_avro(registry, [each for each in everything if any(belongs_to(each.topic, c) for c in avro_cases)])
        return scenarios, {
            (side, case.name): [document(record, avro) for record in records if belongs_to(record.topic, case)]
            for side, records in stored.items()
            for case in cases
        }


def write_records(folder: Path, scenarios: list[Scenario], captured: Captured, side: str) -> None:
    """Writes a side's records, before normalisation, to a file per case."""
    folder.mkdir(parents=True, exist_ok=True)
    for name in (scenario.case.name for scenario in scenarios):
        lines = [json.dumps(record, ensure_ascii=False) + "\n" for record in captured[side, name]]
        (folder / f"{name}.jsonl").write_text("".join(lines), encoding="utf-8")


def main() -> int:
    """Runs the comparison and returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--short", action="store_true", help="run only the main cases")
    parser.add_argument("--record", type=Path, metavar="DIR", help="write DIR/CASE.jsonl and DIR/highwater/CASE.jsonl")
    parser.add_argument("--only-debezium", action="store_true", help="run only Debezium, and compare nothing")
    parser.add_argument("--destination", action="store_true", help="compare the records of a Kafka destination")
    options = parser.parse_args()
    cases = [case for case in select(options.short) if case.name in destination.CASE_NAMES or not options.destination]
    with tempfile.TemporaryDirectory(prefix="highwater-debezium-") as folder:
        os.chmod(folder, 0o755)  # PostgreSQL may run as another user.
        scenarios, captured = capture(cases, Path(folder), options)
    if options.record:
        write_records(options.record, scenarios, captured, "debezium")
        if not options.only_debezium:
            write_records(options.record / "highwater", scenarios, captured, "highwater")

    report = Report([*LISTED, *(destination.LISTED if options.destination else LISTED_FOR_SOURCE)])
    for scenario in scenarios:
        name = scenario.case.name
        for side, error in scenario.errors.items():
            report.fail(f"{name}: {side}: {error[:600]}")
        if not scenario.errors and not options.only_debezium:
            theirs, ours = (
                normalise(name, captured[side, name], scenario.last_transaction) for side in ("debezium", "highwater")
            )
            report.compare(name, theirs, ours)
    if len(cases) == len(CASES) and not options.only_debezium:
        report.fail_unused_entries()
    print("\n".join([*report.lines, json.dumps(report.summary(), separators=(",", ":"))]))
    return 1 if report.failed else 0


if __name__ == "__main__":
    sys.exit(main())
