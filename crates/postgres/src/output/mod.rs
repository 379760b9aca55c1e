//! Passes snapshot rows and streamed changes to the change model, which builds the records. No I/O.

pub(crate) mod delivery;
pub(crate) mod describe;
pub(crate) mod revise;
pub(crate) mod row;
mod side;

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::columns::ColumnRules;
use highwater_cdc::encode::{Encoder as _, Format, ValueModes};
use highwater_cdc::route::{RecordFactory, Route, TopicRegistry, TopicRule, description_record};
use highwater_cdc::schema::{SchemaHistory, TableSchema};
use highwater_cdc::settings::raise_record_limit;
use highwater_cdc::skip::RowId;
pub(crate) use highwater_cdc::task::now_us;
use highwater_cdc::{Change, FieldWriter, Op, Origin, SourceFields};
use highwater_connector::text::row_data;
use highwater_connector::{
    CONNECTOR_NAME, ConnectorError, ErrorKind, Generation, Position, Routing, SkippedRow,
    SourceRecord, TableDescription, Type, schema_topic,
};

use crate::error::{code, unreadable};
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::schema::table_schema::{Definition, Table, TableFacts};
use crate::settings::{RECORD_LIMIT, Settings};
use row::{Image, RowError};

const SOURCE_FIELDS: &[(&str, Type)] = &[
    ("txId", Type::Int64),
    ("lsn", Type::Int64),
    ("xmin", Type::Int64),
    ("origin", Type::String),
    ("origin_lsn", Type::Int64),
];

/// PostgreSQL's fields in the envelope's `source`.
#[derive(Clone, Copy, Debug)]
struct Source {
    xid: Option<u32>,
    lsn: Lsn,
    has_modes: bool,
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

/// Builds one task's records. The snapshot passes it on to the stream.
#[derive(Debug)]
pub(crate) struct Output {
    /// All versions of the captured tables.
    pub(crate) history: SchemaHistory,
    /// Debezium's value modes, if they are configured.
    pub(crate) modes: Option<ValueModes>,
    /// The limit on a record's key and value together, in bytes.
    pub(crate) record_limit: usize,
    /// Whether undeliverable rows are skipped (rule R5).
    pub(crate) is_tolerant: bool,
    /// Skipped rows that have not been reported to the worker yet.
    pub(crate) skipped: Vec<SkippedRow>,
    pub(crate) settings: Arc<Settings>,
    records: RecordFactory,
    routing: Routing,
    pub(crate) topics: TopicRegistry,
    schema_topic: Arc<str>,
    database: String,
    /// The placeholder table in the `source` block of a logical decoding message.
    message_table: Option<TableSchema>,
}

impl Output {
    /// Returns the output of a task that continues after the `stored` table descriptions.
    pub(crate) fn new(
        settings: &Settings,
        database: &str,
        generation: Generation,
        stored: Vec<TableDescription>,
    ) -> Self {
        let route = match settings.routing {
            Routing::Tables(_) => Route::PerTable { tombstones: settings.tombstones },
            Routing::Trail(_) | Routing::Shared(_) => Route::Trail,
        };
        Self {
            history: SchemaHistory::new(stored),
            modes: settings.modes,
            record_limit: settings.record_limit,
            is_tolerant: false,
            skipped: Vec::new(),
            settings: Arc::new(settings.clone()),
            records: RecordFactory::new(format(settings), route, generation, &settings.options),
            routing: settings.routing.clone(),
            topics: TopicRegistry::new(TopicRule::Debezium, Vec::new()),
            schema_topic: schema_topic(&settings.prefix).into(),
            database: database.to_owned(),
            message_table: None,
        }
    }

    pub(crate) const fn generation(&self) -> Generation {
        self.records.generation
    }

    pub(crate) const fn set_generation(&mut self, generation: Generation) {
        self.records.generation = generation;
    }

    /// Returns true if a row can be skipped, by error tolerance or by an operator's permission.
    pub(crate) fn may_skip_rows(&self) -> bool {
        self.is_tolerant || !self.settings.options.skips.is_empty()
    }

    /// Returns true if each table has its own topic.
    pub(crate) const fn is_per_table(&self) -> bool {
        self.records.route.is_per_table()
    }

    /// Returns the record that stores a table description.
    pub(crate) fn description(
        &self,
        description: &TableDescription,
        position: Arc<dyn Position>,
    ) -> SourceRecord {
        description_record(&self.schema_topic, description, position)
    }

    /// Gives the tables of earlier runs their topics back. `is_kept` reports whether a table was
    /// captured in the last run and still is.
    pub(crate) fn restore_topics(&mut self, is_kept: impl Fn(&TableName) -> bool) {
        let Routing::Tables(prefix) = &self.routing else { return };
        for name in self.history.tables().filter_map(|name| name.parse::<TableName>().ok()) {
            let (table, wanted) = (name.to_string(), format!("{prefix}.{}", name.plain()));
            match is_kept(&name) {
                true => self.topics.restore(&table, &wanted),
                false => self.topics.remember(&table, &wanted),
            }
        }
    }

    /// Returns the topic of a table's records.
    ///
    /// # Errors
    /// When another table has that topic, or Kafka would reject its name.
    pub(crate) fn topic(&mut self, name: &TableName) -> Result<Arc<str>, ConnectorError> {
        let Routing::Tables(prefix) = &self.routing else {
            return Ok(self.routing.named().concat().into());
        };
        let wanted = format!("{prefix}.{}", name.plain());
        self.topics.claim(&name.to_string(), &wanted).map_err(|error| {
            ConnectorError::stop(
                code::TOPIC_NAME,
                ErrorKind::Configuration,
                error.to_string(),
                "exclude the table from capture, rename it, or set topic.routing=trail",
            )
        })
    }

    /// Prepares a version of a table for its rows.
    ///
    /// # Errors
    /// When the table cannot have its topic, or its key has no Debezium form.
    pub(crate) fn table(&mut self, definition: Definition<'_>) -> Result<Table, ConnectorError> {
        let topic = self.topic(definition.name)?;
        Table::new(definition, &self.settings, &self.database, topic)
    }

    /// Prepares a version of a table for records without rows.
    ///
    /// # Errors
    /// When the table cannot have its topic.
    pub(crate) fn bare_table(
        &mut self,
        description: &TableDescription,
    ) -> Result<Table, ConnectorError> {
        let name = description.table.parse().map_err(|error| unreadable(format!("{error}")))?;
        self.table(Definition {
            name: &name,
            description: &TableDescription { version: description.version, ..Default::default() },
            relation: None,
            facts: &TableFacts::default(),
            rules: &ColumnRules::default(),
        })
    }

    /// Appends the records of a change at `lsn` to `out`; see [`RecordFactory::records`]. A row that
    /// cannot be delivered becomes a gap record if errors are tolerated or the row is listed.
    ///
    /// # Errors
    /// When the row cannot be delivered, and that is not tolerated. Nothing is appended then.
    pub(crate) fn records(
        &mut self,
        (table, op): (&Table, Event<'_>),
        (origin, xid, lsn): (Origin<'_>, Option<u32>, Lsn),
        mut position: impl FnMut(bool) -> Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), ConnectorError> {
        let (from, source) = (out.len(), Source { xid, lsn, has_modes: self.modes.is_some() });
        let (before, after) = match op {
            Ok(Op::Create(row) | Op::Read(row)) => (None, Some(row)),
            Ok(Op::Update { before, after, .. }) => (before, Some(after)),
            Ok(Op::Delete(row)) => (Some(row), None),
            _ => (None, None),
        };
        let schema = table.schema_for(|at| before.iter().chain(&after).any(|row| row.is_null(at)));
        let change = Change {
            op: Op::<'_, Image<'_>>::Truncate,
            table: schema,
            row_id: None,
            origin,
            source,
            now_us: now_us(),
        };
        let encoded =
            op.and_then(|op| self.records.records(&Change { op, ..change }, &mut position, out));
        let size = |it: &SourceRecord| it.key.iter().chain(&it.value).map(|part| part.len()).sum();
        let failure = match encoded {
            Ok(()) => match out[from..].iter().map(size).find(|size| self.record_limit < *size) {
                None => return Ok(()),
                Some(size) => RowError::TooLarge(size, None),
            },
            Err(error) => error,
        };
        out.truncate(from);
        let row = after.or(before);
        let key = match &failure {
            RowError::TooLarge(_, Some(key)) => self.key(table, Image::after(table, key).ok()),
            _ => self.key(table, row),
        };
        let values = || row.map_or_else(|| format!("{failure:?}").into(), |row| row.lossy());
        let place = origin.lane.map(|_| (origin.position, origin.index));
        let id = RowId::new(place, (&table.name.to_string(), key.as_deref()), values);
        let mut error = self.error((table, &id), lsn, key.as_deref(), &failure);
        let note = match self.settings.options.skips.note(&id) {
            None if !self.is_tolerant => return Err(error),
            note => note.unwrap_or_default(),
        };
        error.what += &note;
        let what =
            format!("a row of {} was skipped: {}{note}", table.name, failure.without_values());
        let gap = Change { op: Op::Gap { code: error.code, what: &what }, ..change };
        self.records.records(&gap, position, out).map_err(|_| error.clone())?;
        let hw = out.last_mut().and_then(|record| {
            record.key.clone_from(&key);
            record.hw.clone()
        });
        // Debezium's consumers do not expect gap records.
        if self.is_per_table() {
            out.truncate(from);
        }
        let value =
            row.filter(|_| !matches!(failure, RowError::TooLarge(..))).map(|row| row.lossy());
        self.skipped.push(SkippedRow { error, topic: Arc::clone(schema.topic()), key, value, hw });
        Ok(())
    }

    /// Returns the record key of a row, if it can be encoded within the record limit.
    pub(crate) fn key(&mut self, table: &Table, row: Option<Image<'_>>) -> Option<Bytes> {
        let key = self.records.encoder.key(&table.schema, row?, None).ok()??;
        (key.len() < self.record_limit / 2).then_some(key)
    }

    fn error(
        &self,
        (table, id): (&Table, &RowId),
        lsn: Lsn,
        key: Option<&[u8]>,
        failure: &RowError,
    ) -> ConnectorError {
        let key = key.map_or_else(|| "unknown".into(), |it| row_data(String::from_utf8_lossy(it)));
        let (topic, table) = (table.schema.topic(), &table.name);
        let skip = |code| {
            format!(
                "{}; or, to skip such rows: highwater connector patch {CONNECTOR_NAME} errors.tolerance=all",
                id.remedy(code)
            )
        };
        let RowError::TooLarge(size, _) = failure else {
            let what =
                format!("a row of {table} with key {key} at {lsn} cannot be delivered: {failure}");
            let remedy = format!(
                "{}; then fix the row in the table. Or stop capturing the table",
                skip(code::VALUE)
            );
            return ConnectorError::stop(code::VALUE, ErrorKind::Data, what, remedy);
        };
        let limit = self.record_limit;
        ConnectorError::stop(
            code::TOO_LARGE,
            ErrorKind::Data,
            format!(
                "a row of {table} with key {key} produces a record of {size} bytes; the connector's \
                 {RECORD_LIMIT} is {limit}, and max.message.bytes of topic {topic} is at least that if the worker \
                 created the topic"
            ),
            format!("{}; or, {}", raise_record_limit(topic, *size), skip(code::TOO_LARGE)),
        )
    }
}

/// An operation with its rows, or the reason that it has none.
pub(crate) type Event<'a> = Result<Op<'a, Image<'a>>, RowError>;
