//! Detects orphaned transactions, whose end will never be read: their sessions are gone, and the
//! database no longer lists them.
//!
//! This module does no I/O. The caller queries the database and passes in the results, so a check
//! that fails midway changes nothing.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use super::entry::{Entry, EntrySummary};
use crate::{ClientSession, Code, OracleError, RedoPoint, Scn, TransactionKey};

/// Policy for an orphaned transaction, which is still buffered although the database no longer
/// lists it (`cdc.transaction.orphan.action`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OrphanAction {
    /// The transaction is dropped as if rolled back. A later COMMIT of it stops the task.
    Release,
    /// The task stops.
    Fail,
}

/// The interval of orphan checks, and the action for an orphan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OrphanSettings {
    /// `cdc.transaction.orphan.check.interval.ms`. Transactions younger than this are not checked.
    pub interval: Duration,
    /// The action for an orphan.
    pub action: OrphanAction,
}

/// The database's open transactions and SCN at the time of a check.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenInDatabase<'a> {
    /// Transactions that are open in any instance (`GV$TRANSACTION`).
    pub transactions: &'a HashSet<TransactionKey>,
    /// The database's current SCN, read after `transactions`. A transaction that is missing from
    /// `transactions` ended at or below this SCN.
    pub scn: Scn,
}

/// A buffered transaction that may be orphaned. The database no longer lists it as open, but the
/// redo up to that time has no COMMIT or ROLLBACK for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Suspect {
    /// The transaction.
    pub transaction: EntrySummary,
    /// The transaction's client session, which must also be gone for the transaction to count as an
    /// orphan. `None` if no START row named a session.
    pub session: Option<ClientSession>,
}

/// Detects orphaned transactions. Detection takes at least two checks.
#[derive(Debug)]
pub(crate) struct OrphanWatch {
    settings: OrphanSettings,
    checked: Instant,
    /// Buffered transactions that the database did not list at the last check.
    absent: HashMap<TransactionKey, Absence>,
    /// Transactions that have a partly assembled large object change, and that the database did not
    /// list as open at the last check.
    absent_waiting: HashMap<TransactionKey, Absence>,
}

/// The first check at which the database did not list a transaction.
#[derive(Clone, Copy, Debug)]
struct Absence {
    /// The transaction's first row, which distinguishes it from a later one with the same key.
    first: RedoPoint,
    /// The SCN of the first check that did not find the transaction.
    scn: Scn,
}

impl OrphanWatch {
    /// Creates an orphan detector whose first check runs one interval after `now`.
    pub(crate) fn new(settings: OrphanSettings, now: Instant) -> Self {
        Self { settings, checked: now, absent: HashMap::new(), absent_waiting: HashMap::new() }
    }

    /// Returns true if the interval has passed and a transaction is old enough to be checked.
    pub(crate) fn is_due<'a>(
        &self,
        entries: impl IntoIterator<Item = &'a Entry>,
        now: Instant,
    ) -> bool {
        self.is_time(now) && entries.into_iter().any(|entry| self.is_old(entry, now))
    }

    /// Returns true if the interval has passed since the last check.
    pub(crate) fn is_time(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.checked) >= self.settings.interval
    }

    /// Returns the transactions in `waiting` that the database no longer has, so that no more of
    /// their redo can arrive.
    ///
    /// `waiting` contains the transactions with a partly assembled large object change. The caller
    /// must discard the change of each returned transaction. Otherwise that change would keep the
    /// offset from advancing forever.
    pub(crate) fn abandoned(
        &mut self,
        database: OpenInDatabase<'_>,
        mined: Scn,
        waiting: impl Iterator<Item = (TransactionKey, RedoPoint)>,
    ) -> Vec<TransactionKey> {
        let absence = |(key, first)| {
            let before = self.absent_waiting.get(&key).filter(|before| before.first == first);
            (key, before.copied().unwrap_or(Absence { first, scn: database.scn }))
        };
        let absent = waiting.filter(|(key, _)| !database.transactions.contains(key));
        self.absent_waiting = absent.map(absence).collect();
        let ended = self.absent_waiting.iter().filter(|(_, absence)| mined > absence.scn);
        ended.map(|(key, _)| *key).collect()
    }

    fn is_old(&self, entry: &Entry, now: Instant) -> bool {
        entry.age(now) > self.settings.interval
    }

    /// Returns the buffered transactions that may be orphaned. `mined` is the SCN up to which all
    /// redo threads have been read.
    ///
    /// If a returned transaction has a known client session, the caller must also check that the
    /// session no longer exists.
    pub(crate) fn check<'a>(
        &mut self,
        database: OpenInDatabase<'_>,
        mined: Scn,
        entries: impl IntoIterator<Item = &'a Entry>,
        now: Instant,
    ) -> Vec<Suspect> {
        let old = entries.into_iter().filter(|entry| self.is_old(entry, now));
        let absent = old.filter(
            |entry| rule!("orphans.absent", !database.transactions.contains(&entry.key()) => true),
        );
        let mut suspects = Vec::new();
        let mut absences = HashMap::new();
        for entry in absent {
            let first = entry.first();
            let before = self
                .absent
                .get(&entry.key())
                .filter(|before| rule!("orphans.same", before.first == first => true));
            // The transaction ended at or below `before.scn`. Once mining has passed that SCN, its
            // COMMIT or ROLLBACK should have been read.
            if before.is_some_and(|before| rule!("orphans.mined", mined > before.scn => true)) {
                suspects.push(suspect(entry));
            }
            let absence = before.copied().unwrap_or(Absence { first, scn: database.scn });
            absences.insert(entry.key(), absence);
        }
        (self.absent, self.checked) = (absences, now);
        suspects
    }

    /// Returns true if a possible orphan must be discarded. A transaction is never discarded while
    /// its client session is alive.
    ///
    /// # Errors
    /// Fails with CDC-7002 if the transaction is an orphan and the action is to fail.
    pub(crate) fn is_released(
        &self,
        suspect: &Suspect,
        is_alive: bool,
    ) -> Result<bool, OracleError> {
        match self.settings.action {
            _ if rule!("orphans.session", is_alive => false) => Ok(false),
            OrphanAction::Release => Ok(true),
            OrphanAction::Fail => Err(orphan_error(&suspect.transaction)),
        }
    }
}

/// Describes a buffered transaction as a possible orphan. A session number of 0 means that LogMiner
/// does not know the session.
fn suspect(entry: &Entry) -> Suspect {
    let session = entry.start().map(|start| &start.session);
    let session = session.filter(|session| session.number != 0).cloned();
    Suspect { transaction: entry.summary(), session }
}

fn orphan_error(transaction: &EntrySummary) -> OracleError {
    OracleError::new(
        Code::OrphanTransaction,
        format!(
            "transaction {transaction} has no commit or rollback in the redo, is unknown to the database, and \
             its session no longer exists"
        ),
        "set cdc.transaction.orphan.action to release, or move the offset past the transaction",
    )
}

#[cfg(test)]
mod tests {
    use super::super::entry::Start;
    use super::super::tests::buffer_model::{buffer, change, key, point};
    use super::*;
    use crate::Verb;

    const MINUTE: Duration = Duration::from_secs(60);

    struct Check {
        held: super::super::tests::buffer_model::Held,
        watch: OrphanWatch,
        begun: Instant,
    }

    impl Check {
        /// Opens transaction 1 with a session, and transaction 2 without one.
        fn new(action: OrphanAction) -> Self {
            let begun = Instant::now();
            let mut held = buffer(u64::MAX, 0);
            let session = ClientSession { number: 41, serial: 7, client_id: None };
            let user = Some("SCOTT".to_owned());
            held.buffer.start(key(1), Start { at: point(0), user, session });
            for transaction in [1, 2] {
                let change = change(u64::from(transaction), Verb::Insert, "AAAR3qAAEAAAACXAA1");
                held.buffer.add(key(transaction), change, begun).unwrap();
            }
            let settings = OrphanSettings { interval: 5 * MINUTE, action };
            Self { held, watch: OrphanWatch::new(settings, begun), begun }
        }

        fn check(&mut self, minute: u32, open: &[u8], scn: u64, mined: u64) -> Vec<String> {
            let transactions = open.iter().map(|&number| key(number)).collect();
            let database = OpenInDatabase { transactions: &transactions, scn: Scn(scn) };
            let entries = self.held.buffer.entries();
            let now = self.begun + minute * MINUTE;
            let suspects = self.watch.check(database, Scn(mined), entries, now);
            let mut names: Vec<String> = suspects
                .iter()
                .map(|suspect| {
                    let session = suspect.session.as_ref().map(|session| session.number);
                    format!("{} {session:?}", suspect.transaction.key)
                })
                .collect();
            names.sort();
            names
        }
    }

    const BOTH: [&str; 2] = ["3:5.1.614 Some(41)", "3:5.2.614 None"];

    #[test]
    fn suspect_needs_two_absences_and_redo_past_the_first() {
        let mut check = Check::new(OrphanAction::Release);
        assert!(check.check(6, &[], 5_000, 4_000).is_empty(), "absent once");
        assert!(check.check(11, &[], 6_000, 5_000).is_empty(), "its end may be at 5,000");
        assert_eq!(check.check(16, &[], 7_000, 5_001), BOTH);
        assert_eq!(check.check(21, &[], 8_000, 5_001), BOTH, "asked again while it lives");
    }

    #[test]
    fn reappearing_transaction_resets_its_absence() {
        let mut check = Check::new(OrphanAction::Release);
        check.check(6, &[2], 5_000, 4_000);
        assert!(check.check(11, &[1, 2], 6_000, 5_900).is_empty());
        assert!(check.check(16, &[2], 7_000, 6_900).is_empty());
        assert!(
            check.check(21, &[2], 8_000, 7_000).is_empty(),
            "absent at 7,000 for the first time"
        );
        assert_eq!(check.check(26, &[2], 9_000, 7_001), [BOTH[0]]);
    }

    #[test]
    fn young_transactions_are_not_checked() {
        let mut check = Check::new(OrphanAction::Release);
        assert!(check.check(5, &[], 5_000, 4_900).is_empty());
        assert!(check.check(6, &[], 6_000, 5_900).is_empty(), "the first check did not count");
        assert_eq!(check.check(7, &[], 7_000, 6_001), BOTH);
    }

    #[test]
    fn ended_transaction_is_forgotten() {
        let mut check = Check::new(OrphanAction::Release);
        check.check(6, &[], 5_000, 4_000);
        check.held.buffer.rollback(key(1));
        assert_eq!(check.check(11, &[], 6_000, 5_900), [BOTH[1]]);
        let again = change(9, Verb::Insert, "AAAR3qAAEAAAACXAA1");
        check.held.buffer.add(key(1), again, check.begun).unwrap();
        assert_eq!(check.check(16, &[], 7_000, 6_900), [BOTH[1]]);
    }

    #[test]
    fn a_later_transaction_of_the_same_key_was_not_absent_before() {
        let mut check = Check::new(OrphanAction::Release);
        check.check(6, &[], 5_000, 4_000);
        // The first transaction ends in redo that is mined between the checks, and the second ends
        // in unmined redo.
        check.held.buffer.rollback(key(1));
        let again = change(9, Verb::Insert, "AAAR3qAAEAAAACXAA1");
        check.held.buffer.add(key(1), again, check.begun).unwrap();
        assert_eq!(check.check(11, &[], 6_000, 5_900), [BOTH[1]]);
        assert_eq!(check.check(16, &[], 7_000, 5_950), [BOTH[1]], "its end may be at 6,000");
    }

    #[test]
    fn check_is_due_after_an_interval_if_a_transaction_is_old() {
        let mut check = Check::new(OrphanAction::Release);
        let is_due = |check: &Check, minute| {
            let now = check.begun + minute * MINUTE;
            check.watch.is_due(check.held.buffer.entries(), now)
        };
        assert!(!is_due(&check, 5) && is_due(&check, 6));
        check.check(6, &[1, 2], 5_000, 4_000);
        assert!(!is_due(&check, 10) && is_due(&check, 11));
        check.held.buffer.rollback(key(1));
        check.held.buffer.rollback(key(2));
        assert!(!is_due(&check, 11));
    }

    #[test]
    fn orphan_is_released_or_named_in_a_fatal_error() {
        for action in [OrphanAction::Release, OrphanAction::Fail] {
            let check = Check::new(action);
            let suspect = suspect(check.held.buffer.get(key(1)).unwrap());
            assert_eq!(check.watch.is_released(&suspect, true), Ok(false));
            match check.watch.is_released(&suspect, false) {
                Ok(is_released) => assert!(is_released && action == OrphanAction::Release),
                Err(error) => {
                    assert_eq!((action, error.code), (OrphanAction::Fail, Code::OrphanTransaction));
                    assert!(error.what.contains("3:5.1.614 (user SCOTT, from SCN 1001, 1 changes"));
                }
            }
        }
    }
}
