//! Producer snapshots (`.snapshot`) in Kafka's format, so that recovery need not read the whole
//! log.
//!
//! A snapshot has a version (16 bits), a CRC-32C of the rest (32 bits), an entry count (32 bits)
//! and the entries, which include open transactions. All fields are big-endian. The format stores
//! only one batch per producer. After recovery from a snapshot, a duplicate of an older batch is
//! still detected, but its offsets are unknown.

use bytes::{Buf, BufMut};

use super::state::ProducerSnapshotEntry;
use super::state_manager::ProducerStateManager;

const VERSION: i16 = 1;
/// Size of the version and the CRC.
const HEADER: usize = 2 + 4;
/// Size of an entry. The terms are its fields, in the order in which `encode` writes them.
const ENTRY: usize = 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8;

/// Encodes the producer state as a snapshot.
pub(crate) fn encode(producers: &ProducerStateManager) -> Vec<u8> {
    let all = producers.snapshot_entries();
    let mut body = Vec::with_capacity(4 + all.len() * ENTRY);
    body.put_u32(u32::try_from(all.len()).unwrap_or(u32::MAX));
    for entry in all {
        body.put_i64(entry.producer_id);
        body.put_i16(entry.epoch);
        body.put_i32(entry.last_sequence);
        body.put_i64(entry.last_offset);
        body.put_i32(entry.offset_delta);
        body.put_i64(entry.seen_ms);
        body.put_i32(entry.coordinator_epoch);
        body.put_i64(entry.open.unwrap_or(-1));
    }

    let mut out = Vec::with_capacity(HEADER + body.len());
    out.put_i16(VERSION);
    out.put_u32(crc_fast::crc32_iscsi(&body));
    out.extend_from_slice(&body);
    out
}

/// Decodes a snapshot. Returns `None` if it is truncated or corrupt.
pub(crate) fn decode(mut bytes: &[u8]) -> Option<ProducerStateManager> {
    if bytes.len() < HEADER + 4 || bytes.get_i16() != VERSION {
        return None;
    }
    if bytes.get_u32() != crc_fast::crc32_iscsi(bytes) {
        return None;
    }
    let count = usize::try_from(bytes.get_u32()).ok()?;
    if bytes.len() != count.checked_mul(ENTRY)? {
        return None;
    }
    let mut producers = ProducerStateManager::default();
    while bytes.has_remaining() {
        producers.restore(&decode_entry(&mut bytes));
    }
    Some(producers)
}

fn decode_entry(bytes: &mut &[u8]) -> ProducerSnapshotEntry {
    ProducerSnapshotEntry {
        producer_id: bytes.get_i64(),
        epoch: bytes.get_i16(),
        last_sequence: bytes.get_i32(),
        last_offset: bytes.get_i64(),
        offset_delta: bytes.get_i32(),
        seen_ms: bytes.get_i64(),
        coordinator_epoch: bytes.get_i32(),
        open: Some(bytes.get_i64()).filter(|first| *first >= 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn producers() -> ProducerStateManager {
        let mut producers = ProducerStateManager::default();
        for (producer_id, open) in [(9, Some(4)), (3, None)] {
            producers.restore(&ProducerSnapshotEntry {
                producer_id,
                epoch: 2,
                last_sequence: 6,
                last_offset: 12,
                offset_delta: 2,
                seen_ms: 77,
                coordinator_epoch: 5,
                open,
            });
        }

        let nothing = ProducerSnapshotEntry {
            producer_id: 1,
            last_sequence: -1,
            last_offset: -1,
            ..producers.snapshot_entries()[0]
        };
        producers.restore(&ProducerSnapshotEntry { offset_delta: 0, ..nothing });
        producers
    }

    #[test]
    fn snapshot_round_trips() {
        let bytes = encode(&producers());
        assert_eq!(decode(&bytes).unwrap().snapshot_entries(), producers().snapshot_entries());
        assert_eq!(decode(&bytes).unwrap().open().map(|open| open.0).collect::<Vec<_>>(), [4]);
        assert_eq!(
            decode(&encode(&ProducerStateManager::default())).unwrap().snapshot_entries(),
            []
        );
    }

    #[test]
    fn corrupt_snapshot_is_rejected() {
        let bytes = encode(&producers());
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            assert!(decode(&damaged).is_none(), "byte {at}");
            assert!(decode(&bytes[..at]).is_none(), "cut at {at}");
        }
    }

    #[test]
    fn snapshot_layout_matches_kafka() {
        let bytes = encode(&producers());
        assert_eq!(bytes.len(), 2 + 4 + 4 + 3 * 46);
        assert_eq!(bytes[..2], [0, 1]);
        assert_eq!(bytes[6..10], [0, 0, 0, 3]);
        let last = &bytes[bytes.len() - 46..];
        assert_eq!(last[..8], 9i64.to_be_bytes(), "entries come by producer id");
        assert_eq!(last[34..38], 5i32.to_be_bytes());
        assert_eq!(last[38..], 4i64.to_be_bytes());
        assert_eq!(bytes[bytes.len() - 54..bytes.len() - 46], (-1i64).to_be_bytes());
    }
}
