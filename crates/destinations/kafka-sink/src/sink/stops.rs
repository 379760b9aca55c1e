//! Stops only the table whose row its compacted topic rejects, and resumes it when the cause is
//! gone.
//!
//! A *stopped* table's changes are dropped. The topic's state stores that it needs a *catch-up*: a
//! new read of the table, whose end also removes the keys that were deleted meanwhile. The cause is
//! kept only in memory, so a new task requests that read at once.
//!
//! If no catch-up is possible, the table is *held* instead (see `holds`): its changes wait in the
//! trail.
//!
//! A copy with a route is never compacted. So for a stopped table, `layout.topic` and `remote.name`
//! are the same name.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind, SinkContext, SinkRecord};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::{Entry, TrailItem, rebuilds_of};
use tokio::time::timeout;

use super::publisher::Publisher;
use super::topics::OpenTopic;
use crate::encode::{ChangedRows, TopicLayout};
use crate::error::{Result, bad_record};
use crate::state::TopicState;
use crate::trail_change::TrailChange;

/// The time in which the source must say whether it can read tables again.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a change has no records.
pub(super) enum EncodeFailure {
    /// The row is too large, or the format cannot express it.
    Row { what: String, remedy: String },
    /// The registry has refused the table's schema.
    Schema(ConnectorError),
    /// The cause affects all tables.
    Other(ConnectorError),
}

/// The reason why a table is stopped, and the change with which `probe_stops` tests that reason.
#[derive(Clone)]
pub(super) struct TableStop {
    /// The error and its remedy.
    pub(super) cause: String,
    /// The latest change of the rejected row.
    entry: Entry<TrailItem>,
    layout: Arc<TopicLayout>,
}

/// Returns false if the source does not answer, or would ignore the request for a catch-up, as when
/// it skips deletes.
async fn can_read_again(context: &dyn SinkContext, trail: &str) -> bool {
    let answer = timeout(SOURCE_TIMEOUT, context.source_barrier(trail)).await;
    matches!(answer, Ok(Ok(Some(barrier))) if barrier.replaces_rows)
}

impl Publisher {
    /// Returns true if the change's table is stopped. Keeps a later change of the rejected row,
    /// which may have corrected it.
    pub(super) fn leaves_out(
        &mut self,
        event: &TrailChange<'_>,
        layout: &Arc<TopicLayout>,
    ) -> bool {
        let Some(stop) = self.stops.get_mut(&*layout.topic) else { return false };
        if stop.entry.record.key == event.record.key {
            stop.entry.clone_from(event.entry);
            stop.layout = Arc::clone(layout);
        }
        true
    }

    /// Returns true if a catch-up can replace the changes that a stop would drop. The topic must be
    /// a compacted copy, whose consumers need only the last record of each key.
    fn can_catch_up(&self, topic: &OpenTopic) -> bool {
        let rebuilds = rebuilds_of(&self.reporter);
        let state = self.topics.states().get(&topic.remote.name);
        self.events.is_none()
            && self.side.allows_stops()
            && topic.remote.keeps_only_latest()
            && state.is_some_and(TopicState::can_stop_alone)
            && rebuilds.pipeline().is_some()
            // A requested rebuild applies new masks and filters. A stop would let it finish without
            // rows.
            && !rebuilds.is_requested(&topic.layout.content.table)
    }

    /// Stops the table of a rejected change, unless `errors.tolerance` skips the change.
    ///
    /// Without a catch-up, a bad row returns its error, and the caller decides whether to hold the
    /// table. Another failure holds the table here, if a table may stop alone.
    pub(super) async fn stop_table(
        &mut self,
        event: &TrailChange<'_>,
        topic: &OpenTopic,
        failure: EncodeFailure,
    ) -> Result<()> {
        let can_catch_up = self.can_catch_up(topic);
        // Each arm either settles the change and returns, or yields the text for the stop's warning
        // and the error that applies if the source cannot read the table again.
        let (cause, error) = match failure {
            EncodeFailure::Row { what, remedy } => {
                let cause = format!("{what}; correct the row in the source, or {remedy}");
                let error = bad_record(what, &remedy);
                if !can_catch_up {
                    return Err(error);
                }

                // The report succeeds if `errors.tolerance` skips the record.
                let reported =
                    self.context.report(&SinkRecord::raw(event.record.clone()), error).await;
                let Err(error) = reported else {
                    self.topics
                        .note_defect(Some(&topic.layout.content.table), Defect::SkippedChange);
                    return Ok(());
                };
                if error.kind != ErrorKind::Data {
                    return Err(error);
                }
                (cause, error)
            }
            EncodeFailure::Schema(error) if can_catch_up => {
                let remedy = "change the subject's compatibility level, or the table";
                (format!("{}; {remedy}", error.what), error)
            }
            EncodeFailure::Schema(error) | EncodeFailure::Other(error)
                if !self.side.allows_stops() =>
            {
                return Err(error);
            }
            // An outage fails the task, which retries. Once records were sent, that retry would
            // repeat them, so the table is held instead.
            EncodeFailure::Other(error) if !self.transaction.has_sent() => return Err(error),
            EncodeFailure::Schema(error) | EncodeFailure::Other(error) => {
                self.hold(event, &topic.layout, error);
                return Ok(());
            }
        };

        // Ask the source only at the first stop. It would not answer again before the catch-up has
        // ended.
        let was_stopped =
            self.topics.states().get(&topic.remote.name).is_some_and(|it| it.needs_catch_up);
        if !was_stopped && !can_read_again(&*self.context, &self.trail.topic).await {
            // As above: the caller decides about a bad row, and any other failure is held here.
            if error.kind == ErrorKind::Data {
                return Err(error);
            }
            self.hold(event, &topic.layout, error);
            return Ok(());
        }

        let layout = Arc::clone(&topic.layout);
        let stop = TableStop { cause, entry: event.entry.clone(), layout };
        self.stops.insert(topic.remote.name.clone(), stop);
        self.topics.edit(&topic.remote.name, TopicState::stop);
        Ok(())
    }

    /// Lets the rows of a stopped table pass again. Its topic is reopened, because the limit may be
    /// new.
    pub(super) fn resume(&mut self, topic: &str) {
        if self.stops.remove(topic).is_some() {
            self.topics.open.remove(topic);
        }
    }

    /// Resumes the tables whose causes are gone.
    pub(super) async fn probe_stops(&mut self) -> Result<()> {
        for (topic, stop) in self.stops.clone() {
            if !self.topics.states().contains_key(&topic) || !self.is_rejected(&stop).await? {
                self.resume(&topic);
                self.publish_status();
            }
        }
        Ok(())
    }

    /// Returns true if a catch-up would still fail at the rejected row. Sends nothing.
    ///
    /// Returns false if the topic is gone or the row was deleted, because the cause is then gone
    /// too.
    async fn is_rejected(&mut self, stop: &TableStop) -> Result<bool> {
        let TableStop { entry, layout, .. } = stop;
        let Some(remote) = self.topics.cluster.describe(&layout.topic).await? else {
            return Ok(false);
        };

        let Ok(event) = TrailChange::of(entry) else { return Ok(false) };
        let Some(row) = layout.rows(&event).ok().and_then(ChangedRows::into_new_row) else {
            return Ok(false);
        };
        Ok(self.encode(&event, layout, &row, remote.max_record_bytes).await.is_err())
    }
}
