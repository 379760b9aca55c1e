//! Finds the selected tables, and reads their definitions.
//!
//! A ServiceNow table can extend another, which then returns the rows of both. A row's *class* is
//! the most specific table that it belongs to. The *dictionary* describes the fields of each table.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::source::Name as _;
use highwater_connector::definitions::{self, Definitions, Delivery, Detail};
use highwater_connector::{ConnectorError, Dialect, ErrorKind};

use super::fields::{self, Field, ID};
use super::journal;
use super::scan::Scan;
use super::settings::{
    OMITTED_TYPES, REQUESTED_FIELDS, SCHEMA, Settings, TABLES, TEXT_FIELDS, qualified,
};
use crate::call::Call;
use crate::client::Client;
use crate::dictionary::{self, Definition, NAMES_AT_ONCE};
use crate::error::Error;
use crate::query::{BaseQuery, is_name};
use crate::row::Row;
use crate::source::table::{CLASS, Table};
use crate::source::validation::TableValidator;

pub(super) const UPDATED: &str = "sys_updated_on";
pub(super) const CREATED: &str = "sys_created_on";

/// The field of `sys_audit_delete` that has the class of the deleted row.
pub(super) const DELETED_CLASS: &str = "tablename";

const PASSWORD_TYPES: [&str; 2] = ["password", "password2"];

pub(super) const MAX_TABLES: usize = 100;

/// Maximum number of tables that extend one table.
const MAX_CLASSES: usize = 5_000;

fn invalid_selection(what: String) -> ConnectorError {
    let remedy = "name 1 to 100 tables, such as incident and sys_user";
    ConnectorError::stop("SNOW_TABLES", ErrorKind::Configuration, what, remedy)
}

/// Returns the table that a pattern spells out, if it has no wildcard.
fn literal_table_name(pattern: &str) -> Option<String> {
    let name = pattern.strip_prefix(SCHEMA)?.trim_start_matches('\\').strip_prefix('.')?;
    is_name(name).then(|| name.to_owned())
}

/// Returns the names of all tables of the instance that the user may see.
async fn all_tables(client: &Client, settings: &Settings) -> Result<Vec<String>, Error> {
    let mut objects = settings.table("sys_db_object")?;
    objects.columns = vec![ID.to_owned(), "name".to_owned()];
    let mut scan = Scan::new(objects, None);
    let mut names = Vec::new();
    while !scan.is_complete() {
        let rows = scan.next_page(client).await?;
        let listed = rows.iter().filter_map(|row| row.text("name")).filter(|it| is_name(it));
        names.extend(listed.map(str::to_owned));
    }
    Ok(names)
}

/// Returns the selected tables. Plain names need no access to the dictionary.
pub(super) async fn selected(
    client: &Client,
    settings: &Settings,
) -> Result<BTreeSet<String>, ConnectorError> {
    let mut names: BTreeSet<_> =
        settings.included.iter().filter_map(|it| literal_table_name(it)).collect();
    if settings.included.iter().any(|pattern| literal_table_name(pattern).is_none()) {
        let all = all_tables(client, settings).await;
        names.extend(all.map_err(|error| settings.failure("sys_db_object", &error))?);
    }
    let plain: Vec<_> = names.iter().map(|name| qualified(name).plain()).collect();
    if let Some(pattern) = settings.filter.include.unmatched(&plain).first() {
        return Err(invalid_selection(format!(
            "the pattern {pattern} in {TABLES} matches no table"
        )));
    }
    names.retain(|name| settings.filter.accepts(&qualified(name).plain()));
    match names.len() {
        0 => {
            Err(invalid_selection("no table is selected, and ServiceNow has no default".to_owned()))
        }
        1..=MAX_TABLES => Ok(names),
        count => Err(invalid_selection(format!("{TABLES} selects {count} tables"))),
    }
}

fn listed_column(field: &Field, delivery: Delivery) -> definitions::Column {
    let described = field.column();
    definitions::Column {
        name: described.name,
        declared: described.source_type,
        is_nullable: described.is_nullable,
        delivery,
        ..Default::default()
    }
}

/// Lists the selected tables with their fields, or the names of all tables.
pub(super) async fn listing(
    settings: &Settings,
    detail: Detail,
) -> Result<Definitions, ConnectorError> {
    let client = settings.client(1)?;
    let names = match detail {
        Detail::Names => {
            let all = all_tables(&client, settings).await;
            BTreeSet::from_iter(all.map_err(|error| settings.failure("sys_db_object", &error))?)
        }
        _ => selected(&client, settings).await?,
    };
    let mut listing = Definitions::new(Dialect::Postgres, &settings.instance);
    for name in names {
        let mut table = definitions::Table::default();
        if detail >= Detail::Columns {
            let observed = Observed::read(&client, settings, &name).await;
            let observed = observed.map_err(|error| settings.failure(&name, &error))?;
            for field in observed.all_fields(&[], settings) {
                table.columns.push(listed_column(&field, observed.delivery(&field.name, settings)));
            }
            table.key = vec![ID.to_owned()];
        }
        (table.name, table.is_captured) = (definitions::Name::new(None, SCHEMA, name), true);
        listing.tables.push(table);
    }
    Ok(listing)
}

/// A table as the dictionary and some of its rows show it.
pub(super) struct Observed {
    /// The table's settings, with the field that it is polled by.
    pub(super) table: Table,
    /// The definition, or the reason that the user cannot read it.
    pub(super) dictionary: Result<Definition, String>,
    pub(super) sample: Vec<Row>,
    /// The names of the fields in the sample.
    pub(super) shown: BTreeSet<String>,
    /// The fields that had an omitted type earlier, whether or not they were requested.
    pub(super) once_omitted: BTreeSet<String>,
    /// The types of the fields that the dictionary has shown to be passwords earlier.
    pub(super) once_passwords: BTreeMap<String, String>,
}

impl Observed {
    pub(super) async fn read(
        client: &Client,
        settings: &Settings,
        name: &str,
    ) -> Result<Self, Error> {
        Self::read_again(client, settings, name, &[]).await
    }

    /// Reads a table's definition and a sample of its rows. If its fields are already `known`, the
    /// sample is a single row, unless access rules hide that row.
    pub(super) async fn read_again(
        client: &Client,
        settings: &Settings,
        name: &str,
        known: &[Field],
    ) -> Result<Self, Error> {
        let mut table = settings.table(name)?;
        let validator = TableValidator { client, table: &table };
        let mut sample = if known.is_empty() { Vec::new() } else { validator.sample_of(1).await? };
        let is_single_row = !sample.is_empty();
        if !is_single_row {
            sample = validator.sample().await?;
        }

        let dictionary = match dictionary::definition(client, name).await {
            Err(Error::Dictionary { why, .. }) => Err(why),
            other => Ok(other?),
        };
        let mut shown = names_in(&sample);
        if is_single_row {
            // An access rule may hide a field in that row alone.
            let listed = dictionary.iter().flat_map(Definition::active);
            let expected = listed.chain(known.iter().map(|field| &field.name));
            let lacking: BTreeSet<_> =
                expected.filter(|it| !shown.contains(*it)).cloned().collect();
            for names in Vec::from_iter(lacking).chunks(NAMES_AT_ONCE) {
                let mut narrow = table.cursors_only();
                narrow.columns.extend_from_slice(names);
                shown.extend(names_in(&TableValidator { client, table: &narrow }.sample().await?));
            }
        }
        if !shown.is_empty() && !shown.contains(ID) {
            return Err(Error::ColumnHidden(ID.to_owned()));
        }

        let has_field = |field: &str| {
            shown.contains(field) || dictionary.iter().any(|it| it.columns.contains_key(field))
        };
        // Tables whose rows are only inserted, such as sys_journal_field, have no time of update.
        if has_field(CREATED) && !has_field(UPDATED) {
            CREATED.clone_into(&mut table.time_column);
        }
        Ok(Self {
            table,
            dictionary,
            sample,
            shown,
            once_omitted: BTreeSet::new(),
            once_passwords: BTreeMap::new(),
        })
    }

    /// Returns a field's type in the dictionary, or the one that it had there as a password.
    fn declared_type(&self, field: &str) -> Option<&str> {
        let declared = self.dictionary.as_ref().ok().and_then(|it| it.columns.get(field));
        let declared = declared.filter(|kind| !kind.is_empty());
        declared.or_else(|| self.once_passwords.get(field)).map(String::as_str)
    }

    /// Returns the type of each field that is known to be a password.
    pub(super) fn passwords(&self) -> BTreeMap<String, String> {
        let listed = self.dictionary.iter().flat_map(|it| it.columns.keys());
        let typed = listed
            .chain(self.once_passwords.keys())
            .filter_map(|field| Some((field.clone(), self.declared_type(field)?.to_owned())));
        typed.filter(|(_, kind)| PASSWORD_TYPES.contains(&kind.as_str())).collect()
    }

    /// Returns true if a field is left out unless it is requested.
    pub(super) fn has_omitted_type(&self, field: &str, settings: &Settings) -> bool {
        let types = settings.list(OMITTED_TYPES);
        match self.declared_type(field) {
            _ if field == ID => false,
            Some(kind) => types.contains(&kind),
            // A field that was omitted stays omitted, and only such a field needs a request.
            None if self.once_omitted.contains(field) || self.is_requested(field, settings) => {
                !types.is_empty()
            }
            // Without the dictionary, only the name shows that `user_password` is a password.
            None => types.contains(&"password") && field.ends_with("password"),
        }
    }

    fn is_requested(&self, field: &str, settings: &Settings) -> bool {
        settings.lists(REQUESTED_FIELDS, &self.table.name, field)
    }

    /// Returns true if a field is left out because of its type.
    pub(super) fn omits(&self, field: &str, settings: &Settings) -> bool {
        self.has_omitted_type(field, settings) && !self.is_requested(field, settings)
    }

    /// Returns what records have of a field.
    fn delivery(&self, field: &str, settings: &Settings) -> Delivery {
        let rules = settings.column_rules(&self.table.name, field);
        if self.omits(field, settings) || rules.is_excluded && field != ID {
            Delivery::Excluded
        } else if rules.mask.is_some() {
            Delivery::Masked
        } else {
            Delivery::Values
        }
    }

    /// Returns the inactive fields that rows lack.
    pub(super) fn inactive(&self) -> BTreeSet<String> {
        self.dictionary.as_ref().map(|it| &it.inactive - &self.shown).unwrap_or_default()
    }

    /// Returns the fields to request. An empty list requests all fields, which also reveals new ones.
    pub(super) fn needed(&self, settings: &Settings) -> Vec<String> {
        let Some(definition) = self.dictionary.as_ref().ok().filter(|it| it.gap.is_none()) else {
            return Vec::new();
        };
        let all: BTreeSet<_> = definition.active().chain(&self.shown).collect();
        let is_needed = |field: &str| {
            [ID, UPDATED, CREATED, CLASS].contains(&field)
                || self.table.name == journal::TABLE
                || !(self.omits(field, settings)
                    || settings.column_rules(&self.table.name, field).is_excluded)
        };

        let needed: Vec<_> = all.iter().copied().filter(|it| is_needed(it)).cloned().collect();
        if needed.len() < all.len() { needed } else { Vec::new() }
    }

    /// Returns the fields that records have, unless a rule excludes them.
    pub(super) fn fields(&self, known: &[Field], settings: &Settings) -> Vec<Field> {
        let mut fields = self.all_fields(known, settings);
        fields.retain(|field| !self.omits(&field.name, settings));
        fields
    }

    /// Returns the fields that a setting can name.
    pub(super) fn all_fields(&self, known: &[Field], settings: &Settings) -> Vec<Field> {
        let is_text = |field: &str| settings.lists(TEXT_FIELDS, &self.table.name, field);
        fields::merged(known, self.dictionary.as_ref().ok(), &self.shown, is_text)
    }
}

pub(super) fn names_in(rows: &[Row]) -> BTreeSet<String> {
    rows.iter().flat_map(|row| row.0.keys().cloned()).collect()
}

/// A table and the tables that extend it.
pub(super) struct Hierarchy {
    pub(super) classes: BTreeSet<String>,
    pub(super) is_readable: bool,
}

/// Returns the table and the tables that extend it, as far as the user may see them. The instance
/// records a delete under the row's own class.
pub(super) async fn classes(client: &Client, table: &str) -> Result<Hierarchy, Error> {
    let mut all = BTreeSet::from([table.to_owned()]);
    let mut parents = vec![table.to_owned()];
    while !parents.is_empty() && all.len() < MAX_CLASSES {
        let batch = parents.split_off(parents.len().saturating_sub(NAMES_AT_ONCE));
        let query = format!("super_class.nameIN{}", batch.join(","));
        let call = Call::list("sys_db_object", &query, MAX_CLASSES);
        let rows = match client.rows(&call.with("sysparm_fields", "name,super_class.name")).await {
            Err(Error::Refused(_)) => return Ok(Hierarchy { classes: all, is_readable: false }),
            other => other?.0,
        };
        // The instance drops a term that the user may not query.
        let is_child = |row: &&Row| batch.iter().any(|it| row.text("super_class.name") == Some(it));
        for name in rows.iter().filter(is_child).filter_map(|row| row.text("name")) {
            if is_name(name) && all.insert(name.to_owned()) {
                parents.push(name.to_owned());
            }
        }
    }
    Ok(Hierarchy { classes: all, is_readable: true })
}

/// Returns the settings that read the deletes of these classes. If their names do not fit into one
/// query, all deletes are read, and the caller must filter them.
pub(super) fn deletes(table: &Table, classes: &BTreeSet<String>) -> Option<Table> {
    let mut table = table.clone();
    table.deleted_classes = classes.iter().cloned().collect();
    let mut audit = table.audit()?;
    audit.columns.push(DELETED_CLASS.to_owned());
    if classes.len() > NAMES_AT_ONCE {
        audit.query = BaseQuery::parse("").ok()?;
    }
    Some(audit)
}

/// Returns the settings that read the deletes of all tables.
pub(super) fn all_deletes(table: &Table) -> Option<Table> {
    let mut audit = deletes(table, &[table.name.clone()].into())?;
    audit.query = BaseQuery::parse("").ok()?;
    Some(audit)
}
