//! Decides which tables and columns wait until somebody has reviewed them (rule R16).
//!
//! A plan stores the reviewed names with the rules (`review`). Every task and command derives its
//! decision from them (`unreviewed`), so no restart changes the result. Earlier releases stored no
//! names. For their rules, the tables and columns that they described count as reviewed.
//!
//! A table or column is *later* if its name is not among the reviewed ones. The destination's `new`
//! decides about it:
//!
//! - With `hold`, a later table waits, and a later column is NULL, unless a rule covers it.
//! - With `send`, nothing waits.
//! - Without `new`, a later table waits if it has a column whose name a rule masks or tests in
//!   another table. A later column of a table with masks is sent with a warning.
//!
//! An *entry* has the rules for one table name. The entry [`EVERY_TABLE`] has the condition for all
//! tables without their own. An *ancestry* has the other names of a table or column, so that a
//! rename neither releases nor holds anything. A column's name is *sensitive* if a rule masks or
//! tests it in any table.
//!
//! A table's *originals* are the tables whose rows it may hold: those from which it inherits, and
//! those that it is named after, as `orders_new` is after `orders`. An original is `resembled` if
//! inheritance or the columns confirm the relation. Only then does its review count for the table.

use std::collections::BTreeSet;

use highwater_connector::{Column, TableDescription};

use crate::rules::Lineage;
use crate::rules::lineage::ancestry::{ColumnAncestry, TableAncestry};
use crate::rules::names::is_same_name;
use crate::rules::reviewed::{EVERY_TABLE, NewNames, ReviewedNames, ReviewedTable, ShapeReview};
use crate::rules::shape::error::{ShapeError, ShapeRule};
use crate::rules::shape::spec::{DestinationShape, ShapeEntry};
use crate::schema::is_excluded;

/// The part of one table version that nobody has reviewed.
pub(crate) enum Unreviewed {
    /// The table waits, for this reason.
    Table(TableWait),
    /// The columns at these indexes wait, and are NULL until then.
    Held(Vec<usize>),
    /// The columns at these indexes are sent with a warning. There may be none.
    Sent(Vec<usize>),
}

/// The reason why a table waits.
pub(crate) enum TableWait {
    /// The destination's `new` is hold.
    Held,
    /// It has this column, whose name a rule masks or tests in another table.
    Resembles(String),
    /// It lacks this column, which the condition for every table tests.
    Lacks(String),
}

/// The rules that make a column's name sensitive in other tables.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SensitiveRules {
    Masks,
    MasksAndConditions,
}

impl SensitiveRules {
    /// Chooses the rules for a table with these entries. Another table's condition does not count
    /// if the table has an entry, which then filters its rows.
    const fn for_entries(entries: &[&ShapeEntry]) -> Self {
        if entries.is_empty() { Self::MasksAndConditions } else { Self::Masks }
    }

    /// Returns true if one of these rules in `entry` names the column.
    fn includes_column(self, entry: &ShapeEntry, column: &str) -> bool {
        let mut tested = entry.condition.iter().flat_map(|condition| condition.columns());
        entry.spec.mask.keys().any(|name| is_same_name(name, column))
            || self == Self::MasksAndConditions && tested.any(|name| is_same_name(name, column))
    }
}

impl TableWait {
    fn error(&self, table: &str) -> ShapeError {
        let release =
            "add a rule for it, or send it as it is: apply the pipeline's file with consent";
        let (cause, remedy) = match self {
            Self::Held => ("`new` is hold".to_owned(), release),
            Self::Resembles(column) => {
                (format!("a rule masks or tests its column {column} in another table"), release)
            }
            Self::Lacks(column) => (
                format!("it has no column {column}, which the condition for every table tests"),
                "give it a condition of its own, such as true, or leave it out",
            ),
        };
        ShapeError {
            table: EVERY_TABLE.to_owned(),
            rule: ShapeRule::New,
            column: None,
            what: format!("table {table} waits for a review, because {cause}"),
            remedy: remedy.to_owned(),
        }
    }
}

impl DestinationShape {
    /// Returns the reason why none of a version's rows may be sent yet.
    pub fn waiting(&self, lineage: &Lineage, table: &TableDescription) -> Option<ShapeError> {
        match self.unreviewed(lineage, table) {
            Unreviewed::Table(wait) => Some(wait.error(&table.table)),
            Unreviewed::Held(_) | Unreviewed::Sent(_) => None,
        }
    }

    /// Returns true if a review would release the table or one of its columns.
    pub fn awaits_review(&self, lineage: &Lineage, table: &TableDescription) -> bool {
        match self.unreviewed(lineage, table) {
            Unreviewed::Table(TableWait::Lacks(_)) | Unreviewed::Sent(_) => false,
            Unreviewed::Table(_) => true,
            Unreviewed::Held(columns) => !columns.is_empty(),
        }
    }

    /// Returns the names to store when these rules replace the `earlier` ones. `tables` are those
    /// that the destination selects afterwards.
    ///
    /// A table or column that has waited continues to wait, unless the new rules cover it or
    /// `releases_all` is true. A table that is newly selected becomes reviewed.
    pub fn review(
        &self,
        earlier: &Self,
        lineage: &Lineage,
        tables: &[ReviewedTable],
        releases_all: bool,
    ) -> ShapeReview {
        let mut review = ShapeReview::default();
        for ReviewedTable { description: table, was_selected } in tables {
            let before = if *was_selected {
                earlier.unreviewed(lineage, table)
            } else {
                Unreviewed::Sent(Vec::new())
            };

            // Compare the decision under the earlier rules with that under the new ones. `continue`
            // leaves the whole table unreviewed, so that it still waits.
            let mut still_unreviewed = Vec::<usize>::new();
            match (before, self.unreviewed(lineage, table)) {
                // No consent helps a table for which the condition cannot be evaluated.
                (Unreviewed::Table(_), Unreviewed::Table(TableWait::Lacks(_))) => continue,
                (Unreviewed::Table(_), Unreviewed::Table(_)) if !releases_all => continue,
                // A rule releases a table, but not the columns that were added to it while it waited.
                (Unreviewed::Table(_), Unreviewed::Held(new)) if !releases_all => {
                    review.released.push(table.table.clone());
                    still_unreviewed = new;
                }
                (Unreviewed::Table(_), _) => review.released.push(table.table.clone()),
                // Only the columns that the new rules cover are released.
                (Unreviewed::Held(old), Unreviewed::Held(new)) if !releases_all => {
                    still_unreviewed.extend(old.iter().copied().filter(|at| new.contains(at)));
                    review.release_columns(table, old.iter().filter(|at| !new.contains(at)));
                }
                // The rule that released the table is gone. The table stays, and so does the hold on
                // its columns.
                (Unreviewed::Held(old), Unreviewed::Table(_))
                    if !releases_all && self.spec().holds_new() =>
                {
                    still_unreviewed = old;
                }
                // Either everything is released, or `new` is no longer hold.
                (Unreviewed::Held(old), _) => review.release_columns(table, old.iter()),
                // An unrelated change must not end the warning.
                (Unreviewed::Sent(old), Unreviewed::Sent(new)) => {
                    still_unreviewed.extend(old.into_iter().filter(|at| new.contains(at)));
                }
                (Unreviewed::Sent(_), _) => {}
            }

            let mut columns = self.columns_to_store(lineage, table);
            for at in still_unreviewed {
                columns.remove(&table.columns[at].name);
            }

            // A partition is reviewed with its partitioned table, and so are later ones.
            let root = table.identity.parents.last().map_or(&table.table, |root| &root.table);
            review.reviewed.entry(root.clone()).or_default().extend(columns);
        }
        review
    }

    /// Returns true if a table or column can wait, or cause a warning, once the reviewed names are
    /// stored.
    pub fn needs_review(&self) -> bool {
        match self.spec().new_names() {
            Some(new) => new == NewNames::Hold,
            None => self.spec().has_masks() || self.spec().has_filters(),
        }
    }

    /// Returns the columns whose review matters. The others are omitted, to keep the setting small.
    fn columns_to_store(&self, lineage: &Lineage, table: &TableDescription) -> BTreeSet<String> {
        let ancestry = lineage.ancestry(table);
        let needs_all = self.spec().holds_new() || has_masks(&self.entries_of(table, &ancestry));
        let rules = SensitiveRules::MasksAndConditions;
        let columns = table.columns.iter().zip(&ancestry.columns).filter(|(column, others)| {
            // A column that the source excludes must still wait if the exclusion is removed.
            !is_excluded(&table.identity, column)
                && (needs_all || self.sensitive_name(lineage, column, others, rules).is_some())
        });
        columns.map(|(column, _)| column.name.clone()).collect()
    }

    /// Decides whether a table version waits as a whole, and otherwise which of its columns are
    /// later ones.
    pub(crate) fn unreviewed(&self, lineage: &Lineage, table: &TableDescription) -> Unreviewed {
        let all_reviewed = Unreviewed::Sent(Vec::new());
        // A description without columns has no rows.
        if !self.needs_review() || table.columns.is_empty() {
            return all_reviewed;
        }
        let no_names = ReviewedNames::new();
        let stored = match self.spec().reviewed().or(lineage.described_before_reviews()) {
            Some(stored) => stored,
            // A hold that no plan has stored must not let everything pass.
            None if self.spec().holds_new() => &no_names,
            None => return all_reviewed,
        };

        let ancestry = lineage.ancestry(table);
        let entries = self.entries_of(table, &ancestry);
        // The table counts as reviewed under any of its names, and with a table whose rows it
        // holds. Each list has the reviewed columns under one of those names.
        let names = ancestry.all_names.iter().chain(&ancestry.originals.resembled);
        let lists: Vec<_> = names.filter_map(|name| stored.get(name)).collect();

        let mut reviewed: BTreeSet<_> = lists.iter().copied().flatten().collect();
        if lists.is_empty() {
            if let Some(wait) = self.later_table_wait(lineage, table, &ancestry, &entries) {
                return Unreviewed::Table(wait);
            }
            // A rule has released the table, with the columns of its first description. Those that
            // were added since then, or that the source then excluded, are later columns.
            let first = &ancestry.first;
            let delivered = first.columns.iter().filter(|it| !is_excluded(&first.identity, it));
            reviewed.extend(delivered.map(|column| &column.name));
        } else if let Some(name) =
            self.sensitive_name_in_replacement(lineage, table, &ancestry, &entries, &reviewed)
        {
            return Unreviewed::Table(TableWait::Resembles(name));
        }

        let later = later_columns(table, &ancestry, &entries, &reviewed);
        if self.spec().holds_new() {
            Unreviewed::Held(later)
        } else if has_masks(&entries) {
            Unreviewed::Sent(later)
        } else {
            all_reviewed
        }
    }

    /// Returns the reason why a table that is not among the reviewed ones waits, or `None` if it is
    /// sent.
    fn later_table_wait(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
        ancestry: &TableAncestry,
        entries: &[&ShapeEntry],
    ) -> Option<TableWait> {
        if let Some(column) = entries.iter().find_map(|entry| entry.lacking_column(table)) {
            return Some(TableWait::Lacks(column.to_owned()));
        }
        // An entry that names the table or one of its originals counts as a review.
        if entries.iter().any(|entry| entry.table != EVERY_TABLE) {
            return None;
        }

        // Only the condition for every table can be left. It decides about rows, but hides no
        // value.
        let is_filtered = !entries.is_empty();
        if self.spec().holds_new() && !is_filtered {
            return Some(TableWait::Held);
        }

        // A column that the source excludes counts too. Without a hold, nothing else would keep it
        // back once the exclusion is removed.
        let rules = SensitiveRules::for_entries(entries);
        let mut columns = table.columns.iter().zip(&ancestry.columns);
        columns
            .find_map(|(column, others)| self.sensitive_name(lineage, column, others, rules))
            .map(TableWait::Resembles)
    }

    /// Returns the sensitive name of a later column, if the table has taken the name of another,
    /// reviewed table. The name alone must not release such a column.
    fn sensitive_name_in_replacement(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
        ancestry: &TableAncestry,
        entries: &[&ShapeEntry],
        reviewed: &BTreeSet<&String>,
    ) -> Option<String> {
        // A hold already keeps back each unreviewed column.
        if !ancestry.is_replacement
            || self.spec().holds_new()
            || entries.iter().any(|entry| entry.table != EVERY_TABLE)
        {
            return None;
        }

        let rules = SensitiveRules::for_entries(entries);
        later_columns(table, ancestry, entries, reviewed).into_iter().find_map(|at| {
            self.sensitive_name(lineage, &table.columns[at], &ancestry.columns[at], rules)
        })
    }

    /// Returns a present or former name of the column that one of `rules` has in any table.
    fn sensitive_name(
        &self,
        lineage: &Lineage,
        column: &Column,
        others: &ColumnAncestry,
        rules: SensitiveRules,
    ) -> Option<String> {
        // A tested key proves nothing, since most tables have an `id`.
        let rules = if column.key { SensitiveRules::Masks } else { rules };
        // A renamed column still has its values, so a rename releases nothing. Its names in newer
        // versions are omitted, and make only those versions wait.
        let mut names = others.former.iter().chain([&column.name]);
        names.find(|name| self.is_sensitive(lineage, name, rules)).cloned()
    }

    /// Returns true if a rule concerns a column that has this name, or has got it in a rename.
    fn is_sensitive(&self, lineage: &Lineage, name: &str, rules: SensitiveRules) -> bool {
        self.entries.iter().any(|entry| {
            let mut renames = lineage.column_renames();
            rules.includes_column(entry, name)
                || renames.any(|rename| {
                    is_same_name(&rename.to, name)
                        && entry.matches_table(&rename.table)
                        && rules.includes_column(entry, &rename.from)
                })
        })
    }
}

impl ShapeReview {
    fn release_columns<'a>(
        &mut self,
        table: &TableDescription,
        indexes: impl Iterator<Item = &'a usize>,
    ) {
        let names = indexes.map(|at| &table.columns[*at].name);
        self.released.extend(names.map(|name| format!("{}.{name}", table.table)));
    }
}

fn has_masks(entries: &[&ShapeEntry]) -> bool {
    entries.iter().any(|entry| !entry.spec.mask.is_empty())
}

/// Returns the indexes of the columns that are neither reviewed nor covered by a rule, under any of
/// their names. A column that the source describes but excludes has no values to review.
fn later_columns(
    table: &TableDescription,
    ancestry: &TableAncestry,
    entries: &[&ShapeEntry],
    reviewed: &BTreeSet<&String>,
) -> Vec<usize> {
    // A list of columns already leaves out all others.
    if entries.iter().any(|entry| entry.spec.columns.is_some()) {
        return Vec::new();
    }

    let mut later = Vec::new();
    for (at, (column, others)) in table.columns.iter().zip(&ancestry.columns).enumerate() {
        // `others.later` has the column's names in newer versions. A plan stores the newest name,
        // which must also release the rows from before a rename.
        let mut names = others.former.iter().chain(&others.later).chain([&column.name]);
        // Without a list of columns, only a mask hides one. A condition does not.
        let is_covered = names
            .any(|name| reviewed.contains(name) || entries.iter().any(|it| it.spec.hides(name)));
        if !is_covered && !is_excluded(&table.identity, column) {
            later.push(at);
        }
    }
    later
}
