//! Adjusts an offset that was taken over from OSO's Oracle connector, so that no open transaction
//! loses changes.
//!
//! That connector copies long transactions to its own journal, and then moves its offset past their
//! first changes. Highwater cannot read that journal, and the offset does not list those
//! transactions. Highwater therefore moves the offset back to the start of the transactions that
//! were open.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_connector::advice;
use highwater_connector::remedy::Action;

use super::{Acknowledged, Available, CommitMark, CommitPoint, Lane, Position, ResumePoint};
use crate::mining::logs::topology::Topology;
use crate::mining::table_filter::TableFilter;
use crate::mining::transaction_scan::TransactionScan;
use crate::mining::{CaptureMode, MiningError, MiningSettings, StartFloor};
use crate::{Code, Operation, OracleError, RedoPoint, RedoRow, Scn, Session, TransactionKey};

/// Configuration key that turns off the check for transactions that were open when Highwater took
/// over another connector's offset.
const CHECK_KEY: &str = "cdc.takeover.check.transactions";

/// Offset field that requests the takeover check for open transactions at the next start, even if
/// the connector has run before.
const PENDING_FIELD: &str = "takeover_pending";

impl Position {
    /// Returns true if another connector may have written this position after moving open
    /// transactions to its own journal. Such an offset does not list those transactions.
    pub(crate) fn may_rely_on_foreign_journal(&self) -> bool {
        let is_unmoved = |lane: &Lane| lane.mark.is_none() && lane.resume.address.is_none();
        // The offset of a connector's very first start cannot have moved past any change.
        let is_first = self.base.journal_generation == 1 && self.lanes.iter().all(is_unmoved);
        self.base.journal_generation > 0 && self.base.journaled.is_empty() && !is_first
    }

    /// Flags an imported offset, so that the next start checks for transactions that were open at
    /// that offset.
    ///
    /// Does nothing if Highwater wrote the offset's last commit, or if the offset cannot depend on
    /// another connector's journal.
    pub(super) fn mark_as_imported(&mut self) {
        // Only Highwater stores the size of a commit, or a count that stands for all its changes.
        let is_own = self.lanes.last().is_some_and(|mark| match mark.acknowledged {
            Acknowledged::First { changes, of: None } => changes == Acknowledged::All.changes(),
            _ => true,
        });
        if self.may_rely_on_foreign_journal() && !is_own {
            Arc::make_mut(&mut self.base).extras.insert(PENDING_FIELD.to_owned(), true.into());
        }
    }

    /// Removes the flag that makes a start check an imported offset for open transactions. Returns
    /// true if the flag was set.
    pub(crate) fn take_pending_check(&mut self) -> bool {
        Arc::make_mut(&mut self.base).extras.shift_remove(PENDING_FIELD).is_some()
    }

    /// Returns the warning about the fields that this release does not know, if there are any.
    pub(crate) fn unknown_fields_warning(&self) -> Option<String> {
        let names = self.base.extras.keys().map(String::as_str);
        let names: Vec<_> = names.filter(|name| *name != PENDING_FIELD).collect();
        (!names.is_empty()).then(|| {
            let names = names.join(", ");
            format!("the offset has unknown fields, which are kept but have no effect: {names}")
        })
    }

    /// Returns true if a start from this position delivers any change of a commit.
    fn delivers(&self, commit: &CommitPoint) -> bool {
        self.reads_again(&commit.at)
            && !self.has_commit(commit)
            && self.floor().is_none_or(|floor| commit.at.scn >= floor.scn)
    }

    /// Makes a COMMIT row the position's last acknowledged commit, if the position has already
    /// passed that row.
    ///
    /// When an operator moves an offset forward, the skipped commits are not recorded as
    /// acknowledged. They must be recorded before the position is moved back, or parts of the
    /// skipped transactions would be delivered.
    fn pass(&mut self, row: &RedoRow) {
        let commit = CommitPoint { key: row.transaction, at: row.at };
        let is_passed = row.operation == Operation::Commit
            && row.at.address.is_some()
            && !self.reads_again(&row.at)
            && !self.has_commit(&commit);
        let mark = self.lanes.get_mut(row.at.thread).and_then(|lane| lane.mark.as_mut());
        if let Some(mark) = mark.filter(|_| is_passed) {
            *mark = CommitMark { commit, acknowledged: Acknowledged::All };
        }
    }

    /// Returns a copy of this position that resumes reading at the earlier SCN `from`. Commits that
    /// this position had already passed are still not delivered.
    fn rewound(&self, from: Scn, open: BTreeSet<TransactionKey>) -> Self {
        let mut position = self.clone();
        if position.floor().is_none() {
            // The floor applies to threads that have no acknowledged commit.
            let scn = self.lanes.lowest().scn;
            Arc::make_mut(&mut position.base).floor = Some(StartFloor { scn, open_scn: scn, open });
        }
        for lane in position.lanes.iter_mut() {
            lane.resume = ResumePoint { scn: from.min(lane.resume.scn), address: None };
        }
        position
    }
}

/// Finds the transactions that are open at a position, by scanning the redo from the position's SCN
/// on.
struct OpenAtPosition<'a> {
    position: &'a Position,
    /// The start of each transaction that has not ended.
    started: BTreeMap<TransactionKey, RedoPoint>,
    /// The transactions whose commits would be delivered after a start from the position. The value
    /// is the transaction's start SCN, if the scan saw its START row.
    committed: BTreeMap<TransactionKey, Option<Scn>>,
}

impl OpenAtPosition<'_> {
    fn add(&mut self, row: &RedoRow) {
        let key = row.transaction;
        match row.operation {
            Operation::Start => drop(self.started.insert(key, row.at)),
            Operation::Rollback => drop(self.started.remove(&key)),
            Operation::Commit => {
                let start = self.started.remove(&key);
                let position = self.position;
                let is_whole = start.is_some_and(|start| position.reads_again(&start));
                if !is_whole && position.delivers(&CommitPoint { key, at: row.at }) {
                    self.committed.insert(key, start.map(|start| start.scn));
                }
            }
            _ => {}
        }
    }

    /// Returns the transactions that were open at the position being checked, each with its start
    /// SCN if known.
    ///
    /// A start SCN may be higher than the position's SCN, because the redo is not strictly in SCN
    /// order.
    fn finish(mut self) -> BTreeMap<TransactionKey, Option<Scn>> {
        self.started.retain(|_, start| !self.position.reads_again(start));
        self.committed.extend(self.started.into_iter().map(|(key, start)| (key, Some(start.scn))));
        self.committed
    }
}

/// Returns the position from which every transaction that is open at `position` is read whole.
/// Returns `None` if no transaction is open there.
///
/// # Errors
/// CDC-4002 if such a transaction cannot be read whole, or if the database cannot list them.
pub(crate) fn rewind(
    session: &mut dyn Session,
    settings: &MiningSettings,
    tables: &TableFilter,
    position: &Position,
) -> Result<Option<Position>, MiningError> {
    let topology = Topology::probe(session, settings, None)?;
    position.check_identity(topology.database.identity)?;
    // A connector without tables has described none, so each of its restarts looks like a takeover.
    if !session.table_objects()?.iter().any(|object| tables.captures(&object.table)) {
        return Ok(None);
    }
    if topology.is_standby() || settings.capture == CaptureMode::ArchiveOnly {
        let cause = "a standby, or cdc.capture.mode=archive_only, does not show which transactions \
                     were open at the position";
        return Err(incomplete(cause).into());
    }

    // A transaction that ends after this listing is in the listing; one that ended before, in the scan.
    let listed = session.open_transactions()?;
    let available = Available::ask(session, settings)?;
    let lowest = position.lanes.lowest().scn;
    let highest = position.lanes.iter().map(|lane| lane.resume.scn).max().unwrap_or(lowest);
    let mut scan = TransactionScan { session, settings, topology: &topology };

    // Scan forward for the transactions that were open at the position and have ended since.
    let mut found =
        OpenAtPosition { position, started: BTreeMap::new(), committed: BTreeMap::new() };
    let mut passed = position.clone();
    for window in windows(&available, lowest, available.current.next()) {
        scan.read(window, &mut |row| {
            found.add(row);
            passed.pass(row);
        })?;
    }

    let mut starts = found.finish();
    let still_open = listed.iter().filter(|open| open.start <= highest);
    starts.extend(still_open.map(|open| (open.key, Some(open.start))));

    // Scan backward for their START rows, until every start is known and has been passed.
    let oldest = available.oldest.values().max().copied().unwrap_or(lowest).min(lowest);
    for window in windows(&available, oldest, lowest).into_iter().rev() {
        if starts.values().all(|start| start.is_some_and(|scn| scn >= window.end)) {
            break;
        }
        scan.read(window, &mut |row| {
            passed.pass(row);
            let start = starts.get_mut(&row.transaction);
            if let Some(start) = start.filter(|_| row.operation == Operation::Start) {
                start.get_or_insert(row.at.scn);
            }
        })?;
    }

    if let Some((key, _)) = starts.iter().find(|(_, start)| start.is_none_or(|scn| scn < oldest)) {
        let cause = format!(
            "transaction {key} was open at the position, and its start is not in the available \
             redo, which begins at SCN {oldest}"
        );
        return Err(incomplete(&cause).into());
    }
    let from = starts.values().flatten().min().copied();
    Ok(from.map(|from| passed.rewound(from, starts.into_keys().collect())))
}

/// Splits a range of SCNs at each log switch, so that no query reads much redo.
fn windows(available: &Available, from: Scn, until: Scn) -> Vec<Range<Scn>> {
    let switches = available.log_starts.values().copied().filter(|scn| from < *scn && *scn < until);
    let boundaries =
        Vec::from_iter(switches.chain([from, until.max(from)]).collect::<BTreeSet<_>>());
    boundaries.iter().zip(boundaries.iter().skip(1)).map(|(start, end)| *start..*end).collect()
}

fn incomplete(cause: &str) -> OracleError {
    OracleError::new(
        Code::JournalCorruption,
        format!(
            "the offset may rely on the previous connector's journal, which Highwater cannot read: {cause}"
        ),
        advice!(
            "list the old journal with `oracle-cdc-admin journal inspect`. If it has \
             transactions, restore their redo and move the position to the first SCN of the \
             oldest. Then turn this check off: {}",
            Action::set(CHECK_KEY, "false")
        ),
    )
}
