//! The clocks of the database: SCN and time.

use std::collections::BTreeMap;

use highwater_oracle::Scn;

use crate::random::Random;

/// 2026-01-05 08:00:00 UTC, in milliseconds since 1970.
const FIRST_TIME_MS: i64 = 1_767_600_000_000;

/// The SCN and the time of day. Both only increase, and redo records of the same moment share an
/// SCN.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    scn: u64,
    time_ms: i64,
    /// The SCN at the beginning of each second that was seen.
    seconds: BTreeMap<i64, u64>,
}

impl Clock {
    pub(crate) fn new(scn: u64) -> Self {
        let mut clock = Self { scn, time_ms: FIRST_TIME_MS, seconds: BTreeMap::new() };
        clock.note();
        clock
    }

    /// Returns `CURRENT_SCN`.
    pub(crate) const fn scn(&self) -> Scn {
        Scn(self.scn)
    }

    /// Returns the time in microseconds since 1970, in whole seconds because LogMiner's `TIMESTAMP`
    /// is a DATE.
    pub(crate) const fn time_us(&self) -> i64 {
        self.time_ms.div_euclid(1000) * 1_000_000
    }

    /// Implements `TIMESTAMP_TO_SCN`. Returns `None` for a time before the first redo, and the
    /// current SCN for a future time.
    pub(crate) fn scn_at(&self, time_us: i64) -> Option<Scn> {
        if time_us > self.time_us() {
            return Some(self.scn());
        }
        self.seconds.range(..=time_us).next_back().map(|(_, scn)| Scn(*scn))
    }

    fn note(&mut self) {
        self.seconds.entry(self.time_us()).or_insert(self.scn);
    }

    /// Advances the time randomly between two actions.
    pub(crate) fn pass(&mut self, random: &mut Random) {
        self.time_ms = self.time_ms.saturating_add_unsigned(random.between(1, 400));
        if random.one_in(4) {
            self.scn += random.between(1, 3);
        }
        self.note();
    }

    /// Advances the time by a fixed amount, and the SCN by one.
    pub(crate) fn wait(&mut self, milliseconds: i64) {
        self.time_ms += milliseconds;
        self.advance();
        self.note();
    }

    /// Returns the SCN for a new redo record, which is often that of the previous record.
    pub(crate) fn tick(&mut self, random: &mut Random) -> Scn {
        if !random.one_in(3) {
            self.scn += random.between(1, 3);
        }
        self.scn()
    }

    /// Advances to an SCN that no record has yet.
    pub(crate) const fn advance(&mut self) -> Scn {
        self.scn += 1;
        self.scn()
    }

    /// Advances past `scn`, as an instance does when it reads a block that another has changed.
    pub(crate) fn pass_scn(&mut self, scn: Scn) {
        self.scn = self.scn.max(scn.0 + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scn_never_decreases_and_has_ties() {
        let (mut clock, mut random) = (Clock::new(4_710_000), Random::new(3));
        let scns: Vec<_> = (0..100).map(|_| clock.tick(&mut random)).collect();
        assert!(scns.is_sorted());
        assert!(scns.windows(2).any(|pair| pair[0] == pair[1]));
        assert!(clock.advance() > scns[99]);
    }

    #[test]
    fn times_are_whole_seconds() {
        let (mut clock, mut random) = (Clock::new(4_710_000), Random::new(3));
        for _ in 0..100 {
            let before = clock.time_us();
            clock.pass(&mut random);
            assert_eq!(clock.time_us() % 1_000_000, 0);
            assert!(clock.time_us() >= before);
        }
    }
}
