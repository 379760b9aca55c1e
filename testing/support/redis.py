"""A throw-away Redis or Valkey from servers/redis.sh, and a minimal client. VALKEY_RELEASE selects Valkey."""

import socket
import subprocess
from io import BufferedIOBase
from pathlib import Path
from typing import Any

from testing.support import processes
from testing.support.paths import REDIS_SCRIPT
from testing.support.waiting import TIMEOUT


class RedisError(Exception):
    """An error reply of the server."""


def encode(*words: object) -> bytes:
    """Returns a command in the protocol's form."""
    parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)


def read_reply(stream: BufferedIOBase) -> Any:
    """Reads one reply. Strings are decoded as UTF-8."""
    line = stream.readline().decode().rstrip("\r\n")
    kind, rest = line[:1], line[1:]
    if kind == "+":
        return rest
    if kind == ":":
        return int(rest)
    if kind not in ("$", "*"):
        raise RedisError(rest or "the server closed the connection")
    if rest == "-1":
        return None
    if kind == "$":
        return stream.read(int(rest) + 2)[:-2].decode(errors="backslashreplace")
    return [read_reply(stream) for _ in range(int(rest))]


class Redis:
    """One server on 127.0.0.1. It is removed by `stop`, or when this process ends."""

    def __init__(self, *options: object) -> None:
        [self.port] = processes.free_ports(1)
        command = [REDIS_SCRIPT, "hold", str(self.port), *map(str, options)]
        self.child = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self.folder = Path(self._answer())

    def _answer(self) -> str:
        assert self.child.stdout
        if not (line := self.child.stdout.readline().strip()):
            raise RuntimeError("the Redis server did not start")
        return line

    def _tell(self, command: str) -> None:
        print(command, file=self.child.stdin, flush=True)
        self._answer()

    def call(self, *words: object, database: int = 0) -> Any:
        """Runs one command on a new connection, as the default user."""
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT) as link, link.makefile("rb") as replies:
            if database:
                link.sendall(encode("SELECT", database))
                read_reply(replies)
            link.sendall(encode(*words))
            return read_reply(replies)

    def strings(self, pattern: str, database: int = 0) -> dict[str, str]:
        """Returns the keys that match a glob pattern and hold strings, with their values."""
        keys = self.call("KEYS", pattern, database=database)
        values = self.call("MGET", *keys, database=database) if keys else []
        return {key: value for key, value in zip(keys, values, strict=True) if value is not None}

    def kill(self) -> None:
        """Sends SIGKILL. Only what `SAVE` has stored survives."""
        self._tell("kill")

    def start(self) -> None:
        """Starts the killed server on the same port."""
        self._tell("start")

    def stop(self) -> None:
        """Stops the server and removes its files."""
        self.child.communicate()
