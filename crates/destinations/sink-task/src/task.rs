//! The task that the worker calls: it claims partitions, decodes records and queues them.
//!
//! `hw` is a record's source position, from the header of that name. A *repeat* is a change that the
//! source has sent again. To *narrow* a record is to remove what the sink's selection leaves out,
//! and an *omission* is the stored note of that. In a *direct copy*, a record only announces a
//! table's first snapshot, whose rows bypass the topic.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::apply::PartitionState;
use highwater_cdc::decode::hw_header;
use highwater_connector::{
    Begin, Fact, Hw, LogRecord, SinkContext, SinkFailure, SinkOffsets, SinkProgress, SinkRecord,
    SinkTask, TopicPartition, schema_topic,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::direct::offer_id;
use crate::progress::{Phase, Progress};
use crate::queue::{Message, Queue};
use crate::rebuild::{ReadRequester, Rebuilds};
use crate::selection::{DirectSelection, NarrowedContext, Narrower, Omission, Selector};
use crate::sequencer::Sequencer;
use crate::writer::Writer;
use crate::{Claim, CommitPolicy, Entry, Reader, Reporter, Result, Round, Store};

const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The background writer, its queue, and the state of the assigned partitions. A failure or a
/// rebalance ends the run.
struct TaskRun<T> {
    sequencer: Sequencer,
    /// `None` if the sink receives everything, and always has.
    narrower: Option<Narrower>,
    queue: Queue<T>,
    writer: JoinHandle<()>,
    rebuilds: Arc<Rebuilds>,
    /// `None` if the run began without a request for a rebuild.
    requester: Option<JoinHandle<()>>,
    /// Each run has its own channel, so that a late report cannot reach the next run.
    progress: watch::Receiver<Progress>,
    /// Whether the worker will offer records again, after a full queue or an error. If so, a commit
    /// that is waiting for the second half of a primary key change keeps waiting.
    has_backlog: bool,
    /// During a cut-over, the offset of the first record that must not be applied.
    end_offset: Option<i64>,
}

impl<T: Default> TaskRun<T> {
    /// Adds the selected part of a record to the entries to be queued.
    async fn admit<R: Reader<Item = T>>(
        &mut self,
        reader: &mut R,
        record: &SinkRecord,
        entries: &mut Vec<Entry<T>>,
    ) -> Result<()> {
        if self.requester.as_ref().is_some_and(|requester| !requester.is_finished()) {
            Box::pin(self.rebuilds.observe(&record.original)).await?;
        }

        let first_new = entries.len();
        let hw = hw_header(&record.original.headers);
        let Some(narrower) = &mut self.narrower else {
            let is_selected = true;
            self.sequencer.admit(reader, record, hw, is_selected, entries).await?;
            if let Some(entry) = direct_entry(&mut entries[first_new..]) {
                entry.direct = DirectSelection::whole();
            }
            return Ok(());
        };

        let narrowed = match hw.as_ref().and_then(|hw| narrower.narrow_from_cache(record, hw)) {
            Some(narrowed) => narrowed,
            None => narrower.narrow(record).await?,
        };
        let record = narrowed.record.as_ref().unwrap_or(record);
        self.sequencer.admit(reader, record, hw, narrowed.is_written(), entries).await?;
        if let Some(entry) = direct_entry(&mut entries[first_new..]) {
            entry.direct = narrowed.direct_selection();
        }

        // An applied record has no entry, and a repeat has no position.
        if let Some(entry) = entries[first_new..].last_mut().filter(|entry| entry.hw.is_some()) {
            entry.omissions = narrower.queued(&narrowed, entry.record.offset);
            // The selected tables of one TRUNCATE must stay adjacent, because of their foreign keys.
            // The entry of an omitted table is therefore dropped, unless the writer needs it: as a
            // point to commit at, to store omissions, or to learn that a bad record was skipped.
            if narrowed.is_omitted_truncate() && !entry.is_boundary && entry.omissions.is_empty() {
                entries.pop_if(|entry| !entry.follows_skip);
            }
        }
        Ok(())
    }
}

/// Returns the last of a record's entries, if the record announces a direct copy and is no repeat.
#[inline]
fn direct_entry<T>(entries: &mut [Entry<T>]) -> Option<&mut Entry<T>> {
    entries.last_mut().filter(|entry| entry.hw.is_some() && offer_id(&entry.record).is_some())
}

impl<T> Drop for TaskRun<T> {
    /// Aborts the writer, which drops the destination with its uncommitted work.
    fn drop(&mut self) {
        self.writer.abort();
        if let Some(requester) = &self.requester {
            requester.abort();
        }
    }
}

/// The sink task that applies records to a [`Store`], so that each change takes effect once.
pub struct ApplyTask<S: Store> {
    store: S,
    context: Option<Arc<dyn SinkContext>>,
    selector: Arc<Mutex<Selector>>,
    /// Whether the selection can leave something out.
    is_narrowed: bool,
    /// Whether a sink without a checkpoint starts at the end of its topic.
    begins_now: bool,
    reader: Option<S::Reader>,
    run: Option<TaskRun<<S::Reader as Reader>::Item>>,
    /// The progress of earlier runs, under [`Store::KEEPS_STATUS`].
    earlier_progress: Option<Progress>,
    earlier_duplicates: u64,
}

impl<S: Store> ApplyTask<S> {
    /// Creates a task without connecting.
    pub fn new(store: S) -> Self {
        let earlier_progress = S::KEEPS_STATUS.then(Progress::default);
        let selection = store.selection();
        Self {
            store,
            context: None,
            is_narrowed: !selection.is_empty(),
            begins_now: selection.is_for_events(),
            selector: Arc::new(Mutex::new(Selector::new(selection))),
            reader: None,
            run: None,
            earlier_progress,
            earlier_duplicates: 0,
        }
    }

    /// Returns the context that the store receives, which applies the sink's selection.
    fn store_context(&self, context: &Arc<dyn SinkContext>) -> Arc<dyn SinkContext> {
        let inner = Arc::clone(context);
        let selector = Arc::clone(&self.selector);
        if self.is_narrowed { Arc::new(NarrowedContext { inner, selector }) } else { inner }
    }

    /// Drops the run, and with it the writer's uncommitted work.
    fn end_run(&mut self) {
        if let (Some(run), Some(earlier)) = (self.run.take(), &mut self.earlier_progress) {
            earlier.clone_from(&run.progress.borrow());
            earlier.handled = 0;
            earlier.phase = Phase::Idle;
            self.earlier_duplicates += run.sequencer.duplicates;
        }
    }

    fn state(&self, partition: &TopicPartition) -> Option<&PartitionState> {
        self.run.as_ref()?.sequencer.state(partition)
    }

    fn queued(&self) -> u64 {
        self.run.as_ref().map_or(0, |run| run.queue.sent)
    }

    fn read_progress<T>(&self, read: impl FnOnce(&Progress) -> T) -> Option<T> {
        match &self.run {
            Some(run) => Some(read(&run.progress.borrow())),
            None => self.earlier_progress.as_ref().map(read),
        }
    }
}

#[async_trait]
impl<S: Store> SinkTask for ApplyTask<S> {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<()> {
        let store_context = self.store_context(&context);
        self.reader = Some(self.store.connect(&store_context).await?);
        self.context = Some(context);
        Ok(())
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<()> {
        if partitions.is_empty() {
            return Ok(());
        }
        let Some(context) = self.context.clone() else { return Ok(()) };

        // The group revokes all partitions before it assigns any.
        self.end_run();
        self.store.note_group_offsets(partitions);
        let (reports, progress) = watch::channel(self.earlier_progress.clone().unwrap_or_default());
        let partitions: Vec<_> = partitions.keys().cloned().collect();
        let rebuilds = Arc::new(Rebuilds::load(&context, &partitions).await?);
        let reporter =
            Reporter { progress: reports, errors: S::ERRORS, rebuilds: Arc::clone(&rebuilds) };

        let store_context = self.store_context(&context);
        let is_shaped = !self.selector.lock().selection().shape().is_empty();
        if is_shaped && let [trail] = &partitions[..] {
            // The store needs the names of its copies, which follow the source's renames. Reading
            // the descriptions through `store_context` updates the selector with those names.
            store_context.table_descriptions(&schema_topic(&trail.topic)).await?;
        }

        let claimed = self.store.claim(&store_context, &partitions, reporter.clone()).await;
        // A claim that fails may have stopped tables too, so they are stored before its error returns.
        rebuilds.store_stops().await;
        let Claim { destination, checkpoints, recreated, end_offset, omissions, copies } = claimed?;

        let omissions = Omission::parse_all(&omissions);
        reporter.progress.send_modify(|progress| progress.omissions.clone_from(&omissions));
        let narrower =
            Narrower::open(&self.selector, &context, &reporter, &partitions, omissions, copies)
                .await?;

        // A partition resumes at its checkpoint. Without one, the rewind to 0 discards the group's
        // offset, and `begin` chooses the start. A store that trusts the group keeps that offset,
        // unless the topic was recreated.
        for (partition, applied) in &checkpoints {
            let start = applied.resume_offset();
            if start.is_some() || recreated.contains(partition) || !self.store.trusts_group() {
                context.rewind(partition, start.unwrap_or(0));
            }
        }

        let policy = self.store.policy();
        let sequencer = Sequencer::new(&checkpoints, policy, S::ERRORS);
        let round = Round::new(checkpoints, policy, context, reporter.clone());
        let batch_bytes = self.store.batch_bytes();
        let (queue, messages) = Queue::new(policy, batch_bytes);
        let writer = Writer::new(destination, policy, batch_bytes, round, reporter, messages);
        let writer = tokio::spawn(writer.run());
        let requester = rebuilds
            .has_requests()
            .then(|| tokio::spawn(ReadRequester::new(Arc::clone(&rebuilds)).run()));
        self.run = Some(TaskRun {
            sequencer,
            narrower,
            queue,
            writer,
            rebuilds,
            requester,
            progress,
            has_backlog: false,
            end_offset,
        });
        Ok(())
    }

    fn begin(&self, partition: &TopicPartition) -> Begin {
        let state = if self.store.trusts_group() { None } else { self.state(partition) };
        // Without a checkpoint, the state needs `Complete`: every table's rows. With one, it needs
        // `Earliest`, which keeps the position to which `open` has rewound.
        let needed = state.map(PartitionState::begin);

        // A destination of events needs no earlier rows.
        if self.begins_now && matches!(needed, None | Some(Begin::Complete)) {
            return Begin::Now;
        }
        needed.unwrap_or(Begin::Earliest)
    }

    /// Ends a source transaction whose last record the worker has withheld, so that it can commit.
    fn passed_transaction(&mut self, partition: &TopicPartition, hw: &Hw) {
        if let Some(run) = &mut self.run {
            run.queue.push(Vec::from_iter(run.sequencer.pass_end(partition, hw)), None);
        }
    }

    fn reads_raw(&self, record: &LogRecord) -> bool {
        // A converter that fails would send the whole record to the dead-letter topic.
        self.is_narrowed || S::Reader::reads_raw(record)
    }

    fn skipped(&mut self, record: &LogRecord) {
        if let Some(run) = &mut self.run {
            run.sequencer.skip(record);
        }
    }

    fn moved(&mut self, partition: &TopicPartition, from: i64, to: i64) -> Result<()> {
        let Some(state) = self.state(partition) else { return Ok(()) };
        state.check_move(partition, from, to).map_err(|lost| S::ERRORS.position_lost(lost))
    }

    async fn put(&mut self, mut records: &[SinkRecord]) -> Result<usize> {
        let (Some(run), Some(reader)) = (&mut self.run, &mut self.reader) else { return Ok(0) };
        if let Some(end) = run.end_offset {
            records = &records[..records.partition_point(|record| record.original.offset < end)];
            if records.is_empty() {
                return Ok(0);
            }
        }

        run.has_backlog = true;
        let Some((count, room)) = run.queue.reserve(records).await else { return Ok(0) };
        let mut entries = Vec::with_capacity(count);
        let mut accepted = Ok(count);
        for (at, record) in records[..count].iter().enumerate() {
            if let Err(error) = run.admit(reader, record, &mut entries).await {
                // An error means that nothing was accepted. The worker offers this record again.
                accepted = if at == 0 { Err(error) } else { Ok(at) };
                break;
            }
        }

        run.has_backlog = !matches!(accepted, Ok(count) if count == records.len());
        run.queue.push(entries, Some(room));
        accepted
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets> {
        let Some(run) = &mut self.run else { return Ok(SinkOffsets::new()) };
        let mut entries = Vec::new();
        if !run.has_backlog {
            entries.extend(run.sequencer.release_delete());
        }
        // The checkpoints also move past offsets without a record for this sink, such as transaction markers.
        entries.extend(run.sequencer.pass_offsets(accepted));
        run.queue.push(entries, None);

        let progress = run.progress.borrow();
        // Only a task that reads a single partition, the trail, has rebuilds.
        if let Some((trail, offset)) = accepted.iter().next() {
            run.rebuilds.note_offsets(*offset, progress.committed.get(trail).copied().unwrap_or(0));
        }

        let durable = |(partition, offset): (&TopicPartition, &i64)| {
            Some((partition.clone(), *offset.min(progress.committed.get(partition)?)))
        };
        Ok(accepted.iter().filter_map(durable).collect())
    }

    fn trouble(&self) -> Option<SinkFailure> {
        // A writer reports its failure before it ends, so the end must be read first.
        let writer_exit = self.run.as_ref().filter(|run| run.writer.is_finished());
        let writer_exit =
            writer_exit.map(|_| S::ERRORS.interrupted("the writer ended unexpectedly"));
        self.read_progress(|progress| progress.failure.clone())?
            .or(writer_exit)
            .map(SinkFailure::Failed)
    }

    fn progress(&self, _accepted: &SinkOffsets) -> Option<SinkProgress> {
        self.read_progress(|progress| SinkProgress {
            confirmed: progress.committed.clone(),
            unconfirmed: None,
            steps: progress.steps,
            is_holding: matches!(
                progress.phase_after(self.queued()),
                Phase::AwaitingCommit | Phase::AwaitingRecords
            ),
        })
    }

    async fn drain(&mut self, _partitions: &[TopicPartition]) {
        let Some(run) = &mut self.run else { return };
        // Under `EachBatch`, a complete source transaction commits without being asked.
        if matches!(self.store.policy(), CommitPolicy::Interval(_)) {
            run.queue.send(Message::Drain);
        }
        let queued = run.queue.sent;

        let is_done =
            |progress: &Progress| progress.handled >= queued || progress.failure.is_some();
        // The next task applies whatever is not committed in time.
        let _ = timeout(DRAIN_TIMEOUT, run.progress.wait_for(is_done)).await;
    }

    async fn close(&mut self, _partitions: &[TopicPartition]) {
        self.end_run();
    }

    async fn stop(&mut self) {
        self.end_run();
        self.store.disconnect();
    }

    fn activity(&self) -> String {
        self.read_progress(|progress| progress.activity(self.queued()))
            .unwrap_or_else(|| "The task has no partition".to_owned())
    }

    fn facts(&self) -> Vec<Fact> {
        let duplicates = self.run.as_ref().map_or(0, |run| run.sequencer.duplicates);
        let narrower = self.run.as_ref().and_then(|run| run.narrower.as_ref());
        let facts = |progress: &Progress| {
            let mut facts = progress.facts(self.earlier_duplicates + duplicates);
            if let Some(narrower) = narrower {
                narrower.add_facts(&progress.omissions, &mut facts);
            }
            if let Some(run) = &self.run {
                run.rebuilds.add_facts(&mut facts);
            }
            facts
        };
        self.read_progress(facts).unwrap_or_default()
    }
}
