//! Assigns versions to table definitions, and tracks tables across renames (rules R4 and R9).
//!
//! Reading the same part of the database's log again must yield the same versions and schema
//! changes. A schema change inside a transaction counts as an event, so it shifts the indexes of
//! the later events.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_connector::{Column, TableDescription, TableIdentity};
use sha2::{Digest, Sha256};

use super::described_types::DescribedTypes;
use super::difference::{SchemaAction, SchemaChange, is_same_column};
use crate::generated::Inputs;

/// A point in the source database's log: the position as sortable text, and the index of the event
/// at that position.
pub type At<'a> = (&'a str, u64);

/// Generates an id for a table or column to which the database gives none, by hashing `origin`.
///
/// `origin` must be unique to the object, and the same whenever the log is read again. An example
/// is a log position and a name.
pub fn new_id(origin: &[&str]) -> String {
    let mut hash = Sha256::new();
    for part in origin {
        hash.update(part.as_bytes());
        hash.update([0]);
    }
    base16ct::lower::encode_string(&hash.finalize()[..8])
}

/// A table's columns, as the source observed them.
#[derive(Clone, Debug, Default)]
pub struct ObservedColumns {
    /// The columns, in the table's order.
    pub columns: Vec<Column>,
    /// Whether the columns' `key` flags are known to be correct at this log position.
    ///
    /// It is false if they come from the current catalog. A difference in those flags alone then
    /// does not create a new table version.
    pub keys_certain: bool,
    /// Whether the columns' `nullable` flags are reliable. If false, they are copied from the
    /// table's previous version.
    pub nulls_certain: bool,
    /// The table's id, partition parents, dropped columns and hidden columns. `SchemaHistory` fills
    /// in the `revision` field.
    pub identity: TableIdentity,
}

/// The result of looking up a table's definition at a log position: the matching version, and what
/// changed if that version starts there.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// The table's definition at the requested log position.
    pub description: Arc<TableDescription>,
    /// Whether the description is new and must be stored.
    pub fresh: bool,
    /// The table's previous definition, which has the old name after a rename. It is set only if
    /// `description` takes effect exactly at the requested log position.
    pub before: Option<Arc<TableDescription>>,
    /// The schema change to send to consumers. It is set only if `description` takes effect exactly
    /// at the requested log position.
    ///
    /// It is `None` if the new version only adds ids to a description that release 0.2.0 stored.
    pub change: Option<SchemaChange>,
}

/// All known versions of the definitions of a connector's tables, indexed by table name and by
/// table id.
#[derive(Clone, Debug, Default)]
pub struct SchemaHistory {
    by_name: HashMap<String, Vec<Arc<TableDescription>>>,
    by_id: HashMap<String, Vec<Arc<TableDescription>>>,
    /// The ids of the tables that have a version with hidden columns.
    hiding: BTreeSet<String>,
}

impl SchemaHistory {
    /// Builds the history from the table descriptions stored in the schema topic.
    pub fn new(stored: Vec<TableDescription>) -> Self {
        let mut tables = Self::default();
        for description in stored {
            tables.insert(Arc::new(description));
        }
        tables
    }

    /// Returns true if the history has any version of a table named `table`.
    pub fn knows(&self, table: &str) -> bool {
        self.by_name.contains_key(table)
    }

    /// Returns every table name in the history, including former names and the names of dropped
    /// tables.
    pub fn tables(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().map(String::as_str)
    }

    /// Returns the newest definition stored under the name `table`, even if that table was later
    /// renamed or dropped.
    pub fn newest(&self, table: &str) -> Option<Arc<TableDescription>> {
        self.holders(table).max_by_key(|described| described.version).cloned()
    }

    /// Returns the newest version of the table with this id, under any name.
    pub fn by_id(&self, id: &str) -> Option<Arc<TableDescription>> {
        self.versions_with_id(Some(id))
            .iter()
            .max_by_key(|described| described.identity.revision)
            .cloned()
    }

    /// Returns the log position at which the table with this id was first described.
    pub fn first_position(&self, id: &str) -> Option<&str> {
        self.versions_with_id(Some(id)).iter().map(|it| it.from_position.as_str()).min()
    }

    /// Returns the newest definition of each table that is not known to be dropped, sorted by name.
    ///
    /// A table whose name another table has taken stays listed under that name until its own rename
    /// or drop is recorded.
    pub fn current(&self) -> Vec<Arc<TableDescription>> {
        let unidentified = self.tables().filter_map(|table| self.newest(table));
        let unidentified = unidentified.filter(|described| described.identity.id.is_none());
        let mut current: Vec<_> = self
            .newest_by_id()
            .chain(unidentified)
            .filter(|described| !described.identity.is_dropped)
            .collect();
        current.sort_by(|a, b| (&a.table, a.version).cmp(&(&b.table, b.version)));
        current
    }

    /// Returns the version of `table` that has the columns `seen` at the log position `at`. If no
    /// stored version matches, a new one is added.
    pub fn resolve(&mut self, table: &str, seen: ObservedColumns, at: At<'_>) -> Resolved {
        self.resolve_typed(table, seen, Inputs::default(), DescribedTypes::default(), at)
    }

    /// Does what [`Self::resolve`] does, and stores the `inputs` of generated columns and the `types`
    /// if a version begins. New inputs begin a version without a schema change.
    pub fn resolve_typed(
        &mut self,
        table: &str,
        mut seen: ObservedColumns,
        inputs: Inputs,
        types: DescribedTypes,
        at: At<'_>,
    ) -> Resolved {
        conceal_bounds(&mut seen.identity);
        let previous = self.previous(table, seen.identity.id.as_deref(), at);

        // The version in force still applies if nothing has changed.
        let is_current = |described: &&Arc<TableDescription>| {
            matches_observed(described, table, &seen)
                && !self.proves_late_drop(described, &seen)
                && !self.has_lost_name(described, at)
                && (inputs.are_in(described) || self.is_replayed(described, at))
        };
        if let Some(description) = previous.as_ref().filter(is_current) {
            let description = Arc::clone(description);
            return Resolved { description, fresh: false, before: None, change: None };
        }

        // When the log is read again, the version that begins here is already stored.
        let stored = self
            .beginning(table, at)
            .rfind(|described| matches_observed(described, table, &seen))
            .cloned();
        let fresh = stored.is_none();
        let description =
            stored.unwrap_or_else(|| self.add(table, seen, inputs, types, at, previous.as_deref()));

        // Find the other table, if any, whose name this one takes. It may take back its own former name.
        let regains_name = previous
            .as_ref()
            .is_some_and(|previous| previous.table == table && self.has_lost_name(previous, at));
        let replaced = if regains_name {
            self.named_before(table, at)
        } else {
            self.occupant(table, at).filter(|other| {
                previous.as_ref().is_none_or(|previous| {
                    previous.table != table && other.identity.id != previous.identity.id
                })
            })
        };

        let before = previous.clone().or_else(|| replaced.clone());
        let mut change = SchemaChange::between(before.as_deref(), &description);
        if let Some(other) = replaced
            && previous.is_some()
        {
            let change = change.get_or_insert_with(|| SchemaChange::of(&description, Vec::new()));
            // The action comes second, after the rename. A table that regains its name has no rename.
            let action = SchemaAction::TableReplaced { id: other.identity.id.clone() };
            change.actions.insert(usize::from(!regains_name).min(change.actions.len()), action);
        }
        Resolved { description, fresh, before, change }
    }

    /// Records that a table was dropped at `at`. The table is found by `id`, or by name if there is
    /// no id. Returns `None` if it has no description or was dropped earlier.
    pub fn drop_table(&mut self, table: &str, id: Option<&str>, at: At<'_>) -> Option<Resolved> {
        self.end_table(table, id, at, false)
    }

    /// Records that a table was dropped because an online schema change replaced it with a rebuilt
    /// copy.
    ///
    /// Unlike after [`Self::drop_table`], any new column of the copy is then suspected of being a
    /// renamed excluded or masked column.
    pub fn drop_rebuilt(&mut self, table: &str, id: Option<&str>, at: At<'_>) -> Option<Resolved> {
        self.end_table(table, id, at, true)
    }

    fn end_table(
        &mut self,
        table: &str,
        id: Option<&str>,
        at: At<'_>,
        is_rebuilt: bool,
    ) -> Option<Resolved> {
        let before =
            self.previous(table, id, at).filter(|described| !described.identity.is_dropped)?;
        let mut identity =
            TableIdentity { is_dropped: true, is_rebuilt, ..before.identity.clone() };
        identity.id = identity.id.or_else(|| id.map(str::to_owned));
        identity.is_displaced = self.has_lost_name(&before, at);

        let is_this_drop = |described: &&Arc<TableDescription>| {
            described.identity.is_dropped && described.identity.id == identity.id
        };
        let stored = self.beginning(&before.table, at).find(is_this_drop).cloned();
        let fresh = stored.is_none();
        let columns = before.columns.clone();
        let seen = ObservedColumns { columns, keys_certain: true, nulls_certain: true, identity };

        let description = stored.unwrap_or_else(|| {
            self.add(
                &before.table,
                seen,
                Inputs::default(),
                DescribedTypes::default(),
                at,
                Some(&before),
            )
        });

        let change = SchemaChange::between(Some(&before), &description);
        Some(Resolved { description, fresh, before: Some(before), change })
    }

    /// Returns the newest version of each table that has an id, in no particular order.
    pub(crate) fn newest_by_id(&self) -> impl Iterator<Item = Arc<TableDescription>> {
        self.by_id.keys().filter_map(|id| self.by_id(id))
    }

    /// Returns the table's definition just before the log position `at`. The table is found by
    /// `id`, even if it had another name then. Without an id, it is found by name.
    pub fn previous(
        &self,
        table: &str,
        id: Option<&str>,
        at: At<'_>,
    ) -> Option<Arc<TableDescription>> {
        let named = self.named_before(table, at);
        let named = named.filter(|described| id.is_none() || described.identity.id.is_none());
        match (in_force(self.versions_with_id(id), at), named) {
            // A later description without an id, as release 0.2.0 wrote them, overrides the one found by id.
            (Some(own), Some(named)) if start_position(&named) > start_position(&own) => {
                Some(named)
            }
            (own, named) => own.or(named),
        }
    }

    /// Returns the last definition that was stored under the name `table` before the log position
    /// `at`.
    pub(crate) fn named_before(&self, table: &str, at: At<'_>) -> Option<Arc<TableDescription>> {
        let below = self.holders(table).filter(|described| start_position(described) < at);
        below.max_by_key(|described| (start_position(described), described.version)).cloned()
    }

    /// Returns the definitions stored under the name `table` that take effect exactly at the log
    /// position `at`.
    pub fn beginning<'a>(
        &'a self,
        table: &str,
        at: At<'a>,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<TableDescription>> + use<'a> {
        self.versions_named(table).iter().filter(move |described| start_position(described) == at)
    }

    /// Returns true if an earlier run has passed `at` without beginning a version of the table.
    fn is_replayed(&self, described: &TableDescription, at: At<'_>) -> bool {
        let starts = self
            .versions_with_id(described.identity.id.as_deref())
            .iter()
            .map(|it| start_position(it));
        starts.filter(|start| *start >= at).min().is_some_and(|next| next > at)
    }

    /// Returns true if `seen` confirms the drop of a column that had already disappeared from the
    /// table version `described` without a recorded drop.
    fn proves_late_drop(&self, described: &TableDescription, seen: &ObservedColumns) -> bool {
        let has_column = |version: &TableDescription, id: &String| {
            version.columns.iter().any(|column| column.id.as_ref() == Some(id))
        };
        let versions = self.versions_with_id(described.identity.id.as_deref());
        let earlier = || {
            versions.iter().filter(|version| start_position(version) < start_position(described))
        };
        seen.identity.dropped_columns.iter().any(|id| {
            !described.identity.dropped_columns.contains(id)
                && !has_column(described, id)
                && earlier().any(|version| has_column(version, id))
        })
    }

    /// Returns the definition of the table that had the name `table` just before the log position
    /// `at`. Returns `None` if it had been renamed or dropped by then.
    fn occupant(&self, table: &str, at: At<'_>) -> Option<Arc<TableDescription>> {
        let last = self.named_before(table, at)?;
        let latest =
            in_force(self.versions_with_id(last.identity.id.as_deref()), at).unwrap_or(last);
        Some(latest).filter(|described| described.table == table && !described.identity.is_dropped)
    }

    /// Returns the definitions stored under the name `table`. It skips the drop entries of tables
    /// that had already lost this name to another table.
    fn holders(&self, table: &str) -> impl Iterator<Item = &Arc<TableDescription>> + use<'_> {
        self.versions_named(table).iter().filter(|described| !described.identity.is_displaced)
    }

    /// Returns true if another table had taken the name of the table `described` before the log
    /// position `at`.
    fn has_lost_name(&self, described: &TableDescription, at: At<'_>) -> bool {
        let holder =
            self.named_before(&described.table, at).and_then(|last| last.identity.id.clone());
        holder.is_some() && described.identity.id.is_some() && holder != described.identity.id
    }

    fn versions_named(&self, table: &str) -> &[Arc<TableDescription>] {
        self.by_name.get(table).map_or(&[], Vec::as_slice)
    }

    /// Returns the newest version of each existing table that has or had hidden columns.
    pub(crate) fn hiding(&self) -> impl Iterator<Item = Arc<TableDescription>> {
        self.hiding
            .iter()
            .filter_map(|id| self.by_id(id))
            .filter(|described| !described.identity.is_dropped)
    }

    /// Returns all versions of the table with this id, in no particular order.
    pub(crate) fn versions_with_id(&self, id: Option<&str>) -> &[Arc<TableDescription>] {
        id.and_then(|id| self.by_id.get(id)).map_or(&[], Vec::as_slice)
    }

    fn insert(&mut self, description: Arc<TableDescription>) {
        if let Some(id) = &description.identity.id {
            self.by_id.entry(id.clone()).or_default().push(Arc::clone(&description));
            if !description.identity.hidden.is_empty() {
                self.hiding.insert(id.clone());
            }
        }
        self.by_name.entry(description.table.clone()).or_default().push(description);
    }

    /// Stores the columns `seen` as a new version of `table`, and returns its description.
    fn add(
        &mut self,
        table: &str,
        seen: ObservedColumns,
        inputs: Inputs,
        types: DescribedTypes,
        at: At<'_>,
        before: Option<&TableDescription>,
    ) -> Arc<TableDescription> {
        let (position, index) = at;
        let seen = carry_over(seen, before);
        // Revisions count the versions of an id from 1. A table without an id has revision 0.
        let newest = seen.identity.id.as_ref().map(|id| self.by_id(id));
        let revision = newest.map_or(0, |newest| {
            newest.map_or(1, |described| described.identity.revision.saturating_add(1))
        });
        let last_version =
            self.versions_named(table).iter().map(|described| described.version).max();

        let mut description = TableDescription {
            table: table.to_owned(),
            version: last_version.unwrap_or(0).saturating_add(1),
            from_position: position.to_owned(),
            from_index: index,
            columns: seen.columns,
            identity: TableIdentity { revision, ..seen.identity },
            notes: before.into_iter().fold(inputs, Inputs::with).notes(),
        };
        before
            .into_iter()
            .fold(types, DescribedTypes::with)
            .reviewable()
            .labelled()
            .store_in(&mut description);

        let description = Arc::new(description);
        self.insert(Arc::clone(&description));
        description
    }
}

/// Returns the log position at which a table version takes effect.
fn start_position(description: &TableDescription) -> At<'_> {
    (&description.from_position, description.from_index)
}

/// Returns the last of a table's `versions` that took effect before the log position `at`.
fn in_force(versions: &[Arc<TableDescription>], at: At<'_>) -> Option<Arc<TableDescription>> {
    let below = versions.iter().filter(|described| start_position(described) < at);
    below.max_by_key(|described| (start_position(described), described.identity.revision)).cloned()
}

/// Returns true if a stored version describes the observed table. Ids and key flags count only where they are known.
fn matches_observed(described: &TableDescription, table: &str, seen: &ObservedColumns) -> bool {
    let stored = &described.identity;
    let observed = &seen.identity;
    let same = |(described, column): (&Column, &Column)| {
        (column.id.is_none() || described.id == column.id)
            && (described.key == column.key || !seen.keys_certain)
    };
    described.table == table
        && !stored.is_dropped
        && (observed.id.is_none() || stored.id == observed.id)
        && stored.parents == observed.parents
        && stored.hidden == observed.hidden
        && stored.cascades == observed.cascades
        && has_same_names_and_types(&described.columns, &seen.columns)
        && described.columns.iter().zip(&seen.columns).all(same)
}

fn has_same_names_and_types(described: &[Column], seen: &[Column]) -> bool {
    described.len() == seen.len()
        && described
            .iter()
            .zip(seen)
            .all(|(old, new)| old.name == new.name && old.type_id == new.type_id)
}

/// Removes partition bounds whose partition key includes a hidden column, because the bounds would
/// reveal its values (rule R10).
fn conceal_bounds(identity: &mut TableIdentity) {
    let TableIdentity { parents, hidden, .. } = identity;
    let is_hidden = |name: &String| hidden.iter().any(|column| column.name == *name);
    for parent in parents {
        parent.bounds.take_if(|bounds| bounds.columns().iter().any(is_hidden));
    }
}

/// Fills in what the source could not observe from the table's previous version, `before`.
///
/// It copies the key and nullability flags if they are uncertain, and adds the ids of previously
/// dropped columns.
fn carry_over(mut seen: ObservedColumns, before: Option<&TableDescription>) -> ObservedColumns {
    let Some(before) = before else { return seen };
    // If the names and types are unchanged, the key must not be taken from the current catalog.
    let keeps_key = !seen.keys_certain && has_same_names_and_types(&before.columns, &seen.columns);
    for column in &mut seen.columns {
        let Some(described) =
            before.columns.iter().find(|described| is_same_column(described, column))
        else {
            continue;
        };
        if keeps_key {
            column.key = described.key;
        }
        if !seen.nulls_certain {
            column.nullable = described.nullable && !column.key;
        }
    }

    let dropped = &mut seen.identity.dropped_columns;
    dropped.extend_from_slice(&before.identity.dropped_columns);
    dropped.sort();
    dropped.dedup();
    seen
}
