//! Operator signals. Each is executed once and answered on the ops topic.

use std::ops::ControlFlow;

use highwater_cdc::requested_reads;
use highwater_cdc::snapshot::{Refusal, Request, Signal};

use super::output::RecordOutput;
use super::queries::Queries;
use super::state::OffsetFields;
use super::{Engine, Stopped};
use crate::delivery::{OpsEvent, OpsKind};
use crate::snapshot::{SnapshotMode, repair};
use crate::{ErrorClass, Session, SessionError, TableName, TableRead, TableRows};

/// Maximum number of open transactions listed in an answer.
const MAX_LISTED_TRANSACTIONS: usize = 20;

/// A description of what a signal did, or the reason it was rejected.
pub(super) type Outcome = Result<String, Refusal>;

/// The read position in a signal topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SignalTopic {
    /// The unique ID of the signal topic, which reveals whether the topic was recreated. `None`
    /// until the task has read the ID.
    pub(crate) id: Option<String>,
    /// The offset of the last record that was handled.
    pub(crate) handled: Option<u64>,
}

impl<O: RecordOutput> Engine<O> {
    /// Returns the read positions in the connector's own signal topic and in Debezium's.
    pub(crate) fn signal_topics(&self) -> [SignalTopic; 2] {
        let base = &self.stream.progress().position().base;
        [
            SignalTopic { id: base.signal_topic.clone(), handled: base.signal_offset },
            SignalTopic {
                id: base.debezium_signal_topic.clone(),
                handled: base.debezium_signal_offset,
            },
        ]
    }

    /// Sets the read positions in the connector's own signal topic and in Debezium's. Called after
    /// one of the topics was first seen or was replaced.
    pub(crate) fn set_signal_topics(&mut self, [own, debezium]: [SignalTopic; 2]) {
        let base = self.stream.offset_mut().base();
        (base.signal_topic, base.signal_offset) = (own.id, own.handled);
        (base.debezium_signal_topic, base.debezium_signal_offset) = (debezium.id, debezium.handled);
    }

    /// Returns the offset of the first unhandled record in the signal topic.
    pub fn next_signal(&self) -> u64 {
        let base = &self.stream.progress().position().base;
        base.signal_offset.map_or(0, |last| last.saturating_add(1))
    }

    /// Handles the record at `offset` in the signal topic. `value` is `None` for a record addressed
    /// to another connector. The signal's offset and its effect are stored in the same position,
    /// and therefore atomically.
    ///
    /// # Errors
    /// Same as [`turn`](Self::turn).
    pub fn signal(&mut self, offset: u64, value: Option<&[u8]>) -> Result<(), Stopped> {
        let Some(Signal { id, kind, request }) = value.map(Signal::read) else {
            self.stream.offset_mut().base().signal_offset = Some(offset);
            return Ok(());
        };

        // For a snapshot request, whether it must wait for a running snapshot.
        let is_queued = matches!(request, Ok(Request::Snapshot { .. }))
            .then(|| self.snapshots.progress().is_running());
        let outcome = match (value.and_then(repair::of_signal), request) {
            (Some(repair), _) => self.snapshots.queue_repair(self.stream.offset_mut(), &repair),
            (None, Ok(request)) => self.execute_request(&id, request)?,
            (None, Err(refusal)) => Err(refusal),
        };
        self.stream.offset_mut().base().signal_offset = rule!("signal.once", Some(offset) => None);
        let queued = is_queued.filter(|_| outcome.is_ok()).map(|it| ("queued", it.to_string()));
        let (outcome, message) =
            outcome.map_or_else(Refusal::outcome_and_message, |done| ("ok", done));
        let mut details = vec![("id", id), ("signal", kind)];
        details.extend(queued);
        details.extend([("outcome", outcome.to_owned()), ("message", message)]);
        self.stream.emit_event(&OpsEvent::new(OpsKind::SignalAck, details));
        Ok(self.stream.flush()?)
    }

    fn execute_request(&mut self, id: &str, request: Request) -> Result<Outcome, Stopped> {
        if matches!(request, Request::Pause | Request::Stop) {
            // The snapshot may have been requested in the same batch of signals.
            self.snapshots.begin_pending(self.stream.offset_mut());
        }

        let was_held = request == Request::Resume && self.release_held();
        let done = match request {
            Request::Snapshot { tables, predicate } => return self.enqueue(id, &tables, predicate),
            Request::Baseline { tables } => {
                return Ok(self.snapshots.begin_baseline(self.stream.offset_mut(), id, &tables));
            }
            Request::RefreshTables => self.refresh_tables()?,
            Request::LogState => self.describe_state(),
            _ if was_held && !self.snapshots.progress().is_running() => {
                "Requested snapshots are no longer paused.".to_owned()
            }
            _ if !self.snapshots.progress().is_running() => {
                return Ok(Err(Refusal::Rejected("no snapshot is running".to_owned())));
            }
            Request::Pause | Request::Resume => {
                self.snapshots.change(self.stream.offset_mut(), |it| {
                    it.progress.set_paused(request == Request::Pause)
                });
                self.snapshots.progress().explain().unwrap_or_default()
            }
            Request::Stop => {
                self.stream.notify_progress(self.snapshots.progress(), "ABORTED", Vec::new());
                self.give_up_tables(|_| true);
                self.snapshots.reader.progress.last_baseline = None;
                requested_reads(&mut self.snapshots.reader.progress).clear();
                self.end_snapshot("stopped");
                "The snapshot was stopped; the remaining rows will not be read.".to_owned()
            }
        };
        Ok(Ok(done))
    }

    /// Requests a snapshot of the named tables.
    ///
    /// If another snapshot is running, a request without a row filter is queued instead of
    /// rejected. The request must not be lost, because an operator may need it to recover changes
    /// from missing redo.
    fn enqueue(
        &mut self,
        id: &str,
        names: &[String],
        predicate: Option<String>,
    ) -> Result<Outcome, Stopped> {
        let tables: Vec<_> = match names.iter().map(|name| self.schema.captured_as(name)).collect()
        {
            Ok(tables) => tables,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let waiting = tables.iter().find_map(|table| Some((table, self.waiting.cause(table)?)));
        if let Some((table, cause)) = waiting {
            return Ok(Err(Refusal::Rejected(format!("{table} cannot be read now: {cause}"))));
        }

        let names: Vec<String> = tables.iter().map(TableName::to_string).collect();
        let is_running = self.snapshots.progress().is_running();
        let when = if is_running { "is queued after the snapshot that runs" } else { "begins" };
        let done = format!("A snapshot of {} {when}.", names.join(", "));
        let Some(predicate) = predicate else {
            self.snapshots.note_request(self.stream.offset_mut(), id, &names);
            self.stream.offset_mut().add_pending_snapshots(names);
            return Ok(Ok(done));
        };
        if is_running {
            return Ok(Err(Refusal::Rejected("another snapshot is running".to_owned())));
        }

        for table in &tables {
            if let Some(fault) =
                self.stream.query(|session| predicate_fault(session, table, &predicate))?
            {
                return Ok(Err(Refusal::Invalid(format!(
                    "data.predicate is invalid for {table}: {fault}"
                ))));
            }
        }
        self.snapshots
            .change(self.stream.offset_mut(), |it| it.progress.begin(Some(names), Some(predicate)));
        Ok(Ok(done))
    }

    fn refresh_tables(&mut self) -> Result<String, Stopped> {
        let listed =
            self.stream.query(|session| Ok((session.table_objects()?, session.current_scn()?)))?;
        let before = self.stream.objects().tables();
        self.stream.miner_mut().take_objects(listed, None);
        let after = self.stream.objects().tables();
        if self.settings.snapshot.mode == SnapshotMode::Initial {
            self.stream
                .offset_mut()
                .add_pending_snapshots(after.difference(&before).map(|table| table.to_string()));
        }
        self.load_new_layouts()?;
        Ok(format!("{} tables are captured; previously {}.", after.len(), before.len()))
    }

    fn describe_state(&self) -> String {
        let progress = self.progress();
        let mut open: Vec<_> = self.stream.transactions().buffer.entries().collect();
        open.sort_by_key(|entry| std::cmp::Reverse(entry.changes()));
        let largest = open.iter().take(MAX_LISTED_TRANSACTIONS).map(|entry| {
            format!(
                " {} has {} changes since SCN {}.",
                entry.key(),
                entry.changes(),
                entry.first().scn
            )
        });
        format!(
            "Redo has been read up to SCN {}; a restart resumes from {}. {} {} transactions are open, with {} \
             bytes in memory and {} on disk.{}",
            progress.mined_to,
            progress.resume,
            progress.snapshot.as_deref().unwrap_or("No snapshot is running."),
            progress.open_transactions,
            progress.buffered_bytes,
            progress.spilled_bytes,
            largest.collect::<String>()
        )
    }
}

/// Runs a snapshot's SQL row filter against the table, and returns the database's error, if any.
///
/// An invalid filter must be rejected before it is stored in the offset, where it would stop the
/// task.
pub(crate) fn predicate_fault(
    session: &mut dyn Session,
    table: &TableName,
    predicate: &str,
) -> Result<Option<String>, SessionError> {
    let never = format!("1 = 0 AND ({predicate})");
    let as_of = session.current_scn()?.previous();
    let rows = TableRows::Meeting(&never);
    let read = TableRead { table, as_of, columns: &[], large_max_bytes: 0, rows };
    match session.table_rows(&read, &mut |_| ControlFlow::Break(())) {
        Err(error) if error.class == ErrorClass::Transient => Err(error),
        Err(error) if error.class != ErrorClass::TableChanged => Ok(Some(error.message)),
        _ => Ok(None),
    }
}
