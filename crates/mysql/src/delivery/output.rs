//! Hands rows to the change model, and collects the records for the next poll.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::debezium::side::Notification;
use highwater_cdc::encode::{Encoder as _, Format, json_type};
use highwater_cdc::route::{
    RecordFactory, Route, TopicRegistry, TopicRule, description_record, plain_record,
};
use highwater_cdc::schema::{ColumnSchema, Key, ObservedColumns, SchemaHistory, TableSchema};
use highwater_cdc::settings::{RECORD_LIMIT, raise_record_limit, state_topic};
use highwater_cdc::skip::RowId;
use highwater_cdc::task::now_us;
use highwater_cdc::{Cell, Change, FieldWriter, Op, Origin, SourceFields};
use highwater_connector::text::row_data;
use highwater_connector::{
    Column, ConnectorError, ErrorKind, Generation, Position, SchemaAndValue, SkippedRow,
    SourceRecord, TableDescription, Type, schema_topic,
};

use crate::binlog::rows::Field;
use crate::error::{Result, code, patch, wrong_config};
use crate::name::TableName;
use crate::schema::{Definition, Image, Kind, Layout, RowError};
use crate::settings::Settings;

const SOURCE_FIELDS: &[(&str, Type)] = &[
    ("server_id", Type::Int64),
    ("gtid", Type::String),
    ("file", Type::String),
    ("pos", Type::Int64),
    ("row", Type::Int32),
    ("thread", Type::Int64),
    ("query", Type::String),
];

/// The binary log's fields in the envelope's `source`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SourceBlock<'a> {
    pub(crate) server_id: u32,
    pub(crate) gtid: Option<&'a str>,
    pub(crate) file: &'a str,
    pub(crate) pos: u64,
    pub(crate) row: u64,
    pub(crate) thread: Option<u64>,
    pub(crate) query: Option<&'a str>,
}

impl SourceFields for SourceBlock<'_> {
    fn write(&self, out: &mut impl FieldWriter) {
        out.integer("server_id", Some(self.server_id.into()));
        out.text("gtid", self.gtid);
        out.text("file", Some(self.file));
        out.integer("pos", Some(self.pos));
        out.integer("row", Some(self.row));
        out.integer("thread", self.thread);
        out.text("query", self.query);
    }
}

/// One version of a table, prepared for encoding its rows as records.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) name: TableName,
    pub(crate) layout: Arc<Layout>,
    pub(crate) schema: TableSchema,
    has_modes: bool,
}

impl Table {
    pub(crate) fn image<'a>(&'a self, fields: &'a [Field<'a>], absent: Cell<'static>) -> Image<'a> {
        Image { layout: &self.layout, fields, absent, has_modes: self.has_modes }
    }
}

/// Returns the columns and the record key under the connector's rules for columns.
pub(crate) fn describe(
    settings: &Settings,
    name: &TableName,
    definition: &Definition,
) -> Result<(Vec<ColumnSchema>, Vec<usize>)> {
    let (rules, plain, own_key) =
        (&settings.options.columns, name.plain(), definition.key_indexes());
    let key = rules
        .key(&plain, definition.columns.iter().map(|it| it.name.as_str()))
        .unwrap_or_else(|| own_key.clone());
    let mut columns = Vec::new();
    for (index, column) in definition.columns.iter().enumerate() {
        let mut schema = column.schema(settings.is_bigint_precise);
        // Snapshots store the table's own key as their progress.
        if (key.contains(&index) || own_key.contains(&index)) && rules.hides(&plain, &schema) {
            let column = &column.name;
            return Err(wrong_config(format!(
                "column {column} of {name} is part of a key, so it cannot be masked or excluded"
            )));
        }
        let length = if let Kind::Text(Some(length)) = column.kind {
            usize::try_from(length).ok()
        } else {
            None
        };
        rules.apply(&plain, &mut schema, length);
        columns.push(schema);
    }
    Ok((columns, key))
}

/// The records of one task.
#[derive(Debug)]
pub(crate) struct Output {
    /// The records that are not yet passed to the worker.
    pub(crate) records: Vec<SourceRecord>,
    /// The total size of the keys and values in `records`.
    pub(crate) bytes: usize,
    /// The skipped rows that are still to be reported to the worker.
    pub(crate) skipped: Vec<SkippedRow>,
    pub(crate) history: SchemaHistory,
    pub(crate) is_tolerant: bool,
    settings: Arc<Settings>,
    factory: RecordFactory,
    pub(crate) topics: TopicRegistry,
}

impl Output {
    pub(crate) fn new(
        settings: &Arc<Settings>,
        generation: Generation,
        stored: Vec<TableDescription>,
    ) -> Self {
        let format = Format {
            connector: settings.connector,
            server: settings.prefix.clone(),
            source_fields: SOURCE_FIELDS,
            placeholder: settings.modes.map(|_| settings.placeholder.clone()),
            modes: settings.modes,
        };
        let route = if settings.is_per_table {
            Route::PerTable { tombstones: settings.tombstones }
        } else {
            Route::Trail
        };
        let history = SchemaHistory::new(stored);
        let mut topics = TopicRegistry::new(TopicRule::Debezium, Vec::new());
        topics.remember_all(&settings.prefix, &history);
        Self {
            records: Vec::new(),
            bytes: 0,
            skipped: Vec::new(),
            history,
            is_tolerant: false,
            settings: Arc::clone(settings),
            factory: RecordFactory::new(format, route, generation, &settings.options),
            topics,
        }
    }

    pub(crate) const fn generation(&self) -> Generation {
        self.factory.generation
    }

    fn wanted_topic(&self, name: &TableName) -> String {
        format!("{}.{}", self.settings.prefix, name.plain())
    }

    /// Restores the topic assignment of a table in the stored state, if an earlier run delivered
    /// the table.
    pub(crate) fn restore_topic(&mut self, name: &TableName) {
        if self.settings.is_per_table && self.history.knows(&name.to_string()) {
            self.topics.restore(&name.to_string(), &self.wanted_topic(name));
        }
    }

    pub(crate) fn topic(&mut self, name: &TableName) -> Result<Arc<str>> {
        if !self.settings.is_per_table {
            return Ok(self.settings.prefix.as_str().into());
        }
        // The binary log keeps the old name, so a rename alone does not help.
        let remedy = "exclude the table from capture, and to capture it, rename it afterwards; \
                      or set topic.routing=trail";
        self.topics.claim(&name.to_string(), &self.wanted_topic(name)).map_err(|error| {
            ConnectorError { remedy: remedy.to_owned(), ..wrong_config(error.to_string()) }
        })
    }

    /// Returns the table's version at a position and event index. Appends a table description
    /// record if the version is new.
    pub(crate) fn table(
        &mut self,
        name: &TableName,
        layout: &Arc<Layout>,
        at: (&str, u64),
        position: Arc<dyn Position>,
    ) -> Result<Table> {
        let topic = self.topic(name)?;
        let (columns, key) = describe(&self.settings, name, &layout.definition)?;
        let pairs = layout.definition.columns.iter().zip(&columns).enumerate();
        let listed =
            pairs.filter(|(index, (_, schema))| !schema.is_excluded || key.contains(index));
        let listed = listed.map(|(index, (column, schema))| Column {
            name: column.name.clone(),
            source_type: column.sql_type.clone(),
            json_type: json_type(&schema.logical_type, self.settings.modes.as_ref()).to_owned(),
            nullable: column.is_nullable,
            key: key.contains(&index),
            type_id: format!(
                "{}{}",
                column.sql_type,
                if column.is_nullable { "" } else { " not null" }
            ),
            id: None,
        });
        let observed = ObservedColumns {
            columns: listed.collect(),
            keys_certain: true,
            nulls_certain: true,
            identity: highwater_connector::TableIdentity::default(),
        };
        let resolved = self.history.resolve(&name.to_string(), observed, at);
        if resolved.fresh {
            self.records.push(description_record(
                &schema_topic(&self.settings.prefix).into(),
                &resolved.description,
                position,
            ));
        }
        let key = if key.is_empty() { Key::None } else { Key::Columns(key) };
        let names = [&name.database, "", &name.table];
        let schema =
            TableSchema::new(names, topic, resolved.description.version, columns, key).of_binlog();
        Ok(Table {
            name: name.clone(),
            layout: Arc::clone(layout),
            schema,
            has_modes: self.settings.modes.is_some(),
        })
    }

    /// Returns a table without columns, for records that have no rows.
    pub(crate) fn without_columns(&mut self, name: &TableName) -> Result<Table> {
        let version = self.history.newest(&name.to_string()).map_or(0, |it| it.version);
        let schema = TableSchema::new(
            [&name.database, "", &name.table],
            self.topic(name)?,
            version,
            Vec::new(),
            Key::None,
        );
        let layout = Arc::new(Layout::new(Definition::default(), Vec::new(), &Default::default()));
        Ok(Table { name: name.clone(), layout, schema: schema.of_binlog(), has_modes: false })
    }

    /// Appends the records of a change; see [`RecordFactory::records`]. A row that cannot be delivered
    /// becomes a gap if errors are tolerated or the row is listed.
    #[inline]
    pub(crate) fn change(
        &mut self,
        (table, op): (&Table, Op<'_, Image<'_>>),
        (origin, source): (Origin<'_>, SourceBlock<'_>),
        mut position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<()> {
        let change =
            Change { op, table: &table.schema, row_id: None, origin, source, now_us: now_us() };
        let from = self.records.len();
        let encoded = self.factory.records(&change, &mut position, &mut self.records);
        let size = |it: &SourceRecord| it.key.iter().chain(&it.value).map(Bytes::len).sum();
        let size = self.records[from..].iter().map(size).max().unwrap_or(0);
        let failure = match encoded {
            Ok(()) if size <= self.settings.record_limit => {
                // Connect values have no size yet.
                self.bytes += if size == 0 { rough_size(op) } else { size };
                return Ok(());
            }
            Ok(()) => (
                code::TOO_LARGE,
                format!(
                    "its record has {size} bytes, and {RECORD_LIMIT} is {}",
                    self.settings.record_limit
                ),
                raise_record_limit(table.schema.topic(), size),
            ),
            Err(RowError(why)) => {
                (code::VALUE, why, "stop capturing the column or the table".to_owned())
            }
        };
        self.records.truncate(from);
        self.pass_over(table, &change, failure, position)
    }

    #[cold]
    fn pass_over(
        &mut self,
        table: &Table,
        change: &Change<'_, Image<'_>, SourceBlock<'_>>,
        (code, why, fix): (&'static str, String, String),
        position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<()> {
        let (name, SourceBlock { file, pos, .. }) = (&table.name, change.source);
        let (row, origin) = (images(change.op).last(), change.origin);
        let key = row.and_then(|row| self.key(table, row));
        let shown =
            key.as_deref().map_or("unknown".into(), |it| row_data(String::from_utf8_lossy(it)));
        let place = origin.lane.map(|_| (origin.position, origin.index));
        let id = RowId::new(place, (&name.to_string(), key.as_deref()), || row.map(|it| it.fields));
        let mut error = ConnectorError::stop(
            code,
            ErrorKind::Data,
            format!("a row of {name} with key {shown} at {file}:{pos} cannot be delivered: {why}"),
            format!(
                "{fix}; or, {}; or, to skip such rows: {}",
                id.remedy(code),
                patch("errors.tolerance=all")
            ),
        );
        let note = match self.settings.options.skips.note(&id) {
            None if !self.is_tolerant => return Err(error),
            note => note.unwrap_or_default(),
        };
        error.what += &note;
        let what = format!("a row of {name} was skipped: {why}{note}");
        let gap = Change { op: Op::Gap { code, what: &what }, ..*change };
        self.factory.records(&gap, position, &mut self.records).map_err(|_| error.clone())?;
        let hw = self.records.last_mut().and_then(|record| {
            record.key.clone_from(&key);
            record.hw.clone()
        });
        // Debezium's consumers know no gap records.
        self.records.pop_if(|_| self.settings.is_per_table);
        self.skipped.push(SkippedRow {
            error,
            topic: Arc::clone(table.schema.topic()),
            key,
            value: None,
            hw,
        });
        Ok(())
    }

    /// Returns the record key of a row as JSON, if it can be encoded within the record limit.
    pub(crate) fn key(&mut self, table: &Table, row: Image<'_>) -> Option<Bytes> {
        let key = self.factory.encoder.key(&table.schema, row, None).ok()??;
        (key.len() < self.settings.record_limit / 2).then_some(key)
    }

    /// Appends a statement to Debezium's schema change topic.
    pub(crate) fn schema_change(
        &mut self,
        (table, statement): (&Table, &str),
        (origin, source): (Origin<'_>, SourceBlock<'_>),
        position: Arc<dyn Position>,
    ) {
        let change = Change {
            op: Op::<Image<'_>>::Truncate,
            table: &table.schema,
            row_id: None,
            origin,
            source,
            now_us: now_us(),
        };
        let topic = self.settings.prefix.as_str().into();
        self.records
            .extend(self.factory.schema_change(&topic, (&change, statement), position).ok());
    }

    /// Appends a heartbeat or transaction metadata.
    pub(crate) fn side(
        &mut self,
        topic: &Arc<str>,
        values: [SchemaAndValue; 2],
        position: Arc<dyn Position>,
    ) {
        self.records.push(self.factory.side(topic, values, position));
    }

    /// Appends or logs a notification, as the settings say.
    pub(crate) fn notify(&mut self, notification: &Notification, position: &Arc<dyn Position>) {
        let Settings { options, prefix, .. } = &*Arc::clone(&self.settings);
        if options.logs_notifications {
            let Notification { request, kind, data } = notification;
            tracing::info!(request, ?data, "snapshot notification {kind}");
        }
        if let Some(topic) = &options.notification_topic {
            self.side(topic, notification.record(prefix, now_us()), Arc::clone(position));
        }
    }

    /// Appends records of the state topic.
    pub(crate) fn state(
        &mut self,
        entries: Vec<(Bytes, Option<Bytes>)>,
        position: &Arc<dyn Position>,
    ) {
        let topic = state_topic(&self.settings.prefix).into();
        self.records.extend(entries.into_iter().map(|(key, value)| SourceRecord {
            value,
            boundary: false,
            ..plain_record(&topic, key, Bytes::new(), Arc::clone(position))
        }));
    }
}

fn images<'a>(op: Op<'_, Image<'a>>) -> impl Iterator<Item = Image<'a>> {
    let images = match op {
        Op::Create(row) | Op::Read(row) | Op::Delete(row) => [None, Some(row)],
        Op::Update { before, after, .. } => [before, Some(after)],
        _ => [None, None],
    };
    images.into_iter().flatten()
}

fn rough_size(op: Op<'_, Image<'_>>) -> usize {
    1_024 + images(op).flat_map(|image| image.fields).map(Field::size).sum::<usize>()
}
