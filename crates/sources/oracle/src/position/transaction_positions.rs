//! The positions of a transaction's records. They are cheap to create, and are encoded only when
//! stored.

use std::sync::Arc;

use highwater_connector::SourceOffset;

use super::{Acknowledged, Base, CommitPoint, Lanes, Position, ResumePoint};

/// The source positions that the records of one committed transaction carry.
#[derive(Clone, Debug)]
pub struct TransactionPositions(Arc<Emitted>);

#[derive(Clone, Debug)]
pub(super) struct Emitted {
    pub(super) base: Arc<Base>,
    /// The progress of each redo thread after the whole transaction.
    pub(super) lanes: Lanes,
    pub(super) commit: CommitPoint,
    /// The point from which a restart reads the redo thread while this transaction is only partly
    /// acknowledged. It is early enough to read the whole transaction again.
    pub(super) inside: ResumePoint,
    pub(super) size: u64,
}

impl TransactionPositions {
    pub(super) fn new(emitted: Emitted) -> Self {
        Self(Arc::new(emitted))
    }

    /// Returns the position that applies once the transaction's first `changes` changes are
    /// acknowledged.
    ///
    /// If a change produces several records, only its last record carries the position after the
    /// change. The other records carry the position before the change.
    pub fn at(&self, changes: u64) -> Arc<dyn highwater_connector::Position> {
        Arc::new(RecordPosition { emitted: Arc::clone(&self.0), changes })
    }

    /// Returns a copy of this transaction's source positions in which `base` replaces all fields
    /// except the progress of the redo threads.
    pub(crate) fn rebased(&self, base: &Arc<Base>) -> Self {
        Self::new(Emitted { base: Arc::clone(base), ..Emitted::clone(&self.0) })
    }

    /// Returns the position after the whole transaction.
    pub fn last(&self) -> Arc<dyn highwater_connector::Position> {
        self.at(self.0.size)
    }
}

#[derive(Debug)]
struct RecordPosition {
    emitted: Arc<Emitted>,
    changes: u64,
}

impl highwater_connector::Position for RecordPosition {
    fn offset(&self) -> SourceOffset {
        let Emitted { base, lanes, commit, inside, size } = self.emitted.as_ref();
        let mut position = Position { base: Arc::clone(base), lanes: lanes.clone() };
        let is_inside = rule!("position.inside", self.changes < *size => false);
        if let Some(lane) = position.lanes.get_mut(commit.at.thread).filter(|_| is_inside) {
            lane.resume = *inside;
            if let Some(mark) = &mut lane.mark {
                mark.acknowledged = Acknowledged::First { changes: self.changes, of: Some(*size) };
            }
        }
        position.write()
    }
}
