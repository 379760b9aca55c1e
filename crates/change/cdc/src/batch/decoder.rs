//! Decodes the records of a sink, and remembers what makes the next ones cheap.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_connector::{
    ConnectorError, Generation, Hw, LogRecord, SinkContext, TableDescription, TableKey,
    schema_topic,
};

use super::change::{Subject, TableChange};
use super::descriptions::Descriptions;
use super::table::TableVersion;
use crate::apply::{EnvelopePatterns, row_id};
use crate::decode::{ChangeEvent, DecodeError};
use crate::rules::events::outbox::message::TrailMessage;

/// The tables of one generation of a source.
#[derive(Default)]
struct KnownTables {
    descriptions: Descriptions,
    /// The versions, also by whether their records are keyed by ROWID.
    versions: HashMap<(TableKey, bool), Arc<TableVersion>>,
    patterns: EnvelopePatterns<Arc<Subject>>,
}

/// Turns records into [`TableChange`]s.
pub struct TrailDecoder {
    /// The text that the source sends in place of a value.
    placeholder: String,
    /// A sink that reads several sources meets their generations in turn.
    generations: Vec<(Generation, KnownTables)>,
}

impl TrailDecoder {
    /// Creates a decoder that recognizes `placeholder` in addition to the sources' defaults.
    pub fn new(placeholder: &str) -> Self {
        Self { placeholder: placeholder.to_owned(), generations: Vec::new() }
    }

    /// Frees the tables of all generations so far.
    pub fn forget_tables(&mut self) {
        self.generations.clear();
    }

    /// Decodes a row that differs from an earlier record only in its values, times and positions, which
    /// is true of nearly all. Returns `None` if [`Self::decode`] must read the record.
    #[inline]
    pub fn decode_similar(&mut self, record: &LogRecord, hw: &Hw) -> Option<TableChange> {
        // Without this time, only the envelope has one.
        let commit_time_us = hw.commit_time_us?;
        let (_, known) = self.generations.iter_mut().find(|(own, _)| *own == hw.generation)?;
        let (subject, rows) = known.patterns.find(record, hw)?;
        TableChange::of_rows(record, subject, rows, commit_time_us)
    }

    /// Decodes any record. The inner error is for one that is no change event. Invalid rows are not
    /// such an error, because a sink needs their table: [`TableChange::rows`] reports them.
    ///
    /// # Errors
    /// If the schema topic cannot be read.
    pub async fn decode(
        &mut self,
        context: &dyn SinkContext,
        record: &LogRecord,
    ) -> Result<Result<TableChange, DecodeError>, ConnectorError> {
        let LogRecord { offset, key, value, headers, .. } = record;
        let event = match ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers) {
            Ok(event) => event,
            Err(error) => return Ok(Err(error)),
        };

        let known = tables_of(&mut self.generations, event.hw.generation);
        let mut subject = Subject::of(record, &event);
        match known.describe(context, record, &event, subject.version).await? {
            Some(description) => known.attach(&mut subject, description, record, &event),
            None => subject.read_dialect(record),
        }

        let subject = Arc::new(subject);
        if subject.table.is_some() {
            known.patterns.add(record, &event, || Arc::clone(&subject));
        }
        Ok(Ok(TableChange::of_event(record, &event, subject, &self.placeholder)))
    }
}

fn tables_of(all: &mut Vec<(Generation, KnownTables)>, generation: Generation) -> &mut KnownTables {
    let at = all.iter().position(|(own, _)| *own == generation).unwrap_or(all.len());
    if at == all.len() {
        all.push((generation, KnownTables::default()));
    }
    &mut all[at].1
}

impl KnownTables {
    /// Finds the description of the version that a record names.
    async fn describe(
        &mut self,
        context: &dyn SinkContext,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        version: Option<u32>,
    ) -> Result<Option<Arc<TableDescription>>, ConnectorError> {
        // A message for an outbox names a table that does not exist.
        let table = event.qualified_table().filter(|_| TrailMessage::of(&record.headers).is_none());
        let Some((table, version)) = table.zip(version) else { return Ok(None) };

        let key = TableKey { table: table.to_owned(), version };
        let topic = schema_topic(event.server().unwrap_or_default());
        Ok(self.descriptions.including(context, &topic, &key).await?.get(&key).cloned())
    }

    /// Gives `subject` the version that `description` describes, and its dialect.
    fn attach(
        &mut self,
        subject: &mut Subject,
        description: Arc<TableDescription>,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
    ) {
        let is_keyed_by_row_id = row_id(event).is_some();
        let key = (description.key(), is_keyed_by_row_id);
        if let Some(table) = self.versions.get(&key) {
            if Arc::ptr_eq(&table.stored, &description) {
                subject.dialect = table.dialect;
                subject.table = Some(Arc::clone(table));
                return;
            }
            // The source has described the version again, and the patterns have the earlier description.
            self.patterns = EnvelopePatterns::default();
        }

        subject.read_dialect(record);
        let table = Arc::new(TableVersion::new(description, subject.dialect, is_keyed_by_row_id));
        subject.table = Some(Arc::clone(&table));
        self.versions.insert(key, table);
    }
}
