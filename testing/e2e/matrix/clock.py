"""Timeouts that grow with the machine's load, so that a busy machine delays a sound cell instead of failing it."""

import os
import time
from collections.abc import Callable

# In seconds of an idle machine. A cell fails if it is wrong, and nothing has changed for this long.
TIMEOUT = 90


class Stopwatch:
    """Counts each second by the share of a core that a process could get in it."""

    def __init__(self) -> None:
        self.counted = 0.0
        self.read_at = time.monotonic()

    def seconds(self) -> float:
        """Returns the time since the start. The load is sampled at each call, so call it every few seconds."""
        now = time.monotonic()
        load = os.getloadavg()[0] / (os.cpu_count() or 1)
        self.counted += (now - self.read_at) / max(1, load)
        self.read_at = now
        return self.counted


def wait_until(what: str, condition: Callable[[], object], seconds: float = TIMEOUT, every: float = 0.1) -> None:
    stopwatch = Stopwatch()
    while not condition():
        if stopwatch.seconds() > seconds:
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(every)
