//! The `snapshot` report, which lists the snapshot state of each table.
//!
//! The stored offset shows which tables are unfinished. The signals and the operational events show
//! who requested each table, how many rows it had and how its snapshot ended.

use std::collections::{BTreeMap, HashMap};

use highwater_cdc::snapshot::{Pending, Progress, Request, Signal};
use highwater_connector::{ConnectorError, OwnRecord, SideTopics, SourceOffset};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::delivery::OpsKind;
use crate::position::Position;
use crate::settings::Settings;
use crate::snapshot::Snapshot;

pub(super) async fn report(
    settings: &Settings,
    offset: Option<&SourceOffset>,
    topics: &dyn SideTopics,
) -> Result<Value, ConnectorError> {
    // A first start ignores earlier signals, so nothing is pending without an offset.
    let Some(stored) = offset.map(Position::read).transpose()? else {
        return Ok(json!({ "pending_requests": [], "tables": [] }));
    };

    let mut history = SnapshotHistory::default();
    let mut pending_requests = Vec::new();
    let mut take_signal = |record: OwnRecord| {
        let value = record.value.filter(|_| settings.takes_signal(record.key.as_deref()));
        let Some(Signal { id, request, .. }) = value.as_deref().map(Signal::read) else { return };
        match request {
            Ok(Request::Snapshot { tables, .. }) => {
                drop(history.requests.insert(id.clone(), tables))
            }
            Ok(Request::Stop) => {}
            _ => return,
        }
        if stored.base.signal_offset < Some(record.offset.unsigned_abs()) {
            pending_requests.push(id);
        }
    };
    topics.read(&settings.topics.signals, &mut take_signal).await?;
    pending_requests.dedup();

    let mut take_event = |record: OwnRecord| {
        if let Ok(event) = serde_json::from_slice(&record.value.unwrap_or_default()) {
            history.apply(event);
        }
    };
    topics.read(&settings.topics.ops, &mut take_event).await?;

    // Baselines and repairs serve single consumers, so the report leaves them out.
    let Snapshot(mut progress) = Snapshot::read(stored.base.snapshot.as_deref())?;
    if progress.is_baseline() {
        progress.end();
    }

    progress.queued.retain(|it| crate::snapshot::repair::of_request(&it.id).is_none());
    let tables = history.finish(&progress, &Pending::read(stored.base.snapshot_pending.as_deref()));
    Ok(json!({ "pending_requests": pending_requests, "tables": tables }))
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "lowercase")]
enum State {
    #[default]
    Waiting,
    Reading,
    Completed,
    Cancelled,
    Failed,
}

/// The latest snapshot of one table.
#[derive(Debug, Default)]
struct Entry {
    state: State,
    rows: Option<u64>,
    reason: Option<String>,
    request: Option<String>,
    /// Whether this snapshot waits for the end of another one, which may read the same table.
    is_queued: bool,
}

impl Entry {
    const fn is_open(&self) -> bool {
        matches!(self.state, State::Waiting | State::Reading)
    }

    fn json(self, table: String) -> Value {
        let mut json = json!({ "table": table, "state": self.state });
        let rows = self.rows.map(|rows| rows.to_string());
        for (name, text) in [("rows", rows), ("reason", self.reason), ("request", self.request)] {
            if let Some(text) = text {
                json[name] = text.into();
            }
        }
        json
    }
}

#[derive(Deserialize)]
struct Event {
    #[serde(rename = "type")]
    kind: String,
    details: HashMap<String, String>,
}

/// Snapshot state accumulated from the ops events.
#[derive(Default)]
struct SnapshotHistory {
    /// The tables that each snapshot signal requested, keyed by the signal's ID.
    requests: HashMap<String, Vec<String>>,
    tables: BTreeMap<String, Entry>,
    /// Rejected requests, by table. They are kept separately, because another snapshot may be
    /// reading the table.
    rejected: BTreeMap<String, Entry>,
    is_running: bool,
}

impl SnapshotHistory {
    fn apply(&mut self, Event { kind, details }: Event) {
        let detail = |name: &str| details.get(name).map_or("", String::as_str);
        if kind == OpsKind::SignalAck.text() && detail("signal") == "snapshot" {
            let message = detail("message");
            let is_queued =
                detail("queued").parse().unwrap_or_else(|_| self.is_queued_in_0_3(message));
            self.apply_acknowledgement(detail("id"), detail("outcome") == "ok", is_queued, message);
        } else if kind == OpsKind::SnapshotChunkDone.text() {
            let Some(entry) = self.begin_reading(detail("table")) else { return };
            entry.request = details.get("request").cloned().or(entry.request.take());
            entry.rows = Some(entry.rows.unwrap_or(0) + detail("rows").parse().unwrap_or(0));
            if detail("table_done") == "true" {
                entry.state = State::Completed;
            }
        } else if kind == OpsKind::SnapshotComplete.text() && details.contains_key("skipped") {
            let Some(entry) = self.begin_reading(detail("table")) else { return };
            entry.reason =
                details.get("reason").cloned().or_else(|| reason_in_0_3(detail("skipped")));
            entry.request = details.get("request").cloned().or(entry.request.take());
            entry.state =
                if detail("missing") == "true" { State::Cancelled } else { State::Failed };
        } else if kind == OpsKind::SnapshotComplete.text() && detail("outcome") == "cancelled" {
            // The request never began, and another snapshot may be reading the table.
            let request = details.get("request").cloned();
            let cancelled = Entry { state: State::Cancelled, request, ..Entry::default() };
            if !self.tables.get(detail("table")).is_some_and(Entry::is_open) {
                self.tables.insert(detail("table").to_owned(), cancelled);
            }
        } else if kind == OpsKind::SnapshotComplete.text() {
            // The whole snapshot has ended. Queued tables stay open, and belong to the next one.
            let is_stopped = detail("outcome") == "stopped";
            self.is_running = false;
            for entry in self.tables.values_mut().filter(|entry| entry.is_open()) {
                if !std::mem::take(&mut entry.is_queued) {
                    entry.state = if is_stopped { State::Cancelled } else { State::Completed };
                }
            }
        }
    }

    /// Reads an event of release 0.3.0 or earlier, which has no detail `queued`.
    fn is_queued_in_0_3(&self, message: &str) -> bool {
        // A long message is truncated before its last words.
        message.ends_with("that runs.") || (self.is_running && !message.ends_with("begins."))
    }

    fn apply_acknowledgement(
        &mut self,
        id: &str,
        is_accepted: bool,
        is_queued: bool,
        message: &str,
    ) {
        for table in self.requests.get(id).into_iter().flatten() {
            let entry = Entry { request: Some(id.to_owned()), ..Entry::default() };
            if is_accepted {
                self.rejected.remove(table);
                self.tables.insert(table.clone(), Entry { is_queued, ..entry });
            } else {
                let reason = Some(message.to_owned());
                self.rejected
                    .insert(table.clone(), Entry { state: State::Failed, reason, ..entry });
            }
        }
    }

    /// Sets a table's state in the snapshot report to being read, and returns the table's entry.
    /// Returns `None` if the table's snapshot request is still queued.
    fn begin_reading(&mut self, table: &str) -> Option<&mut Entry> {
        self.is_running = true;
        if !self.tables.contains_key(table) {
            // A signal may name the table in any case.
            let mut entries = self.tables.iter();
            let alias = entries.find(|(name, it)| it.is_open() && name.eq_ignore_ascii_case(table));
            let alias = alias.map(|(name, _)| name.clone());
            let entry = alias.and_then(|name| self.tables.remove(&name));
            self.tables.insert(table.to_owned(), entry.unwrap_or_default());
        }
        let entry = self.tables.get_mut(table).filter(|entry| !entry.is_queued)?;
        if !entry.is_open() {
            *entry = Entry::default();
        }
        entry.state = State::Reading;
        Some(entry)
    }

    /// Lists the tables with their snapshot states. A table counts as finished only once the stored
    /// offset covers its rows.
    fn finish(mut self, progress: &Progress, Pending(pending): &Pending) -> Vec<Value> {
        // `named` maps each table of the running snapshot to true if its read has begun.
        let named = progress.named_tables();
        for table in named.keys().copied().chain(pending.iter().map(String::as_str)) {
            let state = State::Completed;
            self.tables.entry(table.to_owned()).or_insert(Entry { state, ..Entry::default() });
        }

        for (table, entry) in self.tables.iter_mut().filter(|(_, entry)| !entry.is_open()) {
            if progress.wants(table) && named.get(table.as_str()) == Some(&true) {
                (entry.state, entry.reason) = (State::Reading, None);
            } else if progress.wants(table) || pending.contains(table) {
                (entry.state, entry.reason, entry.rows) = (State::Waiting, None, None);
            }
            if let Some(request) = progress.request().filter(|_| progress.wants(table)) {
                entry.request = Some(request.to_owned());
            }
        }

        for queued in &progress.queued {
            for table in &queued.tables {
                if !self.tables.get(table).is_some_and(Entry::is_open) {
                    let waiting = Entry { request: Some(queued.id.clone()), ..Entry::default() };
                    self.tables.insert(table.clone(), waiting);
                }
            }
        }
        let entries = self.tables.into_iter().chain(self.rejected);
        entries.map(|(table, entry)| entry.json(table)).collect()
    }
}

/// Reads an event of release 0.3.0 or earlier, which has no detail `reason`. The database's message
/// follows the colon, and may quote a row's value.
fn reason_in_0_3(skipped: &str) -> Option<String> {
    skipped.split(": ").next().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ack(outcome: &str, message: &str) -> Value {
        let details =
            json!({"id": "1", "signal": "snapshot", "outcome": outcome, "message": message});
        json!({"type": "signal-ack", "details": details})
    }

    fn chunk(is_last: bool) -> Value {
        let details = json!({"table": "S.A", "rows": "5", "table_done": is_last.to_string()});
        json!({"type": "snapshot-chunk-done", "details": details})
    }

    fn end(details: Value) -> Value {
        json!({"type": "snapshot-complete", "details": details})
    }

    fn tables(events: &[Value], progress: &Progress) -> Vec<Value> {
        let mut history = SnapshotHistory::default();
        history.requests.insert("1".to_owned(), vec!["S.A".to_owned()]);
        events.iter().for_each(|event| history.apply(Event::deserialize(event).unwrap()));
        history.finish(progress, &Pending::default())
    }

    #[test]
    fn table_is_completed_only_when_the_offset_covers_it() {
        let events = [ack("ok", "A snapshot of S.A begins."), chunk(false), chunk(true)];
        let done = json!({"table": "S.A", "state": "completed", "rows": "10", "request": "1"});
        assert_eq!(tables(&events, &Progress::default()), [done]);
        let mut running = Progress::default();
        running.begin(Some(vec!["S.A".to_owned()]), None);
        assert_eq!(tables(&events, &running)[0]["state"], "waiting");
    }

    #[test]
    fn a_queued_request_is_not_completed_by_the_snapshot_before_it() {
        let queued = ack("ok", "A snapshot of S.A is queued after the snapshot that runs.");
        let mut events = vec![queued, chunk(true), end(json!({"outcome": "complete"}))];
        assert_eq!(tables(&events, &Progress::default())[0]["state"], "waiting");
        events.push(end(json!({"outcome": "stopped"})));
        assert_eq!(tables(&events, &Progress::default())[0]["state"], "cancelled");
    }

    #[test]
    fn details_decide_in_any_wording() {
        let mut queued = ack("ok", "reworded");
        queued["details"]["queued"] = "true".into();
        let events = [queued, end(json!({"outcome": "complete"}))];
        assert_eq!(tables(&events, &Progress::default())[0]["state"], "waiting");
        let skipped = end(json!({"table": "S.A", "skipped": "secret", "reason": "unreadable"}));
        assert_eq!(tables(&[skipped], &Progress::default())[0]["reason"], "unreadable");
    }

    #[test]
    fn the_snapshot_of_a_missing_table_has_not_failed() {
        let skipped = end(json!({"table": "S.A", "skipped": "gone", "missing": "true"}));
        assert_eq!(tables(&[skipped], &Progress::default())[0]["state"], "cancelled");
    }

    #[test]
    fn a_failure_has_its_reason_without_row_values() {
        let skipped =
            end(json!({"table": "S.A", "skipped": "it cannot be read: ORA-01722 'secret'"}));
        let events = [skipped, ack("rejected", "another snapshot is running")];
        let failed = [
            json!({"table": "S.A", "state": "failed", "reason": "it cannot be read"}),
            json!({"table": "S.A", "state": "failed", "reason": "another snapshot is running", "request": "1"}),
        ];
        assert_eq!(tables(&events, &Progress::default()), failed);
    }
}
