//! The progress of a snapshot, as a source stores it in its offset.
//!
//! `rule!("name", a => b)` evaluates `a`. The expression `b` is a deliberate fault for mutation tests.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::read_reason::ReadReason;

/// The format version of the stored progress. No other version is accepted.
const VERSION: u64 = 1;

/// The progress of a snapshot, by table name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Progress {
    v: u64,
    #[serde(default)]
    complete: bool,
    /// The total number of records that all snapshots have written so far. It numbers the records,
    /// so that each has a unique id (rule P4).
    #[serde(default)]
    pub(super) records: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    paused: bool,
    /// The tables that the snapshot covers. `None` means all captured tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    scope: Option<Vec<String>>,
    #[serde(rename = "where", skip_serializing_if = "Option::is_none")]
    condition: Option<String>,
    /// The progress of each table that was started.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    tables: BTreeMap<String, TableProgress>,
    /// The id of the request that started the running snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<String>,
    /// Whether the running snapshot is a baseline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    baseline: bool,
    /// The request of the newest baseline, unless it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_baseline: Option<String>,
    /// Requests that wait for the running snapshot, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queued: Vec<QueuedSnapshot>,
    /// The reason for each table's requested read, until that read delivers its last rows.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    requested: BTreeMap<String, ReadReason>,
}

/// Returns the reasons for the requested reads that have not ended, by table.
pub const fn requested_reads(progress: &mut Progress) -> &mut BTreeMap<String, ReadReason> {
    &mut progress.requested
}

/// A requested snapshot that has not started.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QueuedSnapshot {
    /// The id of the request. A request with several SQL conditions queues one snapshot for each,
    /// and they share this id.
    pub id: String,
    /// The tables to read.
    pub tables: Vec<String>,
    /// The SQL condition that rows must meet to be included in the snapshot.
    #[serde(rename = "where", skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct TableProgress {
    done: bool,
    /// The columns by which the table is sorted while it is read. The list is empty for ROWID
    /// order.
    ///
    /// The snapshot resumes at `frontier` only if it still sorts by these columns.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<Vec<String>>,
    /// The values of the `by` columns in the last delivered row.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    frontier: Vec<String>,
}

/// By default, no snapshot is running.
impl Default for Progress {
    fn default() -> Self {
        Self {
            v: VERSION,
            complete: true,
            records: 0,
            paused: false,
            scope: None,
            condition: None,
            tables: BTreeMap::new(),
            request: None,
            baseline: false,
            last_baseline: None,
            queued: Vec::new(),
            requested: BTreeMap::new(),
        }
    }
}

impl Progress {
    /// Parses the snapshot progress from the JSON stored in an offset. If `block` is `None`, no
    /// snapshot is running.
    ///
    /// # Errors
    /// When the JSON is invalid or has an unsupported format version.
    pub fn read(block: Option<&str>) -> Result<Self, String> {
        match block.map(serde_json::from_str::<Self>) {
            None => Ok(Self::default()),
            Some(Ok(progress)) if progress.v == VERSION => Ok(progress),
            Some(Ok(progress)) => {
                Err(format!("the format version is {}, not {VERSION}", progress.v))
            }
            // The parser's own message may quote a row's key.
            Some(Err(error)) => Err(format!("invalid content at character {}", error.column())),
        }
    }

    /// Serializes the progress as JSON.
    pub fn write(&self) -> String {
        // Strings, numbers and maps with string keys always serialise.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Describes the progress to an operator. Returns `None` if no snapshot is running.
    pub fn explain(&self) -> Option<String> {
        if !self.is_running() {
            return None;
        }

        let (done, begun): (Vec<_>, Vec<_>) = self.tables.iter().partition(|(_, it)| it.done);
        let scope_text =
            self.scope.as_ref().map_or("all tables".to_owned(), |scope| scope.join(", "));
        let state = if self.paused { "is paused" } else { "is running" };
        let current_table = begun.first().map(|(table, _)| format!(", and {table} is in progress"));
        let done = done.len();
        let current_table = current_table.unwrap_or_default();
        Some(format!(
            "A snapshot of {scope_text} {state}: {done} tables are complete{current_table}."
        ))
    }

    /// Returns true if a snapshot is unfinished.
    pub const fn is_running(&self) -> bool {
        !self.complete
    }

    pub(super) const fn is_paused(&self) -> bool {
        self.paused
    }

    /// Returns true if the snapshot covers only selected tables, unlike the first snapshot.
    pub const fn is_scoped(&self) -> bool {
        self.scope.is_some()
    }

    /// Returns the SQL condition of the snapshot request.
    pub fn condition(&self) -> Option<&str> {
        self.condition.as_deref()
    }

    /// Returns true if no row was delivered and no table is complete.
    pub(super) fn is_untouched(&self) -> bool {
        self.tables.values().all(|progress| !progress.done && progress.frontier.is_empty())
    }

    /// Returns true if rows of `table` remain to be read.
    pub fn wants(&self, table: &str) -> bool {
        self.is_running()
            && self.scope.as_ref().is_none_or(|scope| scope.iter().any(|name| name == table))
            && self.tables.get(table).is_none_or(|progress| !progress.done)
    }

    /// Returns the names of the tables that the running snapshot was asked to read or has started
    /// to read. The flag is true for a started table.
    pub fn named_tables(&self) -> BTreeMap<&str, bool> {
        let requested = self.scope.iter().flatten().map(|name| (name.as_str(), false));
        requested.chain(self.tables.keys().map(|name| (name.as_str(), true))).collect()
    }

    /// Returns the sort key of the last delivered row of `table`, which is empty before the first
    /// row. Returns `None` if the table was not started with the sort columns `order`.
    pub fn frontier(&self, table: &str, order: &[String]) -> Option<&[String]> {
        let is_of_order =
            |it: &&TableProgress| rule!("snapshot.order", it.by.as_deref() == Some(order) => true);
        self.tables.get(table).filter(is_of_order).map(|progress| &*progress.frontier)
    }

    /// Starts a snapshot of the tables in `scope`, or of all, with an optional SQL condition.
    pub fn begin(&mut self, scope: Option<Vec<String>>, condition: Option<String>) {
        self.end();
        self.complete = false;
        self.scope = scope;
        self.condition = condition;
    }

    /// Starts a baseline of `tables`.
    pub fn begin_baseline(&mut self, request: String, tables: Vec<String>) {
        self.begin(Some(tables), None);
        self.baseline = true;
        self.last_baseline = Some(request);
    }

    /// Returns true if the running snapshot is a [baseline](crate::baseline).
    pub const fn is_baseline(&self) -> bool {
        self.baseline
    }

    /// Starts the oldest queued snapshot, if there is one.
    pub fn begin_queued(&mut self) {
        if !self.queued.is_empty() {
            let QueuedSnapshot { id, tables, condition } = self.queued.remove(0);
            self.begin(Some(tables), condition);
            self.request = Some(id);
        }
    }

    /// Returns the id of the request that started the running snapshot, or `None` if it did not
    /// come from a queued request.
    pub fn request(&self) -> Option<&str> {
        self.request.as_deref()
    }

    /// Ends the running snapshot. Only the record count and the requests are kept.
    pub fn end(&mut self) {
        let queued = std::mem::take(&mut self.queued);
        let last_baseline = self.last_baseline.take();
        let requested = std::mem::take(&mut self.requested);
        *self = Self { records: self.records, queued, last_baseline, requested, ..Self::default() };
    }

    /// Pauses or resumes the snapshot.
    pub const fn set_paused(&mut self, is_paused: bool) {
        self.paused = is_paused;
    }

    /// Records that `table` was delivered up to the row whose sort key is `frontier`.
    pub(super) fn reach(&mut self, table: &str, order: &[String], frontier: &[String]) {
        let by = Some(order.to_vec());
        let frontier = frontier.to_vec();
        self.tables.insert(table.to_owned(), TableProgress { done: false, by, frontier });
    }

    pub(super) fn finish(&mut self, table: &str) {
        self.tables.insert(table.to_owned(), TableProgress { done: true, ..Default::default() });
    }

    /// Follows a table rename. An unfinished table is read from the beginning under its new name.
    pub(super) fn rename(&mut self, from: &str, to: &str) {
        let is_wanted = self.wants(from);
        self.tables.retain(|name, _| name != from && name != to);
        if is_wanted && let Some(scope) = &mut self.scope {
            scope.retain(|name| name != to);
            scope.push(to.to_owned());
        }
    }

    /// Restarts a table that is being read in ROWID order, because its ROWIDs may have changed.
    pub(super) fn forget_row_ids(&mut self, table: &str) {
        if self.frontier(table, &[]).is_some() {
            self.tables.remove(table);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frontier_applies_only_to_its_own_order() {
        let id = ["ID".to_owned()];
        let mut snapshot = Progress::default();
        snapshot.begin(None, None);
        snapshot.reach("A.B", &id, &["7".to_owned()]);
        let read = Progress::read(Some(&snapshot.write())).unwrap();
        assert_eq!(read.frontier("A.B", &id).unwrap(), ["7"]);
        assert!(read.frontier("A.B", &[]).is_none());
        assert_eq!(
            read.explain().unwrap(),
            "A snapshot of all tables is running: 0 tables are complete, and A.B is in progress."
        );
    }

    #[test]
    fn table_renamed_to_a_completed_name_is_still_read() {
        let mut snapshot = Progress::default();
        snapshot.begin(None, None);
        snapshot.finish("S.A");
        snapshot.rename("S.B", "S.A");
        assert!(snapshot.wants("S.A"));
    }

    #[test]
    fn java_connector_progress_keeps_done_tables_and_restarts_others() {
        let block = r#"{"v":1,"complete":false,"tables":{"A.B":{"done":true},"A.C":{"done":false,"frontier":["n:7"]}}}"#;
        let read = Progress::read(Some(block)).unwrap();
        assert!(!read.wants("A.B") && read.wants("A.C") && read.wants("A.D"));
        assert!(read.frontier("A.C", &["ID".to_owned()]).is_none());
    }

    #[test]
    fn invalid_progress_is_an_error() {
        for block in [r#"{"v":2,"complete":true}"#, r#"{"complete":true}"#, r#"{"v":1,"tables":7}"#]
        {
            assert!(Progress::read(Some(block)).is_err());
        }
    }
}
