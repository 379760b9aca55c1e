//! Decides which entries of a shape apply to a table version (rule R16).
//!
//! A *shape* is a destination's row filters, column lists, masks and renames. An *entry* has those
//! rules for one table name. It applies to every table that ever had this name.
//!
//! An entry also covers the tables that may hold the same rows, such as `orders_new` for `orders`.
//! The table `orders` is then an *original* of `orders_new`. A *resembled* original is inherited
//! from, or shares most columns. A *named* one may share only the name.
//!
//! A table's *ancestry* has all its other names, those of its columns, and its originals. The entry
//! [`EVERY_TABLE`] has the *general condition*, which filters each table without a condition of its
//! own.

mod journal;
#[cfg(test)]
mod migration_tests;
pub(super) mod review;
#[cfg(test)]
mod tests;

use highwater_connector::TableDescription;

use super::spec::{DestinationShape, ShapeEntry};
use super::table::TableShape;
use crate::rules::lineage::ancestry::TableAncestry;
use crate::rules::names::is_same_name;
use crate::rules::reviewed::EVERY_TABLE;

impl DestinationShape {
    /// Returns the entries that apply to a table. Its own entries follow those of its originals,
    /// because the last mask of a column prevails.
    pub(super) fn entries_of(
        &self,
        table: &TableDescription,
        ancestry: &TableAncestry,
    ) -> Vec<&ShapeEntry> {
        let (own, mut entries): (Vec<_>, Vec<_>) =
            self.entries.iter().partition(|entry| entry.names(ancestry));
        entries.retain(|entry| entry.covers_through_original(table, ancestry));
        entries.extend(own);
        self.with_general_condition(entries)
    }

    /// Adds the condition for every table to the `entries` of a table that has none of its own.
    pub(super) fn with_general_condition<'a>(
        &'a self,
        mut entries: Vec<&'a ShapeEntry>,
    ) -> Vec<&'a ShapeEntry> {
        if entries.iter().all(|entry| entry.spec.condition.is_none()) {
            entries.extend(&self.every_table);
        }
        entries
    }
}

impl TableShape {
    /// Returns all conditions that cover the table, as one text with the names that the rules use.
    pub fn written_condition(&self) -> Option<String> {
        let written = self.entries.iter().filter_map(|entry| entry.spec.filter());
        let terms: Vec<_> = written.map(|text| format!("({text})")).collect();
        if terms.is_empty() { None } else { Some(terms.join(" AND ")) }
    }
}

impl ShapeEntry {
    /// Returns true if the entry has a name that the table or its partitioned parents ever had.
    pub(super) fn names(&self, ancestry: &TableAncestry) -> bool {
        ancestry.all_names.iter().any(|name| self.matches_table(name))
    }

    /// Returns a column that the condition for every table tests, and that the table lacks.
    pub(super) fn lacking_column(&self, table: &TableDescription) -> Option<&str> {
        if self.table != EVERY_TABLE || table.columns.is_empty() {
            return None;
        }
        let mut tested = self.condition.as_ref()?.columns().into_iter();
        tested.find(|name| !table.columns.iter().any(|column| is_same_name(&column.name, name)))
    }

    /// Returns true if the entry names an original of the table, and must also apply to the table.
    /// A resembled original is enough. A named one also needs a column in common with the rules.
    fn covers_through_original(&self, table: &TableDescription, ancestry: &TableAncestry) -> bool {
        let spec = &self.spec;
        // An entry that only renames hides nothing.
        if spec.condition.is_none() && spec.columns.is_none() && spec.mask.is_empty() {
            return false;
        }

        let originals = &ancestry.originals;
        originals.resembled.iter().any(|name| self.matches_table(name))
            || originals.named.iter().any(|name| self.matches_table(name))
                && self.concerns_column_of(table, ancestry)
    }

    /// Returns true if the table has a column that the entry masks, tests or lists. One is enough,
    /// because a rebuild may drop the others. A listed key proves nothing, since most tables have
    /// an `id`.
    fn concerns_column_of(&self, table: &TableDescription, ancestry: &TableAncestry) -> bool {
        let tested = self.condition.iter().flat_map(|condition| condition.columns());
        let masked_or_tested: Vec<_> =
            self.spec.mask.keys().map(String::as_str).chain(tested).collect();

        table.columns.iter().zip(&ancestry.columns).any(|(column, names)| {
            let mut listed = self.spec.columns.iter().flatten();
            let mut own_names = names.former.iter().chain([&column.name]);
            let is_masked_or_tested =
                own_names.any(|own| masked_or_tested.iter().any(|name| is_same_name(name, own)));
            let is_listed = listed.any(|name| is_same_name(name, &column.name));
            is_masked_or_tested || is_listed && !column.key
        })
    }
}
