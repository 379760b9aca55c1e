"""Waits for a condition."""

import os
import time
from collections.abc import Callable

from testing.support import sql_client

# In seconds. Only a failing test waits this long.
TIMEOUT = int(os.environ.get("HW_TIMEOUT", "180"))


def wait_until[Found](
    what: str,
    condition: Callable[[], Found | None],
    seconds: float = TIMEOUT,
    every: float = 0.05,
    details: Callable[[], object] | None = None,
) -> Found:
    """Calls `condition` until it returns a true value, and returns that. The TimeoutError includes `details()`."""
    deadline = time.monotonic() + seconds
    with sql_client.polling() as queries:
        while not (found := condition()):
            if time.monotonic() > deadline:
                raise TimeoutError(f"waited {seconds} s in vain until {what}" + (f"\n{details()}" if details else ""))
            time.sleep(every)
            queries.close_expired()
    return found
