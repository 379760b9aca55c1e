//! Builds the records that a source task hands to the worker.

use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::{
    ColumnStates, Generation, Hw, OtherKey, Position, RecordKind, SourceRecord, TableDescription,
};

use super::{Message, Route};
use crate::change::{Change, Row, SourceFields};
use crate::encode::JsonEncoder;

/// Turns one connector's changes into records, on the direct path.
#[derive(Debug)]
pub struct RecordFactory {
    /// The encoder of keys and values.
    pub encoder: JsonEncoder,
    /// How changes are spread over topics.
    pub route: Route,
    /// The generation of this run (rule P4).
    pub generation: Generation,
}

impl RecordFactory {
    /// Appends the records of a change to `out`.
    ///
    /// `position` returns each record's restart position. Its argument is true for the change's
    /// last record; until that one is durable, a restart must deliver the whole change again.
    /// Snapshot records are transaction boundaries; the caller marks those of transactions.
    ///
    /// # Errors
    /// When a cell cannot be read or represented. Nothing is appended then.
    pub fn records<R: Row, S: SourceFields>(
        &mut self,
        change: &Change<'_, R, S>,
        mut position: impl FnMut(bool) -> Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), R::Error> {
        let mut messages = self.route.messages(&mut self.encoder, change)?;
        let last = messages.iter().rposition(Option::is_some);
        let origin = &change.origin;
        for (part, message) in (0..).zip(&mut messages) {
            let Some(Message { key, value, states, other_key }) = message.take() else { continue };
            let hw = Hw {
                generation: self.generation,
                lane: origin.lane.map(str::to_owned),
                position: origin.position.to_owned(),
                index: origin.index,
                part,
                commit_time_us: Some(origin.time_us),
                table_version: Some(change.table.version),
                xid: origin.xid.map(str::to_owned),
                count: origin.count,
                repeats_from_us: None,
            };
            out.push(SourceRecord {
                kind: RecordKind::Event,
                topic: Arc::clone(&change.table.topic),
                // A keyless record stays in one partition, where a repeat of it is recognised.
                partition: if self.route.is_per_table() && key.is_some() { None } else { Some(0) },
                key,
                value,
                other_key: other_key.map(if part == 2 { OtherKey::Old } else { OtherKey::New }),
                headers: Vec::new(),
                hw: Some(hw),
                states,
                position: position(last == Some(part as usize)),
                boundary: origin.snapshot.is_some(),
            });
        }
        Ok(())
    }
}

/// Returns a record that is not a change, for a topic of one partition.
pub fn plain_record(
    topic: &Arc<str>,
    key: Bytes,
    value: Bytes,
    position: Arc<dyn Position>,
) -> SourceRecord {
    SourceRecord {
        kind: RecordKind::Event,
        topic: Arc::clone(topic),
        partition: Some(0),
        key: Some(key),
        value: Some(value),
        other_key: None,
        headers: Vec::new(),
        hw: None,
        states: ColumnStates::default(),
        position,
        boundary: true,
    }
}

/// Returns the record that stores a table description in the schema topic (rule R4).
pub fn description_record(
    topic: &Arc<str>,
    description: &TableDescription,
    position: Arc<dyn Position>,
) -> SourceRecord {
    // Strings and numbers always serialise.
    let key = serde_json::to_vec(&description.key()).unwrap_or_default();
    let value = serde_json::to_vec(description).unwrap_or_default();
    let record = plain_record(topic, key.into(), value.into(), position);
    SourceRecord { kind: RecordKind::TableDescription, boundary: false, ..record }
}
