//! The progress of a search, and its text form, with which the next request continues. No I/O.
//!
//! The server keeps nothing between requests. A continuation holds no column values, only the
//! places of the records that have them, and grants nothing: each request is authorized again.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use highwater_cdc::decode::{DedupState, LaneMark};
use highwater_connector::Generation;
use highwater_pipeline_traits::error::CommandError;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;

use super::entry::RecordPlace;
use super::invalid;
use super::key::RowKey;
use super::table::Table;
use super::timeline::RowState;

/// Maximum number of records from which a continued search restores the row's values. The values
/// of older ones become unknown.
pub(super) const MAX_VALUE_SOURCES: usize = 64;

/// The offsets that a partition retains: from `start` to before `end`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retained {
    pub(super) start: i64,
    pub(super) end: i64,
}

/// The progress in one partition.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PartitionCursor {
    /// The first retained offset when the search began.
    pub(super) start: i64,
    /// The first offset of the search.
    pub(super) from: i64,
    pub(super) next: i64,
    /// The end of the partition when the search began.
    pub(super) end: i64,
    /// The last source positions, by which repeated records are recognized.
    #[serde(serialize_with = "write_marks", deserialize_with = "read_marks")]
    pub(super) seen: DedupState,
}

/// The progress of a search in all partitions.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// The [`fingerprint`] of the search.
    pub(super) search: String,
    pub(super) partitions: Vec<PartitionCursor>,
    pub(super) row: RowState,
    /// The places of the records from which the row's values are restored.
    pub(super) value_sources: Vec<RecordPlace>,
    /// The earliest and latest append times of the searched records, in Unix milliseconds.
    pub(super) first_ms: Option<i64>,
    pub(super) last_ms: Option<i64>,
}

/// Identifies a search, so that a continuation is not applied to another row or to a recreated topic.
pub(super) fn fingerprint(topic_id: &str, table: &Table, key: &RowKey) -> String {
    let values: Vec<_> = key.0.iter().map(|part| &part.typed).collect();
    let text = json!([topic_id, table.name, table.id, values]).to_string();
    BASE64_URL_SAFE_NO_PAD.encode(&digest(&SHA256, text.as_bytes()).as_ref()[..9])
}

impl Cursor {
    pub(super) fn encode(&self) -> String {
        // Strings and numbers always serialise.
        BASE64_URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    /// Parses a continuation, and checks that it fits the search and the topic.
    pub(super) fn decode(
        text: &str,
        search: &str,
        topic: &[Retained],
    ) -> Result<Self, CommandError> {
        let fits = |(cursor, retained): (&PartitionCursor, &Retained)| {
            [0, cursor.start, cursor.from, cursor.next, cursor.end, retained.end].is_sorted()
        };
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
        let cursor = serde_json::from_slice::<Self>(&bytes).ok().filter(|cursor| {
            cursor.search == search
                && cursor.partitions.len() == topic.len()
                && cursor.partitions.iter().zip(topic).all(fits)
                && cursor.value_sources.len() <= MAX_VALUE_SOURCES
        });
        cursor.ok_or_else(|| {
            invalid("the continuation is damaged, or is from another row, table or topic")
                .remedy("start the search again")
        })
    }

    /// Returns the number of offsets that the search has passed.
    pub(super) fn searched(&self) -> i64 {
        self.partitions.iter().map(|partition| partition.next - partition.from).sum()
    }

    /// Returns the number of offsets that the whole search covers.
    pub(super) fn total(&self) -> i64 {
        self.partitions.iter().map(|partition| partition.end - partition.from).sum()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.searched() == self.total()
    }
}

/// A [`DedupState`] as arrays, which keep the continuation short enough for a URL.
#[derive(Serialize, Deserialize)]
struct Marks(Option<Generation>, BTreeMap<String, (String, u64, u32)>);

fn write_marks<S: Serializer>(seen: &DedupState, serializer: S) -> Result<S::Ok, S::Error> {
    let lane = |(name, mark): (&String, &LaneMark)| {
        (name.clone(), (mark.position.clone(), mark.index, mark.part))
    };
    Marks(seen.generation, seen.lanes.iter().map(lane).collect()).serialize(serializer)
}

fn read_marks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<DedupState, D::Error> {
    let Marks(generation, lanes) = Marks::deserialize(deserializer)?;
    let lane =
        |(name, (position, index, part))| (name, LaneMark { position, index, part, shown: 0 });
    Ok(DedupState { generation, lanes: lanes.into_iter().map(lane).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_continuation_keeps_the_marks_and_fits_only_its_search() {
        let mark = LaneMark { position: "0/2A".to_owned(), index: u64::MAX, part: 2, shown: 0 };
        let seen = DedupState {
            generation: Some(Generation::from_bits(u64::MAX)),
            lanes: [("pg".to_owned(), mark)].into(),
        };
        let partition = PartitionCursor { start: 1, from: 2, next: 5, end: 9, seen: seen.clone() };
        let cursor =
            Cursor { search: "a".into(), partitions: vec![partition], ..Cursor::default() };
        let text = cursor.encode();
        let topic = [Retained { start: 7, end: 12 }];
        assert_eq!(Cursor::decode(&text, "a", &topic).unwrap().partitions[0].seen, seen);
        assert!(Cursor::decode(&text, "b", &topic).is_err());
        assert!(Cursor::decode(&text[1..], "a", &topic).is_err());
        assert!(Cursor::decode(&text, "a", &[Retained { start: 0, end: 8 }]).is_err());
    }
}
