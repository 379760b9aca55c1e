//! Writes the snapshots of consecutive small tables in a few round trips.
//!
//! A table's snapshot is a begin mark, its rows and an end mark. The begin mark normally stores the keys of
//! the table's old rows, so that the end mark can delete those that the snapshot lacked. Each table thus
//! costs one round trip for the keys, and another for its rows.
//!
//! An empty table has no keys to store. If a batch has the whole snapshots of several empty tables, their
//! rows are written together and ahead of the marks, which then only update the bookkeeping. If the target
//! rejects anything, each table is written alone.

use std::collections::HashSet;

use highwater_connector::Retry;

use super::rows::{ChangeOrder, RELEASE, RowWriter, SAVE, UNDO, is_whole_snapshot_row};
use super::session::WriteSession;
use super::tables::TargetTables;
use super::{Entry, is_repair};
use crate::error::Result;
use crate::shared::record::Action;
use crate::shared::sql::{Binding, Coupling};

/// The most snapshots that begin in one target transaction. Each locks at least a table and its key,
/// and PostgreSQL's default for `max_locks_per_transaction` is 64.
const MAX_TABLES: usize = 32;

/// A table whose snapshot begins and ends in the batch.
struct WholeSnapshot<'a> {
    binding: &'a Binding,
    /// The index after the end mark.
    end: usize,
}

fn is_begin(entry: &Entry) -> bool {
    entry.change.as_ref().is_some_and(|change| change.action == Action::SnapshotBegin)
}

/// Returns the number of leading entries that may share a target transaction.
pub(super) fn within_lock_limit(batch: &[Entry]) -> usize {
    // The transaction ends before a surplus begin mark, but only where the entry before it allows a commit.
    let mut surplus = (0..batch.len()).filter(|at| is_begin(&batch[*at])).skip(MAX_TABLES);
    surplus.find(|at| batch[at - 1].is_boundary).unwrap_or(batch.len())
}

/// Writes the rows of the whole snapshots with which `entries` begins, as far as their tables are
/// empty. Marks those rows and their begin marks as written.
///
/// Returns the number of entries that were considered, and that need no second call.
pub(super) async fn write_small_tables(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    rows: &mut RowWriter,
    entries: &mut [Entry],
) -> Result<usize> {
    // Writing ahead changes the order of rows, which the settings must allow. It could also
    // overtake a row that waits for a unique value.
    if !rows.may_reduce(&session.settings) || rows.has_waiting_rows() {
        return Ok(0);
    }
    let snapshots = whole_snapshots(entries);
    // A single table would save no round trip.
    let [_, .., last] = &snapshots[..] else { return Ok(0) };
    let considered = last.end;

    let empty_tables = count_leading_empty(session, &snapshots).await?;
    let Some(end) = snapshots[..empty_tables].last().map(|snapshot| snapshot.end) else {
        return Ok(considered);
    };

    let snapshot_rows: Vec<_> =
        entries[..end].iter().filter(|entry| is_whole_snapshot_row(entry)).collect();
    match rows.write(session, tables, &snapshot_rows, ChangeOrder::Ahead).await {
        // The rows stay unwritten, so each table is written alone, and reports its own error.
        Err(error) if error.retry == Retry::Never => return Ok(considered),
        written => written?,
    }

    for entry in &mut entries[..end] {
        if is_begin(entry) || is_whole_snapshot_row(entry) {
            entry.is_written = true;
        }
    }
    Ok(considered)
}

/// Returns the snapshots with which `entries` begins, up to the first record of another kind. No two
/// have the same target table.
fn whole_snapshots(entries: &[Entry]) -> Vec<WholeSnapshot<'_>> {
    let mut snapshots = Vec::new();
    if !entries.first().is_some_and(is_begin) {
        return snapshots;
    }

    let mut names = HashSet::new();
    // The table between its begin mark and its end mark.
    let mut open: Option<&Binding> = None;
    for (at, entry) in entries.iter().enumerate() {
        // A bad record, a skipped one and an unlogged foreign key action need the ordinary path.
        if entry.problem.is_some() || entry.follows_skip || entry.parent_change.is_some() {
            break;
        }
        if entry.change.is_none() {
            continue;
        }
        let Some((binding, action)) =
            entry.action().filter(|(binding, _)| may_write_ahead(binding))
        else {
            break;
        };

        let is_open = open.is_some_and(|table| table.name == binding.name);
        match action {
            Action::SnapshotBegin if open.is_none() && !names.contains(&binding.name) => {
                names.insert(&binding.name);
                open = Some(binding);
            }
            Action::SnapshotEnd if is_open => {
                snapshots.push(WholeSnapshot { binding, end: at + 1 });
                open = None;
            }
            _ if is_open && is_whole_snapshot_row(entry) && !is_repair(entry) => {}
            _ => break,
        }
    }
    snapshots
}

/// Returns true if a table's rows may precede its begin mark. That mark empties a table without a
/// key, and a trigger could fill another table of the group.
fn may_write_ahead(binding: &Binding) -> bool {
    !binding.shape.key.is_empty() && binding.table.reordering.coupling != Coupling::Triggers
}

/// Returns the number of leading snapshots whose tables have no row, or 0 if one cannot be read.
async fn count_leading_empty(
    session: &mut WriteSession,
    snapshots: &[WholeSnapshot<'_>],
) -> Result<usize> {
    let probes: Vec<_> = snapshots
        .iter()
        .enumerate()
        .map(|(at, snapshot)| format!("(SELECT {at} FROM {} t LIMIT 1)", snapshot.binding.rows))
        .collect();

    // Each probe returns its index if its table has a row. A savepoint keeps an error from ending the
    // transaction.
    session.target.execute(SAVE).await?;
    let filled = match session.target.query(&probes.join(" UNION ALL ")).await {
        Ok(rows) => rows.concat(),
        // The first table then counts as filled, so none is written ahead. The error is reported
        // when its table is written alone.
        Err(error) if error.retry == Retry::Never => {
            session.target.execute(UNDO).await?;
            vec!["0".to_owned()]
        }
        Err(error) => return Err(error),
    };
    session.target.execute(RELEASE).await?;

    Ok((0..snapshots.len()).take_while(|at| !filled.contains(&at.to_string())).count())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::write::test_support::{
        bind, binding, identity, keyless_binding, shape, snapshot_row, streamed, table, upsert,
    };

    fn snapshot(table: &Arc<Binding>) -> Vec<Entry> {
        vec![
            streamed(table, Action::SnapshotBegin),
            snapshot_row(table, ["1", "1"]),
            streamed(table, Action::SnapshotEnd),
        ]
    }

    /// Returns the ends of the snapshots that are grouped, if `middle` is between two plain ones.
    fn ends(middle: Vec<Entry>) -> Vec<usize> {
        let batch = [snapshot(&binding("first")), middle, snapshot(&binding("last"))].concat();
        whole_snapshots(&batch).iter().map(|snapshot| snapshot.end).collect()
    }

    #[test]
    fn a_group_ends_before_anything_but_a_whole_plain_snapshot() {
        let orders = binding("orders");
        assert_eq!(ends(snapshot(&orders)), [3, 6, 9]);

        let mut with_change = snapshot(&orders);
        with_change[1] = upsert(&orders, ["1", "1"]);
        let mut with_skip = snapshot(&orders);
        with_skip[2].follows_skip = true;
        let mut audited = table("audited");
        audited.reordering.coupling = Coupling::Triggers;

        for middle in [
            with_change,
            with_skip,
            snapshot(&orders)[..2].to_vec(),
            snapshot(&binding("first")),
            snapshot(&keyless_binding("log")),
            snapshot(&bind(&shape("audited", identity("audited")), audited)),
        ] {
            assert_eq!(ends(middle), [3]);
        }
    }

    #[test]
    fn a_transaction_ends_at_the_first_boundary_after_its_limit_of_tables() {
        let mut batch = vec![snapshot(&binding("orders")); MAX_TABLES + 3].concat();
        assert_eq!(within_lock_limit(&batch), batch.len());

        batch[2].is_boundary = true;
        batch[3 * (MAX_TABLES + 1) - 1].is_boundary = true;
        assert_eq!(within_lock_limit(&batch), 3 * (MAX_TABLES + 1));
    }
}
