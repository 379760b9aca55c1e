//! The contents of the checkpoint that a sink commits with its rows.

use std::collections::BTreeMap;

use highwater_connector::remedy::{Action, DISCARDS};
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, Hw, LogRecord, SinkContext, TopicPartition, advice,
};
use serde::{Deserialize, Serialize};

use crate::decode::{DedupState, LaneMark};

/// The records of one topic partition that a target has applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Applied {
    /// The id that distinguishes the topic from an earlier one with the same name.
    pub topic_id: Option<String>,
    /// The offset of the next record to apply. `None` until the first commit.
    pub next_offset: Option<i64>,
    /// The last applied record that was not a tombstone.
    pub last_record: Option<LastRecord>,
    /// The source positions up to which a record is a repeat.
    pub marks: DedupState,
}

/// A record that a sink reads again at its start, to detect a log that was restored from a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LastRecord {
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp.
    pub timestamp: i64,
}

impl Applied {
    /// Moves past a record.
    pub fn advance(&mut self, record: &LogRecord, hw: Option<&Hw>) {
        self.next_offset = Some(record.offset + 1);
        if record.value.is_some() {
            self.last_record =
                Some(LastRecord { offset: record.offset, timestamp: record.timestamp });
        }
        if let Some(hw) = hw {
            self.marks.advance(hw);
        }
    }

    /// Stores the topic's present id. Returns true if the topic was recreated, in which case it is
    /// read from its beginning and running snapshots are incomplete.
    ///
    /// # Errors
    /// If the log is unreachable, or if the target has since been written from a newer topic.
    pub async fn identify_topic(
        &mut self,
        context: &dyn SinkContext,
        partition: &TopicPartition,
    ) -> Result<bool, ConnectorError> {
        let topic_id = context.topic_id(&partition.topic).await?;
        let is_recreated = self.topic_id.is_some() && self.topic_id != topic_id;
        if is_recreated {
            self.reject_older_topic(context, partition).await?;
            tracing::warn!(%partition, "the topic was recreated; the sink reads it from its beginning");
            (self.next_offset, self.last_record) = (None, None);
        }
        self.topic_id = topic_id;
        Ok(is_recreated)
    }

    /// Fails if a topic other than the checkpoint's began before the last applied record. A
    /// recreated topic is newer, so this one belongs to a server that was replaced.
    async fn reject_older_topic(
        &self,
        context: &dyn SinkContext,
        partition: &TopicPartition,
    ) -> Result<(), ConnectorError> {
        // Only the records of Highwater's own sources are known to carry the time of their append.
        let Some(last) = self.last_record.filter(|_| self.marks.generation.is_some()) else {
            return Ok(());
        };

        let first_timestamp = context.record_time(partition, 0).await?;
        // A mirror of the checkpoint's topic has the last applied record too.
        if first_timestamp.is_none_or(|first_timestamp| first_timestamp >= last.timestamp)
            || context.record_time(partition, last.timestamp).await? == Some(last.timestamp)
        {
            return Ok(());
        }

        let what = format!(
            "another server has written the target from its own topic {}, and this server's records \
             are older",
            partition.topic
        );
        let remedy = advice!(
            "if the other server has replaced this one, remove the pipeline here without dropping \
             its slot. To take the target back, stop the other server; then {}. Then request a \
             snapshot of the source's tables, {DISCARDS}",
            Action::DeleteOffsets.while_stopped()
        );
        Err(ConnectorError::stop("SINK_SUPERSEDED", ErrorKind::Position, what, remedy)
            .keeping("the target's rows; this sink has written none since the other server did"))
    }

    /// Returns the offset at which reading resumes, which includes the last applied record.
    pub fn resume_offset(&self) -> Option<i64> {
        self.last_record.map(|last| last.offset).or(self.next_offset)
    }

    /// Returns the checkpoint after an operator has set or deleted the offset. A move back clears
    /// the marks, so that the records are applied again.
    #[must_use]
    pub fn moved_to(self, offset: Option<i64>) -> Self {
        let is_forward = offset.is_some() && offset >= self.next_offset;
        let marks = if is_forward { self.marks } else { DedupState::default() };
        Self { next_offset: offset, marks, ..Self::default() }
    }
}

/// The stored form of lane marks: the last applied position, index and part of each lane. A lane is one ordered
/// stream of a source's changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StoredMarks(BTreeMap<String, (String, u64, u32)>);

impl StoredMarks {
    /// Converts marks to their stored form, which omits the generation.
    pub fn of(marks: &DedupState) -> Self {
        let stored = |mark: &LaneMark| (mark.position.clone(), mark.index, mark.part);
        Self(marks.lanes.iter().map(|(lane, mark)| (lane.clone(), stored(mark))).collect())
    }

    /// Returns the marks that were stored under `generation`.
    pub fn restore(self, generation: Option<Generation>) -> DedupState {
        let mark =
            |(lane, (position, index, part))| (lane, LaneMark { position, index, part, shown: 0 });
        DedupState { generation, lanes: self.0.into_iter().map(mark).collect() }
    }
}
