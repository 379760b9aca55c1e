//! Tells whether documents that were sent earlier have values that are hidden now. No I/O.
//!
//! Documents are built from the rows in a local file, so a value can outlive a new mask in both.
//! A column is *clear* if its values have arrived without a mask of the source, and *hidden* if the source
//! now masks or excludes it. A *description* has the columns of one version of a table.
//!
//! The JSON of [`SentTable`] is a stored format: fields may only be added.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::schema::is_excluded;
use highwater_connector::TableDescription;
use highwater_keyed_sink::keyed::layer::CopiedTable;
use highwater_sink_task::selection::Selection;
use serde::{Deserialize, Serialize};

/// The ids of the columns whose values have reached the file without a mask of the source.
///
/// The rows of one snapshot can have several versions, so no single description tells this.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct ClearColumns {
    in_file: BTreeSet<String>,
    /// The part of `in_file` that remains once the running snapshot has replaced all earlier rows.
    since_snapshot_began: BTreeSet<String>,
}

impl ClearColumns {
    /// Notes that rows of this version arrive.
    pub(super) fn add_version(&mut self, description: &TableDescription) {
        let hidden = hidden_columns(description);
        for column in &description.columns {
            let id = id_or_name(column.id.as_ref(), &column.name);
            if !hidden.contains_key(&id) {
                self.in_file.insert(id.clone());
                self.since_snapshot_began.insert(id);
            }
        }
    }

    /// [`Self::add_version`] follows before the snapshot's first row, even for a known version.
    pub(super) fn begin_snapshot(&mut self) {
        self.since_snapshot_began.clear();
    }

    /// Forgets the rows that a whole snapshot has replaced. Returns true if some column was clear only
    /// in those rows.
    pub(super) fn end_snapshot(&mut self) -> bool {
        let has_replaced_values = self.in_file != self.since_snapshot_began;
        self.in_file.clone_from(&self.since_snapshot_began);
        has_replaced_values
    }
}

/// The form in which a table's rows are in the documents of a copy.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SentTable {
    id: Option<String>,
    source: String,
    /// A digest of the destination's `where` and `mask`. Empty if it has neither.
    rules: String,
    /// The ids of the columns that the source has delivered without a mask.
    clear_columns: BTreeSet<String>,
}

impl SentTable {
    /// Describes a table of the file.
    pub(super) fn new(table: &CopiedTable, clear: &ClearColumns, selection: &Selection) -> Self {
        let ids = table.columns.iter().map(|it| id_or_name(it.id.as_ref(), &it.name));
        Self {
            id: table.id.clone(),
            source: table.source.clone(),
            rules: rules_of(&table.source, selection),
            clear_columns: ids.filter(|id| clear.in_file.contains(id)).collect(),
        }
    }

    /// Describes, for a message, sent data that the source or the destination's rules hide now.
    pub(super) fn hidden_data(
        &self,
        descriptions: &[TableDescription],
        selection: &Selection,
    ) -> Option<String> {
        let newest = self.newest_version(descriptions)?;
        let hidden = hidden_columns(newest);
        let rules = rules_of(&newest.table, selection);

        let table = &newest.table;
        if let Some(column) = self.clear_columns.iter().find_map(|id| hidden.get(id)) {
            return Some(format!("column {column} of {table}, which is hidden now"));
        }
        // Removing all rules hides nothing, but any other change may.
        let has_new_rules = !rules.is_empty() && rules != self.rules;
        has_new_rules.then(|| format!("rows of {table} from before its present `where` or `mask`"))
    }

    /// Returns true if the source now masks a column that it has delivered without a mask.
    pub(super) fn lacks_mask(&self, descriptions: &[TableDescription]) -> bool {
        let Some(newest) = self.newest_version(descriptions) else { return false };
        // `keyed` removes an excluded column from the rows by itself.
        let mut masked = newest.identity.hidden.iter().filter(|it| !it.is_excluded);
        masked.any(|it| self.clear_columns.contains(&id_or_name(it.id.as_ref(), &it.name)))
    }

    fn newest_version<'a>(
        &self,
        descriptions: &'a [TableDescription],
    ) -> Option<&'a TableDescription> {
        versions_of(descriptions, self.id.as_ref(), &self.source)
            .max_by_key(|it| it.identity.revision)
    }
}

/// Returns true if a table has a column that the source now excludes, and that `keyed` has yet to remove.
pub(super) fn awaits_exclusion(table: &CopiedTable, descriptions: &[TableDescription]) -> bool {
    // `keyed` finds the description only by the table's id.
    let versions =
        descriptions.iter().filter(|it| table.id.is_some() && it.identity.id == table.id);
    let Some(newest) = versions.max_by_key(|it| it.identity.revision) else { return false };
    table.columns.iter().any(|column| is_excluded(&newest.identity, column))
}

/// Returns the names of a table's fields that the source masks now.
pub(super) fn masked_fields(
    table: &CopiedTable,
    descriptions: &[TableDescription],
) -> BTreeSet<String> {
    let versions = versions_of(descriptions, table.id.as_ref(), &table.source);
    let hidden =
        versions.max_by_key(|it| it.identity.revision).map(hidden_columns).unwrap_or_default();
    let masked = table
        .columns
        .iter()
        .filter(|it| hidden.contains_key(&id_or_name(it.id.as_ref(), &it.name)));
    masked.map(|column| column.name.clone()).collect()
}

/// Returns the names of the excluded columns and of those that the source masks, by their ids.
fn hidden_columns(description: &TableDescription) -> BTreeMap<String, String> {
    let hidden = description.identity.hidden.iter();
    hidden.map(|it| (id_or_name(it.id.as_ref(), &it.name), it.name.clone())).collect()
}

/// Returns a digest of the destination's rules for a table. It is empty if a migration has broken a rule,
/// which hides nothing new. A plan rejects a new rule that cannot be applied.
fn rules_of(table: &str, selection: &Selection) -> String {
    let shape = selection.shape_of(table).and_then(Result::ok);
    shape.map(|it| it.fingerprint().to_owned()).unwrap_or_default()
}

/// Returns the descriptions of the table with an id, or else with a name.
fn versions_of<'a>(
    descriptions: &'a [TableDescription],
    id: Option<&String>,
    source: &str,
) -> impl Iterator<Item = &'a TableDescription> {
    descriptions.iter().filter(move |it| match id {
        Some(_) => it.identity.id.as_ref() == id,
        None => it.table == source,
    })
}

fn id_or_name(id: Option<&String>, name: &str) -> String {
    id.map_or(name, String::as_str).to_owned()
}
