//! Lists a table version's proved names separately from its possible ones. [`Aliases`](super::Aliases) merges them.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::{Column, TableDescription, TableKey};

use super::labels::Labels;
use super::relatives::Originals;
use super::{Lineage, LineageVersion, Names, VersionRelation};
use crate::generated::Inputs;

/// The names of one table version and its columns, at all times.
pub(crate) struct TableAncestry {
    /// All names of the partitioned tables that contain this version.
    pub(crate) parent_names: Names,
    /// Those names, with all earlier and later ones of the table.
    pub(crate) all_names: Names,
    pub(crate) originals: Originals,
    /// The table's labels, with those of its later names.
    pub(crate) labels: Labels,
    /// Whether the table had another name in its first description.
    pub(crate) is_renamed: bool,
    /// Whether the table has taken the name of another one.
    pub(crate) is_replacement: bool,
    /// One item for each column of the description.
    pub(crate) columns: Vec<ColumnAncestry>,
    /// The names of the columns that the table is proved to get only later.
    pub(crate) added_later: Names,
    /// The names of the columns that the table, or one that it has replaced, is proved to have lost.
    pub(crate) dropped: Names,
    /// The table's latest description, if this version is not in the schema topic yet.
    pub(crate) earlier: Option<Arc<TableDescription>>,
}

/// The other names of one column.
#[derive(Default)]
pub(crate) struct ColumnAncestry {
    pub(crate) former: Names,
    pub(crate) later: Names,
    /// The names of the columns that it may have been, or is generated from.
    pub(crate) possible: Names,
    /// Its labels, with those of its later names.
    pub(crate) labels: Labels,
}

/// A proved rename of a column, under one of its table's names.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ColumnRename {
    pub(crate) table: String,
    pub(crate) from: String,
    pub(crate) to: String,
}

impl Lineage {
    pub(super) fn note_renames(&mut self, version: &LineageVersion) {
        for (column, former) in version.each_column() {
            for from in &former.proved {
                self.renames.extend(version.tables.iter().map(|table| ColumnRename {
                    table: table.clone(),
                    from: from.clone(),
                    to: column.name.clone(),
                }));
            }
        }
    }

    /// Returns the renames of all tables' columns.
    pub(crate) fn column_renames(&self) -> impl Iterator<Item = &ColumnRename> {
        self.renames.iter()
    }

    /// Returns the names of a table version, which need not have been added.
    pub(crate) fn ancestry(&self, table: &TableDescription) -> TableAncestry {
        let id = table.identity.id.as_ref();
        let latest = id.and_then(|id| self.newest_by_id.get(id));
        let stored = self.versions.get(&table.key()).filter(|stored| {
            stored.description.identity.id.as_ref() == id
                && stored.description.columns == table.columns
        });
        // A version that is not stored yet is itself the newest, and the latest stored version precedes it.
        let (version, newest, earlier) = match stored {
            Some(stored) => (Arc::clone(stored), latest, None),
            None => (Arc::new(self.derive_unstored_version(table)), None, latest),
        };
        let newest = newest.unwrap_or(&version);

        let mut added_later = Names::new();
        for (later, former) in newest.each_column() {
            // A name that was dropped and returns must not let the rows in between pass as NULL.
            if version.name_of(later, former) == Some(&later.name)
                && !self.had_column(table, &later.name)
            {
                added_later.extend(former.proved.iter().chain([&later.name]).cloned());
            }
        }

        let mut dropped = self.dropped_names(table);
        if version.is_replacement {
            for former in self.versions.values().filter(|it| it.description.table == table.table) {
                dropped.extend(self.dropped_names(&former.description));
            }
        }

        let other_names = version.tables.union(&newest.tables).cloned();
        let inputs = Inputs::of(&newest.description);
        let mut labels = version.labels.table.clone();
        labels.all.extend(newest.labels.table.all.iter().cloned());
        TableAncestry {
            parent_names: self.parent_aliases(table).collect(),
            all_names: self.parent_aliases(table).chain(other_names).collect(),
            originals: self.originals_of(&version),
            labels,
            is_renamed: version.first_name != table.table,
            is_replacement: version.is_replacement,
            columns: table.columns.iter().map(|it| version.ancestry(it, newest, &inputs)).collect(),
            added_later,
            dropped,
            earlier: earlier.map(|version| Arc::clone(&version.description)),
        }
    }

    fn dropped_names(&self, table: &TableDescription) -> Names {
        let dropped = &table.identity.dropped_columns;
        if dropped.is_empty() {
            return Names::new();
        }

        let versions = self.versions.values().map(|version| &version.description);
        versions
            .filter(|other| other.identity.id == table.identity.id)
            .flat_map(|other| &other.columns)
            .filter(|column| column.id.as_ref().is_some_and(|id| dropped.contains(id)))
            .map(|column| column.name.clone())
            .collect()
    }

    /// Returns true if an earlier version of the table had a column with this name.
    fn had_column(&self, table: &TableDescription, name: &str) -> bool {
        self.versions.values().map(|version| &version.description).any(|other| {
            other.identity.id == table.identity.id
                && other.identity.revision < table.identity.revision
                && other.columns.iter().any(|column| column.name == name)
        })
    }

    /// Derives the former names of a version that follows all known ones.
    fn derive_unstored_version(&self, table: &TableDescription) -> LineageVersion {
        let mut version =
            LineageVersion::new(Arc::new(table.clone()), [table.table.clone()].into());
        let own = table.identity.id.as_ref().and_then(|id| self.newest_by_id.get(id));
        let root = table.identity.parents.last().and_then(|root| root.id.as_ref());

        if let Some(own) = own {
            version.inherit(own, VersionRelation::SameTable);
        } else if let Some(sibling) = root.and_then(|root| self.newest_by_tree.get(root)) {
            version.inherit(sibling, VersionRelation::SameTree);
        }

        if own.is_none_or(|own| own.description.table != table.table)
            && let Some(named) = self.newest_by_name.get(&table.table)
        {
            version.inherit(named, VersionRelation::Replaced);
        }

        self.relate(&mut version);
        version.inherit_inputs();
        let is_early = false;
        version.labels = self.labels(&version, is_early);
        version
    }

    /// Returns the names by which rules match a table or partitioned table, starting with its newest
    /// one. Without an `id`, the table is the latest holder of `name`.
    pub(crate) fn own_names(&self, name: &str, id: Option<&str>) -> Vec<String> {
        let id = id.or_else(|| self.followed.holder(name));
        let newest = id.and_then(|id| self.newest(id)).map(|table| table.table.clone());
        let former = self.followed.of(id).into_iter().flatten().cloned();
        newest.into_iter().chain([name.to_owned()]).chain(former).collect()
    }

    /// Returns true if the table that `key` names had got another name by the log position `at`.
    pub(crate) fn has_left_name(&self, key: &TableKey, at: &str) -> bool {
        let Some(described) = self.description(key) else {
            // Without a version, the key means the name's latest holder, or a new table once that is dropped.
            let newest = self.holder(&key.table).and_then(|id| self.newest(id));
            return newest.is_some_and(|it| it.table != key.table && !it.identity.is_dropped);
        };

        let id = &described.identity.id;
        let versions = self.versions.values().map(|version| &*version.description);
        let reached =
            versions.filter(|it| it.identity.id == *id && it.from_position.as_str() <= at);
        let in_force = reached.max_by_key(|it| it.identity.revision);
        id.is_some()
            && in_force.is_some_and(|it| {
                it.table != key.table && it.identity.revision > described.identity.revision
            })
    }

    /// Returns the id of the latest table with this name.
    pub(crate) fn holder(&self, name: &str) -> Option<&str> {
        self.followed.holder(name)
    }

    /// Returns the newest description of the table with this id.
    pub(crate) fn newest(&self, id: &str) -> Option<&TableDescription> {
        self.newest_by_id.get(id).map(|version| &*version.description)
    }

    /// Returns the newest description of each table that has neither been dropped nor replaced.
    pub fn existing(&self) -> impl Iterator<Item = &TableDescription> {
        self.newest_by_name.values().map(|version| &*version.description).filter(|table| {
            let newest = table.identity.id.as_ref().and_then(|id| self.newest(id));
            !table.identity.is_dropped && newest.is_none_or(|newest| newest.table == table.table)
        })
    }

    /// Returns the tables and columns that were described before rules stored their reviewed names, if any were.
    pub(crate) fn described_before_reviews(&self) -> Option<&BTreeMap<String, Names>> {
        Some(&self.before_reviews).filter(|tables| !tables.is_empty())
    }

    /// Returns every name that a table or partitioned table has had.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.newest_by_name.keys().chain(self.parent_names.values().flatten())
    }
}

impl LineageVersion {
    fn ancestry(&self, column: &Column, newest: &Self, inputs: &Inputs) -> ColumnAncestry {
        let mut names = ColumnAncestry::default();
        for (_, former) in self.each_column().filter(|(own, _)| own.name == column.name) {
            names.former.extend(former.proved.iter().cloned());
            names.possible.extend(former.possible.iter().cloned());
        }

        let mut labelled = self.columns.iter().zip(&self.labels.columns);
        if let Some((_, labels)) = labelled.find(|(own, _)| own.name == column.name) {
            names.labels = labels.clone();
        }

        let Some(id) = &column.id else { return names };
        let mut labelled = newest.columns.iter().zip(&newest.labels.columns);
        if let Some((_, labels)) = labelled.find(|(later, _)| later.id == column.id) {
            names.labels.all.extend(labels.all.iter().cloned());
        }

        let input_ids = inputs.read_by(id);
        for (later, former) in newest.each_column() {
            if later.id == column.id {
                names.later.extend(former.proved.iter().chain([&later.name]).cloned());
            } else if later.id.as_ref().is_some_and(|id| input_ids.contains(id)) {
                // Earlier releases stored no inputs, so only a later version may show them.
                names.possible.extend(former.all().chain([later.name.clone()]));
            }
        }
        names
    }
}
