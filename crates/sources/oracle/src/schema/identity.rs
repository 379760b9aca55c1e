//! Assigns table and column ids that stay the same across schema changes (rule R9).
//!
//! This module also records the former names of excluded or masked columns, so that they stay
//! hidden after a rename (rule R10).
//!
//! A table's definition is read from the data dictionary some time after its DDL statement, so it
//! may include later changes. A column therefore keeps its id only if the statement and the column
//! order are consistent with that definition.

use std::collections::BTreeMap;

use highwater_cdc::schema::new_id;
use serde::{Deserialize, Serialize};

use super::column_edit::ColumnEdit;
use super::versions::{IsExcluded, LayoutVersion};
use crate::{ColumnLayout, TableName};

/// The stable ids of a table and its columns in one layout version. It is empty in a version that
/// release 0.2.0 stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Identity {
    pub(crate) table: Option<String>,
    pub(crate) revision: u32,
    /// The table's object number, which survives a rename.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) object: Option<u64>,
    /// The id and the former names of each column, keyed by the column's current name.
    pub(crate) columns: BTreeMap<String, ColumnIdentity>,
    /// The ids of the columns that a DDL statement is known to have dropped.
    pub(crate) dropped: Vec<String>,
    /// Whether some column was given a new id although it may be a renamed existing column.
    /// Consumers may then be unable to match it to its old values.
    pub(crate) is_unproven: bool,
    /// The names of excluded or masked columns that vanished from the table without a known DROP
    /// statement. They are remembered because the columns may reappear after a later DDL statement.
    lost: Vec<FormerName>,
    /// The table's former names, whose rules also apply to columns that are added later. Their
    /// `column` is empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    optional_as: Vec<FormerName>,
    /// The hidden columns that the statements mined so far have renamed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) renamed: RenamedColumns,
    /// Whether this version only records that the table was dropped. Sinks discard later rows with
    /// its id, so no table may continue it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_ended: bool,
    /// Whether this version only records the hidden columns of a table that waits.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_sighting: bool,
    /// The table ids of the sightings whose hidden columns this version has taken over.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) sightings: Vec<String>,
    /// Whether statements after this version may have been in skipped redo.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) may_have_missed: bool,
    /// The time up to which rows may store other types than this version has, because the dictionary
    /// already showed a later conversion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) later_types_us: Option<i64>,
}

/// The former names of a table's hidden columns, by the name that the last mined statement gave to
/// each. A version that was read from the dictionary later may have neither name.
pub(super) type RenamedColumns = BTreeMap<String, Vec<FormerName>>;

/// Records that the rules for a column's present name in `table` apply under all later names.
pub(super) fn keep_hidden(renamed: &mut RenamedColumns, table: &TableName, column: &str) {
    let TableName { pdb, owner, table } = table.clone();
    let own = FormerName { pdb, owner, table, column: column.to_owned() };
    let names = renamed.entry(column.to_owned()).or_default();
    if !names.contains(&own) {
        names.push(own);
    }
}

/// Applies a statement on `table` to its renamed hidden columns.
pub(super) fn follow_edit(
    renamed: &mut RenamedColumns,
    table: &TableName,
    edit: &ColumnEdit,
    hides: impl Fn(&str) -> bool,
) {
    if let ColumnEdit::Rename { from, to } = edit {
        if hides(from) {
            keep_hidden(renamed, table, from);
        }
        let names = renamed.remove(from);
        renamed.extend(names.map(|names| (to.clone(), names)));
    } else {
        renamed.retain(|name, _| !edit.frees(name));
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ColumnIdentity {
    pub(crate) id: String,
    /// The names that this column had, or may have had, while an exclusion or masking rule applied
    /// to it. Those rules continue to apply after the column is renamed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    hidden_as: Vec<FormerName>,
}

impl ColumnIdentity {
    /// Returns the identity of a column without former names.
    pub(crate) const fn new(id: String) -> Self {
        Self { id, hidden_as: Vec::new() }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct FormerName {
    pdb: Option<String>,
    owner: String,
    table: String,
    column: String,
}

/// A column's name and the name of its table, as column rules match them.
pub(crate) struct RuleName<'a> {
    pub(crate) table: TableName,
    pub(crate) column: &'a str,
}

/// The earlier table definition from which a new definition inherits its column ids and its
/// excluded or masked columns.
#[derive(Clone, Copy)]
pub(crate) enum Predecessor<'a> {
    None,
    /// A version of the same table, which may have had another name.
    Same(&'a LayoutVersion),
    /// The definition of a different table that the new table replaces. Its rows may have been
    /// copied into the new table.
    Other(&'a LayoutVersion),
}

impl LayoutVersion {
    /// Returns the names against which exclusion and masking rules are matched for a column. The
    /// current name comes first, followed by the former names that a rule matched.
    pub(crate) fn rule_names<'a>(&'a self, column: &'a str) -> impl Iterator<Item = RuleName<'a>> {
        let former = self.identity.columns.get(column).into_iter().flat_map(|own| &own.hidden_as);
        let former = former.map(|FormerName { pdb, owner, table, column }| RuleName {
            table: TableName { pdb: pdb.clone(), owner: owner.clone(), table: table.clone() },
            column,
        });
        std::iter::once(RuleName { table: self.table.clone(), column }).chain(former)
    }

    /// Assigns the table and column ids of a new version. `edit` describes how the DDL statement
    /// that created the version changes the columns.
    pub(crate) fn identify(
        &mut self,
        before: Predecessor<'_>,
        edit: &ColumnEdit,
        hides: &IsExcluded,
    ) {
        let origin = self.origin();
        let own = |name: &String| ColumnIdentity::new(new_id(&[&origin, name]));
        let names = self.columns.iter().map(|column| &column.name);
        self.identity = Identity {
            table: Some(new_id(&[&origin])),
            revision: 1,
            columns: names.map(|name| (name.clone(), own(name))).collect(),
            ..Identity::default()
        };
        match before {
            Predecessor::None => {}
            Predecessor::Same(before) => self.continue_from(before, edit, hides),
            Predecessor::Other(before) => self.replace(before, hides),
        }
    }

    /// Takes over the ids and the hidden columns of `before`, the same table's previous version.
    fn continue_from(&mut self, before: &Self, edit: &ColumnEdit, hides: &IsExcluded) {
        let kept = kept_columns(before, self, edit);
        let mut dropped = before.identity.dropped.clone();
        let mut lost = Vec::new();
        let mut has_vanished = false;
        let mut dropped_now = 0;
        for (index, old) in before.columns.iter().enumerate() {
            let hidden = before.hidden_names(&old.name, hides);
            let id = before.identity.columns.get(&old.name).map(|own| own.id.clone());
            if let ColumnEdit::Rename { from, to } = edit
                && *from == old.name
            {
                self.hide(to, &hidden);
            }

            // The column is kept, provably dropped, or has vanished without an explanation.
            if let Some(name) = kept.get(&old.name) {
                self.hide(name, &hidden);
                if let Some((own, id)) = self.identity.columns.get_mut(name).zip(id) {
                    own.id = id;
                }
                // Columns never move, so a later statement may have given the name to another one.
                let has_moved = self.position(name) != Some(index - dropped_now);
                lost.extend(
                    hidden.into_iter().filter(|_| has_moved && *edit != ColumnEdit::Reorder),
                );
            } else if matches!(edit, ColumnEdit::Drop(_))
                && edit.frees(&old.name)
                && self.column(&old.name).is_none()
            {
                dropped.extend(id);
                dropped_now += 1;
            } else {
                has_vanished = true;
                self.hide(&old.name, &hidden);
                lost.extend(hidden);
            }
        }

        if has_vanished {
            lost.extend(before.identity.lost.iter().cloned());
        }

        let names = self.columns.iter().map(|column| column.name.clone());
        // Any new column may be a lost hidden one under another name.
        let new: Vec<String> =
            names.filter(|name| kept.values().all(|kept| kept != name)).collect();
        self.hide_all(&new, &lost);
        lost.sort();
        lost.dedup();
        self.identity = Identity {
            table: before.identity.table.clone(),
            revision: before.identity.revision.saturating_add(1),
            columns: std::mem::take(&mut self.identity.columns),
            is_unproven: has_vanished && !new.is_empty(),
            dropped,
            lost,
            ..Identity::default()
        };
        self.inherit_optional_rules(before, hides);
    }

    /// Applies the exclusions and masks for the names that `before` had. A column that is
    /// added after its table's rename has no earlier version from which to inherit them.
    fn inherit_optional_rules(&mut self, before: &Self, hides: &IsExcluded) {
        let mut tables = [&self.identity.optional_as[..], &before.identity.optional_as].concat();
        if before.table != self.table && !before.is_omitted_as(&before.table, hides) {
            let TableName { pdb, owner, table } = before.table.clone();
            tables.push(FormerName { pdb, owner, table, column: String::new() });
        }
        tables.sort();
        tables.dedup();

        for former in &tables {
            let FormerName { pdb, owner, table, .. } = former.clone();
            let table = TableName { pdb, owner, table };
            if table == self.table || self.is_omitted_as(&table, hides) {
                continue;
            }

            let names = self.columns.iter().map(|column| column.name.clone());
            let hidden: Vec<_> = names.filter(|name| hides(&table, name)).collect();
            for name in hidden {
                self.hide(&name, &[FormerName { column: name.clone(), ..former.clone() }]);
            }
        }
        self.identity.optional_as = tables;
    }

    /// Returns true if the rules omit the whole table under this name, as an include list does for
    /// a table that it does not mention. Such a list also omits a name that no column can have.
    fn is_omitted_as(&self, table: &TableName, hides: &IsExcluded) -> bool {
        hides(table, "\0") && self.columns.iter().all(|column| hides(table, &column.name))
    }

    /// Returns the table's former names whose column rules still apply.
    pub(crate) fn former_tables(&self) -> impl Iterator<Item = TableName> {
        let names = self.identity.optional_as.iter().cloned();
        names.map(|FormerName { pdb, owner, table, .. }| TableName { pdb, owner, table })
    }

    /// Keeps excluded and masked data hidden when this table replaces the table `before`.
    ///
    /// A column is hidden if `before` had a hidden column of the same name. If a hidden column's
    /// name does not occur in this table, it may have been renamed. All columns with new names are
    /// then hidden too.
    pub(crate) fn replace(&mut self, before: &Self, hides: &IsExcluded) {
        let names = self.columns.iter().map(|column| column.name.clone());
        let new: Vec<String> = names.filter(|name| before.column(name).is_none()).collect();
        for old in &before.columns {
            let hidden = before.hidden_names(&old.name, hides);
            self.hide(&old.name, &hidden);
            if self.column(&old.name).is_none() {
                self.hide_all(&new, &hidden);
            }
        }
        self.inherit_optional_rules(before, hides);
    }

    /// Hides every column that might be an excluded or masked column of `before` under another
    /// name. Each such column gets a new id.
    ///
    /// This is needed after DDL statements were skipped, because they may have renamed a hidden
    /// column.
    ///
    /// If `may_reuse` is true, the skipped statements may also have given the hidden column's name
    /// to another column. The search is then made even if that name still exists. It covers the
    /// columns at the same or an earlier position that have changed or that have the hidden
    /// column's definition.
    pub(crate) fn distrust_names(&mut self, before: &Self, may_reuse: bool, hides: &IsExcluded) {
        for (index, old) in before.columns.iter().enumerate() {
            let hidden = before.hidden_names(&old.name, hides);
            let is_lost = hidden.iter().any(|name| self.identity.lost.contains(name));
            let has_name = self.column(&old.name).is_some();
            if hidden.is_empty() || !(if has_name { may_reuse } else { is_lost }) {
                continue;
            }

            // A column never moves to a later position, and a rename keeps its type.
            let suspects = self.columns.iter().take(index + 1).filter(|column| {
                let stays_key = [before, &*self]
                    .iter()
                    .all(|version| version.key.columns.contains(&column.name));
                let is_unchanged = before.column(&column.name) == Some(*column);
                let is_alike = match has_name {
                    true => ColumnLayout { name: old.name.clone(), ..(*column).clone() } == *old,
                    false => column.type_name == old.type_name,
                };
                column.name != old.name && !stays_key && (!is_unchanged || is_alike)
            });
            let suspects: Vec<String> = suspects.map(|column| column.name.clone()).collect();
            self.hide_all(&suspects, &hidden);
            let origin = self.origin();
            for name in &suspects {
                if let Some(own) = self.identity.columns.get_mut(name) {
                    own.id = new_id(&[&origin, name]);
                    self.identity.is_unproven = true;
                }
            }
        }
    }

    /// Hides each column that may be a hidden column of `before`, renamed by a missed statement.
    /// Unlike [`Self::distrust_names`], it changes no id.
    pub(super) fn hide_suspects(&mut self, before: &Self, hides: &IsExcluded) {
        let mut guess = self.clone();
        guess.identify(Predecessor::Same(before), &ColumnEdit::None, hides);
        guess.distrust_names(before, true, hides);
        self.hide_namesakes(&guess, hides);
    }

    /// Returns a string of the table name, version number and start SCN. New table and column ids
    /// are derived from this string.
    fn origin(&self) -> String {
        format!("{}/{}/{}", self.table.described(), self.number, self.from)
    }

    /// Hides each column that has the same name as an excluded or masked column of `other`.
    pub(crate) fn hide_namesakes(&mut self, other: &Self, hides: &IsExcluded) {
        for column in &other.columns {
            let own = self.hidden_names(&column.name, hides);
            let mut hidden = other.hidden_names(&column.name, hides);
            hidden.retain(|name| !own.contains(name));
            self.hide(&column.name, &hidden);
        }
        self.inherit_optional_rules(other, hides);
    }

    /// Hides the columns to which mined statements have renamed hidden ones.
    pub(super) fn hide_renamed(&mut self, renamed: &RenamedColumns) {
        renamed.iter().for_each(|(column, names)| self.hide(column, names));
        self.identity.renamed.clone_from(renamed);
    }

    /// Hides the columns that were hidden while the table had another name.
    pub(super) fn hide_inherited(&mut self, renamed: &RenamedColumns) {
        for (column, names) in renamed {
            if names.iter().any(|name| name.table != self.table.table) {
                self.hide(column, names);
            }
        }
    }

    /// Stops hiding, on mere suspicion, the key columns that have kept their names and positions,
    /// because no row could be delivered without them. Call this only if mined statements account
    /// for every hidden column of `before`.
    pub(super) fn trust_key(&mut self, before: &Self, hides: &IsExcluded) {
        // The statement that renamed a missing column may never be mined.
        let is_hidden = |name: &str| !before.hidden_names(name, hides).is_empty();
        if before.columns.iter().any(|old| is_hidden(&old.name) && self.column(&old.name).is_none())
        {
            return;
        }
        for name in &self.key.columns {
            let has_stayed = before.position(name) == self.position(name) && !is_hidden(name);
            if let Some(own) = self.identity.columns.get_mut(name).filter(|_| has_stayed) {
                own.hidden_as.clear();
            }
        }
    }

    fn hide_all(&mut self, columns: &[String], names: &[FormerName]) {
        columns.iter().for_each(|column| self.hide(column, names));
    }

    /// Makes the rules for the former `names` apply to `column`, if this version has that column.
    fn hide(&mut self, column: &str, names: &[FormerName]) {
        if let Some(own) = self.identity.columns.get_mut(column) {
            own.hidden_as.extend_from_slice(names);
            own.hidden_as.sort();
            own.hidden_as.dedup();
        }
    }

    /// Returns those current and former names of a column that an exclusion or masking rule matches
    /// now.
    fn hidden_names(&self, column: &str, hides: &IsExcluded) -> Vec<FormerName> {
        // An include list that omits a whole table says nothing about its columns.
        let is_omitted = || self.columns.iter().all(|column| hides(&self.table, &column.name));
        let names = self.rule_names(column).enumerate();
        // Index 0 is the current name.
        let names = names.filter(|(index, name)| {
            hides(&name.table, name.column) && (*index > 0 || !is_omitted())
        });
        let former = |(_, RuleName { table: TableName { pdb, owner, table }, column }): (
            _,
            RuleName<'_>,
        )| { FormerName { pdb, owner, table, column: column.to_owned() } };
        names.map(former).collect()
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }
}

/// Maps the old name of each column that keeps its id to the column's new name.
fn kept_columns(
    before: &LayoutVersion,
    after: &LayoutVersion,
    edit: &ColumnEdit,
) -> BTreeMap<String, String> {
    let new_name = |old: &String| match edit {
        ColumnEdit::Rename { from, to } if from == old && before.column(to).is_none() => {
            Some(to.clone())
        }
        _ => (!edit.frees(old)).then(|| old.clone()),
    };
    let candidates = before.columns.iter().filter_map(|old| {
        let name = new_name(&old.name)?;
        Some((after.position(&name)?, old.name.clone(), name))
    });
    let candidates: Vec<_> = candidates.collect();

    // Columns keep their relative order, so a name at an unexpected place is another column's.
    let mut order: Vec<usize> = candidates.iter().map(|(position, ..)| *position).collect();
    order.sort_unstable();
    let in_order = candidates.into_iter().zip(order);
    let in_order = in_order
        .filter(|((position, ..), expected)| position == expected || *edit == ColumnEdit::Reorder);
    in_order.map(|((_, old, new), _)| (old, new)).collect()
}

#[cfg(test)]
mod tests;
