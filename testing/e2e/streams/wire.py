"""Frames of RFC 6455 as a client may and may not write them, and those of the server read strictly."""

import itertools

from testing.support.websocket import CLOSE, PING, PONG, TEXT

MORE = 0
MASK = b"\x37\xfa\x21\x3d"


def length_field(length):
    """The shortest form of a length."""
    if length < 126:
        return bytes([length])
    return b"\x7e" + length.to_bytes(2, "big") if length < 65536 else b"\x7f" + length.to_bytes(8, "big")


def frame(opcode, payload=b"", final=True, reserved=0, mask=MASK, claims=None):
    """A frame; `claims` is a length other than its own."""
    first, *rest = length_field(claims or len(payload))
    masked = bytes(byte ^ key for byte, key in zip(payload, itertools.cycle(mask or b"\0")))
    return bytes([final << 7 | reserved << 4 | opcode, bool(mask) << 7 | first, *rest]) + mask + masked


def fragments(opcode, parts):
    """The frames of one message."""
    return [frame(MORE if at else opcode, part, final=at == len(parts) - 1) for at, part in enumerate(parts)]


def close(code, reason=b""):
    """A close frame."""
    return frame(CLOSE, code.to_bytes(2, "big") + reason)


def next_frame(stream):
    """Whether it is final, its opcode, its payload."""
    head = stream.read(2)
    assert len(head) == 2, "the connection ended without a close frame"
    assert not head[0] & 0x70 and not head[1] & 0x80, "reserved bits, or a mask"
    extended = stream.read({126: 2, 127: 8}.get(head[1], 0))
    length = int.from_bytes(extended or head[1:], "big")
    assert head[1:] + extended == length_field(length), "a length that is not in its shortest form"
    payload = stream.read(length)
    assert len(payload) == length, "the connection ended inside of a frame"
    return bool(head[0] & 0x80), head[0] & 0x0F, payload


def heard(stream):
    """Opcode and payload of each control frame and of each whole message, the close frame the last."""
    parts, opcode = [], None
    while opcode != CLOSE:
        final, opcode, payload = next_frame(stream)
        if opcode in (CLOSE, PING, PONG):
            assert final and len(payload) <= 125, "a control frame that is long or in parts"
            yield opcode, payload
            continue
        assert opcode == (MORE if parts else TEXT), f"opcode {opcode} behind {len(parts)} fragments"
        parts.append(payload)
        if final:
            yield TEXT, b"".join(parts).decode()
            parts = []
