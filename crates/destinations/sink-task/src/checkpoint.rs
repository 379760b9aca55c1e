//! A checkpoint for a target that has no format of its own for it.

use highwater_cdc::apply::{Applied, LastRecord, StoredMarks};
use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

/// The serializable form of one partition's [`Applied`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StoredCheckpoint {
    /// The offset of the next record to apply. `None` until the first commit.
    pub next_offset: Option<i64>,
    topic_id: Option<String>,
    last_record: Option<LastRecord>,
    generation: Option<Generation>,
    marks: StoredMarks,
}

impl From<&Applied> for StoredCheckpoint {
    fn from(applied: &Applied) -> Self {
        Self {
            next_offset: applied.next_offset,
            topic_id: applied.topic_id.clone(),
            last_record: applied.last_record,
            generation: applied.marks.generation,
            marks: StoredMarks::of(&applied.marks),
        }
    }
}

impl StoredCheckpoint {
    /// Returns the checkpoint that was stored.
    pub fn restore(&self) -> Applied {
        let Self { next_offset, topic_id, last_record, generation, marks } = self.clone();
        Applied { topic_id, next_offset, last_record, marks: marks.restore(generation) }
    }
}
