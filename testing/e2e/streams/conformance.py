"""Frames against RFC 6455, in the manner of the Autobahn test suite, whose sections the numbers are.

A stream echoes nothing, so that a message was understood shows in the code that it is refused with.
"""

import contextlib
import json
import socket

from testing.e2e.streams.served import Served, connect, only
from testing.support.websocket import BINARY, CLOSE, PING, PONG, TEXT
from testing.e2e.streams.wire import MORE, close, fragments, frame, heard
from testing.support.waiting import wait_until

NORMAL, VIOLATION, NO_CODE, BAD_TEXT, TOO_LARGE, UNDERSTOOD = 1000, 1002, 0, 1007, 1009, 4002
LARGEST = 65536
GOOD = [text.encode() for text in ("κόσμε", "\0\x7f\x80\u07ff\u0800", "\ud7ff\ue000\uffff", "\U00010000\U0010ffff")]
# Stray, cut short, overlong, surrogates, beyond U+10FFFF, never used.
BAD = [
    bytes.fromhex(text)
    for text in "80 61bf c2 e282 f09f98 c261 c0af e080af f08080af eda080 edbfbf f4908080 f888808080 fe ff".split()
]


def bytewise(data):
    """Each byte by itself."""
    return [bytes([byte]) for byte in data]


class Frames(Served):
    """Each case is a connection of its own."""

    def ends(self, code, *writes, ping=None):
        """After these writes the server closes with the code, and says no more. A ping among them is answered first."""
        case = self.subTest(sent=[data[:12].hex() for data in writes[:4]])
        with case, connect(self.server.http, "shop") as connection:
            connection.socket.settimeout(30)
            connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for data in writes:
                connection.socket.sendall(data)
            *before, (_, last) = heard(connection.stream)
            self.assertEqual(int.from_bytes(last[:2], "big"), code, last[2:].decode())
            # Of several pings only the last has to be answered (5.5.3).
            self.assertEqual(dict(before).get(PONG), ping)
            with contextlib.suppress(ConnectionError):
                connection.socket.sendall(close(NORMAL))
                self.assertEqual(connection.stream.read(), b"")

    def tearDown(self):
        wait_until("every connection is given back", lambda: not self.sessions())

    def test_1_lengths(self):
        for opcode in (TEXT, BINARY):
            for length in (0, 125, 126, 127, 65535, LARGEST):
                self.ends(UNDERSTOOD, frame(opcode, b"*" * length))
            self.ends(UNDERSTOOD, *bytewise(frame(opcode, b"*" * 200)))

    def test_1_masks(self):
        for opcode in (TEXT, BINARY, PING, PONG, CLOSE):
            self.ends(VIOLATION, frame(opcode, mask=b""))
        self.ends(NORMAL, frame(PING, b"plain", mask=bytes(4)), close(NORMAL), ping=b"plain")

    def test_2_pings_and_pongs(self):
        for payload in (b"", b"hello", b"\x00\xff\xfe", b"\xfe" * 125):
            self.ends(NORMAL, frame(PING, payload), close(NORMAL), ping=payload)
            self.ends(NORMAL, *bytewise(frame(PING, payload)), close(NORMAL), ping=payload)
            self.ends(NORMAL, frame(PONG, payload), close(NORMAL))
        self.ends(NORMAL, b"".join(frame(PING, b"%d" % n) for n in range(10)), close(NORMAL), ping=b"9")
        for opcode in (PING, PONG):
            self.ends(VIOLATION, frame(opcode, bytes(126)))

    def test_3_reserved_bits(self):
        for bits in range(1, 8):
            for opcode in (TEXT, PING, CLOSE):
                self.ends(VIOLATION, frame(opcode, reserved=bits) + frame(PING))

    def test_4_reserved_opcodes(self):
        for opcode in (*range(3, 8), *range(11, 16)):
            self.ends(VIOLATION, frame(opcode, b"what") + frame(PING))

    def test_5_fragments(self):
        first, middle, last = fragments(TEXT, [b"a", b"", b"c"])
        self.ends(UNDERSTOOD, first, middle, last)
        self.ends(UNDERSTOOD, first, frame(PING, b"between"), last, ping=b"between")
        self.ends(NORMAL, first, close(NORMAL))
        for frames in (middle, last, first + first, first + frame(BINARY)):
            self.ends(VIOLATION, frames)
        for opcode in (PING, PONG, CLOSE):
            self.ends(VIOLATION, frame(opcode, final=False) + frame(MORE))

    def test_6_utf8(self):
        for code, texts in ((UNDERSTOOD, GOOD), (BAD_TEXT, BAD)):
            for text in texts:
                self.ends(code, frame(TEXT, text))
                self.ends(code, b"".join(fragments(TEXT, bytewise(b"a" + text))))
        self.ends(UNDERSTOOD, frame(BINARY, b"\xff"))

    def test_7_closing(self):
        self.ends(NO_CODE, frame(CLOSE))
        self.ends(VIOLATION, frame(CLOSE, b"\x03"))
        self.ends(NORMAL, close(NORMAL, b"*" * 123))
        self.ends(VIOLATION, close(NORMAL, b"*" * 124))
        self.ends(BAD_TEXT, close(NORMAL, b"\xed\xa0\x80"))
        for behind in (close(1001), frame(PING), frame(TEXT)):
            self.ends(NORMAL, close(NORMAL) + behind)

    def test_7_close_codes(self):
        for code in (*range(1000, 1004), *range(1007, 1012), 3000, 3999, 4000, 4999):
            self.ends(code, close(code))
        for code in (0, 999, 1004, 1005, 1006, 1015, 1016, 1100, 2000, 2999, 5000, 65535):
            self.ends(VIOLATION, close(code))

    def test_7_a_client_may_vanish_at_any_byte(self):
        whole = frame(PING, b"hello")
        for cut in range(len(whole)):
            with connect(self.server.http, "shop") as connection:
                connection.socket.sendall(whole[:cut])

    def test_9_limits(self):
        self.ends(TOO_LARGE, frame(TEXT, b"*" * (LARGEST + 1)))
        self.ends(TOO_LARGE, *fragments(BINARY, [bytes(LARGEST), b"*"]))
        for length in (LARGEST + 1, 2**32, 2**63 - 1):
            self.ends(TOO_LARGE, frame(BINARY, claims=length))

    def test_10_what_the_server_sends_is_well_framed_among_pongs(self):
        with connect(self.server.http, "shop") as connection:
            texts = (text for opcode, text in heard(connection.stream) if opcode == TEXT)
            rows = only("INSERT", (record for text in texts for record in json.loads(text)))
            # Byte by byte over the length at which its form changes, and far beyond.
            for note in [*("*" * length for length in range(64_900, 65_400)), "€😀" * 500_000]:
                self.trail.write([0], note)
                connection.socket.sendall(frame(PING))
                self.assertTrue(next(rows)["after"]["note"] == note)

    def test_10_a_close_while_the_server_is_sending_cuts_no_frame(self):
        self.trail.write(range(100), "€" * 100_000)
        with connect(self.server.http, "shop") as connection:
            coming = heard(connection.stream)
            next(text for opcode, text in coming if opcode == TEXT and "€" in text)
            connection.socket.sendall(frame(PING, b"busy") + close(3000))
            self.assertEqual(dict(coming)[CLOSE][:2], (3000).to_bytes(2, "big"))
