//! Finds the columns that may escape the rule that excludes or masks them (rule R10).
//!
//! Such a *rule* is a setting that names a table and a column, and the column is then *hidden*.
//! After a rename of either, the rule no longer matches, and the values would leak.

use highwater_cdc::source::{CodedWarning, Warnings, warning_code};

use crate::engine::Stopped;
use crate::engine::queries::Queries;
use crate::engine::state::Schema;
use crate::position::Progress;
use crate::schema::ddl_words::{Word, words};
use crate::schema::{DdlClass, LastDdl, Skipped};
use crate::{RedoRow, Scn, TableLayout, TableName};

impl Schema {
    /// Returns the columns that a rule hides under the name `table`, but not under a later name of
    /// the object that the statement `row` changes. The dictionary no longer shows them under the
    /// first name.
    ///
    /// Also records both names of a renamed object, even if the table is not captured.
    pub(in crate::engine) fn columns_leaving_rules(
        &mut self,
        database: &mut impl Queries,
        row: &RedoRow,
        table: &TableName,
        class: &DdlClass,
        sql: &str,
    ) -> Result<Vec<String>, Stopped> {
        let is_relevant =
            matches!(class, DdlClass::Create | DdlClass::Columns | DdlClass::Rename { .. });
        let is_captured = self.settings.tables.captures(table);
        // A table can leave the capture, have a column renamed, and return.
        let may_return = *class == DdlClass::Columns && words(sql).any(|word| word.is("RENAME"));
        if !is_relevant || self.settings.columns.is_empty() || !(is_captured || may_return) {
            return Ok(Vec::new());
        }

        let objects = database.query(|session| session.table_objects())?;
        let present = objects.into_iter().find(|it| it.id == row.object).map(|it| it.table);
        let Some(present) = present.filter(|it| !it.is_recycled()) else { return Ok(Vec::new()) };
        // The table's next name. `present` is its last one; a rule must match under both.
        let later = match class {
            DdlClass::Rename { to } => to.beside(table),
            _ if present == *table => return Ok(Vec::new()),
            _ => present.clone(),
        };
        for name in [table, &present] {
            self.layouts.note_alias(name, row.object.number);
        }

        if !is_captured {
            return Ok(Vec::new());
        }

        // The candidates: the stored columns, the present ones, and any name in the statement.
        let layout = database.query(|session| session.layout(&present))?;
        let mut names = self.layouts.known_columns(table);
        names.extend(layout.into_iter().flat_map(|it| it.columns).map(|column| column.name));
        let layouts = &self.layouts;
        // A rule that hides the empty name is taken for an include list. It would hide every word
        // of the statement, so the words are not candidates.
        if !layouts.is_excluded(table, "") {
            names.extend(words(sql).filter_map(Word::into_name).flatten());
        } else if names.iter().all(|name| layouts.is_excluded(table, name)) {
            // The include list names no column of this table, so it singles out none as hidden.
            names.clear();
        }
        names.retain(|name| {
            layouts.is_excluded(table, name)
                && !(layouts.is_excluded(&later, name) && layouts.is_excluded(&present, name))
        });
        Ok(names)
    }

    /// Warns about the new columns of `layout` if DDL on its table may lie in skipped redo. Such a
    /// column may have been created under a name that a rule hides, and then renamed. Neither the
    /// dictionary nor the mined redo shows that name.
    pub(in crate::engine) fn warn_of_unseen_columns(
        &self,
        warnings: &mut Warnings,
        offset: &Progress,
        layout: &TableLayout,
        last_ddl: LastDdl,
    ) {
        let table = &layout.name;
        let layouts = &self.layouts;
        let known = layouts.known_columns(table);
        let may_have_missed_ddl = match layouts.current(table) {
            Some(current) => layouts.skipped.may_hide(last_ddl, current.from),
            // A first start has no versions at all, and has skipped nothing.
            None => {
                layouts.skipped.may_hide(last_ddl, Scn::default()) && self.has_lost_redo(offset)
            }
        };
        let names = layout.columns.iter().map(|column| &column.name);
        let unseen =
            names.filter(|name| !known.contains(name) && !layouts.is_excluded(table, name));
        let unseen = unseen.map(String::as_str).collect::<Vec<_>>().join(", ");
        if may_have_missed_ddl && !unseen.is_empty() {
            let text = format!(
                "{table} has new column names ({unseen}), and redo was skipped; if one of these \
                 columns was created under an excluded or masked name, add its present name to that rule"
            );
            let warning = CodedWarning::occurrence(warning_code::POSSIBLE_LEAK, table, text);
            warnings.put("unseen columns", table, [warning]);
        }
    }

    fn has_lost_redo(&self, offset: &Progress) -> bool {
        matches!(self.layouts.skipped, Skipped::From(_)) || offset.position().base.is_starting_over
    }
}
