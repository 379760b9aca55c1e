//! Decides which of ServiceNow's journal entries wait for a review (rule R16).
//!
//! ServiceNow keeps the texts of fields such as `work_notes` in one table, `sys_journal_field`.
//! Each *entry* there belongs to a field of a record in other tables, its *owners*. An entry must
//! wait whenever that field or its table would wait.
//!
//! A table or column *waits*, and is not sent, until a plan has *reviewed* it by storing its name
//! with the destination's rules. With `new: hold`, everything that is not reviewed waits. A field
//! has several owners if one table extends another, as `incident` does `task`.

use std::collections::BTreeSet;

use highwater_connector::TableDescription;

use crate::decode::JournalField;
use crate::rules::Lineage;
use crate::rules::shape::spec::DestinationShape;

impl DestinationShape {
    /// Returns true if `new` is hold, and no owner has the field among its reviewed columns.
    pub(crate) fn holds_field(&self, field: &JournalField) -> bool {
        let is_listed = |table: &String| self.lists_column(table, &field.name);
        self.spec().holds_new()
            && !self.spec().lacks_reviewed_columns()
            && !field.tables.iter().any(is_listed)
            && !self.reviewed_lists(field).iter().any(|columns| columns.contains(&field.name))
    }

    /// Returns true if the entries of a journal field belong to a table that waits.
    pub fn waits_with_table(&self, lineage: &Lineage, field: &JournalField) -> bool {
        // One reviewed owner releases the entries. A parent such as `task` has the records of its
        // children, whether those tables are captured or not.
        self.needs_review()
            && self.reviewed_lists(field).is_empty()
            && owners(lineage, field).iter().any(|table| self.waiting(lineage, table).is_some())
    }

    /// Returns true if `new: hold` keeps back a journal field that no review can release, because
    /// no captured table has it as a column. A field that a rule hides anyway does not count.
    pub fn holds_for_good(&self, lineage: &Lineage, field: &JournalField) -> bool {
        let mut columns = owners(lineage, field).into_iter().flat_map(|table| &table.columns);
        self.holds_field(field)
            && !self.hides_field(field)
            && columns.all(|column| column.name != field.name)
    }

    /// Returns the reviewed columns of each reviewed table that has the field's records.
    fn reviewed_lists(&self, field: &JournalField) -> Vec<&BTreeSet<String>> {
        let tables = field.tables.iter().filter(|table| *table != JournalField::TABLE);
        tables.filter_map(|table| self.spec().reviewed()?.get(table)).collect()
    }
}

/// Returns the described tables that have the field's records.
fn owners<'a>(lineage: &'a Lineage, field: &JournalField) -> Vec<&'a TableDescription> {
    let tables = lineage.existing().filter(|table| table.table != JournalField::TABLE);
    tables.filter(|table| field.tables.contains(&table.table)).collect()
}
