//! Simulated clients and their transactions.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_oracle::{ClientSession, RedoThread, Scn, TransactionKey};

use crate::logs::record::{Actor, Record, RowChange};
use crate::storage::table::StoredRow;

/// A client connection that runs transactions one after another.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    /// The client's index among all clients.
    pub(crate) number: usize,
    pub(crate) thread: RedoThread,
    pub(crate) container: u32,
    pub(crate) pdb: Option<String>,
    pub(crate) user: String,
    pub(crate) session: ClientSession,
    pub(crate) transaction: Option<OpenTransaction>,
}

/// A change of an open transaction, with the data needed to roll it back.
#[derive(Clone, Debug)]
pub(crate) struct AppliedChange {
    pub(crate) change: Arc<RowChange>,
    /// The row's slot in its table.
    pub(crate) place: u64,
    /// The row before the change.
    pub(crate) before: Option<StoredRow>,
}

/// The rate at which a transaction runs statements.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Pace {
    /// Runs a statement at every opportunity.
    Brisk,
    /// Runs statements rarely, and so stays open for a long time.
    Slow,
    /// Changes many rows per statement.
    Bulk,
}

/// A transaction that has not ended.
#[derive(Clone, Debug)]
pub(crate) struct OpenTransaction {
    pub(crate) actor: Arc<Actor>,
    pub(crate) start: Scn,
    pub(crate) pace: Pace,
    /// Number of statements left before the transaction ends.
    pub(crate) left: u64,
    pub(crate) done: Vec<AppliedChange>,
    /// The tables that the transaction has changed, even if it rolled the change back. DDL on them
    /// must wait.
    pub(crate) touched: BTreeSet<usize>,
    /// Length of `done` when the savepoint was set.
    pub(crate) savepoint: Option<usize>,
    /// The table and row of the last statement on a captured table, if it was a LOB statement.
    pub(crate) lob_tail: Option<(usize, u64)>,
    /// The private strand: redo that is not in the log yet.
    pub(crate) strand: Vec<Record>,
}

impl OpenTransaction {
    /// Creates a transaction without changes.
    pub(crate) const fn new(actor: Arc<Actor>, start: Scn, pace: Pace, left: u64) -> Self {
        Self {
            actor,
            start,
            pace,
            left,
            done: Vec::new(),
            touched: BTreeSet::new(),
            savepoint: None,
            lob_tail: None,
            strand: Vec::new(),
        }
    }

    pub(crate) fn key(&self) -> TransactionKey {
        self.actor.key
    }
}
