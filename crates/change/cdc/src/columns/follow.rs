//! Keeps excluded and masked columns hidden when columns or tables are renamed or swapped (rule
//! R10).
//!
//! Each stored table description lists its hidden columns, with the names that the configured rules
//! matched. A renamed column keeps those names, so it stays hidden until the rule is removed.
//!
//! A column is hidden for one of three reasons: an exclusion or mask has `matched` one of its names, the include list
//! leaves it `unlisted`, or it is `suspected` of holding the values of another hidden column. Throughout this file,
//! `own` is the table's own stored description at the position that is being read.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{
    HiddenColumn, QualifiedColumn, TableDescription, TableIdentity, name_parts,
};

use super::{ColumnRules, REVIEWED_COLUMNS, copies, dropped};
use crate::schema::{At, SchemaHistory};

/// The name and id of a source table's column, before exclusions and masks are applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ColumnName {
    /// The column's id.
    pub id: Option<String>,
    /// The column's name.
    pub name: String,
    /// The ids of columns in earlier versions of the table that may have been renamed to this
    /// column. It is used when the source cannot tell which one was.
    pub may_be: Vec<String>,
    /// The names that the column has in the database today, if the source is still reading changes
    /// from before a rename.
    ///
    /// Exclusions and masks match these names too, so a rule that was updated after the rename also
    /// covers the older changes.
    pub later_names: Vec<String>,
    /// For a generated column, the ids of the columns that its expression reads.
    pub computed_from: Vec<String>,
}

/// A table as the source sees it, before any column rule applies.
#[derive(Clone, Copy, Debug)]
pub struct SourceTable<'a> {
    /// The table's qualified name, as it is stored in the schema history.
    pub table: &'a str,
    /// The qualified names to match column rules against: the table's own name first, then the
    /// names of its parent tables if it is a partition.
    pub names: &'a [String],
    /// Other tables whose exclusions and masks also apply to this one. For example, a schema
    /// migration tool's work table is related to the table that it will replace.
    pub related: &'a [String],
    /// The table's id, its parent tables if it is a partition, and the ids of its dropped columns.
    pub identity: &'a TableIdentity,
    /// All columns, in the table's order.
    pub columns: &'a [ColumnName],
}

/// The result of `ColumnRules::follow`: the exclusions and masks that apply to one version of a
/// table, taking earlier renames into account.
#[derive(Clone, Debug)]
pub struct Followed {
    /// The connector's column rules, extended so that a hidden column stays hidden after a rename.
    pub rules: ColumnRules,
    /// The table's excluded and masked columns. The caller stores them in
    /// [`TableIdentity::hidden`].
    pub hidden: Vec<HiddenColumn>,
    /// Warnings about columns that are hidden unexpectedly, for example because a rule matches a
    /// former name, or `column.include.list` lacks the new name.
    pub warnings: Vec<String>,
    /// The names of the columns that were excluded or masked before and no longer are. Rows that
    /// were already delivered lack their values.
    pub revealed: Vec<String>,
}

impl ColumnRules {
    /// Returns the exclusions and masks for `table` at the log position `at`. A column that was
    /// hidden under an earlier name in `history` stays hidden.
    pub fn follow(&self, history: &SchemaHistory, table: &SourceTable<'_>, at: At<'_>) -> Followed {
        let id = table.identity.id.as_deref();
        let newest = id.and_then(|id| history.by_id(id));
        let mut stored_here = history.beginning(table.table, at);
        let own = stored_here.rfind(|stored| id.is_some() && stored.identity.id.as_deref() == id);
        // After an offset reset, positions may be lower than those of every description.
        let own = own.cloned().or_else(|| history.previous(table.table, id, at)).or(newest.clone());

        // A copy that is named after a table gets that table's rules from its first description on.
        let mut related = table.related.to_vec();
        if own.is_none() {
            related.extend(self.originals(table));
        }
        let with_originals = &SourceTable { related: &related, ..*table };

        let mut search = HiddenColumnSearch::new(self, with_originals);
        if let Some(own) = &own {
            search.inherit(own);
            search.match_optional(history, own);
        }
        if let Some(newest) = newest.filter(|newest| Some(newest) != own.as_ref()) {
            search.inherit_later(&newest, own.as_deref());
        }
        if !self.is_empty() {
            for other in predecessors(history, with_originals, own.as_deref(), at) {
                search.inherit(&other);
            }
        }

        // A rebuilt table is compared with the one that it replaces.
        let earlier = own.clone().or_else(|| history.named_before(table.table, at));
        search.withhold_namesakes(&self.namesakes(history, table, earlier.as_deref()));

        let mut hidden = search.finish();
        for column in &mut hidden {
            column.listed_as = own.as_ref().and_then(|own| self.listed_name(own, column));
        }

        let mut warnings: Vec<_> =
            hidden.iter().filter_map(|column| self.warning(table, column)).collect();

        let exposed = copies::exposed(history, table, own.as_deref(), &hidden);
        let uncovered = exposed.iter().filter(|exposed| !self.is_restricted(&exposed.name));
        warnings.extend(uncovered.map(|exposed| exposed.warning(table.table)));
        if let Some(id) = id {
            let earlier = exposed.into_iter().map(|exposed| exposed.name);
            self.record_matches(id, &hidden, earlier);
        }

        if let Some(own) = &own {
            dropped::keep_excluded(history, table, own, at, &mut hidden);
        }

        let revealed = own.map(|own| revealed(&own, table, &hidden)).unwrap_or_default();
        let remembered =
            hidden.iter().filter(|column| column.position.is_some()).cloned().collect();
        Followed { rules: Self { remembered, ..self.clone() }, hidden, warnings, revealed }
    }

    /// Matches the exclusions, masks and include list against the column's current name, and
    /// returns the matches. Former names are not considered.
    fn match_current_name(&self, table: &SourceTable<'_>, column: &str) -> HiddenColumn {
        let qualified =
            |table: &String| QualifiedColumn { table: table.clone(), column: column.to_owned() };
        let names = table.names.iter().chain(table.related).map(qualified);
        let unlisted = table.names.first().map(qualified);
        self.still_applying(
            table,
            &HiddenColumn {
                matched: names.collect(),
                unlisted: unlisted.into_iter().collect(),
                ..HiddenColumn::default()
            },
        )
    }

    /// Returns a copy of the stored hidden `column` without the rule matches that no longer apply,
    /// for example because an exclusion was removed from the configuration.
    fn still_applying(&self, table: &SourceTable<'_>, column: &HiddenColumn) -> HiddenColumn {
        let include = &self.filter.include;
        // A partition's column is also listed if the include list has it under a parent table's name.
        let is_unlisted = |name: &QualifiedColumn| {
            let mut tables = table.names.iter().skip(1).chain([&name.table]);
            !include.is_empty()
                && !tables.any(|table| include.matches(&format!("{table}.{}", name.column)))
        };

        let mut column = column.clone();
        column.matched.retain(|name| self.is_restricted(&name.to_string()));
        column.unlisted.retain(is_unlisted);
        let suspected = column.suspected.iter().map(|other| self.still_applying(table, other));
        column.suspected = suspected.filter(is_hidden).collect();
        column
    }

    /// Returns the former name of a renamed column that is excluded only because
    /// `column.include.list` has its old name and not its new one.
    fn listed_name(
        &self,
        before: &TableDescription,
        column: &HiddenColumn,
    ) -> Option<QualifiedColumn> {
        column.id.as_ref()?;
        let delivered = before.columns.iter().find(|old| old.id == column.id && !old.key);
        let delivered = delivered.map(|old| QualifiedColumn {
            table: name_parts(&before.table).join("."),
            column: old.name.clone(),
        });
        let remembered = before.identity.hidden.iter().find(|old| old.id == column.id);
        let name = remembered.and_then(|old| old.listed_as.clone()).or(delivered)?;

        let is_unlisted =
            column.is_excluded && column.matched.is_empty() && column.suspected.is_empty();
        let has_left_list =
            name.column != column.name && self.filter.exclude.spares(&name.to_string());
        (has_left_list || is_unlisted && self.filter.include.matches(&name.to_string()))
            .then_some(name)
    }

    /// Explains why a column is hidden, unless the configuration hides it under its present name.
    fn warning(&self, table: &SourceTable<'_>, column: &HiddenColumn) -> Option<String> {
        let present = self.match_current_name(table, &column.name);
        if let Some(former) = &column.listed_as
            && column.position.is_some()
            && is_hidden(&present)
        {
            let name = format!("{}.{}", table.table, column.name);
            let list = if self.filter.include.is_empty() {
                "the source's `columns`"
            } else {
                "column.include.list"
            };
            return Some(format!(
                "column {name} is no longer delivered, because {list} has only its former name \
                 {former}; add {name} to {list}"
            ));
        }

        // A suspicion overrides the column's own mask, but adds nothing to its own exclusion.
        let exclude = &self.filter.exclude;
        let is_excluded = present.matched.iter().any(|name| exclude.matches(&name.to_string()));
        let is_intended = is_excluded || is_hidden(&present) && column.suspected.is_empty();
        if column.position.is_none() || is_intended {
            return None;
        }

        let (cause, state) = match column.suspected.first() {
            Some(vanished) => (vanished, "is withheld, because it may hold values of"),
            None if copies::is_named_after_match(table, column) => {
                (column, "is hidden, because it may be a copy of")
            }
            None => (column, "stays hidden, because it was"),
        };
        let name = format!("{}.{}", table.table, column.name);
        let (former, remedy) = match cause.matched.first() {
            Some(original) if !column.suspected.is_empty() && copies::is_namesake(cause) => {
                let list = if self.is_for_destination {
                    "the destination's `reviewed`".to_owned()
                } else {
                    format!("the source's setting {REVIEWED_COLUMNS}")
                };
                return Some(format!(
                    "column {name} {state} {original}; exclude {name} too, or, to deliver its values, \
                     add {name} to {list}"
                ));
            }
            Some(former) => (
                former,
                format!(
                    "exclude {name} too, or, to deliver its values, remove the exclusion or mask that matches"
                ),
            ),
            None => (
                cause.unlisted.first()?,
                "to deliver its values, add to column.include.list".to_owned(),
            ),
        };
        Some(format!("column {name} {state} {former}; {remedy} {former}"))
    }
}

/// Returns the descriptions of the tables whose data may have been copied or moved into `table`, so
/// that it can inherit their hidden columns.
///
/// These are the previous table with the same name, the tables in `table.related`, and the most
/// recently described table in the same partition tree.
fn predecessors(
    history: &SchemaHistory,
    table: &SourceTable<'_>,
    own: Option<&TableDescription>,
    at: At<'_>,
) -> Vec<Arc<TableDescription>> {
    let mut found = Vec::new();
    if own.is_none_or(|own| own.table != table.table) {
        // Rules match names without quotes.
        let related = table.related.iter().filter_map(|name| {
            let is_quoted_form =
                |stored: &&str| stored.contains('"') && name_parts(stored).join(".") == *name;
            history.tables().find(|stored| stored == name || is_quoted_form(stored))
        });
        let latest_description =
            |name| history.named_before(name, at).or_else(|| history.newest(name));
        found.extend(related.chain([table.table]).filter_map(latest_description));
    }

    // A table that is new in a partition tree inherits from the tree's most recently described member.
    let root = |identity: &TableIdentity| identity.parents.last().and_then(|root| root.id.clone());
    let tree = root(table.identity);
    if tree.is_some() && own.is_none_or(|own| root(&own.identity) != tree) {
        let members = history
            .newest_by_id()
            .filter(|stored| stored.identity.id == tree || root(&stored.identity) == tree);
        found.extend(members.max_by(|a, b| {
            (&a.from_position, a.from_index, &a.table).cmp(&(
                &b.from_position,
                b.from_index,
                &b.table,
            ))
        }));
    }
    found.retain(|other| own.is_none_or(|own| own.identity.id != other.identity.id));
    found
}

/// Returns the names of the columns that are less hidden than in the earlier table version
/// `before`.
///
/// Such a column is now delivered in full, or was excluded and is now only masked.
fn revealed(
    before: &TableDescription,
    table: &SourceTable<'_>,
    now: &[HiddenColumn],
) -> Vec<String> {
    let find_earlier_entry = |column: &ColumnName| {
        let hidden = || before.identity.hidden.iter().filter(|old| old.position.is_some());
        let by_id = hidden().find(|old| old.id.is_some() && old.id == column.id);
        by_id.or_else(|| hidden().find(|old| old.id.is_none() && old.name == column.name))
    };
    let is_revealed = |column: &&ColumnName| {
        let now = now.iter().find(|new| new.position.is_some() && new.name == column.name);
        find_earlier_entry(column)
            .is_some_and(|old| now.is_none_or(|new| old.is_excluded && !new.is_excluded))
    };
    table.columns.iter().filter(is_revealed).map(|column| column.name.clone()).collect()
}

const fn is_hidden(column: &HiddenColumn) -> bool {
    !column.matched.is_empty() || !column.unlisted.is_empty() || !column.suspected.is_empty()
}

/// Works out which columns of one table must be excluded or masked, from the configured rules and
/// the table's earlier versions.
struct HiddenColumnSearch<'a> {
    rules: &'a ColumnRules,
    table: &'a SourceTable<'a>,
    /// The rule matches found so far for each column, in the table's order.
    columns: Vec<HiddenColumn>,
    /// Excluded or masked columns that the table no longer seems to have, although no drop was
    /// seen. They are remembered in case they reappear.
    absent: Vec<HiddenColumn>,
}

impl<'a> HiddenColumnSearch<'a> {
    fn new(rules: &'a ColumnRules, table: &'a SourceTable<'a>) -> Self {
        let entry = |(position, column): (usize, &ColumnName)| {
            let mut entry = HiddenColumn {
                id: column.id.clone(),
                name: column.name.clone(),
                position: Some(position),
                ..rules.match_current_name(table, &column.name)
            };
            for name in &column.later_names {
                extend_unique(
                    &mut entry.matched,
                    rules.match_current_name(table, name).matched.into_iter(),
                );
            }
            entry
        };
        let mut columns: Vec<_> = table.columns.iter().enumerate().map(entry).collect();
        // An include list that omits a whole table, such as a copy that will replace a listed one,
        // says nothing about its columns. They are left out only while the table has this name.
        if columns.iter().all(|column| !column.unlisted.is_empty()) {
            for column in &mut columns {
                column.unlisted.clear();
                column.is_excluded = true;
            }
        }
        Self { rules, table, columns, absent: Vec::new() }
    }

    /// Hides each column that was excluded or masked in the earlier table version `before`. A
    /// column that might be such a column under a new name is hidden too.
    fn inherit(&mut self, before: &TableDescription) {
        let identity = self.table.identity;
        let is_same_table = before.identity.id.is_some() && before.identity.id == identity.id;
        for hidden in &before.identity.hidden {
            let mut hidden = self.rules.still_applying(self.table, hidden);
            if is_same_table {
                // A suspicion ends once the vanished column is found again by its id, or is known to be dropped.
                hidden.suspected.retain(|vanished| !self.inherit_by_id(vanished));
            }
            if is_hidden(&hidden) && !(is_same_table && self.inherit_by_id(&hidden)) {
                self.inherit_unproven(before, &hidden, is_same_table);
            }
        }
    }

    /// Matches the optional exclusions against the names that the table and its parents had up to
    /// the version `own`. A column that is added after a rename has nothing to inherit.
    fn match_optional(&mut self, history: &SchemaHistory, own: &TableDescription) {
        let optional = self.rules.filter.exclude.optional_columns();
        if optional.is_empty() {
            return;
        }

        let mut tables = BTreeSet::new();
        for version in history.versions_with_id(own.identity.id.as_deref()) {
            if version.identity.revision <= own.identity.revision {
                let parents = version.identity.parents.iter().map(|parent| &parent.table);
                tables.extend(parents.chain([&version.table]).map(|it| name_parts(it).join(".")));
            }
        }

        for column in &mut self.columns {
            for table in &tables {
                let name = QualifiedColumn { table: table.clone(), column: column.name.clone() };
                if optional.matches(&name.to_string()) && !column.matched.contains(&name) {
                    column.matched.push(name);
                }
            }
        }
    }

    /// Applies the exclusions and masks of a newer table version, `later`, while older changes are
    /// being read again.
    ///
    /// A column is hidden only if it already has the name that it has in `later`, or if `own`, the
    /// version being read, hides it. Hiding any other column would make the records differ from
    /// those of the first run.
    fn inherit_later(&mut self, later: &TableDescription, own: Option<&TableDescription>) {
        for hidden in &later.identity.hidden {
            let was_hidden =
                own.is_some_and(|own| own.identity.hidden.iter().any(|old| old.id == hidden.id));
            let is_same = |column: &&mut HiddenColumn| {
                column.id == hidden.id && (was_hidden || column.name == hidden.name)
            };
            if let Some(column) = self.columns.iter_mut().find(is_same)
                && !is_hidden(column)
            {
                merge(column, &self.rules.still_applying(self.table, hidden));
            }
        }
    }

    /// Finds the current column with the same id as `hidden`, and copies the exclusions and masks
    /// to it.
    ///
    /// Returns false if no column has that id and the column is not known to be dropped.
    fn inherit_by_id(&mut self, hidden: &HiddenColumn) -> bool {
        let Some(id) = &hidden.id else { return false };
        let Some(column) = self.columns.iter_mut().find(|column| column.id == hidden.id) else {
            return self.table.identity.dropped_columns.contains(id);
        };
        merge(column, hidden);
        true
    }

    /// Handles an excluded or masked column whose id is no longer found in the table.
    ///
    /// A current column with the same name gets the same exclusion or mask. Any other column that
    /// could contain the hidden values is excluded.
    fn inherit_unproven(
        &mut self,
        before: &TableDescription,
        hidden: &HiddenColumn,
        is_same_table: bool,
    ) {
        // The id, name and key flag of each column of `before`, delivered or hidden.
        let earlier_columns = || {
            let hidden = before.identity.hidden.iter().map(|old| (&old.id, &old.name, false));
            before.columns.iter().map(|old| (&old.id, &old.name, old.key)).chain(hidden)
        };
        // A column is unproven unless its id shows that it already existed in `before`.
        let is_unproven = |column: &HiddenColumn| {
            !is_same_table
                || column.id.is_none()
                || earlier_columns().all(|(id, ..)| *id != column.id)
        };

        let namesake = self.columns.iter().position(|column| {
            is_unproven(column) && column.name.eq_ignore_ascii_case(&hidden.name)
        });
        if is_same_table && namesake.is_none() {
            self.absent.push(HiddenColumn { position: None, ..hidden.clone() });
        }

        for (position, column) in self.columns.iter_mut().enumerate() {
            if namesake == Some(position) {
                merge(column, hidden);
                continue;
            }

            let earlier_namesake =
                earlier_columns().find(|(_, name, _)| name.eq_ignore_ascii_case(&column.name));
            let is_suspect = match earlier_namesake {
                // Within one table, a column may have taken the name of another.
                Some((_, _, is_key)) => is_same_table && !is_key && namesake != hidden.position,
                None if is_same_table => true,
                // A table that follows a dropped one is often unrelated to it.
                None if before.identity.is_dropped && !before.identity.is_rebuilt => {
                    namesake.is_none() && hidden.position == Some(position)
                }
                None => namesake.is_none(),
            };

            let may_be = self.table.columns.get(position).map(|column| &column.may_be);
            let may_be = may_be.zip(hidden.id.as_ref()).is_some_and(|(ids, id)| ids.contains(id));
            if (is_suspect || may_be) && hidden.position.is_some() && is_unproven(column) {
                // Another table's column ids mean nothing in this one.
                let vanished =
                    hidden.suspected.iter().chain([hidden]).map(|vanished| HiddenColumn {
                        id: if is_same_table { vanished.id.clone() } else { None },
                        suspected: Vec::new(),
                        ..vanished.clone()
                    });
                extend_unique(&mut column.suspected, vanished.filter(is_hidden));
            }
        }
    }

    /// Excludes the columns that have `namesakes`, until they are reviewed or get a rule of their own.
    fn withhold_namesakes(&mut self, namesakes: &[(usize, HiddenColumn)]) {
        for (position, column) in self.columns.iter_mut().enumerate() {
            let mut names = self.table.names.iter().map(|table| format!("{table}.{}", column.name));
            if !column.matched.is_empty() || names.any(|name| self.rules.reviewed.matches(&name)) {
                column.suspected.retain(|suspected| !copies::is_namesake(suspected));
            } else if !column.suspected.iter().any(copies::is_namesake) {
                let own = namesakes.iter().filter(|(at, _)| *at == position);
                extend_unique(&mut column.suspected, own.map(|(_, namesake)| namesake.clone()));
            }
        }
    }

    /// Excludes generated columns that are computed from an excluded or masked column, because they
    /// could reveal its values.
    ///
    /// A generated column that has its own exclusion or mask is left as it is.
    fn withhold_computed(&mut self) {
        let rules = self.rules;
        let secret_names = |column: &HiddenColumn| -> Vec<QualifiedColumn> {
            let names = column.matched.iter().filter(|name| rules.is_secret(&name.to_string()));
            names.cloned().collect()
        };
        for (position, generated) in self.table.columns.iter().enumerate() {
            let is_read = |input: &&HiddenColumn| {
                input.id.as_ref().is_some_and(|id| generated.computed_from.contains(id))
            };
            let inputs = self.columns.iter().filter(is_read);
            let inputs = inputs.flat_map(|input| input.suspected.iter().chain([input]));
            let mut matched: Vec<_> = inputs.flat_map(secret_names).collect();
            matched.sort();

            if let Some(column) = self.columns.get_mut(position)
                && !matched.is_empty()
                && secret_names(column).is_empty()
            {
                // The entry has no id, so it outlives the expression, as the computed values do.
                let input = HiddenColumn { matched, ..HiddenColumn::default() };
                extend_unique(&mut column.suspected, [input].into_iter());
            }
        }
    }

    fn finish(mut self) -> Vec<HiddenColumn> {
        self.withhold_computed();

        let exclude = &self.rules.filter.exclude;
        let mut hidden = self.columns;
        hidden.retain(|column| column.is_excluded || is_hidden(column));
        for column in &mut hidden {
            column.matched.sort();
            column.unlisted.sort();
            column.is_excluded |= !column.unlisted.is_empty()
                || !column.suspected.is_empty()
                || column.matched.iter().any(|name| exclude.matches(&name.to_string()));
        }
        hidden.extend(self.absent);
        hidden
    }
}

/// Copies the rule matches of `earlier` to `column`, so that `column` is excluded or masked in the
/// same way.
fn merge(column: &mut HiddenColumn, earlier: &HiddenColumn) {
    extend_unique(&mut column.matched, earlier.matched.iter().cloned());
    extend_unique(&mut column.unlisted, earlier.unlisted.iter().cloned());
    extend_unique(&mut column.suspected, earlier.suspected.iter().cloned());
}

fn extend_unique<T: PartialEq>(list: &mut Vec<T>, items: impl Iterator<Item = T>) {
    for item in items {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}
