//! Gives the copy of a plain ServiceNow table a column for each field that any of its rows has had.

use std::sync::Arc;

use highwater_cdc::batch::TableVersion;

use super::{Applier, Change};
use crate::sink::errors::{Result, bad_record};
use crate::sink::mirror::{Rows, cell_of};
use crate::sink::reader::plain_table;

impl Applier {
    /// Returns the table's layout, and the rows of the change in its order of columns.
    pub(super) fn read_plain_rows<'a>(
        &mut self,
        change: Change<'a>,
    ) -> Result<(Arc<TableVersion>, Rows<'a>)> {
        let own = change.event.table().ok_or_else(|| bad_record("it has no row with a sys_id"))?;
        let layout = self.layout_with_fields(change, &own.names)?;
        let rows =
            change.event.rows_in(&own.positions(&layout.names), cell_of).map_err(bad_record)?;
        Ok((layout, rows))
    }

    fn layout_with_fields(
        &mut self,
        change: Change<'_>,
        fields: &[String],
    ) -> Result<Arc<TableVersion>> {
        if let Some(known) = self.layouts.get(change.table)
            && !known.positions(fields).contains(&None)
        {
            return Ok(Arc::clone(known));
        }

        self.note_late_start(change);
        // A row can lack fields, and a delete has only its key, so no column is ever removed.
        self.lake.open(change.table, None)?;
        let stored = self.lake.mirrors.get(change.table).into_iter();
        let stored = stored.flat_map(|mirror| &mirror.checkpoint.mapping.columns);
        let mut names: Vec<_> = stored.map(|column| column.name.clone()).collect();
        for field in fields {
            if !names.contains(field) {
                names.push(field.clone());
            }
        }

        let layout = Arc::new(plain_table(change.table, names));
        self.register(change, &layout)?;
        self.layouts.insert(change.table.to_owned(), Arc::clone(&layout));
        Ok(layout)
    }
}
