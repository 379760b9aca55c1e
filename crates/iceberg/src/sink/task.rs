//! The task that the worker calls. It claims the ledger, and queues records for the writer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::apply::PartitionState;
use highwater_connector::{
    Begin, CONNECTOR_NAME, Fact, Hw, LogRecord, SinkContext, SinkFailure, SinkOffsets,
    SinkProgress, SinkRecord, SinkTask, TopicPartition,
};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use super::apply::Applier;
use super::errors::{NOT_A_TRAIL, Result, interrupted, not_a_trail, position_lost, stop};
use super::lake::Lake;
use super::progress::{Phase, Progress};
use super::writer::{Message, Writer, record_bytes};
use crate::settings::Settings;

/// The maximum time that `put` waits for the writer, so that the worker keeps polling its group.
const PUT_TIMEOUT: Duration = Duration::from_secs(1);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const MESSAGE_BYTES: usize = 1 << 20;
const QUEUED_MESSAGES: usize = 4;

/// The task's side of a running writer. Dropping it stops the writer.
struct Run {
    partition: TopicPartition,
    /// The position after the queued records.
    position: PartitionState,
    /// The last record of a transaction that the worker withheld, until it is sent to the writer.
    passed_end: Option<Hw>,
    queue: mpsc::Sender<Message>,
    progress: watch::Receiver<Progress>,
}

impl Run {
    fn committed(&self) -> SinkOffsets {
        self.progress
            .borrow()
            .committed
            .map(|offset| (self.partition.clone(), offset))
            .into_iter()
            .collect()
    }
}

pub(crate) struct IcebergTask {
    settings: Arc<Settings>,
    context: Option<Arc<dyn SinkContext>>,
    run: Option<Run>,
}

impl IcebergTask {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { settings: Arc::new(settings), context: None, run: None }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| interrupted(error.to_string()))?
}

/// Stores the offset that an operator has set or deleted.
pub(crate) async fn move_offset(
    settings: Settings,
    wanted: BTreeMap<TopicPartition, Option<i64>>,
) -> Result<()> {
    blocking(move || {
        let mut state = Lake::connect(Arc::new(settings))?.state;
        for (partition, offset) in wanted {
            if offset.is_none()
                || state.ledger.topic.as_deref().is_none_or(|topic| *topic == *partition.topic)
            {
                state.ledger.move_to(offset);
            }
        }
        state.commit()
    })
    .await
}

fn claim(
    settings: Arc<Settings>,
    context: &dyn SinkContext,
    partition: &TopicPartition,
) -> Result<Lake> {
    let mut lake = Lake::connect(settings)?;
    let ledger = &mut lake.state.ledger;
    let other = ledger
        .topic
        .replace(partition.topic.to_string())
        .filter(|topic| **topic != *partition.topic);
    if let Some(other) = other.filter(|_| ledger.next_offset.is_some()) {
        let what = format!(
            "the tables are a copy of topic {other}, so they cannot also follow {}",
            partition.topic
        );
        let remedy = format!(
            "create one sink for each trail; or change to this one: highwater connector stop {CONNECTOR_NAME}; \
             highwater offsets delete {CONNECTOR_NAME}; highwater connector resume {CONNECTOR_NAME}"
        );
        return Err(stop(NOT_A_TRAIL, what, remedy));
    }
    let mut applied = ledger.applied();
    if Handle::current().block_on(applied.identify_topic(context, partition))? {
        ledger.begin_pass();
    }
    ledger.set_applied(&applied);
    lake.claim().map(|()| lake)
}

#[async_trait]
impl SinkTask for IcebergTask {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<()> {
        self.context = Some(context);
        // This reports a wrong login even if the topic does not exist yet.
        let settings = Arc::clone(&self.settings);
        blocking(move || Ok(settings.target.connect()?.peek(&settings.state_table()).map(drop)?))
            .await
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<()> {
        let (Some(context), Some(partition)) =
            (self.context.clone(), partitions.keys().next_back().cloned())
        else {
            return Ok(());
        };
        if partitions.len() > 1 || partition.partition != 0 {
            return Err(not_a_trail(format!(
                "the sink reads only one partition, but {partition} is a further one"
            )));
        }
        self.run = None;
        let (settings, shared, claimed) =
            (Arc::clone(&self.settings), Arc::clone(&context), partition.clone());
        let lake = blocking(move || claim(settings, &*shared, &claimed)).await?;
        let applied = lake.state.ledger.applied();
        context.rewind(&partition, applied.resume_offset().unwrap_or(0));
        let (reports, progress) = watch::channel(Progress::default());
        let (queue, messages) = mpsc::channel(QUEUED_MESSAGES);
        let (runtime, span) = (Handle::current(), tracing::Span::current());
        let writer = Writer::new(Applier::new(lake, context, runtime.clone()), reports);
        std::thread::Builder::new()
            .name("iceberg-writer".to_owned())
            .spawn(move || span.in_scope(|| writer.run(&runtime, messages)))
            .map_err(|error| interrupted(format!("the writer cannot start: {error}")))?;
        self.run = Some(Run {
            partition,
            position: PartitionState::new(&applied),
            passed_end: None,
            queue,
            progress,
        });
        Ok(())
    }

    fn begin(&self, _partition: &TopicPartition) -> Begin {
        self.run.as_ref().map_or(Begin::Earliest, |run| run.position.begin())
    }

    fn reads_raw(&self, _record: &LogRecord) -> bool {
        true
    }

    fn passed_transaction(&mut self, _partition: &TopicPartition, hw: &Hw) {
        if let Some(run) = &mut self.run {
            run.passed_end = Some(hw.clone());
        }
    }

    fn moved(&mut self, partition: &TopicPartition, from: i64, to: i64) -> Result<()> {
        self.run
            .as_ref()
            .map_or(Ok(()), |run| run.position.check_move(partition, from, to))
            .map_err(position_lost)
    }

    async fn put(&mut self, records: &[SinkRecord]) -> Result<usize> {
        let Some(run) = &mut self.run else { return Ok(0) };
        let Ok(Ok(room)) = timeout(PUT_TIMEOUT, run.queue.reserve()).await else { return Ok(0) };
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(record) = records.get(batch.len()).filter(|_| bytes < MESSAGE_BYTES) {
            // The original record would still have the values that a transform hides.
            if !record.is_raw() {
                return Err(not_a_trail("the Iceberg sink does not support transforms".to_owned()));
            }
            bytes += record_bytes(&record.original);
            batch.push(record.original.clone());
        }
        let (count, next_offset) = (batch.len(), batch.last().map(|last| last.offset + 1));
        run.position.next_offset = run.position.next_offset.max(next_offset);
        room.send(Message::Records(batch));
        Ok(count)
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets> {
        let Some(run) = &mut self.run else { return Ok(SinkOffsets::new()) };
        let Some(&next_offset) = accepted.get(&run.partition) else {
            return Ok(SinkOffsets::new());
        };
        // The checkpoint also passes transaction markers and other consumers' baselines. Otherwise
        // their deletion by retention would look like lost records.
        let has_passed = run.position.next_offset.is_some_and(|queued| queued < next_offset);
        if (has_passed || run.passed_end.is_some())
            && let Ok(room) = run.queue.try_reserve()
        {
            room.send(Message::Passed { next_offset, end: run.passed_end.take() });
            run.position.next_offset = run.position.next_offset.max(Some(next_offset));
        }
        Ok(run
            .committed()
            .into_iter()
            .map(|(partition, offset)| (partition, offset.min(next_offset)))
            .collect())
    }

    fn progress(&self, _accepted: &SinkOffsets) -> Option<SinkProgress> {
        let run = self.run.as_ref()?;
        let confirmed = run.committed();
        let Progress { steps, phase, .. } = *run.progress.borrow();
        let is_holding = matches!(phase, Phase::AwaitingCommit | Phase::AwaitingRecords);
        Some(SinkProgress { confirmed, unconfirmed: None, steps, is_holding })
    }

    fn trouble(&self) -> Option<SinkFailure> {
        let run = self.run.as_ref().filter(|run| run.queue.is_closed())?;
        let failure = run.progress.borrow().failure.clone();
        Some(SinkFailure::Failed(
            failure.unwrap_or_else(|| interrupted("the writer ended unexpectedly")),
        ))
    }

    async fn drain(&mut self, _partitions: &[TopicPartition]) {
        let Some(run) = &self.run else { return };
        let (answer, answered) = oneshot::channel();
        let drained = async {
            run.queue.send(Message::Drain(answer)).await.ok()?;
            answered.await.ok()
        };
        // The next task applies whatever is not committed in time.
        let _ = timeout(DRAIN_TIMEOUT, drained).await;
    }

    async fn close(&mut self, _partitions: &[TopicPartition]) {
        self.run = None;
    }

    async fn stop(&mut self) {
        self.run = None;
    }

    fn activity(&self) -> String {
        self.run.as_ref().map_or_else(
            || "The task has no partition".to_owned(),
            |run| run.progress.borrow().activity(),
        )
    }

    fn facts(&self) -> Vec<Fact> {
        self.run.as_ref().map(|run| run.progress.borrow().facts.clone()).unwrap_or_default()
    }
}
