//! Suppression of duplicates of a source that has no order (rule P5): the identities of the records that it may
//! still repeat. They would not fit into a `pos`, so a connection reads them back from the topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{HW_HEADER, Hw};
use highwater_kafka::{KafkaError, OffsetSpec};
use sha2::{Digest, Sha256};

use crate::position::fingerprint::first;
use crate::source::log::{Log, Scan, TopicPartition};

/// Identities that are kept at most. The repeat of one that found no room is sent.
const MOST: usize = 250_000;

/// Offsets that are read at a time on the way back.
const STRIDE: i64 = 2_000;

/// Commit time, and a hash of the identity with its generation.
type Key = (i64, [u8; 16]);

/// See the module's text.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Overlap(Arc<BTreeSet<Key>>);

fn key(hw: &Hw) -> Key {
    (hw.commit_time_us.unwrap_or_default(), first(&Sha256::digest(hw.record_id_text())))
}

impl Overlap {
    /// Whether the record at `hw` was seen before.
    pub(crate) fn has(&self, hw: &Hw) -> bool {
        self.0.contains(&key(hw))
    }

    /// Takes note of a record, and forgets what was committed before `from`.
    pub(crate) fn note(&mut self, hw: &Hw, from: i64) {
        let keys = Arc::make_mut(&mut self.0);
        while keys.first().is_some_and(|(time, _)| *time < from) {
            keys.pop_first();
        }
        if keys.len() < MOST {
            keys.insert(key(hw));
        }
    }

    /// What stands before `offset` and was committed at `from` or later.
    ///
    /// An older record does not end the search: it may be the repeat of a page whose first delivery, further
    /// back, went on beyond it. So the search passes `look_back` older ones, and then all that was sent from
    /// the same stored offset.
    pub(crate) async fn read_back(
        log: &dyn Log,
        source: &TopicPartition,
        (offset, from): (i64, i64),
        look_back: u64,
    ) -> Result<Self, KafkaError> {
        let earliest = log.list_offset(source, OffsetSpec::Earliest).await?;
        let reach = look_back.saturating_add(4 * MOST as u64);
        let start = earliest.map_or(0, |it| it.offset).max(offset.saturating_sub_unsigned(reach));
        let (mut overlap, mut end, mut older, mut behind) = (Self::default(), offset, 0, None);
        while end > start {
            let stride = start.max(end - STRIDE)..end;
            end = stride.start;
            for hw in headers(Scan::new(log, source, stride)).await?.iter().rev() {
                if hw.commit_time_us >= Some(from) {
                    overlap.note(hw, from);
                } else if older < look_back || hw.repeats_from_us == behind {
                    older += 1;
                } else {
                    return Ok(overlap);
                }
                behind = hw.repeats_from_us;
            }
        }
        Ok(overlap)
    }
}

async fn headers(mut scan: Scan<'_>) -> Result<Vec<Hw>, KafkaError> {
    let mut headers = Vec::new();
    while let Some(record) = scan.next().await? {
        headers.extend(record.header(HW_HEADER).and_then(|header| Hw::decode(header).ok()));
    }
    Ok(headers)
}
