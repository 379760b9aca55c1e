//! Merges the records of a primary key change into one update.
//!
//! On a per-table topic, a key change is written as a delete, a tombstone and a create (rule R3 in
//! `internals/invariants.md`). If the new key maps to the partition being read, the delete is
//! buffered until the create arrives.
//!
//! The source connector writes no other events between these three records. If another new record
//! arrives first, the create went to another partition, because the topic had a different partition
//! count when it was written.
//!
//! The merged update carries the resume token of the create. A client that resumes from an earlier
//! token reads the delete again.

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_connector::Hw;
use highwater_kafka_client::ReadRecord;

use crate::format::batch::Sent;

/// The delete record of a primary key change. It is buffered until the matching create record
/// arrives, so that both can be sent as one update.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HeldDelete {
    pub(crate) record: ReadRecord,
    pub(crate) hw: Hw,
    /// The offset and resume token of the delete record. They are used only if the delete is sent
    /// alone, instead of being merged with the create into one update.
    pub(crate) sent: Sent,
}

/// The relation of a newly read record to a pending primary key change.
///
/// A key change is written as a delete, a tombstone and a create. It is pending from the delete
/// until the create is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyChangePart {
    /// The record is a duplicate of the key change's delete record. The source connector writes the
    /// delete again if it stopped before the matching create was stored.
    Again,
    Tombstone,
    Create,
    /// The record is not part of the pending primary key change.
    Other,
}

impl HeldDelete {
    /// Returns the role of `change` in this key change. All of its records have the same source
    /// position.
    pub(crate) fn part(&self, change: &ChangeEvent<'_>) -> KeyChangePart {
        let mine = &self.hw;
        let other = &change.hw;
        let same = (mine.generation, &mine.lane, &mine.position, mine.index)
            == (other.generation, &other.lane, &other.position, other.index);
        match change.operation {
            _ if !same => KeyChangePart::Other,
            Operation::Delete => KeyChangePart::Again,
            Operation::Tombstone => KeyChangePart::Tombstone,
            Operation::Insert => KeyChangePart::Create,
            _ => KeyChangePart::Other,
        }
    }
}
