"""One WebSocket to the server."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from typing import Any
from urllib.parse import quote, urlencode

from websockets import CloseCode, ConnectionClosed, InvalidStatus, InvalidURI, Response, WebSocketException
from websockets.asyncio import client as async_client
from websockets.sync.client import ClientConnection, connect

from ._forks import OwnSocket, keep_inherited
from .errors import Error, Refused, lost, too_large
from .exact_json import loads
from .options import Options, Tls

# At DEBUG websockets writes the headers, with the credential.
_LOG = logging.getLogger("highwater_client.websocket")
_LOG.setLevel(logging.INFO)


@contextmanager
def connected(options: Options, begin: str) -> Iterator[Iterator[bytes]]:
    """Connects and yields the messages. Few are read ahead, so a slow application slows the server down."""
    with ExitStack() as stack:
        with _classified():
            socket = stack.enter_context(connect(_url(options, begin), **_settings(options)))
        own = OwnSocket(socket.socket.fileno)
        try:
            yield _messages(socket, options.silence)
        finally:
            if not own.process.is_current:
                keep_inherited(stack.pop_all())


def _messages(socket: ClientConnection, silence: float) -> Iterator[bytes]:
    pong = None
    with _classified():
        while True:
            try:
                yield socket.recv(silence / 2, decode=False)
                pong = None
            except TimeoutError:
                if pong and not pong.is_set():
                    raise lost("the server did not respond") from None
                pong = socket.ping()  # the heartbeat interval may be longer than the timeout


class _AsyncConnection(async_client.ClientConnection):
    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        # The library would report a rejected certificate as a missing response, which is retried.
        if isinstance(exc, ssl.SSLError) and self.response is None:
            self.protocol.handshake_exc = exc


@asynccontextmanager
async def connected_async(options: Options, begin: str) -> AsyncIterator[Callable[[], Awaitable[bytes]]]:
    """Connects and yields a function that receives the next message."""
    with _classified():
        url = _url(options, begin)
        socket = await async_client.connect(url, create_connection=_AsyncConnection, **_settings(options))
    own = OwnSocket(_descriptor(socket))
    try:
        yield lambda: _receive(socket, options.silence)
    finally:
        if own.process.is_current:
            await socket.close()
        else:
            keep_inherited(socket)


def _descriptor(socket: async_client.ClientConnection) -> Callable[[], int]:
    raw = socket.transport.get_extra_info("socket")  # None if a TLS connection has already ended
    return lambda: raw.fileno() if raw else -1


async def _receive(socket: async_client.ClientConnection, silence: float) -> bytes:
    pong = None
    with _classified():
        while True:
            try:
                async with asyncio.timeout(silence / 2):
                    return await socket.recv(decode=False)
            except TimeoutError:
                if pong and not pong.done():
                    raise lost("the server did not respond") from None
                pong = asyncio.ensure_future(await socket.ping())


def _settings(options: Options) -> dict[str, Any]:
    return {
        "ssl": _context(options.tls) if options.server.startswith("wss") else None,
        "additional_headers": {"Authorization": options.login.header} if options.login else None,
        "open_timeout": options.silence,
        "close_timeout": 0,
        "ping_interval": None,
        "max_size": options.max_bytes,
        "max_queue": 1,
        "compression": None,
        "proxy": None,
        "logger": _LOG,
    }


def _url(options: Options, begin: str) -> str:
    query = {"begin": begin, "consumer": options.consumer, "heartbeat": options.heartbeat}
    query["onGone"] = "next" if options.accept_gaps else "fail"
    if options.whole_transactions:
        query["transactions"] = "whole"
    if options.shard is not None:
        query["shard"] = options.shard
    return f"{options.server.rstrip('/')}/services/v2/stream/{quote(options.stream, safe='')}?{urlencode(query)}"


def _context(tls: Tls) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=tls.ca)
        if tls.ca:
            # The strict rules reject a CA without a key usage, which is what `openssl req -x509` writes.
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if tls.identity:
            context.load_cert_chain(*tls.identity)
        return context
    except OSError as error:
        raise Error("tls_failed", f"{tls}: {error}") from error


@contextmanager
def _classified() -> Iterator[None]:
    try:
        yield
    except (OSError, ValueError, WebSocketException) as error:
        raise _failure(error) from None


def _failure(error: BaseException) -> Error:
    match error:
        case InvalidStatus():
            return _refusal(error.response)
        case ssl.SSLError(errno=ssl.SSL_ERROR_SSL):
            return Error("tls_failed", str(error))
        case InvalidURI() | ValueError():
            return Error("options_invalid", "server is not a valid address")
        case ConnectionClosed(sent=sent) if sent and sent.code == CloseCode.MESSAGE_TOO_BIG:
            return too_large()
        case BaseException(__cause__=ssl.SSLError() as cause):  # TLS 1.3 refuses a client after the handshake
            return _failure(cause)
    return lost(error)


def _refusal(answer: Response) -> Refused:
    status, body = answer.status_code, {}
    with suppress(ValueError, TypeError):  # it may be a proxy's
        body = dict(loads(bytes(answer.body)))
    return Refused(body, f"HTTP_{status}", status in (408, 429) or status >= 500)
