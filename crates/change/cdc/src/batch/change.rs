//! A decoded record: its table, its meaning for a copy, and its rows or schema change.

use std::sync::Arc;

use highwater_connector::{
    CascadeColumn, Dialect, Generation, JsonScanner, LogRecord, NO_CASCADE_HEADER, TableDescription,
};
use serde::Deserialize;

use super::cells::{Side, StoredRows, TrailValue};
use super::table::TableVersion;
use crate::apply::{EnvelopeRows, Rows, is_source_envelope, reached_keys, row_id, runs_action};
use crate::decode::{ChangeEvent, Operation, key_columns, stated_format};
use crate::rules::events::FilterTransition;
use crate::schema::{CHANGES_REPLACED, SchemaChange};
use crate::types::dialect_of;
use crate::{DirectSinks, defaults, header_names};

const UNDESCRIBED_ROW: &str = "it has no row of a described table";

/// The meaning of a record for the copy of its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableEvent {
    /// An insert, an update, a delete, or a snapshot's row.
    Row,
    /// The table has lost all its rows.
    Truncate,
    /// A snapshot of the whole table begins. It replaces any that has not ended.
    SnapshotBegin,
    /// The snapshot has delivered every row.
    SnapshotEnd,
    /// The table's definition has changed.
    SchemaChange,
    /// The trail lacks changes of the table, or of any table if the record names none.
    Gap(Gap),
}

/// The changes that a gap record stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gap {
    /// The source could not deliver a change. A snapshot would meet the same cause.
    SkippedChange,
    /// The trail lacks changes that any later snapshot supplies.
    NeedsSnapshot,
    /// The table's rows are offered to some sinks without passing through the trail. The source does
    /// not follow this gap with a snapshot.
    DirectCopy,
    /// The existing rows have got a new column's default. No row was left out.
    MissingDefault,
}

impl TableEvent {
    /// Classifies a record. An unknown gap counts as a skipped change.
    fn of(event: &ChangeEvent<'_>) -> Self {
        use Operation as Op;

        match event.operation {
            Op::Insert | Op::Update | Op::Delete | Op::Tombstone | Op::SnapshotRow => Self::Row,
            Op::Truncate => Self::Truncate,
            Op::SnapshotBegin => Self::SnapshotBegin,
            Op::SnapshotEnd => Self::SnapshotEnd,
            Op::Ddl => Self::SchemaChange,
            Op::Gap => Self::Gap(match event.envelope.code.as_deref() {
                Some(CHANGES_REPLACED) => Gap::NeedsSnapshot,
                Some(DirectSinks::GAP_CODE) => Gap::DirectCopy,
                Some(defaults::CODE) => Gap::MissingDefault,
                _ => Gap::SkippedChange,
            }),
        }
    }
}

/// The facts that all records of one table version and operation share.
#[derive(Debug)]
pub(super) struct Subject {
    name: Option<String>,
    pub(super) table: Option<Arc<TableVersion>>,
    /// The version that the record names, if its values have the source's own text.
    pub(super) version: Option<u32>,
    pub(super) dialect: Option<Dialect>,
    operation: Operation,
    event: TableEvent,
    generation: Generation,
    is_from_trail: bool,
    has_source_text: bool,
    has_rows: bool,
}

/// Returns the kind of the source that wrote an envelope.
fn dialect_in(envelope: &[u8]) -> Option<Dialect> {
    #[derive(Deserialize)]
    struct Envelope<'a> {
        #[serde(borrow)]
        source: Source<'a>,
    }
    #[derive(Deserialize)]
    struct Source<'a> {
        connector: &'a str,
    }
    dialect_of(serde_json::from_slice::<Envelope<'_>>(envelope).ok()?.source.connector)
}

impl Subject {
    /// Returns the subject of a record, as yet without its table and dialect.
    pub(super) fn of(record: &LogRecord, event: &ChangeEvent<'_>) -> Self {
        let value = record.value.as_deref().unwrap_or_default();
        let has_source_text = is_source_envelope(stated_format(&record.headers), value);
        Self {
            name: event.table.clone(),
            table: None,
            version: event.hw.table_version.filter(|_| has_source_text),
            dialect: None,
            operation: event.operation,
            event: TableEvent::of(event),
            generation: event.hw.generation,
            is_from_trail: event.server() == Some(&record.from.topic),
            has_source_text,
            has_rows: event.envelope.before.or(event.envelope.after).is_some(),
        }
    }

    /// Sets the dialect. That costs another parse, which a known table makes unnecessary.
    pub(super) fn read_dialect(&mut self, record: &LogRecord) {
        self.dialect = record.value.as_deref().and_then(dialect_in);
    }
}

#[derive(Clone, Debug)]
enum Content {
    Empty,
    Rows(StoredRows),
    Schema(Box<SchemaChange>),
    /// The reason why the rows or the schema change cannot be read.
    Invalid(String),
}

/// One record of a trail, decoded.
#[derive(Clone, Debug)]
pub struct TableChange {
    subject: Arc<Subject>,
    content: Content,
    /// The commit time in microseconds since the Unix epoch.
    pub commit_time_us: Option<i64>,
    /// Whether the source has marked a value as unchanged or unavailable.
    pub lacks_values: bool,
    /// Whether the row has failed the destination's condition. The record then only reports foreign
    /// key actions, and neither its row nor its key may be stored.
    pub is_cascade_only: bool,
    /// Whether the source has run the foreign key actions that a change of these rows implies.
    pub runs_cascades: bool,
    /// Whether the record belongs to a repair of this destination.
    pub is_repair: bool,
}

/// Splits the rows of an event.
fn read_rows(
    record: &LogRecord,
    event: &ChangeEvent<'_>,
    table: &TableVersion,
    placeholder: &str,
) -> Result<StoredRows, String> {
    let value = record.value.as_ref().ok_or(UNDESCRIBED_ROW)?;
    let mut rows =
        StoredRows::new(value, str::from_utf8(value).map_err(|_| UNDESCRIBED_ROW)?, table);
    let row_id = row_id(event).filter(|_| table.has_row_id);
    for (side, image) in
        [(Side::Before, event.envelope.before), (Side::After, event.envelope.after)]
    {
        let Some(image) = image else { continue };
        rows.read_image(table, side, &mut JsonScanner(image.get()))?;
        if let Some(row_id) = row_id {
            rows.read_key(table, side, row_id.get())?;
        }
    }

    // An update that may have left a destination's condition has only its key.
    if event.operation == Operation::Update
        && !rows.has(Side::Before)
        && !rows.has(Side::After)
        && let Some(key) = event.key.and_then(key_columns)
    {
        rows.read_key(table, Side::Before, key.get())?;
    }
    if !event.states.is_empty() {
        rows.remove_placeholders(table, &event.states, placeholder);
    }
    Ok(rows)
}

fn read_content(
    record: &LogRecord,
    event: &ChangeEvent<'_>,
    subject: &Subject,
    placeholder: &str,
) -> Result<Content, String> {
    if let Some(change) = event.schema_change().map_err(|_| "its schema change is not readable")? {
        return Ok(Content::Schema(Box::new(change)));
    }
    if subject.event != TableEvent::Row && !subject.has_rows {
        return Ok(Content::Empty);
    }
    let table = subject.table.as_ref().ok_or(UNDESCRIBED_ROW)?;
    read_rows(record, event, table, placeholder).map(Content::Rows)
}

impl TableChange {
    /// Decodes a record whose table the caller knows. `event` must have been decoded from `record`.
    pub fn of_table(
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        table: Option<Arc<TableVersion>>,
        placeholder: &str,
    ) -> Self {
        let dialect = table.as_ref().and_then(|table| table.dialect);
        let subject = Subject { table, dialect, ..Subject::of(record, event) };
        Self::of_event(record, event, Arc::new(subject), placeholder)
    }

    pub(super) fn of_event(
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        subject: Arc<Subject>,
        placeholder: &str,
    ) -> Self {
        let content =
            read_content(record, event, &subject, placeholder).unwrap_or_else(Content::Invalid);
        let change = Self::new(record, subject, content, event.commit_time_us());
        Self { lacks_values: !event.states.is_empty(), ..change }
    }

    /// Decodes a record that differs from an earlier one of `subject` only in its rows, times and
    /// positions. Returns `None` if the rows are invalid.
    #[inline]
    pub(super) fn of_rows(
        record: &LogRecord,
        subject: &Arc<Subject>,
        text: EnvelopeRows<'_>,
        commit_time_us: i64,
    ) -> Option<Self> {
        let table = subject.table.as_ref()?;
        let mut rows = StoredRows::new(record.value.as_ref()?, text.0, table);
        text.read_sides(|is_new, input| {
            rows.read_image(table, if is_new { Side::After } else { Side::Before }, input).ok()
        })?;
        Some(Self::new(record, Arc::clone(subject), Content::Rows(rows), Some(commit_time_us)))
    }

    #[inline]
    fn new(
        record: &LogRecord,
        subject: Arc<Subject>,
        content: Content,
        commit_time_us: Option<i64>,
    ) -> Self {
        let has = |header: &str| record.headers.iter().any(|(name, _)| name == header);
        Self {
            subject,
            content,
            commit_time_us,
            lacks_values: false,
            is_cascade_only: has(header_names::CASCADE_ONLY),
            // An update that leaves a condition lacks its new row, but is not a delete.
            runs_cascades: !has(NO_CASCADE_HEADER) && !has(FilterTransition::HEADER),
            is_repair: has(header_names::REPAIR),
        }
    }

    /// Returns the record's meaning for a copy.
    pub fn event(&self) -> TableEvent {
        self.subject.event
    }

    /// Returns the record's operation, which tells the kinds of [`TableEvent::Row`] apart.
    pub fn operation(&self) -> Operation {
        self.subject.operation
    }

    /// Returns the generation of the source, within which table versions are unique.
    pub fn generation(&self) -> Generation {
        self.subject.generation
    }

    /// Returns the kind of the source, if the record names a known one.
    pub fn dialect(&self) -> Option<Dialect> {
        self.subject.dialect
    }

    /// Returns true if the record's topic has all changes of its source, in order.
    pub fn is_from_trail(&self) -> bool {
        self.subject.is_from_trail
    }

    /// Returns true if the record is in the default format, whose values are the source's own text.
    pub fn has_source_text(&self) -> bool {
        self.subject.has_source_text
    }

    /// Returns true if the envelope has an old or a new row.
    pub fn has_rows(&self) -> bool {
        self.subject.has_rows
    }

    /// Returns the qualified name of the record's table in the source.
    pub fn table_name(&self) -> Option<&str> {
        self.subject.name.as_deref()
    }

    /// Returns the version of the table that the record names.
    pub(super) fn version(&self) -> Option<u32> {
        self.subject.version
    }

    /// Returns that version, if it was described when the record was decoded. The description of a
    /// row always is, but that of a mark can follow: [`Descriptions`](super::Descriptions) looks again.
    pub fn table(&self) -> Option<&Arc<TableVersion>> {
        self.subject.table.as_ref()
    }

    /// Returns the table of a record with rows, unless another table has taken its name.
    pub fn table_of_rows(&self) -> Option<&Arc<TableVersion>> {
        self.table().filter(|table| self.has_rows() && !table.stored.identity.is_displaced)
    }

    /// Returns the rows, with a cell for each column of [`Self::table`]. A mark has none.
    ///
    /// # Errors
    /// The reason, if the rows are invalid or their table has no description. It quotes no value.
    #[inline]
    pub fn rows<'a, T>(
        &'a self,
        convert: impl Fn(TrailValue<'a>) -> T,
    ) -> Result<Rows<T>, &'a str> {
        let width = self.table().map_or(0, |table| table.names.len());
        self.rows_of((0..width).map(Some), convert)
    }

    /// Returns the rows in a destination's own order of columns, which
    /// [`TableVersion::positions`] gives. A column that the table lacks is missing.
    ///
    /// # Errors
    /// As for [`Self::rows`].
    #[inline]
    pub fn rows_in<'a, T>(
        &'a self,
        positions: &[Option<usize>],
        convert: impl Fn(TrailValue<'a>) -> T,
    ) -> Result<Rows<T>, &'a str> {
        self.rows_of(positions.iter().copied(), convert)
    }

    #[inline]
    fn rows_of<'a, T>(
        &'a self,
        columns: impl Iterator<Item = Option<usize>> + Clone,
        convert: impl Fn(TrailValue<'a>) -> T,
    ) -> Result<Rows<T>, &'a str> {
        match &self.content {
            Content::Rows(rows) => Ok(rows.rows(columns, convert)),
            Content::Empty | Content::Schema(_) => Ok(Rows::default()),
            Content::Invalid(reason) => Err(reason),
        }
    }

    /// Returns the parts of a schema change. Without them, the next row shows the new columns.
    ///
    /// # Errors
    /// The reason, if the record is invalid.
    pub fn schema_change(&self) -> Result<Option<&SchemaChange>, &str> {
        match &self.content {
            Content::Schema(change) => Ok(Some(change)),
            Content::Empty | Content::Rows(_) => Ok(None),
            Content::Invalid(reason) => Err(reason),
        }
    }

    /// Returns the tables that the change may have altered through foreign keys, without any record.
    pub fn cascaded_tables(&self) -> Vec<&str> {
        let table = self.table().filter(|table| !table.description.identity.cascades.is_empty());
        let Some(table) = table.filter(|_| self.runs_cascades) else { return Vec::new() };
        let mut rows = self.rows(|value| value.text).unwrap_or_default();
        rows.join_keys(&table.key);
        let Some(before) = &rows.before else { return Vec::new() };

        let TableDescription { identity, columns, .. } = &table.description;
        let index_of = |wanted: &CascadeColumn| {
            columns.iter().position(|column| column.id.as_ref() == Some(&wanted.id))
        };
        // The list has the foreign keys that refer to this table, and those that their actions trigger.
        let keys = Vec::from_iter(&identity.cascades);
        let direct = keys.iter().enumerate().filter(|(_, key)| {
            Some(&key.parent_id) == identity.id.as_ref()
                && runs_action(key, before, rows.after.as_deref(), index_of)
        });
        let reached = direct.flat_map(|(first, _)| reached_keys(&keys, first));
        reached.map(|at| keys[at].table.as_str()).collect()
    }
}
