//! Completes an offset that another connector wrote.
//!
//! OSO's connector moves its position past the first changes of a transaction that it has copied to
//! its journal. Highwater cannot read that journal, and the offset does not list such transactions.
//! So a takeover reads every transaction that was open at the position again from its start.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_connector::CONNECTOR_NAME;

use super::{Available, CommitPoint, Position, ResumePoint};
use crate::mining::logs::topology::Topology;
use crate::mining::transaction_scan::TransactionScan;
use crate::mining::{CaptureMode, MiningError, MiningSettings, StartFloor};
use crate::{Code, Operation, OracleError, RedoPoint, RedoRow, Scn, Session, TransactionKey};

/// The key that turns the check off.
pub(crate) const CHECK_KEY: &str = "cdc.takeover.check.transactions";

impl Position {
    /// Returns true if the position may rely on a journal without listing its transactions.
    pub(crate) fn may_rely_on_foreign_journal(&self) -> bool {
        self.base.journal_generation > 0 && self.base.journaled.is_empty()
    }

    /// Returns true if a start from this position delivers any change of a commit.
    fn delivers(&self, commit: &CommitPoint) -> bool {
        self.reads_again(&commit.at)
            && !self.has_commit(commit)
            && self.floor().is_none_or(|floor| commit.at.scn >= floor.scn)
    }

    /// Moves the position back to `from`, without delivering any commit that it has passed.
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

/// Finds the transactions that are open at a position, in the redo from its SCN on.
struct OpenAtPosition<'a> {
    position: &'a Position,
    /// The start of each transaction that has not ended.
    started: BTreeMap<TransactionKey, RedoPoint>,
    /// The transactions whose commit is delivered, with the SCN of their start if the scan saw it.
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

    /// Returns the transactions with the SCN of their start, where it is known. Redo is not in SCN order, so a start
    /// can precede the position's address although its SCN is higher.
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
    position: &Position,
) -> Result<Option<Position>, MiningError> {
    let topology = Topology::probe(session, settings, None)?;
    position.check_identity(topology.database.identity)?;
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

    let mut found =
        OpenAtPosition { position, started: BTreeMap::new(), committed: BTreeMap::new() };
    for window in windows(&available, lowest, available.current.next()) {
        scan.read(window, &mut |row| found.add(row))?;
    }
    let mut starts = found.finish();
    let still_open = listed.iter().filter(|open| open.start <= highest);
    starts.extend(still_open.map(|open| (open.key, Some(open.start))));

    let oldest = available.oldest.values().max().copied().unwrap_or(lowest).min(lowest);
    for window in windows(&available, oldest, lowest).into_iter().rev() {
        if starts.values().all(Option::is_some) {
            break;
        }
        scan.read(window, &mut |row| {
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
    Ok(from.map(|from| position.rewound(from, starts.into_keys().collect())))
}

/// Splits a range of SCNs at each log switch, so that no query reads much redo.
fn windows(available: &Available, from: Scn, until: Scn) -> Vec<Range<Scn>> {
    let switches = available.log_starts.values().copied().filter(|scn| from < *scn && *scn < until);
    let edges = Vec::from_iter(switches.chain([from, until.max(from)]).collect::<BTreeSet<_>>());
    edges.iter().zip(edges.iter().skip(1)).map(|(start, end)| *start..*end).collect()
}

fn incomplete(cause: &str) -> OracleError {
    OracleError::new(
        Code::JournalCorruption,
        format!(
            "the offset may rely on the previous connector's journal, which Highwater cannot read: {cause}"
        ),
        format!(
            "list the old journal with `oracle-cdc-admin journal inspect`. If it has transactions, restore \
             their redo and move the position to the first SCN of the oldest. Then turn this check off: \
             highwater connector patch {CONNECTOR_NAME} {CHECK_KEY}=false"
        ),
    )
}
