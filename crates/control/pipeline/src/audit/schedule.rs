//! Decides when the audit may use the databases. No I/O.

use std::time::{Duration, Instant};

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_verify::Error;

use super::progress::AuditSpeed;

/// The time between two checks whether a copy or a lag has ended, or a secret has changed. They use
/// no database.
const WAIT: Duration = Duration::from_secs(5);
/// The time between two checks whether a pipeline can be audited.
const OBSTACLE_WAIT: Duration = Duration::from_mins(1);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(15);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(10);
const DEFAULT_INTERVAL: Duration = Duration::from_mins(10);

/// The busy time of a step whose sessions another audit has displaced. A long step earns a long
/// rest, which makes logins rare.
const LONG_STEP: Duration = Duration::from_secs(3);

/// The longest time between two reads of the rows that are known to differ.
const MAX_RECHECK_INTERVAL: Duration = Duration::from_mins(1);

/// One of a pipeline's connectors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The source connector.
    Source,
    /// The sink.
    Sink,
}

/// The reason why a step has not compared anything, or has ended early.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hindrance {
    /// The copy is not expected to be equal at present.
    Waiting(String),
    /// The copy is not expected to be equal with these settings.
    Obstacle(String),
    /// The database of one side has rejected its connector's login, with this message.
    Login(Side, String),
    /// A database or the log has failed. The text can quote rows and secrets.
    Failed(String),
}

impl From<Error> for Hindrance {
    fn from(error: Error) -> Self {
        Self::Failed(error.what)
    }
}

impl From<CommandError> for Hindrance {
    fn from(error: CommandError) -> Self {
        Self::Failed(error.what)
    }
}

/// The sink's `audit.*` settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Pace {
    /// The share of the elapsed time for which the audit may keep the databases busy.
    pub(super) percent: u32,
    pub(super) interval: Duration,
    pub(super) repairs: bool,
}

impl Pace {
    /// Reads validated settings that include their defaults.
    pub(super) fn of(sink: &Settings) -> Self {
        let interval = setting(sink, "audit.interval.ms").parse();
        Self {
            percent: setting(sink, "audit.busy.percent").parse().unwrap_or(1).clamp(1, 100),
            interval: interval.map_or(DEFAULT_INTERVAL, Duration::from_millis),
            repairs: setting(sink, "audit.repair.enabled").trim().eq_ignore_ascii_case("true"),
        }
    }

    /// Returns the busy time for comparing, in a step that has spent `setup` on logging in and
    /// planning. It grows with the budget, which short steps could not use up.
    pub(super) fn step_time(self, setup: Duration, is_displaced: bool) -> Duration {
        let usual = Duration::from_millis(50) * self.percent.max(5);
        let worthwhile = if is_displaced { LONG_STEP } else { worthwhile_after(setup) };
        usual.max(worthwhile).max(setup)
    }

    /// Returns the time for which work may be due without any progress.
    pub(super) fn grace(self) -> Duration {
        (self.interval * 3).clamp(Duration::from_mins(1), Duration::from_mins(30))
    }

    /// Returns the least time between the routine passes of two audits.
    pub(super) fn start_spacing(self) -> Duration {
        self.interval.min(DEFAULT_INTERVAL) / 60
    }

    /// Returns a pace under which only the work is due that cannot wait for its turn any longer.
    pub(super) fn overdue(self) -> Self {
        Self { interval: self.interval + self.interval.min(DEFAULT_INTERVAL) / 2, ..self }
    }

    /// Returns the milliseconds for which sessions wait for work that is not due yet.
    pub(super) fn linger_ms(self) -> i64 {
        i64::try_from(MAX_RECHECK_INTERVAL.min(self.interval / 10).as_millis()).unwrap_or(0)
    }

    pub(super) fn recheck(self) -> Duration {
        self.interval.min(MAX_RECHECK_INTERVAL)
    }
}

/// Returns the least time for comparing that makes `setup` worthwhile.
pub(super) fn worthwhile_after(setup: Duration) -> Duration {
    LONG_STEP.min(setup * 4)
}

/// The time of a sink's next step. It is not stored, because a restart also restarts the connectors.
#[derive(Default)]
pub struct Schedule {
    /// `None` until a step has read the settings.
    pub(super) pace: Option<Pace>,
    pub(super) speed: AuditSpeed,
    /// Whether the source was reading tables at the last step.
    pub(super) awaits_read: bool,
    not_before: Option<Instant>,
    failures: u32,
    hindrance: Option<Hindrance>,
    rejection: Option<RejectedLogin>,
}

/// A login that must not be repeated.
struct RejectedLogin {
    side: Side,
    /// The connector's settings, with the secrets of that time.
    settings: Settings,
    what: String,
}

impl Schedule {
    /// Returns true if a step may begin.
    pub fn allows_step(&self, now: Instant) -> bool {
        self.not_before.is_none_or(|time| now >= time)
    }

    pub(super) fn remaining_rest(&self) -> Duration {
        self.not_before.map_or(Duration::ZERO, |at| at.saturating_duration_since(Instant::now()))
    }

    /// Fails if a login with the same settings has been rejected. It is never repeated on a timer,
    /// because databases lock an account after consecutive failures, however far apart they are.
    pub(super) fn allow_logins(&mut self, settings: &[Settings; 2]) -> Result<(), Hindrance> {
        self.rejection.take_if(|it| it.settings != settings[it.side as usize]);
        self.rejection.as_ref().map_or(Ok(()), |it| Err(Hindrance::Login(it.side, it.what.clone())))
    }

    pub(super) fn note_rejection(&mut self, side: Side, settings: &Settings, what: &str) {
        self.rejection =
            Some(RejectedLogin { side, settings: settings.clone(), what: what.to_owned() });
    }

    /// Allows one more login, because a connector has restarted and so has logged in again.
    pub fn note_restart(&mut self, side: Side) {
        self.rejection.take_if(|rejection| rejection.side == side);
    }

    /// Returns the reason why the last step ended early.
    pub const fn hindrance(&self) -> Option<&Hindrance> {
        self.hindrance.as_ref()
    }

    /// Records a step that kept the connections busy for this time.
    pub(super) fn note_step(&mut self, busy: Duration, hindrance: Option<Hindrance>, now: Instant) {
        // After this rest, the busy time is `percent` percent of the elapsed time.
        let percent = self.pace.map_or(1, |pace| pace.percent);
        let rest = busy * (100 - percent) / percent;

        let has_failed = matches!(hindrance, Some(Hindrance::Failed(_)));
        let wait = match hindrance {
            None => Duration::ZERO,
            Some(Hindrance::Waiting(_) | Hindrance::Login(..)) => {
                self.pace.map_or(WAIT, |pace| pace.interval.min(WAIT))
            }
            Some(Hindrance::Obstacle(_)) => OBSTACLE_WAIT,
            Some(Hindrance::Failed(_)) => {
                MAX_RETRY_DELAY.min(FIRST_RETRY_DELAY * (1 << self.failures.min(8)))
            }
        };

        self.failures = if has_failed { self.failures.saturating_add(1) } else { 0 };
        self.not_before = Some(now + rest.max(wait));
        self.hindrance = hindrance;
    }
}

/// The least number of reads of a suspected row after each barrier. Several reads make it unlikely
/// that a row which alternates between two values is always seen in the same two states.
const MIN_READS: u32 = 4;
const MAX_READS: u32 = 40;

/// A series of reads of the rows that are not equal yet.
#[derive(Default)]
pub(super) struct SuspectReads {
    count: u32,
    since_change: u32,
}

impl SuspectReads {
    /// Records a read, and returns the pause before the next one, if any. A changing row is read
    /// often, because it is equal only if the target shows a version that was seen in the source.
    pub(super) fn pause_after(&mut self, is_changing: bool, has_budget: bool) -> Option<Duration> {
        self.count += 1;
        self.since_change = if is_changing { 0 } else { self.since_change + 1 };
        let is_useful = has_budget && self.since_change < MIN_READS && self.count < MAX_READS;
        let pause = Duration::from_millis(if is_changing { 10 } else { 50 });
        (self.count < MIN_READS || is_useful).then_some(pause)
    }
}

/// Returns the pause between two reads of the suspected rows while the target passes a barrier.
pub(super) const fn watch_pause(is_changing: bool) -> Duration {
    Duration::from_millis(if is_changing { 10 } else { 100 })
}
