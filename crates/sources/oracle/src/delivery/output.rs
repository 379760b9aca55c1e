//! Delivery settings, and the state that delivery keeps between transactions.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use highwater_cdc::debezium::Options;
use highwater_cdc::encode::{Format, ValueModes};
use highwater_cdc::route::{RecordFactory, Route, description_record, plain_record};
use highwater_connector::{Generation, Json, Position, RecordPath, SourceRecord, TableDescription};

use super::image::{Images, LargeObjects};
use super::shape::Shape;
use super::shapes::{ShapeContext, Shapes};
use super::source::{DEBEZIUM_FIELDS, format};
use super::split::SplitLimits;
use super::topic_names::{OwnTopics, TopicNames};
use crate::mining::table_filter::ColumnFilter;
use crate::schema::{Key, KeySource, LayoutVersion, Layouts};
use crate::statement::Quoting;
use crate::transaction::journal::record::JournalRecord;
use crate::{ColumnLayout, OracleError, TableName, Verb};

/// Policy for a row that cannot be decoded (`cdc.on.decode.error`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OnDecodeError {
    /// The task stops. Its stored position stays before the undecodable row.
    #[default]
    Fail,
    /// The row goes to the dead letter topic, and the task continues.
    DeadLetter,
}

/// Policy for a large object that exceeds `cdc.lob.max.bytes` (`cdc.lob.oversize.action`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OversizedLob {
    /// The task stops.
    #[default]
    Fail,
    /// The text of `cdc.unavailable.placeholder` is delivered instead of the oversized value.
    Placeholder,
}

/// Record settings read from the Debezium-compatible configuration keys. The default is Highwater's
/// own format.
#[derive(Clone, Debug, Default)]
pub struct DebeziumSettings {
    /// The settings that all database sources share.
    pub options: Options,
    /// The Debezium modes that select how column values are represented. With `None`, each value is
    /// delivered as the database's text.
    pub modes: Option<ValueModes>,
    /// Whether decimals are mapped as in older Debezium releases
    /// (`legacy.decimal.handling.strategy`).
    pub has_legacy_decimals: bool,
    /// Whether TRUNCATE records are omitted, because `skipped.operations` contains `t`.
    pub skips_truncate: bool,
    /// The row operations listed in `skipped.operations`.
    pub skipped: Vec<Verb>,
    /// The service name in upper case. Debezium uses it as the name of a database without
    /// containers.
    pub catalog: Option<String>,
    /// The SQL statement that is run periodically on the source database
    /// (`heartbeat.action.query`).
    pub action_query: Option<String>,
    /// The rules that mask and truncate columns.
    pub columns: ColumnFilter,
}

impl DebeziumSettings {
    pub(crate) fn skips_deletes(&self) -> bool {
        self.skipped.contains(&Verb::Delete)
    }

    /// Returns true if a table's records have a key: its `own`, or one from `message.key.columns`.
    pub(crate) fn has_key(&self, table: &TableName, own: &Key, columns: &[ColumnLayout]) -> bool {
        let names = columns.iter().map(|column| column.name.as_str());
        own.source != KeySource::None
            || self
                .options
                .columns
                .key(&table.without_pdb(), names)
                .is_some_and(|it| !it.is_empty())
    }

    /// Returns true if consumers may decode the records with a schema. Such consumers cannot tell a
    /// missing column from a NULL value.
    pub(super) fn has_schemas(&self) -> bool {
        self.modes.is_some() || self.options.path != RecordPath::Direct
    }
}

/// Settings for building records.
#[derive(Clone, Debug)]
pub struct Output {
    /// The logical server name in records and offsets (`cdc.topic.prefix`).
    pub server: String,
    /// Database name, used for tables that are not in a PDB.
    pub database: String,
    /// The replay counter that is written into each record. It changes when an operator
    /// deliberately replays changes, so that consumers do not drop them as duplicates (rule P4).
    pub generation: Generation,
    /// The destination topics.
    pub topics: TopicNames,
    /// Whether a tombstone follows a DELETE on the topic of a table (`cdc.tombstones.on.delete`).
    pub has_tombstones: bool,
    /// The representation of large objects.
    pub large: LargeObjects,
    /// The policy for oversized large objects.
    pub oversized: OversizedLob,
    /// The quoting rules of this Oracle release's LogMiner.
    pub quoting: Quoting,
    /// The policy for undecodable rows.
    pub on_decode_error: OnDecodeError,
    /// The limits above which a transaction is split.
    pub split: SplitLimits,
    /// Record settings read from the Debezium-compatible configuration keys.
    pub debezium: DebeziumSettings,
}

impl Output {
    /// Returns true if the connector has transforms, which may hide values that redo SQL contains.
    pub(crate) fn has_transforms(&self) -> bool {
        self.debezium.options.path == RecordPath::Transformed
    }

    /// Returns true if a TRUNCATE may precede the repeated snapshot of a table without a key. A
    /// connector without tombstones removes no rows by a snapshot, and transforms may merge tables.
    pub(crate) fn truncates_before_snapshots(&self) -> bool {
        self.has_tombstones && !self.debezium.skips_truncate && !self.has_transforms()
    }

    /// Returns both names by which Debezium's settings and signals may refer to a table: one
    /// includes the database or PDB, and the other does not.
    pub(crate) fn debezium_names(&self, table: &TableName) -> [String; 2] {
        let short = table.without_pdb();
        let catalog =
            table.pdb.as_ref().or(self.debezium.catalog.as_ref()).unwrap_or(&self.database);
        [format!("{catalog}.{short}"), short]
    }
}

/// Builds the records of one connector.
#[derive(Debug)]
pub struct Delivery {
    pub(super) output: Output,
    pub(super) records: RecordFactory,
    /// Reusable buffer for header values.
    pub(super) headers: Json,
    pub(super) shapes: Shapes,
    pub(super) images: Images,
    /// Time of the last heartbeat in Debezium's format.
    pub(super) last_heartbeat: Option<Instant>,
}

impl Delivery {
    /// Creates the record builder of a connector. `stored` contains the table descriptions that
    /// earlier runs wrote.
    pub fn new(output: Output, stored: &[TableDescription]) -> Self {
        let placeholder = match &output.large {
            LargeObjects::Shown { placeholder } => Some(placeholder.clone()),
            LargeObjects::LeftOut => None,
        };
        let route = match output.topics.are_per_table() {
            true => Route::PerTable { tombstones: output.has_tombstones },
            false => Route::Trail,
        };
        let DebeziumSettings { options, modes, .. } = &output.debezium;
        let own = format(&output.server, placeholder);
        let source_fields = if options.has_defaults { DEBEZIUM_FIELDS } else { own.source_fields };
        let format = Format { modes: *modes, source_fields, ..own };
        let records = RecordFactory::new(format, route, output.generation, options);
        let shapes = Shapes::new(stored);
        let headers = Json::default();
        Self { output, records, headers, shapes, images: Images::default(), last_heartbeat: None }
    }

    /// Returns the connector's internal topics.
    pub(crate) const fn own_topics(&self) -> &OwnTopics {
        self.output.topics.own()
    }

    /// Returns `cdc.topic.prefix`.
    pub fn server(&self) -> &str {
        &self.output.server
    }

    /// Returns the decoding information (`Shape`) of a table version.
    ///
    /// If the version's description is not stored yet, also appends a description record with
    /// `position` to `out`.
    ///
    /// # Errors
    /// Fails if the version is unknown, or the table has no valid topic or key.
    pub(super) fn shape(
        &mut self,
        (table, version): (&Arc<TableName>, u32),
        layouts: &Layouts,
        at: (&str, u64),
        position: impl FnOnce() -> Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<Arc<Shape>, OracleError> {
        let Output { database, topics, debezium, .. } = &mut self.output;
        let context = ShapeContext { layouts, topics, database, debezium, at };
        let (shape, new_description) = self.shapes.shape(table, version, context)?;
        out.extend(new_description.map(|new_description| {
            description_record(&self.own_topics().schema, &new_description, position())
        }));
        Ok(shape)
    }

    /// Appends the description of a table version before its first row, unless it is already
    /// stored. Errors are ignored here, because the first row of that version reports them.
    pub fn describe(
        &mut self,
        version: (&Arc<TableName>, u32),
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) {
        drop(self.shape(version, layouts, ("", 0), || Arc::clone(position), out));
    }

    /// Builds the record that stores a version which no row uses.
    pub(crate) fn unused_version_record(
        &self,
        version: &LayoutVersion,
        layouts: &Layouts,
        position: &Arc<dyn Position>,
    ) -> SourceRecord {
        let description = version.description(("", 0), |name| layouts.withholds(version, name));
        let description = self.shapes.marked(description);
        description_record(&self.own_topics().schema, &description, Arc::clone(position))
    }

    /// Returns and clears the names of columns that were excluded earlier and are now captured.
    /// Rows that were already delivered lack these columns.
    pub(crate) fn take_revealed(&mut self) -> Vec<String> {
        std::mem::take(&mut self.shapes.revealed)
    }

    /// Returns the description of a table version, with the columns and types that its records
    /// have. The description is not stored.
    pub(crate) fn description(
        &self,
        version: &LayoutVersion,
        layouts: &Layouts,
    ) -> Option<TableDescription> {
        let Output { database, debezium, .. } = &self.output;
        let names = (Arc::new(version.table.clone()), Arc::from(""));
        let is_excluded = |column: &str| layouts.withholds(version, column);
        let shape = Shape::new(names, database, version, is_excluded, debezium).ok()?;
        Some(shape.description(version, ("", 0), debezium))
    }

    /// Builds the record that writes a journal chunk, or the tombstone that deletes it.
    pub fn journal(&self, record: JournalRecord, position: Arc<dyn Position>) -> SourceRecord {
        let journal = &self.own_topics().journal;
        let own = plain_record(journal, record.key.into(), Bytes::new(), position);
        SourceRecord { value: record.value.map(Bytes::from), ..own }
    }

    /// Forgets a table that is no longer captured and releases its topic name.
    pub fn forget(&mut self, table: &TableName) {
        self.output.topics.release(table);
        self.shapes.forget(table);
    }
}
