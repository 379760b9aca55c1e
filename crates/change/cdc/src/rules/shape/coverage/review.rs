//! Decides which tables and columns wait until somebody has reviewed them (rule R16).
//!
//! A plan stores the reviewed tables and columns with the rules (`review`), by their *labels*. A label
//! is a name that passes to no other table or column (see `lineage::labels`). Every task and command
//! derives its decision from them (`unreviewed`), so no restart changes the result.
//!
//! A table or column is *later* if it has no label that a plan has stored, or that the file *lists*
//! under `reviewed`. The destination's `new` decides about it:
//!
//! - With `hold`, a later table waits, and a later column is NULL, unless a rule covers it. That is
//!   the default for a destination with a mask.
//! - With `send`, nothing waits.
//! - Otherwise, a later table waits if it has a *sensitive* column: one whose name a rule masks or
//!   tests in another table.
//!
//! Earlier releases stored fewer names, or none. What they have sent counts as reviewed.
//!
//! An *entry* has the rules for one table name. The entry [`EVERY_TABLE`] has the condition for all
//! tables without their own. An *ancestry* has the other names and the labels of a table or column.

use std::collections::BTreeSet;

use highwater_connector::{Column, TableDescription, name_part};
use serde_json::Value;

use crate::rules::Lineage;
use crate::rules::lineage::ancestry::{ColumnAncestry, TableAncestry};
use crate::rules::names::{is_name_of, is_same_name};
use crate::rules::reviewed::{EVERY_TABLE, NewNames, ReviewedNames, ReviewedTable, ShapeReview};
use crate::rules::shape::error::{ShapeError, ShapeRule};
use crate::rules::shape::spec::{DestinationShape, ShapeEntry};
use crate::schema::is_excluded;

/// The part of one table version that nobody has reviewed.
pub(crate) enum Unreviewed {
    /// The table waits, for this reason.
    Table(ShapeError),
    /// The columns at these indexes wait, and are NULL until then. There may be none.
    Columns(Vec<usize>),
}

/// The reason why a table waits.
enum TableWait {
    /// The destination holds every later table.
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
    /// Describes the wait. `items` are the labels that release the table with all its columns.
    fn error(&self, table: &str, items: &[String]) -> ShapeError {
        let (cause, remedy) = match self {
            Self::Held => ("it was added after the rules".to_owned(), release_remedy(items)),
            Self::Resembles(column) => (
                format!("a rule masks or tests its column {column} in another table"),
                release_remedy(items),
            ),
            Self::Lacks(column) => (
                format!("it has no column {column}, which the condition for every table tests"),
                "give it a condition of its own, such as true, or leave it out".to_owned(),
            ),
        };
        ShapeError {
            table: EVERY_TABLE.to_owned(),
            rule: ShapeRule::New,
            column: None,
            what: format!("table {table} waits for a review, because {cause}"),
            remedy,
        }
    }
}

/// Returns the item of `reviewed` that releases the column at this index.
pub(crate) fn column_entry(ancestry: &TableAncestry, at: usize) -> String {
    format!("{}.{}", ancestry.labels.present, name_part(&ancestry.columns[at].labels.present))
}

/// Returns the remedy with the line of a pipeline file that releases these items.
pub(crate) fn release_remedy(items: &[String]) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "_.#".contains(letter);
    let mut written = Vec::new();
    for item in items {
        let is_bare = item.starts_with(char::is_alphabetic) && item.chars().all(is_plain);
        written.push(if is_bare { item.clone() } else { Value::from(item.as_str()).to_string() });
    }
    format!(
        "mask it or leave it out, or send it with this line of the destination: reviewed: [{}] \
         (without a file, use highwater pipeline release)",
        written.join(", ")
    )
}

impl DestinationShape {
    /// Returns the reason why none of a version's rows may be sent yet.
    pub fn waiting(&self, lineage: &Lineage, table: &TableDescription) -> Option<ShapeError> {
        match self.unreviewed(lineage, table) {
            Unreviewed::Table(reason) => Some(reason),
            Unreviewed::Columns(_) => None,
        }
    }

    /// Returns the labels to store when these rules replace the `earlier` ones. `tables` are those
    /// that the destination selects afterwards.
    ///
    /// A table or column that has waited continues to wait, unless the new rules cover or list it.
    /// A table that is newly selected becomes reviewed.
    pub fn review(
        &self,
        earlier: &Self,
        lineage: &Lineage,
        tables: &[ReviewedTable],
    ) -> ShapeReview {
        // The stored labels stay, because older records can still have a dropped table or column.
        let mut reviewed = earlier.spec().reviewed().cloned().unwrap_or_default();
        let mut decisions = Vec::new();
        for ReviewedTable { description: table, was_selected } in tables {
            let before = if *was_selected {
                earlier.unreviewed(lineage, table)
            } else {
                Unreviewed::Columns(Vec::new())
            };
            self.add_sent_labels(lineage, table, &before, &mut reviewed);
            decisions.push((table, before));
        }

        let later = self.with_reviewed(reviewed.clone());
        let mut released = Vec::new();
        for (table, before) in decisions {
            let after = later.unreviewed(lineage, table);
            self.add_sent_labels(lineage, table, &after, &mut reviewed);

            let Unreviewed::Columns(waiting) = after else { continue };
            match before {
                Unreviewed::Table(_) => released.push(table.table.clone()),
                Unreviewed::Columns(mut columns) => {
                    columns.retain(|at| !waiting.contains(at));
                    let names = columns.iter().map(|at| &table.columns[*at].name);
                    released.extend(names.map(|name| format!("{}.{name}", table.table)));
                }
            }
        }
        ShapeReview { reviewed, released }
    }

    /// Returns the reviewed names for a source that starts again, and so knows only present names.
    pub fn reviewed_by_present_names(&self, lineage: &Lineage) -> ReviewedNames {
        // A table that is not described yet keeps its stored names.
        let mut reviewed = self.spec().reviewed().cloned().unwrap_or_default();
        for name in lineage.names() {
            reviewed.remove(name);
        }

        for table in lineage.existing() {
            let Unreviewed::Columns(waiting) = self.unreviewed(lineage, table) else { continue };
            let root = table.identity.parents.last().map_or(&table.table, |root| &root.table);
            let sent = self.columns_to_store(lineage, table, &lineage.ancestry(table), &waiting);
            let names = sent.iter().map(|at| table.columns[*at].name.clone());
            reviewed.entry(root.clone()).or_default().extend(names);
        }
        reviewed
    }

    /// Returns true if a table or column can wait, once the reviewed names are stored.
    pub fn needs_review(&self) -> bool {
        let spec = self.spec();
        spec.holds_new() || spec.new_names().is_none() && spec.has_filters()
    }

    /// Adds the labels of a table and its columns to `reviewed`, except for its `unreviewed` part.
    fn add_sent_labels(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
        unreviewed: &Unreviewed,
        reviewed: &mut ReviewedNames,
    ) {
        let Unreviewed::Columns(waiting) = unreviewed else { return };
        if table.columns.is_empty() {
            return;
        }

        let ancestry = lineage.ancestry(table);
        let sent = self.columns_to_store(lineage, table, &ancestry, waiting);
        let labels = sent.iter().map(|at| ancestry.columns[*at].labels.present.clone());
        reviewed.entry(ancestry.labels.present.clone()).or_default().extend(labels);
    }

    /// Returns the indexes of the columns that are not `waiting`, and whose review matters. The
    /// others are omitted, to keep the setting small.
    fn columns_to_store(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
        ancestry: &TableAncestry,
        waiting: &[usize],
    ) -> Vec<usize> {
        let needs_all = self.spec().holds_new();
        let rules = SensitiveRules::MasksAndConditions;
        let mut indexes = Vec::new();
        for (at, (column, others)) in table.columns.iter().zip(&ancestry.columns).enumerate() {
            // A column that the source excludes must still wait if the exclusion is removed.
            if !waiting.contains(&at)
                && !is_excluded(&table.identity, column)
                && (needs_all || self.sensitive_name(lineage, column, others, rules).is_some())
            {
                indexes.push(at);
            }
        }
        indexes
    }

    /// Decides whether a table version waits as a whole, and otherwise which of its columns do.
    pub(crate) fn unreviewed(&self, lineage: &Lineage, table: &TableDescription) -> Unreviewed {
        let all_reviewed = Unreviewed::Columns(Vec::new());
        // A description without columns has no rows.
        if !self.needs_review() || table.columns.is_empty() {
            return all_reviewed;
        }
        let no_names = ReviewedNames::new();
        let stored = match self.spec().reviewed().or(lineage.described_before_reviews()) {
            Some(stored) => stored,
            // A written hold that no plan has stored must not let everything pass.
            None if self.spec().new_names() == Some(NewNames::Hold) => &no_names,
            None => return all_reviewed,
        };

        let ancestry = lineage.ancestry(table);
        let labels = &ancestry.labels.all;
        let review = TableReview {
            shape: self,
            lineage,
            table,
            ancestry: &ancestry,
            entries: self.entries_of(table, &ancestry),
            stored: labels.iter().filter_map(|label| stored.get(label)).collect(),
            is_listed: labels.iter().any(|label| self.lists_table(label)),
        };

        let later = review.later_columns();
        let Some(wait) = review.table_wait(&later) else {
            return if self.spec().holds_new() { Unreviewed::Columns(later) } else { all_reviewed };
        };

        let mut items = vec![ancestry.labels.present.clone()];
        if self.spec().holds_new() {
            items.extend(later.iter().map(|at| column_entry(&ancestry, *at)));
        }
        Unreviewed::Table(wait.error(&table.table, &items))
    }

    fn lists_table(&self, label: &str) -> bool {
        self.spec().released().any(|item| is_name_of(item, label))
    }

    /// Returns true if the file lists a column, given the labels of its table and of itself.
    pub(super) fn lists_column(&self, table: &str, column: &str) -> bool {
        // An item without a dot names a table.
        let mut items = self.spec().released().filter(|item| item.contains('.'));
        items.any(|item| is_name_of(item, &format!("{table}.{}", name_part(column))))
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

/// The facts that decide about one table version.
struct TableReview<'a> {
    shape: &'a DestinationShape,
    lineage: &'a Lineage,
    table: &'a TableDescription,
    ancestry: &'a TableAncestry,
    entries: Vec<&'a ShapeEntry>,
    /// The stored columns under each of the table's labels. Empty if the table is a later one.
    stored: Vec<&'a BTreeSet<String>>,
    /// Whether the file lists the table.
    is_listed: bool,
}

impl TableReview<'_> {
    /// Returns the reason why the table waits, given its `later` columns.
    fn table_wait(&self, later: &[usize]) -> Option<TableWait> {
        let spec = self.shape.spec();
        let is_later = self.stored.is_empty();
        let lacking = self.entries.iter().find_map(|entry| entry.lacking_column(self.table));
        if is_later && let Some(column) = lacking {
            return Some(TableWait::Lacks(column.to_owned()));
        }
        if self.is_listed || self.entries.iter().any(|entry| self.is_reviewed_by(entry)) {
            return None;
        }

        // A rebuild has its model's review, which must not release a sensitive column that is new. A
        // hold keeps back each later column anyway.
        if !is_later {
            let is_unchecked = self.ancestry.is_replacement && !spec.holds_new();
            return self.resemblance(later.iter().copied()).filter(|_| is_unchecked);
        }

        // The condition for every table decides about rows, but hides no value.
        let is_filtered = self.entries.iter().any(|entry| entry.table == EVERY_TABLE);
        let precedes_hold = spec.lacks_reviewed_columns() && self.ancestry.labels.is_early;
        if spec.holds_new() && !is_filtered && !precedes_hold {
            return Some(TableWait::Held);
        }

        // A column that the source excludes counts too. Without a hold, nothing else would keep it
        // back once the exclusion is removed.
        self.resemblance(0..self.table.columns.len())
    }

    /// Returns true if an entry counts as a review of the table. Under a hold, one that covers it only
    /// because it has taken another table's name, or that of a relative, does not.
    fn is_reviewed_by(&self, entry: &ShapeEntry) -> bool {
        if entry.table == EVERY_TABLE {
            return false;
        }

        let is_own = self.ancestry.labels.all.iter().any(|label| entry.matches_table(label));
        let is_of_original = !entry.names(self.ancestry) && !self.ancestry.is_renamed;
        is_own || is_of_original || !self.shape.spec().holds_new()
    }

    /// Returns the wait for the first of these columns that has a sensitive name.
    fn resemblance(&self, mut indexes: impl Iterator<Item = usize>) -> Option<TableWait> {
        let rules = SensitiveRules::for_entries(&self.entries);
        let name = indexes.find_map(|at| {
            let others = &self.ancestry.columns[at];
            self.shape.sensitive_name(self.lineage, &self.table.columns[at], others, rules)
        });
        name.map(TableWait::Resembles)
    }

    /// Returns the indexes of the columns that wait once the table is sent. A column that the source
    /// describes but excludes has no values to review.
    fn later_columns(&self) -> Vec<usize> {
        let mut later = Vec::new();
        let columns = self.table.columns.iter().zip(&self.ancestry.columns);
        for (at, (column, others)) in columns.enumerate() {
            if !self.is_reviewed(others)
                && !self.is_masked(column, others)
                && !is_excluded(&self.table.identity, column)
            {
                later.push(at);
            }
        }
        later
    }

    fn is_reviewed(&self, column: &ColumnAncestry) -> bool {
        let labels = &column.labels;
        let is_stored = |label: &String| self.stored.iter().any(|columns| columns.contains(label));
        if labels.all.iter().any(|label| is_stored(label) || self.is_written(label)) {
            return true;
        }

        // A table is released with its first columns, and not with those added while it waited.
        if labels.is_first && (self.stored.is_empty() || self.is_listed) {
            return true;
        }

        // An earlier release sent every column that it described, and stored them only for a table
        // with masks.
        let spec = self.shape.spec();
        let has_masks = self.entries.iter().any(|entry| !entry.spec.mask.is_empty());
        spec.holds_new()
            && spec.lacks_reviewed_columns()
            && (labels.is_early || labels.is_first && !has_masks)
    }

    /// Returns true if the file has a column's label in `reviewed`, or in the table's `columns`.
    fn is_written(&self, label: &str) -> bool {
        let mut selected = self.entries.iter().flat_map(|it| it.spec.columns.iter().flatten());
        selected.any(|name| is_same_name(name, label))
            || self.ancestry.labels.all.iter().any(|table| self.shape.lists_column(table, label))
    }

    fn is_masked(&self, column: &Column, others: &ColumnAncestry) -> bool {
        let mut masks = self.entries.iter().flat_map(|entry| entry.spec.mask.keys());
        masks.any(|mask| {
            let mut names = others.former.iter().chain(&others.later).chain([&column.name]);
            names.any(|name| is_same_name(name, mask))
        })
    }
}
