//! The engine: mines redo step by step, keeps open transactions, and delivers those that commit.
//!
//! It runs on a thread of its own and does one thing after the other. A step is read whole and then
//! applied, so a failure while reading leaves nothing half done; what is asked of the database while a
//! step is applied is asked again until it answers.

mod abandon;
mod commit;
mod ddl;
mod debezium_signals;
mod excluded_columns;
mod heartbeat;
mod journal_restore;
mod journal_writer;
mod lob_reselect;
mod lob_rows;
mod notifications;
mod ops_events;
pub mod output;
mod rows;
mod signals;
mod snapshot_delivery;
mod snapshot_reader;
mod startup;
mod table_check;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_cdc::filter::work_table_notice;
use highwater_connector::SourceRecord;
use thiserror::Error;

use crate::delivery::{Delivery, Output};
use crate::mining::reconnect::Backoff;
use crate::mining::table_filter::{ColumnFilter, TableFilter};
use crate::mining::{Miner, MiningError, MiningSettings, StagedStep, Step};
use crate::position::{OpenBounds, Position, Progress};
use crate::schema::{KeyRules, Layouts};
use crate::session::{ErrorClass, Session, SessionError};
use crate::snapshot::{SnapshotMode, SnapshotSettings};
use crate::transaction::age::AgeLimit;
use crate::transaction::buffer::{Buffer, BufferSettings};
use crate::transaction::journal::{Journal, JournalSettings};
use crate::transaction::lob::assembler::{LobAssembler, LobSettings};
use crate::transaction::orphans::{OrphanSettings, OrphanWatch};
use crate::{OracleError, Scn, TableName, TransactionKey};
use output::{Closed, Outlet};

pub use journal_restore::JournalTopic;
pub(crate) use signals::SignalTopic;
pub use startup::EngineStart;
pub use table_check::{is_too_long_for_logminer, is_unsupported};

/// How an engine works.
#[derive(Clone, Debug)]
pub struct EngineSettings {
    /// How redo is mined.
    pub mining: MiningSettings,
    /// How much open transactions may hold.
    pub buffer: BufferSettings,
    /// How large objects are handled.
    pub lobs: LobSettings,
    /// How tables are read.
    pub snapshot: SnapshotSettings,
    /// How keys are chosen.
    pub keys: KeyRules,
    /// Which tables are captured.
    pub tables: TableFilter,
    /// Which columns are left out.
    pub columns: ColumnFilter,
    /// How long transactions may be open.
    pub age: AgeLimit,
    /// When orphans are looked for.
    pub orphans: OrphanSettings,
    /// Which transactions are journaled.
    pub journal: JournalSettings,
    /// How records are made.
    pub output: Output,
    /// How long nothing may be delivered before a heartbeat is (`cdc.heartbeat.interval.ms`); `None`
    /// for none.
    pub heartbeat_interval: Option<Duration>,
}

/// Why an engine does not go on.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Stopped {
    /// An error that a person or a restart has to cure.
    #[error(transparent)]
    Failed(#[from] OracleError),
    /// The task was stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

/// What a turn of the engine did.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// A step was applied; more redo may be there.
    Moved,
    /// There was nothing to read, or it cannot be read now: wait a little.
    Idle,
}

/// How far an engine is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EngineProgress {
    /// First SCN that was not read.
    pub mined_to: Scn,
    /// The least SCN that a restart reads from, once what was delivered is safe.
    pub resume: Scn,
    /// Open transactions with captured changes.
    pub open_transactions: usize,
    /// How many of them are in the journal.
    pub journaled_transactions: usize,
    /// What they take in memory, bytes.
    pub buffered_bytes: u64,
    /// What they take on disk, bytes.
    pub spilled_bytes: u64,
    /// Whether the database cannot be asked now.
    pub is_lost: bool,
    /// Whether any table is captured.
    pub has_tables: bool,
    /// A snapshot that is not complete, in a sentence.
    pub snapshot: Option<String>,
    /// Problems that do not stop the task.
    pub warnings: Vec<String>,
}

/// Mines one database and puts what commits into an outlet.
pub struct Engine<O> {
    settings: EngineSettings,
    session: Box<dyn Session>,
    miner: Miner,
    layouts: Layouts,
    buffer: Buffer,
    lobs: LobAssembler,
    withholding: excluded_columns::Withholding,
    orphans: OrphanWatch,
    journal: Journal,
    snapshots: snapshot_reader::Snapshots,
    /// The dictionary shows a DDL on this table that the redo must contain before this SCN.
    awaited_ddl: Option<(Arc<TableName>, Scn)>,
    /// Dictionary layouts that differ from the current version, each with the SCN by which its DDL is due.
    pending_layouts: BTreeMap<TableName, (crate::TableLayout, Scn)>,
    progress: Progress,
    /// What was stored last, as far as it is known.
    stored: Position,
    delivery: Delivery,
    outlet: O,
    /// Made, and not put into the outlet so far.
    records: Vec<SourceRecord>,
    /// Set while a transaction is delivered: the reports that wait for its end.
    deferred: Option<Vec<SourceRecord>>,
    /// The rows that the running snapshot has delivered since the start, by table.
    scanned: BTreeMap<String, usize>,
    /// The problems of captured tables and of settings, by their subject.
    warnings: BTreeMap<String, String>,
    put: LastPut,
    /// When something was delivered last.
    said: Instant,
    backoff: Backoff,
    /// Since when the database is lost.
    lost: Option<Instant>,
    /// Tables whose rows in the present step have an earlier layout than the dictionary's.
    lagging: BTreeSet<TableName>,
}

/// Records that are put into the outlet at once, about.
pub(crate) const BATCH: usize = 256;

/// A record of more bytes ends its batch, so that batches are bounded in bytes, too.
const LARGE: usize = 8 << 10;

/// Any source's position, as records carry it.
type RecordPosition = Arc<dyn highwater_connector::Position>;

/// Position of the last record that was put out, and whether a transaction of the log may end with it.
type LastPut = Option<(RecordPosition, bool)>;

impl<O: Outlet> Engine<O> {
    /// Reads one step and applies it, and chunks of a snapshot before it.
    /// After an error the engine is of no use any more: the step may be half
    /// applied, and a new one goes on from the stored position.
    ///
    /// # Errors
    /// See [`Stopped`].
    pub fn turn(&mut self) -> Result<Turn, Stopped> {
        // What is told at the start does not wait for the first step, which may be long.
        self.flush()?;
        self.read_chunks()?;
        let read = self.read();
        if matches!(read, Ok(Step::Rows(_) | Step::Idle | Step::Scanned)) {
            self.lost = None;
            self.backoff.reset();
        }
        let turn = match read {
            Ok(Step::Rows(step)) => {
                self.apply(*step)?;
                Turn::Moved
            }
            Ok(Step::Scanned) => Turn::Moved,
            Ok(Step::Idle | Step::Retry(_) | Step::TimedOut | Step::Lagging { .. }) => Turn::Idle,
            Err(MiningError::Session(error)) => {
                self.recover(&error)?;
                Turn::Moved
            }
            Err(MiningError::Stop(error)) => return Err(error.into()),
        };
        let turn = if self.join_chunks()? { Turn::Moved } else { turn };
        self.give_up()?;
        self.keep_journal()?;
        self.beat()?;
        self.flush()?;
        Ok(turn)
    }

    /// Returns true if more work is known to wait, so that the next turn should follow without a pause.
    ///
    /// [`Turn::Moved`] alone does not show that: the SCN advances with every query of `CURRENT_SCN` and
    /// with changes to uncaptured tables, so a real database always has a new range to mine.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.miner.is_caught_up() || self.is_reading_chunks()
    }

    /// How far it is.
    pub fn progress(&self) -> EngineProgress {
        EngineProgress {
            mined_to: self.miner.cursor().scn,
            resume: self.progress.resume_scn(),
            open_transactions: self.buffer.len(),
            journaled_transactions: self.journal.len(),
            buffered_bytes: self.buffer.memory_bytes(),
            spilled_bytes: self.buffer.spilled_bytes(),
            is_lost: self.lost.is_some(),
            has_tables: !self.miner.objects().is_empty(),
            snapshot: self.snapshots.progress.explain(),
            warnings: self
                .warnings
                .values()
                .cloned()
                .chain(work_table_notice(self.miner.objects().work_tables()))
                .collect(),
        }
    }

    fn read(&mut self) -> Result<Step, MiningError> {
        if self.settings.snapshot.mode == SnapshotMode::Only {
            return Ok(Step::Idle);
        }
        self.lagging.clear();
        self.miner.limit(self.snapshots.barrier().unwrap_or(Scn::MAX));
        let step = self.miner.step(&mut *self.session, &mut open_keys(&self.buffer, &self.lobs))?;
        let Step::Lagging { tables, .. } = step else { return Ok(step) };
        self.say_replay(&tables);
        self.lagging = tables;
        self.miner.replay(&mut *self.session, &mut open_keys(&self.buffer, &self.lobs))
    }

    fn apply(&mut self, mut step: StagedStep) -> Result<(), Stopped> {
        self.meet_tables()?;
        for row in step.rows.by_ref() {
            self.row(row?)?;
            self.flush_if_full()?;
        }
        self.miner.applied(step);
        self.adopt_overdue_layouts()?;
        let (mined_to, open_transactions) = (self.miner.cursor().scn.0, self.buffer.len());
        tracing::debug!(mined_to, open_transactions, "applied a mining step");
        Ok(())
    }

    /// Asks the database, again and again while it is lost.
    fn ask<T>(
        &mut self,
        mut question: impl FnMut(&mut dyn Session) -> Result<T, SessionError>,
    ) -> Result<T, Stopped> {
        loop {
            match question(&mut *self.session) {
                Ok(answer) => return Ok(answer),
                Err(error) => self.recover(&error)?,
            }
        }
    }

    /// Waits and connects again, after an error that this may cure.
    fn recover(&mut self, error: &SessionError) -> Result<(), Stopped> {
        if !matches!(error.class, ErrorClass::Transient | ErrorClass::StepRetry) {
            return Err(crate::mining::ora::stop(error).into());
        }
        let lost = *self.lost.get_or_insert_with(Instant::now);
        let pause = self.backoff.next(lost.elapsed(), jitter(lost), error)?;
        tracing::warn!(ora = error.ora, ?pause, "the database is unreachable; reconnecting");
        self.flush()?;
        self.outlet.wait(pause)?;
        match self.miner.reconnect(&mut *self.session) {
            Ok(()) => {
                self.say_reconnected(error, lost.elapsed());
                Ok(())
            }
            Err(MiningError::Session(_)) => Ok(()),
            Err(MiningError::Stop(error)) => Err(error.into()),
        }
    }

    /// Points at or before all open work.
    fn open_work(&self) -> OpenBounds {
        let large =
            self.lobs.open().map(|(_, at)| at).take(rule!("resume.lob_held", usize::MAX => 0));
        let ended = self.journal.open_bounds().take(rule!("journal.ended", usize::MAX => 0));
        self.buffer.open_bounds().chain(large).chain(ended).collect()
    }

    /// The position of a record outside of transactions.
    fn safe(&mut self) -> RecordPosition {
        let open = rule!("heartbeat.open_work", self.open_work() => OpenBounds::default());
        self.progress.safe(&open, self.miner.cursor())
    }

    fn flush(&mut self) -> Result<(), Closed> {
        put(&mut self.outlet, &mut self.records, &mut self.put)
    }

    fn flush_if_full(&mut self) -> Result<(), Closed> {
        // The parts of one change.
        let mut newest = self.records.iter().rev().take(3).map(crate::delivery::value_size);
        let is_full = self.records.len() >= BATCH || newest.any(|size| size > LARGE);
        if is_full { self.flush() } else { Ok(()) }
    }
}

/// Puts all records out, and notes the last one.
fn put<O: Outlet>(
    outlet: &mut O,
    records: &mut Vec<SourceRecord>,
    last_put: &mut LastPut,
) -> Result<(), Closed> {
    let Some(last) = records.last() else { return Ok(()) };
    *last_put = Some((Arc::clone(&last.position), last.boundary));
    outlet.put(records)
}

/// Open transactions, those whose only change waits for its large objects among them.
fn open_keys<'a>(
    buffer: &'a Buffer,
    lobs: &'a LobAssembler,
) -> impl Iterator<Item = TransactionKey> + 'a {
    buffer.entries().map(|entry| entry.key()).chain(lobs.open().map(|(key, _)| key))
}

/// Some number, so that tasks which lost one database do not all come back at once.
fn jitter(since: Instant) -> u32 {
    since.elapsed().subsec_nanos().wrapping_mul(2_654_435_761)
}
