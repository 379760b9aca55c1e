//! Debezium's signals, from its signal table and its signal topic.

use std::collections::BTreeMap;

use highwater_cdc::debezium::{Action, Signal};
use highwater_cdc::filter::Patterns;
use highwater_cdc::snapshot::QueuedSnapshot;
use highwater_cdc::source::warning_code;

use super::Engine;
use super::output::RecordOutput;
use super::state::{MAX_QUEUED, OffsetFields};
use crate::TableName;
use crate::delivery::{HeartbeatReason, OpsEvent, OpsKind};

/// The kind of the warning that a signal did not pause the initial snapshot.
pub(super) const UNPAUSED: &str = "unpaused snapshot";

impl<O: RecordOutput> Engine<O> {
    /// Handles a record of Debezium's signal topic. `value` is `None` if the record is addressed to
    /// another connector.
    pub(crate) fn debezium_signal(&mut self, offset: u64, value: Option<&[u8]>) {
        self.stream.offset_mut().base().debezium_signal_offset = Some(offset);
        if let Some(value) = value {
            self.handle_debezium_signal(Signal::of_record(value));
            // The snapshot report shows the signal's effect only once an offset has it.
            self.stream.emit_heartbeat(HeartbeatReason::Quiet);
        }
    }

    pub(super) fn handle_debezium_signal(&mut self, Signal { id, action }: Signal) {
        if let Err(reason) = action.and_then(|action| self.apply_action(&id, action)) {
            tracing::warn!(id, "a signal is ignored, because {reason}");
        }
    }

    fn apply_action(&mut self, id: &str, action: Action) -> Result<(), String> {
        if !matches!(action, Action::Snapshot { .. }) {
            // The target snapshot may have been requested just before.
            self.snapshots.begin_pending(self.stream.offset_mut());
        }

        match action {
            Action::Snapshot { names, tables, conditions } => {
                return self.queue(id, (&names, &tables), &conditions);
            }
            Action::Stop(tables) => self.stop_requested(id, &tables),
            Action::Pause => self.pause(id),
            Action::Resume => {
                if !self.release_held() && !self.snapshots.progress().is_running() {
                    return Err("no snapshot is running".to_owned());
                }
                self.snapshots.change(self.stream.offset_mut(), |it| it.progress.set_paused(false));
                self.stream.notify(Some(id), "RESUMED", Vec::new());
            }
            Action::Log(message) => tracing::info!(id, "signal: {}", message.escape_debug()),
            Action::None => {}
        }
        Ok(())
    }

    /// Pauses the running snapshot, or else keeps queued ones from beginning. The initial snapshot
    /// of a connector that rereads tables is not paused, because copies rely on it.
    fn pause(&mut self, id: &str) {
        let progress = self.snapshots.progress();
        let is_pausable = progress.is_scoped() || progress.is_running() && !self.migrations.rereads;
        let is_initial = progress.is_running() && !is_pausable;
        match is_pausable {
            true => {
                self.snapshots.change(self.stream.offset_mut(), |it| it.progress.set_paused(true))
            }
            false => self.stream.offset_mut().base().snapshots_held_by = Some(format!("{id:.200}")),
        }
        if is_initial {
            let warning = "pause-snapshot does not pause the initial snapshot, only requested ones; \
                           the signal snapshot-pause of highwater oracle signal pauses it";
            self.warnings.warn(UNPAUSED, warning_code::WITHOUT_EFFECT, "", warning.to_owned());
        } else {
            self.stream.notify(Some(id), "PAUSED", Vec::new());
        }
    }

    /// Reports the tables of `before`, an earlier state of the queue, that no longer wait.
    fn report_dequeued(&mut self, before: &[QueuedSnapshot]) {
        for QueuedSnapshot { id, tables, .. } in before {
            for table in tables {
                let mut queued = self.snapshots.progress().queued.iter();
                if !queued.any(|it| it.id == *id && it.tables.contains(table)) {
                    let details = vec![
                        ("table", table.clone()),
                        ("outcome", "cancelled".to_owned()),
                        ("request", id.clone()),
                    ];
                    self.stream.emit_event(&OpsEvent::new(OpsKind::SnapshotComplete, details));
                }
            }
        }
    }

    /// Lets queued snapshots begin. Returns true if a signal had kept them from it.
    pub(super) fn release_held(&mut self) -> bool {
        self.warnings.clear(UNPAUSED, "");
        self.stream.offset_mut().base().snapshots_held_by.take().is_some()
    }

    fn queue(
        &mut self,
        id: &str,
        (names, tables): (&[String], &Patterns),
        conditions: &[(Patterns, String)],
    ) -> Result<(), String> {
        // Tables with the same row condition share one request.
        let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for table in
            self.schema.captured().map(|it| &it.table).filter(|it| self.schema.is_named(it, tables))
        {
            let condition =
                conditions.iter().find(|(tables, _)| self.schema.is_named(table, tables));
            groups.entry(condition.map(|(_, it)| it.clone())).or_default().push(table.to_string());
        }

        if groups.is_empty() {
            return Err(format!("no captured table matches {}", names.join(", ")));
        }

        let mut queued = self.snapshots.progress().queued.clone();
        let mut added = Vec::new();
        for (condition, tables) in groups {
            let new = QueuedSnapshot { id: format!("{id:.200}"), tables, condition };
            if !queued.contains(&new) {
                added.extend(new.tables.iter().cloned());
                enqueue(&mut queued, new, self.settings.has_notifications());
            }
        }

        if queued.len() > MAX_QUEUED {
            return Err(format!("at most {MAX_QUEUED} snapshots can wait"));
        }

        let tables = self.schema.debezium_table_list(|name| added.iter().any(|it| it == name));
        let before = self.snapshots.progress().queued.clone();
        // The ids of the requests that the new one has displaced completely.
        let mut replaced = Vec::from_iter(before.iter().map(|it| it.id.as_str()));
        replaced.retain(|id| queued.iter().all(|it| it.id != *id));
        replaced.dedup();
        self.snapshots.change(self.stream.offset_mut(), |it| it.progress.queued = queued);
        self.report_dequeued(&before);
        for request in replaced {
            self.stream.notify(
                Some(request),
                "ABORTED",
                vec![("data_collections", tables.clone())],
            );
        }
        self.stream.notify(Some(id), "STARTED", vec![("data_collections", tables)]);
        Ok(())
    }

    /// Stops the snapshots of these tables that were requested by a signal. As in Debezium, the
    /// initial snapshot is not stopped, because consumers rely on it.
    fn stop_requested(&mut self, id: &str, tables: &Patterns) {
        let all = self.schema.captured().map(|it| &it.table);
        let stopped: Vec<String> = all
            .filter(|it| tables.is_empty() || self.schema.is_named(it, tables))
            .map(TableName::to_string)
            .collect();
        if self.snapshots.progress().request().is_some() {
            self.give_up_tables(|name| stopped.iter().any(|it| it == name));
        }

        let waiting = self.snapshots.progress().queued.clone();
        self.snapshots.change(self.stream.offset_mut(), |snapshots| {
            dequeue(&mut snapshots.progress.queued, &stopped);
            if snapshots.progress.request().is_some() {
                stopped.iter().for_each(|table| snapshots.skip(table));
            }
        });
        self.report_dequeued(&waiting);
        let tables = self.schema.debezium_table_list(|name| stopped.iter().any(|it| it == name));
        self.stream.notify(Some(id), "ABORTED", vec![("data_collections", tables)]);
        if self.snapshots.progress().request().is_some()
            && self.next_table(self.snapshots.progress()).is_none()
        {
            self.end_snapshot("stopped");
        }
    }
}

/// Adds a request to the queue. A request for whole tables replaces the waiting ones for those
/// tables, unless their senders may wait for notifications. A request that would overflow the queue
/// always replaces them, and then reads its tables whole.
fn enqueue(queued: &mut Vec<QueuedSnapshot>, mut new: QueuedSnapshot, has_notifications: bool) {
    let overflows = queued.len() >= MAX_QUEUED
        && queued.iter().any(|waiting| waiting.tables.iter().all(|it| new.tables.contains(it)));
    if overflows || (new.condition.is_none() && !has_notifications) {
        if new.condition.take().is_some() {
            tracing::warn!(id = %new.id, "too many snapshots wait, so a request reads whole tables instead");
        }
        dequeue(queued, &new.tables);
    }
    queued.push(new);
}

fn dequeue(queued: &mut Vec<QueuedSnapshot>, tables: &[String]) {
    queued.retain_mut(|waiting| {
        waiting.tables.retain(|table| !tables.contains(table));
        !waiting.tables.is_empty()
    });
}
