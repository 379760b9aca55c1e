//! The connector's source position, which is stored as its offset. It tells a restart where to
//! resume reading redo, and which changes were already delivered.
//!
//! A position covers only acknowledged records. Within a redo thread, commits are acknowledged in
//! redo order. There is no common order across threads, so each thread has its own progress entry
//! ([`Lane`]).

mod available;
mod base;
mod delivery_start;
mod explain;
mod fields;
mod journaled;
mod lanes;
mod ledger;
mod offset;
mod offset_change;
mod progress;
mod readable_logs;
mod resume;
mod skip;
mod stored;
pub(crate) mod takeover;
mod threads;
mod transaction_positions;

#[cfg(test)]
mod model;
#[cfg(test)]
mod replay_tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_connector::advice;

use crate::error::start_over;
use crate::mining::StartFloor;
use crate::{Code, Cursor, Identity, Marks, OracleError, RedoThread};

pub use available::Available;
pub use base::Base;
pub(crate) use base::table_flags;
pub use journaled::{Chunks, Journaled};
pub use lanes::{Acknowledged, CommitMark, CommitPoint, Lane, Lanes};
pub use ledger::Released;
pub use offset_change::judge;
pub use progress::Progress;
pub use readable_logs::check;
pub(crate) use readable_logs::check_move;
pub use resume::{OpenBounds, ResumePoint};
pub use skip::Skip;
pub use transaction_positions::TransactionPositions;

/// The parsed form of a stored offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Position {
    /// The rarely changing fields, shared by the positions of many records.
    pub base: Arc<Base>,
    /// The progress of each redo thread.
    pub lanes: Lanes,
}

impl Position {
    /// Creates the position of a first start, at which all `threads` are read from `resume`.
    pub fn first(
        identity: Identity,
        resume: ResumePoint,
        floor: Option<StartFloor>,
        threads: &BTreeSet<RedoThread>,
    ) -> Self {
        let base = Base { identity, floor, ..Base::default() };
        Self { base: Arc::new(base), lanes: Lanes::starting(resume, threads) }
    }

    /// Returns the start SCN of the connector's first start, and the transactions that were open
    /// then. Returns `None` once every redo thread has an acknowledged commit.
    pub fn floor(&self) -> Option<&StartFloor> {
        let is_needed = rule!("start.each_thread", self.lanes.iter().any(|lane| lane.mark.is_none()) => self.lanes.last().is_none());
        self.base.floor.as_ref().filter(|_| is_needed)
    }

    /// Returns the cursor at which mining starts. Its redo addresses are inclusive, so the row at
    /// each is read again.
    pub fn cursor(&self) -> Cursor {
        let marks = match &self.lanes {
            lanes if rule!("threads.cursor", lanes.are_several() => false) => {
                let marked = |lane: &Lane| Some((lane.thread, lane.resume.address?));
                let threads: BTreeMap<_, _> = lanes.iter().filter_map(marked).collect();
                if threads.is_empty() { Marks::None } else { Marks::Threads(threads) }
            }
            lanes => lanes.lowest().address.map_or(Marks::None, Marks::AnyThread),
        };
        Cursor { scn: self.lanes.lowest().scn, marks }
    }

    /// Returns the position just before a partly acknowledged transaction, from which that whole
    /// transaction is delivered again.
    ///
    /// Returns `None` if no transaction is partly acknowledged. A transaction counts as partly
    /// acknowledged if the offset does not record its size.
    pub(crate) fn before_open_transaction(&self) -> Option<Self> {
        let mut before = self.clone();
        let mut is_inside = false;
        for mark in before.lanes.iter_mut().filter_map(|lane| lane.mark.as_mut()) {
            is_inside |= mark.acknowledged.rewind();
        }
        is_inside.then_some(before)
    }

    /// Checks that the position belongs to this database and incarnation.
    ///
    /// # Errors
    /// Fails with CDC-5001 if it does not.
    pub fn check_identity(&self, database: Identity) -> Result<(), OracleError> {
        let stored = self.base.identity;
        if rule!("identity", stored == database => true) {
            return Ok(());
        }
        Err(OracleError::new(
            Code::Topology,
            format!(
                "the stored position belongs to DBID {} with RESETLOGS_CHANGE# {}, but the database has DBID \
                 {} with RESETLOGS_CHANGE# {}",
                stored.dbid, stored.resetlogs, database.dbid, database.resetlogs
            ),
            advice!("connect to the original database; or {}", start_over()),
        ))
    }
}
