//! Packets: a header of eight bytes with length and kind, and a body.

use std::io::{self, Read};

use crate::tns::wire::reader::malformed;

pub(crate) const CONNECT: u8 = 1;
pub(crate) const ACCEPT: u8 = 2;
pub(crate) const REFUSE: u8 = 4;
pub(crate) const REDIRECT: u8 = 5;
pub(crate) const DATA: u8 = 6;
pub(crate) const MARKER: u8 = 12;

pub(crate) const HEADER: usize = 8;
/// Where a header has the kind.
pub(crate) const KIND: usize = 4;
/// A data packet has a word of flags before its payload.
pub(crate) const DATA_HEADER: usize = HEADER + size_of::<u16>();
const END_OF_FILE: u16 = 0x0040;
const END_OF_RESPONSE: u16 = 0x2000;
/// The largest session data unit of any Oracle. The driver in Rust sends packets of the size that
/// it asked for, whatever it was granted.
const LONGEST: usize = 2 << 20;

pub(crate) struct Packet {
    pub(crate) kind: u8,
    pub(crate) body: Vec<u8>,
}

impl Packet {
    /// What a data packet carries; an error for any other, and for the client's goodbye.
    pub(crate) fn payload(&self) -> io::Result<&[u8]> {
        match self.body.split_first_chunk().filter(|_| self.kind == DATA) {
            Some((flags, payload)) if u16::from_be_bytes(*flags) & END_OF_FILE == 0 => Ok(payload),
            Some(_) => Err(io::ErrorKind::UnexpectedEof.into()),
            None => Err(malformed(format!("a packet of kind {} in place of data", self.kind))),
        }
    }
}

/// How packets are made.
#[derive(Clone, Copy)]
pub(crate) enum Framing {
    /// Up to the accept a length has two bytes.
    Connecting,
    /// Then it has four, and is at most the session data unit.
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

    /// As many data packets as it takes, cut at any byte; the last may be marked as that.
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
