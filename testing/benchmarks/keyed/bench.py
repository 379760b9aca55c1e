"""`make bench-keyed`: measures the Redis, OpenSearch and Meilisearch destinations, and their documents.

The last line has the figures and the targets. Exit code: 0 without a regression, 1 with one, 2 without figures.

Environment:
  HW_WORK=a,b  some of redis, meilisearch, opensearch, documents and pgsync (default all)
  HW_RUNS=n    rounds of each store's comparison with its loader (default 3)
  HW_ROWS=n    the rows of a round, and the orders; a multiple of 10,000, at least 20,000 (default 100,000)
"""

import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from testing.benchmarks.keyed import copies, documents
from testing.benchmarks.keyed.pipelines import Pipelines
from testing.benchmarks.keyed.stores import MeilisearchStore, OpenSearchStore, RedisStore, Store
from testing.benchmarks.verdict import main, report, say

STORES: dict[str, Callable[[], Store]] = {
    "redis": RedisStore,
    "meilisearch": MeilisearchStore,
    "opensearch": OpenSearchStore,
}
WORKS = [*STORES, "documents", "pgsync"]
TARGETS = {
    "redis_of_loader": ("at least", 0.3),
    "meilisearch_of_loader": ("at least", 0.8),
    "opensearch_of_loader": ("at least", 0.8),
    **{f"{name}_peak_mb": ("at most", 200.0) for name in STORES},
    "documents_rows_per_s": ("at least", 10_000.0),
    "documents_changes_per_s": ("at least", 10_000.0),
    "documents_at_ten_times": ("at most", 12.0),
    "documents_peak_mb": ("at most", 300.0),
}


class Bench:
    """One benchmark, from the empty folder to the figures."""

    def __init__(self, folder: str) -> None:
        self.works = os.environ.get("HW_WORK", ",".join(WORKS)).split(",")
        self.runs = int(os.environ.get("HW_RUNS", "3"))
        self.rows = int(os.environ.get("HW_ROWS", "100000"))
        self.pipelines = Pipelines(Path(folder))

    def run(self) -> int:
        """Runs the selected works, and returns the exit code."""
        if unknown := set(self.works) - set(WORKS):
            raise RuntimeError(f"HW_WORK has {', '.join(sorted(unknown))}; choose from {', '.join(WORKS)}")

        self.pipelines.source.start()
        figures: dict[str, float] = {}
        for work in self.works:
            say(f"Measuring {work}")
            figures |= self.measure(work)
        return int(report("keyed", figures, {name: TARGETS[name] for name in figures if name in TARGETS}))

    def measure(self, work: str) -> dict[str, float]:
        """Runs one work on new stores."""
        if work in STORES:
            with closing(STORES[work]()) as store:
                return copies.compare(self.pipelines, work, store, self.rows, self.runs)

        with closing(RedisStore()) as redis:
            if work == "documents":
                return documents.compare_with_query(self.pipelines, redis, self.rows)
            with closing(OpenSearchStore()) as search:
                return documents.compare_with_pgsync(self.pipelines, search, redis, self.rows)

    def stop(self) -> None:
        """Ends what still runs."""
        self.pipelines.stop_server()
        self.pipelines.source.stop()


if __name__ == "__main__":
    main(Bench)
