//! TNS packets: an eight-byte header with length and type, followed by a body.

use std::io::{self, Read};

use crate::tns::wire::reader::malformed;

pub(crate) const CONNECT: u8 = 1;
pub(crate) const ACCEPT: u8 = 2;
pub(crate) const REFUSE: u8 = 4;
pub(crate) const REDIRECT: u8 = 5;
pub(crate) const DATA: u8 = 6;
pub(crate) const MARKER: u8 = 12;

pub(crate) const HEADER: usize = 8;
/// Offset of the packet type in the header.
pub(crate) const KIND: usize = 4;
/// Header size of a data packet, including the flags word before its payload.
pub(crate) const DATA_HEADER: usize = HEADER + size_of::<u16>();
const END_OF_FILE: u16 = 0x0040;
const END_OF_RESPONSE: u16 = 0x2000;
/// The largest session data unit of any Oracle release. The Rust driver sends packets of the size
/// that it requested, regardless of the size granted.
const LONGEST: usize = 2 << 20;

pub(crate) struct Packet {
    pub(crate) kind: u8,
    pub(crate) body: Vec<u8>,
}

impl Packet {
    /// Returns the payload of a data packet. Fails for other packet types and for the client's
    /// end-of-file packet.
    pub(crate) fn payload(&self) -> io::Result<&[u8]> {
        match self.body.split_first_chunk().filter(|_| self.kind == DATA) {
            Some((flags, payload)) if u16::from_be_bytes(*flags) & END_OF_FILE == 0 => Ok(payload),
            Some(_) => Err(io::ErrorKind::UnexpectedEof.into()),
            None => Err(malformed(format!("a packet of kind {} in place of data", self.kind))),
        }
    }
}

/// The packet format, which changes after the accept packet.
#[derive(Clone, Copy)]
pub(crate) enum Framing {
    /// Up to and including the accept packet, the length field has two bytes.
    Connecting,
    /// After the accept packet, the length field has four bytes and is at most the session data
    /// unit.
    Accepted { unit: u16 },
}

impl Framing {
    pub(crate) fn read(self, source: &mut impl Read) -> io::Result<Packet> {
        let mut header = [0; HEADER];
        source.read_exact(&mut header)?;
        let [a, b, c, d, kind, ..] = header;
        let length = (u32::from_be_bytes([a, b, c, d]) >> self.unused_bits()) as usize;
        if !(HEADER..=LONGEST).contains(&length) {
            return Err(malformed(format!("a packet of {length} bytes")));
        }
        let mut body = vec![0; length - HEADER];
        source.read_exact(&mut body).map(|()| Packet { kind, body })
    }

    fn unused_bits(self) -> u32 {
        if matches!(self, Self::Connecting) { u16::BITS } else { 0 }
    }

    pub(crate) fn packet(self, kind: u8, flags: u8, body: &[u8]) -> Vec<u8> {
        let length = ((HEADER + body.len()) as u32) << self.unused_bits();
        [&length.to_be_bytes()[..], &[kind, flags, 0, 0], body].concat()
    }

    /// Splits a payload into data packets at arbitrary byte boundaries. If `marked`, the last
    /// packet gets the end-of-response flag.
    pub(crate) fn data(self, payload: &[u8], marked: bool) -> Vec<u8> {
        let unit = if let Self::Accepted { unit } = self { unit } else { u16::MAX };
        let mut pieces = payload.chunks(usize::from(unit) - DATA_HEADER).peekable();
        let mut packets = Vec::new();
        while let Some(piece) = pieces.next() {
            let flags = if marked && pieces.peek().is_none() { END_OF_RESPONSE } else { 0 };
            packets.extend(self.packet(DATA, 0, &[&flags.to_be_bytes(), piece].concat()));
        }
        packets
    }
}
