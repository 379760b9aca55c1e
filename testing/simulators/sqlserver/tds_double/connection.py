"""The TDS 7.4 conversation with one client: login, batches, procedure calls, transactions and attention."""

import socket
import ssl
import struct
from collections.abc import Iterator
from contextlib import suppress

from .context import Result
from .errors import SqlError, unsupported
from .server import ADMIN, Server
from .session import Argument, Notice, Outcome, Session
from .sqltypes import collation_named
from .statement_parser import parse_path
from .transport import PRELOGIN, Transport
from .wire import Reader, column_format, malformed, number, text

BATCH, RPC, ATTENTION, TRANSACTION, LOGIN = 0x01, 0x03, 0x06, 0x0E, 0x10
ENCRYPT_OFF, ENCRYPT_ON, ENCRYPT_NOT_SUPPORTED, ENCRYPT_REQUIRED = range(4)
DONE, DONE_PROCEDURE, DONE_IN_PROCEDURE = 0xFD, 0xFE, 0xFF
MORE, FAILED, COUNTED, ATTENDED = 0x01, 0x02, 0x10, 0x20
EXECUTE_SQL, PREPARE, EXECUTE, PREPARE_AND_EXECUTE, UNPREPARE = 10, 11, 12, 13, 15
DESCRIPTOR = b"\x08" + number(0x33_0000_0001, 8)
VERSION = bytes([16, 0, 0x10, 0x27])


def token(kind: int, body: bytes) -> bytes:
    return bytes([kind]) + number(len(body), 2) + body


def done(kind: int = DONE, status: int = 0, count: int = 0, command: int = 0) -> bytes:
    return struct.pack("<BHHQ", kind, status, command, count)


def message(error: SqlError) -> bytes:
    body = number(error.number, 4) + bytes([1, error.severity]) + text(error.message, 2)
    return token(0xAA if error.severity > 10 else 0xAB, body + text("double") + text("") + number(1, 4))


def result_tokens(result: Result) -> Iterator[bytes]:
    """Yields COLMETADATA and the rows. A row is an NBCROW if that is shorter."""
    formats = [column_format(column.type, column.is_nullable) for column in result.columns]
    yield b"\x81" + number(len(formats), 2)
    for column, (info, _, _) in zip(result.columns, formats, strict=True):
        user_type = 0x50 if column.type.name == "timestamp" else 0
        yield number(user_type, 4) + number(8 | column.is_nullable, 2) + info + text(column.name)
    bitmap_size = (len(formats) + 7) // 8
    for row in result.rows:
        nulls = [index for index, value in enumerate(row) if value is None]
        if sum(len(formats[index][2]) for index in nulls) > bitmap_size:
            values = [it[1](value) for it, value in zip(formats, row, strict=True) if value is not None]
            yield b"\xd2" + number(sum(1 << index for index in nulls), bitmap_size) + b"".join(values)
        else:
            yield b"\xd1" + b"".join(
                [it[2] if value is None else it[1](value) for it, value in zip(formats, row, strict=True)]
            )


class Connection:
    """Serves one client."""

    def __init__(self, server: Server, client: socket.socket, tls: ssl.SSLContext | None, forces_tls: bool) -> None:
        self.server, self.transport, self.tls, self.forces_tls = server, Transport(client), tls, forces_tls
        self.session = Session(server, "", "master")

    def serve(self) -> None:
        try:
            self.log_in(self.negotiate())
            while True:
                self.answer(*self.transport.read())
        except SqlError as error:
            self.server.log(f"connection ends: {error.message}")
            with suppress(OSError):
                self.transport.write([message(error), done(status=FAILED)])
        except OSError as error:
            self.server.log(f"connection ends: {error}")
        finally:
            with self.server.lock:
                self.server.connections.pop(self, None)
                if self.session.depth:
                    self.session.control("rollback", "")
            self.transport.socket.close()

    def drop(self) -> None:
        with suppress(OSError):
            self.transport.socket.shutdown(socket.SHUT_RDWR)

    def negotiate(self) -> int:
        """Answers PRELOGIN, and returns the agreed encryption."""
        kind, data = self.transport.read()
        if kind != PRELOGIN:
            raise ConnectionError("the first message is not PRELOGIN")
        reader, wish = Reader(data), ENCRYPT_NOT_SUPPORTED
        while (option := reader.number(1)) != 0xFF:
            offset, _ = struct.unpack(">HH", reader.take(4))
            wish = data[offset] if option == 1 else wish
        if not self.tls:
            agreed = ENCRYPT_NOT_SUPPORTED
        elif wish in (ENCRYPT_ON, ENCRYPT_REQUIRED):
            agreed = ENCRYPT_ON
        else:
            agreed = ENCRYPT_REQUIRED if self.forces_tls else wish
        # Version, encryption, instance, thread and MARS.
        options, table = [VERSION + bytes(2), bytes([agreed]), b"\0", b"", b"\0"], b""
        for option, value in enumerate(options):
            table += struct.pack(">BHH", option, 5 * len(options) + 1 + sum(map(len, options[:option])), len(value))
        self.transport.write([table, b"\xff", *options])
        if agreed == ENCRYPT_REQUIRED and wish == ENCRYPT_NOT_SUPPORTED:
            raise ConnectionError("the client does not support the required encryption")
        if self.tls and agreed != ENCRYPT_NOT_SUPPORTED:
            self.transport.start_tls(self.tls)
        return agreed

    def log_in(self, encryption: int) -> None:
        kind, data = self.transport.read()
        if kind != LOGIN or len(data) < 94:
            raise ConnectionError("the second message is not LOGIN7")
        if encryption == ENCRYPT_OFF:
            # Only the login itself is encrypted.
            self.transport.tls = None

        def field(at: int) -> bytes:
            offset, length = struct.unpack_from("<HH", data, at)
            return data[offset : offset + 2 * length]

        login, database = (field(at).decode("utf-16-le") for at in (40, 68))
        password = bytes((byte ^ 0xA5) >> 4 | ((byte ^ 0xA5) & 15) << 4 for byte in field(44)).decode("utf-16-le")
        self.server.login_names.append(name := field(52).decode("utf-16-le"))
        if login != ADMIN and (node := self.server.switches.redirect) and name != node:
            self.redirect(node)
        self.session = session = Session(self.server, login.lower(), database.lower() or "master")
        with self.server.lock:
            if self.server.logins.get(session.login) != password:
                self.server.statements.append(
                    (len(self.server.statements) + 1, session.database_name, "login", 0, 18456)
                )
                raise SqlError(18456, f"Login failed for user '{login}'.", 14)
            try:
                session.open("")
            except SqlError:
                raise SqlError(4060, f'Cannot open database "{database}" requested by the login.', 11) from None
            self.server.connections[self] = session.login, session.database_name, self.drop
        size = min(32_767, max(512, struct.unpack_from("<I", data, 8)[0] or 4096))
        self.transport.write([
            self.notice(Notice("use")),
            token(0xE3, b"\x07\x05" + bytes.fromhex(collation_named("").wire) + b"\0"),
            token(0xAD, b"\x01\x74\x00\x00\x04" + text("Microsoft SQL Server") + VERSION),
            token(0xE3, b"\x04" + text(str(size)) + text("4096")),
            done(),
        ])  # fmt: skip
        self.transport.packet_size = size

    def redirect(self, node: str) -> None:
        """Sends the client to another server name on the same port, as Azure's gateway does, and ends the login."""
        route = b"\0" + number(self.transport.socket.getsockname()[1], 2) + text(node, 2)
        self.transport.write([token(0xE3, b"\x14" + number(len(route), 2) + route + bytes(2)), done()])
        raise ConnectionError("the login was redirected")

    def notice(self, notice: Notice) -> bytes:
        if notice.kind == "use":
            name = self.session.database.name
            changed = message(SqlError(5701, f"Changed database context to '{name}'.", 0))
            return token(0xE3, b"\x01" + text(name) + text("master")) + changed
        if notice.kind == "begin":
            return token(0xE3, b"\x08" + DESCRIPTOR + b"\0")
        return token(0xE3, (b"\x09\0" if notice.kind == "commit" else b"\x0a\0") + DESCRIPTOR)

    def answer(self, kind: int, data: bytes) -> None:
        if kind == ATTENTION:
            self.transport.write([done(status=ATTENDED)])
            return
        reader, session, returned = Reader(data, int.from_bytes(data[:4], "little")), self.session, b""
        if kind == BATCH:
            sql = data[reader.at :].decode("utf-16-le", "surrogatepass")
            outcomes = session.request(sql, lambda: session.batch(sql))
        elif kind == RPC:
            outcomes, returned = self.call(reader)
        elif kind == TRANSACTION:
            outcomes = self.manage_transaction(reader)
        else:
            raise malformed(f"message type {kind} is unknown")
        if session.hook and session.hook.run == "hang":
            # The interrupted request gets a message of its own before the attention is acknowledged.
            attention = self.transport.read()
            self.transport.write([done(status=FAILED)])
            self.answer(*attention)
        else:
            self.transport.write(self.tokens(outcomes, kind == RPC, returned))

    def tokens(self, outcomes: list[Outcome], is_call: bool, returned: bytes) -> Iterator[bytes]:
        hook, status, count = self.session.hook, 0, 0
        for outcome in outcomes:
            if isinstance(outcome, Notice):
                yield self.notice(outcome)
            elif isinstance(outcome, SqlError):
                status = FAILED
                yield message(outcome)
            else:
                for sent, part in enumerate(result_tokens(outcome) if outcome.columns else ()):
                    if hook and sent > len(outcome.columns) + hook.after_rows:
                        break
                    yield part
                if outcome is outcomes[-1] and not is_call:
                    status, count = COUNTED, outcome.count
                elif not hook:
                    yield done(
                        DONE_IN_PROCEDURE if is_call else DONE, MORE | COUNTED, outcome.count, command_of(outcome)
                    )
        if hook:
            raise ConnectionError("a hook dropped the connection")
        if is_call and not status:
            yield b"\x79" + bytes(4) + returned
        yield done(
            DONE_PROCEDURE if is_call else DONE,
            status,
            count,
            0xE0 if is_call else command_of(outcomes[-1:] and outcomes[-1]),
        )

    def call(self, reader: Reader) -> tuple[list[Outcome], bytes]:
        """Runs one procedure. Returns its outcomes, and the RETURNVALUE with a prepared statement's handle."""
        session, size = self.session, reader.number(2)
        procedure = reader.number(2) if size == 0xFFFF else reader.take(2 * size).decode("utf-16-le")
        reader.take(2)
        arguments: list[Argument] = []
        while reader.at < len(reader.data):
            name, _ = reader.text(), reader.take(1)
            arguments.append((name, *reader.parameter()))
        if procedure in (EXECUTE_SQL, "sp_executesql"):
            return session.request(arguments[0][2], lambda: session.call(("sp_executesql",), arguments)), b""
        if isinstance(procedure, str):
            path = parse_path(procedure)
            return session.request(procedure, lambda: session.call(path, arguments)), b""
        if procedure not in (PREPARE, PREPARE_AND_EXECUTE, EXECUTE):
            return [] if procedure == UNPREPARE else [unsupported(f"procedure number {procedure}")], b""
        handle, values, returned = arguments[0][2], arguments[1:], b""
        if procedure != EXECUTE:
            session.prepared.append((arguments[2][2], arguments[1][2] or ""))
            handle, values = len(session.prepared), arguments[3:]
            returned = b"\xac" + bytes(2) + text("") + b"\x01" + bytes(6) + b"\x26\x04\x04" + number(handle, 4)
        sql, declarations = session.prepared[handle - 1]
        if procedure == PREPARE:
            return [], returned
        return session.request(sql, lambda: session.execute_sql(sql, declarations, values)), returned

    def manage_transaction(self, reader: Reader) -> list[Outcome]:
        verb = {5: "begin", 7: "commit", 8: "rollback", 9: "save"}[reader.number(2)]
        return self.session.request(verb, lambda: self.session.control(verb, ""))


def command_of(outcome: object) -> int:
    """Returns the command that DONE reports: SELECT, or UPDATE for any write."""
    return (0xC1 if outcome.columns else 0xC5) if isinstance(outcome, Result) else 0
