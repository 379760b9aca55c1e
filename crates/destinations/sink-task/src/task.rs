//! The task that the worker calls: it claims partitions, decodes records and queues them.
//!
//! `hw` is a record's source position, from the header of that name. A *repeat* is a change that the
//! source has sent again. To *narrow* a record is to remove what the sink's selection leaves out,
//! and an *omission* is the stored note of that. In a *direct copy*, a record only announces a
//! table's first snapshot, whose rows bypass the topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::apply::{Applied, PartitionState};
use highwater_cdc::decode::hw_header;
use highwater_connector::{
    Begin, Fact, Hw, LogRecord, SinkContext, SinkFailure, SinkOffsets, SinkProgress, SinkRecord,
    SinkTask, TopicPartition, schema_topic,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::direct::offer_id;
use crate::entry::Screening;
use crate::gate::Gate;
use crate::progress::{Phase, Progress};
use crate::queue::{Message, Queue};
use crate::rebuild::{ReadRequester, Rebuilds};
use crate::replay::Replay;
use crate::selection::{DirectSelection, NarrowedContext, Narrower, Omission, Selector};
use crate::sequencer::Sequencer;
use crate::waits::Waits;
use crate::writer::{Handover, Writer};
use crate::{Claim, CommitPolicy, CopySink, Entry, Reader, Reporter, Result, Round, TableStore};

const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The background writer, its queue, and the state of the assigned partitions. A failure, a
/// rebalance or the need for a new pass through the trail ends the run.
struct TaskRun<T> {
    sequencer: Sequencer,
    /// `None` if the sink receives everything, and always has.
    narrower: Option<Narrower>,
    /// `None` if the run began at the checkpoint.
    replay: Option<Replay>,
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
        let first_new = entries.len();
        let hw = hw_header(&record.original.headers);
        if let Some(replay) = self.replay.as_mut().filter(|it| record.original.offset < it.head)
            && let Some(screening) = Box::pin(replay.screen(&record.original, hw.as_ref())).await?
        {
            let is_selected = false;
            self.sequencer.admit(reader, record, hw, is_selected, entries).await?;
            if let Some(entry) = entries[first_new..].last_mut().filter(|it| it.hw.is_some()) {
                entry.withhold();
                entry.screening = screening;
            }
            return Ok(());
        }

        if self.requester.as_ref().is_some_and(|requester| !requester.is_finished()) {
            Box::pin(self.rebuilds.observe(&record.original)).await?;
        }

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
            if let Some(error) = narrowed.reason_to_wait() {
                entry.screening = Screening::Waits(Box::new(error.clone()));
                return Ok(());
            }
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

/// Gives up the records that waiting tables can no longer get, and returns those tables.
async fn give_up_lost_records(round: &mut Round) -> Result<Vec<String>> {
    let Some((trail, head)) = round.trail() else { return Ok(Vec::new()) };
    // An operator's move forwards removes the last record, and keeps the marks.
    let is_moved_forwards = head.last_record.is_none() && head.marks.generation.is_some();
    let first = match head.next_offset {
        Some(offset) if is_moved_forwards => offset,
        _ if round.tables_behind().is_empty() => 0,
        _ => round.context.first_offset(trail).await?,
    };
    Ok(round.waits.give_up_before(first))
}

impl<T> Drop for TaskRun<T> {
    /// Aborts the writer, which drops the store with its uncommitted work.
    fn drop(&mut self) {
        self.writer.abort();
        if let Some(requester) = &self.requester {
            requester.abort();
        }
    }
}

/// The sink task that applies records to a [`CopySink`], so that each change takes effect once.
pub struct CopyTask<S: CopySink> {
    sink: S,
    context: Option<Arc<dyn SinkContext>>,
    selector: Arc<Mutex<Selector>>,
    /// Whether the selection can leave something out.
    is_narrowed: bool,
    /// Whether a sink without a checkpoint starts at the end of its topic.
    begins_now: bool,
    reader: Option<S::Reader>,
    run: Option<TaskRun<<S::Reader as Reader>::Item>>,
    handover: Arc<Mutex<Handover<<S::Reader as Reader>::Item>>>,
    /// The progress of earlier runs, under [`CopySink::KEEPS_STATUS`] or before a new pass.
    earlier_progress: Option<Progress>,
    earlier_duplicates: u64,
}

impl<S: CopySink> CopyTask<S> {
    /// Creates a task without connecting.
    pub fn new(sink: S) -> Self {
        let selection = sink.selection();
        Self {
            sink,
            context: None,
            is_narrowed: !selection.is_empty(),
            begins_now: selection.is_for_events(),
            selector: Arc::new(Mutex::new(Selector::new(selection))),
            reader: None,
            run: None,
            handover: Arc::default(),
            earlier_progress: None,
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
        let Some(run) = self.run.take() else { return };
        let mut progress = run.progress.borrow().clone();
        let is_continued = std::mem::take(&mut progress.needs_new_pass) || S::KEEPS_STATUS;
        self.earlier_duplicates += run.sequencer.duplicates;
        if !is_continued {
            self.earlier_duplicates = 0;
        }
        progress.handled = 0;
        progress.phase = Phase::Idle;
        self.earlier_progress = is_continued.then_some(progress);
    }

    /// Makes each partition resume at its checkpoint, or at the start of a replay.
    fn rewind(
        &self,
        context: &dyn SinkContext,
        checkpoints: &mut BTreeMap<TopicPartition, Applied>,
        recreated: &[TopicPartition],
        replay: Option<&Applied>,
    ) {
        for (partition, applied) in checkpoints {
            let mut start = applied.resume_offset();
            if let Some(replay) = replay {
                start = replay.next_offset;
                // The checkpoint's last record still shows whether the log was restored.
                *applied = Applied { last_record: applied.last_record, ..replay.clone() };
            }
            // Without a checkpoint, the rewind to 0 discards the group's offset, and `begin` chooses the
            // start. A sink that trusts the group keeps that offset, unless the topic was recreated.
            if start.is_some() || recreated.contains(partition) || !self.sink.trusts_group() {
                context.rewind(partition, start.unwrap_or(0));
            }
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
impl<S: CopySink> SinkTask for CopyTask<S> {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<()> {
        let store_context = self.store_context(&context);
        self.reader = Some(self.sink.connect(&store_context).await?);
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
        self.sink.note_group_offsets(partitions);
        let (reports, progress) = watch::channel(self.earlier_progress.clone().unwrap_or_default());
        let partitions: Vec<_> = partitions.keys().cloned().collect();
        let held = self.handover.lock().holds.tables().map(str::to_owned).collect();
        let rebuilds = Arc::new(Rebuilds::load(&context, &partitions, &held).await?);
        let reporter = Reporter {
            progress: reports,
            errors: S::ERRORS,
            rebuilds: Arc::clone(&rebuilds),
            refusals: Arc::default(),
        };

        let store_context = self.store_context(&context);
        let is_shaped = !self.selector.lock().selection().shape().is_empty();
        if is_shaped && let [trail] = &partitions[..] {
            // The store needs the names of its copies, which follow the source's renames. Reading
            // the descriptions through `store_context` updates the selector with those names.
            store_context.table_descriptions(&schema_topic(&trail.topic)).await?;
        }

        let claimed = self.sink.claim(&store_context, &partitions, reporter.clone()).await;
        // A claim that fails may have stopped tables too, so they are stored before its error returns.
        rebuilds.store_stops().await;
        let Claim { store, mut checkpoints, recreated, end_offset, omissions, copies } = claimed?;

        let Handover { holds, refused, rereads } = std::mem::take(&mut *self.handover.lock());
        let head = checkpoints.values().next().cloned().unwrap_or_default();
        let waits = Waits::new(&head, &omissions, holds);
        let abilities = store.abilities();
        let policy = self.sink.policy();
        let shared = Arc::clone(&context);
        let mut round =
            Round::new(checkpoints.clone(), waits, abilities, policy, shared, reporter.clone());
        let lost = give_up_lost_records(&mut round).await?;
        round.take_refusals()?;
        rebuilds.set_excuses(round.waits.excuses());
        rebuilds.note_behind(round.tables_behind());

        let omissions = Omission::parse_all(&omissions);
        reporter.progress.send_modify(|progress| progress.omissions.clone_from(&omissions));
        let narrower =
            Narrower::open(&self.selector, &context, &reporter, &partitions, omissions, copies)
                .await?;
        // A table that has left the selection needs no record, even if the claim could not open it.
        for table in &*reporter.departed_tables() {
            round.waits.holds_mut().release(table);
        }

        self.rewind(&*context, &mut checkpoints, &recreated, round.begin());
        let replay = round.is_replaying().then(|| {
            Replay::new(Arc::clone(&context), round.tables_behind(), head.next_offset.unwrap_or(0))
        });
        let sequencer = Sequencer::new(&checkpoints, policy, S::ERRORS);
        let batch_bytes = self.sink.batch_bytes();
        let (queue, messages) = Queue::new(policy, batch_bytes);
        let writer = Writer {
            store,
            policy,
            batch_bytes,
            round,
            gate: Gate::new(context, abilities, refused),
            rereads,
            reporter,
            messages,
            received: 0,
            pending: Vec::new(),
            upkeep_at: Instant::now(),
        };
        let writer = tokio::spawn(writer.run(lost, Arc::clone(&self.handover)));
        let requester = rebuilds
            .has_requests()
            .then(|| tokio::spawn(ReadRequester::new(Arc::clone(&rebuilds)).run()));
        self.run = Some(TaskRun {
            sequencer,
            narrower,
            replay,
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
        let state = if self.sink.trusts_group() { None } else { self.state(partition) };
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
        // The next task finds the tables that have lost records, and reports their gaps.
        let replay = self.run.as_ref().and_then(|run| run.replay.as_ref());
        if replay.is_some_and(|replay| from < to && to <= replay.head) {
            return Err(S::ERRORS.interrupted("retention deleted records that a table waited for"));
        }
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
        let failure = |progress: &Progress| {
            progress.failure.clone().or(writer_exit.filter(|_| !progress.needs_new_pass))
        };
        self.read_progress(failure)?.map(SinkFailure::Failed)
    }

    fn needs_reopening(&self) -> bool {
        self.read_progress(|progress| progress.needs_new_pass).unwrap_or(false)
    }

    fn progress(&self, _accepted: &SinkOffsets) -> Option<SinkProgress> {
        self.read_progress(|progress| SinkProgress {
            confirmed: progress.committed.clone(),
            needed_from: progress.waits.needed_from,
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
        if matches!(self.sink.policy(), CommitPolicy::Interval(_)) {
            run.queue.send(Message::Drain);
        }
        let queued = run.queue.sent;

        let is_done = |progress: &Progress| {
            progress.handled >= queued || progress.failure.is_some() || progress.needs_new_pass
        };
        // The next task applies whatever is not committed in time.
        let _ = timeout(DRAIN_TIMEOUT, run.progress.wait_for(is_done)).await;
    }

    async fn close(&mut self, _partitions: &[TopicPartition]) {
        self.end_run();
    }

    async fn stop(&mut self) {
        self.end_run();
        self.sink.disconnect();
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
            let has_warning = |table: &str| narrower.is_some_and(|it| it.reports_rules_of(table));
            progress.waits.add_facts(&mut facts, has_warning);
            if let Some(run) = &self.run {
                run.rebuilds.add_facts(&mut facts);
            }
            facts
        };
        self.read_progress(facts).unwrap_or_default()
    }
}
