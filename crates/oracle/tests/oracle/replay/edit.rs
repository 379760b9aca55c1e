//! The edits of a stored offset that an operator makes by hand, and what is owed after each.

use highwater_connector::{OffsetChange, OffsetVerdict, SourceOffset};
use highwater_oracle::Scn;
use highwater_oracle::mining::MiningSettings;
use highwater_oracle::position::{Available, judge};
use highwater_oracle_sim::Simulation;

/// What an operator wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Intent {
    /// Redo is read again from an earlier SCN; nothing comes twice.
    MineAgain,
    /// The same without the last commit: what was committed since comes again.
    DeliverAgain,
    /// What lies before a later SCN is left out.
    SkipForward,
}

/// An edit behind the first stop.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edit {
    pub(crate) intent: Intent,
    /// How far it goes, in percent of how far it can.
    pub(crate) reach: u64,
}

/// An edit that was made.
#[derive(Clone, Debug)]
pub(crate) struct Edited {
    pub(crate) intent: Intent,
    /// The SCN that the operator gave.
    pub(crate) scn: Scn,
    /// What was stored for it.
    pub(crate) offset: SourceOffset,
    /// Up to where the log was acknowledged then.
    pub(crate) stored: usize,
    /// Where the records behind it begin in the log.
    pub(crate) begins: usize,
}

impl Edit {
    /// The SCN that is given: back as far as the first start, or forward into what the database does meanwhile.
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

    /// What the connector's check stores for it.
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
            OffsetVerdict::Accepted(offset) => offset.unwrap(),
            refused => panic!("{refused:?} of {change:?}"),
        }
    }
}
