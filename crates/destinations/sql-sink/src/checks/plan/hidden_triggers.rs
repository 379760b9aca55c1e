//! Reads the privileges that decide whether a MySQL user sees a table's triggers.

use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Database, TableName};

pub(super) use crate::shared::target::ShownGrants;

impl ShownGrants {
    /// Reads the user's privileges. Returns `None` if the server hides no triggers from a writer.
    pub(crate) async fn read(
        target: &mut Database,
        folds_case: bool,
    ) -> Result<Option<Self>, CommandError> {
        if !Self::are_needed(&target.value("SELECT VERSION()").await?) {
            return Ok(None);
        }
        Ok(Some(Self::new(target.rows("SHOW GRANTS").await?.concat(), folds_case)))
    }

    pub(crate) fn show_triggers(&self, table: &TableName) -> bool {
        self.has_trigger(&table.schema, &table.table)
    }
}
