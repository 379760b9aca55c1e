//! Reads tables for comparisons with their copies, with the queries of a snapshot.

use std::collections::BTreeMap;

use async_trait::async_trait;
use highwater_cdc::schema::LogicalType;
use highwater_cdc::source::Name as _;
use highwater_connector::rows::{
    ReadCause, ReadColumn, ReadContext, ReadError, ReadLayout, ReadTable, ReadValue, RowChoice,
    RowReader, ValueKind,
};
use highwater_connector::{ConnectorError, Dialect};
use tiberius::ColumnData;

use crate::catalog::instances::{Known, eventual};
use crate::catalog::user_tables;
use crate::client::sql::{self, Query};
use crate::client::{Connection, Failure, Fields};
use crate::error::code;
use crate::output::delivered_columns;
use crate::preflight::{Session, row_security};
use crate::schema::{Column, Layout, SortColumn, SqlType, Style, TableName, Values, is_null, text};
use crate::settings::Settings;

/// The most key values in one query. SQL Server accepts 2,100 parameters, but compiles a long list
/// of alternatives slowly.
const MAX_PARAMETERS: usize = 200;

/// The connections that read the catalog and the rows.
pub(crate) struct SqlServerRows {
    settings: Settings,
    /// See [`ReadContext::skips_uncaptured`].
    skips_uncaptured: bool,
    open: Option<Open>,
    /// The last layout that was read of each table. Its `columns` include the `missing` ones.
    layouts: BTreeMap<TableName, Layout>,
}

struct Open {
    session: Session,
    reader: Connection,
    /// The rows of [`sql::COLUMNS`] for computed columns, which no layout has.
    computed: Vec<Fields>,
}

fn from_connector_error(error: ConnectorError) -> ReadError {
    let cause = match error.code {
        code::CONNECTION => ReadCause::Connection,
        code::PERMISSION | code::LOGIN => ReadCause::Denied,
        _ => ReadCause::Request,
    };
    ReadError::new(cause, error.code, error.what)
}

fn from_failure(failure: Failure) -> ReadError {
    match failure.number {
        None => ReadError::new(ReadCause::Connection, code::CONNECTION, failure.message),
        _ if failure.is_denied() => {
            ReadError::new(ReadCause::Denied, code::PERMISSION, failure.message)
        }
        _ => incomplete(failure.message),
    }
}

fn incomplete(what: impl Into<String>) -> ReadError {
    ReadError::new(ReadCause::Request, "VERIFY_INCOMPLETE", what)
}

fn name_of(table: &ReadTable) -> TableName {
    TableName::new(table.schema.as_deref().unwrap_or_default(), &table.table)
}

impl Open {
    async fn new(settings: &Settings) -> Result<Self, ReadError> {
        let mut reader = Connection::try_open(&settings.login).await.map_err(|failure| {
            match failure.has_wrong_credentials {
                true => ReadError::new(ReadCause::Login, failure.error.code, failure.error.what),
                false => from_connector_error(failure.error),
            }
        })?;
        let mut session = Session::open(settings).await.map_err(from_connector_error)?;
        reader.all(sql::LOCK_TIMEOUT).await.map_err(from_failure)?;
        if session.database.allows_snapshots {
            reader.all(sql::SNAPSHOT_ISOLATION).await.map_err(from_failure)?;
        }
        let mut computed = session.connection.all(sql::COLUMNS).await.map_err(from_failure)?;
        // Result column 9 is `is_computed`.
        computed.retain(|column| column.flag(9));
        Ok(Self { session, reader, computed })
    }

    async fn get<'a>(
        open: &'a mut Option<Self>,
        settings: &Settings,
    ) -> Result<&'a mut Self, ReadError> {
        match open {
            Some(open) => Ok(open),
            None => Ok(open.insert(Self::new(settings).await?)),
        }
    }

    /// Passes each row of a query to `take`. Returns the number of rows, and the last one.
    async fn each(
        &mut self,
        query: Query,
        mut take: impl FnMut(&Values),
    ) -> Result<(usize, Option<Values>), ReadError> {
        let mut rows = self.reader.query(query).await.map_err(from_failure)?;
        let mut count = 0;
        let mut last = None;
        while let Some(row) = rows.next().await.map_err(from_failure)? {
            take(last.insert(row));
            count += 1;
        }
        Ok((count, last))
    }
}

impl SqlServerRows {
    pub(crate) fn new(settings: Settings, context: ReadContext<'_>) -> Self {
        let mut settings = settings.for_operator();
        settings.login.query_timeout = context.timeout;
        let skips_uncaptured = context.skips_uncaptured;
        Self { settings, skips_uncaptured, open: None, layouts: BTreeMap::new() }
    }

    /// Does what [`RowReader::read`] does. Only a sample limits the rows of a table without a key.
    async fn select(
        &mut self,
        table: &ReadTable,
        columns: &[&str],
        rows: RowChoice<'_>,
        is_sample: bool,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<Option<Vec<String>>, ReadError> {
        let name = name_of(table);
        let changed = || incomplete("the table's columns have changed");
        let layout = self.layouts.get(&name).ok_or_else(changed)?;
        // A sample only shows whether a column that the copy lacks has values.
        let uncaptured = layout.missing.iter().find(|it| columns.contains(&it.name.as_str()));
        if !is_sample && let Some(column) = uncaptured {
            return Err(incomplete(format!(
                "the table's capture instance lacks column {}, so its changes are not copied; \
                 highwater doctor prints the remedy, and highwater verify --ignore-columns \
                 compares the other columns",
                column.name
            )));
        }

        // A dropped column comes before a new one with the same name.
        let index = |name: &&str| layout.columns.iter().rposition(|it| it.name == *name);
        let indexes: Vec<_> =
            columns.iter().map(index).collect::<Option<_>>().ok_or_else(changed)?;
        let [_, list] =
            sql::select_lists(layout, |at| indexes.contains(&at) || layout.key.contains(&at));
        let mut deliver = |row: &Values| {
            let values =
                indexes.iter().map(|at| value(row.get(*at), &layout.columns[*at].sql_type));
            take(values.collect());
        };
        let open = Open::get(&mut self.open, &self.settings).await?;
        let order = layout.order();
        match rows {
            RowChoice::Page { after, rows } => {
                let top = (is_sample || !order.is_empty()).then_some(rows);
                let query = sql::chunk(&name, &list, &order, after, None, top);
                let (count, last) = open.each(query, &mut deliver).await?;
                let Some(last) = last.filter(|_| Some(count) == top) else { return Ok(None) };
                let part = |column: &SortColumn<'_>| {
                    Some(text(last.get(column.index)?, Style::Sql, &mut String::new())?.to_owned())
                };
                order.iter().map(part).collect::<Option<_>>().ok_or_else(changed).map(Some)
            }
            RowChoice::Keys(keys) => {
                for keys in keys.chunks((MAX_PARAMETERS / order.len().max(1)).max(1)) {
                    open.each(sql::keyed(&name, &list, &order, keys), &mut deliver).await?;
                }
                Ok(None)
            }
        }
    }
}

#[async_trait(?Send)]
impl RowReader for SqlServerRows {
    async fn tables(&mut self) -> Result<Vec<ReadTable>, ReadError> {
        let settings = &self.settings;
        let Session { connection, catalog, .. } =
            &mut Open::get(&mut self.open, settings).await?.session;
        catalog.refresh(connection, settings).await.map_err(from_failure)?;
        let all = user_tables(connection).await.map_err(from_failure)?;
        let is_selected =
            |name: &&TableName| settings.selects(name, &all) && !settings.is_signal_table(name);
        let table = |name: &TableName| {
            let mut table = ReadTable {
                name: name.to_string(),
                dialect: Some(Dialect::SqlServer),
                database: Some(settings.login.database.clone()),
                ..Default::default()
            };
            (table.schema, table.table) = (Some(name.schema.clone()), name.table.clone());
            if catalog.unlisted.contains(name) {
                table.uncaptured = Some("the settings exclude its capture instances".to_owned());
            } else if !catalog.has(name) {
                table.uncaptured = Some("it has no capture instance".to_owned());
            }
            table
        };
        Ok(all.iter().map(|table| &table.name).filter(is_selected).map(table).collect())
    }

    async fn layout(&mut self, table: &ReadTable) -> Result<ReadLayout, ReadError> {
        let settings = &self.settings;
        let name = name_of(table);
        let Open { session, computed, .. } = Open::get(&mut self.open, settings).await?;
        let Session { connection, catalog, database, .. } = session;
        let used = eventual(&catalog.candidates(&name), Known::Never);
        let instance =
            used.ok_or_else(|| incomplete("the table has no capture instance"))?.instance;
        let layout = catalog.layout(instance, database).map_err(from_connector_error)?;
        // A filter would make the rows that it hides look like extra rows of the target.
        let filtered = row_security::filtered(settings, connection, &name, instance).await;
        filtered
            .map_err(from_connector_error)?
            .map_or(Ok(()), |error| Err(from_connector_error(error)))?;
        let rules = &settings.source.options.columns;
        let (delivered, _) =
            delivered_columns(settings, rules, &name, layout).map_err(from_connector_error)?;
        let present = layout.columns.iter().zip(delivered).filter(|(it, _)| it.source.is_some());
        let captured =
            present.map(|(column, schema)| match schema.is_excluded || schema.mask.is_some() {
                true => ReadColumn::new(&column.name, ValueKind::Hidden),
                false => ReadColumn::new(&column.name, kind(&column.sql_type)),
            });
        // A comparison fails for each of these that it neither ignores nor skips: either the copy
        // lacks the column, or `select` refuses to read it.
        let uncaptured = layout.missing.iter().map(|column| {
            let kind = match settings.delivers(&name.plain(), &column.name) {
                true if self.skips_uncaptured => {
                    ValueKind::Unchecked("the capture instance lacks it")
                }
                true => kind(&column.sql_type),
                false => ValueKind::Hidden,
            };
            ReadColumn::new(&column.name, kind)
        });
        let computed = computed.iter().filter(|row| row.int(0) == Some(instance.source.id));
        let computed =
            computed.filter_map(|row| Some(ReadColumn::new(row.text(2)?, ValueKind::Hidden)));
        let key = layout.order().into_iter().map(|it| layout.columns[it.index].name.clone());
        let read =
            ReadLayout::new(captured.chain(uncaptured).chain(computed).collect(), key.collect());
        self.layouts.insert(name, with_missing_columns(layout));
        Ok(read)
    }

    async fn read(
        &mut self,
        table: &ReadTable,
        columns: &[&str],
        rows: RowChoice<'_>,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<Option<Vec<String>>, ReadError> {
        self.select(table, columns, rows, false, take).await
    }

    async fn sample(
        &mut self,
        table: &ReadTable,
        columns: &[&str],
        rows: usize,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<(), ReadError> {
        let rows = RowChoice::Page { after: &[], rows };
        self.select(table, columns, rows, true, take).await.map(drop)
    }
}

/// Returns a layout through which the columns that the capture instance lacks can also be selected
/// from the source table.
fn with_missing_columns(layout: &Layout) -> Layout {
    let mut whole = layout.clone();
    whole.columns.extend(layout.missing.iter().map(|column| Column {
        id: column.id,
        name: column.name.clone(),
        sql_type: column.sql_type.clone(),
        source: Some((column.name.clone(), column.sql_type.clone())),
        is_nullable: true,
        ordinal: 0,
        is_masked: false,
    }));
    whole
}

fn kind(sql_type: &SqlType) -> ValueKind {
    use LogicalType as T;
    match (sql_type.name.as_str(), sql_type.logical(None)) {
        ("char" | "nchar", _) => ValueKind::Padded(sql_type.length().unwrap_or(1)),
        ("uniqueidentifier", _) => ValueKind::Uuid,
        (_, T::Boolean) => ValueKind::Boolean,
        (_, T::Int16 | T::Int32 | T::Int64 | T::Decimal { .. }) => ValueKind::Number,
        (_, T::Float32) => ValueKind::Float32,
        (_, T::Float64) => ValueKind::Float64,
        (_, T::Date | T::Time { .. } | T::Timestamp { .. } | T::ZonedTimestamp { .. }) => {
            ValueKind::Temporal
        }
        (_, T::Binary) => ValueKind::Binary,
        _ => ValueKind::Text,
    }
}

/// Returns a value as a record has it.
fn value(value: Option<&ColumnData<'static>>, sql_type: &SqlType) -> ReadValue {
    match value {
        Some(ColumnData::Bit(Some(bit))) if sql_type.name == "bit" => {
            ReadValue::Text(bit.to_string())
        }
        Some(value) if is_null(value) => ReadValue::Null,
        value => value
            .and_then(|value| text(value, Style::Sql, &mut String::new()).map(str::to_owned))
            .map_or(ReadValue::Unread, ReadValue::Text),
    }
}
