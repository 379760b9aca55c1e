//! Updates the stored table schemas from the catalog, at startup and at each periodic check.
//!
//! The replication stream shows a schema change only with the table's next row change. Reading the
//! catalog also detects DDL on idle tables.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::columns::ColumnName;
use highwater_cdc::schema::{At, CHANGES_REPLACED, ObservedColumns, Resolved, SchemaAction};
use highwater_cdc::{Op, SnapshotMark};
use highwater_connector::{
    Bounds, Column, ConnectorError, Parent, SourceItem, TableDescription, TableIdentity,
};

use super::delivery::{Delivery, SnapshotStamp};
use super::describe::{TableObservation, revealed_cause, unproven_cause};
use super::now_us;
use crate::inventory::{Inventory, Table};
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::schema::identity::{dropped_ids, root_of};
use crate::schema::table_schema::{TableDefinition, TableFacts};
use crate::tracking::Notice;
use crate::tracking::checked::CheckedColumns;
use crate::tracking::state::TableState;
use crate::upgrade;

/// The order in which consumers receive the schema changes that one catalog check found.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum SchemaChangeOrder {
    /// A table was dropped. Drops come first, so that another table can take the name.
    Drop,
    Alteration,
    /// A partition was detached or dropped. This change is emitted after column renames, so that
    /// the partition bounds in its record use the new column names.
    Departure,
}

/// The new table schema versions that one catalog check produced. They have been added to the
/// in-memory schema history, but are not yet written to the log.
#[derive(Debug)]
pub(crate) struct Revision<'a> {
    inventory: &'a Inventory,
    stamp: SnapshotStamp,
    position: String,
    versions: Vec<(u32, Resolved)>,
    /// The header with new columns' defaults, by the index of its version.
    defaults: HashMap<usize, (&'static str, Bytes)>,
    /// Whether consumers have already received rows, which a schema change could make stale.
    has_consumers: bool,
    /// Whether the update of some table's schema was postponed to the next catalog check. That
    /// happens if the stored schema is newer than the catalog data of this check.
    pub(crate) is_incomplete: bool,
}

impl<'a> Revision<'a> {
    /// Starts an empty set of schema updates that take effect at the LSN `at`.
    pub(crate) fn new(inventory: &'a Inventory, at: Lsn, has_consumers: bool) -> Self {
        let stamp = SnapshotStamp::new(at, now_us(), SnapshotMark::True);
        let position = stamp.just_before();
        Self {
            inventory,
            stamp,
            position,
            versions: Vec::new(),
            defaults: HashMap::new(),
            has_consumers,
            is_incomplete: false,
        }
    }

    /// Returns the OIDs of the tables that got a new schema version.
    pub(crate) fn tables(&self) -> impl Iterator<Item = u32> {
        self.versions.iter().map(|(oid, _)| *oid)
    }
}

/// Returns the first generated columns that the publication leaves out.
fn omitted_columns(inventory: &Inventory) -> Vec<String> {
    const MAX_NAMED: usize = 50;
    let names = inventory.outputs().flat_map(|table| {
        let generated = table.columns.iter().filter(|column| column.is_generated());
        let omitted = generated.filter(move |column| !inventory.publishes(table, column));
        omitted.map(move |column| format!("{}.{}", table.name, column.name))
    });
    names.take(MAX_NAMED).collect()
}

impl Delivery {
    /// Updates the stored table schemas to match the catalog data in `revision`.
    ///
    /// Also records which tables need a new snapshot, so it must be called before
    /// `Tracker::compare`.
    pub(crate) fn revise(&mut self, revision: &mut Revision<'_>) {
        let inventory = revision.inventory;
        let prefix = self.tracker.header().id_prefix.clone();
        self.described.forget(&inventory.visibility);
        self.omitted_columns = omitted_columns(inventory);
        self.describe_departing(revision);

        let mut due = Vec::new();
        for before in self.output.shared.history.current() {
            let Some(oid) = prefix.oid(before.identity.id.as_deref()) else { continue };
            let table = inventory.tables.get(&oid);
            // The table is postponed if its schema, or its root's, is newer than this catalog data.
            let root = table.filter(|table| self.has_columns(inventory, table));
            let mut tree = [oid].into_iter().chain(root.map(|table| inventory.root(table).oid));
            if tree.any(|oid| self.described.is_after(oid, &inventory.visibility)) {
                revision.is_incomplete = true;
                continue;
            }

            let parent =
                before.identity.parents.first().and_then(|it| prefix.oid(it.id.as_deref()));
            // The outer `Option` says whether the table exists, and the inner one is its present parent.
            let order = match table.map(|table| table.parent.map(|(parent, _)| parent)) {
                None if parent.is_none() => SchemaChangeOrder::Drop,
                Some(now) if now == parent || parent.is_none() => SchemaChangeOrder::Alteration,
                _ => SchemaChangeOrder::Departure,
            };
            due.push((order, oid, before));
        }

        due.sort_by_key(|(order, ..)| *order);
        for (order, oid, before) in due {
            if order == SchemaChangeOrder::Departure {
                self.rename_bounds(revision, oid, &before);
            }
            match inventory.tables.get(&oid) {
                Some(table) if self.has_columns(inventory, table) => {
                    self.describe_checked(revision, table, Some(&before));
                }
                Some(table) => self.describe_place(revision, table, Some(&before)),
                None => {
                    self.restore_root_columns(revision, oid, &before);
                    self.describe_drop(revision, oid, &before);
                }
            }
        }
    }

    /// Creates a first schema version for captured tables that have none.
    ///
    /// A version is created only if consumers must learn of the table, or if the table has
    /// excluded or masked columns. `is_read` returns true for a table that a snapshot is about to
    /// read. The snapshot tells consumers about that table instead.
    pub(crate) fn introduce(
        &mut self,
        revision: &mut Revision<'_>,
        is_read: impl Fn(&TableName) -> bool,
    ) {
        let inventory = revision.inventory;
        let settings = Arc::clone(&self.output.settings);
        let mut new: Vec<&Table> = inventory.captured().collect();
        new.retain(|table| {
            self.output.shared.history.by_id(&self.tracker.table_id(table.oid)).is_none()
        });
        // Parents come before their partitions.
        new.sort_by_key(|table| inventory.lineage(table).count());

        // Without a snapshot, a copy that is already filled would take a table's first schema change
        // for its creation.
        let describes_all = settings.follows_ids && !settings.snapshot.reads_data();

        for table in new {
            let Some(state) = self.tracker.checked(table.oid) else { continue };
            let is_wanted = !settings.is_per_table
                && (describes_all || state.is_announced || self.is_merged_root(inventory, table))
                && !is_read(&table.name);
            if !self.has_columns(inventory, table) {
                if is_wanted && state.is_under_root() {
                    self.describe_place(revision, table, None);
                }
            } else if is_wanted || self.hides_columns(revision, table) {
                self.describe_checked(revision, table, None);
            }
        }
    }

    /// Updates the stored table schemas after a restart, for a changed configuration or a newer
    /// release.
    ///
    /// Applies the current column exclusions and masks. Adds table and column ids to schemas that
    /// Highwater 0.2.0 stored without them. The columns themselves are not updated from the
    /// catalog, because the stream may lag far behind the catalog.
    pub(crate) fn refresh(&mut self, revision: &mut Revision<'_>) {
        let inventory = revision.inventory;
        let position = revision.position.clone();
        let has_rules = !self.output.settings.options.columns.is_empty();
        let outputs =
            self.tracker.tables().filter(|(_, it)| it.is_output() && it.first_seen.is_none());
        let outputs: Vec<_> = outputs.map(|(oid, state)| (oid, state.clone())).collect();

        for (oid, state) in outputs {
            // The newest description can begin after the stored position.
            let history = &self.output.shared.history;
            // A description without an id is from release 0.2.0.
            let legacy =
                history.newest(&state.name.to_string()).filter(|it| it.identity.id.is_none());
            let newest = history.by_id(&self.tracker.table_id(oid)).or(legacy);
            let after_newest = newest.as_ref().map(|it| (&*it.from_position, it.from_index + 1));
            let at = after_newest.unwrap_or_default().max((&*position, self.index));

            let table = inventory.tables.get(&oid);
            let stored = self.previous(oid, &state.name, at);
            let before = match (&stored, table) {
                (Some(stored), _) => TableDescription::clone(stored),
                (None, Some(table)) if has_rules => {
                    CheckedColumns::as_stored(inventory, table, &state)
                }
                _ => continue,
            };

            let name = before.table.parse().unwrap_or_else(|_| state.name.clone());
            let mut origins: Vec<ColumnName> = before.columns.iter().map(origin).collect();
            let mut identity = before.identity.clone();
            if identity.id.is_none() {
                let unproven = upgrade::assign_column_ids(&mut origins, oid, &state, inventory, at);
                if let Some(column) = unproven {
                    self.tracker.note_doubt(oid, None, unproven_cause(&column));
                }
                identity.parents = table.map(|it| self.parents(inventory, it)).unwrap_or_default();
            } else if !has_rules && identity.hidden.is_empty() {
                continue;
            }

            let mut lineage = table.map(|table| inventory.rule_lineage(table)).unwrap_or_default();
            // The stream may not have reached the catalog's ancestors, but their rules apply already.
            let catalog_ancestors =
                std::mem::replace(&mut lineage.ancestors, state.ancestor_names());
            lineage.related.extend(catalog_ancestors);
            let lineage = self.tracker.with_former_parents(&lineage);
            let facts = &TableFacts { lineage, ..TableFacts::default() };
            let columns = before.columns;
            let observed =
                ObservedColumns { columns, keys_certain: true, nulls_certain: true, identity };
            let mut shape = TableObservation { oid, name: &name, observed, origins, facts };
            let followed = self.follow(&mut shape, at);

            // A new description would no longer show that the column was hidden, so the need for a snapshot is
            // stored first.
            if let Some(column) = followed.revealed.first() {
                self.tracker.note_doubt(oid, None, revealed_cause(column));
            } else if stored.is_some()
                || !followed.hidden.is_empty() && self.output.topic(&name).is_ok()
            {
                self.add_version(revision, shape, at);
            }
        }
    }

    /// Appends the schema records and `ddl` records that one catalog check produced.
    ///
    /// Call this before writing the table state from the same check. Otherwise a crash between the
    /// two could lose these records.
    ///
    /// # Errors
    /// When a record cannot be built.
    pub(crate) fn write_revision(
        &mut self,
        revision: &Revision<'_>,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        for (index, (oid, resolved)) in revision.versions.iter().enumerate() {
            let first = items.len();
            self.announce(*oid, resolved, &revision.stamp, items)?;
            if let Some(SourceItem::Record(ddl)) = items.get_mut(first) {
                ddl.headers.extend(revision.defaults.get(&index).cloned());
            }
        }
        Ok(())
    }

    /// Reports that some changes of a table were not delivered, and that a snapshot replaces them.
    ///
    /// Logs a warning. If all tables share one topic (the trail), also appends a gap record that
    /// informs consumers.
    ///
    /// # Errors
    /// When the record cannot be built.
    pub(crate) fn report_omission(
        &mut self,
        name: &TableName,
        reason: &str,
        at: Lsn,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some(description) = self.newest(name) else { return Ok(()) };
        let what = format!("{reason}; a snapshot replaces the changes that were not delivered");
        if !self.output.is_per_table() {
            let table = self.output.bare_table(&description)?;
            let op = Op::Gap { code: CHANGES_REPLACED, what: &what };
            self.mark(&table, op, &SnapshotStamp::new(at, now_us(), SnapshotMark::True), items)?;
        }
        tracing::warn!(code = crate::error::code::TABLE_CHANGED, "{what}");

        // After a lost slot, the snapshot makes a copy whole. Any other consumer has missed events.
        let settings = &self.output.settings;
        let has_only_copies = settings.follows_ids && !settings.needs_events;
        let is_handled = has_only_copies && self.tracker.offset.has_lost_changes();
        self.note(if is_handled {
            Notice::Handled(what.into())
        } else {
            Notice::Warning(what.into())
        });
        Ok(())
    }

    /// Returns the newest schema version of the table called `name`. If no table has that name now,
    /// returns the version of the last table that had it.
    pub(crate) fn newest(&self, name: &TableName) -> Option<Arc<TableDescription>> {
        let history = &self.output.shared.history;
        let text = name.to_string();
        let mut outputs =
            self.tracker.tables().filter(|(_, it)| it.is_output() && it.name == *name);
        let own = outputs.find_map(|(oid, _)| history.by_id(&self.tracker.table_id(oid)));
        own.filter(|own| own.table == text).or_else(|| history.newest(&text))
    }

    /// Returns true if `description` is the schema of a partitioned table that consumers rebuild
    /// from its partitions.
    ///
    /// With `consumers.follow.ids`, each partition is delivered under its own name, and consumers
    /// merge the partitions into one table.
    pub(crate) fn describes_merged_root(&self, description: &TableDescription) -> bool {
        let oid = self.tracker.header().id_prefix.oid(description.identity.id.as_deref());
        let is_root = |state: &TableState| {
            state.is_partitioned
                && !state.is_output()
                && !state.is_under_root()
                && description.table == state.name.to_string()
        };
        self.output.settings.follows_ids
            && !self.output.is_per_table()
            && oid.and_then(|oid| self.tracker.table(oid)).is_some_and(is_root)
    }

    /// Returns true if `table` is a top-level partitioned table that consumers rebuild from its
    /// partitions.
    ///
    /// With `consumers.follow.ids`, each partition is delivered under its own name, and consumers
    /// merge the partitions into one table.
    fn is_merged_root(&self, inventory: &Inventory, table: &Table) -> bool {
        self.output.settings.follows_ids
            && table.is_captured
            && table.partitioned
            && table.parent.is_none()
            && table.published.is_some()
            && inventory.output_of(table).is_none()
    }

    /// Returns true if the table's stored schema must include its columns, rather than only its
    /// name and parents.
    fn has_columns(&self, inventory: &Inventory, table: &Table) -> bool {
        inventory.output_of(table).is_some_and(|output| output.oid == table.oid)
            || self.is_merged_root(inventory, table)
    }

    fn parents(&self, inventory: &Inventory, table: &Table) -> Vec<Parent> {
        let prefix = &self.tracker.header().id_prefix;
        prefix.parents(&inventory.ancestors(table), &inventory.places(table))
    }

    fn checked_facts(
        &self,
        inventory: &Inventory,
        table: &Table,
        columns: &CheckedColumns,
    ) -> TableFacts {
        let lineage = self.tracker.with_former_parents(&inventory.rule_lineage(table));
        let facts = columns.facts(table, self.output.settings.modes.is_some());
        TableFacts { lineage, ..facts }
    }

    fn hides_columns(&self, revision: &Revision<'_>, table: &Table) -> bool {
        if self.output.settings.options.columns.is_empty() {
            return false;
        }
        let checked = CheckedColumns::of(revision.inventory, table);
        let facts = &self.checked_facts(revision.inventory, table, &checked);
        let observed = ObservedColumns { columns: checked.columns, ..ObservedColumns::default() };
        let mut shape = TableObservation {
            oid: table.oid,
            name: &table.name,
            observed,
            origins: checked.origins,
            facts,
        };
        !self.follow(&mut shape, (&revision.position, self.index)).hidden.is_empty()
    }

    /// Returns true if another table has used the table name in `before` since that schema version
    /// was stored.
    ///
    /// Returns false if the other table's schema is newer than the catalog data in `inventory`.
    fn was_name_reused(&self, inventory: &Inventory, before: &TableDescription) -> bool {
        let prefix = &self.tracker.header().id_prefix;
        let holder = self.output.shared.history.newest(&before.table);
        let other = holder.filter(|holder| holder.identity.id != before.identity.id);
        let oid = other.and_then(|other| prefix.oid(other.identity.id.as_deref()));
        oid.is_some_and(|oid| !self.described.is_after(oid, &inventory.visibility))
    }

    /// Adds a schema version from the catalog's columns, unless `before` already matches them.
    fn describe_checked(
        &mut self,
        revision: &mut Revision<'_>,
        table: &Table,
        before: Option<&TableDescription>,
    ) {
        let inventory = revision.inventory;
        let name = &table.name;
        let checked = CheckedColumns::of(inventory, table);
        let parents = self.parents(inventory, table);
        let was_reused = before.is_some_and(|before| self.was_name_reused(inventory, before));
        let is_current = |before: &TableDescription| {
            !was_reused
                && before.table == name.to_string()
                && before.identity.parents == parents
                && checked.equal(before)
        };

        // A table that cannot have its topic must leave no description, which a restart would trust.
        if before.is_some_and(is_current) || self.output.topic(name).is_err() {
            return;
        }

        let facts = &self.checked_facts(inventory, table, &checked);
        let CheckedColumns { columns, origins, dropped } = checked;
        let dropped_columns = dropped_ids(inventory.root(table).oid, &dropped, before, &origins);
        let identity = TableIdentity { parents, dropped_columns, ..TableIdentity::default() };
        let observed =
            ObservedColumns { columns, keys_certain: true, nulls_certain: true, identity };
        let shape = TableObservation { oid: table.oid, name, observed, origins, facts };
        let position = revision.position.clone();
        self.add_version(revision, shape, (&position, self.index));
    }

    fn add_version(
        &mut self,
        revision: &mut Revision<'_>,
        shape: TableObservation<'_>,
        at: At<'_>,
    ) {
        let TableObservation { oid, name, facts, .. } = shape;
        let version = self.resolve(shape, at);
        let description = &*version.resolved.description;
        let rules = &version.rules;
        if let values @ [_, ..] = revision.inventory.missing_values_of(oid)
            && let Ok(table) = self.output.table(TableDefinition {
                name,
                description,
                relation: None,
                facts,
                rules,
            })
            && let Some(header) =
                self.announce_defaults(oid, &version.resolved, &table, values, revision.stamp.lsn)
        {
            revision.defaults.insert(revision.versions.len(), header);
        }

        if let Some(cause) = version.doubt
            && revision.has_consumers
        {
            self.tracker.note_doubt(oid, None, cause);
        }
        self.push_version(revision, oid, version.resolved);
    }

    /// Adds a resolved version to the revision, if it is new or has a change to announce.
    fn push_version(&mut self, revision: &mut Revision<'_>, oid: u32, resolved: Resolved) {
        if resolved.fresh || resolved.change.is_some() {
            // A table's next description must begin after this one.
            self.index += 1;
            revision.versions.push((oid, resolved));
        }
    }

    /// Returns true if dropped tables and partitions are reported to consumers. They are not
    /// reported if the connector skips deletes, because consumers are then meant to keep all rows.
    fn reports_removals(&self) -> bool {
        !self.output.settings.skipped.delete
    }

    /// Stores a schema version for a dropped partition that has the current columns of its
    /// partitioned table.
    ///
    /// Some consumers merge all partitions into one table. Without this version, that table would
    /// keep the columns that the partition had at its last change.
    fn restore_root_columns(
        &mut self,
        revision: &mut Revision<'_>,
        oid: u32,
        before: &TableDescription,
    ) {
        let inventory = revision.inventory;
        let root = root_of(before).and_then(|root| inventory.tables.get(&root));
        let root = root.filter(|root| self.is_merged_root(inventory, root));
        let Some(root) = root else { return };
        let Ok(name) = before.table.parse::<TableName>() else { return };

        let checked = CheckedColumns::of(inventory, root);
        let is_current = |old: &Column| {
            checked.columns.iter().any(|new| new.id == old.id && new.name == old.name)
        };
        if before.columns.iter().all(is_current) && before.columns.len() == checked.columns.len() {
            return;
        }

        let mut facts = self.checked_facts(inventory, root, &checked);
        facts.lineage.ancestors = vec![root.name.clone()];
        facts.lacks_key = false;
        let CheckedColumns { mut columns, origins, dropped } = checked;
        for column in &mut columns {
            column.key |= before.columns.iter().any(|old| old.key && old.id == column.id);
        }

        let newest = self.output.shared.history.by_id(&self.tracker.table_id(oid));
        let identity = TableIdentity {
            parents: newest.map(|newest| newest.identity.parents.clone()).unwrap_or_default(),
            dropped_columns: dropped_ids(root.oid, &dropped, Some(before), &origins),
            ..TableIdentity::default()
        };
        let observed =
            ObservedColumns { columns, keys_certain: true, nulls_certain: true, identity };
        let shape = TableObservation { oid, name: &name, observed, origins, facts: &facts };
        let position = revision.position.clone();
        self.add_version(revision, shape, (&position, self.index));
    }

    fn describe_drop(&mut self, revision: &mut Revision<'_>, oid: u32, before: &TableDescription) {
        // This clears the table's warning.
        self.warn_about_columns(oid, &[]);
        if !self.reports_removals() {
            return;
        }
        let id = before.identity.id.as_deref();
        let at = (&*revision.position, self.index);
        if let Some(resolved) = self.output.shared.history.drop_table(&before.table, id, at) {
            self.push_version(revision, oid, resolved);
        }
    }

    /// Updates the list of parent tables in a table's stored schema. Used for tables whose own name
    /// does not appear in change records.
    ///
    /// If the table is a partition that is published under the name of its partitioned table, the
    /// schema is stored without columns.
    fn describe_place(
        &mut self,
        revision: &mut Revision<'_>,
        table: &Table,
        before: Option<&TableDescription>,
    ) {
        let mut place = before.cloned().unwrap_or_default();
        place.identity.parents = self.parents(revision.inventory, table);
        if revision.inventory.output_of(table).is_some() {
            place.table = table.name.to_string();
            place.columns = Vec::new();
        } else if before.is_none_or(|before| before.identity.parents.is_empty()) {
            return;
        }

        if before != Some(&place) && self.reports_removals() && !self.output.is_per_table() {
            self.add_place(revision, table.oid, place, true);
        }
    }

    /// Adds a schema version that changes only the table's name or its parents. If `is_change` is
    /// false, the version produces no `ddl` record.
    fn add_place(
        &mut self,
        revision: &mut Revision<'_>,
        oid: u32,
        place: TableDescription,
        is_change: bool,
    ) {
        let TableDescription { table, columns, identity, .. } = place;
        let identity = TableIdentity { id: Some(self.tracker.table_id(oid)), ..identity };
        let observed =
            ObservedColumns { columns, keys_certain: true, nulls_certain: true, identity };
        let mut resolved =
            self.output.shared.history.resolve(&table, observed, (&revision.position, self.index));

        // Consumers receive only the actions on the table itself, and no record if none is left.
        resolved.change.take_if(|change| {
            change.actions.retain(is_about_table);
            !is_change || change.actions.is_empty()
        });
        self.push_version(revision, oid, resolved);
    }

    /// Stores a first schema version for each detached or dropped partition that has none.
    ///
    /// The version has the partition's former parents and bounds. The `ddl` record for the removal
    /// is derived from it.
    fn describe_departing(&mut self, revision: &mut Revision<'_>) {
        if self.output.is_per_table() || !self.reports_removals() {
            return;
        }

        let inventory = revision.inventory;
        let prefix = &self.tracker.header().id_prefix;
        // True for a partition without a description that has left a root which still exists.
        let has_left = |(oid, old): &(u32, &TableState)| {
            if old.first_seen.is_some() || old.is_partitioned {
                return false;
            }

            let parents = |table| inventory.places(table).into_iter().map(|place| place.parent);
            let has_stayed = |table| parents(table).eq(old.places.iter().map(|place| place.parent));
            old.published_as.is_some_and(|root| inventory.tables.contains_key(&root))
                && !inventory.tables.get(oid).is_some_and(has_stayed)
                && self.output.shared.history.by_id(&prefix.table_id(*oid)).is_none()
        };
        let place = |(oid, old): (u32, &TableState)| {
            let mut place = TableDescription { table: old.name.to_string(), ..Default::default() };
            place.identity.parents = prefix.parents(&old.ancestor_names(), &old.places);
            (oid, place)
        };

        let departing: Vec<_> = self.tracker.tables().filter(has_left).map(place).collect();
        for (oid, place) in departing {
            self.add_place(revision, oid, place, false);
        }
    }

    /// Updates the stored schema of a detached or dropped partition with the current names of its
    /// former parents and of their partition key columns.
    fn rename_bounds(&mut self, revision: &mut Revision<'_>, oid: u32, before: &TableDescription) {
        let mut place = before.clone();
        for parent in &mut place.identity.parents {
            let parent_oid = self.tracker.header().id_prefix.oid(parent.id.as_deref());
            let Some(now) = parent_oid.and_then(|oid| revision.inventory.tables.get(&oid)) else {
                continue;
            };
            parent.table = now.name.to_string();
            match (&mut parent.bounds, now.partition_key.first()) {
                (Some(Bounds::List { column, .. }), Some(name)) => column.clone_from(name),
                (Some(Bounds::Range { columns, .. }), Some(_)) => {
                    columns.clone_from(&now.partition_key)
                }
                _ => {}
            }
        }

        if place != *before {
            self.add_place(revision, oid, place, false);
        }
    }
}

fn origin(column: &Column) -> ColumnName {
    ColumnName { id: column.id.clone(), name: column.name.clone(), ..ColumnName::default() }
}

const fn is_about_table(action: &SchemaAction) -> bool {
    matches!(
        action,
        SchemaAction::TableCreated
            | SchemaAction::TableRenamed { .. }
            | SchemaAction::TableReplaced { .. }
            | SchemaAction::PartitionDetached { .. }
            | SchemaAction::PartitionAttached
            | SchemaAction::ParentRenamed { .. }
    )
}
