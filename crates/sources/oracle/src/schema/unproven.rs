//! Keeps columns hidden where the mined statements cannot prove their names (rule R10).
//!
//! While every statement on a table is mined, its hidden columns are followed by name. Skipped redo
//! ends that proof, and the dictionary is then compared with the last stored columns. A table that
//! has waited since its creation has none, so a *sighting* is stored: a version that no row uses.

use std::sync::Arc;

use super::column_edit::ColumnEdit;
use super::identity::{Identity, Predecessor};
use super::key::{Key, KeySource};
use super::start::{LastDdl, Skipped};
use super::versions::{LayoutVersion, Layouts, TableVersions};
use crate::{ColumnLayout, Scn, SupplementalLogging, TableLayout, TableName};

impl Layouts {
    /// Returns true if the mined statements account for every hidden column of a table.
    pub(super) fn follows_names(&self, table: &TableName) -> bool {
        let Some(versions) = self.tables.get(table) else { return false };
        (!versions.may_have_skipped || versions.was_only_waiting)
            && versions.current().is_some_and(|current| {
                current.has_proven_names() && current.identity.object == self.objects.number(table)
            })
    }

    /// Returns a table's current version, unless skipped DDL may have renamed its hidden columns.
    pub(crate) fn current_unless_doubtful(&self, table: &TableName) -> Option<&LayoutVersion> {
        let current = &**self.current(table)?;
        (!self.may_lack_ddl(current) || !self.has_excluded(current)).then_some(current)
    }

    /// Returns true if statements after a table's last version may have been skipped.
    pub(crate) fn may_lack_ddl(&self, version: &LayoutVersion) -> bool {
        version.identity.may_have_missed
            || self.tables.get(&version.table).is_some_and(|it| it.may_have_skipped)
    }

    /// Returns the column names of a table's current version and of its sightings.
    pub(crate) fn known_columns(&self, table: &TableName) -> Vec<String> {
        let seen = self.sightings.iter().filter(|it| it.table == *table);
        let versions = seen.chain(self.current(table).map(|it| &**it));
        versions.flat_map(|it| &it.columns).map(|column| column.name.clone()).collect()
    }

    /// Returns a key column that a table would withhold after `change`, which is not applied.
    pub(crate) fn withheld_key(
        &self,
        table: &TableName,
        change: impl FnOnce(&mut Self),
    ) -> Option<String> {
        // Apply the change to a copy that holds only this table's state.
        let mut trial = Self::new(self.rules.clone(), Arc::clone(&self.is_excluded));
        trial.tables.extend(self.tables.get(table).map(|it| (table.clone(), it.clone())));
        trial.renamed.extend(self.renamed.get(table).map(|it| (table.clone(), Arc::clone(it))));
        trial.objects = self.objects.only(table);
        trial.sightings.clone_from(&self.sightings);
        trial.skipped = self.skipped;
        change(&mut trial);
        let version = trial.current(table)?;
        version.key.columns.iter().find(|name| trial.withholds(version, name)).cloned()
    }

    /// Returns a sighting to store, if a waiting table without a version has hidden columns or
    /// renames that no earlier sighting has.
    pub(crate) fn sight(&mut self, layout: &TableLayout, at: Scn) -> Option<LayoutVersion> {
        let table = &layout.name;
        if self.current(table).is_some() {
            return None;
        }

        let mut present = self.new_sighting(table, layout.columns.clone(), at);
        let renamed = self.objects.renamed_of(table).cloned().unwrap_or_default();
        present.hide_renamed(&renamed);
        let Some(earlier) = self.sightings_of(table).next() else {
            let is_needed = self.has_excluded(&present) || !renamed.is_empty();
            return is_needed.then(|| self.store_sighting(table, &present));
        };

        // The earlier columns stay, because the dictionary may show statements that are never mined.
        let mut next = earlier.clone();
        for column in &present.columns {
            if self.withholds(&present, &column.name) && next.column(&column.name).is_none() {
                next.columns.push(column.clone());
                let own = present.identity.columns.get(&column.name).cloned().unwrap_or_default();
                next.identity.columns.insert(column.name.clone(), own);
            }
        }

        next.hide_namesakes(&present, &self.is_excluded);
        next.identity.renamed = renamed;
        (next != *earlier).then(|| self.store_sighting(table, &next))
    }

    fn new_sighting(
        &self,
        table: &TableName,
        columns: Vec<ColumnLayout>,
        at: Scn,
    ) -> LayoutVersion {
        let mut sighting = LayoutVersion {
            table: table.clone(),
            number: self.tables.get(table).map_or(1, TableVersions::next_number),
            from: at,
            ddl: None,
            is_exact: false,
            columns,
            key: Key { source: KeySource::None, columns: Vec::new() },
            logging: SupplementalLogging::None,
            identity: Identity::default(),
        };
        sighting.identify(Predecessor::None, &ColumnEdit::None, &self.is_excluded);
        sighting.identity.object = self.objects.number(table);
        // Readers of the schema topic ignore a table that has ended.
        (sighting.identity.is_sighting, sighting.identity.has_ended) = (true, true);
        sighting
    }

    /// Returns the sightings of the object that has the name `table` now.
    fn sightings_of(&self, table: &TableName) -> impl Iterator<Item = &LayoutVersion> {
        self.sightings.iter().filter(move |it| it.is_of(table, self.objects.number(table)))
    }

    /// Returns true if the object `number`, which a statement calls `table`, has a sighting.
    pub(crate) fn has_sighting(&self, table: &TableName, number: u64) -> bool {
        self.sightings.iter().any(|it| it.is_of(table, Some(number)))
    }

    /// Returns true if skipped redo may have renamed a table's columns since they were stored.
    pub(super) fn may_have_missed(&self, table: &TableName) -> bool {
        let current = self.current(table).map(|it| &**it);
        self.sightings_of(table).chain(current).any(|it| it.identity.may_have_missed)
    }

    /// Returns the next revision of a sighting, under its table's present name.
    fn store_sighting(&mut self, table: &TableName, seen: &LayoutVersion) -> LayoutVersion {
        let number = self.tables.get(table).map_or(1, TableVersions::next_number);
        let mut sighting = LayoutVersion { table: table.clone(), number, ..seen.clone() };
        sighting.hide_namesakes(seen, &self.is_excluded);
        sighting.identity.revision = sighting.identity.revision.saturating_add(1);
        self.restore_sighting(sighting.clone());
        sighting
    }

    /// Reserves the number of a sighting, and keeps it if it is its table's newest.
    pub(super) fn restore_sighting(&mut self, sighting: LayoutVersion) {
        self.tables.entry(sighting.table.clone()).or_default().restore(sighting.clone(), false);
        match self.sightings.iter_mut().find(|it| it.identity.table == sighting.identity.table) {
            Some(known) if known.identity.revision < sighting.identity.revision => {
                *known = sighting
            }
            Some(_) => {}
            None => self.sightings.push(sighting),
        }
    }

    /// Removes the restored sightings that a stored version has already used.
    pub(super) fn forget_used_sightings(&mut self) {
        let versions = self.tables.values().flat_map(TableVersions::all);
        let used = Vec::from_iter(versions.flat_map(|it| &it.identity.sightings));
        self.sightings.retain(|it| it.identity.table.as_ref().is_none_or(|id| !used.contains(&id)));
    }

    /// Hides the columns of a new version that may be hidden columns of a sighting.
    pub(super) fn use_sightings(&mut self, version: &mut LayoutVersion) {
        let hides = &self.is_excluded;
        let table = version.table.clone();
        let object = version.identity.object;
        let is_first = self.current(&table).is_none();
        for seen in &self.sightings {
            let is_own = seen.is_of(&table, object);
            if is_own && seen.identity.may_have_missed {
                version.hide_suspects(seen, hides);
            } else if is_first && is_own != (seen.table == table) {
                // The table has another name, or a rebuilt copy has taken its name.
                version.replace(seen, hides);
            }
        }

        // A sighting whose columns differ from the version's stays, because the difference may come
        // from statements that are never mined.
        let used = self.sightings.extract_if(.., |seen| {
            seen.is_of(&table, object)
                && (seen.identity.may_have_missed || seen.columns == version.columns)
        });
        let used = Vec::from_iter(used.filter_map(|seen| seen.identity.table));
        version.identity.sightings.extend(used);
    }

    /// Notes that skipped redo may have renamed the hidden columns of a table's sightings, or of its
    /// version under another name. Returns the sightings to store.
    pub(crate) fn doubt_sightings(
        &mut self,
        layout: &TableLayout,
        skipped: Skipped,
        last_ddl: LastDdl,
    ) -> Vec<LayoutVersion> {
        let table = &layout.name;
        let is_missed = |seen: &LayoutVersion| {
            !seen.identity.may_have_missed
                && (seen.columns != layout.columns || skipped.may_hide(last_ddl, seen.from))
        };
        let mut doubtful =
            Vec::from_iter(self.sightings_of(table).filter(|it| is_missed(it)).cloned());
        if let Some(other) = self.objects.other_version(table, self.current(table))
            && self.has_excluded(other)
            && !self.sightings_of(table).any(|it| it.identity.may_have_missed)
        {
            let mut seen = self.new_sighting(table, other.columns.clone(), other.from);
            seen.key = other.key.clone();
            seen.hide_namesakes(other, &self.is_excluded);
            doubtful.push(seen);
        }

        let store_as_doubtful = |mut seen: LayoutVersion| {
            seen.identity.may_have_missed = true;
            self.store_sighting(table, &seen)
        };
        doubtful.into_iter().map(store_as_doubtful).collect()
    }

    /// Starts a version with the same columns, which records that statements may have been missed.
    /// Without it, a restart before the table's next version would forget that.
    pub(crate) fn doubt_current(&mut self, table: &TableName) -> Option<Arc<LayoutVersion>> {
        let versions = self.tables.get(table)?;
        let current = versions.current().filter(|it| Some(*it) == versions.all().last())?;
        if current.identity.may_have_missed || !self.has_excluded(current) {
            return None;
        }
        let mut next = versions.repeat(current);
        next.identity.may_have_missed = true;
        Some(self.push(next))
    }
}

impl LayoutVersion {
    /// Returns true if this version belongs to `object`. If either object number is unknown, the
    /// table names are compared.
    fn is_of(&self, table: &TableName, object: Option<u64>) -> bool {
        let numbers = self.identity.object.zip(object);
        numbers.map_or(self.table == *table, |(own, other)| {
            own == other && self.table.pdb == table.pdb
        })
    }

    /// Returns true if no statement was missed, and no column is hidden only on suspicion.
    pub(super) fn has_proven_names(&self) -> bool {
        let is_explained = |name: &String| {
            self.rule_names(name).count() == 1 || self.identity.renamed.contains_key(name)
        };
        !self.identity.may_have_missed && self.columns.iter().all(|it| is_explained(&it.name))
    }
}
