//! Fault injection: errors that the simulated database returns on request.

use std::collections::{HashMap, VecDeque};

use highwater_oracle::mining::ora::OraClasses;
use highwater_oracle::{ErrorClass, SessionError};

use crate::quirk::Quirk;
use crate::random::Random;
use crate::settings::SimulationSettings;

/// A session method in which a fault can be injected.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Call {
    /// The `database` method.
    Database,
    /// The `current_scn` method.
    CurrentScn,
    /// The `threads` method.
    Threads,
    /// The `archive_destinations` method.
    ArchiveDestinations,
    /// The `logs` method.
    Logs,
    /// The `start_mining` method.
    StartMining,
    /// The `rows` method.
    Rows,
    /// The `open_transactions` method.
    OpenTransactions,
    /// The `is_alive` method.
    IsAlive,
    /// The `table_objects` method.
    TableObjects,
    /// The `layout` method.
    Layout,
    /// The `scn_at` method.
    ScnAt,
    /// The `table_rows` method.
    TableRows,
    /// The `child_tables` method. It is only counted, and never fails.
    ChildTables,
    /// The `build_dictionary` method.
    BuildDictionary,
    /// The `reconnect` method.
    Reconnect,
}

/// The point at which a call fails.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Moment {
    /// Before any result.
    Before,
    /// After this many rows, or at the end if there are fewer.
    AfterRows(u64),
    /// After all rows.
    AtEnd,
}

/// A seeded plan of random faults.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultPlan {
    /// The random seed.
    pub seed: u64,
    /// One call in this many fails.
    pub one_in: u64,
    /// The ORA codes to choose from.
    pub errors: Vec<u32>,
}

impl FaultPlan {
    /// Returns a plan in which one call in `one_in` fails with an error that the engine must
    /// survive: a lost connection, or a step that must be retried.
    pub fn recoverable(seed: u64, one_in: u64) -> Self {
        Self { seed, one_in, errors: vec![3113, 12_541, 1089, 310, 1289, 1291, 1368] }
    }
}

/// Builds an ORA error with the class that the capture session would assign.
pub fn ora(number: u32, message: &str) -> SessionError {
    let class = match number {
        // This is the session's own cancel, which a driver can distinguish from an external one.
        1013 => ErrorClass::Timeout,
        _ => OraClasses::default().class_of(number),
    };
    SessionError { ora: Some(number), class, message: format!("ORA-{number:05}: {message}") }
}

/// A fault scheduled for the next matching call.
#[derive(Clone, Debug)]
struct Planned {
    call: Call,
    moment: Moment,
    error: SessionError,
}

/// The state of fault injection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults {
    planned: VecDeque<Planned>,
    seeded: Option<(FaultPlan, Random)>,
    /// The generator that selects reads that time out.
    timeouts: Option<Random>,
    /// The generator that selects reads during which logs are switched.
    switches: Option<Random>,
    /// Whether a query of the current SCN advances it.
    pub(crate) advances_scn: bool,
    /// Number of calls of each method.
    pub(crate) calls: HashMap<Call, u64>,
}

/// Database activity that occurs in the middle of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Disturbance {
    /// Number of rows read before the activity.
    pub(crate) after: u64,
    /// Number of log switches that each thread makes.
    pub(crate) switches: u64,
}

impl Faults {
    /// Creates the faults that the enabled quirks require.
    pub(crate) fn new(settings: &SimulationSettings) -> Self {
        let random = |quirk| settings.has(quirk).then(|| Random::new(settings.seed));
        Self {
            timeouts: random(Quirk::TimedOut),
            switches: random(Quirk::LogSwitchInRead),
            ..Self::default()
        }
    }

    /// Draws the disturbance for a new read, if any.
    pub(crate) fn disturbance(&mut self, online_logs: u64) -> Option<Disturbance> {
        let random = self.switches.as_mut()?;
        let switches = if random.one_in(2) { 1 } else { online_logs };
        let after = random.below(30);
        random.one_in(3).then_some(Disturbance { after, switches })
    }

    /// Returns true if reads may be disturbed.
    pub(crate) const fn disturbs(&self) -> bool {
        self.switches.is_some()
    }

    /// Disables all random faults and disturbances.
    pub(crate) fn calm(&mut self) {
        self.switches = None;
        self.timeouts = None;
        self.seeded = None;
    }

    pub(crate) fn plan(&mut self, call: Call, moment: Moment, error: SessionError) {
        self.planned.push_back(Planned { call, moment, error });
    }

    pub(crate) fn seed(&mut self, plan: Option<FaultPlan>) {
        self.seeded = plan.map(|plan| {
            let random = Random::new(plan.seed);
            (plan, random)
        });
    }

    pub(crate) fn count(&mut self, call: Call) {
        *self.calls.entry(call).or_default() += 1;
    }

    /// Returns the moment and error with which a new call must fail, if any.
    pub(crate) fn next(&mut self, call: Call) -> Option<(Moment, SessionError)> {
        self.count(call);
        match self.planned.iter().position(|planned| planned.call == call) {
            Some(place) => {
                self.planned.remove(place).map(|planned| (planned.moment, planned.error))
            }
            None => self.time_out(call).or_else(|| self.draw(call)),
        }
    }

    fn time_out(&mut self, call: Call) -> Option<(Moment, SessionError)> {
        let random = self.timeouts.as_mut().filter(|_| call == Call::Rows)?;
        let moment = Moment::AfterRows(random.below(60));
        let error = || ora(1013, "user requested cancel of current operation");
        random.one_in(4).then(|| (moment, error()))
    }

    fn draw(&mut self, call: Call) -> Option<(Moment, SessionError)> {
        let (plan, random) = self.seeded.as_mut()?;
        if !random.one_in(plan.one_in) {
            return None;
        }
        let number = *random.pick(&plan.errors)?;
        let moment = match (call, random.below(4)) {
            (Call::Rows, 0 | 1) => Moment::AfterRows(random.below(40)),
            (Call::Rows, 2) => Moment::AtEnd,
            _ => Moment::Before,
        };
        Some((moment, ora(number, &format!("planned for {call:?}, {moment:?}"))))
    }
}
