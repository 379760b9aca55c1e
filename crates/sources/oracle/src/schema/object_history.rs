//! Tracks tables by Oracle object number, so that excluded and masked columns stay hidden when a
//! table is renamed (rule R10).
//!
//! A redo row gets the table name that its object currently has in the dictionary. That name may
//! result from a rename that has not been mined yet, was skipped, or was mined before a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::column_edit::ColumnEdit;
use super::identity::{RenamedColumns, follow_edit, keep_hidden};
use super::versions::{LayoutVersion, Layouts};
use crate::{RedoPoint, Scn, TableName};

/// An object number with its PDB, in which it is unique.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ObjectKey {
    pdb: Option<String>,
    number: u64,
}

impl ObjectKey {
    fn new(table: &TableName, number: u64) -> Self {
        Self { pdb: table.pdb.clone(), number }
    }
}

/// The Oracle object number of each captured table name, and the newest layout version of each
/// object.
#[derive(Clone, Default)]
pub(super) struct ObjectHistory {
    numbers: BTreeMap<Arc<TableName>, u64>,
    newest: BTreeMap<ObjectKey, Arc<LayoutVersion>>,
    /// The renamed hidden columns of each object, whatever name it has had.
    renamed: BTreeMap<ObjectKey, RenamedColumns>,
    /// The objects whose entry in `renamed` no stored version has, each with the SCN of the last
    /// statement that the entry includes.
    unstored: BTreeMap<ObjectKey, Scn>,
    /// The names under which each renamed object has been seen since the task started.
    aliases: BTreeMap<ObjectKey, BTreeSet<TableName>>,
}

/// An element of the offset's field `renamed_columns`.
#[derive(Serialize, Deserialize)]
struct UnstoredRenames {
    pdb: Option<String>,
    object: u64,
    scn: u64,
    columns: RenamedColumns,
}

impl ObjectHistory {
    /// Records a stored layout version as the newest of its Oracle object, unless a newer version
    /// of that object is known.
    pub(super) fn restore(&mut self, version: &LayoutVersion) {
        let Some(number) = version.identity.object else { return };
        let known = self.newest.get(&ObjectKey::new(&version.table, number));
        let is_newer = known.is_none_or(|known| {
            if known.table == version.table {
                known.number < version.number
            } else {
                known.from <= version.from
            }
        });
        if is_newer {
            self.record(&Arc::new(version.clone()));
            let renamed = version.identity.renamed.clone();
            self.renamed.insert(ObjectKey::new(&version.table, number), renamed);
        }
    }

    /// Returns true if the renames of an object already include the statement at `scn`, which is
    /// then being mined again.
    fn has_followed(&self, key: &ObjectKey, scn: Scn) -> bool {
        self.newest.get(key).and_then(|it| it.ddl).is_some_and(|it| scn <= it.scn)
            || self.unstored.get(key).is_some_and(|last| scn <= *last)
    }

    /// Returns the number of the object that has the name `table` now.
    pub(super) fn number(&self, table: &TableName) -> Option<u64> {
        self.numbers.get(table).copied()
    }

    /// Returns the part of this history that a new version of `table` depends on.
    pub(super) fn only(&self, table: &TableName) -> Self {
        let mut part = Self::default();
        if let Some((name, number)) = self.numbers.get_key_value(table) {
            let key = ObjectKey::new(table, *number);
            part.numbers.insert(Arc::clone(name), *number);
            part.newest.extend(self.newest.get(&key).map(|it| (key.clone(), Arc::clone(it))));
            part.renamed.extend(self.renamed.get(&key).map(|it| (key.clone(), it.clone())));
        }
        part
    }

    /// Returns the renamed hidden columns of the object that has the name `table` now.
    pub(super) fn renamed_of(&self, table: &TableName) -> Option<&RenamedColumns> {
        self.renamed.get(&ObjectKey::new(table, *self.numbers.get(table)?))
    }

    /// Returns true if a version lacks a rename of a hidden column that has been mined since.
    pub(super) fn has_later_rename(&self, version: &LayoutVersion) -> bool {
        self.renamed_of(&version.table).is_some_and(|it| *it != version.identity.renamed)
    }

    fn record(&mut self, version: &Arc<LayoutVersion>) {
        if let Some(number) = version.identity.object {
            self.newest.insert(ObjectKey::new(&version.table, number), Arc::clone(version));
        }
    }

    /// Returns the newest known definition of the Oracle object that is now named `table`, which
    /// may have been recorded under another name.
    ///
    /// Returns `None` if no rename is involved, so that `current` is already the right definition.
    pub(super) fn other_version(
        &self,
        table: &TableName,
        current: Option<&Arc<LayoutVersion>>,
    ) -> Option<&Arc<LayoutVersion>> {
        let number = *self.numbers.get(table)?;
        let has_object = current.is_some_and(|current| current.identity.object == Some(number));
        let newest = self.newest.get(&ObjectKey::new(table, number));
        newest.filter(|newest| !has_object || newest.table != *table)
    }
}

impl Layouts {
    /// Makes a new version current. Columns that were excluded or masked while the same Oracle
    /// object had another table name stay hidden.
    pub(super) fn push(&mut self, mut version: LayoutVersion) -> Arc<LayoutVersion> {
        version.identity.object = self.objects.number(&version.table);
        self.use_sightings(&mut version);
        let versions = self.tables.entry(version.table.clone()).or_default();
        if let Some(other) = self.objects.other_version(&version.table, versions.current()) {
            version.replace(other, &self.is_excluded);
            if other.identity.may_have_missed {
                version.hide_suspects(other, &self.is_excluded);
            }
        }
        let none = RenamedColumns::new();
        version.hide_renamed(self.objects.renamed_of(&version.table).unwrap_or(&none));
        let version = versions.push(version);
        self.objects.record(&version);
        version
    }

    /// Follows the hidden columns of the object `number` through a statement, which calls it `table`.
    ///
    /// The dictionary may show neither of a renamed column's names, or lack the table. Only the
    /// statements then show that a column holds hidden values. `leaving` are the columns that a
    /// later name of the table would take out of their rules.
    pub(crate) fn follow_hidden(
        &mut self,
        table: &TableName,
        number: u64,
        at: RedoPoint,
        sql: &str,
        leaving: &[String],
    ) {
        let edit = ColumnEdit::read(sql);
        let known = || self.objects.numbers.get(table).copied();
        // A DDL row may have no object number, which shows as 0.
        let Some(number) = Some(number).filter(|it| *it != 0).or_else(known) else { return };
        let key = ObjectKey::new(table, number);
        if (edit == ColumnEdit::None && leaving.is_empty())
            || self.objects.has_followed(&key, at.scn)
        {
            return;
        }

        let hides = |column: &str| (self.is_excluded)(table, column);
        let mut names = self.known_columns(table);
        if let ColumnEdit::Rename { to, .. } = &edit {
            names.push(to.clone());
        }

        // A rule that hides the empty name is taken for an include list. If it hides all columns too,
        // it omits this table, and says nothing about its columns.
        let is_omitted = hides("") && names.iter().all(|name| hides(name));
        let renamed = self.objects.renamed.entry(key.clone()).or_default();
        // A column that no version has may have been created under another name of its table.
        if let ColumnEdit::Rename { from, .. } = &edit
            && !names.contains(from)
            && !hides(from)
        {
            for alias in self.objects.aliases.get(&key).into_iter().flatten() {
                if (self.is_excluded)(alias, from) && !(self.is_excluded)(alias, "") {
                    keep_hidden(renamed, alias, from);
                }
            }
        }

        follow_edit(renamed, table, &edit, |column| !is_omitted && hides(column));
        for column in leaving.iter().filter(|column| !edit.frees(column)) {
            keep_hidden(renamed, table, column);
        }

        if renamed.is_empty() {
            self.objects.unstored.remove(&key);
        } else {
            self.objects.unstored.insert(key, at.scn);
            self.note_object(table, number);
        }
    }

    /// Returns true if the object `number`, which a statement calls `table`, has had another name.
    pub(crate) fn has_aliases(&self, table: &TableName, number: u64) -> bool {
        self.objects.aliases.contains_key(&ObjectKey::new(table, number))
    }

    /// Records an earlier or later name of the renamed object `number`.
    pub(crate) fn note_alias(&mut self, name: &TableName, number: u64) {
        self.objects.aliases.entry(ObjectKey::new(name, number)).or_default().insert(name.clone());
    }

    /// Returns the renames of hidden columns that no stored version has, as JSON text. The offset
    /// keeps them, because a table that waits from its creation on has no version.
    pub(crate) fn unstored_renames(&self) -> Option<String> {
        let all = self.objects.unstored.iter().filter_map(|(key, scn)| {
            let columns = self.objects.renamed.get(key)?.clone();
            Some(UnstoredRenames { pdb: key.pdb.clone(), object: key.number, scn: scn.0, columns })
        });
        let all: Vec<_> = all.collect();
        serde_json::to_string(&all).ok().filter(|_| !all.is_empty())
    }

    /// Loads the result of [`Self::unstored_renames`]. Call this after the versions are restored.
    pub(crate) fn restore_renames(&mut self, stored: Option<&str>) {
        let all: Vec<UnstoredRenames> =
            stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        for UnstoredRenames { pdb, object, scn, columns } in all {
            let key = ObjectKey { pdb, number: object };
            // A version can be durable before the offset that covers it, and is then the newer one.
            if !self.objects.has_followed(&key, Scn(scn)) {
                self.objects.renamed.insert(key.clone(), columns);
                self.objects.unstored.insert(key, Scn(scn));
            }
        }

        // After an offset reset, only the sightings have them.
        for seen in self.sightings.iter().filter(|it| !it.identity.renamed.is_empty()) {
            let key = seen.identity.object.map(|number| ObjectKey::new(&seen.table, number));
            if let Some(key) = key {
                self.objects.renamed.entry(key).or_insert_with(|| seen.identity.renamed.clone());
            }
        }
    }

    /// Notes that the description of `version` has been emitted, with the renames that it has.
    pub(crate) fn note_described(&mut self, version: &LayoutVersion) {
        let Some(number) = version.identity.object else { return };
        let key = ObjectKey::new(&version.table, number);
        if self.objects.renamed.get(&key) == Some(&version.identity.renamed) {
            self.objects.unstored.remove(&key);
        }
    }

    /// Starts a version with the same columns if the current one lacks a rename of a hidden column.
    /// A table that waits gets no other version, so a restart would forget the rename.
    pub(crate) fn keep_renames(
        &mut self,
        table: &TableName,
        at: RedoPoint,
    ) -> Option<Arc<LayoutVersion>> {
        let versions = self.tables.get(table)?;
        let current = versions.current().filter(|it| self.objects.has_later_rename(it))?;
        let was_only_waiting = versions.was_only_waiting;
        let mut next = versions.repeat(current);
        (next.from, next.ddl, next.is_exact) = (at.scn, Some(at), false);
        let next = self.push(next);
        let versions = self.tables.get_mut(table)?;
        (versions.may_have_skipped, versions.was_only_waiting) = (true, was_only_waiting);
        Some(next)
    }

    /// Returns the version that records the end of a dropped table, whose last version is `last`.
    /// `ddl` is the statement, if it was mined.
    pub(crate) fn end(
        &mut self,
        last: &LayoutVersion,
        ddl: Option<RedoPoint>,
    ) -> Arc<LayoutVersion> {
        let versions = self.tables.entry(last.table.clone()).or_default();
        let ended = ddl.and_then(|at| versions.begun_by(at).cloned()).unwrap_or_else(|| {
            let mut ended = LayoutVersion { ddl, ..versions.repeat(last) };
            ended.from = ddl.map_or(Scn(0), |at| at.scn);
            (ended.identity.object, ended.identity.has_ended) = (None, true);
            versions.push(ended)
        });
        versions.set_current(None);
        ended
    }

    /// Records a table's object number, unless one is known, so that its next version has it.
    pub(crate) fn note_object(&mut self, table: &TableName, number: u64) {
        self.objects.numbers.entry(Arc::new(table.clone())).or_insert(number);
    }

    /// Starts a version at `from` for each table whose name now belongs to another object, and
    /// returns those tables. A table with a later stored version is left to the statement that
    /// began that version, which is mined again.
    pub(crate) fn renew_replaced(&mut self, from: Scn) -> Vec<TableName> {
        let replaced = self.objects.numbers.keys().filter_map(|table| self.renewal(table, from));
        let replaced: Vec<_> = replaced.collect();
        replaced.into_iter().map(|version| self.push(version).table.clone()).collect()
    }

    /// Does the same as [`Self::renew_replaced`] for one table.
    pub(crate) fn renew_if_replaced(&mut self, table: &TableName, from: Scn) {
        if let Some(version) = self.renewal(table, from) {
            self.push(version);
        }
    }

    fn renewal(&self, table: &TableName, from: Scn) -> Option<LayoutVersion> {
        let number = self.objects.number(table)?;
        let versions = self.tables.get(table)?;
        let current = versions.current()?;
        let is_replaced = current.identity.object.is_some_and(|own| own != number)
            && versions.all().last().is_some_and(|last| last.number == current.number);
        is_replaced.then(|| LayoutVersion {
            number: versions.next_number(),
            from,
            ddl: None,
            ..LayoutVersion::clone(current)
        })
    }

    /// Records the Oracle object ID of each captured table, in order to detect renames that have
    /// not been mined yet.
    ///
    /// A renamed table must keep its excluded and masked columns hidden under the new name. Returns
    /// the table definitions in which more columns were hidden for that reason.
    ///
    /// These changes are not stored. They are recomputed at every task start, and a new definition
    /// is stored when the RENAME statement is mined.
    pub(crate) fn follow_objects(
        &mut self,
        numbers: BTreeMap<Arc<TableName>, u64>,
    ) -> Vec<Arc<LayoutVersion>> {
        self.objects.numbers.clone_from(&numbers);
        let mut changed = Vec::new();
        for (table, number) in numbers {
            let Some(versions) = self.tables.get_mut(&*table) else { continue };
            let Some(current) = versions.current() else { continue };
            let other = self.objects.other_version(&table, Some(current));
            let lacks_number = current.identity.object.is_none();
            if other.is_none() && !lacks_number && !self.objects.has_later_rename(current) {
                continue;
            }

            let mut amended = LayoutVersion::clone(current);
            amended.identity.object.get_or_insert(number);
            if let Some(other) = other {
                amended.hide_namesakes(other, &self.is_excluded);
                if other.identity.may_have_missed {
                    amended.hide_suspects(other, &self.is_excluded);
                }
            }

            match self.objects.renamed_of(&table) {
                Some(renamed) if lacks_number => amended.hide_renamed(renamed),
                Some(renamed) => amended.hide_inherited(renamed),
                None => {}
            }

            let amended = Arc::new(amended);
            if amended.identity.columns != current.identity.columns {
                changed.push(Arc::clone(&amended));
            }

            versions.amend(&amended);
            if lacks_number {
                self.objects.record(&amended);
            }
        }
        changed
    }
}
