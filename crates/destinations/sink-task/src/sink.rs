//! The part of a sink that connects to the target and claims its checkpoints.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::apply::{Applied, PositionLost};
use highwater_connector::{ConnectorError, ErrorKind, SinkContext, SinkOffsets, TopicPartition};

use crate::policy::BATCH_BYTES;
use crate::selection::Selection;
use crate::{CommitPolicy, Reader, Reporter, Result, TableStore};

/// A configured target. It lives as long as its task, and opens a store for each assignment
/// of partitions.
#[async_trait]
pub trait CopySink: Send + 'static {
    /// The decoder of records.
    type Reader: Reader;
    /// The writer of the reader's items.
    type Store: TableStore<Item = <Self::Reader as Reader>::Item>;

    /// The sink's codes for the errors that the task raises.
    const ERRORS: ErrorCodes;

    /// Whether the status covers the task's whole life, instead of its current assignment.
    const KEEPS_STATUS: bool = false;

    /// Returns the rule for batches and commits.
    fn policy(&self) -> CommitPolicy;

    /// Returns the size of the records at which a batch ends, by default 4 MiB. The next batch is decoded
    /// meanwhile, so a task holds twice as much. A target with a high cost per commit needs more.
    fn batch_bytes(&self) -> usize {
        BATCH_BYTES
    }

    /// Returns true if a partition without a checkpoint starts at its consumer group's offset. By
    /// default it starts where the topic has all rows of the source.
    fn trusts_group(&self) -> bool {
        false
    }

    /// Returns the tables and columns that the sink receives, by default all.
    fn selection(&self) -> Selection {
        Selection::default()
    }

    /// Connects before any partition is assigned, and returns the task's reader.
    ///
    /// # Errors
    /// If the target is unreachable or rejects the login.
    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<Self::Reader>;

    /// Receives the consumer group's offsets before each [`Self::claim`]. The group commits only what the
    /// target has confirmed, so an earlier checkpoint shows that the target has rolled back.
    fn note_group_offsets(&mut self, _offsets: &SinkOffsets) {}

    /// Takes over the checkpoints of one or more partitions, so that their previous owner can no
    /// longer commit.
    ///
    /// # Errors
    /// If the target is unreachable, or must not receive these partitions.
    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<Self::Store>>;

    /// Closes a connection that no store has taken over.
    fn disconnect(&mut self) {}
}

/// A store, and the places at which its partitions resume.
pub struct Claim<S> {
    /// The only writer that can commit the checkpoints.
    pub store: S,
    /// The checkpoint of each partition, after [`Applied::identify_topic`].
    pub checkpoints: BTreeMap<TopicPartition, Applied>,
    /// The partitions of recreated topics, to which [`CopySink::trusts_group`] does not apply.
    pub recreated: Vec<TopicPartition>,
    /// During a cut-over, the offset of the first record that must not be applied.
    pub end_offset: Option<i64>,
    /// The stored values of [`Round::omissions`](crate::Round::omissions).
    pub omissions: Vec<String>,
    /// The source's ids of the tables that have a copy. Needed only if the selection lists or shapes
    /// tables.
    pub copies: Vec<String>,
}

impl<S> Claim<S> {
    /// Creates a claim that has no end offset.
    pub const fn new(store: S, checkpoints: BTreeMap<TopicPartition, Applied>) -> Self {
        Self {
            store,
            checkpoints,
            recreated: Vec::new(),
            end_offset: None,
            omissions: Vec::new(),
            copies: Vec::new(),
        }
    }
}

/// A sink's codes for the errors that all destinations share.
#[derive(Clone, Copy, Debug)]
pub struct ErrorCodes {
    interrupted: &'static str,
    position_lost: &'static str,
    kept: &'static str,
}

impl ErrorCodes {
    /// Names the two codes. `kept` tells the operator which data is safe after either error.
    pub const fn new(
        interrupted: &'static str,
        position_lost: &'static str,
        kept: &'static str,
    ) -> Self {
        Self { interrupted, position_lost, kept }
    }

    /// Returns an error after which the task starts again from its checkpoints.
    pub fn interrupted(&self, what: impl Into<String>) -> ConnectorError {
        ConnectorError::again(self.interrupted, ErrorKind::Sink, what).keeping(self.kept)
    }

    /// Returns the error for a checkpoint whose position is no longer in the topic.
    pub fn position_lost(&self, lost: PositionLost) -> ConnectorError {
        lost.stop(self.position_lost).keeping(self.kept)
    }
}
