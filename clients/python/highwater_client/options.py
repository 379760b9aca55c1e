"""The settings of a consumer."""

from base64 import b64encode
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Self

from .errors import Error


@dataclass(frozen=True)
class Login:
    """A credential. Its `repr` does not reveal the secret."""

    header: str = field(repr=False)

    @classmethod
    def bearer(cls, token: str) -> Self:
        """Uses a token from `highwater user token`."""
        if not (token.isascii() and token.strip().isprintable()):
            raise Error("options_invalid", "the token must be one line of ASCII")
        return cls(f"Bearer {token.strip()}")

    @classmethod
    def basic(cls, user: str, password: str) -> Self:
        """Uses a user name and password."""
        return cls("Basic " + b64encode(f"{user}:{password}".encode()).decode())


@dataclass(frozen=True)
class Tls:
    """Paths of PEM files. They are read for each connection, so they can be replaced."""

    ca: str | Path | None = None
    """The certificate authorities to trust instead of the system's."""
    identity: tuple[str | Path, str | Path] | None = None
    """The client certificate and its key."""


@dataclass(frozen=True)
class Options:
    """The settings of a consumer. Times are in seconds."""

    server: str
    """`ws://HOST:PORT` or `wss://HOST:PORT`."""
    stream: str
    consumer: str
    """The consumer's name: 1 to 64 letters, digits and `-_.`."""
    _: KW_ONLY
    begin: str = "earliest"
    """Where to start if there is no checkpoint: `snapshot`, `earliest`, `now`, an ISO 8601 time, or a `pos`."""
    shard: str | None = None
    """`i/n` reads share i of n, by key and counted from 0. Each shard needs its own consumer name."""
    whole_transactions: bool = False
    """Ends batches only between source transactions."""
    accept_gaps: bool = False
    """Reports missing changes in `Batch.gaps` instead of raising an error."""
    login: Login | None = None
    tls: Tls = Tls()
    heartbeat: int = 10
    """The interval between heartbeats."""
    silence: float = 60
    """How long the server may be silent, even after a ping, before the connection counts as lost."""
    max_backoff: float = 10
    """The longest wait between connection attempts."""
    max_bytes: int = 64 << 20
    """The limit for the JSON of one message, and of an incomplete transaction or chunked record."""

    def __post_init__(self) -> None:
        if not self.server.startswith(("ws://", "wss://")) or "@" in self.server:
            raise Error("options_invalid", "server must be ws://HOST:PORT or wss://HOST:PORT")
