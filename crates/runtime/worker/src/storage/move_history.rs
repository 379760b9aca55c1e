//! The history of a connector's offset moves, stored in the worker's offsets topic.
//!
//! Each move is stored as an offset record of a fictitious connector. That connector's name
//! contains a control character, so no real connector can have it. Kafka Connect and earlier
//! releases can therefore parse the record but never use it.
//!
//! The records cycle through [`KEPT_MOVES`] keys, so compaction removes the older moves.

use highwater_connector::{SourceOffset, SourcePartition};
use highwater_kafka_client::{KafkaError, OutgoingRecord};
use serde::{Deserialize, Serialize};

use super::{OffsetTopics, offset_store};

/// Number of offset moves that the history keeps for each connector.
const KEPT_MOVES: u64 = 50;

/// Name of the only field in a history record. The field holds JSON text, because the record is
/// stored as an offset, which must be flat.
const FIELD: &str = "move";

/// One change of a connector's offsets by an operator.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Move {
    /// The sequence number of this offset move in the connector's history, from 0.
    pub(crate) sequence: u64,
    /// The time in milliseconds since the Unix epoch.
    pub(crate) at_ms: i64,
    /// The authenticated user, if there is one.
    pub(crate) who: Option<String>,
    pub(crate) reason: String,
    pub(crate) summary: String,
    pub(crate) changes: Vec<PartitionMove>,
    /// Whether a recovery made the move without a person's consent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_automatic: bool,
}

/// The change of one partition's offset.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PartitionMove {
    pub(crate) partition: SourcePartition,
    pub(crate) before: Option<SourceOffset>,
    pub(crate) after: Option<SourceOffset>,
}

fn owner(connector: &str) -> String {
    format!("{connector}\thighwater-moves")
}

impl OffsetTopics {
    /// Returns a connector's moves, newest first.
    pub(crate) async fn moves(&self, connector: &str) -> Result<Vec<Move>, KafkaError> {
        let stored = self.all(None, &owner(connector)).await?.into_iter();
        let read = stored.filter_map(|it| serde_json::from_str(it.offset?.text(FIELD)?).ok());
        let mut moves: Vec<Move> = read.collect();
        moves.sort_by_key(|it| std::cmp::Reverse(it.sequence));
        Ok(moves)
    }

    /// Returns the record that stores a move.
    pub(crate) fn move_record(&self, connector: &str, moved: &Move) -> OutgoingRecord {
        let slot = SourcePartition::of("slot", &(moved.sequence % KEPT_MOVES).to_string());
        let mut value = SourceOffset::default();
        value.set(FIELD, serde_json::to_string(moved).unwrap_or_default());
        let key = offset_store::key(&owner(connector), &slot);
        offset_store::edited_record(self.write_topic(None), &key, Some(&value), "")
    }
}
