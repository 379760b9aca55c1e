//! Keeps the older values of a dropped column or table hidden after its exclusion is removed.
//!
//! Changes from before the drop still have those values, and can be read again. A source finds such
//! columns in its own descriptions (`keep_excluded`). A sink derives its decisions from its
//! settings alone, so [`DROPPED_EXCLUSIONS`] lists them. [`DescribedDrops`] tells whether an
//! exclusion covers only dropped columns.
//!
//! Each *version* of a table is one description of it. Its *revision* orders the versions, also
//! across renames. A *hidden* column is one that a version lists as excluded or masked. Ids survive
//! a rename, and are never reused.

use std::collections::{BTreeMap, HashMap};

use highwater_connector::{Column, Config, HiddenColumn, Problem, TableDescription};
use serde::{Deserialize, Serialize};

use super::SourceTable;
use crate::filter::Patterns;
use crate::schema::{At, SchemaHistory};

/// The name of the sink's setting that stores [`DroppedExclusions`].
pub const DROPPED_EXCLUSIONS: &str = "dropped.exclusions";

/// A table or a column that a sink does not receive. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct WithheldPart {
    /// The table's id.
    pub table: String,
    /// The column's id, or its name if it has none. `None` stands for the whole table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    /// The table's revision. In [`DroppedExclusions`], it also stands for all earlier ones.
    pub revision: u32,
}

/// The dropped tables and columns that a sink's lists have excluded, and no longer name.
#[derive(Clone, Debug, Default)]
pub struct DroppedExclusions(Vec<WithheldPart>);

impl DroppedExclusions {
    /// Reads a sink's setting.
    ///
    /// # Errors
    /// If it is invalid.
    pub fn read(config: &Config) -> Result<Self, Problem> {
        match config.text(DROPPED_EXCLUSIONS).trim() {
            "" => Ok(Self::default()),
            text => serde_json::from_str(text).map(Self).map_err(|error| {
                Problem::new(DROPPED_EXCLUSIONS, format!("is not a valid list: {error}"))
            }),
        }
    }

    /// Returns the value of the setting.
    pub fn to_setting(&self) -> String {
        serde_json::json!(self.0).to_string()
    }

    /// Returns the number of tables and columns.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if nothing is listed.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds parts, and keeps the highest revision of each.
    pub fn extend(&mut self, parts: impl IntoIterator<Item = WithheldPart>) {
        let mut revisions = BTreeMap::new();
        for WithheldPart { table, column, revision } in self.0.drain(..).chain(parts) {
            let highest = revisions.entry((table, column)).or_insert(revision);
            *highest = revision.max(*highest);
        }
        let parts = revisions.into_iter();
        self.0.extend(parts.map(|((table, column), revision)| WithheldPart {
            table,
            column,
            revision,
        }));
    }

    /// Returns true if this version of a table is withheld as a whole.
    pub fn has_table(&self, table: &TableDescription) -> bool {
        self.parts_of(table).any(|part| part.column.is_none())
    }

    /// Returns the withheld columns of this version of a table.
    pub fn columns_of(&self, table: &TableDescription) -> Vec<HiddenColumn> {
        let ids: Vec<_> = self.parts_of(table).filter_map(|part| part.column.as_ref()).collect();
        let columns = table.columns.iter().enumerate();
        columns
            .filter(|(_, column)| ids.contains(&column.id.as_ref().unwrap_or(&column.name)))
            .map(|(position, column)| excluded_column(position, column))
            .collect()
    }

    /// Returns the parts that apply to this version: those with its id, and its revision or a later
    /// one.
    fn parts_of<'a>(
        &'a self,
        table: &'a TableDescription,
    ) -> impl Iterator<Item = &'a WithheldPart> {
        let identity = &table.identity;
        self.0.iter().filter(move |part| {
            identity.id.as_ref() == Some(&part.table) && identity.revision <= part.revision
        })
    }
}

/// Returns the entry for a delivered column that a sink leaves out.
pub fn excluded_column(position: usize, column: &Column) -> HiddenColumn {
    HiddenColumn {
        id: column.id.clone(),
        name: column.name.clone(),
        position: Some(position),
        is_excluded: true,
        ..HiddenColumn::default()
    }
}

/// Returns true if any version of a table shows the drop of a column. Both are given by their ids.
/// After a move back in the log, the newest version may describe a time before that column existed.
pub fn has_dropped_column(history: &SchemaHistory, table: &str, column: &str) -> bool {
    let versions = history.versions_with_id(Some(table)).iter();
    versions.flat_map(|version| &version.identity.dropped_columns).any(|id| id == column)
}

/// The drops that a source's descriptions prove.
pub struct DescribedDrops<'a> {
    versions: &'a [TableDescription],
    /// The newest version of each table, by its id.
    newest: HashMap<&'a str, &'a TableDescription>,
}

impl<'a> DescribedDrops<'a> {
    /// Takes all descriptions of a schema topic, in any order.
    pub fn new(versions: &'a [TableDescription]) -> Self {
        let mut newest = HashMap::new();
        for version in versions {
            let Some(id) = version.identity.id.as_deref() else { continue };
            let known = newest.entry(id).or_insert(version);
            if version.identity.revision > known.identity.revision {
                *known = version;
            }
        }
        Self { versions, newest }
    }

    /// Returns true if this table or column was dropped.
    pub fn contains(&self, part: &WithheldPart) -> bool {
        self.is_dropped(Some(&part.table), part.column.as_ref())
    }

    /// Returns true if the table with this id was dropped, or its column with this id.
    fn is_dropped(&self, table: Option<&String>, column: Option<&String>) -> bool {
        let newest = table.and_then(|id| self.newest.get(id.as_str()));
        newest.is_some_and(|newest| proves_drop(newest, column))
    }

    /// Returns true if the columns of `entry`, an item of the source's exclusion list, no longer
    /// exist. That requires that the item has matched at least one column, that all of them were
    /// dropped, and that no existing column is hidden because of the item.
    pub fn have_ended(&self, entry: &Patterns) -> bool {
        let mut has_hidden_a_column = false;
        for TableDescription { table, identity, .. } in self.versions {
            for hidden in identity.hidden.iter().filter(|it| is_matched(table, it, entry)) {
                if !self.is_dropped(identity.id.as_ref(), hidden.id.as_ref()) {
                    return false;
                }
                has_hidden_a_column = true;
            }
        }

        let mut existing = self.newest.values().filter(|table| !table.identity.is_dropped);
        has_hidden_a_column && !existing.any(|table| hides_because_of(table, entry))
    }
}

/// Returns true if `entry` matches a hidden column, or a column whose values could leak through
/// one.
fn hides_because_of(table: &TableDescription, entry: &Patterns) -> bool {
    let hidden = table.identity.hidden.iter();
    let mut causes = hidden.flat_map(|column| column.suspected.iter().chain([column]));
    causes.any(|cause| is_matched(&table.table, cause, entry))
}

/// Returns true if `entry` matches a present or former name of a hidden column of `table`.
fn is_matched(table: &str, column: &HiddenColumn, entry: &Patterns) -> bool {
    // Oracle describes an excluded column without the names that have matched.
    if column.matched.is_empty() {
        return entry.matches(&format!("{table}.{}", column.name));
    }
    column.matched.iter().any(|name| entry.matches(&name.to_string()))
}

/// Returns true if a table's `newest` version shows that the table or this column of it was
/// dropped.
fn proves_drop(newest: &TableDescription, column: Option<&String>) -> bool {
    newest.identity.is_dropped
        || column.is_some_and(|id| newest.identity.dropped_columns.contains(id))
}

/// Adds to `hidden` the columns that were excluded until their drop, while the source reads the
/// changes from before that drop again. `current` is the table's description at `at`.
pub(super) fn keep_excluded(
    history: &SchemaHistory,
    table: &SourceTable<'_>,
    current: &TableDescription,
    at: At<'_>,
    hidden: &mut Vec<HiddenColumn>,
) {
    let versions = history.versions_with_id(table.identity.id.as_deref());
    let Some(newest) = versions.iter().max_by_key(|it| it.identity.revision) else { return };
    // From the newest version on, the dropped columns no longer exist.
    if at >= (newest.from_position.as_str(), newest.from_index) {
        return;
    }

    for (position, column) in table.columns.iter().enumerate() {
        let Some(id) = &column.id else { continue };
        let is_excluded = excluded_entry(hidden, id).is_some();
        if is_excluded || !proves_drop(newest, Some(id)) {
            continue;
        }

        // Use the entry of `current`, so that the stored version still matches. Without one, the
        // last version that had the column shows whether it was excluded at its drop.
        let with_column = versions.iter().filter(|version| has_column(version, id));
        let last = with_column.max_by_key(|version| version.identity.revision);
        let entry = excluded_entry(&current.identity.hidden, id)
            .or_else(|| excluded_entry(&last?.identity.hidden, id));
        if let Some(entry) = entry {
            // The exclusion replaces a mask, and the list stays in the order of the columns.
            hidden.retain(|other| other.id != column.id);
            let name = column.name.clone();
            hidden.push(HiddenColumn { name, position: Some(position), ..entry.clone() });
            hidden.sort_by_key(|column| column.position.unwrap_or(usize::MAX));
        }
    }
}

fn excluded_entry<'a>(hidden: &'a [HiddenColumn], id: &String) -> Option<&'a HiddenColumn> {
    hidden.iter().find(|column| column.is_excluded && column.id.as_ref() == Some(id))
}

/// Returns true if a version has the column with this id, whether it is delivered or hidden.
fn has_column(table: &TableDescription, id: &String) -> bool {
    let hidden = table.identity.hidden.iter().map(|column| &column.id);
    table.columns.iter().map(|column| &column.id).chain(hidden).any(|it| it.as_ref() == Some(id))
}
