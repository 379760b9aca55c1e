//! The replication slots that deleted connectors have left behind.
//!
//! Like the history of moves, they are the offsets of a fictitious connector.

use std::collections::BTreeMap;

use highwater_connector::{SourceOffset, SourcePartition};
use highwater_kafka_client::{KafkaError, OutgoingRecord};
use serde::{Deserialize, Serialize};

use super::{OffsetTopics, offset_store};

const OWNER: &str = "\thighwater-slots";

/// The only field of the record. It holds JSON text, because an offset must be flat.
const FIELD: &str = "left";

/// A slot that existed when its connector was deleted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct LeftSlot {
    pub(crate) connector: String,
    pub(crate) slot: String,
    /// The database server's host and port.
    pub(crate) server: String,
    /// The connector's connection settings, without any literal secret.
    pub(crate) settings: BTreeMap<String, String>,
    /// Whether `settings` is complete, because no secret had to be removed.
    pub(crate) can_log_in: bool,
}

impl OffsetTopics {
    /// Returns the stored slots. It does not wait for open transactions.
    pub(crate) async fn left_slots(&self) -> Result<Vec<LeftSlot>, KafkaError> {
        let stored = self.stable.all_stable(OWNER).await?.into_iter();
        Ok(stored.filter_map(|it| serde_json::from_str(it.offset?.text(FIELD)?).ok()).collect())
    }

    /// Returns the record that stores a slot.
    pub(crate) fn left_slot_record(&self, left: &LeftSlot) -> OutgoingRecord {
        let mut value = SourceOffset::default();
        value.set(FIELD, serde_json::to_string(left).unwrap_or_default());
        self.slot_record(left, Some(&value))
    }

    /// Returns the record that removes a stored slot.
    pub(crate) fn left_slot_removal(&self, left: &LeftSlot) -> OutgoingRecord {
        self.slot_record(left, None)
    }

    fn slot_record(&self, left: &LeftSlot, value: Option<&SourceOffset>) -> OutgoingRecord {
        let slot = SourcePartition::of("slot", &format!("{}/{}", left.server, left.slot));
        offset_store::edited_record(
            self.write_topic(None),
            &offset_store::key(OWNER, &slot),
            value,
            "",
        )
    }
}
