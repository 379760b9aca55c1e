//! Decides the state of each table of a replication. No I/O.
//!
//! A table is copied only if the target has confirmed it (rule U7): the source has no snapshot of
//! it left to read, and the trail has none of its snapshot records after the sink's offset.

use std::collections::BTreeMap;

use highwater_api::snapshots::{SnapshotState, StaleTable, TableSnapshot};
pub(super) use highwater_api::target::TableState as State;
use highwater_cdc::baseline::ReadState;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_worker::TrailPosition;
use serde::Deserialize;

use super::backlog::Unconfirmed;
use crate::detailed_status::{ConnectorPart, DetailedStatus};

const INCOMPLETE: &str = "The sink reports that the copy is incomplete.";

const STOPPED: &str = "The sink has stopped it, and its changes wait in the log.";

const BEHIND: &str = "It was stopped, and is catching up.";

const UNFILLED: &str = "It, or one of its columns, is newly selected and has no snapshot yet.";

/// A table's state, with its reason and numbers. 64-bit numbers are strings (rule U1).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Progress {
    pub(super) state: State,
    pub(super) reason: Option<String>,
    /// The rows that the source has read in the snapshot that it is taking.
    pub(super) rows_read: Option<String>,
    pub(super) rows_estimate: Option<String>,
    /// The snapshot rows in the trail that the target has not confirmed.
    pub(super) rows_unconfirmed: Option<String>,
}

impl Progress {
    pub(super) const fn of(state: State) -> Self {
        Self { state, reason: None, rows_read: None, rows_estimate: None, rows_unconfirmed: None }
    }

    pub(super) fn because(state: State, reason: impl Into<String>) -> Self {
        Self { reason: Some(reason.into()), ..Self::of(state) }
    }
}

/// Returns true if a sink's settings make it skip the records from before its start.
pub(super) fn begins_at_end(sink: &Settings) -> bool {
    let has_value = |key, value| setting(sink, key).eq_ignore_ascii_case(value);
    has_value("begin", "now")
        || has_value("http.mode", "events")
        || has_value("kafka.mode", "events") && !has_value("begin", "snapshot")
        || has_value("consumer.override.auto.offset.reset", "latest")
            && !has_value("begin", "snapshot")
}

/// The evidence about one trail and the sink that replicates it.
pub(super) struct Replication {
    pub(super) position: TrailPosition,
    pub(super) unconfirmed: Unconfirmed,
    pub(super) source: DetailedStatus,
    pub(super) sink: DetailedStatus,
    /// Whether a transform of the sink can drop records.
    pub(super) reroutes: bool,
    pub(super) began_at_end: bool,
}

/// The part of a source's `snapshot` report that lists its tables.
#[derive(Default, Deserialize)]
struct ReportedSnapshots {
    tables: Vec<TableSnapshot>,
}

/// Returns true if all tasks run, and none retries or waits for its target.
fn is_running(connector: &DetailedStatus) -> bool {
    let is_well = |task: &ConnectorPart| {
        task.runs_steadily()
            && task.details.blocked.is_none()
            && task.details.unconfirmed_since.is_none()
    };
    !connector.tasks.is_empty() && connector.tasks.iter().all(is_well)
}

/// Returns the tables whose copies a sink reports as incomplete. The SQL sink uses the names in the
/// target, and other sinks those in the source.
fn incomplete_copies(sink: &DetailedStatus) -> Vec<&str> {
    let list = sink.task_fact("tables_incomplete").or_else(|| sink.task_fact("copies_incomplete"));
    list.map(|list| list.split(", ").collect()).unwrap_or_default()
}

/// Returns the tables in one of a sink's facts.
fn listed<'a>(sink: &'a DetailedStatus, fact: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    sink.task_fact(fact).into_iter().flat_map(|list| list.split(", "))
}

/// Returns true if a sink reports that its copy of a table differs from the source.
pub(crate) fn has_incomplete_copy(sink: &DetailedStatus) -> bool {
    !incomplete_copies(sink).is_empty()
}

/// A table's name in the source, and the name under which a SQL sink reports it.
pub(super) struct Subject<'a> {
    pub(super) table: &'a str,
    pub(super) copy: Option<String>,
}

impl Subject<'_> {
    fn is_named(&self, name: &str) -> bool {
        self.table == name || self.copy.as_deref() == Some(name)
    }
}

impl Replication {
    /// Returns the progress of each subject.
    pub(super) fn progress(&self, subjects: &[Subject<'_>]) -> Vec<Progress> {
        let report = ReportedSnapshots::deserialize(&self.position.snapshots).unwrap_or_default();
        let snapshots: BTreeMap<_, _> =
            report.tables.iter().map(|it| (it.table.as_str(), it)).collect();
        let stale: BTreeMap<_, _> =
            self.source.stale_tables().map(|it| (it.table.as_str(), it)).collect();

        let defects = incomplete_copies(&self.sink);
        let is_listed = |name: &&str| subjects.iter().any(|subject| subject.is_named(name));
        let settled = self.settled(!defects.iter().all(is_listed));

        let decide = |subject: &Subject<'_>| {
            let table = subject.table;
            let unfinished =
                self.unfinished(table, snapshots.get(table).copied(), stale.get(table).copied());
            let is_in = |fact: &str| listed(&self.sink, fact).any(|name| subject.is_named(name));
            if let Some(progress) = unfinished {
                progress
            } else if is_in("tables_stopped") {
                Progress::because(State::Stale, STOPPED)
            } else if self.lists("tables_unfilled", table) {
                Progress::because(State::Stale, UNFILLED)
            } else if defects.iter().any(|name| subject.is_named(name)) {
                Progress::because(State::Stale, INCOMPLETE)
            } else if is_in("tables_behind") {
                Progress::because(State::Waiting, BEHIND)
            } else {
                settled.clone()
            }
        };
        subjects.iter().map(decide).collect()
    }

    /// Returns true if one of the sink's facts is a list that has this table.
    pub(super) fn lists(&self, name: &str, table: &str) -> bool {
        listed(&self.sink, name).any(|own| own == table)
    }

    /// Returns the progress of a table whose current rows have not all reached the target.
    fn unfinished(
        &self,
        table: &str,
        snapshot: Option<&TableSnapshot>,
        stale: Option<&StaleTable>,
    ) -> Option<Progress> {
        let Some(captured) = &self.position.captured.tables else {
            return Some(Progress::because(
                State::Waiting,
                "The source has not listed its tables.",
            ));
        };

        let Some(read_state) = captured.get(table) else {
            return Some(Progress::because(
                State::NoLongerUpdated,
                "The source no longer captures it. A copy keeps its rows.",
            ));
        };

        let pending = self.unconfirmed.tables.get(table);
        let rows_unconfirmed = pending.filter(|it| it.rows > 0).map(|it| it.rows.to_string());
        let state = snapshot.map(|it| it.state.clone()).unwrap_or_default();
        let is_being_read = self.source.task_fact("snapshot_table") == Some(table);
        let is_queued = *read_state == ReadState::Snapshot || state.is_open();

        if is_queued
            && (is_being_read || state == SnapshotState::Reading)
            && is_running(&self.source)
        {
            let number = |name| if is_being_read { self.source.task_fact(name) } else { None };
            let reported_rows = snapshot.and_then(|it| it.rows.as_deref());
            return Some(Progress {
                rows_read: number("snapshot_rows").or(reported_rows).map(str::to_owned),
                rows_estimate: number("snapshot_rows_estimate").map(str::to_owned),
                rows_unconfirmed,
                ..self.copying(true)
            });
        }

        if is_queued {
            let waiting = Progress::because(State::Waiting, "The source has yet to read it.");
            return Some(Progress { rows_unconfirmed, ..waiting });
        }

        let reason = stale.map(|it| it.reason.as_str()).or_else(|| snapshot?.reason.as_deref());
        if stale.is_some()
            || *read_state == ReadState::Stale
            || matches!(state, SnapshotState::Stale | SnapshotState::Failed)
            || state == SnapshotState::Cancelled && reason.is_some()
        {
            let reason = reason.unwrap_or("it changed without row events");
            return Some(Progress::because(State::Stale, format!("The source reports: {reason}.")));
        }
        pending.map(|pending| Progress { rows_unconfirmed, ..self.copying(pending.is_reached) })
    }

    /// Returns the progress of a table whose snapshot is in the trail. `is_reached` is true if the sink has reached it.
    fn copying(&self, is_reached: bool) -> Progress {
        match (is_running(&self.sink), is_reached) {
            (true, true) => Progress::of(State::Copying),
            (true, false) => Progress::because(State::Waiting, "The sink has not reached it."),
            (false, _) => Progress::because(State::Waiting, "The sink is not writing."),
        }
    }

    /// Returns the progress of the tables that have no snapshot on its way and no known defect.
    fn settled(&self, has_unnamed_defects: bool) -> Progress {
        if self.position.confirmed.is_none() {
            return Progress::because(State::Waiting, "The target has not confirmed any record.");
        }
        if self.sink.task_fact("history_incomplete").is_some() {
            let reason = "Retention had deleted changes before the sink started.";
            return Progress::because(State::Stale, reason);
        }

        // The offset outlives a change of the target, until the sink reads that target's checkpoint.
        // A task that has failed or is restarted reports no facts, and so none of its defects.
        let is_connected = self.sink.task_fact("rows_written").is_some();
        let doubts = [
            (!is_connected, "The sink is not connected to its target."),
            (self.position.has_skipped, "The sink's position was moved past some records."),
            (has_unnamed_defects, "The sink reports incomplete tables without naming all."),
            (self.sink.task_fact("rows_waiting").is_some(), "Some rows violate a unique index."),
            (self.reroutes, "A transform of the sink can drop or reroute records."),
        ];
        let doubt = doubts.into_iter().find_map(|(applies, doubt)| applies.then_some(doubt));
        if let Some(doubt) = doubt.or(self.unconfirmed.doubt) {
            return Progress::because(State::Unknown, doubt);
        }
        if self.began_at_end || !self.position.captured.reads_data {
            return Progress::because(State::ChangesOnly, "The settings skip the existing rows.");
        }

        let reason_not_following = if !self.position.captured.takes_requests {
            "The source reads no changes."
        } else if !is_running(&self.sink) {
            "The sink is not applying changes."
        } else if !is_running(&self.source) {
            "The source is not reading changes."
        } else {
            return Progress::of(State::Following);
        };
        Progress::because(State::Copied, reason_not_following)
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::baseline::SourceTables;
    use serde_json::{Value, json};

    use super::super::backlog::PendingCopy;
    use super::*;

    fn connector(state: &str, facts: Value) -> DetailedStatus {
        let task = json!({ "state": state, "highwater": { "facts": facts } });
        DetailedStatus::of(&json!({ "tasks": [task] }))
    }

    fn sink_with(fact: &str, value: &str) -> DetailedStatus {
        connector("RUNNING", json!({ "rows_written": "0", fact: value }))
    }

    /// Returns the states of `s.a` and `s.b` in a healthy replication after `change`.
    fn states(change: impl FnOnce(&mut Replication)) -> Vec<State> {
        let tables = ["s.a", "s.b"];
        let captured = SourceTables {
            tables: Some(tables.map(|table| (table.to_owned(), ReadState::Idle)).into()),
            reads_data: true,
            takes_requests: true,
            ..SourceTables::default()
        };
        let mut replication = Replication {
            position: TrailPosition {
                confirmed: Some(7),
                baselines_until: 0,
                has_skipped: false,
                captured,
                snapshots: Value::Null,
            },
            unconfirmed: Unconfirmed::default(),
            source: connector("RUNNING", json!({})),
            sink: sink_with("transactions", "0"),
            reroutes: false,
            began_at_end: false,
        };
        change(&mut replication);
        let subjects = tables.map(|table| Subject { table, copy: Some(table.replace("s.", "")) });
        replication.progress(&subjects).iter().map(|progress| progress.state.clone()).collect()
    }

    #[test]
    fn a_table_is_copied_only_after_the_target_has_confirmed_it() {
        use State::{Copied, Copying, Following, Unknown, Waiting};
        assert_eq!(states(|_| ()), [Following, Following]);
        let pending = |is_reached| [("s.a".to_owned(), PendingCopy { rows: 0, is_reached })].into();
        assert_eq!(states(|it| it.unconfirmed.tables = pending(true)), [Copying, Following]);
        assert_eq!(states(|it| it.unconfirmed.tables = pending(false)), [Waiting, Following]);
        let queued = json!({ "tables": [{ "table": "s.b", "state": "waiting" }] });
        assert_eq!(states(|it| it.position.snapshots = queued), [Following, Waiting]);
        assert_eq!(states(|it| it.position.confirmed = None), [Waiting, Waiting]);
        assert_eq!(states(|it| it.unconfirmed.doubt = Some("")), [Unknown, Unknown]);
        assert_eq!(states(|it| it.position.has_skipped = true), [Unknown, Unknown]);
        assert_eq!(states(|it| it.sink = connector("RUNNING", json!({}))), [Unknown, Unknown]);
        let failed = connector("FAILED", json!({}));
        assert_eq!(states(|it| it.sink = failed), [Unknown, Unknown]);
        assert_eq!(states(|it| it.source = connector("PAUSED", json!({}))), [Copied, Copied]);
        assert_eq!(states(|it| it.began_at_end = true), [State::ChangesOnly, State::ChangesOnly]);
    }

    #[test]
    fn a_table_that_waits_in_the_trail_is_not_current() {
        for (fact, state) in [("tables_stopped", State::Stale), ("tables_behind", State::Waiting)] {
            assert_eq!(states(|it| it.sink = sink_with(fact, "s.b")), [State::Following, state]);
        }
    }

    #[test]
    fn a_defect_that_the_sink_does_not_name_casts_doubt_on_every_table() {
        use State::{Following, Stale, Unknown};
        assert_eq!(states(|it| it.sink = sink_with("copies_incomplete", "a, s.b")), [Stale, Stale]);
        assert_eq!(
            states(|it| it.sink = sink_with("copies_incomplete", "other")),
            [Unknown, Unknown]
        );
        assert_eq!(
            states(|it| it.sink = sink_with("tables_incomplete", "s.b")),
            [Following, Stale]
        );
    }
}
