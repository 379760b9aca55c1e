//! Reads tables for comparisons with their copies, with the queries of a snapshot.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_cdc::{Cell, Scratch};
use highwater_connector::rows::{
    ReadCause, ReadColumn, ReadContext, ReadError, ReadLayout, ReadTable, ReadValue, RowChoice,
    RowReader, ValueKind,
};
use highwater_connector::{Dialect, TableDescription};

use crate::delivery::{Form, redo_literal, truth};
use crate::schema::{ColumnType, LayoutVersion};
use crate::settings::Settings;
use crate::transaction::lob::assembler::LobMode;
use crate::{
    Code, ColumnLayout, ColumnValue, ErrorClass, Session, SessionError, Sessions, TableLayout,
    TableName, TableRead, TableRow, TableRows,
};

/// The size at which a page ends early.
const PAGE_BYTES: usize = 16 << 20;

/// A table cannot be read as of an SCN within three seconds after a DDL on it (ORA-01466).
const DELAY_AFTER_DDL: Duration = Duration::from_millis(3_500);

/// A session that reads each page as of the current SCN.
pub(crate) struct OracleRows {
    sessions: Arc<dyn Sessions>,
    settings: Arc<Settings>,
    descriptions: Vec<TableDescription>,
    session: Option<Box<dyn Session>>,
    /// The last layout that was read of each table, by its described name.
    layouts: BTreeMap<String, TableLayout>,
}

fn read_error(error: SessionError) -> ReadError {
    const INVALID_CREDENTIALS: u32 = 1_017;
    const ACCOUNT_LOCKED: u32 = 28_000;
    const PASSWORD_EXPIRED: u32 = 28_001;
    let (cause, code) = match (error.ora, error.class) {
        (Some(INVALID_CREDENTIALS | ACCOUNT_LOCKED | PASSWORD_EXPIRED), _) => {
            (ReadCause::Login, Code::Privilege)
        }
        (_, ErrorClass::Privilege) => (ReadCause::Denied, Code::Privilege),
        (_, ErrorClass::Transient) => (ReadCause::Connection, Code::TransientDatabase),
        _ => return incomplete(error.message),
    };
    ReadError::new(cause, code.text(), error.message)
}

fn incomplete(what: impl Into<String>) -> ReadError {
    ReadError::new(ReadCause::Request, "VERIFY_INCOMPLETE", what)
}

impl OracleRows {
    pub(crate) fn new(
        sessions: Arc<dyn Sessions>,
        mut settings: Settings,
        context: ReadContext<'_>,
    ) -> Self {
        settings.queries.timeout = context.timeout;
        settings.queries.table_readers = 1;
        Self {
            sessions,
            settings: Arc::new(settings),
            descriptions: context.descriptions.to_vec(),
            session: None,
            layouts: BTreeMap::new(),
        }
    }

    /// Runs blocking work on the session. After a failure, the next work gets a new session.
    async fn with_session<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut dyn Session) -> Result<T, SessionError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let sessions = Arc::clone(&self.sessions);
        let settings = Arc::clone(&self.settings);
        let session = self.session.take();
        let asked = tokio::task::spawn_blocking(move || {
            let open = || sessions.open(&settings.database, &settings.queries);
            let mut session = session.map_or_else(open, Ok)?;
            work(&mut *session).map(|answer| (session, answer))
        });
        let (session, answer) =
            asked.await.map_err(|error| incomplete(error.to_string()))?.map_err(read_error)?;
        self.session = Some(session);
        Ok(answer)
    }

    /// Returns true if a rule excludes, masks or truncates a column. A rule for one of its former
    /// names still applies.
    fn is_hidden(&self, table: &TableName, column: &str) -> bool {
        let has_rule = |table: &TableName, column: &str| {
            let mut schema = ColumnSchema::new(column, LogicalType::Text, true);
            self.settings.tables.columns.apply(table, &mut schema, None);
            schema.is_excluded || schema.mask.is_some()
        };
        let described = table.described();
        let own = self.descriptions.iter().filter(|it| it.table == described);
        let newest = own.max_by_key(|it| it.version);
        let stored = newest.and_then(|it| LayoutVersion::read(it).ok());
        if stored
            .is_some_and(|it| it.rule_names(column).any(|name| has_rule(&name.table, name.column)))
        {
            return true;
        }

        // Follow the column's id through all descriptions, to find a rule for an earlier name.
        let newest = newest.into_iter().flat_map(|it| &it.columns);
        let id = newest.filter(|it| it.name == column).find_map(|it| it.id.as_ref());
        let had_rule = |version: &TableDescription| {
            let mut former = version.columns.iter().filter(|it| it.id.as_ref() == id);
            former.any(|it| has_rule(&TableName::parse(&version.table), &it.name))
        };
        has_rule(table, column) || id.is_some() && self.descriptions.iter().any(had_rule)
    }

    fn kind(&self, table: &TableName, column: &ColumnLayout) -> ValueKind {
        let form = Form::of(column);
        let is_skipped = form.is_large() && self.settings.lobs.mode == LobMode::Skip;
        match (form, column.column_type()) {
            _ if is_skipped || self.is_hidden(table, &column.name) => ValueKind::Hidden,
            (Form::Unread, _) => ValueKind::Unchecked("the connector cannot read its type"),
            (Form::Xml, _) => ValueKind::Unchecked("the redo can spell a document differently"),
            (_, ColumnType::Char | ColumnType::Nchar) => {
                ValueKind::Padded(column.length.unwrap_or(1) as usize)
            }
            (_, ColumnType::Boolean) => ValueKind::Boolean,
            (_, ColumnType::BinaryFloat) => ValueKind::Float32,
            (Form::Float, _) => ValueKind::Float64,
            (Form::Integer | Form::Decimal, _) => ValueKind::Number,
            (Form::Date | Form::Timestamp | Form::ZonedTimestamp | Form::LocalTimestamp, _) => {
                ValueKind::Temporal
            }
            (Form::Raw | Form::Blob, _) => ValueKind::Binary,
            _ => ValueKind::Text,
        }
    }
}

#[async_trait(?Send)]
impl RowReader for OracleRows {
    async fn tables(&mut self) -> Result<Vec<ReadTable>, ReadError> {
        let (database, objects) = self
            .with_session(|session| Ok((session.database()?.name, session.table_objects()?)))
            .await?;
        let filter =
            self.settings.tables.tables.clone().within(self.settings.database.pdbs.clone());
        let mut names: Vec<_> = objects.into_iter().map(|object| object.table).collect();
        names.retain(|name| filter.captures(name));
        names.sort();
        names.dedup();
        let table = |name: TableName| {
            let mut table = ReadTable {
                name: name.described(),
                dialect: Some(Dialect::Oracle),
                database: Some(database.clone()),
                ..Default::default()
            };
            (table.schema, table.table) = (Some(name.owner), name.table);
            table
        };
        Ok(names.into_iter().map(table).collect())
    }

    async fn layout(&mut self, table: &ReadTable) -> Result<ReadLayout, ReadError> {
        let name = TableName::parse(&table.name);
        let (layout, computed) = self
            .with_session(move |it| Ok((it.layout(&name)?, it.virtual_columns(&name)?)))
            .await?;
        let layout = layout.ok_or_else(|| incomplete("the table no longer exists"))?;
        let column = |it: &ColumnLayout| ReadColumn::new(&it.name, self.kind(&layout.name, it));
        let key = layout.paging_key().into_iter().map(|column| column.name).collect();
        let computed = computed.into_iter().map(|name| ReadColumn::new(name, ValueKind::Hidden));
        let columns = layout.columns.iter().map(column).chain(computed);
        let read = ReadLayout::new(columns.collect(), key);
        self.layouts.insert(table.name.clone(), layout);
        Ok(read)
    }

    async fn read(
        &mut self,
        table: &ReadTable,
        columns: &[&str],
        rows: RowChoice<'_>,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<Option<Vec<String>>, ReadError> {
        let changed = || incomplete("the table's columns have changed");
        let layout = self.layouts.get(&table.name).ok_or_else(changed)?;
        let column = |name: &&str| layout.columns.iter().find(|it| it.name == *name).cloned();
        let request = RowRequest {
            table: layout.name.clone(),
            columns: columns.iter().map(column).collect::<Option<_>>().ok_or_else(changed)?,
            key: layout.paging_key(),
            large_max_bytes: self.settings.lobs.max_bytes,
        };
        let forms =
            Vec::from_iter(request.columns.iter().map(|it| (Form::of(it), it.column_type())));
        let mut deliver = |rows: Vec<TableRow>| {
            for row in rows {
                take(
                    forms
                        .iter()
                        .zip(row.values)
                        .map(|((form, kind), it)| match (kind, it) {
                            (ColumnType::Boolean, ColumnValue::Text(text)) => truth(&text)
                                .map_or(ReadValue::Unread, |it| ReadValue::Text(it.to_string())),
                            (_, it) => value(*form, it),
                        })
                        .collect(),
                );
            }
        };
        let request = Arc::new(request);
        match rows {
            RowChoice::Page { after, rows } => {
                let after = after.to_vec();
                let (rows, next) =
                    self.with_session(move |it| request.page(it, &after, rows)).await?;
                deliver(rows);
                Ok(next)
            }
            RowChoice::Keys(mut keys) => {
                while !keys.is_empty() {
                    let request = Arc::clone(&request);
                    let wanted = keys.to_vec();
                    let (rows, done) =
                        self.with_session(move |it| request.keyed(it, &wanted)).await?;
                    deliver(rows);
                    keys = &keys[done..];
                }
                Ok(None)
            }
        }
    }
}

impl Drop for OracleRows {
    /// Logs off on another thread, because that blocks.
    fn drop(&mut self) {
        if let (Some(session), Ok(runtime)) =
            (self.session.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn_blocking(|| drop(session));
        }
    }
}

/// The columns to read of one table.
struct RowRequest {
    table: TableName,
    columns: Vec<ColumnLayout>,
    key: Vec<ColumnLayout>,
    large_max_bytes: u64,
}

impl RowRequest {
    /// Returns the first `max_rows` rows, or fewer if they reach [`PAGE_BYTES`].
    fn select(
        &self,
        session: &mut dyn Session,
        selections: &[TableRows<'_>],
        max_rows: usize,
    ) -> Result<SelectedRows, SessionError> {
        let mut attempt = || {
            let as_of = session.current_scn()?;
            let mut selected = SelectedRows::default();
            let table = &self.table;
            let columns = &self.columns;
            let large_max_bytes = self.large_max_bytes;
            for &rows in selections {
                let read = TableRead { table, as_of, columns, large_max_bytes, rows };
                session.table_rows(&read, &mut |row| selected.push(row, max_rows))?;
                selected.queries += 1;
                if selected.is_full {
                    break;
                }
            }
            Ok(selected)
        };
        attempt().or_else(|error: SessionError| match error.class {
            ErrorClass::TableChanged => {
                std::thread::sleep(DELAY_AFTER_DDL);
                attempt()
            }
            _ => Err(error),
        })
    }

    /// Returns a page, and the frontier of the next one.
    fn page(
        &self,
        session: &mut dyn Session,
        frontier: &[String],
        limit: usize,
    ) -> Result<(Vec<TableRow>, Option<Vec<String>>), SessionError> {
        let rows = TableRows::Behind { order: &self.key, frontier, condition: None, limit };
        let SelectedRows { rows, is_full, .. } = self.select(session, &[rows], limit)?;
        let next = rows.last().filter(|_| is_full).map(|row| row.frontier.clone());
        Ok((rows, next))
    }

    /// Returns the rows of the first keys, and the number of those keys, which is at least one.
    fn keyed(
        &self,
        session: &mut dyn Session,
        keys: &[Vec<String>],
    ) -> Result<(Vec<TableRow>, usize), SessionError> {
        let spellings = keys.iter().zip(1..).flat_map(|(key, number)| {
            key_spellings(&self.key, key).into_iter().map(move |spelling| (number, spelling))
        });
        let spellings: Vec<(usize, _)> = spellings.collect();
        let selections: Vec<_> = spellings.iter().map(|(_, key)| TableRows::Keyed(key)).collect();
        let SelectedRows { rows, queries, .. } = self.select(session, &selections, usize::MAX)?;
        // A read ends early only after a row, so the other spelling of that key is not needed.
        Ok((rows, spellings[..queries].last().map_or(keys.len(), |(number, _)| *number)))
    }
}

#[derive(Default)]
struct SelectedRows {
    rows: Vec<TableRow>,
    bytes: usize,
    is_full: bool,
    /// The number of selections that were read.
    queries: usize,
}

impl SelectedRows {
    fn push(&mut self, row: TableRow, max_rows: usize) -> ControlFlow<()> {
        self.bytes += row.bytes();
        self.rows.push(row);
        self.is_full = self.rows.len() >= max_rows || self.bytes >= PAGE_BYTES;
        if self.is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Returns a key in the form of LogMiner's literals. The length of a CHAR column can count
/// characters or bytes, so a key can have two paddings.
fn key_spellings(columns: &[ColumnLayout], key: &[String]) -> Vec<Vec<(ColumnLayout, String)>> {
    let spelled = |length_of: fn(&str) -> usize| {
        let part = |(column, text): (&ColumnLayout, &String)| {
            let text = match column.column_type() {
                ColumnType::Char => {
                    let length = column.length.unwrap_or(1) as usize;
                    text.clone() + &" ".repeat(length.saturating_sub(length_of(text)))
                }
                ColumnType::Raw => text.trim_start_matches("\\x").to_owned(),
                ColumnType::Date => time_literal(text, false),
                ColumnType::Timestamp { .. } => time_literal(text, true),
                _ => text.clone(),
            };
            (column.clone(), text)
        };
        columns.iter().zip(key).map(part).collect::<Vec<_>>()
    };
    let mut spellings = vec![spelled(|text| text.chars().count()), spelled(str::len)];
    spellings.dedup();
    spellings
}

fn time_literal(text: &str, has_fraction: bool) -> String {
    let (sign, text) = text.strip_suffix(" BC").map_or(("", text), |text| ("-", text));
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let clock = if seconds.contains(':') { "" } else { " 00:00:00" };
    let fraction = if has_fraction { format!(".{fraction:0<9}") } else { String::new() };
    format!("{sign}{seconds}{clock}{fraction}")
}

/// Returns a value as a record has it.
fn value(form: Form, value: ColumnValue) -> ReadValue {
    match value {
        ColumnValue::Null => ReadValue::Null,
        ColumnValue::Bytes(bytes) => {
            ReadValue::Text(format!("\\x{}", base16ct::lower::encode_string(&bytes)))
        }
        value => match form.cell(&redo_literal(form, value), &mut Scratch::default()) {
            Ok(Cell::Text(text)) => ReadValue::Text(text.to_owned()),
            _ => ReadValue::Unread,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_of_the_target_is_spelled_as_oracle_stores_it() {
        for (type_name, text, expected) in [
            ("CHAR", "ab", &["ab  "][..]),
            ("CHAR", "é", &["é   ", "é  "]),
            ("VARCHAR2", "é", &["é"]),
            ("RAW", r"\x00ff", &["00ff"]),
            ("DATE", "2024-02-29", &["2024-02-29 00:00:00"]),
            ("DATE", "0044-03-15 12:00:00 BC", &["-0044-03-15 12:00:00"]),
            ("TIMESTAMP(6)", "2024-02-29 01:02:03.5", &["2024-02-29 01:02:03.500000000"]),
        ] {
            let column = ColumnLayout {
                name: "K".to_owned(),
                type_name: type_name.to_owned(),
                length: Some(4),
                precision: None,
                scale: None,
                is_nullable: false,
            };
            let spellings = key_spellings(&[column], &[text.to_owned()]);
            let texts: Vec<_> = spellings.iter().map(|key| key[0].1.as_str()).collect();
            assert_eq!(texts, expected, "{type_name}");
        }
    }
}
