//! Decodes replication packets into binlog events and verifies their checksums. Compressed
//! transactions are decompressed one event at a time.

use bytes::{Buf as _, Bytes, BytesMut};
use highwater_database::mysql::reader::{Malformed, Parsed, Reader};
use zstd::stream::raw::{Decoder, Operation as _};

/// The type codes of binlog events.
pub(crate) mod kind {
    pub(crate) const QUERY: u8 = 2;
    pub(crate) const ROTATE: u8 = 4;
    pub(crate) const FORMAT: u8 = 15;
    pub(crate) const XID: u8 = 16;
    pub(crate) const LOAD_QUERY: u8 = 18;
    pub(crate) const TABLE_MAP: u8 = 19;
    pub(crate) const INCIDENT: u8 = 26;
    pub(crate) const HEARTBEAT: u8 = 27;
    pub(crate) const ROWS_QUERY: u8 = 29;
    pub(crate) const GTID: u8 = 33;
    pub(crate) const ANONYMOUS_GTID: u8 = 34;
    pub(crate) const PREVIOUS_GTIDS: u8 = 35;
    pub(crate) const XA_PREPARE: u8 = 38;
    pub(super) const PAYLOAD: u8 = 40;
    pub(crate) const TAGGED_GTID: u8 = 42;
    pub(crate) const ANNOTATE_ROWS: u8 = 160;
    pub(crate) const MARIADB_GTID: u8 = 162;
    pub(crate) const GTID_LIST: u8 = 163;
    pub(crate) const COMPRESSED_QUERY: u8 = 165;

    /// The binlog event types that change no row.
    ///
    /// These are the stop event, statement context events, file blocks of `LOAD DATA`, group
    /// replication events, the second heartbeat type, checkpoints and encryption events.
    pub(super) const HARMLESS: [u8; 13] = [3, 5, 9, 11, 13, 14, 17, 28, 36, 37, 41, 161, 164];
}

const HEADER_BYTES: usize = 19;
const CHECKSUM_BYTES: usize = 4;
/// The header flag of a format event whose file is still open.
const IN_USE: u8 = 1;
/// The header flag of an event that a replica may skip.
const IGNORABLE: u16 = 0x80;
const DAMAGED: Malformed = Malformed("its compressed data is damaged");

/// One binary log event. An event inside a compressed transaction has the `size` and `end` of the
/// enclosing payload event.
#[derive(Clone, Debug, Default)]
pub(crate) struct Event {
    /// The event's timestamp, in seconds since 1970.
    pub(crate) time: u32,
    pub(crate) kind: u8,
    pub(crate) server_id: u32,
    pub(crate) size: u32,
    /// The byte offset in the binlog file after the event, modulo 2^32. It is 0 if the event is not
    /// stored in the file.
    pub(crate) end: u32,
    pub(crate) flags: u16,
    pub(crate) body: Bytes,
}

impl Event {
    fn header(bytes: &[u8]) -> Parsed<Self> {
        let mut reader = Reader(bytes);
        Ok(Self {
            time: reader.le(4)? as u32,
            kind: reader.byte()?,
            server_id: reader.le(4)? as u32,
            size: reader.le(4)? as u32,
            end: reader.le(4)? as u32,
            flags: reader.le(2)? as u16,
            body: Bytes::new(),
        })
    }

    /// Returns true if the event can have no effect on a table.
    pub(crate) fn is_harmless(&self) -> bool {
        let is_query = matches!(self.kind, kind::ROWS_QUERY | kind::ANNOTATE_ROWS);
        kind::HARMLESS.contains(&self.kind) || self.flags & IGNORABLE != 0 && !is_query
    }
}

/// A compressed transaction that is being inflated.
struct Payload {
    outer: Event,
    decoder: Decoder<'static>,
    input: Bytes,
    /// The number of compressed bytes that have not arrived yet.
    missing: usize,
    /// The number of uncompressed bytes that the decoder has yet to produce.
    expected: u64,
    /// The uncompressed bytes that have not been returned as events.
    plain: BytesMut,
    /// Whether the decompressor may still have buffered output. This is tracked because the
    /// decompressor fails if it is called repeatedly with nothing to do.
    has_output: bool,
}

impl Payload {
    fn new(outer: Event, mut body: Bytes) -> Parsed<Self> {
        let mut reader = Reader(&body);
        let mut compressed_size = 0;
        let mut expected = 0;
        loop {
            let field = reader.packed()?;
            if field == 0 {
                break;
            }
            // The fields are 1: compressed size, 2: algorithm (0 is zstd), and 3: uncompressed size.
            match (field, Reader(reader.packed_bytes()?).packed()) {
                (1, value) => compressed_size = value? as usize,
                (2, value) if value != Ok(0) => {
                    return Err(Malformed("its compression is not zstd"));
                }
                (3, value) => expected = value?,
                _ => {}
            }
        }

        body.advance(body.len() - reader.0.len());
        let decoder = Decoder::new().map_err(|_| DAMAGED)?;
        let input = Bytes::new();
        let plain = BytesMut::new();
        let mut payload = Self {
            outer,
            decoder,
            input,
            missing: compressed_size,
            expected,
            plain,
            has_output: false,
        };
        payload.feed(body);
        Ok(payload)
    }

    fn feed(&mut self, mut bytes: Bytes) {
        bytes.truncate(self.missing);
        self.missing -= bytes.len();
        self.input =
            if self.input.is_empty() { bytes } else { [&self.input[..], &bytes].concat().into() };
    }

    fn next(&mut self, limit: usize) -> Parsed<Option<Event>> {
        loop {
            if let Ok(event) = Event::header(&self.plain) {
                let size = event.size as usize;
                if !(HEADER_BYTES..=limit).contains(&size) {
                    return Err(DAMAGED);
                }
                if self.plain.len() >= size {
                    let body = self.plain.split_to(size).freeze().slice(HEADER_BYTES..);
                    return Ok(Some(Event {
                        body,
                        size: self.outer.size,
                        end: self.outer.end,
                        ..event
                    }));
                }
            }

            if self.input.is_empty() && !self.has_output {
                return Ok(None);
            }

            let start = self.plain.len();
            let room = self.expected.min(64 << 10) as usize;
            self.plain.resize(start + room, 0);
            let step = self
                .decoder
                .run_on_buffers(&self.input, &mut self.plain[start..])
                .map_err(|_| DAMAGED)?;
            self.input.advance(step.bytes_read);
            self.plain.truncate(start + step.bytes_written);
            self.has_output = step.bytes_written > 0;
            self.expected -= step.bytes_written as u64;
            if step.bytes_read + step.bytes_written == 0 {
                return Ok(None);
            }
        }
    }
}

/// The state for reassembling a binlog event that may span several network packets.
struct PartialEvent {
    event: Event,
    /// The number of body bytes that have not arrived yet.
    missing: usize,
    hasher: crc32fast::Hasher,
    /// The bytes of the event received so far: its body and then its checksum. A body that is being
    /// decompressed is not stored here.
    received: BytesMut,
}

/// Decodes the packets of a replication connection into binlog events. After each
/// [`push`](Self::push), call [`next`](Self::next) until it returns `None`.
pub(crate) struct EventReader {
    /// Maximum size of an event inside a compressed transaction, in bytes.
    limit: usize,
    has_checksums: bool,
    partial: Option<PartialEvent>,
    payload: Option<Payload>,
    ready: Option<Event>,
}

impl EventReader {
    pub(crate) const fn new(limit: usize) -> Self {
        Self { limit, has_checksums: true, partial: None, payload: None, ready: None }
    }

    /// Returns true if the next packet continues an event.
    pub(crate) const fn is_inside_event(&self) -> bool {
        self.partial.is_some()
    }

    /// Adds a network packet to the reader. The caller must strip the status byte that precedes an
    /// event. `is_last` is true for the final packet of an event.
    pub(crate) fn push(&mut self, mut packet: Bytes, is_last: bool) -> Parsed<()> {
        let is_first = self.partial.is_none();
        let mut partial = match self.partial.take() {
            Some(partial) => partial,
            None => self.begin(&mut packet)?,
        };
        let body = packet.split_to(partial.missing.min(packet.len()));
        partial.missing -= body.len();
        partial.hasher.update(&body);
        match &mut self.payload {
            Some(payload) => payload.feed(body),
            None if partial.event.kind == kind::PAYLOAD => {
                self.payload = Some(Payload::new(partial.event.clone(), body)?);
            }
            // An event in a single packet needs no copy.
            None if is_first && is_last => partial.event.body = body,
            None => partial.received.extend_from_slice(&body),
        }

        let checksum = if self.has_checksums || partial.event.kind == kind::FORMAT {
            CHECKSUM_BYTES
        } else {
            0
        };
        // After this step, `packet` holds only the checksum.
        if !is_first || !is_last {
            partial.received.extend_from_slice(&packet);
            if !is_last {
                self.partial = Some(partial);
                return Ok(());
            }
            packet = partial
                .received
                .split_off(partial.received.len().saturating_sub(checksum))
                .freeze();
            partial.event.body = partial.received.split().freeze();
        }

        let PartialEvent { event, missing, hasher, .. } = partial;
        if event.kind == kind::FORMAT {
            // The last byte of a format event is the file's checksum algorithm: 1 for CRC32.
            self.has_checksums = event.body.last() == Some(&1);
        }
        if missing > 0 || packet.len() != checksum {
            return Err(Malformed("its size differs from that in its header"));
        }
        if self.has_checksums && hasher.finalize().to_le_bytes() != *packet {
            return Err(Malformed("its checksum is wrong"));
        }
        self.ready = Some(event).filter(|event| event.kind != kind::PAYLOAD);
        Ok(())
    }

    fn begin(&self, packet: &mut Bytes) -> Parsed<PartialEvent> {
        let mut header: [u8; HEADER_BYTES] = Reader(packet).array()?;
        let event = Event::header(&header)?;
        let mut hasher = crc32fast::Hasher::new();
        packet.advance(HEADER_BYTES);
        if event.kind == kind::FORMAT {
            // The checksum is computed as if the file were closed.
            header[17] &= !IN_USE;
        }

        hasher.update(&header);
        let checksum =
            if self.has_checksums || event.kind == kind::FORMAT { CHECKSUM_BYTES } else { 0 };
        let missing = (event.size as usize).checked_sub(HEADER_BYTES + checksum);
        Ok(PartialEvent {
            event,
            missing: missing.ok_or(Malformed("it is too short"))?,
            hasher,
            received: BytesMut::new(),
        })
    }

    pub(crate) fn next(&mut self) -> Parsed<Option<Event>> {
        let is_verified = self.partial.is_none();
        let Some(payload) = &mut self.payload else { return Ok(self.ready.take()) };
        // The commit must not come out before the checksum is verified.
        if payload.missing == 0 && !is_verified {
            return Ok(None);
        }
        let event = payload.next(self.limit)?;
        if event.is_none() && is_verified {
            if payload.expected > 0 || !payload.plain.is_empty() || !payload.input.is_empty() {
                return Err(DAMAGED);
            }
            self.payload = None;
        }
        Ok(event)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn encoded(kind: u8, body: &[u8], has_checksum: bool) -> Vec<u8> {
        let size = (HEADER_BYTES + body.len() + usize::from(has_checksum) * CHECKSUM_BYTES) as u32;
        let mut bytes =
            [&[0, 0, 0, 0, kind, 1, 0, 0, 0][..], &size.to_le_bytes(), &[9, 0, 0, 0, 0, 0], body]
                .concat();
        bytes.extend(
            has_checksum.then(|| crc32fast::hash(&bytes).to_le_bytes()).into_iter().flatten(),
        );
        bytes
    }

    fn compressed(bodies: &[Vec<u8>]) -> Vec<u8> {
        let plain: Vec<u8> = bodies.iter().flat_map(|body| encoded(30, body, false)).collect();
        let packed = zstd::encode_all(&plain[..], 1).unwrap();
        let field = |id: u8, value: usize| [&[id, 4, 0xFD][..], &value.to_le_bytes()[..3]].concat();
        let body = [vec![2, 1, 0], field(3, plain.len()), field(1, packed.len()), vec![0], packed];
        encoded(kind::PAYLOAD, &body.concat(), true)
    }

    fn read(event: &[u8], packet: usize) -> Parsed<Vec<Vec<u8>>> {
        let mut reader = EventReader::new(1 << 20);
        let mut bodies = Vec::new();
        for at in (0..=event.len()).step_by(packet) {
            let piece = &event[at..event.len().min(at + packet)];
            reader.push(Bytes::copy_from_slice(piece), piece.len() < packet)?;
            // A dump asks after every read from its socket, also if no packet is complete.
            for _ in 0..20 {
                while let Some(event) = reader.next()? {
                    bodies.push(event.body.to_vec());
                }
            }
        }
        Ok(bodies)
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn packets_of_any_size_give_the_same_events_and_damage_is_found(
            bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..60), 1..5),
            packet in 40..90_usize,
            damaged in any::<prop::sample::Index>(),
        ) {
            for (mut event, expected) in [(compressed(&bodies), &bodies[..]), (encoded(30, &bodies[0], true), &bodies[..1])] {
                prop_assert_eq!(read(&event, packet), Ok(expected.to_vec()));
                *damaged.get_mut(&mut event) ^= 0x20;
                prop_assert!(read(&event, packet).is_err());
            }
        }
    }
}
