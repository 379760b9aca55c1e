"""`make demo-replicate`: replicates one database into another under kill -9, and compares the two.

Highwater, the source and the target are killed while a random workload runs. Triggers in the target record every
change that is applied, and a reader checks that it never sees part of a transaction.

Environment:
  ONCE=1             end after the comparison; its JSON is the last line, and its verdict is the exit code
  FROM=engine        the source: postgres (default), mysql, or oracle, which is SIMULATED
  TO=engine          the target: postgres (default) or mysql. Oracle needs postgres
  MYSQL_RELEASE=8.4  use that release of MySQL from conda-forge instead of the system's MariaDB
  KAFKA=apache       use Apache Kafka as the log
  SEED=n             another workload and other moments for the kills (default 1)
  DEMO_BREAK=kind    damage the target, so that the comparison fails. dup: apply a change again; drop: lose some
                     inserts; split: commit half of a transfer. Not with Oracle
  DEMO_KEEP=folder   keep record.json there, to run replicate_compare.py on it again
"""

import os
import sys
from pathlib import Path

# Importing engines has put this on the path.
from testing.demos.demo import play
from testing.demos.replicate.engines import Engine, MySqlEngine, PostgresEngine
from testing.demos.replicate.from_oracle import FromOracle
from testing.demos.replicate.from_shop import FromShop
from testing.demos.replicate.replication import Replication

SOURCE, TARGET = os.environ.get("FROM", "postgres"), os.environ.get("TO", "postgres")
PAIRS = [*((a, b) for a in ("postgres", "mysql") for b in ("postgres", "mysql")), ("oracle", "postgres")]


def engine(kind: str, folder: Path) -> Engine:
    """Returns a server that is not started yet. kill -9 keeps the page cache, so fsync would only cost time."""
    return PostgresEngine(folder, fsync="off") if kind == "postgres" else MySqlEngine()


def make(folder: str, broken: str, log: str) -> Replication[Engine]:
    """Returns the run that the environment selects."""
    target = engine(TARGET, Path(folder, "target"))
    if SOURCE == "oracle":
        return FromOracle(folder, broken, log, target)
    return FromShop(folder, broken, log, engine(SOURCE, Path(folder, "source")), target)


if __name__ == "__main__":
    if (SOURCE, TARGET) not in PAIRS:
        sys.exit(f"FROM and TO can be: {', '.join(' to '.join(pair) for pair in PAIRS)}")
    play(make, Replication.stay, breaks=() if SOURCE == "oracle" else ("dup", "drop", "split"))
