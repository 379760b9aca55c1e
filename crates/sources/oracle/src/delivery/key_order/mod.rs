//! Orders the changes of a committed transaction so that no two rows ever have the same key.
//!
//! Oracle checks a key at the end of a statement, or at the commit if the constraint is deferred.
//! `UPDATE t SET id = id + 1` therefore moves a row to a key that another row has not left yet. A
//! consumer that applied these changes by key would overwrite that row. Here, such a change waits
//! until its key is free. Where rows wait for each other, as in a swap, one update becomes a delete
//! and a later insert.
//!
//! The order depends only on the transaction's changes, so a restart numbers them identically.

mod key_uses;
mod partitions;
mod reordered;
mod schedule;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use crate::schema::{KeySource, Layouts};
use crate::statement::Quoting;
use crate::transaction::allowance::Allowance;
use crate::{Change, Committed, OracleError};
use partitions::Partitions;
use reordered::Reordered;
use schedule::{Part, Step};

/// The memory that reordering takes for each change: first its links, then its step and its place
/// among the waiting changes.
const BYTES_PER_CHANGE: u64 = 48;

/// The order of a transaction's changes, where it differs from that of the redo.
pub(crate) struct KeyOrder {
    steps: Vec<Step>,
    quoting: Quoting,
    allowance: Allowance,
}

/// The result of [`KeyOrder::plan`].
#[derive(Default)]
pub(crate) struct KeyPlan {
    /// `None` if the changes keep the order of the redo.
    pub(crate) order: Option<KeyOrder>,
    /// The tables whose rows could not be told apart, so that consumers may end up with wrong rows.
    pub(crate) unproven: key_uses::Tables,
}

impl KeyOrder {
    /// Plans the order of the changes that each call of `changes` returns. Their keys may be written
    /// to a temporary file.
    ///
    /// # Errors
    /// Fails if the changes cannot be read, or the `allowance` is too small.
    pub(crate) fn plan<I: Iterator<Item = Result<Change, OracleError>>>(
        changes: impl Fn() -> Result<I, OracleError>,
        layouts: &Layouts,
        quoting: Quoting,
        mut allowance: Allowance,
    ) -> Result<KeyPlan, OracleError> {
        let tables = key_uses::tables_at_risk(changes()?, layouts)?;
        if tables.is_empty() {
            return Ok(KeyPlan::default());
        }

        let mut uses = Partitions::new(allowance.file());
        let count = key_uses::read(changes()?, &tables, layouts, quoting, |used| uses.push(used))?;
        let mut unproven_indexes = BTreeSet::new();
        let mut plan = KeyPlan::default();
        // Load all uses into memory only if some key needs another order.
        if uses
            .any(|partition| !schedule::order_keys(partition, &mut unproven_indexes).is_empty())?
        {
            allowance.reserve(uses.loaded_bytes() + u64::from(count) * BYTES_PER_CHANGE)?;
            let steps = schedule::steps(uses.load()?, count, &mut unproven_indexes);
            plan.order = steps.map(|steps| Self { steps, quoting, allowance });
        }

        // Find the tables of the changes whose order is unproven.
        let Some(last) = unproven_indexes.last() else { return Ok(plan) };
        for (_, change) in
            (0..=*last).zip(changes()?).filter(|(index, _)| unproven_indexes.contains(index))
        {
            let Change { table, table_version, .. } = change?;
            // A key from `cdc.key.columns` need not be unique, and no snapshot would change that.
            if layouts.numbered(&table, table_version)?.key.source != KeySource::Override {
                plan.unproven.insert(table);
            }
        }
        Ok(plan)
    }

    /// Returns the new indexes of the deletes and inserts that are made from updates.
    pub(crate) fn halves(&self) -> BTreeSet<u64> {
        let halves = (0..).zip(&self.steps).filter(|(_, step)| step.part != Part::Whole);
        halves.map(|(index, _)| index).collect()
    }

    /// Reorders the changes of `committed`. Waiting changes may be written to a temporary file.
    /// Returns the new indexes of the inserts that were made from updates, which may
    /// lack columns.
    pub(crate) fn apply(self, committed: &mut Committed) -> BTreeSet<u64> {
        let numbered = (0..).zip(&self.steps);
        let inserts = numbered.filter(|(_, step)| step.part == Part::Insert);
        let inserts = inserts.map(|(index, _)| index).collect();
        committed.count = self.steps.len() as u64;
        let changes = std::mem::replace(&mut committed.changes, Box::new(std::iter::empty()));
        committed.changes =
            Box::new(Reordered::new(changes, self.steps, self.quoting, self.allowance));
        inserts
    }
}
