//! The loop of a running sink task. It consumes records, delivers them to the sink, and commits the
//! offsets that the sink reports as durable.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::{
    ConnectorError, ErrorKind, Retry, SinkContext, SinkFailure, SinkOffsets, SinkTask,
    TopicPartition, advice,
};
use highwater_kafka_client::{Awaited, Commit, Consumer, ErrorCode, KafkaError, Polled};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::batch::SinkBatch;
use super::context::WorkerSinkContext;
use super::group_expiry::UncopiedOffsets;
use super::partial_rows::PartialRowWatch;
use super::progress::SkipCount;
use super::shortfall::KeptShortfall;
use super::source_moves::{Generations, WebhookMode};
use super::starts::Starts;
use super::unconfirmed::Unconfirmed;
use crate::config::{Stage, ToleranceDecision};
use crate::plan::ConversionChain;
use crate::status::Status;
use crate::storage::{UsedTopics, log_error};
use crate::task::shared::StopSignal;

/// Poll timeout. It bounds the delay before a stop, a pause or a request of the sink is noticed.
const POLL: Duration = Duration::from_millis(100);

/// Timeout of a failed task's final offset commit.
const LAST_STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum time between updates of the task's status.
const REPORT_PAUSE: Duration = Duration::from_millis(50);

/// The pause between two checks of a stalled sink's secrets.
const SECRETS_PAUSE: Duration = Duration::from_secs(3);

/// A running sink task, with its consumer and its delivery state.
pub(crate) struct RunningSink {
    pub(crate) task: Box<dyn SinkTask>,
    pub(crate) consumer: Consumer,
    pub(crate) context: Arc<WorkerSinkContext>,
    /// The converters and transforms between the log and the sink.
    pub(crate) conversion: Arc<ConversionChain>,
    pub(crate) group: String,
    /// Whether the sink keeps the current rows, and so receives repairs. Any other sink could have
    /// inherited the name of a repaired one, and would record the repair as changes.
    pub(super) takes_repairs: bool,
    pub(crate) flush_interval: Duration,
    /// Timeout for the sink to report its durable offsets.
    pub(crate) flush_timeout: Duration,
    pub(crate) stop: StopSignal,
    /// Whether the task is paused. A paused task keeps its partitions but reads nothing.
    pub(crate) paused: watch::Receiver<bool>,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) batch: SinkBatch,
    pub(crate) flushed: Instant,
    pub(crate) reported: Instant,
    /// The reason why delivery is currently held up, if it is.
    pub(crate) trouble: Option<String>,
    /// The time since which the sink has reported a stall.
    pub(crate) stalled_since: Option<Instant>,
    /// The tracker of the topics that the task reads.
    pub(crate) used: Option<UsedTopics>,
    pub(super) unconfirmed: Unconfirmed,
    /// The sink's progress counter (`SinkProgress::steps`) at the last check. While the counter
    /// increases, the sink is not reported as stalled.
    pub(super) steps: u64,
    pub(super) skips: SkipCount,
    /// Whether the task has received a record since it last started.
    pub(super) has_read: bool,
    pub(super) starts: Starts,
    pub(super) shortfall: KeptShortfall,
    pub(super) uncopied: UncopiedOffsets,
    pub(super) webhook_mode: Option<WebhookMode>,
    /// The prefix of the logical decoding messages that the sink receives.
    pub(super) outbox_prefix: Option<String>,
    pub(super) partial_rows: PartialRowWatch,
    pub(crate) generations: Generations,
}

impl RunningSink {
    /// Sets the tracker to which the task reports the topics that it reads.
    pub(crate) fn with_used_topics(mut self, used: UsedTopics) -> Self {
        self.used = Some(used);
        self
    }

    /// Returns one sentence on what the task is doing.
    pub(crate) fn activity(&self) -> String {
        if *self.paused.borrow() {
            return format!("Paused by an operator; the task stays in group {}", self.group);
        }
        if !self.consumer.is_assigned() {
            return format!("Waiting for group {} to assign partitions", self.group);
        }
        if let Some(activity) = self.starts.activity() {
            return activity;
        }

        match (&self.trouble, self.consumer.awaited()) {
            (Some(trouble), _) => trouble.clone(),
            (None, None) => self.task.activity(),
            (None, Some(awaited)) if self.context.tracker().is_empty() => {
                format!("Waiting for {}", describe_awaited(awaited))
            }
            (None, Some(awaited)) => {
                format!("{}; waiting for {}", self.task.activity(), describe_awaited(awaited))
            }
        }
    }

    /// Runs until told to stop. Always stops the sink and leaves the group before returning.
    ///
    /// # Errors
    /// The sink or the log failed. Records that were accepted but not durable are delivered again.
    pub(crate) async fn run(mut self) -> Result<(), ConnectorError> {
        let ended = match self.until_stopped().await {
            Ok(()) => self.finish().await,
            Err(error) => {
                self.commit_after_failure(&error).await;
                self.copy_offsets().await;
                Err(error)
            }
        };
        self.task.stop().await;
        self.consumer.leave().await;
        ended
    }

    async fn until_stopped(&mut self) -> Result<(), ConnectorError> {
        let context: Arc<dyn SinkContext> = Arc::clone(&self.context) as _;
        self.starts.recall_fills(&self.group, &self.context.meter).boxed().await;
        self.recall_shortfall().boxed().await?;
        self.task.start(context).await?;
        let mut secrets_checked = Instant::now();
        while self.stop.borrow().is_none() {
            self.context.meter.note_iteration();
            self.poll_once().await?;
            let mut failure = self.failure();
            // A stalled sink keeps retrying with the secrets that it started with, such as an expired
            // certificate. If they have been replaced, end this run, so that the next uses the new ones.
            if self
                .stalled_since
                .is_some_and(|it| it.max(secrets_checked).elapsed() >= SECRETS_PAUSE)
            {
                secrets_checked = Instant::now();
                if self.context.has_new_secrets().boxed().await
                    && let Some(SinkFailure::Stalled(error)) = self.task.trouble()
                {
                    failure = failure.or(Some(error));
                }
            }

            if let Some(error) = failure {
                if let Err(unstored) = self.finish().boxed().await {
                    tracing::warn!(%unstored, "a failed sink could not be drained");
                }
                return Err(error);
            }
        }
        Ok(())
    }

    /// Returns the error that ends the task, if the sink has failed or has stalled beyond the retry
    /// timeout.
    fn failure(&mut self) -> Option<ConnectorError> {
        let since = self.stalled_since.take();
        let error = match self.task.trouble()? {
            SinkFailure::Failed(error) => return Some(error),
            SinkFailure::Stalled(error) => error,
        };
        let stalled_for = self.stalled_since.insert(since.unwrap_or_else(Instant::now)).elapsed();
        // Only the retry timeout matters here, so the attempt number and the jitter are fixed.
        if let ToleranceDecision::Again(_) =
            self.context.tolerance.judge(Stage::TaskPut, &error, 1, stalled_for, 0.0)
        {
            return None;
        }
        let remedy = advice!(
            "errors.retry.timeout expired: fix the reported error, then {RESTART_CONNECTOR}"
        );
        Some(ConnectorError { retry: Retry::Never, remedy, ..error })
    }

    /// Closes the partitions and opens them again, as a rebalance would.
    async fn reopen(&mut self) -> Result<(), ConnectorError> {
        self.batch.clear();
        self.context.settle().await?;
        self.flush().await?;
        let offsets = self.context.tracker().durable();
        self.release_partitions(offsets.keys().cloned().collect()).await;

        // The log frees nothing until the sink has chosen its offset.
        self.context.meter.is_starting.store(true, Ordering::Release);
        for (partition, offset) in &offsets {
            self.consumer.seek(partition, *offset);
        }
        self.handle_polled(Polled::Assigned(offsets)).await
    }

    async fn poll_once(&mut self) -> Result<(), ConnectorError> {
        // A partition whose start is not known yet is not among the tracker's.
        if !self.starts.is_waiting()
            && (self.task.needs_reopening()
                || self.is_backlog_check_due() && self.has_backlog_changed().boxed().await?)
        {
            self.reopen().boxed().await?;
        }
        self.rewind();
        self.take_starts(POLL).await?;
        self.context.collect().await?;
        let paused = *self.paused.borrow();
        self.task.set_paused(paused);
        if self.batch.is_due() && !paused {
            self.prepare_or_stop().await?;
            if !self.batch.records().is_empty() {
                self.put().await?;
            }
        }

        self.pass_transactions();
        self.confirm();
        if self.batch.is_empty() && !paused && !self.starts.is_waiting() {
            self.consumer.resume();
        } else {
            self.consumer.pause();
        }

        // A paused batch is not due until the task resumes.
        let due = self.batch.due().filter(|_| !paused);
        let time_left = due.map_or(POLL, |due| due.saturating_duration_since(Instant::now()));
        let polled = tokio::select! {
            biased;
            polled = self.consumer.poll(POLL.min(time_left)).boxed() => polled,
            () = self.context.wake.notified() => Ok(Polled::Records(Vec::new())),
        };
        let polled = polled.map_err(|error| group_error(&error))?;
        self.handle_polled(polled).boxed().await?;
        let is_commit_requested = !self.starts.is_waiting() && self.context.take_commit();
        if is_commit_requested || self.flushed.elapsed() >= self.flush_interval {
            self.flush().await?;
        }
        if self.uncopied.is_due() {
            self.copy_offsets().await;
        }
        self.follow_starts()?;
        self.report().boxed().await
    }

    async fn handle_polled(&mut self, polled: Polled) -> Result<(), ConnectorError> {
        match polled {
            Polled::Records(records) => {
                self.receive(records);
                self.note_topics().await;
            }
            Polled::Assigned(offsets) => {
                self.context.tracker().open(&offsets);
                self.open_backlog().boxed().await?;
                self.task.open(&offsets).await?;
                self.watch_partial_rows(&offsets);
                let rewinds = self.context.rewinds.lock().clone();
                for (partition, offset) in &offsets {
                    if !rewinds.contains_key(partition) {
                        // The offset is the group's, and not a rewind by the sink.
                        self.search_start(partition, *offset, false);
                    }
                }
                // Otherwise a flush would report the group's offsets as accepted.
                self.rewind();
            }
            Polled::Revoking(partitions) => {
                // The partition's next owner reads the records that the sink has not accepted.
                self.batch.clear();
                self.task.drain(&partitions).await;
                if timeout(self.flush_timeout, self.context.settle()).await.is_err() {
                    tracing::warn!(
                        "dead letters were not acknowledged in time; their records will be delivered again"
                    );
                }
                self.flush().await?;
                self.release_partitions(partitions).await;
            }
            Polled::Lost(partitions, reason) => {
                tracing::warn!(group = self.group, reason, "assigned partitions were lost");
                self.batch.clear();
                self.release_partitions(partitions).await;
            }
            Polled::Moved { partition, from, to } => {
                self.task.moved(&partition, from, to)?;
                self.moved(&partition, from, to)?;
                if to > from {
                    self.store_loss(&partition).boxed().await?;
                }
            }
        }
        Ok(())
    }

    async fn release_partitions(&mut self, partitions: Vec<TopicPartition>) {
        self.confirm();
        self.copy_offsets().await;
        self.starts.close(&partitions);
        self.unconfirmed.close(&partitions);
        self.task.close(&partitions).await;
        self.context.tracker().close(&partitions);
    }

    /// Handles the consumer's jump from the out-of-range offset `from` to the offset `to`. A jump
    /// forward skips records that retention deleted. A jump back delivers records again.
    fn moved(
        &mut self,
        partition: &TopicPartition,
        from: i64,
        to: i64,
    ) -> Result<(), ConnectorError> {
        // A sink may resume at a record that it has applied, and loses nothing if that one is gone.
        let confirmed = self.context.meter.confirmed.lock().get(partition).copied().flatten();
        if to <= from || confirmed < Some(to) {
            if !self.restart_fill(partition, from, to)? && to > from {
                self.note_loss(partition, to - from);
            }
            tracing::error!(%partition, from, to, "the offset is out of range; reading resumes at another offset");
            self.context.meter.moved(partition, from, to);
        }
        self.context.tracker().rewind(partition, to);
        self.unconfirmed.rewind(partition, to);
        Ok(())
    }

    /// Seeks to the offsets that the sink requested.
    fn rewind(&mut self) {
        for (partition, offset) in self.context.take_rewinds() {
            if !self.consumer.seek(&partition, offset) {
                tracing::warn!(%partition, offset, "cannot rewind a partition that is not assigned to this task");
                continue;
            }
            // Going back to an earlier generation is no move of the source.
            if self.context.tracker().accepted().get(&partition).is_some_and(|it| offset < *it) {
                self.generations.remove(&partition);
            }
            self.batch.forget(&partition);
            self.context.tracker().rewind(&partition, offset);
            self.unconfirmed.rewind(&partition, offset);
            self.rewind_start(&partition, offset);
            // Commit before delivering more, or a crash would resume after the records that the
            // sink has lost.
            self.context.request_commit();
        }
    }

    /// Asks the sink for its durable offsets, and commits them.
    async fn flush(&mut self) -> Result<(), ConnectorError> {
        self.flushed = Instant::now();
        self.context.collect().await?;
        if !self.consumer.is_assigned() || self.context.tracker().is_settled() {
            return Ok(());
        }
        let begun = Instant::now();
        let settled = self.settle_and_commit().await;
        self.context.meter.committed(begun.elapsed(), &settled);
        settled
    }

    async fn settle_and_commit(&mut self) -> Result<(), ConnectorError> {
        let accepted = self.context.tracker().accepted();
        let reported = timeout(self.flush_timeout, self.task.pre_commit(&accepted)).await;
        match reported.unwrap_or_else(|_| Err(flush_timeout_error(self.flush_timeout))) {
            Ok(durable) => {
                let refused = self.context.tracker().settle(durable);
                for (partition, offset) in refused {
                    tracing::warn!(%partition, offset, "the sink reported as durable an offset that it has \
                         not received");
                }
            }
            // The next flush asks again. Offsets that were durable before are still committed.
            Err(error) if error.retry == Retry::Backoff && error.code != SLOW => {
                tracing::warn!(%error, "the sink did not report its durable offsets");
            }
            Err(error) => return Err(error),
        }
        // Retention must know of a waiting table before the offset passes its records.
        self.confirm();
        self.commit().await
    }

    async fn commit(&mut self) -> Result<(), ConnectorError> {
        let facts = self.task.facts();
        self.store_shortfall(&facts).await?;
        let due: SinkOffsets = self.context.tracker().due();
        let committed = self.consumer.commit(&due).await.map_err(|error| log_error(&error))?;
        if committed == Commit::Stored {
            self.context.tracker().committed(&due);
            self.uncopied.add(due);
        }
        Ok(())
    }

    /// Drains the sink, commits its durable offsets and closes its partitions.
    async fn finish(&mut self) -> Result<(), ConnectorError> {
        self.batch.clear();
        let open: Vec<_> = self.context.tracker().accepted().into_keys().collect();
        self.task.drain(&open).await;
        self.context.settle().await?;
        self.flush().await?;
        self.release_partitions(open).await;
        Ok(())
    }

    /// After the sink has failed, commits the offsets that it had already reported as durable. Does
    /// not ask the failed sink for newer offsets.
    async fn commit_after_failure(&mut self, error: &ConnectorError) {
        if !matches!(timeout(LAST_STORE_TIMEOUT, self.commit()).await, Ok(Ok(()))) {
            tracing::warn!(code = error.code, "a failed task could not store its last offsets");
        }
    }

    async fn report(&mut self) -> Result<(), ConnectorError> {
        if self.reported.elapsed() < REPORT_PAUSE {
            return Ok(());
        }

        self.reported = Instant::now();
        self.measure();
        let activity = self.activity();
        let mut facts = self.task.facts();
        self.store_shortfall(&facts).await?;
        self.shortfall.complete(&mut facts);
        self.starts.add_facts(&mut facts);
        self.partial_rows.add_facts(&mut facts);
        self.status.send_if_modified(|status| {
            let changed = status.activity != activity || status.facts != facts;
            (status.activity, status.facts) = (activity, facts);
            changed
        });
        Ok(())
    }
}

/// Consumer group errors that persist until an operator acts.
const PERMANENT_GROUP_ERRORS: [ErrorCode; 6] = [
    ErrorCode::GROUP_AUTHORIZATION_FAILED,
    ErrorCode::INVALID_GROUP_ID,
    ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
    ErrorCode::INVALID_SESSION_TIMEOUT,
    ErrorCode::FENCED_INSTANCE_ID,
    ErrorCode::GROUP_MAX_SIZE_REACHED,
];

/// Converts a failure of the consumer group into a connector error.
fn group_error(error: &KafkaError) -> ConnectorError {
    let (code, kind, remedy) = if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) {
        let remedy = advice!(
            "set the connector's offsets, or set consumer.override.auto.offset.reset to where \
             reading should begin, then {RESTART_CONNECTOR}"
        );
        ("SINK_NO_OFFSET", ErrorKind::Position, remedy)
    } else if error.is(ErrorCode::INVALID_SESSION_TIMEOUT) {
        let remedy = advice!(
            "set consumer.override.session.timeout.ms between the brokers' \
             group.min.session.timeout.ms (6000) and group.max.session.timeout.ms (1800000), then {RESTART_CONNECTOR}"
        );
        ("SINK_GROUP_REFUSED", ErrorKind::Log, remedy)
    } else if PERMANENT_GROUP_ERRORS.into_iter().any(|permanent| error.is(permanent)) {
        let remedy = advice!(
            "change the group or the connector's consumer.override settings, then {RESTART_CONNECTOR}"
        );
        ("SINK_GROUP_REFUSED", ErrorKind::Log, remedy)
    } else {
        return log_error(error);
    };
    ConnectorError::stop(code, kind, error.to_string(), remedy)
}

/// Error code for a sink that did not report its durable offsets in time.
const SLOW: &str = "SINK_SLOW";

fn flush_timeout_error(limit: Duration) -> ConnectorError {
    let limit = limit.as_millis();
    let what = format!("the sink did not report its durable offsets within {limit} ms");
    ConnectorError::again(SLOW, ErrorKind::Sink, what)
        .keeping("the stored offsets; records that are not durable are delivered again")
}

/// Maximum number of missing topics listed in a status.
const MAX_LISTED_TOPICS: usize = 3;

fn describe_awaited(awaited: &Awaited) -> String {
    let topics = match awaited {
        Awaited::Match => return "a topic that matches topics.regex; none exists".to_owned(),
        Awaited::Topics(topics) => topics,
    };
    let named: Vec<_> = topics.iter().take(MAX_LISTED_TOPICS).map(String::as_str).collect();
    let more = topics.len() - named.len();
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    match (topics.len(), named.join(", ")) {
        (1, named) => format!("topic {named}, which does not exist"),
        (_, named) => format!("topics that do not exist: {named}{more}"),
    }
}

#[cfg(test)]
mod tests;
