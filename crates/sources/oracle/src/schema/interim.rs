//! Derives a table's layout after one DDL statement while the dictionary already shows later ones.
//!
//! With the dictionary's layout, a column that a later statement renames or drops would seem to
//! vanish without proof. Copies would keep it, and add another column for its new name.

use super::column_edit::ColumnEdit;
use super::ddl_class::DdlClass;
use super::ddl_words::words;
use super::versions::{LayoutVersion, Layouts};
use crate::{ColumnLayout, RedoRow, TableLayout};

impl Layouts {
    /// Returns the layout right after a statement, if the dictionary's layout `present` lacks columns
    /// that the statement keeps. The result is not proved, so the caller must read the table again.
    pub(crate) fn interim(
        &self,
        class: &DdlClass,
        sql: &str,
        present: &TableLayout,
    ) -> Option<TableLayout> {
        // A wrong guess must never reveal a hidden column.
        let versions = self.tables.get(&present.name)?;
        let is_followed = !versions.may_have_skipped && self.follows_names(&present.name);
        let before = versions.current().filter(|it| is_followed || !self.has_excluded(it))?;
        let mut columns = before.columns_after(class, sql)?;
        if keeps_all(present, &columns) {
            return None;
        }

        if *class == DdlClass::Columns && ColumnEdit::read(sql) == ColumnEdit::None {
            // The statement has added the new columns that it names.
            let new = present.columns.iter().filter(|it| before.column(&it.name).is_none());
            columns.extend(new.filter(|column| mentions(sql, column)).cloned());
        }
        self.keyed(TableLayout { columns, ..present.clone() }).ok().map(|(layout, _)| layout)
    }

    /// Returns `present` with the columns of `before`, if it has lost some of them. Renaming a table
    /// changes no column, so the statements that explain the loss are still to be mined.
    pub(crate) fn interim_of_rename(
        &self,
        before: &LayoutVersion,
        row: &RedoRow,
        present: &TableLayout,
    ) -> Option<TableLayout> {
        let has_skipped = self.tables.get(&before.table).is_some_and(|it| it.may_have_skipped);
        if has_skipped
            || !self.may_follow(before, row)
            || self.has_rule(present)
            || keeps_all(present, &before.columns)
        {
            return None;
        }
        let layout = TableLayout { columns: before.columns.clone(), ..present.clone() };
        self.keyed(layout).ok().map(|(layout, _)| layout)
    }

    /// Returns true if the layout after the statement `row` may be derived from `version`, which
    /// must have no hidden column and describe the statement's table.
    pub(crate) fn may_follow(&self, version: &LayoutVersion, row: &RedoRow) -> bool {
        let is_own = version.identity.object.is_none_or(|own| own == row.object.number);
        // In a swap, `renew_replaced` has already given the old columns the name's next object.
        let precedes = version.ddl.is_none() && version.from <= row.at.scn;
        !self.has_excluded(version) && (is_own || precedes)
    }

    /// Returns true if a rule excludes or masks a column of a layout.
    pub(crate) fn has_rule(&self, layout: &TableLayout) -> bool {
        layout.columns.iter().any(|column| self.is_excluded(&layout.name, &column.name))
    }
}

impl LayoutVersion {
    /// Returns the columns of this version that a statement keeps, under the names that it gives them.
    pub(crate) fn columns_after(&self, class: &DdlClass, sql: &str) -> Option<Vec<ColumnLayout>> {
        if matches!(class, DdlClass::Create | DdlClass::Unknown) {
            return None;
        }

        let mut columns = self.columns.clone();
        match ColumnEdit::read(sql) {
            ColumnEdit::Rename { from, to } if self.column(&to).is_none() => {
                let renamed = columns.iter_mut().filter(|column| column.name == from);
                renamed.for_each(|column| column.name.clone_from(&to));
            }
            ColumnEdit::Drop(names) => columns.retain(|column| !names.contains(&column.name)),
            ColumnEdit::None => {}
            ColumnEdit::Rename { .. } | ColumnEdit::Reorder => return None,
        }
        Some(columns)
    }
}

/// Returns true if the dictionary's layout may have other names than a statement has left. `kept` are
/// the earlier columns after that statement.
pub(crate) fn may_show_later_renames(
    present: &TableLayout,
    kept: &[ColumnLayout],
    sql: &str,
) -> bool {
    let Some((earlier, added)) = present.columns.split_at_checked(kept.len()) else { return false };

    earlier.iter().zip(kept).any(|(now, then)| now.name != then.name)
        || added.iter().any(|column| !mentions(sql, column))
}

fn mentions(sql: &str, column: &ColumnLayout) -> bool {
    words(sql).any(|word| word.into_name().is_some_and(|name| name == [&*column.name]))
}

/// Returns true if a layout has columns with all of these names, in this order.
pub(crate) fn keeps_all(layout: &TableLayout, columns: &[ColumnLayout]) -> bool {
    let mut rest = layout.columns.iter();
    columns.iter().all(|column| rest.any(|it| it.name == column.name))
}
