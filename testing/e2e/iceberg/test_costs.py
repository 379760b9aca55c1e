"""Counts the requests and the bytes that the sink costs on S3."""

# suite: part=iceberg/costs full rotates env=HW_TIMEOUT=900

import itertools
import threading

from testing.e2e.iceberg.production import MemoryBucketTest
from testing.support.waiting import TIMEOUT, wait_until

# A new task commits whenever it has caught up, and with this interval it makes no periodic checks.
QUIET = ["--sink-set=iceberg.commit.interval.ms=3600000"]


class Costs(MemoryBucketTest):
    def wait_for_rest(self):
        wait_until("the sink rests", lambda: "has all records" in self.server.text(f"/connectors/{self.sink}/status"))

    def cost_of(self, sql):
        """Returns the requests of a transaction, including the maintenance after it."""
        self.wait_for_rest()
        self.gateway.requests.clear()
        self.bucket.downloaded, written = 0, self.fact("rows_written")
        self.sql(f"BEGIN; {sql}; COMMIT")
        wait_until("it is committed", lambda: self.fact("rows_written") != written, every=0.5)
        self.wait_for_rest()
        return self.gateway.requests

    def test_one_update_in_each_of_300_tables(self):
        def each(statement):
            return ";".join(statement.format(f"t{number}") for number in range(300))

        self.sql(each("CREATE TABLE {0} (id int PRIMARY KEY, n int); INSERT INTO {0} SELECT generate_series(1, 200)"))
        self.replicate(*QUIET)
        together, uploads = threading.Barrier(8, timeout=TIMEOUT), itertools.count()

        def rule(request):
            if request.path.endswith(".deletes.parquet") and next(uploads) < together.parties:
                together.wait()
            return self.bucket.serve(request)

        self.gateway.rule = rule
        self.assertLessEqual(len(self.cost_of(each("UPDATE {} SET n = 1 WHERE id = 7"))), 3600)
        self.assertEqual((together.broken, next(uploads)), (False, 300))

    def test_unchanged_large_values_are_fetched_alone(self):
        self.sql("ALTER TABLE items ALTER note SET STORAGE EXTERNAL; TRUNCATE items")
        self.replicate(*QUIET)
        self.cost_of("""INSERT INTO items SELECT n, 0, string_agg(encode(sha512((n * 99 + k)::text::bytea), 'hex'), '')
            FROM generate_series(1, 8000) n, generate_series(1, 32) k GROUP BY n ORDER BY n""")
        size = sum(len(content) for key, content in self.bucket.objects.items() if "/items/data/" in key)
        self.cost_of("UPDATE items SET n = 1 WHERE id % 80 = 0")
        self.assertTrue(0 < self.bucket.downloaded < size / 4, (self.bucket.downloaded, size))
        self.assert_mirrored()

    def test_the_key_index_survives_a_kill(self):
        self.replicate(*QUIET)
        self.wait_for_rest()
        self.server.kill()
        self.server.start()
        self.replicate(*QUIET)
        requests = self.cost_of("UPDATE items SET n = 1 WHERE id = 7")
        self.assertEqual({request.method for request in requests if request.path.endswith(".parquet")}, {"PUT"})
        self.assert_mirrored()
