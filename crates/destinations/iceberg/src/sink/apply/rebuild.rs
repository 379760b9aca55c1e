//! Prepares a table for the snapshot of a rebuild that `highwater_sink_task` has requested.

use std::sync::Arc;

use highwater_cdc::apply::ROW_ID;
use highwater_cdc::batch::TableVersion;
use highwater_cdc::decode::Operation;
use highwater_connector::{ConnectorError, Dialect};

use super::{Applier, Change, Defect, Result, has_own_rows};
use crate::sink::errors::needs_new_table;
use crate::table::TableWriter;

/// Returns true if a table can no longer be written. The snapshot would only reveal that at its end.
fn is_damaged(writer: &mut TableWriter) -> Result<bool> {
    let checked = writer.flush().and_then(|()| writer.check_files());
    match checked.map_err(ConnectorError::from) {
        Err(error) if needs_new_table(&error) => Ok(true),
        checked => checked.map(|()| false),
    }
}

impl Applier {
    /// Replaces the record's table if its rebuild begins here. Reopens a table that was set aside, once
    /// no rebuild is going to replace it.
    pub(super) fn follow_rebuild(&mut self, change: Change<'_>) -> Result<()> {
        let Change { table, record, event } = change;
        if event.operation() == Operation::SnapshotBegin
            && self.lake.rebuilds.begins_at(table, record.offset)
        {
            self.begin_rebuild(change)?;
        }
        if !self.lake.set_aside.contains(table) {
            return Ok(());
        }

        if self.lake.rebuilds.replaces(table, record.offset) {
            // Otherwise the end of an earlier snapshot would declare the table complete.
            self.lake.state.ledger.entry(table).note(Defect::SkippedChange, record.offset);
            return Ok(());
        }

        self.lake.set_aside.remove(table);
        self.layouts.remove(table);
        self.lake.open(table, None)
    }

    fn begin_rebuild(&mut self, mark: Change<'_>) -> Result<()> {
        let Some(table) = self.named_table(mark)?.filter(|it| has_own_rows(it)) else {
            return Ok(());
        };

        let mut has_damage = false;
        let mut has_row_id = false;
        if let Some(mirror) = self.lake.mirrors.get_mut(mark.table) {
            // A table that has committed the mark must keep the rows that followed it.
            if !mirror.admit(mark.record)? {
                return Ok(());
            }
            has_damage = is_damaged(&mut mirror.writer)?;
            has_row_id = table.dialect == Some(Dialect::Oracle)
                && mirror.checkpoint.mapping.columns.iter().any(|it| it.name == ROW_ID);
        }

        let layout = TableVersion::new(Arc::clone(&table.stored), table.dialect, has_row_id);
        if !has_damage && !self.lake.needs_replacement(mark.table, &layout)? {
            return Ok(());
        }

        self.check_replacement(mark)?;
        self.layouts.remove(mark.table);
        self.lake.replace(mark.table, &layout)?;
        self.register(mark, &layout)
    }
}
