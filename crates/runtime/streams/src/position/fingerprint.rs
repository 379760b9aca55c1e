//! Record hashes for resume tokens.
//!
//! When a client resumes, the hash verifies that the token's offset still contains the same record
//! (rule S2 in `internals/invariants.md`).

use highwater_kafka_client::ReadRecord;
use sha2::{Digest, Sha256};

use crate::resource::contract::first;

/// The first 8 bytes of a SHA-256 hash of a record's ID and, optionally, its key and value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Fingerprint(pub(crate) [u8; 8]);

impl Fingerprint {
    /// Hashes a record's `id` and, if `content` is given, its key and value. The Kafka offset and
    /// timestamp are not hashed, because they change if the record is appended again.
    pub(crate) fn of(content: Option<&ReadRecord>, id: &str) -> Self {
        let mut hash = Sha256::new();
        let content = content.into_iter().flat_map(|record| [&record.key, &record.value]);
        for part in
            [id.as_bytes()].into_iter().chain(content.map(|it| it.as_deref().unwrap_or_default()))
        {
            hash.update((part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        Self(first(&hash.finalize()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::trails::{hw, record};

    #[test]
    fn fingerprint_covers_content_but_not_offset_or_timestamp() {
        let id = "7:1:0:0";
        let one = record(&hw(1, 0), "value");
        let mark = Fingerprint::of(Some(&one), id);
        let moved = ReadRecord { offset: 9, timestamp: 9, leader_epoch: 9, ..one.clone() };
        assert_eq!(Fingerprint::of(Some(&moved), id), mark);
        let others = [
            Fingerprint::of(Some(&record(&hw(1, 0), "other")), id),
            Fingerprint::of(Some(&ReadRecord { key: None, ..one.clone() }), id),
            Fingerprint::of(Some(&one), "7:1:1:0"),
        ];
        assert!(others.iter().all(|other| *other != mark));
    }
}
