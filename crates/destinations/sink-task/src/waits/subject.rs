//! Finds the tables that a record of a trail concerns. It is needed only while a table waits.

use std::sync::Arc;

use highwater_cdc::ReadReason;
use highwater_cdc::apply::EnvelopePatterns;
use highwater_cdc::batch::Descriptions;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::events::outbox::message::TrailMessage;
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_connector::{
    Generation, Hw, LogRecord, Parent, SinkContext, TableDescription, TableKey, schema_topic,
};

use super::Reach;
use crate::Result;

/// A table of the source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TableRef {
    /// The qualified name at the record's position.
    pub name: String,
    /// The id, which survives a rename.
    pub id: Option<String>,
}

impl TableRef {
    /// Returns a table whose id is unknown.
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), id: None }
    }

    fn of_parent(parent: &Parent) -> Self {
        Self { name: parent.table.clone(), id: parent.id.clone() }
    }
}

/// The meaning of a record for the earlier records of its table that still wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// It changes one row.
    Row,
    /// It removes all rows.
    Truncate,
    /// It changes the table's definition.
    SchemaChange,
    /// It drops the table.
    Drop,
    /// It begins a snapshot that an operator has requested.
    RequestedRead,
    /// It is a gap, or another mark of a snapshot.
    Other,
}

/// The tables of one record.
#[derive(Clone, Debug)]
pub struct Subject {
    /// The record's own table.
    pub table: TableRef,
    /// The tables that share its rows or its copy: its former name, and its partitioned root.
    pub relatives: Vec<TableRef>,
    /// The tables that it can change through foreign key actions which the source does not log.
    pub children: Vec<TableRef>,
    /// The meaning of the record.
    pub effect: Effect,
}

impl Subject {
    /// Returns the subject of a record that concerns no other table.
    pub const fn new(table: TableRef, effect: Effect) -> Self {
        Self { table, relatives: Vec::new(), children: Vec::new(), effect }
    }

    fn of_schema_change(change: &SchemaChange) -> Self {
        let table = TableRef { name: change.table.clone(), id: change.table_id.clone() };
        let mut subject = Self::new(table, Effect::SchemaChange);
        subject.relatives.extend(change.parents.last().map(TableRef::of_parent));
        for action in &change.actions {
            match action {
                SchemaAction::TableDropped => subject.effect = Effect::Drop,
                SchemaAction::TableRenamed { from } => {
                    subject.relatives.push(TableRef::named(from))
                }
                SchemaAction::PartitionDetached { parents } => {
                    subject.relatives.extend(parents.last().map(TableRef::of_parent));
                }
                _ => {}
            }
        }
        subject
    }

    fn describe(&mut self, TableDescription { identity, .. }: &TableDescription, op: Operation) {
        self.table.id.clone_from(&identity.id);
        self.relatives.extend(identity.parents.last().map(TableRef::of_parent));
        if matches!(op, Operation::Update | Operation::Delete) {
            for key in &identity.cascades {
                let id = Some(key.table_id.clone());
                self.children.push(TableRef { name: key.table.clone(), id });
            }
        }
    }

    /// Returns the tables that must wait with this record, for a stop of this reach.
    pub(super) fn tables_within(&self, reach: Reach) -> impl Iterator<Item = &TableRef> {
        let children = if reach >= Reach::Cascades { &self.children[..] } else { &[] };
        let relatives = if reach >= Reach::Table { &self.relatives[..] } else { &[] };
        [&self.table].into_iter().chain(relatives).chain(children)
    }
}

/// The part of the source that a record concerns.
#[derive(Clone, Debug)]
pub enum Concern {
    /// These tables.
    Table(Arc<Subject>),
    /// Any table, because the record is a gap that names none.
    AllTables,
    /// No table, or the record is not readable.
    Nothing,
}

/// A reader of subjects. It caches those of one generation, within which table versions are unique.
#[derive(Default)]
pub struct Subjects {
    generation: Option<Generation>,
    descriptions: Descriptions,
    patterns: EnvelopePatterns<Arc<Subject>>,
}

fn effect_of(record: &LogRecord, operation: Operation) -> Effect {
    use Operation as Op;
    match operation {
        Op::Insert | Op::Update | Op::Delete | Op::Tombstone | Op::SnapshotRow => Effect::Row,
        Op::Truncate => Effect::Truncate,
        Op::Ddl => Effect::SchemaChange,
        Op::SnapshotBegin if ReadReason::of_mark(&record.headers) == ReadReason::Requested => {
            Effect::RequestedRead
        }
        Op::SnapshotBegin | Op::SnapshotEnd | Op::Gap => Effect::Other,
    }
}

impl Subjects {
    /// Returns the tables of a record whose source position is `hw`.
    ///
    /// # Errors
    /// If the schema topic cannot be read.
    pub async fn of(
        &mut self,
        context: &dyn SinkContext,
        record: &LogRecord,
        hw: &Hw,
    ) -> Result<Concern> {
        if self.generation != Some(hw.generation) {
            *self = Self { generation: Some(hw.generation), ..Self::default() };
        }
        if let Some((subject, _)) = self.patterns.find(record, hw) {
            return Ok(Concern::Table(Arc::clone(subject)));
        }

        let LogRecord { from, offset, key, value, headers, .. } = record;
        let Ok(event) = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
        else {
            return Ok(Concern::Nothing);
        };
        if let Ok(Some(change)) = event.schema_change() {
            return Ok(Concern::Table(Arc::new(Subject::of_schema_change(&change))));
        }
        let Some(name) = event.qualified_table() else {
            let is_gap = event.operation == Operation::Gap;
            return Ok(if is_gap { Concern::AllTables } else { Concern::Nothing });
        };

        let mut subject = Subject::new(TableRef::named(name), effect_of(record, event.operation));
        // A message for an outbox names a table that has no description.
        if let Some(version) = hw.table_version.filter(|_| TrailMessage::of(headers).is_none()) {
            let key = TableKey { table: name.to_owned(), version };
            let topic = schema_topic(&from.topic);
            if let Some(table) = self.descriptions.including(context, &topic, &key).await?.get(&key)
            {
                subject.describe(table, event.operation);
            }
        }

        let subject = Arc::new(subject);
        self.patterns.add(record, &event, || Arc::clone(&subject));
        Ok(Concern::Table(subject))
    }
}
