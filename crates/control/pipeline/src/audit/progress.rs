//! Follows the pass over all tables: its order, coverage and expected end, and the time at which the
//! audit counts as stalled. No I/O.
//!
//! The code calls that pass a round. It ends when each table has ended a pass of its own, or when
//! nothing is due. Small tables can have several passes while a large one has its first.

use std::time::Duration;

use highwater_pipeline_traits::kind::Settings;
use serde::{Deserialize, Serialize};

use super::ledger::{Gap, PassOutcome, TableLedger};
use super::schedule::Pace;
use super::{Hindrance, Ledger, Schedule};

/// The rows of a full range.
pub(super) const RANGE_ROWS: u64 = 10_000;

/// The weight that earlier measurements keep when a new one arrives.
const DECAY: f64 = 0.9;

/// The stored progress. Times are Unix milliseconds.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct AuditProgress {
    round_began_at: Option<i64>,
    pub(super) advanced_at: Option<i64>,
    pub(super) expected_end: Option<i64>,
    pub(super) stalls_at: Option<i64>,
}

/// A moving average of the seconds that a unit of work takes.
#[derive(Default)]
struct UnitCost {
    seconds: f64,
    units: f64,
}

impl UnitCost {
    fn add(&mut self, time: Duration, units: f64) {
        self.seconds = self.seconds.mul_add(DECAY, time.as_secs_f64());
        self.units = self.units.mul_add(DECAY, units);
    }

    fn of(&self, units: f64) -> Option<f64> {
        (self.units > 0.0).then(|| self.seconds / self.units * units)
    }
}

/// The recent speed of an audit.
#[derive(Default)]
pub(super) struct AuditSpeed {
    /// The busy time for a small table, which hardly depends on its rows.
    small_table: UnitCost,
    /// The busy time for a row of a large table.
    row: UnitCost,
    /// The elapsed time for each busy second that has served the round.
    useful_second: UnitCost,
    /// The busy time that has served the round since the last cycle was recorded.
    useful: Duration,
}

impl AuditSpeed {
    /// Records work on a table that the round needs.
    pub(super) fn note_visit(&mut self, table: &TableLedger, rows: u64, busy: Duration) {
        if table.is_small() {
            self.small_table.add(busy, 1.0);
        } else {
            self.row.add(busy, rows as f64);
        }
        self.useful += busy;
    }

    /// Records the time from the start of a step to that of the next.
    pub(super) fn note_cycle(&mut self, elapsed: Duration) {
        self.useful_second.add(elapsed, std::mem::take(&mut self.useful).as_secs_f64());
    }

    fn time_for<'a>(&self, tables: impl Iterator<Item = &'a TableLedger>) -> Option<Duration> {
        let busy = |table: &TableLedger| {
            let by_rows = self.row.of(table.remaining() as f64);
            if table.is_small() { self.small_table.of(1.0).or(by_rows) } else { by_rows }
        };
        let busy = tables.map(busy).sum::<Option<f64>>()?;
        Duration::try_from_secs_f64(self.useful_second.of(busy)?).ok()
    }
}

impl TableLedger {
    /// Returns the estimated rows. A pass that outgrows the statistics always has some left.
    fn size(&self) -> u64 {
        self.rows.max(self.compared() + self.compared() / 20 + 1)
    }

    fn remaining(&self) -> u64 {
        self.size() - self.compared()
    }

    fn is_small(&self) -> bool {
        self.size() < RANGE_ROWS
    }
}

fn after(now: i64, time: Duration) -> i64 {
    now.saturating_add(i64::try_from(time.as_millis()).unwrap_or(i64::MAX))
}

impl Ledger {
    /// Returns true if the round still needs this table.
    pub(super) fn is_pending(&self, table: &TableLedger) -> bool {
        !table.is_left_out()
            && (table.ended_at.is_none() || table.ended_at < self.progress.round_began_at)
    }

    fn pending(&self) -> impl Iterator<Item = &TableLedger> {
        self.tables.values().filter(|table| self.is_pending(table))
    }

    /// Begins a round, unless one is running or no table is due.
    pub(super) fn begin_round(&mut self, pace: Pace, now: i64) {
        // The clock may have been set back.
        let has_begun = self.progress.round_began_at.is_some_and(|at| at <= now);
        let is_running = has_begun && self.pending().next().is_some();
        if !is_running && self.tables.values().any(|table| table.is_scan_due(pace, now)) {
            self.progress.round_began_at = Some(now);
        }
    }

    /// Returns the round's table that would have the least coverage after one more range. Large
    /// tables thus get time in proportion to their rows, and come before the small ones.
    pub(super) fn next_by_size(&self, pace: Pace, now: i64) -> Option<String> {
        let next_coverage =
            |table: &TableLedger| (table.compared() + RANGE_ROWS) as f64 / table.size() as f64;
        let due =
            self.tables.iter().filter(|(_, it)| self.is_pending(it) && it.is_scan_due(pace, now));
        let (name, _) =
            due.min_by(|left, right| next_coverage(left.1).total_cmp(&next_coverage(right.1)))?;
        Some(name.clone())
    }

    /// Returns the share of the comparable rows that the round has compared.
    pub(super) fn coverage(&self) -> Option<f64> {
        let mut total = 0.0;
        let mut covered = 0.0;
        for table in self.tables.values().filter(|table| !table.is_left_out()) {
            let rows = match table.gap {
                _ if self.is_pending(table) || table.is_held() => table.compared(),
                Some(Gap::Failed) => 0,
                _ => table.size(),
            };
            if table.gap != Some(Gap::Incomparable) {
                total += table.size() as f64;
                covered += rows as f64;
            }
        }
        // Rounding down keeps an unfinished round below 1.
        (total > 0.0).then(|| (covered / total * 1e4).floor() / 1e4)
    }

    /// Records the end of a step that began at `began_at`, and is followed by this `rest`.
    pub(super) fn note_step(
        &mut self,
        schedule: &Schedule,
        rest: Duration,
        began_at: i64,
        now: i64,
    ) {
        let Some(pace) = schedule.pace else { return };
        let is_idle = !self.tables.values().any(|table| table.is_scan_due(pace, now));
        self.progress.expected_end = None;
        if is_idle {
            self.progress.round_began_at = None;
        } else if self.pending().next().is_some() {
            let time = schedule.speed.time_for(self.pending());
            self.progress.expected_end = time.map(|time| after(now, time.max(rest)));
        }

        // The stall deadline moves only if the step has compared something, or had nothing left to do.
        let has_advanced =
            self.progress.advanced_at.is_some_and(|at| (began_at..=now).contains(&at));
        let has_finished = is_idle && schedule.hindrance().is_none() && !self.has_only_failures();
        if has_advanced || has_finished {
            let pause = if is_idle { rest.max(pace.interval) } else { rest };
            self.progress.stalls_at = Some(after(now, pause + pace.grace()));
        }
    }

    fn has_only_failures(&self) -> bool {
        let has_result = |it: &TableLedger| {
            it.difference.is_some() || matches!(it.outcome, PassOutcome::MatchedSince(_))
        };
        self.tables.values().any(|table| table.gap == Some(Gap::Failed))
            && !self.tables.values().any(has_result)
    }
}

/// The state of an audit's connectors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AuditedState {
    /// Both run without lag.
    Running,
    /// A person has paused or stopped one.
    Suspended,
    /// One is behind, or cannot run.
    Delayed,
}

/// Starts the time within which an audit must advance, or stops it while nothing is expected of the
/// audit. Returns true if that has changed the ledger.
pub fn expect_progress(
    ledger: &mut Ledger,
    schedule: &Schedule,
    state: AuditedState,
    sink: &Settings,
    now: i64,
) -> bool {
    let is_first_copy = state == AuditedState::Delayed && ledger.tables.is_empty();
    let is_excused = state == AuditedState::Suspended
        || is_first_copy
        || schedule.awaits_read
        || matches!(schedule.hindrance(), Some(Hindrance::Obstacle(_)));
    // Nothing changes if an excused audit has no deadline, or if any other audit has one.
    if is_excused == ledger.progress.stalls_at.is_none() {
        return false;
    }

    let pace = schedule.pace.unwrap_or_else(|| Pace::of(sink));
    let pause = if ledger.is_due(pace, now) { Duration::ZERO } else { pace.interval };
    let time = pause.max(schedule.remaining_rest()) + pace.grace();
    ledger.progress.stalls_at = (!is_excused).then(|| after(now, time));
    true
}
