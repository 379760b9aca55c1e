//! Compares two versions of a table's definition, matching tables and columns by id so that renames
//! are recognized (rule R9).

use highwater_connector::{Bounds, Column, Parent, TableDescription, TableIdentity};
use serde::{Deserialize, Serialize};

/// A structured description of a change to one table's definition. It is written as the
/// `schema_change` field of a DDL record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SchemaChange {
    /// The table's qualified name after the change.
    pub table: String,
    /// The table's id.
    #[serde(default)]
    pub table_id: Option<String>,
    /// The table's schema version after the change.
    pub version: u32,
    /// The delivered columns after the change. For a dropped table, its last columns.
    pub columns: Vec<Column>,
    /// The partitioned tables that contain the table after the change, starting with its direct
    /// parent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parents: Vec<Parent>,
    /// For a dropped table, whether another table has already taken its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_displaced: bool,
    /// The ids of columns that are excluded or masked now that the table is renamed, but were
    /// delivered before. Consumers should delete the values that they stored for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exposed_columns: Vec<String>,
    /// The individual changes, sorted in the order in which [`SchemaAction`] declares its variants.
    pub actions: Vec<SchemaAction>,
}

/// One difference between two descriptions of a table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the fields are ids, names, and values before and after")]
pub enum SchemaAction {
    /// The table was created, or the connector has seen it for the first time.
    TableCreated,
    /// The table was renamed. `from` is its previous name.
    TableRenamed { from: String },
    /// The table now has a name that belonged to another table, whose id is `id`.
    ///
    /// The other table may still exist. If two tables swap names, a later change reports its
    /// rename.
    TableReplaced { id: Option<String> },
    /// The table was dropped. If it was a partition, its rows are no longer in its parent tables.
    TableDropped,
    /// The table, a partition, was detached, so its rows no longer belong to these partitioned
    /// tables.
    PartitionDetached { parents: Vec<Parent> },
    /// The table was attached as a partition, so its rows now belong to the tables in
    /// `SchemaChange::parents`.
    PartitionAttached,
    /// A partitioned table that contains the table was renamed.
    ParentRenamed { id: Option<String>, from: String, to: String },
    /// The column was dropped from the table.
    ColumnDropped { id: Option<String>, name: String },
    /// The column is no longer included in records, but it may still exist in the database.
    ColumnRemoved { id: Option<String>, name: String, reason: RemovalReason },
    /// A column was renamed. All renames in one schema change take effect at once, so two columns
    /// can swap names.
    ColumnRenamed { id: Option<String>, from: String, to: String },
    /// A column's type changed.
    ColumnRetyped { id: Option<String>, name: String, from: String, to: String },
    /// A column began or ceased to accept NULL.
    NullabilityChanged { id: Option<String>, name: String, nullable: bool },
    /// A column was added to the table's records.
    ColumnAdded { id: Option<String>, name: String, source_type: String },
    /// The table's key columns changed. `from` and `to` are their names before and after the
    /// change.
    KeyChanged { from: Vec<String>, to: Vec<String> },
    /// The order of the table's existing columns changed.
    ColumnsReordered,
    /// An unrecognized action, written by a later release of Highwater.
    #[serde(other)]
    Unknown,
}

/// The reason that a column is missing from a table's new description although it is not known to
/// be dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemovalReason {
    /// A column rule, such as `column.exclude.list`, excludes the column.
    Excluded,
    /// The column is missing, and the source cannot tell whether it was dropped or renamed.
    Unproven,
}

impl SchemaChange {
    /// Returns the change that leads from `before` to `after`, or `None` if consumers see none.
    ///
    /// Tables and columns are paired by id, or by name if either description lacks the id.
    pub fn between(before: Option<&TableDescription>, after: &TableDescription) -> Option<Self> {
        let actions = match before.filter(|before| !before.identity.is_dropped) {
            // The table was already dropped in `before`.
            None if after.identity.is_dropped && before.is_some() => Vec::new(),
            _ if after.identity.is_dropped => vec![SchemaAction::TableDropped],
            Some(before) if is_same_table(before, after) => alterations(before, after),
            Some(before) if before.table == after.table => {
                let id = before.identity.id.clone();
                vec![SchemaAction::TableCreated, SchemaAction::TableReplaced { id }]
            }
            _ => vec![SchemaAction::TableCreated],
        };
        let exposed_columns =
            before.map(|before| exposed_columns(before, after)).unwrap_or_default();
        if actions.is_empty() {
            return None;
        }

        Some(Self { exposed_columns, ..Self::of(after, actions) })
    }

    pub(super) fn of(after: &TableDescription, actions: Vec<SchemaAction>) -> Self {
        Self {
            table: after.table.clone(),
            table_id: after.identity.id.clone(),
            version: after.version,
            columns: after.columns.clone(),
            parents: after.identity.parents.clone(),
            is_displaced: after.identity.is_displaced,
            exposed_columns: Vec::new(),
            actions,
        }
    }

    /// Returns true if the only change is that the table is described for the first time.
    pub fn is_creation(&self) -> bool {
        self.actions == [SchemaAction::TableCreated]
    }

    /// Builds the description of the table after this change. Its log position and its list of
    /// hidden columns are left empty, because a `SchemaChange` does not include them.
    pub fn description(&self) -> TableDescription {
        let dropped = self.actions.iter().filter_map(|action| match action {
            SchemaAction::ColumnDropped { id, .. } => id.clone(),
            _ => None,
        });
        TableDescription {
            table: self.table.clone(),
            version: self.version,
            columns: self.columns.clone(),
            identity: TableIdentity {
                id: self.table_id.clone(),
                parents: self.parents.clone(),
                dropped_columns: dropped.collect(),
                is_dropped: self.actions.contains(&SchemaAction::TableDropped),
                ..TableIdentity::default()
            },
            ..TableDescription::default()
        }
    }
}

/// Returns the ids of the columns that were delivered in `before`, and that are excluded or masked
/// in `after` because a rule matches the table's new name.
pub(crate) fn exposed_columns(before: &TableDescription, after: &TableDescription) -> Vec<String> {
    if before.table == after.table || !is_same_table(before, after) {
        return Vec::new();
    }

    let was_delivered = |id: &String| {
        before.columns.iter().any(|old| old.id.as_ref() == Some(id))
            && before.identity.hidden.iter().all(|old| old.id.as_ref() != Some(id))
    };
    let hidden = after.identity.hidden.iter().filter(|column| {
        let suspects = column.suspected.iter();
        suspects.chain([*column]).any(|cause| !cause.matched.is_empty())
    });
    hidden.filter_map(|column| column.id.clone()).filter(was_delivered).collect()
}

fn is_same_table(before: &TableDescription, after: &TableDescription) -> bool {
    match (&before.identity.id, &after.identity.id) {
        (Some(old), Some(new)) => old == new,
        _ => before.table == after.table,
    }
}

/// Returns true if `old` and `new`, taken from two versions of a table, are the same column.
pub(super) fn is_same_column(old: &Column, new: &Column) -> bool {
    match (&old.id, &new.id) {
        (Some(old), Some(new)) => old == new,
        _ => old.name == new.name,
    }
}

fn alterations(before: &TableDescription, after: &TableDescription) -> Vec<SchemaAction> {
    let mut actions = Vec::new();
    if before.table != after.table {
        actions.push(SchemaAction::TableRenamed { from: before.table.clone() });
    }

    // A description without an id does not say whether its table is a partition.
    if before.identity.id.is_some() && after.identity.id.is_some() {
        actions.extend(partition_actions(&before.identity.parents, &after.identity.parents));
    }
    actions.extend(departed_column_actions(before, after));
    actions.extend(column_actions(&before.columns, &after.columns));
    actions
}

fn partition_actions(before: &[Parent], after: &[Parent]) -> Vec<SchemaAction> {
    let pairs = || before.iter().zip(after);
    if before.len() == after.len() && pairs().all(|(old, new)| is_same_place(old, new)) {
        let renamed = pairs().filter(|(old, new)| old.table != new.table);
        let action = |(old, new): (&Parent, &Parent)| SchemaAction::ParentRenamed {
            id: new.id.clone(),
            from: old.table.clone(),
            to: new.table.clone(),
        };
        return renamed.map(action).collect();
    }

    let mut actions = Vec::new();
    if !before.is_empty() {
        actions.push(SchemaAction::PartitionDetached { parents: before.to_vec() });
    }
    if !after.is_empty() {
        actions.push(SchemaAction::PartitionAttached);
    }
    actions
}

/// Returns true if a partition has the same parent table and the same bounds in `old` and `new`.
///
/// Unknown bounds are treated as equal to any bounds. The names of the partition key's columns are
/// ignored, because they may have been renamed.
fn is_same_place(old: &Parent, new: &Parent) -> bool {
    let is_same_parent = match (&old.id, &new.id) {
        (Some(old), Some(new)) => old == new,
        _ => old.table == new.table,
    };
    is_same_parent
        && match (&old.bounds, &new.bounds) {
            (
                Some(Bounds::Range { from, to, .. }),
                Some(Bounds::Range { from: new_from, to: new_to, .. }),
            ) => from == new_from && to == new_to,
            (Some(Bounds::List { values, .. }), Some(Bounds::List { values: new_values, .. })) => {
                values == new_values
            }
            (
                Some(Bounds::Hash { modulus, remainder, .. }),
                Some(Bounds::Hash { modulus: new_modulus, remainder: new_remainder, .. }),
            ) => modulus == new_modulus && remainder == new_remainder,
            (Some(Bounds::Default { .. }), Some(Bounds::Default { .. })) => true,
            (old, new) => old.is_none() || new.is_none(),
        }
}

/// Returns an action for each column that is gone in `after`: first those known to be dropped, then
/// those that are missing for another reason.
fn departed_column_actions(
    before: &TableDescription,
    after: &TableDescription,
) -> Vec<SchemaAction> {
    let TableIdentity { dropped_columns, hidden, .. } = &after.identity;
    let is_dropped = |id: Option<&String>| id.is_some_and(|id| dropped_columns.contains(id));
    let mut dropped = Vec::new();
    let mut removed = Vec::new();

    for old in &before.columns {
        if after.columns.iter().any(|new| is_same_column(old, new)) {
            continue;
        }

        let id = old.id.clone();
        let name = old.name.clone();
        if is_dropped(id.as_ref()) {
            dropped.push(SchemaAction::ColumnDropped { id, name });
            continue;
        }

        let is_hidden = hidden
            .iter()
            .filter(|hidden| hidden.position.is_some())
            .any(|hidden| if id.is_some() { hidden.id == id } else { hidden.name == name });
        let reason = if is_hidden { RemovalReason::Excluded } else { RemovalReason::Unproven };
        removed.push(SchemaAction::ColumnRemoved { id, name, reason });
    }

    dropped.extend(removed);
    dropped
}

fn column_actions(before: &[Column], after: &[Column]) -> Vec<SchemaAction> {
    let old_index = |new: &Column| before.iter().position(|old| is_same_column(old, new));
    let retained: Vec<(&Column, &Column)> =
        after.iter().filter_map(|new| Some((before.get(old_index(new)?)?, new))).collect();

    let mut actions = Vec::new();
    for (old, new) in retained.iter().filter(|(old, new)| old.name != new.name) {
        let id = new.id.clone();
        let from = old.name.clone();
        let to = new.name.clone();
        actions.push(SchemaAction::ColumnRenamed { id, from, to });
    }

    for (old, new) in retained.iter().filter(|(old, new)| type_of(old) != type_of(new)) {
        let from = old.source_type.clone();
        let to = new.source_type.clone();
        let id = new.id.clone();
        let name = new.name.clone();
        actions.push(SchemaAction::ColumnRetyped { id, name, from, to });
    }

    for (_, new) in retained.iter().filter(|(old, new)| old.nullable != new.nullable) {
        let id = new.id.clone();
        let name = new.name.clone();
        actions.push(SchemaAction::NullabilityChanged { id, name, nullable: new.nullable });
    }

    for new in after.iter().filter(|new| old_index(new).is_none()) {
        let id = new.id.clone();
        let name = new.name.clone();
        let source_type = new.source_type.clone();
        actions.push(SchemaAction::ColumnAdded { id, name, source_type });
    }

    let key = |columns: &[Column]| -> Vec<String> {
        columns.iter().filter(|column| column.key).map(|column| column.name.clone()).collect()
    };
    let from = key(before);
    let to = key(after);
    let retained_key_columns = retained.iter().filter(|(old, new)| old.key && new.key).count();
    if retained_key_columns != from.len() || retained_key_columns != to.len() {
        actions.push(SchemaAction::KeyChanged { from, to });
    }

    if !after.iter().filter_map(old_index).is_sorted() {
        actions.push(SchemaAction::ColumnsReordered);
    }
    actions
}

/// Returns the string used to compare a column's type between table versions. The suffix ` not
/// null`, which some sources add, is removed.
fn type_of(column: &Column) -> &str {
    match column.type_id.as_str() {
        "" => &column.source_type,
        type_id => type_id.strip_suffix(" not null").unwrap_or(type_id),
    }
}
