//! Merges a key change into one update. On a per-table topic, a key change is one event written as
//! a delete, a tombstone and a create (rule R3).
//!
//! The delete is held until its create arrives, but only if the new key maps to the partition being
//! read. The writer never interleaves other events. Any other new record therefore means that the
//! create went to another partition, because the partition count was different then. Only the
//! create gets a position, so a client that resumes before it reads the delete again.

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_connector::Hw;
use highwater_kafka::ReadRecord;

use crate::format::batch::Sent;

/// The delete of a key change, held until its create arrives.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Held {
    pub(crate) record: ReadRecord,
    pub(crate) hw: Hw,
    /// The delete's position, used only if the delete is sent on its own.
    pub(crate) sent: Sent,
}

/// The relation of a record to the key change whose delete is waiting for its create.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    /// The record repeats the waiting delete, because the source stopped before the create was
    /// durable.
    Again,
    Tombstone,
    Create,
    /// A record of another event.
    Other,
}

impl Held {
    pub(crate) fn part(&self, change: &ChangeEvent<'_>) -> Part {
        let (mine, other) = (&self.hw, &change.hw);
        let same = (mine.generation, &mine.lane, &mine.position, mine.index)
            == (other.generation, &other.lane, &other.position, other.index);
        match change.operation {
            _ if !same => Part::Other,
            Operation::Delete => Part::Again,
            Operation::Tombstone => Part::Tombstone,
            Operation::Insert => Part::Create,
            _ => Part::Other,
        }
    }
}
