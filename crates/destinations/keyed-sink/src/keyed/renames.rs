//! Keeps a table's documents available to readers while the source renames the table.
//!
//! A copy that keeps its address only changes its name. Otherwise the former copy is *retired*: it
//! stays, without updates, until the table has been read under its new name. If another table takes
//! the former name first, as in a rebuild that swaps two tables, its snapshot replaces those
//! documents in place. An index under the new name gets the settings of the former one.
//!
//! A table is recognised under any name by its id. The state lists copies by their own names, which
//! follow the destination's renames, and `source` is the name in the source. A *template* is the
//! setting that chooses the address for one name. A copy is *placed* once it exists in the store.
//! A *defect* is a recorded reason why a copy may differ from its table. Applying `REPLACED` to a
//! copy records one, which makes the sink request a snapshot of it.

use highwater_cdc::batch::{DescriptionsByKey, Gap};
use highwater_cdc::schema::SchemaChange;
use highwater_connector::{TableDescription, TableIdentity, schema_topic};
use highwater_sink_task::copy::{CopyEvent, CopyState};

use super::layout::Layout;
use super::saved::CopiedTable;
use super::tables::REPLACED;
use super::writer::KeyedWriter;
use super::{KeyedStore, Opened, Table};
use crate::Result;

impl<S: KeyedStore> KeyedWriter<S> {
    /// Returns the name from which a copy's address is derived. That is its former name if only
    /// that name has a template, so that a rename does not change the application's keys.
    pub(super) fn located_name<'a>(&'a self, name: &'a str) -> &'a str {
        match self.state.tables.get(name).and_then(|table| table.former_name.as_deref()) {
            Some(former) if self.store.has_template(former) && !self.store.has_template(name) => {
                former
            }
            _ => name,
        }
    }

    /// Adds a copy of a new name to the state. It takes over a copy that is already at its address.
    pub(super) async fn add_copy(&mut self, next: &Layout) -> Result<()> {
        let Layout { name, description, .. } = next;
        let former_name = self.former_name_with_template(next).await?;
        let address = self.store.locate(former_name.as_ref().unwrap_or(name), &next.fields).ok();

        // A copy at that address is either this table under its former name, or a renamed table
        // that has kept the template of the name that this one takes.
        let predecessor = self.state.tables.values().find(|it| {
            let has_address = it.is_placed() && Some(&it.copy.address) == address.as_ref();
            has_address && (it.has_id_of(description) || it.former_name.as_ref() == Some(name))
        });

        let mut table = CopiedTable::new(name, description);
        if let Some(predecessor) = predecessor.cloned() {
            table = self.take_over_copy(predecessor, next).await?;
        }

        // A copy that was taken over has left the state. Any other copy of this table has its
        // earlier rows, so the table must be read again.
        let mut others = self.state.tables.values();
        if others.any(|it| it.has_id_of(description) || it.source == description.table) {
            table.state.apply(REPLACED);
        }

        // A copy of the same source table can remain under another name, if the destination's
        // renames have changed.
        let earlier = self.placed_copies(|it| it.source == description.table);
        if let (Some(earlier), Some(address)) = (earlier.first(), address) {
            let wanted = Table::new(name.clone(), next.fields.clone(), address);
            if let Opened::Refused(reason) = self.store.open_successor(earlier, &wanted).await? {
                return Err(S::ERRORS.interrupted(reason));
            }
            self.store.hand_over(earlier, &wanted).await?;
        }
        self.remove_where(|it| it.source == description.table).await?;
        self.state.tables.insert(name.clone(), CopiedTable { former_name, ..table });
        Ok(())
    }

    /// Gives a table's new container the settings of the one that it had before a rename, or before
    /// a change of the templates.
    pub(super) async fn inherit_settings(
        &mut self,
        next: &Layout,
        wanted: &Table,
    ) -> Result<Opened> {
        let earlier = self.placed_copy(&next.name).or_else(|| {
            self.placed_copies(|it| it.has_id_of(&next.description)).into_iter().next()
        });
        match earlier.filter(|it| it.address != wanted.address) {
            Some(earlier) => self.store.open_successor(&earlier, wanted).await,
            None => Ok(Opened::Ready),
        }
    }

    fn placed_copies(&self, is_wanted: impl Fn(&CopiedTable) -> bool) -> Vec<Table> {
        let tables = self.state.tables.values().filter(|it| it.is_placed() && is_wanted(it));
        tables.map(|it| it.copy.clone()).collect()
    }

    /// Returns a former name of the table that has a template, unless the present one has its own.
    async fn former_name_with_template(&mut self, next: &Layout) -> Result<Option<String>> {
        let identity = &next.description.identity;
        if identity.id.is_none() || self.store.has_template(&next.name) {
            return Ok(None);
        }

        // After the store has lost its state, only the source's descriptions know the former names.
        let topic = schema_topic(&self.trail.topic);
        let all =
            self.descriptions.including(&*self.context, &topic, &next.description.key()).await?;
        let described = former_names(all, identity);

        // The names that the table's present copies use come before the described ones.
        let copies = self.state.tables.values();
        let copies = copies.filter(|it| it.has_id_of(&next.description) && !it.is_uncaptured);
        let present = copies.map(|it| self.located_name(&it.copy.name).to_owned());
        let mut names = present.chain(described.iter().map(|source| self.copy_name(source)));
        Ok(names.find(|name| self.store.has_template(name)))
    }

    /// Takes a copy out of the state, and returns it under the name of `next`.
    ///
    /// The result still has its earlier `source` and `id`. `follow` calls `place` after `add_copy`,
    /// and `place` replaces both with those of `next`.
    async fn take_over_copy(
        &mut self,
        mut table: CopiedTable,
        next: &Layout,
    ) -> Result<CopiedTable> {
        self.forget_unconfirmed(&table.copy).await?;
        let earlier_name = std::mem::replace(&mut table.copy.name, next.name.clone());
        self.forget_layouts(&earlier_name);
        self.state.tables.remove(&earlier_name);

        // The documents now belong to the table that has taken the name. The renamed table keeps an
        // entry without documents, whose defect has it read into an address of its own.
        if !table.has_id_of(&next.description) {
            let mut renamed = CopiedTable {
                source: table.source.clone(),
                id: table.id.clone(),
                revision: table.revision,
                ..CopiedTable::default()
            };
            renamed.copy.name.clone_from(&earlier_name);
            renamed.state.apply(REPLACED);
            self.state.tables.insert(earlier_name, renamed);
        }

        // The documents stay readable until a snapshot under the new name replaces them.
        table.state = CopyState::default();
        table.state.apply(REPLACED);
        Ok(table)
    }

    /// Retires the copy of a name that a renamed table has lost.
    pub(super) async fn retire_copy_of(
        &mut self,
        source: &str,
        change: &SchemaChange,
    ) -> Result<()> {
        // Two kinds of copy are removed at once. One without an id could never be matched with the
        // snapshot under the new name. The rows of a layer, which joins them for another store,
        // have no readers.
        let is_layer = self.store.layer().is_some();
        self.remove_where(|it| it.had_name(source, change) && (it.id.is_none() || is_layer))
            .await?;

        for table in self.state.tables.values_mut().filter(|it| it.had_name(source, change)) {
            // A retired copy is stored as one whose table the source no longer captures. It keeps
            // its documents, and its defect causes no warning and no snapshot.
            table.is_uncaptured = true;
            table.state.apply(CopyEvent::Gap(Gap::NeedsSnapshot));
        }
        self.layouts.remove(source);
        Ok(())
    }

    /// Returns true if the described table has another name by now.
    pub(super) fn is_former_name(&self, description: &TableDescription) -> bool {
        let mut copies = self.state.tables.values().filter(|it| !it.is_uncaptured);
        copies.any(|it| it.has_id_of(description) && it.source != description.table)
    }

    /// Removes the former copies of a table whose snapshot is ending. They stay if that snapshot
    /// has lost records, because the new copy is then incomplete.
    pub(super) async fn remove_retired_copies(&mut self, read: &Layout) -> Result<()> {
        // A loss of records abandons the running snapshot, so `is_reading` is then false.
        let table = self.state.tables.get(&read.name).filter(|it| it.state.is_reading());
        let Some(successor) = table.map(|it| it.copy.clone()) else { return Ok(()) };

        let is_retired =
            |it: &CopiedTable| it.has_id_of(&read.description) && it.copy.name != read.name;
        for retired in self.placed_copies(is_retired) {
            self.store.hand_over(&retired, &successor).await?;
        }
        self.remove_where(is_retired).await
    }
}

/// Returns the names of a table's earlier versions, newest first, except those that another table
/// has had.
fn former_names(all: &DescriptionsByKey, table: &TableIdentity) -> Vec<String> {
    let mut versions: Vec<_> = all.values().filter(|it| it.identity.id == table.id).collect();
    versions.retain(|version| {
        version.identity.revision < table.revision
            && all.values().all(|it| it.table != version.table || it.identity.id == table.id)
    });
    versions.sort_by_key(|version| version.identity.revision);
    versions.into_iter().rev().map(|version| version.table.clone()).collect()
}
