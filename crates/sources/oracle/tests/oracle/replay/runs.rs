//! Runs an engine against one simulated database, with stops and restarts.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_connector::{Position, RecordKind, SourceOffset, SourceRecord, TableDescription};
use highwater_oracle::engine::{Engine, EngineStart, JournalTopic, Stopped, Turn};
use highwater_oracle::outlet::{Closed, RecordOutput};
use highwater_oracle::transaction::journal_record::JournalRecord;
use highwater_oracle::{Code, OracleError, Scn};
use highwater_oracle_sim::{DdlStatement, FaultPlan, Simulation, SimulationSettings};

use crate::replay::edit::{Edit, Edited, Intent};
use crate::replay::settings;
use crate::replay::wire::{Served, Wire};

/// A point at which the engine is stopped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stop {
    /// Number of records that the engine emits before this stop.
    pub(crate) records: usize,
    /// Percentage of the records emitted before this stop that are acknowledged.
    pub(crate) acknowledged: u8,
    /// The unacknowledged records that never reach the log.
    pub(crate) lost: Lost,
}

/// The topics whose in-flight records are lost at a stop. Each topic loses them independently.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lost {
    Nothing,
    Journal,
    Others,
}

impl Lost {
    fn has(self, record: &SourceRecord) -> bool {
        match self {
            Self::Nothing => false,
            Self::Journal => &*record.topic == JOURNAL,
            Self::Others => &*record.topic != JOURNAL,
        }
    }
}

const JOURNAL: &str = "shop.cdc.txjournal";

/// The delivery guarantee, which determines how records and positions are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    /// Records are stored first, and positions later.
    AtLeastOnce,
    /// Records and positions are stored in one Kafka transaction, which ends at a source commit.
    ExactlyOnce,
}

/// The rule for which open transactions a test writes to the journal topic.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Long {
    None,
    /// Transactions with more than this many unjournaled changes.
    Above(u64),
    All,
}

/// The data that the engine reads from the database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reads {
    Redo,
    /// Redo and a snapshot.
    Tables,
    /// Redo, a snapshot, and LOB values that are missing from the redo.
    TablesAndLobs,
}

/// The parameters of one test history.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) settings: SimulationSettings,
    /// The size of the simulated workload. The database runs a quarter of this number of actions
    /// before the engine first starts, and about twice this number in total.
    pub(crate) actions: u64,
    /// Number of database actions between two iterations of the engine's loop.
    pub(crate) pace: u64,
    pub(crate) stops: Vec<Stop>,
    pub(crate) delivery: Delivery,
    /// If set, one in this many database calls fails while an engine runs.
    pub(crate) faults: Option<u64>,
    /// The transactions that are journaled.
    pub(crate) journal: Long,
    pub(crate) edit: Option<Edit>,
    pub(crate) reads: Reads,
    /// The protocol server to connect through. With `None`, the engine calls the simulation
    /// directly.
    pub(crate) wire: Option<Wire>,
}

/// Transient errors, after which the task is restarted.
const TRANSIENT_CODES: [Code; 3] =
    [Code::TransientDatabase, Code::MiningStepRetry, Code::MiningStalled];
/// Maximum number of starts, including restarts after transient errors.
const MORE_STARTS: usize = 60;

/// Number of idle iterations of the engine's loop after which the run is complete. An engine that
/// keeps retrying a mining step has failed by then.
const QUIET: u32 = 30;

/// Number of engine loop iterations for which faults are still injected after the last database
/// action. Endless faults would prevent the run from finishing.
const DISTURBED: u32 = 12;

/// Maximum number of engine loop iterations after the last database action. An engine that needs
/// more is considered stuck.
const MOST_TURNS: u32 = 5_000;

/// The result of running a plan.
pub(crate) struct Run {
    pub(crate) simulation: Simulation,
    pub(crate) served: Option<Served>,
    /// The SCN of the first start.
    pub(crate) began: Scn,
    pub(crate) edited: Option<Edited>,
    /// All records in the log, in order.
    pub(crate) log: Vec<SourceRecord>,
    /// The restarts of the engine during this run.
    pub(crate) starts: Vec<Restart>,
    /// The offset that the first start stored.
    first: Option<SourceOffset>,
    /// The engine's fatal error, if any.
    pub(crate) failure: Option<OracleError>,
    /// Number of transactions that starts restored from the journal.
    pub(crate) restored: usize,
    /// Number of open transactions in the journal at the end, as reported by the engine.
    pub(crate) journaled: usize,
}

/// A restart of the engine during a test run.
#[derive(Clone, Debug)]
pub(crate) struct Restart {
    /// The index ranges of the delivered records that were acknowledged at this restart, and so
    /// must not be delivered again.
    pub(crate) covered: Vec<Range<usize>>,
    /// Index of the first log record written after the restart.
    pub(crate) begins: usize,
}

/// A record output that accepts the engine's records until the planned stop.
#[derive(Clone)]
struct LimitedCollector {
    log: Arc<Mutex<Vec<SourceRecord>>>,
    left: Arc<Mutex<usize>>,
    /// The rule for how many of this run's records count as stored.
    storing: StoragePolicy,
}

/// The rule that determines how many records of one engine run count as stored when the engine
/// stops.
#[derive(Clone, Copy)]
struct StoragePolicy {
    /// Index of the run's first record in the log.
    begins: usize,
    /// Percentage of the run's records that are acknowledged.
    acknowledged: u8,
    delivery: Delivery,
}

impl StoragePolicy {
    /// Returns the number of records at the start of `log` that count as stored. With exactly-once
    /// delivery, the count is rounded down to a transaction boundary.
    fn end(self, log: &[SourceRecord]) -> usize {
        let Self { begins, acknowledged, delivery } = self;
        let stored = begins + (log.len() - begins) * usize::from(acknowledged) / 100;
        if delivery == Delivery::AtLeastOnce {
            return stored;
        }
        let own = log.get(begins..stored).unwrap_or_default();
        begins + own.iter().rposition(|record| record.boundary).map_or(0, |at| at + 1)
    }
}

/// The journal topic's content at a start.
pub(crate) struct Journal(pub(crate) Vec<JournalRecord>);

impl JournalTopic for Journal {
    fn read(&self, take: &mut (dyn FnMut(u64, JournalRecord) + Send)) -> Result<(), OracleError> {
        (0..).zip(&self.0).for_each(|(offset, record)| take(offset, record.clone()));
        Ok(())
    }
}

impl RecordOutput for LimitedCollector {
    fn put(&mut self, records: &mut Vec<SourceRecord>) -> Result<(), Closed> {
        let (mut log, mut left) = (self.log.lock().unwrap(), self.left.lock().unwrap());
        for record in records.drain(..) {
            *left = left.checked_sub(1).ok_or(Closed)?;
            log.push(record);
        }
        Ok(())
    }

    fn idle(&mut self, _: Arc<dyn Position>) -> Result<(), Closed> {
        Ok(())
    }

    fn stored(&mut self) -> Option<SourceOffset> {
        let log = self.log.lock().unwrap();
        let end = self.storing.end(&log);
        let own = log.get(self.storing.begins..end).unwrap_or_default();
        own.last().map(|last| last.position.offset())
    }

    fn wait(&mut self, _: Duration) -> Result<(), Closed> {
        Ok(())
    }
}

impl Run {
    pub(crate) fn of(plan: &Plan) -> Self {
        let simulation = Simulation::at(plan.settings.clone(), plan.actions / 4);
        // Reading CURRENT_SCN of a real database takes a new SCN, which no commit has had.
        while simulation.has_commit_now() {
            simulation.step();
        }
        let mut run = Self {
            began: simulation.scn(),
            served: plan.wire.as_ref().map(|wire| Served::new(&simulation, wire)),
            simulation,
            edited: None,
            log: Vec::new(),
            starts: Vec::new(),
            first: None,
            failure: None,
            restored: 0,
            journaled: 0,
        };
        run.live_all(plan);
        run
    }

    fn live_all(&mut self, plan: &Plan) {
        let mut covered: Vec<Range<usize>> = Vec::new();
        let mut stops: Vec<Option<Stop>> = plan.stops.iter().copied().map(Some).collect();
        stops.push(None);
        let mut nth = 0;
        while let Some(stop) = stops.get(nth).copied() {
            nth += 1;
            let begins = self.log.len();
            if self.first.is_some() {
                self.starts.push(Restart { covered: covered.clone(), begins });
            }
            let stored = covered.last().map_or(0, |last| last.end);
            let acknowledged = stop.map_or(100, |stop| stop.acknowledged);
            let storing = StoragePolicy { begins, acknowledged, delivery: plan.delivery };
            let records = stop.map_or(usize::MAX, |stop| stop.records);
            let failure = self.live(plan, stored, records, storing);
            if let Some(failure) = failure {
                let is_passing =
                    TRANSIENT_CODES.contains(&failure.code) && stops.len() < MORE_STARTS;
                if !is_passing {
                    self.failure = Some(failure);
                    return;
                }
                if nth == stops.len() {
                    stops.push(None);
                }
            }
            let stored = storing.end(&self.log);
            match plan.delivery {
                Delivery::ExactlyOnce => self.log.truncate(stored),
                Delivery::AtLeastOnce => {
                    let lost = stop.map_or(Lost::Nothing, |stop| stop.lost);
                    let rest = self.log.split_off(stored);
                    self.log.extend(rest.into_iter().filter(|record| !lost.has(record)));
                }
            }
            if stored > begins {
                covered.push(begins..stored);
            }
            if let Some(edit) = plan.edit.filter(|_| nth == 1 && stop.is_some()) {
                self.edit(edit, stored);
                if edit.intent == Intent::DeliverAgain {
                    covered.iter_mut().for_each(|range| range.start = range.end);
                }
            }
        }
    }

    fn edit(&mut self, edit: Edit, stored: usize) {
        let Some(current) = self.offset(stored) else { return };
        let scn = edit.scn(&current, self.began, &self.simulation);
        let offset = edit.checked(current, scn, &self.simulation);
        let begins = self.log.len();
        self.edited = Some(Edited { intent: edit.intent, scn, offset, stored, begins });
    }

    /// Runs the engine once. Returns the error that ended the run, if any.
    fn live(
        &mut self,
        plan: &Plan,
        stored: usize,
        records: usize,
        storing: StoragePolicy,
    ) -> Option<OracleError> {
        let folder = tempfile::tempdir().unwrap();
        let journal = Journal(journal(&self.log));
        let (offset, tables) = (self.offset(stored), descriptions(&self.log));
        let start = EngineStart { offset, tables, last_signal: None };
        let outlet = LimitedCollector {
            storing,
            log: Arc::new(Mutex::new(std::mem::take(&mut self.log))),
            left: Arc::new(Mutex::new(records)),
        };
        let mut settings = settings::engine(folder.path(), plan.settings.threads, plan.journal);
        settings::reading(&mut settings, plan.reads);
        let session = match &self.served {
            Some(served) => served.session(),
            None => Ok(Box::new(self.simulation.session()) as _),
        };
        let opened =
            session.and_then(|it| Engine::open(settings, it, start, &journal, outlet.clone()));
        let ended = opened.and_then(|engine| {
            self.restored += engine.progress().journaled_transactions;
            self.first.get_or_insert_with(|| engine.position());
            let seed = plan.settings.seed.wrapping_add(self.starts.len() as u64);
            let faults = plan.faults.map(|one_in| FaultPlan::recoverable(seed, one_in));
            self.simulation.plan_faults(faults);
            self.turn(engine, plan, records == usize::MAX)
        });
        let ended = ended.map(|journaled| self.journaled = journaled);
        self.simulation.plan_faults(None);
        self.log = std::mem::take(&mut *outlet.log.lock().unwrap());
        match ended {
            Err(Stopped::Failed(error)) => Some(error),
            _ => None,
        }
    }

    /// Runs the engine's loop while the simulated database executes its workload. The last engine
    /// run continues until the engine is idle. Returns the number of open transactions in the
    /// journal.
    fn turn(
        &self,
        mut engine: Engine<LimitedCollector>,
        plan: &Plan,
        is_last: bool,
    ) -> Result<usize, Stopped> {
        let (mut quiet, mut at_end) = (0, 0);
        while quiet < QUIET {
            let left = (plan.actions * 2).saturating_sub(self.simulation.actions());
            let end = if is_last { left } else { left.min(plan.actions / 3) };
            self.simulation.run(plan.pace.min(end));
            while end == 0 && !self.is_readable(plan) {
                self.simulation.step();
            }
            at_end += u32::from(left == 0);
            assert!(
                at_end < MOST_TURNS,
                "the engine never comes to rest: {:?}\n{plan:?}",
                engine.progress()
            );
            if at_end > DISTURBED {
                self.simulation.calm();
            }
            match engine.turn()? {
                Turn::Idle if left == 0 => quiet += 1,
                Turn::Moved | Turn::Idle => quiet = 0,
            }
            if end == 0 && !is_last {
                break;
            }
        }
        Ok(engine.progress().journaled_transactions)
    }

    /// Returns true if the simulated workload may stop at the current SCN.
    ///
    /// A test that reads tables must not stop at a DDL statement, because Oracle cannot read a
    /// table as of an SCN before its last DDL.
    fn is_readable(&self, plan: &Plan) -> bool {
        let is_now = |ddl: &DdlStatement| ddl.at.scn == self.simulation.scn();
        self.simulation.is_readable()
            && (plan.reads == Reads::Redo || !self.simulation.definitions().iter().any(is_now))
    }

    /// Returns the stored offset when the first `stored` records are acknowledged.
    fn offset(&self, stored: usize) -> Option<SourceOffset> {
        if let Some(edited) = self.edited.as_ref().filter(|edited| edited.stored == stored) {
            return Some(edited.offset.clone());
        }
        let last = stored.checked_sub(1).and_then(|last| self.log.get(last));
        let offset = last.map(|last| last.position.offset()).or_else(|| self.first.clone())?;
        let text = serde_json::to_string(&offset).unwrap();
        serde_json::from_str(&text).unwrap()
    }
}

/// Returns all table descriptions in the log.
pub(crate) fn descriptions(log: &[SourceRecord]) -> Vec<TableDescription> {
    let records = log.iter().filter(|record| record.kind == RecordKind::TableDescription);
    records.map(|record| serde_json::from_slice(record.value.as_ref().unwrap()).unwrap()).collect()
}

/// Returns all journal records in the log.
pub(crate) fn journal(log: &[SourceRecord]) -> Vec<JournalRecord> {
    let own = log.iter().filter(|record| &*record.topic == JOURNAL);
    let bytes = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map(|bytes| bytes.to_vec());
    let record = |record: &SourceRecord| JournalRecord {
        key: bytes(&record.key).unwrap(),
        value: bytes(&record.value),
    };
    own.map(record).collect()
}
