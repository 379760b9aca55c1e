//! Chooses the rows of `sys_journal_field`, which hold the work notes and comments of all tables.
//!
//! An entry obeys the exclusions and masks of its table and field (rule R10).

use std::collections::BTreeSet;

use highwater_cdc::columns::Mask;
use highwater_cdc::decode::JournalField;
use sha2::{Digest as _, Sha256};

use super::catalog::{self, Hierarchy};
use super::fields::ID;
use super::scan::{Scan, is_listable, with_ids};
use super::settings::{SCHEMA, Settings};
use crate::client::Client;
use crate::dictionary::{self, Definition, NAMES_AT_ONCE};
use crate::error::Error;
use crate::query::BaseQuery;
use crate::row::Row;
use crate::source::lookup::IDS_AT_ONCE;

pub(super) const TABLE: &str = "sys_journal_field";

/// The dictionary's types of the fields that have entries.
pub(super) const TYPES: [&str; 2] = ["journal", "journal_input"];

/// The journal fields of every table that extends `task`.
pub(super) const STOCK_FIELDS: [&str; 2] = ["comments", "work_notes"];

const ENTRY_CLASS: &str = "name";
const ENTRY_FIELD: &str = "element";
const ENTRY_RECORD: &str = "element_id";

/// The columns that name the table, field and record to which an entry belongs.
pub(super) const OWNER_COLUMNS: [&str; 3] = [ENTRY_CLASS, ENTRY_FIELD, ENTRY_RECORD];

/// A row to deliver, with its field if it is a journal entry.
pub(super) struct ChosenRow {
    pub(super) row: Row,
    pub(super) field: Option<JournalField>,
}

/// A captured table that may have entries.
struct Owner {
    name: String,
    /// Its journal fields, if the dictionary shows them all.
    fields: Option<BTreeSet<String>>,
    /// The table and those that extend it.
    classes: BTreeSet<String>,
    /// The table and those that it extends, if its whole hierarchy is known.
    lineage: Option<Vec<String>>,
}

impl Owner {
    /// Returns whether an entry is this table's, or `None` if only its record can tell. The instance
    /// may store an incident's entry under `task`.
    fn owns(&self, entry: &Row) -> Option<bool> {
        let [class, field, _] = OWNER_COLUMNS.map(|column| entry.text(column).unwrap_or_default());
        if self.fields.as_ref().is_some_and(|fields| !fields.contains(field)) {
            return Some(false);
        }
        if self.classes.contains(class) {
            return Some(true);
        }
        // An entry stored under a table that this one extends may or may not be its own.
        self.lineage.as_ref()?.iter().all(|table| table != class).then_some(false)
    }

    /// Looks up the records of the `entries` for which [`Self::owns`] is undecided, and returns the
    /// IDs of those that are in this table.
    async fn records(
        &self,
        client: &Client,
        settings: &Settings,
        entries: &[Row],
    ) -> Result<BTreeSet<String>, Error> {
        let undecided = entries.iter().filter(|entry| self.owns(entry).is_none());
        let ids = undecided.filter_map(|entry| entry.text(ENTRY_RECORD));
        let ids: BTreeSet<_> = ids.filter(|id| is_listable(id)).map(str::to_owned).collect();

        let mut found = BTreeSet::new();
        for ids in Vec::from_iter(ids).chunks(IDS_AT_ONCE) {
            let mut table = settings.table(&self.name)?.cursors_only();
            table.query = BaseQuery::parse(&with_ids(ids)).map_err(Error::QueryIgnored)?;
            let mut scan = Scan::new(table, None);
            while !scan.is_complete() {
                let rows = scan.next_page(client).await?;
                found.extend(rows.iter().filter_map(|row| row.text(ID)).map(str::to_owned));
            }
        }
        Ok(found)
    }
}

/// The tables whose entries the trail has.
pub(super) struct Journal {
    owners: Vec<Owner>,
}

impl Journal {
    pub(super) async fn read(client: &Client, captured: &BTreeSet<String>) -> Result<Self, Error> {
        let mut owners = Vec::new();
        for name in captured.iter().filter(|name| *name != TABLE) {
            let definition = match dictionary::definition(client, name).await {
                Err(Error::Dictionary { .. }) => None,
                other => Some(other?).filter(Definition::is_complete),
            };
            // The entries of an inactive field remain in copies.
            let definition = definition.map(|it| Definition { inactive: BTreeSet::new(), ..it });
            let fields = definition.as_ref().map(|it| it.of_types(&TYPES));
            if fields.as_ref().is_some_and(BTreeSet::is_empty) {
                continue;
            }

            let Hierarchy { classes, is_readable } = catalog::classes(client, name).await?;
            let lineage = if is_readable { definition.map(|it| it.lineage) } else { None };
            owners.push(Owner { name: name.clone(), fields, classes, lineage });
        }
        Ok(Self { owners })
    }

    /// Returns a query that spares the instance most entries of other tables.
    pub(super) fn query(&self, settings: &Settings) -> Result<BaseQuery, Error> {
        let mut names = BTreeSet::from([TABLE]);
        for Owner { classes, lineage, .. } in &self.owners {
            names.extend(classes.iter().chain(lineage.iter().flatten()).map(String::as_str));
        }

        let is_unfiltered = settings.has_whole_journal()
            || names.len() > NAMES_AT_ONCE
            || self.owners.iter().any(|owner| owner.lineage.is_none());
        let text = if is_unfiltered {
            String::new()
        } else {
            format!("{ENTRY_CLASS}IN{}", Vec::from_iter(names).join(","))
        };
        BaseQuery::parse(&text).map_err(Error::QueryIgnored)
    }

    /// Returns a digest for each delivered combination of class, field and masks. A new digest
    /// means that copies lack earlier entries, which must then be read again.
    pub(super) fn scope(&self, settings: &Settings) -> BTreeSet<String> {
        let mut scope = BTreeSet::new();
        if settings.has_whole_journal() {
            scope.insert("all".to_owned());
        }

        let stock = BTreeSet::from(STOCK_FIELDS.map(str::to_owned));
        // Masks are identified by their effect on a long text.
        let probe = "x".repeat(4_096);
        for Owner { name, fields, classes, .. } in &self.owners {
            for field in fields.as_ref().unwrap_or(&stock) {
                for class in classes {
                    let Some(masks) = masks(settings, &[name], class, field) else { continue };
                    let shown = masked(&probe, &masks).unwrap_or_default();
                    let digest = Sha256::digest(format!("{name} {class} {field} {shown}"));
                    scope.insert(base16ct::lower::encode_string(&digest[..8]));
                }
            }
        }
        scope
    }
}

/// Returns the masks of an entry of the captured tables `owners`, or `None` if it is excluded.
fn masks(settings: &Settings, owners: &[&str], class: &str, field: &str) -> Option<Vec<Mask>> {
    let qualified = format!("{SCHEMA}.{class}");
    if settings.filter.exclude.matches(&qualified) {
        return None;
    }

    let mut tables = owners.to_vec();
    if settings.shared.options.columns.restricts(&qualified, [field].into_iter()) {
        tables.push(class);
    }

    let mut masks = Vec::new();
    for column in tables.iter().map(|table| settings.column_rules(table, field)) {
        if column.is_excluded {
            return None;
        }
        if let Some(mask) = column.mask
            && !masks.contains(&mask)
        {
            masks.push(mask);
        }
    }
    Some(masks)
}

fn masked(text: &str, masks: &[Mask]) -> Option<String> {
    masks.iter().try_fold(text.to_owned(), |text, mask| mask.of_text(&text))
}

/// Masks an entry of the captured tables `owners`, or returns `None` if it is not delivered.
fn apply_rules(settings: &Settings, mut owners: Vec<&str>, mut row: Row) -> Option<ChosenRow> {
    let class = row.text(ENTRY_CLASS)?.to_owned();
    let name = row.text(ENTRY_FIELD)?.to_owned();
    let masks = masks(settings, &owners, &class, &name)?;
    if settings.has_whole_journal() {
        // A destination that lists the journal then gets the entry without listing its table.
        owners.push(TABLE);
    } else if owners.is_empty() {
        return None;
    }

    if !masks.is_empty()
        && let Some(cell) = row.0.get_mut(JournalField::VALUE)
    {
        *cell = masked(cell.as_str().unwrap_or_default(), &masks).into();
    }

    let tables: BTreeSet<_> = owners.into_iter().chain([class.as_str()]).collect();
    let tables = tables.iter().map(|table| format!("{SCHEMA}.{table}")).collect();
    Some(ChosenRow { row, field: Some(JournalField { name, tables }) })
}

/// Returns the rows to deliver. `journal` is `None` for any other table, whose rows all pass.
pub(super) async fn choose(
    journal: Option<&Journal>,
    client: &Client,
    settings: &Settings,
    rows: Vec<Row>,
) -> Result<Vec<ChosenRow>, Error> {
    let Some(Journal { owners }) = journal else {
        return Ok(rows.into_iter().map(|row| ChosenRow { row, field: None }).collect());
    };
    if let Some(column) =
        OWNER_COLUMNS.into_iter().find(|it| rows.iter().any(|row| !row.0.contains_key(*it)))
    {
        return Err(Error::ColumnHidden(column.to_owned()));
    }

    let mut tables = vec![Vec::new(); rows.len()];
    for owner in owners {
        let records = owner.records(client, settings, &rows).await?;
        for (row, tables) in rows.iter().zip(&mut tables) {
            let has_record = row.text(ENTRY_RECORD).is_some_and(|id| records.contains(id));
            if owner.owns(row).unwrap_or(has_record) {
                tables.push(owner.name.as_str());
            }
        }
    }
    Ok(rows
        .into_iter()
        .zip(tables)
        .filter_map(|(row, owners)| apply_rules(settings, owners, row))
        .collect())
}
