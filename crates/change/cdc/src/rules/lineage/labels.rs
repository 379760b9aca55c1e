//! Gives tables and columns the *labels* under which they are reviewed (rule R16).
//!
//! A label is a name that only one table, or one column of a table, ever has. The first column that
//! is called `document` has that label, and the next one has `document#2`. Each keeps its labels after
//! a rename, so a review follows the column and never passes to the next holder of its name.
//!
//! A table that is created as a partition, a relative or a rebuild of another one has that table as
//! its *model*. It starts with the model's labels, and so do its columns of the same names.

use highwater_connector::TableDescription;

use super::{Lineage, LineageVersion, Names, VersionRelation, origin};
use crate::rules::names::is_same_name;
use crate::schema::is_excluded;

/// The labels of one table or column. A partition has those of its partitioned table.
#[derive(Clone, Default)]
pub(crate) struct Labels {
    /// The label of its present name.
    pub(crate) present: String,
    pub(crate) all: Names,
    /// Whether a release without labels has delivered it.
    pub(crate) is_early: bool,
    /// Whether the column was delivered in its table's first description.
    pub(crate) is_first: bool,
}

impl Labels {
    /// Adds the first label for `name` that is its own already, or is not taken.
    fn take(&mut self, name: &str, is_taken: impl Fn(&str) -> bool) {
        let mut label = name.to_owned();
        let mut holder = 1;
        while !self.all.contains(&label) && is_taken(&label) {
            holder += 1;
            label = format!("{name}#{holder}");
        }
        self.all.insert(label.clone());
        self.present = label;
    }
}

/// The labels of one table version. A description without columns has none.
#[derive(Default)]
pub(super) struct VersionLabels {
    pub(super) table: Labels,
    /// In the order of [`LineageVersion::columns`].
    pub(super) columns: Vec<Labels>,
    /// The labels of all columns that the table and its model have had.
    taken: Names,
}

fn root_id(table: &TableDescription) -> Option<&String> {
    table.identity.parents.last().map_or(&table.identity.id, |root| &root.id).as_ref()
}

impl Lineage {
    /// Derives the labels of a version that follows all known ones. `is_early` is true if a release
    /// without labels has described it. Its reviews were by name, and stay valid.
    pub(super) fn labels(&self, version: &LineageVersion, is_early: bool) -> VersionLabels {
        let table = &*version.description;
        if table.columns.is_empty() {
            return VersionLabels::default();
        }

        // Without ids, nothing shows that a name has another holder.
        let is_by_name = is_early || table.identity.id.is_none();
        let earlier = self.labelled_before(version);
        let no_labels = VersionLabels::default();
        let known = earlier.map_or(&no_labels, |(earlier, _)| &earlier.labels);
        let mut labels = VersionLabels {
            table: known.table.clone(),
            columns: Vec::new(),
            taken: known.taken.clone(),
        };

        let name = table.identity.parents.last().map_or(&table.table, |root| &root.table);
        labels.table.take(name, |label| !is_by_name && self.table_labels.contains(label));
        labels.table.is_early |= is_early;

        let is_taken =
            |label: &str| !is_by_name && known.taken.iter().any(|it| is_same_name(it, label));
        for (index, column) in version.columns.iter().enumerate() {
            let inherited = earlier.and_then(|(earlier, relation)| {
                known.columns.get(origin(earlier, version, index, relation)?)
            });
            let is_delivered = !is_excluded(&table.identity, column);

            let mut own = inherited.cloned().unwrap_or_default();
            own.take(&column.name, is_taken);
            own.is_early |= is_early && is_delivered;
            own.is_first |= earlier.is_none() && is_delivered;
            labels.taken.insert(own.present.clone());
            labels.columns.push(own);
        }
        labels
    }

    /// Returns the version whose labels `version` continues: the table's previous one, or its model.
    fn labelled_before(
        &self,
        version: &LineageVersion,
    ) -> Option<(&LineageVersion, VersionRelation)> {
        let table = &*version.description;
        let id = table.identity.id.as_ref();
        let has_labels = |other: &&LineageVersion| !other.labels.columns.is_empty();

        let namesake = self.newest_by_name.get(&table.table).map(|it| &**it).filter(has_labels);
        let previous = match id.and_then(|id| self.newest_by_id.get(id)) {
            Some(previous) => Some(&**previous).filter(has_labels),
            None => namesake.filter(|it| id.is_none() || it.description.identity.id.is_none()),
        };

        // A new or newly attached partition follows its tree.
        let root = root_id(table);
        if let Some(tree) = root
            && previous.is_none_or(|previous| root_id(&previous.description) != root)
        {
            let members = [self.newest_by_tree.get(tree), self.newest_by_id.get(tree)];
            let mut members = members.into_iter().flatten().map(|it| &**it).filter(has_labels);
            if let Some(member) = members.find(|it| root_id(&it.description) == root) {
                return Some((member, VersionRelation::Relative));
            }
        }
        if let Some(previous) = previous {
            // A catalog's description has no ids, and can have more columns than the source's.
            let relation =
                if id.is_some() { VersionRelation::SameTable } else { VersionRelation::Relative };
            return Some((previous, relation));
        }

        // A table that becomes a relative only by a rename has rows of its own, and gets no model.
        let originals = self.originals_of(version).resembled;
        let originals = originals.iter().filter_map(|name| {
            let first = || self.first_by_name.get(name).map(|it| &**it);
            self.newest_version_named(name).or_else(first)
        });
        let replaced = namesake.filter(|it| version.has_most_columns_of(it));
        let model = replaced.into_iter().chain(originals).find(has_labels)?;
        Some((model, VersionRelation::Relative))
    }
}
