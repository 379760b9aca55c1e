//! Delivers from the SCN that an operator has chosen, although mining starts earlier.
//!
//! Open transactions and unread redo can need an earlier start. The commits in between are skipped
//! only if they were acknowledged before the move, so that a move back never loses a change.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::fields::Fields;
use super::{CommitMark, CommitPoint, Position};
use crate::{OracleError, RedoAddress, Scn};

pub(super) const FIELD: &str = "deliver_from";

/// The start of a repeated delivery. It applies to a redo thread until its first new commit mark.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DeliveryStart {
    pub(crate) scn: u64,
    /// The `resume_scn` of the move. An edit that sets another one chooses another start.
    mined_from: u64,
    acknowledged: Vec<FormerMark>,
}

/// The last acknowledged commit of a redo thread before the move.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct FormerMark {
    thread: u32,
    scn: u64,
    address: Option<(String, u64)>,
    is_whole: bool,
}

impl FormerMark {
    fn of(mark: CommitMark) -> Self {
        let at = mark.commit.at;
        Self {
            thread: at.thread.0,
            scn: at.scn.0,
            address: at.address.map(|address| (address.rs_id(), address.ssn)),
            is_whole: mark.acknowledged.is_all(),
        }
    }

    fn covers(&self, commit: &CommitPoint) -> bool {
        let marked_address =
            self.address.as_ref().and_then(|(rs_id, ssn)| RedoAddress::parse(rs_id, *ssn).ok()?);

        match commit.at.address.zip(marked_address) {
            _ if commit.at.thread.0 != self.thread => false,
            Some((address, marked_address)) => {
                address < marked_address || address == marked_address && self.is_whole
            }
            None => commit.at.scn.0 < self.scn,
        }
    }
}

impl DeliveryStart {
    pub(super) fn read(fields: Fields<'_>) -> Result<Option<Self>, OracleError> {
        let read = fields.block(FIELD)?.map(|block| serde_json::from_value(block.into()));
        read.transpose().map_err(|_| fields.invalid(FIELD, "the value that a move has stored"))
    }

    pub(super) fn skips(&self, commit: &CommitPoint) -> bool {
        commit.at.scn.0 < self.scn && self.acknowledged.iter().any(|mark| mark.covers(commit))
    }
}

impl Position {
    /// Returns the start of a repeated delivery, while a redo thread still needs it.
    pub(crate) fn delivery_start(&self) -> Option<&DeliveryStart> {
        if self.lanes.iter().all(|lane| lane.mark.is_some()) {
            return None;
        }
        self.base.delivery_start.as_ref()
    }

    /// Returns the SCN from which an edit of `current` asks for commits to be delivered again.
    pub(super) fn requested_start(&self, current: &Self) -> Option<Scn> {
        if self.lanes.last().is_some() {
            return None;
        }

        let resume = self.lanes.lowest().scn;
        let is_unmoved = self.lanes == current.lanes;
        // A stored start stays valid unless the edit sets another resume SCN.
        let given = self.delivery_start().filter(|it| is_unmoved || it.mined_from == resume.0);
        Some(given.map_or(resume, |it| Scn(it.scn)))
    }

    /// Returns true if a commit at `scn` or later has been acknowledged, even before a move.
    pub(crate) fn has_acknowledged_from(&self, scn: Scn) -> bool {
        self.former_marks().iter().any(|mark| scn.0 <= mark.scn)
    }

    /// Keeps skipping the commits before `scn` that `current` has acknowledged.
    pub(crate) fn deliver_from(&mut self, scn: Scn, current: &Self) {
        let mined_from = self.lanes.lowest().scn.0;
        let acknowledged = current.former_marks();
        let is_needed = mined_from < scn.0 && !acknowledged.is_empty();

        Arc::make_mut(&mut self.base).delivery_start =
            is_needed.then_some(DeliveryStart { scn: scn.0, mined_from, acknowledged });
    }

    /// Returns each thread's last acknowledged commit, or else its last one before an earlier move.
    fn former_marks(&self) -> Vec<FormerMark> {
        let mut marks =
            Vec::from_iter(self.lanes.iter().filter_map(|it| it.mark).map(FormerMark::of));
        for earlier in self.delivery_start().into_iter().flat_map(|it| &it.acknowledged) {
            if marks.iter().all(|mark| mark.thread != earlier.thread) {
                marks.push(earlier.clone());
            }
        }
        marks
    }
}
