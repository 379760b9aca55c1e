"""Runs statements with psql or the MySQL client, and keeps the client open for a query that a wait repeats.

Starting a client costs far more than a query. But an open session has state, other sessions can see it, and it blocks
DROP DATABASE. A client is therefore kept for only one plain query, in one thread, until the wait ends or runs any other
kind of statement. Every error comes from a new client.
"""

import contextlib
import io
import os
import re
import select
import subprocess
import threading
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO

# In seconds. A wait soon sees new session defaults, and lets a DROP DATABASE from elsewhere finish, which waits for 5.
SESSION_LIFETIME = 2.0
# For each wait, so that it stays far below a server's connection limit.
MAX_QUERIES = 8

QUERY = re.compile(r"\s*(SET (ROLE|TimeZone|time_zone|sql_mode)\b[^;]*;\s*)*SELECT\b[^;]*;?\s*", re.IGNORECASE)
NEEDS_NEW_SESSION = re.compile(
    r"""
    pg_stat_activity | processlist | pg_backend_pid | connection_id  # looks at sessions
    | current_setting | pg_settings | @                              # reads the session's state
    | set_config | advisory | get_lock | _slot\w*\( | \binto\b       # changes it
    | \\ | -- | \# | /\*                                             # may hide the end of the statement
    """,
    re.IGNORECASE | re.VERBOSE,
)

Environment = Mapping[str, str] | None


class RepeatedQuery:
    """A query that has succeeded once, and the client that repeats it."""

    def __init__(self, command: Sequence[str], sql: str, environment: Environment) -> None:
        flags = [] if Path(command[0]).name == "psql" else ["--unbuffered", "--skip-reconnect"]
        self.command = [*command, *flags]
        self.environment = environment

        marker = uuid.uuid4().hex
        self.script = f"{sql.rstrip().removesuffix(';')};\nSELECT '{marker}';\n".encode()
        self.last_line = f"{marker}\n".encode()

        self.client: subprocess.Popen[bytes] | None = None
        self.opened = 0.0

    def repeat(self, timeout: float | None) -> bytes | None:
        """Returns the query's output, or None if the client has ended, as it does after any error."""
        if not self.client:
            self.opened = time.monotonic()
            self.client = subprocess.Popen(
                self.command, env=self.environment,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
            )  # fmt: skip
        assert self.client.stdin and self.client.stdout

        with contextlib.suppress(BrokenPipeError):
            self.client.stdin.write(self.script)
            self.client.stdin.flush()

        readable = select.poll()
        readable.register(self.client.stdout, select.POLLIN)
        output = bytearray()
        try:
            while not output.endswith(self.last_line):
                if timeout and not readable.poll(timeout * 1000):
                    raise subprocess.TimeoutExpired(self.command, timeout)
                if not (chunk := os.read(self.client.stdout.fileno(), 65536)):
                    return None
                output += chunk
        except BaseException:
            # Closing would wait for the unfinished query.
            self.client.kill()
            raise

        return bytes(output.removesuffix(self.last_line))

    def close(self) -> None:
        """Ends the client. The next repetition starts another."""
        if self.client:
            self.client.communicate()
            self.client = None


class ThreadQueries(threading.local):
    """The queries of a thread's current wait."""

    def __init__(self) -> None:
        self.waits = 0
        self.queries: dict[tuple[object, ...], RepeatedQuery] = {}

    def close_expired(self) -> None:
        for query in self.queries.values():
            if time.monotonic() - query.opened >= SESSION_LIFETIME:
                query.close()

    def clear(self) -> None:
        while self.queries:
            self.queries.popitem()[1].close()


_thread = ThreadQueries()


@contextlib.contextmanager
def polling() -> Iterator[ThreadQueries]:
    """Keeps the clients of this thread's repeated queries open. The caller closes the expired ones between polls."""
    _thread.waits += 1
    try:
        yield _thread
    finally:
        _thread.waits -= 1
        _thread.clear()


def run(
    command: Sequence[str],
    sql: str,
    environment: Environment = None,
    out: IO[bytes] | int = subprocess.PIPE,
    timeout: float | None = None,
) -> subprocess.CompletedProcess[bytes]:
    """Passes statements to a client that prints bare rows and exits at the first error."""
    key = (tuple(command), sql, frozenset((environment or {}).items()))
    is_poll = _thread.waits and out == subprocess.PIPE and QUERY.fullmatch(sql) and not NEEDS_NEW_SESSION.search(sql)

    if not is_poll:
        _thread.clear()
    elif query := _thread.queries.get(key):
        if (output := query.repeat(timeout)) is not None:
            return subprocess.CompletedProcess(command, 0, output, b"")
        _thread.queries.pop(key).close()

    done = subprocess.run(
        command, env=environment, input=sql.encode(), stdout=out, stderr=subprocess.PIPE, timeout=timeout
    )
    if is_poll and not done.returncode and len(_thread.queries) < MAX_QUERIES:
        _thread.queries[key] = RepeatedQuery(command, sql, environment)
    return done


def text(output: bytes | None) -> str:
    """Decodes a client's output as subprocess does in text mode."""
    return io.TextIOWrapper(io.BytesIO(output or b""), encoding="utf-8").read()
