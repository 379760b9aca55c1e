//! Turns changes into records, and collects them for the next poll.

use std::collections::HashSet;
use std::fmt::{Debug, Display};
use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::remedy::{Action, Advice};
use highwater_connector::text::row_data;
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, Position, RecordPath, SchemaAndValue, SkippedRow,
    SourceRecord, TableDescription, Type, advice, qualified_name, schema_topic,
};

use super::{Name, Result, SourceSettings};
use crate::debezium::side::{self, Notification};
use crate::encode::{Encoder as _, Format};
use crate::repair::{REMOVAL_HEADER, REMOVAL_STATEMENT, Repair};
use crate::route::{RecordFactory, Route, TopicRegistry, description_record, plain_record};
use crate::schema::{SchemaHistory, TableSchema};
use crate::settings::{RECORD_LIMIT, raise_record_limit, state_topic};
use crate::skip::RowId;
use crate::task::now_us;
use crate::{Cell, Change, Op, Origin, Row, SnapshotMark, SourceFields, ValueError};

/// The assumed size of a record's envelope before a converter has encoded it.
const ENVELOPE_BYTES: usize = 1_024;

/// The row type to use for an operation that carries no rows, such as a truncate or the start of a
/// snapshot.
pub type NoRow = &'static [Cell<'static>];

/// The reason that a row cannot be delivered.
#[derive(Clone, Debug)]
pub struct RowFault {
    /// The cause. It must not quote column values, because gap records repeat it.
    pub cause: String,
    /// The advice that tells an operator how to make such a row deliverable.
    pub fix: Advice,
}

/// A row that can be passed to [`Output::change`]. It provides its size for batching, and the
/// details needed to report it if it cannot be delivered.
pub trait SourceRow: Row {
    /// Returns the approximate size of the values in bytes.
    fn size(self) -> usize;

    /// Returns the values from which the ID of an undeliverable snapshot row is computed.
    fn values(self) -> impl Debug;

    /// Converts an error from reading or encoding a column value into a cause and a suggested fix
    /// for the operator.
    fn fault(error: Self::Error, settings: &SourceSettings) -> RowFault;
}

impl SourceRow for &[Cell<'_>] {
    fn size(self) -> usize {
        let size = |cell: &Cell<'_>| match cell {
            Cell::Text(text) => text.len(),
            Cell::Bytes(bytes) => bytes.len(),
            _ => 0,
        };
        self.iter().map(size).sum()
    }

    fn values(self) -> impl Debug {
        self
    }

    fn fault(error: ValueError, _: &SourceSettings) -> RowFault {
        let (ValueError::Unrepresentable(column, _) | ValueError::SchemaMismatch(column)) = error;
        RowFault {
            cause: format!(
                "the value of column {column:?} cannot be represented in the configured modes"
            ),
            fix: "stop capturing the column or the table".into(),
        }
    }
}

/// The reason that [`Output::encode`] appended nothing.
#[derive(Debug)]
pub enum Rejected<E> {
    /// A record has this many bytes, which exceeds the record limit.
    TooLarge(usize),
    /// A cell cannot be read or represented.
    Value(E),
}

/// The details of a row that cannot be delivered, which are needed to skip it or to stop the task
/// with an error (rule R5).
#[derive(Debug)]
pub struct Gap {
    /// The ID by which an operator allows the row to be skipped.
    pub id: RowId,
    /// The row's record key, if it can be encoded.
    pub key: Option<Bytes>,
    /// The error that stops the task unless the row may be skipped.
    pub error: ConnectorError,
    /// The reason for skipping the row, which is written to the gap record. It must not quote
    /// column values.
    pub cause: String,
    /// The value for the dead-letter topic.
    pub dead_letter: Option<Bytes>,
}

/// The log position and time that a group of snapshot records shares, such as one chunk, with a
/// counter that numbers the records.
#[derive(Clone, Debug)]
pub struct Stamp {
    /// The position, as text that sorts in log order.
    pub point: String,
    /// The event index of the next record.
    pub index: u64,
    /// The time that the records share, in microseconds since 1970.
    pub time_us: i64,
}

impl Stamp {
    /// Creates a stamp for snapshot records at the log position `point`, with the current time. The
    /// records are numbered from 0.
    pub fn new(point: String) -> Self {
        Self { point, index: 0, time_us: now_us() }
    }

    /// Returns the [`Origin`] of the next snapshot record, and increments the event index.
    pub fn origin(&mut self, mark: SnapshotMark) -> Origin<'_> {
        self.index += 1;
        Origin {
            position: &self.point,
            index: self.index - 1,
            time_us: self.time_us,
            snapshot: Some(mark),
            ..Origin::default()
        }
    }
}

/// Encodes a source task's changes as records, and buffers them until they are passed to the
/// worker.
#[derive(Debug)]
pub struct Output {
    /// The records that are not yet passed to the worker.
    pub records: Vec<SourceRecord>,
    /// The approximate size of the rows in `records`.
    pub bytes: usize,
    /// The skipped rows that are not yet reported to the worker.
    pub skipped: Vec<SkippedRow>,
    /// Whether undeliverable rows are skipped (`errors.tolerance=all`).
    pub is_tolerant: bool,
    /// The keys of the rows that an interrupted snapshot already wrote after the last stored
    /// offset. They are used to avoid writing those rows twice.
    pub delivered: HashSet<Bytes>,
    /// All versions of the captured tables.
    pub history: SchemaHistory,
    /// The assignment of tables to topics, used when each table has its own topic.
    pub topics: TopicRegistry,
    /// Builds the records for each change.
    pub factory: RecordFactory,
    settings: SourceSettings,
}

impl Output {
    /// Creates an empty output buffer. `stored` has the table descriptions that earlier runs wrote
    /// to the schema topic.
    pub fn new(
        settings: &SourceSettings,
        format: Format,
        generation: Generation,
        stored: Vec<TableDescription>,
    ) -> Self {
        let route = if settings.is_per_table {
            Route::PerTable { tombstones: settings.tombstones }
        } else {
            Route::Trail
        };
        let history = SchemaHistory::new(stored);
        let mut topics = settings.topic_registry();
        topics.server = Some(format.server.clone());
        topics.remember_all(&settings.table_prefix, &history);
        Self {
            records: Vec::new(),
            bytes: 0,
            skipped: Vec::new(),
            is_tolerant: false,
            delivered: HashSet::new(),
            history,
            topics,
            factory: RecordFactory::new(format, route, generation, &settings.options),
            settings: settings.clone(),
        }
    }

    /// Builds the record format from a source's settings. `connector` is the value of
    /// `source.connector`, and `source_fields` declares the database-specific fields of the
    /// `source` block.
    pub fn format(
        settings: &SourceSettings,
        connector: &'static str,
        source_fields: &'static [(&'static str, Type)],
    ) -> Format {
        Format {
            connector,
            server: settings.prefix.clone(),
            source_fields,
            placeholder: settings.modes.map(|_| settings.placeholder.clone()),
            modes: settings.modes,
        }
    }

    /// Returns the source generation that is written to each record. Consumers compare positions
    /// only within one generation (rule P4).
    pub const fn generation(&self) -> Generation {
        self.factory.generation
    }

    /// Returns the topic of a table's records.
    ///
    /// # Errors
    /// When another table has that topic, or Kafka would reject its name.
    pub fn topic(&mut self, name: &impl Name) -> Result<Arc<str>> {
        if !self.settings.is_per_table {
            return Ok(self.settings.prefix.as_str().into());
        }
        let remedy = "exclude the table from capture, rename it, or set topic.routing=trail";
        self.topics.claim(&name.to_string(), &self.wanted_topic(name)).map_err(|error| {
            let error = self.settings.dialect.wrong_config(error.to_string());
            ConnectorError { remedy: remedy.into(), ..error }
        })
    }

    /// Reserves the topic that an earlier run used for this table, so that no other table can claim
    /// it.
    pub fn restore_topic(&mut self, name: &impl Name) {
        if self.settings.is_per_table && self.history.knows(&name.to_string()) {
            self.topics.restore(&name.to_string(), &self.wanted_topic(name));
        }
    }

    fn wanted_topic(&self, name: &impl Name) -> String {
        format!("{}.{}", self.settings.table_prefix, name.plain())
    }

    /// Encodes a change, and appends its records to the buffer. See [`RecordFactory::records`] for
    /// `position`.
    ///
    /// A row that cannot be delivered is skipped if the configuration allows that. Error messages
    /// display `source` as the change's location.
    ///
    /// # Errors
    /// When the row cannot be delivered and may not be skipped. Nothing is appended then.
    #[inline]
    pub fn change<R: SourceRow, S: SourceFields + Display>(
        &mut self,
        table: &TableSchema,
        op: Op<'_, R>,
        origin: Origin<'_>,
        source: S,
        mut position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<()> {
        let change = Change { op, table, row_id: None, origin, source, now_us: now_us() };
        self.bytes += match self.encode(&change, &mut position) {
            // Connect values have no size yet.
            Ok(0) => {
                let (before, after) = op.images();
                ENVELOPE_BYTES + before.map_or(0, R::size) + after.map_or(0, R::size)
            }
            Ok(size) => size,
            Err(rejected) => {
                let gap = self.describe_rejected_row(&change, rejected);
                return self.gap(&change, gap, position);
            }
        };
        Ok(())
    }

    /// Encodes a change, appends its records to the buffer, and returns the size of the largest
    /// record in bytes.
    ///
    /// Unlike `change`, it never skips an undeliverable row, so the caller can build its own error
    /// message.
    ///
    /// # Errors
    /// When the change cannot be delivered. Nothing is appended then.
    #[inline]
    pub fn encode<R: Row, S: SourceFields>(
        &mut self,
        change: &Change<'_, R, S>,
        position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<usize, Rejected<R::Error>> {
        let first_new = self.records.len();
        self.factory.records(change, position, &mut self.records).map_err(Rejected::Value)?;

        let size =
            |record: &SourceRecord| record.key.iter().chain(&record.value).map(Bytes::len).sum();
        let size = self.records[first_new..].iter().map(size).max().unwrap_or(0);
        if size <= self.settings.record_limit {
            return Ok(size);
        }

        self.records.truncate(first_new);
        Err(Rejected::TooLarge(size))
    }

    #[cold]
    fn describe_rejected_row<R: SourceRow, S: Display>(
        &mut self,
        change: &Change<'_, R, S>,
        rejected: Rejected<R::Error>,
    ) -> Gap {
        let Change { table, origin, source, .. } = change;
        let (code, RowFault { cause, fix }) = match rejected {
            Rejected::Value(error) => {
                (self.settings.dialect.value_code, R::fault(error, &self.settings))
            }
            Rejected::TooLarge(size) => {
                let limit = self.settings.record_limit;
                let cause = format!("its record has {size} bytes, and {RECORD_LIMIT} is {limit}");
                let fix = raise_record_limit(table.topic(), size);
                ("RECORD_TOO_LARGE", RowFault { cause, fix })
            }
        };

        let (before, after) = change.op.images();
        let row = after.or(before);
        let name = table_name(table);
        let key = row.and_then(|row| self.key(table, row));
        let key_text =
            key.as_deref().map_or("unknown".into(), |key| row_data(String::from_utf8_lossy(key)));
        // Only a change from the log has a lane, and a position that is the same at each attempt.
        let place = origin.lane.map(|_| (origin.position, origin.index));
        let id = RowId::new(place, (&name, key.as_deref()), || row.map(R::values));

        let what =
            format!("a row of {name} with key {key_text} at {source} cannot be delivered: {cause}");
        let remedy = advice!(
            "{fix}; or, {}; or, to skip such rows: {}",
            id.remedy(code),
            Action::set("errors.tolerance", "all")
        );
        let error = ConnectorError::stop(code, ErrorKind::Data, what, remedy);
        Gap { id, key, error, cause, dead_letter: None }
    }

    /// Skips a change that cannot be delivered. If all tables share one topic, a gap record that
    /// reports the skipped row is appended instead.
    ///
    /// # Errors
    /// The error in `Gap`, unless `errors.tolerance=all` is set or an operator has allowed this row
    /// to be skipped.
    #[cold]
    pub fn gap<R: Row, S: SourceFields>(
        &mut self,
        change: &Change<'_, R, S>,
        Gap { id, key, mut error, cause, dead_letter }: Gap,
        position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<()> {
        // A bad row in a baseline is always skipped, so that a new consumer cannot stop the task for all others.
        let is_baseline = change.origin.snapshot == Some(SnapshotMark::Baseline);
        let note = match self.settings.options.skips.note(&id) {
            None if !self.is_tolerant && !is_baseline => return Err(error),
            note => note.unwrap_or_default(),
        };
        error.what += &note;

        // Gap records and dead letters bypass the transforms, which may mask the key.
        let key = if self.settings.options.path == RecordPath::Transformed { None } else { key };
        let what = format!("a row of {} was skipped: {cause}{note}", table_name(change.table));
        let gap = Change { op: Op::Gap { code: error.code, what: &what }, ..*change };
        self.factory.records(&gap, position, &mut self.records).map_err(|_| error.clone())?;
        let hw = self.records.last_mut().and_then(|record| {
            record.key.clone_from(&key);
            record.hw.clone()
        });
        if self.settings.is_per_table {
            // Debezium's consumers do not expect gap records. Only the record's identity is used.
            self.records.pop();
        }

        let topic = Arc::clone(change.table.topic());
        self.skipped.push(SkippedRow { error, topic, key, value: dead_letter, hw });
        Ok(())
    }

    /// Appends a tombstone for a row that is no longer in the table, although no delete was
    /// captured. `partition` and `key` are those of the row's last record in the table's topic.
    ///
    /// # Errors
    /// When the source's fields do not fit their schema.
    pub fn tombstone(
        &mut self,
        table: &TableSchema,
        (partition, key): (i32, Bytes),
        origin: Origin<'_>,
        source: impl SourceFields,
        position: &Arc<dyn Position>,
    ) -> Result<()> {
        let op = Op::<NoRow>::Truncate;
        let change = Change { op, table, row_id: None, origin, source, now_us: now_us() };
        let appended =
            self.factory.tombstone(&change, (partition, key), position, &mut self.records);
        appended.map_err(|error| self.settings.dialect.transient(error.to_string()))
    }

    /// Appends the record that makes a repair's sink remove the row with this key. Appends nothing
    /// if the key is not the table's, or if the values are not in the source's text form.
    ///
    /// # Errors
    /// When the source's fields do not fit their schema.
    pub fn removal(
        &mut self,
        table: &TableSchema,
        (repair, key): (&Repair, &[String]),
        origin: Origin<'_>,
        source: impl SourceFields,
        position: &Arc<dyn Position>,
    ) -> Result<()> {
        let is_text =
            self.settings.modes.is_none() && self.settings.options.path == RecordPath::Direct;
        if !is_text {
            return Ok(());
        }
        let Some(row) = repair.old_row(table, key) else { return Ok(()) };

        // The delete travels in a header of a `ddl` record, so that other consumers do not apply it.
        let carrier = Op::Ddl { statement: REMOVAL_STATEMENT, is_inferred: true, change: None };
        let mut records = Vec::new();
        for op in [Op::Delete(&row[..]), carrier] {
            let change = Change { op, table, row_id: None, origin, source, now_us: now_us() };
            let appended = self.factory.records(&change, |_| Arc::clone(position), &mut records);
            appended.map_err(|error| self.settings.dialect.transient(error.to_string()))?;
        }

        // Keep only the second record, with the value of the first in its header.
        if let Ok([SourceRecord { value: Some(delete), .. }, mut carrier]) =
            <[_; 2]>::try_from(records)
        {
            carrier.headers.push((REMOVAL_HEADER, delete));
            self.records.push(carrier);
        }
        Ok(())
    }

    /// Returns the record key of a row as JSON, if it can be encoded within the record limit.
    pub fn key(&mut self, table: &TableSchema, row: impl Row) -> Option<Bytes> {
        let key = self.factory.encoder.key(table, row, None).ok()??;
        (key.len() < self.settings.record_limit / 2).then_some(key)
    }

    /// Returns true if an interrupted snapshot already wrote this row, so that it can be skipped.
    /// The row's key is removed from [`Self::delivered`].
    #[inline]
    pub fn take_delivered(&mut self, table: &TableSchema, row: impl Row) -> bool {
        !self.delivered.is_empty()
            && self.key(table, row).is_some_and(|key| self.delivered.remove(&key))
    }

    /// Appends the record that stores a table description (rule R4).
    pub fn description(&mut self, description: &TableDescription, position: Arc<dyn Position>) {
        let topic = schema_topic(&self.settings.prefix).into();
        self.records.push(description_record(&topic, description, position));
    }

    /// Appends a record of the state topic. A value of `None` deletes the key.
    pub fn state(&mut self, key: Bytes, value: Option<Bytes>, position: &Arc<dyn Position>) {
        let topic = state_topic(&self.settings.scope).into();
        let record = plain_record(&topic, key, Bytes::new(), Arc::clone(position));
        self.records.push(SourceRecord { value, boundary: false, ..record });
    }

    /// Appends a record that is not a change, such as transaction metadata.
    pub fn side(
        &mut self,
        topic: &Arc<str>,
        key_and_value: [SchemaAndValue; 2],
        position: Arc<dyn Position>,
    ) {
        self.records.push(self.factory.side(topic, key_and_value, position));
    }

    /// Appends a heartbeat, if heartbeats are on.
    pub fn heartbeat(&mut self, position: Arc<dyn Position>) {
        if let Some((topic, _)) = self.settings.options.heartbeat.clone() {
            self.side(&topic, side::heartbeat(&self.settings.prefix, now_us()), position);
        }
    }

    /// Publishes snapshot progress notifications to the channels in
    /// `notification.enabled.channels`: a topic, the server's log, or both.
    pub fn notify(&mut self, notifications: Vec<Notification>, position: &Arc<dyn Position>) {
        for notification in notifications {
            if self.settings.options.logs_notifications {
                let Notification { request, kind, data } = &notification;
                tracing::info!(request, ?data, "snapshot notification {kind}");
            }
            if let Some(topic) = self.settings.options.notification_topic.clone() {
                let record = notification.record(&self.settings.prefix, now_us());
                self.side(&topic, record, Arc::clone(position));
            }
        }
    }
}

/// Returns `schema.table`, or `database.table` for a database without schemas, such as MySQL.
fn table_name(table: &TableSchema) -> String {
    let [database, schema, table] = &table.names;
    qualified_name(if schema.is_empty() { database } else { schema }, table)
}
