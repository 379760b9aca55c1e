"""The proofs in full length (rule T2): three or four days for what `make test` does in minutes.

Histories on the model file system, kills and power losses of the real binary, steps beside Apache Kafka, histories
of a simulated Oracle and ServiceNow, a slow and an idle reader of a stream, and the full tier with more cases.
Each run draws from another seed, which is printed; SEED=n repeats one.
PARTS=name,name runs some parts only, and SHARE=n the n-th part of the length.
"""

import os
import subprocess
import sys
import time

from testing.support.paths import REPOSITORY

# Name: HW_CASES in full, and the test or a script.
PARTS = {
    "histories": (1_000_000, ["-p", "highwater-storage", "--test", "log", "model::no_history", "--", "model::compacted::compaction_histories"]),
    "log": (20_000, ["-p", "highwater-storage"]),
    "groups": (500, ["-p", "highwater-coordinator"]),
    "crash": (500, ["-p", "highwater-interop", "--test", "interop", "crash::"]),
    "disk": (500, ["-p", "highwater", "--test", "highwater", "disk::"]),
    "patterns": (100, "testing/e2e/streams/patterns.py"),
    "replay": (1_000_000, ["-p", "highwater-oracle", "--test", "oracle", "replay::restart_delivers"]),
    "snapshots": (100_000, ["-p", "highwater-oracle", "--test", "oracle", "replay::snapshot_plus"]),
    "driver": (100_000, ["-p", "highwater-oracle", "--test", "oracle", "--", "properties_hold_through", "fault_at_any_response"]),
    "conformance": (2_000, ["-p", "highwater-oracle", "-p", "highwater-postgres", "--test", "oracle", "--test", "real", "conformance::any_history"]),
    "servicenow": (20_000, ["-p", "highwater-servicenow", "--test", "servicenow", "invariants::i"]),
    "differential": (100_000, ["-p", "highwater-broker", "--test", "broker", "responses_match_apache"]),
}
# Proofs of testing/e2e/streams, with HW_SECONDS in full.
STREAMS = {"slow_reader": 3600, "idle": 24 * 3600}
# HW_SCALE of the part `full`. A share that leaves less than 2 omits it, because `make test-full` runs scale 1.
FULL_SCALE = 5


def soak(name, seed, share):
    """Runs one part; whether it passed, and how long it took."""
    if name == "full":
        scale = max(FULL_SCALE // share, 1)
        print(f"\n== {name}: scale {scale}, seed {seed}", flush=True)
        environment = os.environ | {"HW_SCALE": str(scale), "HW_SEED": str(seed), "PARTS": ""}
        return timed([sys.executable, "-m", "testing.suite.run", "full"], environment)
    if name in STREAMS:
        seconds = max(STREAMS[name] // share, 1)
        print(f"\n== {name}: {seconds} s", flush=True)
        return timed([sys.executable, "testing/e2e/streams/proofs.py", name], os.environ | {"HW_SECONDS": str(seconds)})
    cases, test = PARTS[name]
    cases = max(cases // share, 1)
    environment = os.environ | {"HW_CASES": str(cases), "HW_SEED": str(seed)}
    print(f"\n== {name}: {cases} cases, seed {seed}", flush=True)
    # Output of tests that pass says how much was done.
    command = [sys.executable, test] if isinstance(test, str) else ["cargo", "test", "--locked", *test, *["--"] * ("--" not in test), "--nocapture", "--include-ignored"]
    return timed(command, environment)


def timed(command, environment):
    """Whether a command passed, and how long it took."""
    started = time.monotonic()
    code = subprocess.run(command, cwd=REPOSITORY, env=environment, check=False).returncode
    return code == 0, time.monotonic() - started


def main():
    """Runs the parts, all of them even when one fails."""
    seed = int(os.environ.get("SEED", time.time_ns() // 1_000 % 1_000_000))
    share = int(os.environ.get("SHARE", "1"))
    everything = [*PARTS, *STREAMS, *(["full"] if FULL_SCALE // share > 1 else [])]
    chosen = os.environ.get("PARTS", ",".join(everything)).split(",")
    results = {name: soak(name, seed, share) for name in chosen}
    print()
    for name, (passed, seconds) in results.items():
        print(f"{'ok    ' if passed else 'FAILED'} {seconds:10.1f} s  {name}")
    sys.exit(0 if all(passed for passed, _ in results.values()) else 1)


if __name__ == "__main__":
    main()
