//! Hands rows to the change model, and collects the records for the next poll.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::debezium::side;
use highwater_cdc::encode::{Encoder as _, Format, json_type};
use highwater_cdc::route::{
    RecordFactory, Route, TopicRegistry, TopicRule, description_record, plain_record,
};
use highwater_cdc::schema::{Key, ObservedColumns, SchemaHistory, TableSchema};
use highwater_cdc::settings::{RECORD_LIMIT, raise_record_limit, state_topic};
use highwater_cdc::skip::RowId;
use highwater_cdc::task::now_us;
use highwater_cdc::{Change, FieldWriter, Op, Origin, SourceFields};
use highwater_connector::text::row_data;
use highwater_connector::{
    Column, ConnectorError, ErrorKind, Generation, Position, SkippedRow, SourceRecord,
    TableDescription, Type, schema_topic,
};

use super::table::{Table, describe, inferred_ddl};
use crate::error::{Result, code, patch, wrong_config};
use crate::position::Lsn;
use crate::schema::{Image, Instance, Layout, RowError, TableName, size};
use crate::server::sql;
use crate::settings::{Settings, VERSIONS};

const SOURCE_FIELDS: &[(&str, Type)] =
    &[("change_lsn", Type::String), ("commit_lsn", Type::String), ("event_serial_no", Type::Int64)];

/// SQL Server's fields in the envelope's `source`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceBlock {
    pub(crate) commit: Lsn,
    /// Debezium's `change_lsn` and `event_serial_no`: the row's `__$seqval`, and its number among
    /// adjacent rows with that value.
    pub(crate) change: Option<(Lsn, u64)>,
}

impl SourceFields for SourceBlock {
    fn write(&self, out: &mut impl FieldWriter) {
        let mut buffer = [0; 22];
        out.text("change_lsn", self.change.map(|it| it.0.text(&mut buffer)));
        out.text("commit_lsn", Some(self.commit.text(&mut buffer)));
        out.integer("event_serial_no", self.change.map(|it| it.1));
    }
}

/// The records of one task.
pub(crate) struct Output {
    /// The records that are not yet passed to the worker.
    pub(crate) records: Vec<SourceRecord>,
    /// The total size of the records' keys and values.
    pub(crate) bytes: usize,
    /// The skipped rows that are still to be reported to the worker.
    pub(crate) skipped: Vec<SkippedRow>,
    pub(crate) history: SchemaHistory,
    pub(crate) factory: RecordFactory,
    is_tolerant: bool,
    settings: Arc<Settings>,
    pub(crate) topics: TopicRegistry,
}

impl Output {
    pub(crate) fn new(
        settings: &Arc<Settings>,
        (generation, is_tolerant): (Generation, bool),
        stored: Vec<TableDescription>,
    ) -> Self {
        let format = Format {
            connector: "sqlserver",
            server: settings.prefix.clone(),
            source_fields: SOURCE_FIELDS,
            placeholder: settings.modes.map(|_| settings.placeholder.clone()),
            modes: settings.modes,
        };
        let tombstones = settings.tombstones;
        let route =
            if settings.is_per_table { Route::PerTable { tombstones } } else { Route::Trail };
        let own = stored.into_iter().filter_map(|it| {
            let version =
                it.version.checked_sub(settings.version_base).filter(|it| *it < VERSIONS)?;
            Some(TableDescription { version, ..it })
        });
        let history = SchemaHistory::new(own.collect());
        let mut topics = TopicRegistry::new(TopicRule::Debezium, Vec::new());
        topics.remember_all(&format!("{}.{}", settings.prefix, settings.login.database), &history);
        Self {
            records: Vec::new(),
            bytes: 0,
            skipped: Vec::new(),
            history,
            factory: RecordFactory::new(format, route, generation, &settings.options),
            is_tolerant,
            settings: Arc::clone(settings),
            topics,
        }
    }

    pub(crate) fn topic(&mut self, name: &TableName) -> Result<Arc<str>> {
        let prefix = &self.settings.prefix;
        if !self.settings.is_per_table {
            return Ok(prefix.as_str().into());
        }
        let wanted = format!("{prefix}.{}", self.settings.full_name(&name.plain()));
        self.topics.claim(&name.qualified(), &wanted).map_err(|error| ConnectorError {
            remedy: "exclude the table from capture, rename it, or set topic.routing=trail"
                .to_owned(),
            ..wrong_config(error.to_string())
        })
    }

    /// Returns the table version that applies from position `at`, and writes its description if it
    /// is new. If the version begins at `at`, also returns the DDL statements that led to it.
    pub(crate) fn table(
        &mut self,
        (name, instance, layout): (&TableName, &Instance, &Arc<Layout>),
        at: &str,
        position: Arc<dyn Position>,
    ) -> Result<(Table, String)> {
        let (settings, id) = (Arc::clone(&self.settings), name.qualified());
        let topic = self.topic(name)?;
        let (columns, key) = describe(&settings, name, layout)?;
        let is_listed = |index: usize| !columns[index].is_excluded || key.contains(&index);
        let listed = layout.columns.iter().enumerate().filter(|(index, _)| is_listed(*index));
        let listed = listed.map(|(index, column)| Column {
            name: column.name.clone(),
            source_type: column.sql_type.to_string(),
            json_type: json_type(&columns[index].logical_type, settings.modes.as_ref()).to_owned(),
            nullable: column.is_nullable,
            key: key.contains(&index),
            type_id: column.sql_type.to_string()
                + if column.is_nullable { "" } else { " not null" },
            id: None,
        });
        let observed = ObservedColumns {
            columns: listed.collect(),
            keys_certain: true,
            nulls_certain: true,
            identity: highwater_connector::TableIdentity::default(),
        };
        let resolved = self.history.resolve(&id, observed, (at, 0));
        let version = resolved.description.version + settings.version_base;
        if resolved.fresh {
            let description = TableDescription { version, ..(*resolved.description).clone() };
            let topic = schema_topic(&settings.prefix).into();
            self.records.push(description_record(&topic, &description, position));
        }
        let ddl = resolved.before.map(|before| inferred_ddl(name, &before, &resolved.description));
        let is_signal_table = settings.is_signal_table(&name.plain());
        let [change_list, source_list] = sql::select_lists(layout, |index| {
            is_listed(index) || layout.key.contains(&index) || is_signal_table
        });
        let key = if key.is_empty() { Key::None } else { Key::Columns(key) };
        let names = [settings.login.database.as_str(), &name.schema, &name.table];
        let has_large = layout.columns.iter().any(|it| it.sql_type.is_large());
        let table = Table {
            schema: TableSchema::new(names, topic, version, columns, key),
            name: name.clone(),
            id,
            instance: instance.clone(),
            layout: Arc::clone(layout),
            change_list,
            source_list,
            is_signal_table,
            has_modes: settings.modes.is_some(),
            row_bytes: if has_large { 64 << 10 } else { 2 << 10 }.into(),
        };
        Ok((table, ddl.unwrap_or_default()))
    }

    /// Appends the records of a change; see [`RecordFactory::records`]. A row that cannot be delivered
    /// becomes a gap if errors are tolerated or the row is listed.
    pub(crate) fn change(
        &mut self,
        (table, op): (&Table, Op<'_, Image<'_>>),
        (origin, source): (Origin<'_>, SourceBlock),
        mut position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<()> {
        let change =
            Change { op, table: &table.schema, row_id: None, origin, source, now_us: now_us() };
        // Rows from before a column became NOT NULL may have NULL in it, and so may deleted rows.
        let has_nulls = table.has_modes && images(op).any(|it| it.has_stray_null());
        let relaxed = has_nulls.then(|| table.schema.relaxed());
        let change = Change { table: relaxed.as_ref().unwrap_or(&table.schema), ..change };
        let (from, limit) = (self.records.len(), self.settings.record_limit);
        let encoded = self.factory.records(&change, &mut position, &mut self.records);
        let bytes = |it: &SourceRecord| it.key.iter().chain(&it.value).map(Bytes::len).sum();
        let bytes = self.records[from..].iter().map(bytes).max().unwrap_or(0);
        let failure = match encoded {
            Ok(()) if bytes <= limit => {
                // Connect values have no size yet.
                let rough = || 1_024 + images(op).map(|it| size(it.values)).sum::<usize>();
                self.bytes += if bytes == 0 { rough() } else { bytes };
                return Ok(());
            }
            Ok(()) => (
                code::TOO_LARGE,
                format!("its record has {bytes} bytes, and {RECORD_LIMIT} is {limit}"),
                raise_record_limit(table.schema.topic(), bytes),
            ),
            Err(RowError(why)) if !table.has_modes => {
                (code::VALUE, why, "stop capturing the column or the table".to_owned())
            }
            Err(RowError(why)) => {
                let fix = format!(
                    "for a time outside the years 1678 to 2261, which nanoseconds cannot hold, use text \
                     for all times: {}",
                    patch("time.precision.mode=isostring")
                );
                (code::VALUE, why, fix)
            }
        };
        self.records.truncate(from);
        self.pass_over(&table.id, &change, failure, position)
    }

    #[cold]
    fn pass_over(
        &mut self,
        name: &str,
        change: &Change<'_, Image<'_>, SourceBlock>,
        (code, why, fix): (&'static str, String, String),
        position: impl FnMut(bool) -> Arc<dyn Position>,
    ) -> Result<()> {
        let (row, origin, lsn) = (images(change.op).last(), change.origin, change.source.commit);
        let key = row.and_then(|row| self.factory.encoder.key(change.table, row, None).ok()?);
        let key = key.filter(|key| key.len() < self.settings.record_limit / 2);
        let shown =
            key.as_deref().map_or("unknown".into(), |it| row_data(String::from_utf8_lossy(it)));
        let place = origin.lane.map(|_| (origin.position, origin.index));
        let id = RowId::new(place, (name, key.as_deref()), || row.map(|it| it.values));
        let mut error = ConnectorError::stop(
            code,
            ErrorKind::Data,
            format!("a row of {name} with key {shown} at LSN {lsn} cannot be delivered: {why}"),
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
        let topic = Arc::clone(change.table.topic());
        self.skipped.push(SkippedRow { error, topic, key, value: None, hw });
        Ok(())
    }

    pub(crate) fn heartbeat(&mut self, topic: &Arc<str>, position: Arc<dyn Position>) {
        let values = side::heartbeat(&self.settings.prefix, now_us());
        self.records.push(self.factory.side(topic, values, position));
    }

    /// Appends records of the state topic.
    pub(crate) fn state(&mut self, entries: Vec<(Bytes, Option<Bytes>)>, at: &Arc<dyn Position>) {
        let topic = state_topic(&self.settings.scope).into();
        self.records.extend(entries.into_iter().map(|(key, value)| SourceRecord {
            value,
            boundary: false,
            ..plain_record(&topic, key, Bytes::new(), Arc::clone(at))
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
