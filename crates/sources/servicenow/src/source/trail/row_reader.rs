//! Reads rows for `highwater verify` and the audit, with the snapshot's own queries.
//!
//! The *journal* is the table `sys_journal_field`, which holds the work notes and comments of all
//! tables. A copy receives only the entries of selected tables and fields, with their masks. The
//! comparison applies the same rules, or it would report the other entries as missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::schema::ColumnSchema;
use highwater_cdc::source::Name as _;
use highwater_connector::rows::{
    ReadCause, ReadColumn, ReadError, ReadLayout, ReadTable, ReadValue, RowChoice, RowReader,
    ValueKind,
};
use highwater_connector::{ConnectorError, Dialect, TableDescription};

use super::catalog::{self, Observed};
use super::fields::{Field, FieldType, ID};
use super::journal::{self, ChosenRow, Journal};
use super::scan::{Scan, with_ids};
use super::settings::{CopyRules, SCHEMA, Settings, qualified};
use crate::client::Client;
use crate::error::{Error, invalid};
use crate::query::{BaseQuery, is_literal};
use crate::row::Row;
use crate::source::lookup::IDS_AT_ONCE;

/// The [`RowReader`] with which a copy is compared with the instance.
pub(super) struct Comparison {
    settings: Settings,
    /// The settings with all the connector's tables, although only some may be compared.
    connector: Settings,
    client: Arc<Client>,
    /// The fields of each table, at first as the connector has last described them.
    fields: BTreeMap<String, Vec<Field>>,
    /// The captured tables that have journal entries. It is read with the journal table's layout.
    journal: Option<Journal>,
    /// The copy's own selection, which may leave out further journal entries.
    copy_rules: CopyRules,
}

fn read_error(error: &ConnectorError) -> ReadError {
    let cause = match error.code {
        "SNOW_LOGIN_REFUSED" => ReadCause::Login,
        "SNOW_UNAVAILABLE" => ReadCause::Connection,
        "SNOW_REFUSED" => ReadCause::Denied,
        _ => ReadCause::Request,
    };
    ReadError::new(cause, error.code, &error.what)
}

fn value(field: Option<&Field>, row: &Row) -> ReadValue {
    let Some((field, cell)) = field.and_then(|it| Some((it, row.0.get(&it.name)?))) else {
        return ReadValue::Unread;
    };
    match (field.value(cell), field.kind) {
        (Err(_), _) => ReadValue::Unread,
        (Ok(None), _) => ReadValue::Null,
        (Ok(Some(text)), FieldType::Boolean) => ReadValue::Text((text == "t").to_string()),
        (Ok(Some(text)), _) => ReadValue::Text(text.into_owned()),
    }
}

impl Comparison {
    pub(super) fn new(
        settings: Settings,
        descriptions: &[TableDescription],
    ) -> Result<Self, ConnectorError> {
        // When the pairs are collected, each table's newest description replaces the older ones.
        let mut oldest_first: Vec<_> = descriptions.iter().collect();
        oldest_first.sort_by_key(|description| description.version);
        let fields = oldest_first.into_iter().map(|TableDescription { table, columns, .. }| {
            let fields = columns.iter().map(|column| Field {
                name: column.name.clone(),
                kind: FieldType::of_described(&column.source_type),
            });
            (table.clone(), fields.collect())
        });
        Ok(Self {
            client: settings.comparing_client()?,
            fields: fields.collect(),
            journal: None,
            connector: settings.of_connector()?,
            copy_rules: settings.copy_rules().map_err(invalid)?,
            settings,
        })
    }

    fn column(&self, table: &str, field: &Field) -> ReadColumn {
        let mut schema = ColumnSchema::new(&field.name, field.column().logical_type, true);
        self.settings.shared.options.columns.apply(&qualified(table).plain(), &mut schema, None);
        let kind = match field.kind {
            _ if schema.mask.is_some() || schema.is_excluded && field.name != ID => {
                ValueKind::Hidden
            }
            FieldType::Text => ValueKind::Text,
            FieldType::Boolean => ValueKind::Boolean,
            FieldType::Integer | FieldType::Long | FieldType::Decimal => ValueKind::Number,
            FieldType::Float => ValueKind::Float64,
            FieldType::Date | FieldType::Instant => ValueKind::Temporal,
        };
        ReadColumn::new(&*field.name, kind)
    }

    /// Returns `None` for every table but the journal.
    fn journal_of(&self, table: &str) -> Option<&Journal> {
        if table == journal::TABLE { self.journal.as_ref() } else { None }
    }

    /// Reads the next page, and calls `take` with each of its rows that the copy receives.
    async fn page(&self, scan: &mut Scan, take: &mut dyn FnMut(&Row)) -> Result<(), Error> {
        let rows = scan.next_page(&self.client).await?;
        let journal = self.journal_of(&scan.table.name);

        for ChosenRow { row, field } in
            journal::choose(journal, &self.client, &self.connector, rows).await?
        {
            if field.is_none_or(|field| self.copy_rules.selects(&field)) {
                take(&row);
            }
        }
        Ok(())
    }

    /// Passes the chosen rows to `take`, and returns the ID after which the next page begins.
    async fn rows(
        &self,
        name: &str,
        columns: &[&str],
        choice: RowChoice<'_>,
        take: &mut dyn FnMut(&Row),
    ) -> Result<Option<String>, Error> {
        let mut table = self.settings.table(name)?;
        let mut needed: BTreeSet<_> = columns.iter().copied().chain([ID]).collect();
        if let Some(journal) = self.journal_of(name) {
            // These columns decide whether the copy receives an entry, even if they are not compared.
            needed.extend(journal::OWNER_COLUMNS);
            table.query = journal.query(&self.settings)?;
        }
        table.columns = needed.into_iter().map(str::to_owned).collect();

        let keys = match choice {
            RowChoice::Keys(keys) => keys,
            RowChoice::Page { after, rows } => {
                table.batch_size = table.batch_size.min(rows.max(1));
                let mut scan = Scan::new(table, after.first().map(String::as_str));
                // A request can end without progress, so repeat it until the scan has advanced.
                while !scan.is_complete() && scan.last_id().as_ref() == after.first() {
                    self.page(&mut scan, take).await?;
                }
                return Ok(scan.last_id().filter(|_| !scan.is_complete()));
            }
        };
        let ids = keys.iter().filter_map(|key| key.first()).filter(|id| is_literal(id));
        for ids in ids.cloned().collect::<Vec<_>>().chunks(IDS_AT_ONCE) {
            // Only the journal has a query to replace. That query merely saves requests, because
            // `page` applies the rules to every entry.
            table.query = BaseQuery::parse(&with_ids(ids)).map_err(Error::QueryIgnored)?;
            let mut scan = Scan::new(table.clone(), None);
            while !scan.is_complete() {
                self.page(&mut scan, take).await?;
            }
        }
        Ok(None)
    }
}

#[async_trait(?Send)]
impl RowReader for Comparison {
    async fn tables(&mut self) -> Result<Vec<ReadTable>, ReadError> {
        let names = catalog::selected(&self.client, &self.settings).await;
        let listed = |name: String| ReadTable {
            name: qualified(&name).to_string(),
            dialect: Some(Dialect::Postgres),
            database: Some(self.settings.instance.clone()),
            schema: Some(SCHEMA.to_owned()),
            table: name,
            ..Default::default()
        };
        Ok(names.map_err(|error| read_error(&error))?.into_iter().map(listed).collect())
    }

    async fn layout(&mut self, table: &ReadTable) -> Result<ReadLayout, ReadError> {
        let failed = |error| read_error(&self.settings.failure(&table.table, &error));
        if table.table == journal::TABLE {
            let captured = catalog::selected(&self.client, &self.connector).await;
            let captured = captured.map_err(|error| read_error(&error))?;
            let journal = Journal::read(&self.client, &captured).await;
            self.journal = Some(journal.map_err(failed)?);
        }

        let known = self.fields.get(&table.name).map_or(&[][..], Vec::as_slice);
        let observed =
            Observed::read_again(&self.client, &self.settings, &table.table, known).await;
        let observed = observed.map_err(failed)?;
        let inactive = observed.inactive();
        let mut fields = observed.fields(known, &self.settings);
        fields.retain(|field| !inactive.contains(&field.name));

        let columns = fields.iter().map(|field| self.column(&table.table, field)).collect();
        self.fields.insert(table.name.clone(), fields);
        Ok(ReadLayout::new(columns, vec![ID.to_owned()]))
    }

    async fn read(
        &mut self,
        table: &ReadTable,
        columns: &[&str],
        rows: RowChoice<'_>,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<Option<Vec<String>>, ReadError> {
        let known = self.fields.get(&table.name).map_or(&[][..], Vec::as_slice);
        let named = |name: &&str| known.iter().find(|field| field.name == **name);
        let fields: Vec<_> = columns.iter().map(named).collect();
        let mut take = |row: &Row| take(fields.iter().map(|field| value(*field, row)).collect());
        match self.rows(&table.table, columns, rows, &mut take).await {
            Ok(last) => Ok(last.map(|id| vec![id])),
            Err(error) => Err(read_error(&self.settings.failure(&table.table, &error))),
        }
    }
}
