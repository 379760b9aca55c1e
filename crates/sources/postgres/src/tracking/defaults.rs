//! Remembers the defaults that `ddl` records have carried, until a catalog check confirms them.
//!
//! The notes are not stored. After a restart, a table with an unconfirmed default is read again.

use std::collections::BTreeMap;

use super::Tracker;
use super::compare::{Comparer, Survey};
use crate::inventory::Table;
use crate::name::TableName;
use crate::schema::identity::column_id;
use crate::schema::relation::MissingValue;

/// A default that a `ddl` record has carried.
#[derive(Debug)]
pub(crate) struct AnnouncedDefault {
    pub(crate) value: MissingValue,
    /// Whether the column is excluded, so that no reader needs the value.
    pub(crate) is_excluded: bool,
}

/// A column whose default the readers have received.
pub(crate) struct DeliveredColumn {
    pub(crate) id: String,
    pub(crate) name: String,
}

impl Tracker {
    /// Returns true if the column `number` of a table is newer than the last catalog check.
    pub(crate) fn is_new_column(&self, oid: u32, number: i16) -> bool {
        self.checked(oid).is_none_or(|state| number > state.last_column)
    }

    /// Forgets the defaults that a catalog check has seen. Returns the delivered columns among them,
    /// by table.
    pub(crate) fn take_defaults(
        &mut self,
        survey: &Survey,
    ) -> BTreeMap<TableName, Vec<DeliveredColumn>> {
        let mut delivered: BTreeMap<_, Vec<_>> = BTreeMap::new();
        self.defaults.retain(|(oid, number), announced| {
            let table = survey.inventory.tables.get(oid);
            let Some(table) = table.filter(|table| table.last_column >= *number) else {
                // The check has not seen the column, so the default is kept while its table is tracked.
                return self.tables.contains_key(oid);
            };
            let column = table.columns.iter().find(|column| column.number == *number);
            if let Some(column) = column.filter(|_| table.is_captured && !announced.is_excluded) {
                let column =
                    DeliveredColumn { id: column_id(*oid, *number), name: column.name.clone() };
                delivered.entry(table.name.clone()).or_default().push(column);
            }
            false
        });
        delivered
    }
}

impl Comparer<'_> {
    /// Returns true if every reader has the value that a new column has in the existing rows.
    pub(super) fn has_delivered_default(&self, table: &Table, number: i16) -> bool {
        let Some(announced) = self.tracker.defaults.get(&(table.oid, number)) else { return false };
        // A reader that starts inside a running snapshot would meet the gap record.
        let is_applied =
            self.survey.readers_apply_defaults && self.tracker.jobs.job(&table.name).is_none();
        self.survey.inventory.missing_values_of(table.oid).contains(&announced.value)
            && (announced.is_excluded || is_applied)
    }
}
