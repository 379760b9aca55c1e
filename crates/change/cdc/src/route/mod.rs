//! Decides which records a change becomes and where they go (rules R2 and R3). Uses `change`,
//! `schema` and `encode`.

mod records;
mod tombstone;
mod topics;

use highwater_connector::ColumnStates;

use crate::change::{Change, Op, Row, SourceFields};
use crate::encode::Encoder;
pub use records::{RecordFactory, description_record, plain_record};
pub(crate) use topics::default_topic;
pub use topics::{TopicError, TopicRegistry, TopicRule, distinct_tables};

/// The way in which change records are assigned to topics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// The changes of all tables go to one single-partition topic, in commit order.
    Trail,
    /// Each table has its own topic, partitioned by key.
    PerTable {
        /// Whether a tombstone follows each delete.
        tombstones: bool,
    },
}

/// The key and value of one record.
#[derive(Clone, PartialEq, Debug)]
pub struct Message<T> {
    /// The record key. `None` if the row has no key, or the change has no row.
    pub key: Option<T>,
    /// The record value, or `None` for a tombstone.
    pub value: Option<T>,
    /// The columns whose values the record lacks, because they were unchanged or unavailable.
    pub states: ColumnStates,
    /// For a key change, the new key on the delete record and its tombstone, or the old key on the
    /// create record.
    pub other_key: Option<T>,
}

/// The up to three records that one change produces, in order: the change itself, a tombstone after
/// a delete, and the insert under the new key if the key changed.
pub type Parts<T> = [Option<Message<T>>; 3];

impl Route {
    /// Returns true if each table has its own topic.
    ///
    /// Debezium's consumers expect only row changes and TRUNCATE on such topics, so sources write
    /// no DDL or snapshot begin and end records there.
    pub const fn is_per_table(self) -> bool {
        matches!(self, Self::PerTable { .. })
    }

    /// Encodes a change as up to three records. A delete may add a tombstone, and on per-table
    /// topics a key change becomes a delete and a create.
    ///
    /// # Errors
    /// When a cell cannot be read or represented.
    pub fn messages<E: Encoder, R: Row, S: SourceFields>(
        self,
        encoder: &mut E,
        change: &Change<'_, R, S>,
    ) -> Result<Parts<E::Output>, R::Error> {
        let (deleted, created) = match change.op {
            Op::Delete(_) => (message(encoder, change)?, None),
            Op::Update { before: Some(old), after, key_changed: true } if self.is_per_table() => {
                let mut deleted = message(encoder, &Change { op: Op::Delete(old), ..*change })?;

                // In Debezium's transaction block, a key change counts as two events.
                let mut origin = change.origin;
                if let Some(((_, total), table_order)) =
                    origin.block.as_mut().zip(origin.table_order.as_mut())
                {
                    *total += 1;
                    *table_order += 1;
                }
                let created = Change { op: Op::Create(after), origin, ..*change };
                let mut created = message(encoder, &created)?;

                deleted.other_key = created.key.clone();
                created.other_key = deleted.key.clone();
                (deleted, Some(created))
            }
            _ => return Ok([Some(message(encoder, change)?), None, None]),
        };

        let has_tombstone = self == Self::PerTable { tombstones: true } && deleted.key.is_some();
        if !has_tombstone {
            return Ok([Some(deleted), None, created]);
        }

        let tombstone = Message {
            key: deleted.key.clone(),
            value: None,
            states: ColumnStates::default(),
            other_key: deleted.other_key.clone(),
        };
        Ok([Some(deleted), Some(tombstone), created])
    }
}

fn message<E: Encoder, R: Row, S: SourceFields>(
    encoder: &mut E,
    change: &Change<'_, R, S>,
) -> Result<Message<E::Output>, R::Error> {
    let (before, after) = change.op.images();
    let key = match after.or(before) {
        Some(row) => encoder.key(change.table, row, change.row_id)?,
        None => None,
    };
    let mut states = ColumnStates::default();
    let value = Some(encoder.value(change, &mut states)?);
    Ok(Message { key, value, states, other_key: None })
}
