//! Passes snapshot rows and streamed changes to the `highwater_cdc` crate, which encodes them as
//! records. No I/O.

mod defaults;
pub(crate) mod delivery;
pub(crate) mod describe;
pub(crate) mod revise;
pub(crate) mod row;
mod side;

use std::fmt;
use std::sync::Arc;

use highwater_cdc::columns::ColumnRules;
use highwater_cdc::encode::Format;
use highwater_cdc::route::description_record;
use highwater_cdc::schema::{PublishedIds, TableSchema};
use highwater_cdc::settings::raise_record_limit;
use highwater_cdc::skip::RowId;
use highwater_cdc::source::{self, Gap, Rejected};
pub(crate) use highwater_cdc::task::now_us;
use highwater_cdc::{Change, FieldWriter, Op, Origin, SourceFields};
use highwater_connector::remedy::Action;
use highwater_connector::text::row_data;
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, Position, SourceRecord, TableDescription, Type, advice,
    schema_topic,
};

use crate::error::{code, unreadable};
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::schema::table_schema::{Table, TableDefinition, TableFacts};
use crate::settings::{RECORD_LIMIT, Settings};
use row::{Image, RowError};

const SOURCE_FIELDS: &[(&str, Type)] = &[
    ("txId", Type::Int64),
    ("lsn", Type::Int64),
    ("xmin", Type::Int64),
    ("origin", Type::String),
    ("origin_lsn", Type::Int64),
];

/// The PostgreSQL-specific fields of a change record's `source` block, such as `txId` and `lsn`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source {
    xid: Option<u32>,
    lsn: Lsn,
    has_modes: bool,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lsn.fmt(f)
    }
}

impl SourceFields for Source {
    fn write(&self, out: &mut impl FieldWriter) {
        out.integer("txId", self.xid.map(u64::from));
        out.integer("lsn", Some(self.lsn.0));
        out.integer("xmin", None);
        if self.has_modes {
            out.text("origin", None);
            out.integer("origin_lsn", None);
        }
    }
}

/// Returns the record format that the settings select.
pub(crate) fn format(settings: &Settings) -> Format {
    Format {
        connector: "postgresql",
        server: settings.prefix.clone(),
        source_fields: SOURCE_FIELDS,
        placeholder: Some(settings.placeholder.clone()),
        modes: settings.modes,
    }
}

/// Encodes a task's snapshot rows, changes and table schemas as records.
#[derive(Debug)]
pub(crate) struct Output {
    /// The record builder from `highwater_cdc`, which all database connectors use. It keeps the
    /// table schemas, the topic names and the records built for the latest event.
    pub(crate) shared: source::Output,
    pub(crate) settings: Arc<Settings>,
    /// The translation of every id that leaves the source.
    pub(crate) published_ids: PublishedIds,
    schema_topic: Arc<str>,
    database: String,
    /// An empty table schema that fills the `source` block in the records of logical decoding
    /// messages, which belong to no table.
    message_table: Option<TableSchema>,
}

impl Output {
    /// Creates the record builder for a task. `stored` has the table schemas that earlier runs
    /// stored.
    pub(crate) fn new(
        settings: &Settings,
        database: &str,
        generation: Generation,
        stored: Vec<TableDescription>,
    ) -> Self {
        Self {
            shared: source::Output::new(settings, format(settings), generation, stored),
            settings: Arc::new(settings.clone()),
            published_ids: PublishedIds::default(),
            schema_topic: schema_topic(&settings.prefix).into(),
            database: database.to_owned(),
            message_table: None,
        }
    }

    pub(crate) const fn generation(&self) -> Generation {
        self.shared.generation()
    }

    pub(crate) const fn set_generation(&mut self, generation: Generation) {
        self.shared.factory.generation = generation;
    }

    /// Returns the PostgreSQL-specific fields of the `source` block for a record at `lsn`.
    pub(crate) fn source(&self, xid: Option<u32>, lsn: Lsn) -> Source {
        Source { xid, lsn, has_modes: self.settings.modes.is_some() }
    }

    /// Returns true if undeliverable rows may be skipped, because errors are tolerated or because
    /// an operator has listed rows to skip.
    pub(crate) fn may_skip_rows(&self) -> bool {
        self.shared.is_tolerant || !self.settings.options.skips.is_empty()
    }

    /// Returns true if each table has its own topic.
    pub(crate) const fn is_per_table(&self) -> bool {
        self.shared.factory.route.is_per_table()
    }

    /// Builds the record that stores a table's schema version in the schema topic.
    pub(crate) fn description(
        &self,
        description: &TableDescription,
        position: Arc<dyn Position>,
    ) -> SourceRecord {
        let published = self.published_ids.publish(description.clone());
        description_record(&self.schema_topic, &published, position)
    }

    /// Returns the name of the topic for a table's records.
    ///
    /// # Errors
    /// When another table already uses that topic, or Kafka would reject its name.
    pub(crate) fn topic(&mut self, name: &TableName) -> Result<Arc<str>, ConnectorError> {
        self.shared.topic(name).map_err(|error| ConnectorError { code: code::TOPIC_NAME, ..error })
    }

    /// Builds the schema and key layout needed to encode the rows of a table.
    ///
    /// # Errors
    /// When the table's topic name is unusable, or Debezium's format for a key column is unknown.
    pub(crate) fn table(
        &mut self,
        definition: TableDefinition<'_>,
    ) -> Result<Table, ConnectorError> {
        let topic = self.topic(definition.name)?;
        Table::new(definition, &self.settings, &self.database, topic)
    }

    /// Builds a table schema for control records that carry no row, such as snapshot markers.
    ///
    /// # Errors
    /// When the table's topic name is unusable.
    pub(crate) fn bare_table(
        &mut self,
        description: &TableDescription,
    ) -> Result<Table, ConnectorError> {
        let name = description.table.parse().map_err(|error| unreadable(format!("{error}")))?;
        self.table(TableDefinition {
            name: &name,
            description: &TableDescription { version: description.version, ..Default::default() },
            relation: None,
            facts: &TableFacts::default(),
            rules: &ColumnRules::default(),
        })
    }

    /// Builds the records of a row change and appends them to [`Self::shared`].
    ///
    /// A row that cannot be delivered is skipped if errors are tolerated, or if an operator has
    /// allowed skipping that row. A gap record, which tells consumers that a change is missing, is
    /// then built instead.
    ///
    /// # Errors
    /// When the row can be neither delivered nor skipped. Nothing is appended then.
    pub(crate) fn change(
        &mut self,
        table: &Table,
        op: Event<'_>,
        origin: Origin<'_>,
        source: Source,
        mut position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<(), ConnectorError> {
        let (before, after) = match op {
            Ok(Op::Create(row) | Op::Read(row)) => (None, Some(row)),
            Ok(Op::Update { before, after, .. }) => (before, Some(after)),
            Ok(Op::Delete(row)) => (Some(row), None),
            _ => (None, None),
        };
        let schema = table.schema_for(|at| before.iter().chain(&after).any(|row| row.is_null(at)));

        // The operation is a placeholder: the encoded change and the gap record each have their own.
        let change = Change {
            op: Op::<'_, Image<'_>>::Truncate,
            table: schema,
            row_id: None,
            origin,
            source,
            now_us: now_us(),
        };
        let failure = match op.map(|op| self.shared.encode(&Change { op, ..change }, &mut position))
        {
            // The outer result is that of decoding the row, and the inner one that of encoding its records.
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(Rejected::TooLarge(size))) => RowError::TooLarge(size, None),
            Ok(Err(Rejected::Value(error))) | Err(error) => error,
        };

        // The row cannot be delivered. Identify it as far as its values allow.
        let row = after.or(before);
        let keyed = match &failure {
            RowError::TooLarge(_, Some(key)) => Image::after(table, key).ok(),
            _ => row,
        };
        let key = keyed.and_then(|row| self.shared.key(&table.schema, row));
        let values = || row.map_or_else(|| format!("{failure:?}").into(), |row| row.lossy());
        let place = origin.lane.map(|_| (origin.position, origin.index));
        let id = RowId::new(place, (&table.name.to_string(), key.as_deref()), values);

        let error = self.error(table, &id, source.lsn, key.as_deref(), &failure);
        let is_too_large = matches!(failure, RowError::TooLarge(..));
        let dead_letter = if is_too_large { None } else { row.map(|row| row.lossy()) };
        let gap = Gap { id, key, error, cause: failure.without_values(), dead_letter };
        self.shared.gap(&change, gap, position)
    }

    fn error(
        &self,
        table: &Table,
        id: &RowId,
        lsn: Lsn,
        key: Option<&[u8]>,
        failure: &RowError,
    ) -> ConnectorError {
        let key = key.map_or_else(|| "unknown".into(), |it| row_data(String::from_utf8_lossy(it)));
        let topic = table.schema.topic();
        let table = &table.name;
        let skip = |code| {
            advice!(
                "{}; or, to skip such rows: {}",
                id.remedy(code),
                Action::set("errors.tolerance", "all")
            )
        };

        let RowError::TooLarge(size, _) = failure else {
            let what =
                format!("a row of {table} with key {key} at {lsn} cannot be delivered: {failure}");
            let remedy = advice!(
                "{}; then fix the row in the table. Or stop capturing the table",
                skip(code::VALUE)
            );
            return ConnectorError::stop(code::VALUE, ErrorKind::Data, what, remedy);
        };

        let limit = self.settings.record_limit;
        ConnectorError::stop(
            code::TOO_LARGE,
            ErrorKind::Data,
            format!(
                "a row of {table} with key {key} produces a record of {size} bytes; the connector's \
                 {RECORD_LIMIT} is {limit}, and max.message.bytes of topic {topic} is at least that if the worker \
                 created the topic"
            ),
            advice!("{}; or, {}", raise_record_limit(topic, *size), skip(code::TOO_LARGE)),
        )
    }
}

/// An operation with its row images, or the reason that they cannot be decoded.
pub(crate) type Event<'a> = Result<Op<'a, Image<'a>>, RowError>;
