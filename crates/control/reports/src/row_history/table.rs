//! Finds the versions of one table in the table descriptions, follows its columns across renames,
//! and decides which columns are hidden. No I/O.

use std::collections::{BTreeSet, HashMap};

use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_connector::{Column, HiddenColumn, TableDescription, name_parts};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_worker::RecordLayout;

use super::key::{KeyColumn, KeyDefinition, KeyName, KeyType};
use super::unavailable;

/// Maximum number of table names that an error lists.
const MAX_LISTED: usize = 50;

/// Finds the table that a user named. The schema may be omitted and the case may differ, as long as
/// only one table fits.
pub(super) fn find_name<'a>(
    names: &[&'a str],
    wanted: &str,
    place: &str,
) -> Result<&'a str, CommandError> {
    let suffix = format!(".{wanted}");
    // The strictest rule that any table fits decides.
    let tests: [&dyn Fn(&str) -> bool; 4] = [
        &|name| name == wanted,
        &|name| name.ends_with(&suffix),
        &|name| name_parts(name).join(".").eq_ignore_ascii_case(wanted),
        &|name| name.to_ascii_lowercase().ends_with(&suffix.to_ascii_lowercase()),
    ];
    let mut fitting = tests
        .iter()
        .map(|fits| names.iter().copied().filter(|name| fits(name)).collect::<Vec<_>>());
    let what = match fitting.find(|found| !found.is_empty()).as_deref() {
        Some(&[name]) => return Ok(name),
        Some(several) => format!("{wanted:?} could be {}", listed(several)),
        None if names.is_empty() => format!("{place} has no tables yet"),
        None => format!("{place} has no table {wanted:?}; its tables are {}", listed(names)),
    };
    Err(CommandError::unchanged(Exit::NotFound, "TABLE_NOT_FOUND", what)
        .remedy("name a captured table with its schema, such as public.orders"))
}

fn listed(names: &[&str]) -> String {
    let shown = names[..names.len().min(MAX_LISTED)].join(", ");
    match names.len().saturating_sub(MAX_LISTED) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// A column whose values may be shown.
#[derive(Debug)]
pub(super) struct VisibleColumn {
    /// The name in the records of this version.
    pub(super) name: String,
    /// A text that is equal for this column in all versions.
    pub(super) identity: String,
}

/// One version of the searched table.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) columns: Vec<VisibleColumn>,
    /// The key columns in today's order. `None` if this version had another key.
    pub(super) key: Option<Vec<KeyColumn>>,
    /// Whether the table has another name in a later version.
    pub(super) is_renamed_later: bool,
}

/// The table to which a record belongs.
pub(super) enum Membership<'a> {
    Searched(&'a Version),
    /// The record has one of the searched table's names, but its version has no description.
    Undescribed,
    Other,
}

/// The searched table.
#[derive(Debug)]
pub(super) struct Table {
    /// The name that was asked for, which may be a former one.
    pub(super) name: String,
    pub(super) id: Option<String>,
    pub(super) key: KeyDefinition,
    pub(super) other_names: BTreeSet<String>,
    /// Whether another table has had the name, and its changes are left out.
    pub(super) has_namesake: bool,
    /// The columns that are left out of every change.
    pub(super) hidden: BTreeSet<String>,
    /// The columns that are left out of the changes from the time when they were hidden.
    pub(super) formerly_hidden: BTreeSet<String>,
    /// Whether a foreign key action can change the table without a record.
    pub(super) has_unlogged_cascades: bool,
    /// The versions under each of the table's names. `None` is a version of another table.
    versions: HashMap<String, HashMap<u32, Option<Version>>>,
}

impl Table {
    /// Collects the versions of the table that has or last had `name`. `newest` is its newest
    /// description, and `layout` is `None` if its connector was deleted.
    pub(super) fn new(
        name: &str,
        newest: &TableDescription,
        all: &[TableDescription],
        layout: Option<&RecordLayout>,
    ) -> Result<Self, CommandError> {
        let lineage = TableLineage::new(newest, all);
        let hidden = lineage.hidden(layout);
        let key_columns: Vec<_> = newest.columns.iter().filter(|column| column.key).collect();
        check_key(name, newest, &key_columns, layout)?;
        let key_identities: Vec<_> =
            key_columns.iter().map(|column| lineage.identity(newest, column)).collect();

        let mut versions: HashMap<String, HashMap<u32, Option<Version>>> = HashMap::new();
        let mut key_names = Vec::new();
        let mut formerly_hidden = BTreeSet::new();
        for description in lineage.members.iter().rev() {
            let version = lineage.version(description, &key_identities, &hidden);
            let names = version.key.iter().flatten().map(|column| column.name.clone());
            key_names.extend((0..).zip(names).map(|(index, name)| KeyName { name, index }));
            formerly_hidden.extend(description.identity.hidden.iter().map(|it| it.name.clone()));
            let named = versions.entry(description.table.clone()).or_default();
            named.insert(description.version, Some(version));
        }

        // Any other description with one of these names belongs to another table, and is entered as `None`.
        let mut has_namesake = false;
        for description in all {
            let Some(named) = versions.get_mut(&description.table) else { continue };
            let version = named.entry(description.version).or_default();
            has_namesake |= version.is_none() && description.table == name;
        }

        let current = newest.identity.hidden.iter().map(|column| column.name.clone());
        let hidden: BTreeSet<_> = hidden.into_values().chain(current).collect();
        let mut cascades = all.iter().flat_map(|description| &description.identity.cascades);
        Ok(Self {
            name: name.to_owned(),
            id: newest.identity.id.clone(),
            key: KeyDefinition {
                columns: key_columns.into_iter().map(|it| key_column(newest, it)).collect(),
                names: key_names,
            },
            other_names: versions.keys().filter(|other| *other != name).cloned().collect(),
            has_namesake,
            formerly_hidden: &formerly_hidden - &hidden,
            hidden,
            has_unlogged_cascades: cascades
                .any(|cascade| Some(&cascade.table_id) == newest.identity.id.as_ref()),
            versions,
        })
    }

    pub(super) fn membership(&self, name: &str, version: Option<u32>) -> Membership<'_> {
        let Some(named) = self.versions.get(name) else { return Membership::Other };
        match version.and_then(|version| named.get(&version)) {
            Some(Some(version)) => Membership::Searched(version),
            Some(None) => Membership::Other,
            None => Membership::Undescribed,
        }
    }
}

fn key_column(table: &TableDescription, column: &Column) -> KeyColumn {
    KeyColumn { name: column.name.clone(), key_type: KeyType::of(table, column) }
}

/// Rejects a table without a key, and one whose key a rule hides: a search would confirm a guess
/// of the hidden value.
fn check_key(
    name: &str,
    newest: &TableDescription,
    key: &[&Column],
    layout: Option<&RecordLayout>,
) -> Result<(), CommandError> {
    if key.is_empty() {
        return Err(unavailable(format!("table {name} has no key, so its rows have no identity"))
            .remedy("give the table a primary key, or search the topic for a text"));
    }

    let names = rule_names(newest);
    let is_hidden = |column: &&&Column| {
        let mut described = newest.identity.hidden.iter();
        described.any(|hidden| hidden.name == column.name && !hidden.matched.is_empty())
            || layout.is_some_and(|layout| is_restricted(layout, &names, &column.name))
    };
    match key.iter().find(is_hidden) {
        Some(column) => Err(unavailable(format!(
            "the connector hides the key column {} of {name}",
            column.name
        ))
        .remedy("remove the exclusion or mask of the key column")),
        None => Ok(()),
    }
}

/// Returns the names that column rules are matched against: those of the table and its parents,
/// without quotes, and with and without an Oracle container.
fn rule_names(description: &TableDescription) -> Vec<String> {
    let parents = description.identity.parents.iter().map(|parent| &parent.table);
    let spellings = |name: &String| {
        let parts = name_parts(name);
        [parts.join("."), parts[parts.len().saturating_sub(2)..].join(".")]
    };
    let mut names: Vec<_> =
        std::iter::once(&description.table).chain(parents).flat_map(spellings).collect();
    names.dedup();
    names
}

/// Returns true if an exclusion, a mask or a truncation matches the column.
fn is_restricted(layout: &RecordLayout, tables: &[String], column: &str) -> bool {
    tables.iter().any(|table| {
        layout.column_rules.restricts(table, std::iter::once(column))
            || layout.excluded_columns.matches(&format!("{table}.{column}"))
    })
}

/// Returns true if the column would be left out of a new record, as when an include list lacks it.
fn is_left_out(layout: &RecordLayout, tables: &[String], column: &str) -> bool {
    let mut schema = ColumnSchema::new(column, LogicalType::Text, true);
    layout.column_rules.apply_any(tables, &[], &mut schema, None);
    schema.is_excluded
}

/// The descriptions whose records belong to the history.
struct TableLineage<'a> {
    newest: &'a TableDescription,
    /// Earlier tables of the same name, then the table's own versions from the oldest to the newest.
    members: Vec<&'a TableDescription>,
}

impl<'a> TableLineage<'a> {
    fn new(newest: &'a TableDescription, all: &'a [TableDescription]) -> Self {
        let mut lineage = Self { newest, members: Vec::new() };
        // A table that was recreated, or replaced by a migration tool, continues the history of its
        // name. One that had another name before has a past of its own.
        let was_renamed = all.iter().any(|it| lineage.is_own(it) && it.table != newest.table);
        let is_earlier = |description: &TableDescription| match description.identity.id {
            Some(_) => !was_renamed && description.table == newest.table,
            // Release 0.2.0 wrote no ids.
            None => {
                description.table == newest.table
                    || all.iter().any(|version| {
                        lineage.is_own(version) && version.table == description.table
                    })
            }
        };
        let mut members: Vec<_> =
            all.iter().filter(|it| lineage.is_own(it) || is_earlier(it)).collect();
        // The earlier tables sort before this one.
        members.sort_by_key(|it| match lineage.is_own(it) {
            true => (true, it.identity.revision),
            false => (false, it.version),
        });
        lineage.members = members;
        lineage
    }

    /// Returns true for a version of the searched table itself, as opposed to an earlier table of its name.
    fn is_own(&self, description: &TableDescription) -> bool {
        description.identity.id.is_some() && description.identity.id == self.newest.identity.id
    }

    /// Identifies a column by its id. A column of an earlier table is the one that first had its
    /// name in this table.
    fn identity(&self, description: &TableDescription, column: &Column) -> String {
        let own_id = column.id.as_ref().filter(|_| self.is_own(description));
        let successor = || {
            let versions = self.members.iter().filter(|member| self.is_own(member));
            let mut columns = versions.flat_map(|version| &version.columns);
            columns.find(|other| other.name == column.name && other.id.is_some())?.id.as_ref()
        };
        match own_id.or_else(successor) {
            Some(id) => format!("id {id}"),
            None => format!("name {}", column.name),
        }
    }

    /// Returns the columns that must not be shown although records have them, as a map from the
    /// identity to the latest name.
    ///
    /// A description is written only with the table's next change, so the connector's current rules
    /// count too (rule R10).
    fn hidden(&self, layout: Option<&RecordLayout>) -> HashMap<String, String> {
        // The names that each column has had, oldest first.
        let mut names: HashMap<String, Vec<&str>> = HashMap::new();
        for description in &self.members {
            for column in &description.columns {
                let column_names = names.entry(self.identity(description, column)).or_default();
                if column_names.last() != Some(&column.name.as_str()) {
                    column_names.push(&column.name);
                }
            }
        }

        let delivered: BTreeSet<_> =
            self.newest.columns.iter().map(|column| self.identity(self.newest, column)).collect();
        let tables: BTreeSet<_> = self.members.iter().flat_map(|it| rule_names(it)).collect();
        let tables = Vec::from_iter(tables);
        let current_tables = rule_names(self.newest);

        let is_hidden = |identity: &str, names: &[&str], latest: &str| {
            let is_same_column = |hidden: &HiddenColumn| {
                hidden.name == latest
                    || hidden
                        .id
                        .as_deref()
                        .is_some_and(|id| Some(id) == identity.strip_prefix("id "))
            };
            // The newest description says nothing about a column that was hidden and then dropped.
            let is_described = match delivered.contains(identity) {
                true => self.newest.identity.hidden.iter().any(is_same_column),
                false => self.members.iter().flat_map(|it| &it.identity.hidden).any(is_same_column),
            };
            is_described
                || layout.is_some_and(|layout| {
                    names.iter().any(|name| is_restricted(layout, &tables, name))
                        || is_left_out(layout, &current_tables, latest)
                })
        };
        let entry = |(identity, names): (String, Vec<&str>)| {
            let latest = *names.last()?;
            is_hidden(&identity, &names, latest).then(|| (identity, latest.to_owned()))
        };
        names.into_iter().filter_map(entry).collect()
    }

    /// Lists the visible columns and the key of one description. `key_identities` are today's key columns.
    fn version(
        &self,
        description: &TableDescription,
        key_identities: &[String],
        hidden: &HashMap<String, String>,
    ) -> Version {
        let mut columns = Vec::new();
        let mut keys = HashMap::new();
        for column in &description.columns {
            let identity = self.identity(description, column);
            if column.key {
                keys.insert(identity.clone(), key_column(description, column));
            }
            // A masked value would look like a change when the mask is added or removed.
            let was_masked = description.identity.hidden.iter().any(|it| it.name == column.name);
            if !was_masked && !hidden.contains_key(&identity) {
                columns.push(VisibleColumn { name: column.name.clone(), identity });
            }
        }

        let key: Option<Vec<_>> = key_identities.iter().map(|it| keys.remove(it)).collect();
        let is_later_name = |other: &&TableDescription| {
            self.is_own(other)
                && other.identity.revision > description.identity.revision
                && other.table != description.table
        };
        Version {
            columns,
            // The version has today's key only if it has all of its columns, and no others.
            key: key.filter(|_| keys.is_empty()),
            is_renamed_later: self.is_own(description) && self.members.iter().any(is_later_name),
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::TableIdentity;

    use super::*;

    /// Describes a table. A column's id is its position, and the first column is the key.
    fn described(name: &str, id: &str, version: u32, columns: &[&str]) -> TableDescription {
        let column = |(index, name): (usize, &&str)| Column {
            name: (*name).to_owned(),
            key: index == 0,
            id: Some(index.to_string()),
            ..Column::default()
        };
        TableDescription {
            table: name.to_owned(),
            version,
            columns: columns.iter().enumerate().map(column).collect(),
            identity: TableIdentity {
                id: Some(id.to_owned()),
                revision: version,
                ..TableIdentity::default()
            },
            ..TableDescription::default()
        }
    }

    fn visible(table: &Table, name: &str, version: u32) -> Option<Vec<String>> {
        let Membership::Searched(found) = table.membership(name, Some(version)) else {
            return None;
        };
        Some(found.columns.iter().map(|column| column.name.clone()).collect())
    }

    #[test]
    fn a_name_must_fit_one_table() {
        let names = ["a.orders", "b.orders", "a.Items", "a.items", "a.\"x.y\""];
        let find = |wanted| find_name(&names, wanted, "topic t").map_err(|error| error.what);
        assert_eq!(["Items", "A.ORDERS"].map(find), [Ok("a.Items"), Ok("a.orders")]);
        assert_eq!(find("a.x.y"), Ok("a.\"x.y\""));
        assert_eq!(find("orders").unwrap_err(), "\"orders\" could be a.orders, b.orders");
        assert!(find("order").unwrap_err().contains("its tables are a.orders, b.orders"));
    }

    #[test]
    fn a_column_that_was_hidden_stays_hidden_under_its_former_name_after_its_drop() {
        let mut hiding = described("s.t", "1", 2, &["id"]);
        let card = HiddenColumn { id: Some("1".into()), name: "pan".into(), ..Default::default() };
        hiding.identity.hidden.push(card);
        let all =
            [described("s.t", "1", 1, &["id", "card"]), hiding, described("s.t", "1", 3, &["id"])];
        let table = Table::new("s.t", &all[2], &all, None).unwrap();
        assert_eq!(visible(&table, "s.t", 1).unwrap(), ["id"]);
    }

    #[test]
    fn a_recreated_table_continues_the_history_and_a_swapped_one_does_not() {
        let all = [described("s.t", "1", 1, &["id"]), described("s.t", "2", 2, &["id"])];
        assert!(visible(&Table::new("s.t", &all[1], &all, None).unwrap(), "s.t", 1).is_some());

        let all = [all[0].clone(), described("s.u", "2", 1, &["id"]), all[1].clone()];
        let table = Table::new("s.t", &all[2], &all, None).unwrap();
        assert!(visible(&table, "s.t", 1).is_none() && table.has_namesake);
        assert!(visible(&table, "s.u", 1).is_some());
    }
}
