//! Manual edits of a stored offset, and the expected delivery after each.

use highwater_connector::{OffsetChange, OffsetDecision, SourceOffset};
use highwater_oracle::Scn;
use highwater_oracle::mining::MiningSettings;
use highwater_oracle::position::{Available, judge};
use highwater_oracle_sim::Simulation;

/// The purpose of an operator's edit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Intent {
    /// Mine again from an earlier SCN, without delivering duplicates.
    MineAgain,
    /// Mine again from an earlier SCN and clear the last commit, so that later commits are
    /// delivered again.
    DeliverAgain,
    /// Skip the changes before a later SCN.
    SkipForward,
}

/// An offset edit that is applied after the first stop.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edit {
    pub(crate) intent: Intent,
    /// The distance by which the test moves the offset's SCN, as a percentage of the largest
    /// possible move.
    pub(crate) reach: u64,
}

/// An edit that was applied.
#[derive(Clone, Debug)]
pub(crate) struct Edited {
    pub(crate) intent: Intent,
    /// The SCN that the operator gave.
    pub(crate) scn: Scn,
    /// The offset that was stored.
    pub(crate) offset: SourceOffset,
    /// Number of acknowledged log records at the time of the edit.
    pub(crate) stored: usize,
    /// Index of the first log record after the edit.
    pub(crate) begins: usize,
}

impl Edit {
    /// Chooses the SCN to which the offset is moved. A backward move goes no further than `began`,
    /// the SCN of the first start. A forward move runs more database actions and skips them.
    pub(crate) fn scn(self, current: &SourceOffset, began: Scn, simulation: &Simulation) -> Scn {
        if self.intent == Intent::SkipForward {
            simulation.run(self.reach);
            while simulation.has_commit_now() {
                simulation.step();
            }
            return simulation.scn();
        }
        let resume = current.number("resume_scn").unwrap().unsigned_abs();
        Scn(resume - resume.saturating_sub(began.0) * self.reach / 100)
    }

    /// Returns the offset that the connector's offset check accepts for this edit.
    pub(crate) fn checked(
        self,
        current: SourceOffset,
        scn: Scn,
        simulation: &Simulation,
    ) -> SourceOffset {
        let mut wanted = current.clone();
        wanted.0.retain(|field, _| !field.starts_with("resume_"));
        wanted.set("resume_scn", scn.0);
        if self.intent == Intent::DeliverAgain {
            wanted.0.retain(|field, _| !field.starts_with("last_commit_"));
            wanted.set("event_index", 0);
        }
        let allow_skip = self.intent == Intent::SkipForward;
        let change = OffsetChange { current: Some(current), wanted: Some(wanted), allow_skip };
        let mining = MiningSettings { is_rac_enabled: true, ..MiningSettings::default() };
        match judge(&change, &Available::ask(&mut simulation.session(), &mining).unwrap()) {
            OffsetDecision::Accepted(offset) => offset.unwrap(),
            refused => panic!("{refused:?} of {change:?}"),
        }
    }
}
