//! Resumes an interrupted snapshot after the last record that it wrote to the trail, even if the
//! stored offset is older. Otherwise consumers would receive duplicate snapshot rows.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use highwater_connector::{LoggedRecord, RecordPath};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::Result;
use crate::offset::Reading;
use crate::output::Table;
use crate::source::SqlServer;

impl SqlServer {
    /// Finds the newest record of each waiting snapshot job in the trail, and continues after it.
    pub(super) async fn recover_snapshots(&mut self) -> Result<()> {
        let tagged = self.context.jobs.waiting().filter_map(|(name, job)| {
            let table = Arc::clone(self.tables.get(name)?);
            Some((job.cursor.tag(&table.order_text()), table))
        });
        // The table is taken out of its slot when the job's newest record is found.
        let mut waiting: HashMap<_, _> = tagged.map(|(tag, table)| (tag, Some(table))).collect();
        let is_readable = !self.settings.source.is_per_table
            && self.settings.source.options.path == RecordPath::Direct;
        if waiting.is_empty() || !is_readable {
            return Ok(());
        }

        let generation = self.context.output.generation();
        let stored = self.context.offset.lsn.sortable();
        let begun = self.context.offset.reading.as_ref().map(|reading| reading.table.clone());
        let mut newest = Vec::new();
        let mut take = |record: LoggedRecord| {
            let hw = record
                .hw
                .as_ref()
                .filter(|hw| hw.generation == generation && hw.position >= stored);
            let Some(hw) = hw else { return ControlFlow::Break(()) };
            // Only changes have a lane. Snapshot records have none.
            if hw.lane.is_some() {
                return ControlFlow::Continue(());
            }
            // A record of any other snapshot ends the search, because it may void older rows.
            let Some(slot) = hw.position.rsplit('/').next().and_then(|tag| waiting.get_mut(tag))
            else {
                return ControlFlow::Break(());
            };

            let is_stored = slot.as_ref().is_some_and(|table| Some(&table.name) == begun.as_ref());
            newest.extend(slot.take().map(|table| (table, record)));
            if is_stored { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        self.context.store.read_newest_first(&self.settings.source.prefix, &mut take).await?;
        newest.iter().rev().for_each(|(table, record)| self.continue_after(table, record));
        Ok(())
    }

    /// Sets a table's snapshot progress to that of `record`. An end mark completes the snapshot.
    fn continue_after(&mut self, table: &Table, record: &LoggedRecord) {
        let Some(hw) = &record.hw else { return };
        let value = serde_json::from_slice::<Value>(record.value.as_deref().unwrap_or_default());
        let op = value.unwrap_or_default()["op"].take();
        let is_end = op == "snapshot_end";
        let order = table.order_text();
        let frontier = match op == "snapshot_begin" || is_end {
            true => Some(Vec::new()),
            false => record.key.as_deref().and_then(|key| frontier(table, key)),
        };
        let Some(frontier) = frontier else { return };
        // A row's index is its number in the table.
        let began = (hw.position.clone(), hw.generation);
        let rows = hw.index.saturating_sub(is_end.into());
        let reading = Reading { table: table.name.clone(), began, order, frontier, rows };
        self.context.offset.reading = Some(Arc::new(reading));
        self.copy_progress_to_job();
        if is_end {
            self.complete(table);
        }
    }
}

/// Decodes a record's JSON key into the text of each key column, so that a snapshot can resume
/// after that row.
fn frontier(table: &Table, key: &[u8]) -> Option<Vec<String>> {
    let key: HashMap<String, &RawValue> = serde_json::from_slice(key).ok()?;
    let text = |index: usize| match key.get(&table.layout.columns.get(index)?.name)?.get() {
        "true" => Some("t".to_owned()),
        "false" => Some("f".to_owned()),
        text if text.starts_with('"') => serde_json::from_str(text).ok(),
        number => Some(number.to_owned()),
    };
    table.layout.order().iter().map(|column| text(column.index)).collect()
}
