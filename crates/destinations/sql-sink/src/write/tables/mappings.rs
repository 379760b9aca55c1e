//! Reads, stores and searches the mappings from source tables to their target tables.

use std::collections::BTreeMap;

use crate::error::Result;
use crate::shared::evolve::{MappedPartition, Scopes, TableMapping};
use crate::shared::record::{Shape, TableName};
use crate::shared::settings::Settings;
use crate::shared::sql::{Binding, Table};
use crate::shared::target::{SKIPPED, StateChange};
use crate::write::session::WriteSession;

/// The mappings that are stored in the target, as one writer has last read or written them.
#[derive(Default)]
pub(crate) struct MappingStore {
    by_id: BTreeMap<String, TableMapping>,
}

impl MappingStore {
    #[cfg(test)]
    pub(crate) fn of(mappings: impl IntoIterator<Item = TableMapping>) -> Self {
        Self { by_id: mappings.into_iter().map(|mapping| (mapping.id.clone(), mapping)).collect() }
    }

    pub(crate) fn by_id(&self) -> &BTreeMap<String, TableMapping> {
        &self.by_id
    }

    /// Returns the mappings in the order of their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &TableMapping> {
        self.by_id.values()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub(crate) fn get(&self, id: &str) -> Option<&TableMapping> {
        self.by_id.get(id)
    }

    /// Returns the mapping of a shape's source table.
    pub(crate) fn for_shape(&self, shape: &Shape) -> Option<&TableMapping> {
        self.get(&shape.identity.as_ref()?.table_id)
    }

    /// Returns the mapping of another source table (not `own_id`) that uses the target table
    /// `name`. If there are several, one whose source table still exists is preferred.
    pub(crate) fn occupant(&self, name: &TableName, own_id: &str) -> Option<&TableMapping> {
        let uses_name = |other: &&TableMapping| {
            other.table == *name && other.id != own_id && other.member.is_none()
        };
        self.iter().filter(uses_name).min_by_key(|other| other.is_dropped)
    }

    /// Returns true if another source table (not `own_id`) still needs the target table `name`.
    pub(crate) fn is_taken(&self, name: &TableName, own_id: &str) -> bool {
        self.occupant(name, own_id).is_some_and(|other| !other.is_dropped || other.is_held)
    }

    /// Returns true if a mapping shows that the sink has written a shape's source table, or a table
    /// with its name.
    pub(crate) fn has_written(&self, shape: &Shape) -> bool {
        let mut candidates =
            self.for_shape(shape).into_iter().chain(self.occupant(&shape.table, ""));
        candidates.any(|mapping| !mapping.columns.is_empty())
    }

    /// Returns true if the drop of the target table `name` waits for consent.
    pub(crate) fn is_held(&self, name: &TableName) -> bool {
        self.iter().any(|mapping| mapping.is_held && mapping.table == *name)
    }

    pub(crate) fn is_adopted(&self, id: &str) -> bool {
        self.get(id).is_some_and(|mapping| mapping.is_adopted)
    }

    /// Returns true if the marker of `table` proves that it is the copy of a source table.
    pub(crate) fn is_copy(&self, table: &Table) -> bool {
        self.iter().any(|mapping| mapping.recognizes(table) == Some(true))
    }

    /// Returns the mapping of a shape's table, if a schema change to `shape` concerns only that
    /// table's columns. Renames, drops and partitions can involve other tables.
    pub(crate) fn sole_subject(&self, shape: &Shape) -> Option<&TableMapping> {
        let identity = shape.identity.as_ref()?;
        let mapping = self.get(&identity.table_id)?;

        let involves_no_other_table = identity.root.is_none()
            && identity.partition.is_none()
            && identity.former_parents.is_none()
            && identity.replaces.is_none()
            && !identity.is_dropped;
        let keeps_name = mapping.table == shape.table
            && mapping.wanted == shape.table
            && mapping.origin == shape.source;

        (involves_no_other_table && keeps_name && mapping.has_own_table()).then_some(mapping)
    }

    /// Returns the partitions whose rows are in the target table of the source table `root_id`.
    pub(crate) fn members<'a>(
        &'a self,
        root_id: &'a str,
    ) -> impl Iterator<Item = &'a MappedPartition> {
        self.iter()
            .filter(|mapping| !mapping.is_dropped)
            .filter_map(|mapping| mapping.member.as_ref())
            .filter(move |member| member.partition.root == root_id)
    }

    /// Returns the builder of the conditions that select a partition's rows in `table`, the target
    /// table of `root_id`.
    pub(crate) fn scopes<'a>(
        &'a self,
        settings: &'a Settings,
        root_id: &'a str,
        table: &'a Table,
    ) -> Option<Scopes<'a>> {
        Some(Scopes {
            engine: settings.engine(),
            connector: &settings.connector,
            root: self.get(root_id)?,
            table,
            members: self.members(root_id).collect(),
        })
    }

    /// Returns the mapping of a source table. It is read from the target on each call, because
    /// another task may write the same table. The first call reads all mappings.
    pub(crate) async fn read(
        &mut self,
        session: &mut WriteSession,
        id: &str,
    ) -> Result<Option<TableMapping>> {
        let wanted = if self.is_empty() { None } else { Some(id) };
        for mapping in session.target.mappings(wanted).await? {
            self.by_id.insert(mapping.id.clone(), mapping);
        }
        Ok(self.get(id).cloned())
    }

    /// Reads all mappings, unless some are known.
    pub(crate) async fn read_if_empty(&mut self, session: &mut WriteSession) -> Result<()> {
        if self.is_empty() {
            self.read(session, "").await?;
        }
        Ok(())
    }

    /// Stores a mapping if it has changed, and updates the warning that its table lacks values.
    pub(crate) async fn store(
        &mut self,
        session: &mut WriteSession,
        mapping: &TableMapping,
    ) -> Result<()> {
        let old = self.get(&mapping.id);
        if old == Some(mapping) {
            return Ok(());
        }
        let event = fill_event(old, mapping);

        let mut stored = mapping.clone();
        stored.unfilled.sort();
        stored.unfilled.dedup();
        session.target.store_mapping(&stored).await?;
        self.by_id.insert(mapping.id.clone(), stored);

        if let Some(event) = event {
            self.note_copy(session, mapping, event).await?;
        }
        Ok(())
    }

    /// Applies `change` to the stored states that say whether a mapping's table matches its source.
    pub(crate) async fn note_copy(
        &self,
        session: &mut WriteSession,
        mapping: &TableMapping,
        change: impl Into<StateChange>,
    ) -> Result<()> {
        let change = change.into();
        for name in mapping.state_names(self.iter()) {
            session.target.note_named(name, change.clone()).await?;
        }
        Ok(())
    }

    /// Returns the SQL condition for the rows that a truncate or a snapshot affects, or `None` for
    /// all rows.
    ///
    /// If a partition's rows cannot be identified, the condition selects no row. The target table
    /// is then reported as differing from its source.
    pub(crate) async fn scope(
        &self,
        session: &mut WriteSession,
        binding: &Binding,
    ) -> Result<Option<String>> {
        let Some(partition) = binding.shape.partition() else { return Ok(None) };

        let member =
            self.members(&partition.root).find(|member| member.partition.id == partition.id);
        let scopes = self.scopes(&session.settings, &partition.root, &binding.table);
        let scope = member.zip(scopes).and_then(|(member, scopes)| scopes.rows_of(member));
        if scope.is_some() {
            return Ok(scope);
        }

        session.target.note(&binding.shape, SKIPPED).await?;
        Ok(Some("FALSE".to_owned()))
    }
}

/// Returns the event that raises the warning about missing values if the list `unfilled` has grown,
/// or clears the warning if that list has become empty.
fn fill_event(old: Option<&TableMapping>, new: &TableMapping) -> Option<StateChange> {
    let before = old.map_or(0, |old| old.unfilled.len());
    match new.unfilled.len() {
        0 if before > 0 => Some(StateChange::Filled),
        count if count > before => Some(StateChange::Unfilled),
        _ => None,
    }
}

impl TableMapping {
    /// Returns true if the source table exists, and is the only one that is written to its copy.
    pub(in crate::write) fn has_own_table(&self) -> bool {
        !self.is_dropped && !self.is_shared && self.member.is_none()
    }

    pub(in crate::write) fn has_aside_name(&self) -> bool {
        self.table == self.placeholder_table_name()
    }

    /// Forgets a target table that no longer exists. The mapping keeps the table's name.
    pub(in crate::write) fn forget_copy(&mut self) {
        self.marker = None;
        self.is_created = false;
        self.columns.clear();
    }

    /// Gives up the target table and its name, which another source table can then take.
    pub(in crate::write) fn release_copy(&mut self) {
        self.table = self.placeholder_table_name();
        self.marker = None;
        self.columns.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::record::SourceIdentity;
    use crate::write::test_support::{identity, mapping, partition_mapping, shape, table_name};

    fn dropped(mapping: TableMapping) -> TableMapping {
        TableMapping { is_dropped: true, ..mapping }
    }

    #[test]
    fn the_occupant_of_a_name_is_another_table_and_preferably_a_live_one() {
        let store = MappingStore::of([dropped(mapping("1", "orders")), mapping("2", "orders")]);
        let occupant = |own_id| store.occupant(&table_name("orders"), own_id).unwrap().id.clone();

        assert_eq!(occupant("3"), "2");
        assert_eq!(occupant("2"), "1");
    }

    #[test]
    fn a_dropped_table_keeps_its_name_only_while_it_is_held() {
        let is_taken = |mapping| MappingStore::of([mapping]).is_taken(&table_name("orders"), "2");

        assert!(is_taken(mapping("1", "orders")));
        assert!(!is_taken(dropped(mapping("1", "orders"))));
        assert!(is_taken(TableMapping { is_held: true, ..dropped(mapping("1", "orders")) }));
        assert!(!is_taken(partition_mapping("orders", "1")));
    }

    #[test]
    fn renames_drops_and_replacements_concern_other_tables() {
        let store = MappingStore::of([mapping("1", "orders")]);
        let is_alone = |name, identity| store.sole_subject(&shape(name, identity)).is_some();

        assert!(is_alone("orders", identity("1")));
        assert!(!is_alone("sales", identity("1")));
        assert!(!is_alone("orders", SourceIdentity { is_dropped: true, ..identity("1") }));
        assert!(!is_alone(
            "orders",
            SourceIdentity { replaces: Some("2".to_owned()), ..identity("1") }
        ));
    }

    #[test]
    fn a_partitioned_table_has_one_state_for_each_remaining_partition() {
        let store = MappingStore::of([
            partition_mapping("north", "1"),
            partition_mapping("south", "1"),
            dropped(partition_mapping("west", "1")),
        ]);
        let names = |mapping: TableMapping| -> Vec<String> {
            mapping.state_names(store.iter()).into_iter().map(|name| name.table.table).collect()
        };

        assert_eq!(names(mapping("1", "orders")), ["north", "south"]);
        assert_eq!(names(mapping("2", "users")), ["users"]);
    }

    #[test]
    fn the_warning_about_missing_values_ends_only_with_the_last_of_them() {
        let lacking = |count| TableMapping {
            unfilled: vec![String::new(); count],
            ..TableMapping::default()
        };
        let event = |old, new| fill_event(Some(&lacking(old)), &lacking(new));

        assert_eq!(fill_event(None, &lacking(1)), Some(StateChange::Unfilled));
        assert_eq!(event(1, 2), Some(StateChange::Unfilled));
        assert_eq!(event(2, 1), None);
        assert_eq!(event(1, 0), Some(StateChange::Filled));
        assert_eq!(event(0, 0), None);
    }
}
