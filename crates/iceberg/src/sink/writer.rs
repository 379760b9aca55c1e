//! The thread that groups records into rounds, each of which has whole source transactions.

use std::time::{Duration, Instant};

use highwater_cdc::apply::{Applied, PartitionState, has_source_text};
use highwater_cdc::decode::{ChangeEvent, Operation, hw_header};
use highwater_connector::{Hw, LogRecord};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

use super::apply::Applier;
use super::errors::{RECORD, Result, bad_record, interrupted, not_a_trail, position_lost};
use super::progress::{Phase, Progress};

/// The time without records after which the sink has caught up with the trail.
const QUIET: Duration = Duration::from_millis(300);

/// The minimum time between two checks of the target.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The pause after a check, as a multiple of its duration. A check reads every table's description.
const CHECK_PAUSE_FACTOR: u32 = 10;

/// The size up to which an unfinished transaction waits in memory, so that earlier ones can commit.
const HELD_BYTES: usize = 4 << 20;

pub(super) enum Message {
    Records(Vec<LogRecord>),
    /// The worker has passed offsets that have no record for the sink, such as a transaction's `end`.
    Passed {
        next_offset: i64,
        end: Option<Hw>,
    },
    /// A request to commit now. Dropping the sender is the answer.
    Drain(oneshot::Sender<()>),
}

/// Returns the approximate memory that a record occupies.
pub(super) fn record_bytes(record: &LogRecord) -> usize {
    256 + record.value.as_ref().map_or(0, bytes::Bytes::len)
}

pub(super) struct Writer {
    applier: Applier,
    partition: PartitionState,
    applied: Applied,
    /// The highest timestamp of the records that were read.
    newest_timestamp: i64,
    /// The first records of a transaction whose end has not arrived.
    held: Vec<LogRecord>,
    progress: watch::Sender<Progress>,
    /// The time of the first uncommitted record.
    round_began: Option<Instant>,
    /// The time from which a quiet trail ends the round.
    early_commit: Instant,
    started: Instant,
    checked: Instant,
    /// The duration of the latest check.
    check_cost: Duration,
}

impl Writer {
    pub(super) fn new(applier: Applier, progress: watch::Sender<Progress>) -> Self {
        let (applied, now) = (applier.lake.state.ledger.applied(), Instant::now());
        progress.send_modify(|progress| progress.update(&applier.lake));
        Self {
            applier,
            partition: PartitionState::new(&applied),
            applied,
            newest_timestamp: i64::MIN,
            held: Vec::new(),
            progress,
            round_began: None,
            early_commit: now,
            started: now,
            checked: now,
            check_cost: Duration::ZERO,
        }
    }

    pub(super) fn run(mut self, runtime: &Handle, mut queue: mpsc::Receiver<Message>) {
        while !queue.is_closed() {
            let message =
                runtime.block_on(async { tokio::time::timeout(QUIET, queue.recv()).await });
            let is_quiet = message.is_err();
            let outcome = match message {
                Ok(Some(message)) => self.receive(message),
                Ok(None) => return,
                Err(_) => self.commit_if_due(true),
            };
            if let Err(error) = outcome.and_then(|()| self.check(is_quiet)) {
                return self.progress.send_modify(|progress| progress.failure = Some(error));
            }
            self.report(match self.round_began {
                _ if self.partition.is_open || !self.held.is_empty() => Phase::AwaitingRecords,
                Some(_) => Phase::AwaitingCommit,
                None => Phase::Idle,
            });
        }
    }

    fn report(&self, phase: Phase) {
        self.progress.send_modify(|progress| progress.phase = phase);
    }

    fn receive(&mut self, message: Message) -> Result<()> {
        self.report(Phase::Writing);
        match message {
            Message::Records(records) => {
                let is_last = |record: &LogRecord| {
                    hw_header(&record.headers).is_none_or(|hw| !PartitionState::expects_more(&hw))
                };
                let whole = records.iter().rposition(is_last).map(|at| self.held.len() + at + 1);
                self.held.extend(records);
                self.write_held(whole.unwrap_or(0))?;
                self.commit_if_due(false)?;
                if self.partition.is_open
                    || self.held.iter().map(record_bytes).sum::<usize>() > HELD_BYTES
                {
                    self.write_held(self.held.len())?;
                }
                step(&self.progress)
            }
            Message::Passed { next_offset, end } => {
                if let Some(hw) = end {
                    self.write_held(self.held.len())?;
                    self.partition.pass_end(&hw);
                }
                if self.held.is_empty() && self.applied.next_offset.is_some() {
                    self.applied.next_offset = self.applied.next_offset.max(Some(next_offset));
                    self.round_began.get_or_insert_with(Instant::now);
                }
                self.commit_if_due(false)
            }
            Message::Drain(_answer) => self.commit().map(drop),
        }
    }

    fn write_held(&mut self, count: usize) -> Result<()> {
        let rest = self.held.split_off(count);
        for record in std::mem::replace(&mut self.held, rest) {
            if !self.partition.is_applied(&record).map_err(position_lost)? {
                self.write(&record)?;
            }
        }
        self.applier.lake.limit_memory()
    }

    fn write(&mut self, record: &LogRecord) -> Result<()> {
        let LogRecord { from, offset, key, value, headers, .. } = record;
        let foreign = || {
            not_a_trail(format!(
                "the record at offset {offset} of {from} is not a trail record in the default format"
            ))
        };
        if self.applied.next_offset.is_none() {
            self.applier.lake.state.ledger.begin_at(*offset);
        }
        let event = match ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers) {
            Ok(event) => event,
            Err(_) if self.applied.marks.generation.is_none() => return Err(foreign()),
            Err(error) => {
                self.applier.reject(record, None, bad_record(error.detail))?;
                self.advance(record, hw_header(headers).as_ref());
                return Ok(());
            }
        };
        if event.server() != Some(&from.topic) || !value.as_deref().is_some_and(has_source_text) {
            return Err(foreign());
        }
        if self.partition.is_repeat(&event.hw) {
            self.applier.lake.counts.duplicates += 1;
            self.advance(record, None);
            return Ok(());
        }
        if self.partition.starts_generation(&event.hw) {
            self.applier.forget_descriptions();
        }
        match self.applier.apply(record, &event) {
            Err(error) if error.code == RECORD => {
                if let Err(error) = self.applier.reject(record, event.qualified_table(), error) {
                    // Earlier transactions still commit, unless a part of this one was applied.
                    return self.commit().and(Err(error));
                }
            }
            outcome => outcome?,
        }
        if event.operation == Operation::SnapshotEnd {
            self.early_commit = Instant::now();
        }
        self.advance(record, Some(&event.hw));
        Ok(())
    }

    fn advance(&mut self, record: &LogRecord, hw: Option<&Hw>) {
        if let Some(hw) = hw {
            self.partition.advance(hw, true);
        }
        self.partition.next_offset = Some(record.offset + 1);
        self.applied.advance(record, hw);
        self.newest_timestamp = self.newest_timestamp.max(record.timestamp);
        self.round_began.get_or_insert_with(Instant::now);
    }

    fn commit_if_due(&mut self, is_quiet: bool) -> Result<()> {
        let is_due = self
            .round_began
            .is_some_and(|began| began.elapsed() >= self.applier.lake.settings.interval)
            || is_quiet && Instant::now() >= self.early_commit;
        if is_due && self.commit()? { self.maintain() } else { Ok(()) }
    }

    /// Ends the round. Returns false if there is none, or if a source transaction is open.
    fn commit(&mut self) -> Result<bool> {
        if self.partition.is_open || self.round_began.take().is_none() {
            return Ok(false);
        }
        self.report(Phase::Writing);
        self.applier.flush_reports()?;
        let lake = &mut self.applier.lake;
        lake.commit(&self.applied, self.newest_timestamp, || step(&self.progress))?;
        self.progress.send_modify(|progress| progress.update(lake));
        // A task that has just started commits whenever it has caught up.
        if self.started.elapsed() >= lake.settings.interval {
            self.early_commit = Instant::now() + lake.settings.interval;
        }
        Ok(true)
    }

    fn maintain(&mut self) -> Result<()> {
        self.report(Phase::Maintaining);
        self.applier.lake.maintain(|| step(&self.progress))?;
        self.progress.send_modify(|progress| progress.update(&self.applier.lake));
        Ok(())
    }

    fn check(&mut self, is_quiet: bool) -> Result<()> {
        let pause = CHECK_INTERVAL.max(self.check_cost * CHECK_PAUSE_FACTOR);
        if self.checked.elapsed() < self.applier.lake.settings.interval.max(pause) {
            return Ok(());
        }
        let began = Instant::now();
        self.report(Phase::Maintaining);
        self.applier.lake.check()?;
        if self.applier.drop_excluded(&self.applied.marks, is_quiet && self.held.is_empty())? {
            self.round_began.get_or_insert_with(Instant::now);
        }
        self.checked = Instant::now();
        self.check_cost = began.elapsed();
        if self.round_began.is_none() { self.maintain() } else { Ok(()) }
    }
}

/// Reports that the writer is making progress. Fails if the task has stopped.
fn step(progress: &watch::Sender<Progress>) -> Result<()> {
    progress.send_modify(|progress| progress.steps += 1);
    if progress.is_closed() { Err(interrupted("the task has stopped")) } else { Ok(()) }
}
