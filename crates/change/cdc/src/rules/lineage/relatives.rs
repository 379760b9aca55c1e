//! Finds the *originals* of a table: the other tables whose rows it may hold (rule R16).
//!
//! Those are the tables from which it inherits, and those of which it is a work or backup table, as
//! `orders_new` is of `orders`. The rules of an original must also cover the table, or its hidden
//! values would leak there.
//!
//! A [`Lineage`] has the history of all tables' names. It calls `relate` when it adds a
//! description, and rules later ask it for `originals`.
//!
//! A [`LineageVersion`] is one description of a table. Its `tables` are the table's present and
//! former names, and its `inherit` takes over the former column names of another version. That
//! version is a `Relative` if it has the same rows, and a `Namesake` if only the name suggests so.

use std::sync::Arc;

use highwater_connector::{TableKey, name_part, name_parts};

use super::{Lineage, LineageVersion, Names, VersionRelation};
use crate::columns::copies::original_tables;
use crate::generated::Inputs;

/// The qualified names of the tables whose rows a table may hold.
#[derive(Clone, Debug, Default)]
pub struct Originals {
    /// The tables from which it inherits, and those that it resembles in both name and columns.
    pub resembled: Names,
    /// All tables that it is named after, whatever their columns. The rule of such a table applies
    /// only if this one has a column that the rule names.
    pub named: Names,
}

impl Originals {
    /// Returns all names.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.resembled.union(&self.named)
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.resembled.extend(other.resembled.iter().cloned());
        self.named.extend(other.named.iter().cloned());
    }
}

impl Lineage {
    /// Returns the originals of a table version. They are part of its
    /// [`Aliases::tables`](super::Aliases).
    pub fn originals(&self, key: &TableKey) -> Originals {
        self.versions.get(key).map(|version| self.originals_of(version)).unwrap_or_default()
    }

    /// Returns all names of a version's originals, except those that the table itself has at any
    /// time.
    pub(super) fn originals_of(&self, version: &LineageVersion) -> Originals {
        let id = version.description.identity.id.as_ref();
        let newest = id.and_then(|id| self.newest_by_id.get(id)).map_or(version, Arc::as_ref);

        // An original that only a later version shows also covers the rows of this one.
        let mut originals = version.originals.clone();
        originals.add(&newest.originals);
        // `relate` could not compare an original that is described later, or only as partitions.
        // Its first version is used, so that its later changes cannot end the resemblance.
        for name in &originals.named {
            if self.first_by_name.get(name).is_some_and(|it| version.has_most_columns_of(it)) {
                originals.resembled.insert(name.clone());
            }
        }

        // A rule may know an original by another of its names, so those count too.
        for names in [&mut originals.resembled, &mut originals.named] {
            let versions = names.iter().filter_map(|name| self.newest_version_named(name));
            let other_names: Names = versions.flat_map(|it| it.tables.clone()).collect();
            names.extend(other_names);
            names.retain(|name| !version.tables.contains(name) && !newest.tables.contains(name));
        }
        originals
    }

    /// Records the originals of a new version. Its columns inherit the former names of the
    /// originals' columns, so that a rule under such a name covers them too.
    pub(super) fn relate(&self, version: &mut LineageVersion) {
        let table = Arc::clone(&version.description);

        // `insert` returns false for an original that an earlier version has already recorded.
        for parent in Inputs::of(&table).inherited() {
            if version.originals.resembled.insert(parent.clone())
                && let Some(parent) = self.newest_version_named(parent)
            {
                version.inherit(parent, VersionRelation::Relative);
            }
        }

        // A partition of `orders_new` also holds rows of `orders`.
        let mut names = original_names(&table.table);
        for parent in &table.identity.parents {
            names.extend(original_names(&parent.table));
        }
        // A table that was renamed from its original's name, as `orders_old` is by an online
        // rebuild, already has the rules of that name.
        if names.iter().any(|name| version.tables.contains(name)) {
            return;
        }

        for name in names {
            if version.originals.named.insert(name.clone())
                && let Some(original) = self.newest_version_named(&name)
            {
                if version.has_most_columns_of(original) {
                    version.originals.resembled.insert(name);
                    version.inherit(original, VersionRelation::Relative);
                } else {
                    version.inherit(original, VersionRelation::Namesake);
                }
            }
        }
    }

    /// Returns the newest version of the last table that had this name.
    pub(super) fn newest_version_named(&self, name: &str) -> Option<&LineageVersion> {
        let named = self.newest_by_name.get(name)?;
        let id = named.description.identity.id.as_ref();
        Some(id.and_then(|id| self.newest_by_id.get(id)).unwrap_or(named))
    }
}

impl LineageVersion {
    /// Returns true if this version has more than half of the column names of `other`.
    pub(super) fn has_most_columns_of(&self, other: &Self) -> bool {
        let names = other.columns.iter().map(|column| &column.name);
        let shared = names.filter(|name| self.columns.iter().any(|own| own.name == **name));
        2 * shared.count() > other.columns.len()
    }
}

/// Returns the qualified names of the tables that the table `name` is named after, such as
/// `s.orders` for `s.orders_new`. They need not exist.
fn original_names(name: &str) -> Vec<String> {
    let mut parts = name_parts(name);
    let table = parts.pop().unwrap_or_default();
    let qualifier: String = parts.iter().flat_map(|part| [name_part(part), ".".into()]).collect();

    let originals = original_tables(&table);
    originals.iter().map(|original| format!("{qualifier}{}", name_part(original))).collect()
}
