//! Debezium's notifications about the progress of snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::snapshot::Progress;

use super::output::RecordOutput;
use super::state::Schema;
use super::{Engine, EngineSettings};
use crate::TableName;

/// The name-value pairs of a notification.
pub(super) type Data = Vec<(&'static str, String)>;

impl EngineSettings {
    pub(super) fn has_notifications(&self) -> bool {
        let options = &self.output.debezium.options;
        options.logs_notifications || options.notification_topic.is_some()
    }
}

/// Counts the rows of each table in the running snapshot, for the notifications about them.
pub(super) struct TableScans {
    settings: Arc<EngineSettings>,
    /// Number of rows delivered since the task started, by Debezium's name of each unfinished table.
    scanned: BTreeMap<String, usize>,
}

impl TableScans {
    pub(super) const fn new(settings: Arc<EngineSettings>) -> Self {
        Self { settings, scanned: BTreeMap::new() }
    }

    pub(super) fn end_snapshot(&mut self) {
        self.scanned.clear();
    }

    /// Counts a delivered chunk, and returns the type and the data of each notification that is
    /// due. `status` is set after the table's last chunk.
    pub(super) fn note_chunk(
        &mut self,
        schema: &Schema,
        progress: &Progress,
        table: &TableName,
        rows: usize,
        status: Option<&str>,
    ) -> Vec<(&'static str, Data)> {
        let mut due = Vec::new();
        if !self.settings.has_notifications() {
            return due;
        }

        let [name, _] = self.settings.output.debezium_names(table);
        let named = progress.named_tables();
        let is_scoped = progress.is_scoped();
        let collections = (
            "data_collections",
            schema.debezium_table_list(|it| !is_scoped || named.contains_key(it)),
        );
        let earlier_rows = self.scanned.remove(&name);
        if rows > 0 && (is_scoped || earlier_rows.is_none()) {
            due.push((
                "IN_PROGRESS",
                vec![collections.clone(), ("current_collection_in_progress", name.clone())],
            ));
        }

        let total = earlier_rows.unwrap_or(0) + rows;
        let status = match status {
            None => {
                self.scanned.insert(name, total);
                return due;
            }
            Some("SUCCEEDED") if is_scoped && total == 0 => "EMPTY",
            Some(status) => status,
        };
        let data = vec![
            collections,
            ("scanned_collection", name),
            ("total_rows_scanned", total.to_string()),
            ("status", status.to_owned()),
        ];
        due.push(("TABLE_SCAN_COMPLETED", data));
        due
    }
}

impl<O: RecordOutput> Engine<O> {
    /// Sends the notifications for a delivered chunk. `status` is set after the table's last chunk.
    pub(super) fn notify_chunk(&mut self, table: &TableName, rows: usize, status: Option<&str>) {
        let progress = self.snapshots.progress();
        for (kind, data) in self.scans.note_chunk(&self.schema, progress, table, rows, status) {
            self.stream.notify_progress(progress, kind, data);
        }
    }
}
