"""A reader that is far behind a writer at full rate costs no memory and loses nothing. HW_SECONDS: for how long."""

import os
import time

from confluent_kafka import TopicPartition
from testing.benchmarks.measure import peak_mb
from testing.e2e.streams.served import Served, connect, only, records

SECONDS = int(os.environ.get("HW_SECONDS", "60"))
NOTE = "*" * 4000
# Rows: 320 MB. What is not dropped must be kept, so that the disk bounds how far a reader can fall behind.
FARTHEST = 80_000
STEP = 2000
GROWTH_MB = 64


class SlowReader(Served):
    """One connection, which is never at the end of the trail before the time is over."""

    topic = {"segment.bytes": 32 << 20}
    written = taken = 0

    def take(self, rows, count):
        """Reads rows, each of which is the next."""
        for number in range(self.taken, self.taken + count):
            self.assertTrue(next(rows)["after"] == {"id": number, "note": NOTE}, number)
        self.taken += count

    def fall_behind(self, rows, distance):
        """Writes as fast as it can, and reads a twentieth of that."""
        while self.written - self.taken < distance:
            self.trail.write(range(self.written, self.written + STEP), NOTE)
            self.written += STEP
            self.take(rows, STEP // 20)

    def make_room(self, rows):
        """Reads half of what waits, and removes from the log what was read."""
        self.take(rows, FARTHEST // 2)
        for removed in self.trail.admin.delete_records([TopicPartition("shop", 0, self.taken)]).values():
            removed.result()

    def test_memory_is_flat_and_nothing_is_dropped(self):
        end = time.monotonic() + SECONDS
        with connect(self.server.http, "shop") as connection:
            rows = only("INSERT", records(connection))
            self.fall_behind(rows, FARTHEST // 5)
            early = peak_mb(self.server.child.pid)
            while self.written < FARTHEST or time.monotonic() < end:
                self.fall_behind(rows, FARTHEST)
                self.assertLess(int(self.sessions()[0]["next_offset"]), self.written - FARTHEST // 2)
                self.make_room(rows)
            self.take(rows, self.written - self.taken)
        late = peak_mb(self.server.child.pid)
        print(f"{self.written} rows; the server's peak of memory went from {early:.0f} to {late:.0f} MB")
        self.assertLess(late - early, GROWTH_MB)
