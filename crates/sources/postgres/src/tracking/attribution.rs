//! Decides whether a streamed table's rows are delivered. Also records streamed events that the
//! next catalog check needs, such as `TRUNCATE`.
//!
//! pgoutput does not name a partition's parents, and the current catalog may be newer than the
//! change. So the decision uses the stored table state as well as the catalog.

use std::collections::{BTreeSet, HashSet};

use highwater_connector::TableDescription;

use super::Tracker;
use super::state::{Doubt, TableState, UsedLabel};
use crate::error::code;
use crate::name::TableName;
use crate::offset::xid::{Commit, precedes};
use crate::pgoutput::Relation;
use crate::schema::lineage::{Family, Lineage};
use crate::schema::partition::PartitionLink;
use crate::schema::relation::RelationFacts;

/// The maximum number of `TRUNCATE` commits that are remembered per table between catalog checks.
/// If one is forgotten, the table may get an unnecessary snapshot.
const MAX_TRUNCATIONS: usize = 64;

/// The table whose rows the stream is about to send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SentRows<'a> {
    pub(crate) oid: u32,
    /// The table's own name.
    pub(crate) name: &'a TableName,
    /// The table's parent and partition bounds at each level of its partition tree.
    pub(crate) places: &'a [PartitionLink],
    /// The OID of the table whose name appears in the records: this table, or a partitioned table
    /// above it.
    pub(crate) output_oid: u32,
    pub(crate) output: &'a TableName,
    pub(crate) is_captured: bool,
    pub(crate) commit: Commit,
}

impl Tracker {
    /// Returns true if the streamed changes of the table `name` must be delivered.
    pub(crate) fn captures(
        &self,
        name: &TableName,
        relation: &Relation,
        facts: &RelationFacts,
    ) -> bool {
        let filter = &self.settings.filter;
        if self.is_withheld(name, relation, facts) {
            return false;
        }
        let lineage = &facts.table.lineage;
        if filter.captures(name, &lineage.ancestors)
            || !self.names_before_rename(relation.oid, name, lineage).is_empty()
        {
            return true;
        }

        // `first_seen` is set for a table that only the stream has shown, and no catalog check yet.
        let state = self.tables.get(&relation.oid);
        if let Some(state) = state.filter(|it| it.first_seen.is_none()) {
            return filter.captures(name, &state.ancestor_names());
        }
        // Without an include list, a name that is not captured was excluded on purpose.
        if !filter.is_explicit() {
            return false;
        }

        // A partition that came and went between two comparisons has left no record of its parent.
        let is_detached = |xid| self.horizon.is_some_and(|horizon| !precedes(xid, horizon.xmax));
        if facts.exists && !facts.all_columns_changed_by.is_some_and(is_detached) && state.is_none()
        {
            return false;
        }

        let Some(parent) = self.possible_parent(relation) else { return false };
        tracing::warn!(
            code = code::TABLE_CHANGED,
            "{name} may have been a partition of {parent} when it was changed, so its changes are delivered"
        );
        true
    }

    /// Returns true if a table's rows must not be delivered because they may be excluded data.
    ///
    /// This applies to an excluded table, to any table that may be or have been its child, and to
    /// the temporary table of an online rebuild tool.
    ///
    /// See rule R10 in `internals/invariants.md`.
    fn is_withheld(&self, name: &TableName, relation: &Relation, facts: &RelationFacts) -> bool {
        let filter = &self.settings.filter;
        let lineage = &facts.table.lineage;
        let exists = |oid| facts.rebuilt_table == Some(oid) || self.tables.contains_key(&oid);
        if filter.excludes(name) || filter.is_work_table(name, exists) {
            return true;
        }

        // A table that joins another partitioned table leaves its former parent's exclusion behind.
        let state = self.tables.get(&relation.oid).filter(|_| !facts.exists);
        let stored = state.map(TableState::ancestor_names).unwrap_or_default();
        let top = lineage.oids.last().copied().unwrap_or(relation.oid);
        let tops = lineage.inherited.keys().copied().chain([top]).filter(|_| stored.is_empty());
        // Until a check has seen it there, its changes may predate the move.
        let moved = Some(relation.oid).filter(|oid| self.checked(*oid).is_none());
        let former = tops.chain(moved).flat_map(|oid| self.families.parents_of(oid));
        let parents = lineage.ancestors.iter().chain(lineage.inherited.values()).chain(&stored);
        if filter.excluded_parent(name, parents.chain(former)).is_some() {
            return true;
        }

        let published = self.possible_families(relation, facts).filter(|(_, it)| it.is_published);
        let parents_guessed_by_name = self.parents_guessed_by_name(relation, facts);
        let possible = published.map(|(parent, _)| parent).chain(&parents_guessed_by_name);
        let Some(parent) = filter.excluded_parent(name, possible) else { return false };
        tracing::warn!(
            code = code::TABLE_CHANGED,
            "{name} may have been a partition of the excluded table {parent} when it was changed, so its \
             changes are not delivered"
        );
        true
    }

    /// Returns the parent tables of which `relation` may have been a child, judging by their column
    /// names. Only parents that have exclusions or masks are considered.
    ///
    /// The result is empty unless the table was dropped, detached or moved to another parent before
    /// any catalog check saw it.
    fn possible_families(
        &self,
        relation: &Relation,
        facts: &RelationFacts,
    ) -> impl Iterator<Item = (&TableName, &Family)> {
        let lineage = &facts.table.lineage;
        let is_recent = |xid| self.horizon.is_some_and(|horizon| !precedes(xid, horizon.xmin));
        let is_changed = facts.all_columns_changed_by.is_some_and(is_recent);
        // A table that is created and attached in one transaction had no other parent.
        let is_moved = is_changed && facts.attached_by.is_some_and(|xid| xid != facts.created_by);
        let is_orphan = (!facts.exists || is_changed)
            && lineage.ancestors.is_empty()
            && lineage.inherited.is_empty();
        let is_unknown = (is_orphan || is_moved) && self.checked(relation.oid).is_none();
        let ancestors = lineage.ancestors.clone();
        let columns: HashSet<&String> = relation.columns.iter().map(|it| &it.name).collect();
        self.families.0.iter().filter(move |(parent, family)| {
            is_unknown && !ancestors.contains(parent) && family.fits(&columns)
        })
    }

    /// Guesses the parent of a dropped table from prefixes of its name, such as `orders` for
    /// `orders_2026`.
    ///
    /// The guess is made only for a table that no catalog check has seen. Its parent may also have
    /// been created and dropped between two checks, in which case the name is the only evidence.
    fn parents_guessed_by_name(
        &self,
        relation: &Relation,
        facts: &RelationFacts,
    ) -> Vec<TableName> {
        if facts.exists || self.tables.get(&relation.oid).is_some_and(|it| it.first_seen.is_none())
        {
            return Vec::new();
        }
        let ends = relation.table.match_indices(|c: char| c == '_' || c.is_ascii_digit());
        let names = ends.map(|(at, _)| TableName::new(&*relation.schema, &relation.table[..at]));
        let is_ordinary = |name: &TableName| {
            self.tables.values().any(|it| it.name == *name && !it.is_partitioned)
        };
        names.filter(|name| !is_ordinary(name)).collect()
    }

    /// Returns the current, former and possible parents of a streamed table. Their column
    /// exclusions and masks also apply to the table.
    pub(crate) fn lineage(&self, relation: &Relation, facts: &RelationFacts) -> Lineage {
        let mut lineage = facts.table.lineage.clone();
        if lineage.oids.is_empty() {
            lineage.oids.push(relation.oid);
        }
        // The change may precede a detach or a drop.
        if let Some(state) = self.tables.get(&relation.oid).filter(|_| lineage.ancestors.is_empty())
        {
            lineage.ancestors = state.ancestor_names();
        }
        lineage
            .related
            .extend(self.possible_families(relation, facts).map(|(name, _)| name.clone()));
        lineage.related.extend(self.parents_guessed_by_name(relation, facts));

        let name = TableName::new(&*relation.schema, &*relation.table);
        lineage.related.extend(self.names_before_rename(relation.oid, &name, &facts.table.lineage));
        self.with_former_parents(&lineage)
    }

    /// Returns the partitions whose rows are published under the name of the table `root`.
    pub(crate) fn under_root(&self, root: &TableName) -> impl Iterator<Item = &TableState> {
        self.tables
            .values()
            .filter(move |it| it.is_under_root() && it.output.as_ref() == Some(root))
    }

    /// Returns the names in `tables` for which the configuration excludes or masks a column that
    /// `relation` also has.
    pub(crate) fn restricting<'a>(
        &self,
        tables: impl Iterator<Item = &'a TableName>,
        relation: &Relation,
    ) -> BTreeSet<TableName> {
        let rules = &self.settings.options.columns;
        let columns = || relation.columns.iter().map(|it| it.name.as_str());
        tables.filter(|name| rules.restricts(&name.plain(), columns())).cloned().collect()
    }

    /// Returns a captured partitioned table of which `relation` may have been a partition, judging
    /// by their column names.
    ///
    /// Every column of `relation` must exist in the parent. If `relation` is newer than all known
    /// tables, it may instead have all of the parent's columns plus extra ones. An older table with
    /// extra columns is probably unrelated, and must not be delivered.
    fn possible_parent(&self, relation: &Relation) -> Option<&TableName> {
        let names: HashSet<&String> = relation.columns.iter().map(|it| &it.name).collect();
        let mut compared = self.tables().filter(|(_, it)| it.first_seen.is_none());
        let is_recent = compared.all(|(oid, _)| oid < relation.oid);
        let fits = |parent: &&TableState| {
            let parent_names: HashSet<&String> = parent.columns.iter().map(|it| &it.name).collect();
            (is_recent && parent_names.is_subset(&names) || names.is_subset(&parent_names))
                && self.settings.filter.captures(&parent.name, &parent.ancestor_names())
        };
        // A parent with an output is no candidate, because its partitions' rows carry the parent's name.
        let parents = self.tables.values().filter(|it| it.is_partitioned && it.output.is_none());
        parents.filter(fits).map(|parent| &parent.name).next()
    }

    /// Records that the stream sent rows of a table. Returns true if the table is newly captured,
    /// or if its rows arrived under a different name than the stored one.
    pub(crate) fn note_rows(&mut self, rows: &SentRows<'_>) -> bool {
        let SentRows { oid, output, is_captured, commit, .. } = *rows;
        let published_as = Some(rows.output_oid).filter(|output| *output != oid);
        let Some(mut state) = self.tables.get(&oid).cloned() else {
            let without_bounds =
                |place: &PartitionLink| PartitionLink { bounds: None, ..place.clone() };
            let state = TableState {
                name: rows.name.clone(),
                output: Some(output.clone()),
                first_seen: Some(commit),
                places: rows.places.iter().map(without_bounds).collect(),
                published_as,
                is_announced: true,
                ..TableState::default()
            };
            self.set_table(oid, is_captured.then_some(state));
            return is_captured;
        };

        // The rows have another name than the stored one. If the rename is followed, no snapshot is needed.
        let has_other_name = state.output.as_ref() != Some(output);
        let is_followed = is_captured
            && state.published_as == published_as
            && self.can_follow(&state, output, commit.lsn);
        if !is_captured || state.published_as != published_as || self.settings.is_per_table {
            state.delivered_names.retain(|other| other != output);
        } else if has_other_name
            && !is_followed
            && state.other_names.iter().all(|(it, _)| it != output)
        {
            state.delivered_names.push(output.clone());
        }

        if has_other_name && !is_followed && !state.other_names.contains(&(output.clone(), commit))
        {
            // The latest mark of a name is kept until a comparison has seen all that preceded it.
            state.other_names.retain(|(other, _)| other != output);
            state.other_names.push((output.clone(), commit));
        }

        if has_other_name
            && is_followed
            && !self.settings.filter.captures(output, &state.ancestor_names())
        {
            state.followed_to = Some(output.clone());
        }

        state.is_empty = false;
        self.written.insert(oid, commit);
        self.set_table(oid, Some(state));
        has_other_name
    }

    /// Records a streamed `TRUNCATE` of the table `oid`.
    ///
    /// `TRUNCATE` gives the table and its partitions new data files. Without this record, the next
    /// catalog check could mistake the new files for a table rewrite.
    pub(crate) fn note_truncation(&mut self, oid: u32, commit: Commit) {
        let Some(table) = self.tables.get(&oid) else { return };
        let oids: Vec<u32> = match table.is_partitioned {
            true => self
                .tables()
                .filter(|(_, it)| it.output == table.output)
                .map(|(oid, _)| oid)
                .collect(),
            false => vec![oid],
        };
        for oid in oids {
            let is_new = |it: &&TableState| !it.is_guarded && !it.truncations.contains(&commit);
            let Some(mut state) = self.tables.get(&oid).filter(is_new).cloned() else { continue };
            // Drop the oldest commits to make room.
            state
                .truncations
                .drain(..(state.truncations.len() + 1).saturating_sub(MAX_TRUNCATIONS));
            state.truncations.push(commit);
            self.set_table(oid, Some(state));
        }
    }

    /// Records that the table `oid` needs a new snapshot because of `cause`. The first catalog
    /// check that can see the transaction `commit` acts on it.
    pub(crate) fn note_doubt(&mut self, oid: u32, commit: Option<Commit>, cause: String) {
        let Some(mut state) = self.tables.get(&oid).cloned() else { return };
        let earlier = state.doubt.take().and_then(|doubt| doubt.commit);
        state.doubt = Some(Doubt { commit: commit.or(earlier), cause });
        self.set_table(oid, Some(state));
    }

    /// Records that consumers were told to remove all rows stored under a dropped or renamed
    /// table's name. `newest` is the latest schema version with that name.
    ///
    /// If another table now uses the name, its rows are removed too. That table is therefore marked
    /// for a new snapshot.
    pub(crate) fn note_emptied(&mut self, newest: &TableDescription) {
        let oid = self.header.id_prefix.oid(newest.identity.id.as_deref());
        let is_delivered = |oid: &u32| self.tables.get(oid).is_some_and(|it| !it.is_under_root());
        if let Some(oid) = oid.filter(is_delivered) {
            self.note_doubt(oid, None, "took the name of a removed table".to_owned());
        }
    }

    /// Returns true if any table is marked for a new snapshot and no catalog check has acted on
    /// that mark yet.
    pub(crate) fn has_doubts(&self) -> bool {
        self.tables.values().any(|state| state.doubt.is_some())
    }

    /// Records that a streamed row of the table `oid` used an enum label, so that the next catalog
    /// check can detect whether the label was renamed.
    pub(crate) fn note_label(&mut self, oid: u32, label: UsedLabel) {
        let Some(mut state) = self.tables.get(&oid).cloned() else { return };
        let is_same =
            |used: &UsedLabel| used.type_oid == label.type_oid && used.label == label.label;
        if !state.used_labels.iter().any(is_same) {
            state.used_labels.push(label);
            self.set_table(oid, Some(state));
        }
    }
}
