//! Holds a sink back until the start of each partition is known, and then hides the baselines and
//! the earlier history that it does not need.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_cdc::baseline::is_baseline;
use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::rules::events::outbox::message::TrailMessage;
use highwater_cdc::source::CodedWarning;
use highwater_connector::{
    Begin, ConnectorError, ErrorKind, Fact, Hw, LogRecord, SinkContext as _, TopicPartition, advice,
};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::Instrument as _;

use super::poll_loop::RunningSink;
use super::source_moves::WebhookMode;
use super::start_search::{PartitionStart, StartSearch};
use crate::storage::{SinkStart, TopicEnds, log_error};
use crate::task::fill::UNFINISHED;
use crate::task::row_needs::RowNeeds;
use crate::task::shared::Shared;
use crate::telemetry::TaskMetrics;

/// A running [`StartSearch`], which ends when it is dropped.
struct PendingSearch {
    search: JoinSet<Result<PartitionStart, ConnectorError>>,
    activity: watch::Receiver<String>,
}

/// The starts of a task's partitions.
#[derive(Default)]
pub(super) struct Starts {
    /// The worker's state. Without it, each partition starts at the consumer's offset.
    pub(super) shared: Option<Arc<Shared>>,
    /// Whether `auto.offset.reset` asks for the whole history.
    wants_history: bool,
    /// The setting `begin`, which replaces the sink's own choice.
    pub(super) configured: Option<Begin>,
    /// The ends that `begin=now` stands for, by topic.
    pub(super) first_ends: BTreeMap<String, TopicEnds>,
    row_needs: Option<Arc<RowNeeds>>,
    pending: BTreeMap<TopicPartition, PendingSearch>,
    known: BTreeMap<TopicPartition, PartitionStart>,
    /// The newest hidden record of the current batch that ends a transaction.
    hidden_ends: BTreeMap<TopicPartition, Hw>,
}

impl Starts {
    pub(super) fn new(
        configured: Option<Begin>,
        wants_history: bool,
        row_needs: Option<RowNeeds>,
    ) -> Self {
        Self { configured, wants_history, row_needs: row_needs.map(Arc::new), ..Self::default() }
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Reports an unfinished copy of an earlier run, before the target is reached. The search for
    /// the start repeats any read that fails here.
    pub(super) async fn recall_fills(&self, group: &str, meter: &TaskMetrics) {
        let Some(shared) = &self.shared else { return };
        for (at, offset) in shared.cluster.admin.group_offsets(group).await.unwrap_or_default() {
            if at.partition == 0
                && let Ok(Some(start)) = shared.offsets.sink_start(group, &at.topic).await
                && start.is_fill
                && offset < start.until
            {
                meter.is_filling.store(true, Ordering::Release);
            }
        }
    }

    /// Returns the sentence for the status while a start is not known.
    pub(super) fn activity(&self) -> Option<String> {
        self.pending.values().next().map(|pending| pending.activity.borrow().clone())
    }

    /// Adds a warning if the sink started on an incomplete history that `begin` did not ask for.
    pub(super) fn add_facts(&self, facts: &mut Vec<Fact>) {
        if let Some(topics) = self.topics(|start| start.is_incomplete)
            && self.configured != Some(Begin::Earliest)
        {
            let warning = advice!(
                "SINK_HISTORY_INCOMPLETE: the target lacks the changes that retention had deleted from \
                 {topics} before the sink started, that may hold hidden values, or that predate \
                 the capture; for the remedy, run: <command>highwater doctor</command>"
            );
            CodedWarning::new("SINK_HISTORY_INCOMPLETE", [&topics], warning).report(facts);
            facts.push(("history_incomplete", topics));
        }
    }

    /// Lists the topics whose start matches the predicate, if there are any.
    fn topics(&self, is_selected: impl Fn(&PartitionStart) -> bool) -> Option<String> {
        let selected = self.known.iter().filter(|(_, start)| is_selected(start));
        let topics: Vec<&str> = selected.map(|(partition, _)| &*partition.topic).collect();
        (!topics.is_empty()).then(|| topics.join(", "))
    }

    pub(super) fn close(&mut self, partitions: &[TopicPartition]) {
        self.pending.retain(|partition, _| !partitions.contains(partition));
        self.hidden_ends.clear();
        self.known.retain(|partition, _| !partitions.contains(partition));
    }
}

/// Returns the start of a sink that has lost records. Returns `None` during a first copy, which
/// begins again.
fn after_loss(stored: Option<SinkStart>, topic_id: String) -> Option<SinkStart> {
    match stored.filter(|start| start.topic_id == topic_id) {
        Some(start) if start.until == UNFINISHED => None,
        Some(start) => Some(SinkStart { is_incomplete: true, ..start }),
        None => Some(SinkStart {
            topic_id,
            from: 0,
            until: 0,
            is_incomplete: true,
            is_fill: false,
            messages_from: 0,
        }),
    }
}

fn search_ended() -> ConnectorError {
    let what = "the search for the sink's start ended early";
    ConnectorError::again("BASELINE_FAILED", ErrorKind::Log, what)
}

impl RunningSink {
    /// Lets the task start from snapshots, through the worker's state.
    pub(crate) fn with_shared(mut self, shared: Arc<Shared>) -> Self {
        self.starts.shared = Some(shared);
        self
    }

    /// Finds the start of a partition again after the sink's rewind to `offset`, if it may differ.
    pub(super) fn rewind_start(&mut self, partition: &TopicPartition, offset: i64) {
        self.starts.hidden_ends.remove(partition);
        if self.starts.known.get(partition).is_none_or(|start| offset < start.passed) {
            self.search_start(partition, offset, true);
        }
    }

    /// Begins the search for a partition's start. `is_rewound` is true if the sink chose `position`.
    pub(super) fn search_start(
        &mut self,
        partition: &TopicPartition,
        position: i64,
        is_rewound: bool,
    ) {
        let Some(shared) = self.starts.shared.clone() else { return };
        // The setting `begin` overrides the sink's own choice, unless a sink that reads the history has
        // rewound to an offset of its own.
        let begin = match (self.task.begin(partition), self.starts.configured) {
            (Begin::Earliest, _) if is_rewound => None,
            (_, Some(configured)) => Some(configured),
            (Begin::Complete, None) if !self.starts.wants_history => Some(Begin::Earliest),
            (own, None) => Some(own),
        };
        self.starts.known.remove(partition);
        // The log frees nothing until the start is committed.
        self.context.meter.is_starting.store(true, Ordering::Release);
        // A commit of the consumer's own offset would make the sink look started after a crash.
        self.context.tracker().close(std::slice::from_ref(partition));
        let (sender, activity) = watch::channel(format!("Finding where to start in {partition}"));
        let group = self.group.clone();
        let mut search = JoinSet::new();
        let work = StartSearch {
            shared,
            meter: Arc::clone(&self.context.meter),
            group,
            partition: partition.clone(),
            position,
            begin,
            is_rewound,
            asks_for_history: self.starts.configured == Some(Begin::Earliest),
            resets_to_earliest: self.starts.wants_history,
            needs_snapshots: self.webhook_mode == Some(WebhookMode::Copy),
            row_needs: self.starts.row_needs.clone(),
            first_ends: self.starts.first_ends.get(&*partition.topic).cloned(),
            activity: sender,
        };
        search.spawn(work.run().in_current_span());
        self.starts.pending.insert(partition.clone(), PendingSearch { search, activity });
    }

    /// Opens the partitions whose searches end within `wait`.
    pub(super) async fn take_starts(&mut self, wait: Duration) -> Result<(), ConnectorError> {
        while let Some(mut entry) = self.starts.pending.first_entry() {
            let ended = timeout(wait, entry.get_mut().search.join_next()).await;
            let Ok(ended) = ended else { return Ok(()) };
            let start = ended.and_then(Result::ok).ok_or_else(search_ended)??;
            let (partition, _) = entry.remove_entry();
            if let Some(offset) = start.offset {
                self.consumer.seek(&partition, offset);
            }
            if let Some(position) = self.consumer.position(&partition) {
                self.context.tracker().open(&[(partition.clone(), position)].into());
                self.recall_generation(&partition, position).await;
            }
            // A crash must not choose a second start.
            if start.offset.is_some() {
                self.context.request_commit();
            }
            if start.reads_hidden {
                let now_ms = jiff::Timestamp::now().as_millisecond();
                self.shortfall.note_hidden_start(&partition.topic, now_ms);
            }
            self.starts.known.insert(partition, start);
        }
        Ok(())
    }

    /// Follows the copies that are read as they are written, and publishes whether the task is still
    /// starting or filling its target.
    pub(super) fn follow_starts(&mut self) -> Result<(), ConnectorError> {
        let meter = &self.context.meter;
        let is_settled = self.consumer.is_assigned() && !self.starts.is_waiting();
        if is_settled
            && meter.is_starting.load(Ordering::Acquire)
            && self.context.tracker().due().is_empty()
        {
            meter.is_starting.store(false, Ordering::Release);
        }

        if !meter.is_filling.load(Ordering::Acquire) {
            return Ok(());
        }

        let durable = {
            let tracker = self.context.tracker();
            if tracker.is_settled() { tracker.accepted() } else { tracker.durable() }
        };
        let mut is_filling = !is_settled;
        for (partition, start) in &mut self.starts.known {
            let Some(fill) = &mut start.fill else { continue };
            if let Some(ended) = fill.driver.try_join_next() {
                ended.map_err(|_| search_ended())??;
            }
            let mut state = fill.state.lock();
            state.advance(self.consumer.position(partition).unwrap_or(0));
            is_filling |= !fill.driver.is_empty() || durable.get(partition) < Some(&state.until());
        }

        if !is_filling {
            meter.is_filling.store(false, Ordering::Release);
            if let Some(shared) = &self.starts.shared {
                let is_own = |topic: &str| self.starts.known.keys().any(|at| *at.topic == *topic);
                shared
                    .fills
                    .lock()
                    .retain(|(group, topic), _| *group != self.group || !is_own(topic));
            }
        }
        Ok(())
    }

    /// Begins an unfinished copy again, because the sink has skipped from offset `from` to `to`.
    /// Returns true if it did, so that nothing is lost.
    pub(super) fn restart_fill(
        &self,
        partition: &TopicPartition,
        from: i64,
        to: i64,
    ) -> Result<bool, ConnectorError> {
        let fill = self.starts.known.get(partition).and_then(|start| start.fill.as_ref());
        let Some(fill) = fill else { return Ok(false) };
        let mut state = fill.state.lock();
        if state.until() == UNFINISHED {
            state.restart(to);
            return Ok(true);
        }
        if from < state.until() {
            let what = format!(
                "retention deleted snapshots from {partition} before the sink had applied them"
            );
            let remedy = "reset the sink's offsets, so that it starts from new snapshots";
            return Err(ConnectorError::stop("BASELINE_FAILED", ErrorKind::Position, what, remedy));
        }
        Ok(false)
    }

    /// Stores that a receiver's copy lacks deleted records, so that the next start warns of it. This
    /// must precede the commit of any later offset.
    pub(super) async fn store_loss(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<(), ConnectorError> {
        let differs = self.task.facts().iter().any(|(name, _)| *name == "receiver_differs");
        let is_copy = self.task.begin(partition) == Begin::Complete && partition.partition == 0;
        let Some(shared) = self.starts.shared.clone().filter(|_| differs && is_copy) else {
            return Ok(());
        };
        let group = self.group.clone();
        let topic = &*partition.topic;
        let described = shared.cluster.admin.describe_topic(topic).await;
        let Some(described) = described.map_err(|error| log_error(&error))? else { return Ok(()) };
        let stored = shared.offsets.sink_start(&group, topic).await;
        let stored = stored.map_err(|error| log_error(&error))?;
        let Some(start) = after_loss(stored, described.id.to_string()) else { return Ok(()) };
        let record = shared.offsets.sink_start_record(&group, topic, Some(&start));
        shared.journal.write(vec![record]).await.map_err(|error| log_error(&error))?;
        Ok(())
    }

    /// Returns true if the sink receives this record.
    pub(super) fn admits(&mut self, record: &LogRecord) -> bool {
        let LogRecord { from, offset, key, value, headers, .. } = record;
        let is_baseline = is_baseline(headers);
        let Some(start) = self.starts.known.get(from) else { return !is_baseline };
        if *offset < start.messages_from && TrailMessage::of(headers).is_some() {
            return false;
        }

        let mut fill = start.fill.as_ref().map(|fill| fill.state.lock());
        if *offset >= fill.as_ref().map_or(start.filter.until(), |fill| fill.until()) {
            return !is_baseline;
        }

        let event = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers).ok();
        let table = event.as_ref().and_then(ChangeEvent::qualified_table);
        let is_admitted = match &mut fill {
            Some(fill) => fill.admits(record, event.as_ref()),
            None => start.filter.admits(*offset, table, is_baseline),
        };
        drop(fill);
        if let Some(event) = event.filter(|_| !is_admitted) {
            self.note_hidden(from, event.hw);
        }
        is_admitted
    }

    /// Notes that the sink does not get a record, which may end its transaction.
    pub(super) fn note_hidden(&mut self, from: &TopicPartition, hw: Hw) {
        // The record ends a transaction if its index is the last of the transaction's count.
        if hw.count == hw.index.checked_add(1) {
            self.starts.hidden_ends.insert(from.clone(), hw);
        }
    }

    /// Reports hidden transaction ends, for which the sink would otherwise wait.
    pub(super) fn pass_transactions(&mut self) {
        if self.batch.is_empty() {
            for (partition, hw) in std::mem::take(&mut self.starts.hidden_ends) {
                self.task.passed_transaction(&partition, &hw);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_marks_the_start_unless_the_first_copy_begins_again() {
        let start = |until, is_incomplete| {
            let topic_id = "a".to_owned();
            Some(SinkStart {
                topic_id,
                from: 0,
                until,
                is_incomplete,
                is_fill: false,
                messages_from: 0,
            })
        };
        assert_eq!(after_loss(None, "a".to_owned()), start(0, true));
        assert_eq!(after_loss(start(9, false), "a".to_owned()), start(9, true));
        assert_eq!(after_loss(start(UNFINISHED, false), "a".to_owned()), None);
    }
}
