"""A barrier and a snapshot pass on an idle PostgreSQL server whose last WAL records no commit has flushed."""

# suite: part=consumers/unflushed-wal

import os
import signal
import unittest
from contextlib import ExitStack

from testing.e2e.consumers.pipeline import Pipeline
from testing.support.barrier import await_barrier

# Without a commit, the WAL writer flushes only complete pages. The flushed position is then inside this record.
LONG_RECORD = "BEGIN; SELECT pg_logical_emit_message(false, 'other', repeat('x', 20000)); ROLLBACK;"


class UnflushedWal(unittest.TestCase):
    def test_a_barrier_does_not_wait_for_the_next_commit(self):
        cleanup = self.enterContext(ExitStack())
        pipeline = Pipeline(cleanup, "postgres", "embedded")
        pipeline.sql("ALTER SYSTEM SET autovacuum = off; SELECT pg_reload_conf();")
        pipeline.sql("CREATE TABLE notes (id int PRIMARY KEY); INSERT INTO notes SELECT generate_series(1, 50);")
        pipeline.capture()
        server = pipeline.servers[0]
        # The background writer would end the wait within 15 seconds.
        (writer,) = pipeline.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer';")
        os.kill(int(writer), signal.SIGSTOP)
        cleanup.callback(os.kill, int(writer), signal.SIGCONT)

        pipeline.sql(LONG_RECORD)
        await_barrier(server, "shop")

        pipeline.sql(LONG_RECORD)
        snapshot = server.run(["snapshot", "shop", "public.notes", "--wait"])
        self.assertEqual(snapshot.returncode, 0, snapshot.stderr)
