//! The task that the worker calls: it claims partitions, decodes records and queues them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::apply::PartitionState;
use highwater_cdc::decode::{TABLE_HEADER, hw_header};
use highwater_connector::{
    Begin, Fact, Hw, LogRecord, SinkContext, SinkFailure, SinkOffsets, SinkProgress, SinkRecord,
    SinkTask, TopicPartition,
};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Entry;
use super::progress::Progress;
use super::writer::{BATCH_BYTES, Parcel, Writer};
use crate::error::{Result, code, position_lost, retry};
use crate::record::{Decoded, Decoder, key_change};
use crate::settings::Settings;
use crate::target::{Checkpoints, Target};

/// The maximum time that `put` waits for the writer, so that the worker keeps polling its consumer
/// group.
const PUT_TIMEOUT: Duration = Duration::from_secs(1);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Minimum number of bytes that a record occupies in the queue. It limits how many small records
/// can be queued.
const MIN_RECORD_BYTES: usize = 256;

/// One run of the sink task: the background writer, its queue, and the state of the assigned topic
/// partitions. A failure or a rebalance ends the run.
struct Run {
    queue: mpsc::UnboundedSender<Parcel>,
    /// The free space in the queue, with one permit per byte.
    room: Arc<Semaphore>,
    queued: u64,
    writer: JoinHandle<()>,
    partitions: BTreeMap<TopicPartition, PartitionState>,
    /// The number of topic partitions for which only part of a source transaction has been
    /// received. The target transaction does not commit while this is above zero.
    open: usize,
    /// The topic partition whose last record is the delete half of a primary key change. The commit
    /// is delayed until the matching create record arrives.
    ///
    /// The boolean is true once an offset flush has occurred during the delay. The second flush
    /// ends the delay.
    held: Option<(TopicPartition, bool)>,
    /// Whether the worker has more records than fit into the queue. If so, a commit that is waiting
    /// for the second half of a primary key change keeps waiting (see `held`).
    has_backlog: bool,
}

impl Drop for Run {
    /// Aborts the writer. The target rolls back uncommitted work when the connection closes.
    fn drop(&mut self) {
        self.writer.abort();
    }
}

pub(crate) struct SqlSinkTask {
    settings: Arc<Settings>,
    context: Option<Arc<dyn SinkContext>>,
    /// The connection to the target. It is stored here from the task's `start` call until `open`
    /// hands it to a writer.
    target: Option<Target>,
    run: Option<Run>,
    progress: watch::Sender<Progress>,
    decoder: Decoder,
    duplicates: u64,
    /// During a cut-over, the offset of the first record that the sink must not apply.
    end_offset: Option<i64>,
}

impl SqlSinkTask {
    pub(crate) fn new(settings: Settings) -> Self {
        let (settings, progress) = (Arc::new(settings), watch::Sender::default());
        Self {
            settings,
            context: None,
            target: None,
            run: None,
            progress,
            decoder: Decoder::default(),
            duplicates: 0,
            end_offset: None,
        }
    }

    /// Claims the partitions, and makes the worker read each one from its checkpoint.
    async fn resume(
        &self,
        context: &dyn SinkContext,
        target: &mut Target,
        partitions: &SinkOffsets,
    ) -> Result<Checkpoints> {
        let mut checkpoints = Checkpoints::new();
        for partition in partitions.keys() {
            let mut checkpoint = target.claim(partition).await?;
            let is_recreated = checkpoint.applied.identify_topic(context, partition).await?;
            if is_recreated {
                target.void_snapshots().await?;
            }
            let start = checkpoint.applied.resume_offset();
            if start.is_some() || is_recreated || !self.settings.trusts_group {
                context.rewind(partition, start.unwrap_or(0));
            }
            checkpoints.insert(partition.clone(), checkpoint);
        }
        Ok(checkpoints)
    }

    /// Decodes a record and adds it to the entries to be queued. Skips a record that the checkpoint
    /// shows as already applied.
    async fn admit(
        &mut self,
        context: &dyn SinkContext,
        record: &SinkRecord,
        entries: &mut Vec<Entry>,
    ) -> Result<()> {
        let original = &record.original;
        let run = self.run.as_mut().and_then(|run| {
            Some((run.partitions.get_mut(&original.from)?, &mut run.open, &mut run.held))
        });
        let Some((state, open, held)) = run else {
            return Err(retry(
                code::INTERRUPTED,
                format!("partition {} is not open", original.from),
            ));
        };
        let hw = hw_header(&original.headers);
        let is_applied = state.is_applied(original).map_err(position_lost)?;
        let is_repeat = !is_applied && hw.as_ref().is_some_and(|hw| state.is_repeat(hw));
        if !is_applied && hw.as_ref().is_some_and(|hw| state.starts_generation(hw)) {
            // Table versions can start again.
            self.decoder = Decoder::default();
        }
        // Records that were already applied are decoded too, because a tombstone takes its table
        // from the previous record.
        let is_echo = original.value.is_none()
            && state.deleted_key.is_some()
            && state.deleted_key == original.key
            // A snapshot's tombstone can be for another table of the topic.
            && !original.headers.iter().any(|(name, _)| name == TABLE_HEADER);
        let decoded = match is_echo {
            true => Ok(Decoded::default()),
            false => self.decoder.decode((&self.settings, context), record, hw.as_ref()).await,
        };
        let (decoded, problem) = match decoded {
            Ok(decoded) => (decoded, None),
            Err(error) if error.code == code::RECORD => {
                (Decoded { is_trail: state.is_open, ..Decoded::default() }, Some(Box::new(error)))
            }
            Err(error) => return Err(error),
        };
        state.deleted_key = original.key.clone().filter(|_| decoded.is_delete);
        if is_applied {
            return Ok(());
        }
        let mut entry = Entry::of(original.clone());
        if is_repeat {
            self.duplicates += 1;
        } else {
            *open -= usize::from(state.is_open);
            if hw.as_ref().is_some_and(|hw| state.advance(hw, decoded.is_trail)) && *open == 0 {
                entries.push(Entry::boundary(original.from.clone(), original.offset));
            }
            *open += usize::from(state.is_open);
            entry.key_change = key_change(record, hw.as_ref());
            (entry.hw, entry.problem) = (hw, problem);
            (entry.change, entry.parent_change) = (decoded.change, decoded.parent_change);
        }
        let is_held = entry.key_change.is_some() && decoded.is_delete || is_echo && held.is_some();
        *held = is_held.then(|| (original.from.clone(), false));
        let skipped = state.skipped.len();
        state.skipped.retain(|offset| *offset > original.offset);
        state.next_offset = Some(original.offset + 1);
        entry.is_boundary = *open == 0 && !is_held;
        entry.follows_skip = state.skipped.len() < skipped;
        entries.push(entry);
        Ok(())
    }
}

impl Run {
    fn send(&mut self, parcel: Parcel) {
        // An empty parcel would restart the timeout of an open transaction.
        if parcel.entries.is_empty() {
            return;
        }
        self.queued += parcel.entries.len() as u64;
        // A writer that has ended has reported its failure.
        let _ = self.queue.send(parcel);
    }
}

#[async_trait]
impl SinkTask for SqlSinkTask {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<()> {
        self.context = Some(context);
        let target = Target::connect(&self.settings).await?;
        Arc::make_mut(&mut self.settings).name_format.keeps_schema = !target.has_url_schema;
        self.target = Some(target);
        Ok(())
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<()> {
        let Some(context) = self.context.clone().filter(|_| !partitions.is_empty()) else {
            return Ok(());
        };
        // The group revokes all partitions before it assigns any.
        self.run = None;
        let mut target = match self.target.take() {
            Some(target) => target,
            None => Target::connect(&self.settings).await?,
        };
        self.end_offset = target.refuse_live_target().await?;
        let checkpoints = self.resume(&*context, &mut target, partitions).await?;
        let states = checkpoints
            .iter()
            .map(|(at, it)| (at.clone(), PartitionState::new(&it.applied)))
            .collect();
        let committed = checkpoints
            .iter()
            .filter_map(|(at, it)| Some((at.clone(), it.applied.next_offset?)))
            .collect();
        self.progress
            .send_modify(|progress| (progress.committed, progress.handled) = (committed, 0));
        let (queue, parcels) = mpsc::unbounded_channel();
        let writer = Writer::new(
            Arc::clone(&self.settings),
            context,
            target,
            checkpoints,
            self.progress.clone(),
        );
        let (writer, room) =
            (tokio::spawn(writer.run(parcels)), Arc::new(Semaphore::new(BATCH_BYTES)));
        self.run = Some(Run {
            queue,
            room,
            queued: 0,
            writer,
            partitions: states,
            open: 0,
            held: None,
            has_backlog: false,
        });
        Ok(())
    }

    fn begin(&self, partition: &TopicPartition) -> Begin {
        // Debezium's and Confluent's sinks start where their consumer group does.
        let run = self.run.as_ref().filter(|_| !self.settings.trusts_group);
        run.and_then(|run| run.partitions.get(partition))
            .map_or(Begin::Earliest, PartitionState::begin)
    }

    fn passed_transaction(&mut self, partition: &TopicPartition, hw: &Hw) {
        let Some(run) = &mut self.run else { return };
        let Some(state) = run.partitions.get_mut(partition) else { return };
        if state.pass_end(hw) {
            run.open -= 1;
            let next = state.next_offset.filter(|_| run.open == 0 && run.held.is_none());
            let entries =
                next.map(|next| Entry::boundary(partition.clone(), next)).into_iter().collect();
            run.send(Parcel { entries, _room: None });
        }
    }

    fn reads_raw(&self, record: &LogRecord) -> bool {
        Decoder::reads_raw(record)
    }

    fn skipped(&mut self, record: &LogRecord) {
        let state = self.run.as_mut().and_then(|run| run.partitions.get_mut(&record.from));
        if let Some(state) =
            state.filter(|it| it.next_offset.is_none_or(|next| record.offset >= next))
        {
            // One offset is enough for a run of bad records.
            state.skipped.pop_if(|last| *last + 1 == record.offset);
            state.skipped.push(record.offset);
        }
    }

    fn moved(&mut self, partition: &TopicPartition, from: i64, to: i64) -> Result<()> {
        let state = self.run.as_ref().and_then(|run| run.partitions.get(partition));
        state.map_or(Ok(()), |state| state.check_move(partition, from, to)).map_err(position_lost)
    }

    async fn put(&mut self, mut records: &[SinkRecord]) -> Result<usize> {
        if let Some(end) = self.end_offset {
            records = &records[..records.partition_point(|record| record.original.offset < end)];
            if records.is_empty() {
                return Ok(0);
            }
        }
        let (Some(run), Some(context)) = (&mut self.run, self.context.clone()) else {
            return Ok(0);
        };
        run.has_backlog = true;
        let size = |it: &SinkRecord| {
            it.original.value.as_ref().map_or(0, |it| it.len()).max(MIN_RECORD_BYTES)
        };
        let (mut count, mut bytes) = (0, 0);
        while let Some(record) = records.get(count).filter(|_| bytes < BATCH_BYTES / 4) {
            (count, bytes) = (count + 1, bytes + size(record));
        }
        let room = Arc::clone(&run.room).acquire_many_owned(bytes.min(BATCH_BYTES) as u32);
        let Ok(Ok(room)) = timeout(PUT_TIMEOUT, room).await else { return Ok(0) };
        let (mut entries, mut accepted) = (Vec::with_capacity(count), Ok(count));
        for (at, record) in records[..count].iter().enumerate() {
            if let Err(error) = self.admit(&*context, record, &mut entries).await {
                accepted = if at == 0 { Err(error) } else { Ok(at) };
                break;
            }
        }
        if let Some(run) = &mut self.run {
            run.has_backlog = accepted.as_ref().is_ok_and(|count| *count < records.len());
            run.send(Parcel { entries, _room: Some(room) });
        }
        accepted
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets> {
        let Some(run) = &mut self.run else { return Ok(SinkOffsets::new()) };
        // The checkpoint also advances past Kafka's transaction markers. Otherwise their deletion
        // by retention would look like lost records.
        let mut entries = Vec::new();
        if !run.has_backlog
            && let Some((partition, _)) =
                run.held.take_if(|(_, is_seen)| std::mem::replace(is_seen, true))
        {
            let next = run.partitions.get(&partition).and_then(|state| state.next_offset);
            entries.extend(
                next.filter(|_| run.open == 0).map(|next| Entry::boundary(partition, next)),
            );
        }
        let may_commit = run.open == 0 && run.held.is_none();
        for (partition, state) in &mut run.partitions {
            let passed = accepted
                .get(partition)
                .filter(|it| state.next_offset.is_some_and(|next| **it > next));
            if let Some(offset) = passed.filter(|_| may_commit && state.skipped.is_empty()) {
                state.next_offset = Some(*offset);
                entries.push(Entry::boundary(partition.clone(), *offset));
            }
        }
        run.send(Parcel { entries, _room: None });
        let progress = self.progress.borrow();
        let durable = |(at, offset): (&TopicPartition, &i64)| {
            Some((at.clone(), *offset.min(progress.committed.get(at)?)))
        };
        Ok(accepted.iter().filter_map(durable).collect())
    }

    fn trouble(&self) -> Option<SinkFailure> {
        let ended = self.run.as_ref().filter(|run| run.writer.is_finished());
        let ended = ended.map(|_| retry(code::INTERRUPTED, "the writer ended unexpectedly"));
        self.progress.borrow().failure.clone().or(ended).map(SinkFailure::Failed)
    }

    fn progress(&self, _accepted: &SinkOffsets) -> Option<SinkProgress> {
        let (progress, queued) =
            (self.progress.borrow(), self.run.as_ref().map_or(0, |run| run.queued));
        Some(SinkProgress {
            confirmed: progress.committed.clone(),
            unconfirmed: None,
            steps: progress.batches,
            is_holding: progress.is_waiting && progress.handled >= queued,
        })
    }

    async fn drain(&mut self, _partitions: &[TopicPartition]) {
        let (queued, mut progress) =
            (self.run.as_ref().map_or(0, |run| run.queued), self.progress.subscribe());
        let is_done =
            |progress: &Progress| progress.handled >= queued || progress.failure.is_some();
        let _ = timeout(DRAIN_TIMEOUT, progress.wait_for(is_done)).await;
    }

    async fn close(&mut self, _partitions: &[TopicPartition]) {
        self.run = None;
    }

    async fn stop(&mut self) {
        (self.run, self.target) = (None, None);
    }

    fn activity(&self) -> String {
        let (progress, queued) =
            (self.progress.borrow(), self.run.as_ref().map_or(0, |run| run.queued));
        let written = format!("{} rows written", progress.counts.rows);
        match queued.saturating_sub(progress.handled) {
            0 if progress.is_waiting => {
                format!("Waiting for the rest of a source transaction; {written}")
            }
            0 => format!("The target has all records that were read; {written}"),
            _ => format!("Writing to the target; {written}"),
        }
    }

    fn facts(&self) -> Vec<Fact> {
        self.progress.borrow().facts(self.duplicates)
    }
}
