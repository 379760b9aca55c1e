//! Finds the offset and the baseline filter with which a sink reads an assigned partition.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_cdc::baseline::{Answer, Filter, Start};
use highwater_cdc::direct::{note_absence, sink_names};
use highwater_connector::remedy::Action;
use highwater_connector::{Begin, ConnectorError, ErrorKind, TopicPartition, advice, schema_topic};
use highwater_kafka_client::{KafkaError, OffsetSpec};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::storage::{SinkStart, TopicEnds, log_error};
use crate::task::fill::{Fill, SharedFill, UNFINISHED};
use crate::task::hidden_history::HiddenHistory;
use crate::task::row_needs::{RowNeeds, UnsuitableRecords};
use crate::task::shared::{Shared, TaskServices};
use crate::telemetry::TaskMetrics;

const WAIT_PAUSE: Duration = Duration::from_millis(250);

/// The longest time for which a new sink waits for its source's backlog, before it checks the records.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(60);

/// The search for one partition.
pub(super) struct StartSearch {
    pub(super) shared: Arc<Shared>,
    pub(super) meter: Arc<TaskMetrics>,
    pub(super) group: String,
    pub(super) partition: TopicPartition,
    /// The offset that the consumer or the sink has chosen.
    pub(super) position: i64,
    /// Whether the sink chose `position`, so that the group's offset does not count.
    pub(super) is_rewound: bool,
    /// The start of a new sink. `None` if the sink has an offset of its own.
    pub(super) begin: Option<Begin>,
    /// Whether the operator has asked for the retained history, with `begin=earliest`.
    pub(super) asks_for_history: bool,
    /// Whether `auto.offset.reset` starts a new sink at the oldest record.
    pub(super) resets_to_earliest: bool,
    /// Whether the sink starts from snapshots even if the trail has lost no record.
    pub(super) needs_snapshots: bool,
    /// The sink's needs of each record, if they exceed what every source provides.
    pub(super) row_needs: Option<Arc<RowNeeds>>,
    /// The ends that the topic had when the sink first started with `begin=now`, or with `begin=snapshot`
    /// and an outbox of messages.
    pub(super) first_ends: Option<TopicEnds>,
    /// The sentence for the task's status.
    pub(super) activity: watch::Sender<String>,
}

/// The result of a [`StartSearch`].
#[derive(Default)]
pub(super) struct PartitionStart {
    /// The offset at which a new sink starts, if it is not the consumer's own.
    pub(super) offset: Option<i64>,
    pub(super) filter: Filter,
    /// The end of the sink's first snapshots, if it is past them. A rewind to an earlier offset
    /// needs a new search.
    pub(super) passed: i64,
    /// Whether the sink lacks records that retention had deleted before it started.
    pub(super) is_incomplete: bool,
    /// Whether the sink starts at records that may hold values which their source hides today.
    pub(super) reads_hidden: bool,
    /// The offset before which an outbox's messages are older than the sink.
    pub(super) messages_from: i64,
    /// The sink's first copy, which replaces `filter`, if it reads snapshots as they are written.
    pub(super) fill: Option<RunningFill>,
}

pub(super) struct RunningFill {
    pub(super) state: SharedFill,
    /// Requests the baselines, and stores the end of the copy. It is empty afterwards.
    pub(super) driver: JoinSet<Result<(), ConnectorError>>,
}

/// The end of a trail and its tables, before a sink has requested its baselines.
struct FillOrigin {
    offset: i64,
    tables: BTreeSet<String>,
}

impl StartSearch {
    pub(super) async fn run(self) -> Result<PartitionStart, ConnectorError> {
        let topic = &*self.partition.topic;
        let trail_id = self.trail_id().await.map_err(|error| log_error(&error))?;
        if trail_id.is_none() && !matches!(self.begin, Some(Begin::Now | Begin::Snapshot)) {
            return Ok(PartitionStart::default());
        }

        let stored = self.shared.offsets.sink_start(&self.group, topic).await;
        let stored = stored.map_err(|error| log_error(&error))?;
        let committed = self.shared.cluster.admin.group_offsets(&self.group).await;
        let committed = committed.map_err(|error| log_error(&error))?.get(&self.partition).copied();
        let is_new = committed.is_none();
        let is_successor = !is_new && self.succeeds_deleted_sink().await?;
        if is_successor && self.begin == Some(Begin::Now) && !self.is_rewound {
            // No snapshot replaces the changes that such a sink would skip.
            return Ok(PartitionStart { reads_hidden: true, ..PartitionStart::default() });
        }

        let begin = self.begin.filter(|_| is_new || is_successor || self.is_rewound);
        if let Some(start) = stored {
            let SinkStart { from, until, is_incomplete, is_fill, messages_from, .. } = start;
            let is_current = begin.is_none() && Some(&start.topic_id) == trail_id.as_ref();
            // A sink resumes at its last applied record, which can be that of a finished copy.
            if is_current && is_fill && self.position >= from && committed < Some(until) {
                return self.resume_fill(start).await;
            }
            if is_current && self.position >= from {
                return Ok(PartitionStart {
                    is_incomplete,
                    messages_from,
                    ..self.resume(until).await?
                });
            }
            // An operator has reset the sink, or moved it to the history before its snapshots.
            self.store(None).await?;
        }

        let mut origin = None;
        let start = match begin {
            None => return Ok(PartitionStart::default()),
            Some(Begin::Now) => {
                let offset = Some(self.end_at_first_start(committed).await?);
                return Ok(PartitionStart { offset, ..PartitionStart::default() });
            }
            Some(Begin::Snapshot) if trail_id.is_none() => {
                self.wait_for_snapshots(&mut origin, &UnsuitableRecords::new()).await?
            }
            Some(Begin::Snapshot) => {
                let unsuitable = self.unsuitable_records().await?;
                self.wait_for_snapshots(&mut origin, &unsuitable).await?
            }
            Some(Begin::Earliest) if !self.resets_to_earliest => {
                return Ok(PartitionStart::default());
            }
            Some(Begin::Earliest) if self.asks_for_history => return self.read_history().await,
            Some(requested @ (Begin::Earliest | Begin::Complete)) => {
                let hidden_before = self.hidden_before().await?;
                let earliest = self.offset(OffsetSpec::Earliest).await?;
                let has_hidden = earliest < hidden_before;
                // The history of a trail that frees records can be of any length.
                let takes_history = requested == Begin::Earliest
                    && !self.services()?.baselines.follows_readers(topic);
                // Without a baseline to replace them, even unsuitable records are the best start.
                let unsuitable = if self.row_needs.is_some()
                    && self.services()?.baselines.offers_rows(topic).await?
                {
                    self.unsuitable_records().await?
                } else {
                    UnsuitableRecords::new()
                };
                let replaces_snapshots =
                    earliest == 0 && !self.needs_snapshots && unsuitable.is_empty();
                // Read from the oldest record if that delivers no hidden value, and either the sink takes
                // whatever history is retained, or the history is complete and can replace snapshots.
                if !has_hidden
                    && (takes_history || replaces_snapshots)
                    && !self.misses_direct_copy(committed).await?
                {
                    return Ok(PartitionStart::default());
                }

                if !self.services()?.baselines.offers_rows(topic).await? {
                    let offset = has_hidden.then_some(hidden_before);
                    return self.start_incomplete(trail_id.unwrap_or_default(), offset).await;
                }
                self.wait_for_snapshots(&mut origin, &unsuitable).await?
            }
        };
        // A new source may have created its schema topic during the wait.
        let topic_id =
            self.trail_id().await.map_err(|error| log_error(&error))?.unwrap_or_default();
        // If the receiver is that of the deleted sink, it never gets the deletes in between.
        let is_incomplete = is_successor && !self.is_rewound && begin != Some(Begin::Complete);
        let Some(start) = start else {
            return self.begin_fill(topic_id, is_incomplete, origin).await;
        };

        self.begin_at(topic_id, is_incomplete, start).await
    }

    /// Starts from snapshots that the trail already holds.
    async fn begin_at(
        &self,
        topic_id: String,
        is_incomplete: bool,
        Start { offset, filter }: Start,
    ) -> Result<PartitionStart, ConnectorError> {
        // No snapshot replaces a message, so the filter would admit those that follow an old snapshot.
        let first_end = self.first_ends.as_ref().and_then(|ends| ends.of(&topic_id, 0));
        let messages_from = first_end.unwrap_or(0);
        self.store(Some(&SinkStart {
            topic_id,
            from: offset,
            until: filter.until(),
            is_incomplete,
            is_fill: false,
            messages_from,
        }))
        .await?;

        let topic = &*self.partition.topic;
        tracing::info!(topic, offset, "the sink starts from the newest snapshot of each table");
        Ok(PartitionStart {
            offset: Some(offset),
            filter,
            is_incomplete,
            messages_from,
            ..PartitionStart::default()
        })
    }

    /// Returns true if the group's offset was left by a deleted sink, and hidden values follow it.
    /// The sink of the same name may have another target, so it counts as new.
    async fn succeeds_deleted_sink(&self) -> Result<bool, ConnectorError> {
        let topic = &*self.partition.topic;
        let deleted_offset = self.shared.offsets.deleted_sink_offset(&self.group, topic).await;
        Ok(deleted_offset.map_err(|error| log_error(&error))? == Some(self.position)
            && self.position < self.services()?.baselines.hidden_history(topic).await?.end())
    }

    /// Returns the offset before which the trail may hold hidden values, as soon as it is known.
    async fn hidden_before(&self) -> Result<i64, ConnectorError> {
        let topic = &*self.partition.topic;
        loop {
            if let HiddenHistory::Before(offset) =
                self.services()?.baselines.hidden_history(topic).await?
            {
                return Ok(offset);
            }
            self.activity.send_replace(format!(
                "Waiting for the source of topic {topic} to start with its new tables and columns"
            ));
            tokio::time::sleep(WAIT_PAUSE).await;
        }
    }

    /// Finds the records that do not meet the sink's needs.
    async fn unsuitable_records(&self) -> Result<UnsuitableRecords, ConnectorError> {
        let topic = &*self.partition.topic;
        let Some(needs) = &self.row_needs else { return Ok(UnsuitableRecords::new()) };

        // The source's backlog can have more such records. A barrier would also wait for a running
        // snapshot, which may in turn wait for this sink.
        let services = self.services()?;
        if services.sources.source_reads(topic).await?.is_some_and(|reads| reads.busy.is_empty()) {
            self.activity
                .send_replace(format!("Waiting for the source of topic {topic} to catch up"));
            let sink = self.group.strip_prefix("connect-").unwrap_or(&self.group);
            drop(
                tokio::time::timeout(BACKLOG_TIMEOUT, services.sources.source_barrier(sink, topic))
                    .await,
            );
        }
        drop(services);

        self.activity.send_replace(format!("Checking the records of topic {topic}"));
        needs.search(&self.shared.cluster, &self.partition).await
    }

    /// Starts with the retained history, whatever it holds.
    async fn read_history(&self) -> Result<PartitionStart, ConnectorError> {
        let topic = &*self.partition.topic;
        let hidden = self.services()?.baselines.hidden_history(topic).await?;
        let reads_hidden = self.offset(OffsetSpec::Earliest).await? < hidden.end();
        if reads_hidden {
            tracing::warn!(topic, "begin=earliest may deliver values that the source hides today");
        }
        Ok(PartitionStart { reads_hidden, ..PartitionStart::default() })
    }

    /// Starts without the existing rows, at `offset` or the oldest record.
    async fn start_incomplete(
        &self,
        topic_id: String,
        offset: Option<i64>,
    ) -> Result<PartitionStart, ConnectorError> {
        tracing::warn!(
            topic = &*self.partition.topic,
            "the sink lacks the records that retention has deleted or that may hold hidden values, because no source connector delivers this trail's existing rows"
        );
        self.store(Some(&SinkStart {
            topic_id,
            from: 0,
            until: 0,
            is_incomplete: true,
            is_fill: false,
            messages_from: 0,
        }))
        .await?;
        Ok(PartitionStart { offset, is_incomplete: true, ..PartitionStart::default() })
    }

    /// Returns the partition's end as of the sink's first start, so that a topic or partition that
    /// appears later keeps its first records.
    async fn end_at_first_start(&self, committed: Option<i64>) -> Result<i64, ConnectorError> {
        let Some(ends) = &self.first_ends else { return self.offset(OffsetSpec::Latest).await };
        let TopicPartition { topic, partition } = &self.partition;
        let described = self.shared.cluster.admin.describe_topic(topic).await;
        let described = described.map_err(|error| log_error(&error))?;
        let end = described.and_then(|topic| ends.of(&topic.id.to_string(), *partition));
        // A target without a checkpoint must not get the records that an earlier target has had.
        Ok(end.max(committed).unwrap_or(0))
    }

    async fn offset(&self, spec: OffsetSpec) -> Result<i64, ConnectorError> {
        let TopicPartition { topic, partition } = &self.partition;
        let listed = self.shared.cluster.reader.list_offset(topic, *partition, spec).await;
        Ok(listed.map_err(|error| log_error(&error))?.map_or(0, |listed| listed.offset))
    }

    /// Returns true if the sink may not find all existing rows by reading the whole trail. Rows that
    /// bypass the trail reach only the listed sinks, and only while the source offers them.
    async fn misses_direct_copy(&self, committed: Option<i64>) -> Result<bool, ConnectorError> {
        let topic = &*self.partition.topic;
        let Some(sinks) = self.services()?.baselines.direct_sink(topic) else { return Ok(false) };
        if !self.services()?.baselines.offers_rows(topic).await? {
            return Ok(false);
        }

        let name = self.group.strip_prefix("connect-");
        let is_listed = sink_names(&sinks).any(|sink| Some(sink) == name);
        let has_offers = sink_names(&sinks).next().is_some();
        if has_offers && !is_listed || committed > Some(0) {
            return Ok(true);
        }
        // The sink may have started late, or may have been reset or recreated.
        self.services()?.baselines.has_bypassed_rows(topic).await
    }

    /// Returns the topic's id if the partition can be a trail.
    async fn trail_id(&self) -> Result<Option<String>, KafkaError> {
        let admin = &self.shared.cluster.admin;
        let topic = &self.partition.topic;
        if self.partition.partition != 0
            || admin.describe_topic(&schema_topic(topic)).await?.is_none()
        {
            return Ok(None);
        }
        Ok(admin.describe_topic(topic).await?.map(|topic| topic.id.to_string()))
    }

    async fn resume(&self, until: i64) -> Result<PartitionStart, ConnectorError> {
        if self.position >= until {
            return Ok(PartitionStart { passed: until, ..PartitionStart::default() });
        }
        let filter = self.services()?.baselines.resume(&self.partition.topic, until).await?;
        Ok(PartitionStart { filter, ..PartitionStart::default() })
    }

    /// Reads each baseline as the source writes it. Starts at `origin` if that is still possible, so
    /// that the baselines which have filled the log are not read again.
    async fn begin_fill(
        self,
        topic_id: String,
        is_incomplete: bool,
        origin: Option<FillOrigin>,
    ) -> Result<PartitionStart, ConnectorError> {
        let first = self.hidden_before().await?.max(self.offset(OffsetSpec::Earliest).await?);
        let tables = self.captured_tables().await?;
        let from = match origin.filter(|origin| origin.offset >= first && origin.tables == tables) {
            Some(origin) => origin.offset,
            None => self.offset(OffsetSpec::Latest).await?,
        };
        let start = SinkStart {
            topic_id,
            from,
            until: UNFINISHED,
            is_incomplete,
            is_fill: true,
            messages_from: 0,
        };
        self.store(Some(&start)).await?;
        tracing::info!(
            topic = &*self.partition.topic,
            from,
            "the log is short of space, so the sink reads its snapshots as they are written"
        );
        let state = Arc::new(Mutex::new(Fill::new(from, tables, false)));
        Ok(PartitionStart { offset: Some(from), ..self.run_fill(start, state) })
    }

    /// Continues a copy. Its progress is only in memory, so after a restart of the server every
    /// table is read again.
    async fn resume_fill(self, start: SinkStart) -> Result<PartitionStart, ConnectorError> {
        self.meter.is_filling.store(true, Ordering::Release);
        let in_memory = self.shared.fills.lock().get(&self.fill_key()).cloned();
        if let Some(state) = in_memory.filter(|state| state.lock().covers(self.position)) {
            return Ok(self.run_fill(start, state));
        }
        let start = SinkStart { until: UNFINISHED, ..start };
        self.store(Some(&start)).await?;
        let state = Fill::new(self.position, self.captured_tables().await?, true);
        Ok(self.run_fill(start, Arc::new(Mutex::new(state))))
    }

    fn run_fill(self, start: SinkStart, state: SharedFill) -> PartitionStart {
        self.meter.is_filling.store(true, Ordering::Release);
        self.shared.fills.lock().insert(self.fill_key(), Arc::clone(&state));
        let mut driver = JoinSet::new();
        let fill = Arc::clone(&state);
        let is_incomplete = start.is_incomplete;
        driver.spawn(async move {
            self.services()?.baselines.complete_fill(&self.partition.topic, &fill).await?;
            let until = fill.lock().until();
            self.store(Some(&SinkStart { until, ..start })).await
        });
        // Any rewind needs a new search, which checks that the state covers the new position.
        let fill = Some(RunningFill { state, driver });
        PartitionStart { fill, passed: UNFINISHED, is_incomplete, ..PartitionStart::default() }
    }

    fn fill_key(&self) -> (String, String) {
        (self.group.clone(), self.partition.topic.to_string())
    }

    async fn captured_tables(&self) -> Result<BTreeSet<String>, ConnectorError> {
        loop {
            if let Some(tables) =
                self.services()?.baselines.captured_tables(&self.partition.topic).await?
            {
                return Ok(tables);
            }
            tokio::time::sleep(WAIT_PAUSE).await;
        }
    }

    /// Waits until the trail holds a snapshot of every table. Returns `None` if the log may be too
    /// small for that. Sets `origin` before it requests any.
    async fn wait_for_snapshots(
        &self,
        origin: &mut Option<FillOrigin>,
        unsuitable: &UnsuitableRecords,
    ) -> Result<Option<Start>, ConnectorError> {
        let topic = &*self.partition.topic;
        if self.services()?.baselines.follows_readers(topic)
            && let Some(tables) = self.services()?.baselines.captured_tables(topic).await?
        {
            *origin = Some(FillOrigin { offset: self.offset(OffsetSpec::Latest).await?, tables });
        }

        loop {
            let is_crowded = self.shared.is_log_crowded.load(Ordering::Relaxed)
                && self.services()?.baselines.follows_readers(topic);
            match self.services()?.baselines.start_after(topic, !is_crowded, unsuitable).await? {
                Answer::Ready(start) => return Ok(Some(start)),
                Answer::Waiting(_) | Answer::NeedsRead(_) if is_crowded => return Ok(None),
                Answer::Waiting(activity) => drop(self.activity.send_replace(activity)),
                Answer::NeedsRead(_) => {}
                Answer::Unsupported(why) => {
                    let what = format!("the sink cannot start from a snapshot: {why}");
                    let remedy = advice!(
                        "to read only the retained records: {}",
                        Action::set("begin", "earliest")
                    );
                    let kind = ErrorKind::Configuration;
                    return Err(ConnectorError::stop("BASELINE_FAILED", kind, what, remedy));
                }
            }

            if let Some(sink) = self.group.strip_prefix("connect-") {
                note_absence(sink);
            }
            tokio::time::sleep(WAIT_PAUSE).await;
        }
    }

    async fn store(&self, start: Option<&SinkStart>) -> Result<(), ConnectorError> {
        let record =
            self.shared.offsets.sink_start_record(&self.group, &self.partition.topic, start);
        self.shared.journal.write(vec![record]).await.map_err(|error| log_error(&error))?;
        self.shared.offsets.await_sink_start(&self.group).await.map_err(|error| log_error(&error))
    }

    fn services(&self) -> Result<Arc<TaskServices>, ConnectorError> {
        self.shared.services.get().and_then(Weak::upgrade).ok_or_else(|| {
            ConnectorError::again("BASELINE_FAILED", ErrorKind::Log, "the worker is stopping")
        })
    }
}
