"""An event loop in a background thread."""

import asyncio
from collections.abc import Coroutine
from concurrent.futures import Future
from threading import Thread


class LoopThread:
    """Runs coroutines for blocking code."""

    def __init__(self, name: str) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = Thread(target=self._loop.run_forever, name=name, daemon=True)
        self._thread.start()

    def submit(self, coroutine: Coroutine[None, None, None]) -> Future[None]:
        """Starts a coroutine in the thread."""
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop)

    def close(self) -> None:
        """Stops the loop, and waits for the thread."""
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
