//! Determines which changes of a commit were already acknowledged.

use std::cmp::Ordering;

use highwater_connector::advice;
use highwater_connector::remedy::OffsetEdit;

use super::{Acknowledged, CommitPoint, Lane, ResumePoint};
use crate::{Code, OracleError, Scn};

/// The changes of a committed transaction that must not be delivered, usually because they were
/// delivered before a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Skip {
    /// All changes are delivered.
    Nothing,
    /// The first changes of the commit, this many, are skipped. At least one change remains to be
    /// delivered.
    First(u64),
    /// All changes are skipped.
    Whole,
}

impl Skip {
    const fn first(changes: u64, size: u64) -> Self {
        match changes {
            0 => Self::Nothing,
            _ if changes >= size => Self::Whole,
            _ => Self::First(changes),
        }
    }
}

/// Decides how many of a commit's `size` changes must be skipped.
///
/// `floor` is the connector's initial start SCN, if commits before it must still be skipped.
/// `resumed` is the point at which the redo thread resumed at startup, if [`check_floor`] must
/// compare the commit with it.
///
/// # Errors
/// Fails with CDC-7003 as [`check_floor`] does.
pub(super) fn rule(
    commit: &CommitPoint,
    size: u64,
    lane: &Lane,
    floor: Option<Scn>,
    resumed: Option<ResumePoint>,
) -> Result<Skip, OracleError> {
    match &lane.mark {
        Some(mark) => match order(commit, &mark.commit) {
            Ordering::Less => {
                return Ok(rule!("skip.earlier_commit", Skip::Whole => Skip::Nothing));
            }
            Ordering::Equal if rule!("skip.whole_commit", mark.acknowledged.is_all() => false) => {
                return Ok(Skip::Whole);
            }
            Ordering::Equal => {
                let changes = mark.acknowledged.changes();
                return Ok(Skip::first(rule!("skip.changes", changes => changes + 1), size));
            }
            Ordering::Greater => {}
        },
        None if rule!("start.floor", floor.is_some_and(|floor| commit.at.scn < floor) => false) => {
            return Ok(Skip::Whole);
        }
        None => {}
    }
    resumed.map_or(Ok(()), |resumed| check_floor(commit, resumed))?;
    Ok(Skip::Nothing)
}

/// Returns the number of changes that a commit had when some, but not all, were acknowledged.
pub(super) fn interrupted_size(commit: &CommitPoint, lane: &Lane) -> Option<u64> {
    match lane.mark.as_ref().filter(|mark| is_same(commit, &mark.commit))?.acknowledged {
        Acknowledged::First { changes, of: Some(of) } if (1..of).contains(&changes) => Some(of),
        _ => None,
    }
}

/// Determines whether a commit is before or after `mark`, the last acknowledged commit of the same
/// redo thread.
///
/// Redo addresses are compared if both commits have one. If the addresses are equal but the commits
/// differ, `commit` is the earlier one. That happens when `mark` had no address and was given the
/// address of the preceding row.
///
/// Otherwise SCNs are compared. A different commit with the same SCN counts as later, because a
/// duplicate is better than a lost change.
fn order(commit: &CommitPoint, mark: &CommitPoint) -> Ordering {
    if is_same(commit, mark) {
        return Ordering::Equal;
    }
    match (commit.at.address, mark.at.address) {
        (Some(commit), Some(mark)) if rule!("skip.redo_order", true => false) => {
            commit.cmp(&mark).then(Ordering::Less)
        }
        _ => commit
            .at
            .scn
            .cmp(&mark.at.scn)
            .then(rule!("skip.scn_tie", Ordering::Greater => Ordering::Less)),
    }
}

/// Returns true if `commit` and `mark` are the same commit. The transaction ID alone is not enough,
/// because IDs wrap and are reused.
fn is_same(commit: &CommitPoint, mark: &CommitPoint) -> bool {
    let is_same_row = commit.at.address.is_some() && commit.at.address == mark.at.address;
    commit.key == mark.key
        && rule!("skip.reused_key", commit.at.scn == mark.at.scn || is_same_row => true)
}

/// Fails if a new commit lies before the point at which its redo thread resumed. Used only if there
/// are several redo threads.
///
/// This can happen only if reading resumed from an SCN instead of a redo address, as after a first
/// start, a manual offset edit or a row without an address. The first query may then have omitted
/// the thread's redo below that SCN.
///
/// A commit that Oracle writes to the log late, with a lower SCN, may therefore lack its first
/// changes. Delivering it would publish a partial transaction. Just after a connector's first
/// start, such a commit is skipped instead of causing an error.
///
/// # Errors
/// Fails with CDC-7003 if the commit is before the resume point.
fn check_floor(commit: &CommitPoint, resumed: ResumePoint) -> Result<(), OracleError> {
    if rule!("threads.floor", !resumed.is_after(&commit.at) => true) {
        return Ok(());
    }

    let CommitPoint { key, at } = commit;
    let from = resumed.address.map(|address| format!(" ({address})")).unwrap_or_default();
    Err(OracleError::new(
        Code::CommitBelowFloor,
        format!(
            "transaction {key} committed at SCN {} on redo thread {}, before the thread's resume position at \
             SCN {}{from}, and was not acknowledged; some of its changes may not have been read",
            at.scn, at.thread, resumed.scn
        ),
        advice!(
            "move the position to the transaction's first change or earlier, with SCN at most {}: \
             {}; acknowledged changes are not delivered again",
            at.scn,
            OffsetEdit::resume_at_scn("SCN").because(format!("read {key} again"))
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::super::CommitMark;
    use super::*;
    use crate::{RedoAddress, RedoPoint, RedoThread, TransactionKey, Xid};

    fn commit(sequence: u32, scn: u64, block: Option<u64>) -> CommitPoint {
        let address = block.map(|block| RedoAddress { sequence: 7, block, byte: 16, ssn: 0 });
        CommitPoint {
            key: TransactionKey { container: 3, xid: Xid { usn: 1, slot: 2, sequence } },
            at: RedoPoint { thread: RedoThread(1), scn: Scn(scn), address },
        }
    }

    fn lane(mark: Option<CommitPoint>, acknowledged: Acknowledged) -> Lane {
        let mark = mark.map(|commit| CommitMark { commit, acknowledged });
        Lane { thread: RedoThread(1), resume: ResumePoint::default(), mark }
    }

    const TWO_OF_THREE: Acknowledged = Acknowledged::First { changes: 2, of: Some(3) };

    #[test]
    fn redo_order_decides_and_not_the_scn() {
        let lane = lane(Some(commit(5, 100, Some(20))), TWO_OF_THREE);
        let rule = |commit| rule(&commit, 3, &lane, None, None).unwrap();
        assert_eq!(rule(commit(4, 120, Some(19))), Skip::Whole);
        assert_eq!(rule(commit(5, 100, Some(20))), Skip::First(2));
        assert_eq!(rule(commit(6, 80, Some(21))), Skip::Nothing);
    }

    #[test]
    fn without_an_address_the_scn_decides_and_a_tie_is_delivered() {
        for (mark, address) in [(None, Some(21)), (Some(20), None), (None, None)] {
            let lane = lane(Some(commit(5, 100, mark)), Acknowledged::All);
            let rule = |commit| rule(&commit, 3, &lane, None, None).unwrap();
            assert_eq!(rule(commit(9, 99, address)), Skip::Whole);
            assert_eq!(rule(commit(5, 100, address)), Skip::Whole);
            for other in [4, 6] {
                assert_eq!(rule(commit(other, 100, address)), Skip::Nothing);
            }
            assert_eq!(rule(commit(5, 101, address)), Skip::Nothing);
        }
    }

    #[test]
    fn row_whose_address_the_mark_borrowed_precedes_the_mark() {
        let lane = lane(Some(commit(5, 100, Some(20))), TWO_OF_THREE);
        let rule = |commit| rule(&commit, 3, &lane, None, None).unwrap();
        assert_eq!(rule(commit(9, 130, Some(20))), Skip::Whole);
        assert_eq!(rule(commit(5, 100, None)), Skip::First(2));
    }

    #[test]
    fn acknowledged_count_at_or_above_the_size_skips_all() {
        let of = |changes, of, size| {
            let lane = lane(Some(commit(5, 100, Some(20))), Acknowledged::First { changes, of });
            rule(&commit(5, 100, Some(20)), size, &lane, None, None).unwrap()
        };
        assert_eq!(of(4, None, 3), Skip::Whole);
        assert_eq!(of(3, None, 3), Skip::Whole);
        assert_eq!(of(2, None, 3), Skip::First(2));
        assert_eq!(of(0, Some(3), 3), Skip::Nothing);
        // All changes that were captured at the time were acknowledged.
        assert_eq!(of(3, Some(3), 5), Skip::Whole);
    }

    #[test]
    fn without_a_mark_only_the_floor_of_a_first_start_skips() {
        let lane = lane(None, Acknowledged::All);
        let rule = |scn, floor: Option<u64>| {
            rule(&commit(5, scn, Some(1)), 3, &lane, floor.map(Scn), None).unwrap()
        };
        assert_eq!(rule(99, Some(100)), Skip::Whole);
        assert_eq!(rule(100, Some(100)), Skip::Nothing);
        assert_eq!(rule(99, None), Skip::Nothing);
    }

    #[test]
    fn commit_before_the_resume_point_is_an_error() {
        let lane = lane(None, Acknowledged::All);
        let check = |commit, resumed| rule(&commit, 3, &lane, None, Some(resumed));
        let by_scn = ResumePoint { scn: Scn(100), address: None };
        let error = check(commit(5, 99, Some(30)), by_scn).unwrap_err();
        assert_eq!(error.code, Code::CommitBelowFloor);
        assert!(error.what.contains("SCN 99") && error.what.contains("SCN 100"), "{error}");
        assert_eq!(check(commit(5, 100, Some(30)), by_scn), Ok(Skip::Nothing));
        let by_address = ResumePoint { address: commit(0, 0, Some(30)).at.address, ..by_scn };
        assert_eq!(check(commit(5, 99, Some(30)), by_address), Ok(Skip::Nothing));
        assert_eq!(
            check(commit(5, 101, Some(29)), by_address).unwrap_err().code,
            Code::CommitBelowFloor
        );
        assert_eq!(
            check(commit(5, 99, None), by_address).unwrap_err().code,
            Code::CommitBelowFloor
        );
    }

    #[test]
    fn acknowledged_commit_is_not_checked_against_the_resume_point() {
        let resumed = Some(ResumePoint { scn: Scn(200), address: None });
        let none = Acknowledged::First { changes: 0, of: Some(3) };
        let lane = lane(Some(commit(5, 100, Some(20))), none);
        let rule = |commit| rule(&commit, 3, &lane, Some(Scn(150)), resumed);
        assert_eq!(rule(commit(4, 90, Some(19))), Ok(Skip::Whole));
        assert_eq!(rule(commit(5, 100, Some(20))), Ok(Skip::Nothing));
        assert_eq!(rule(commit(6, 199, Some(21))).unwrap_err().code, Code::CommitBelowFloor);
    }

    #[test]
    fn commit_below_the_start_floor_is_skipped_without_a_check() {
        let lane = lane(None, Acknowledged::All);
        let resumed = Some(ResumePoint { scn: Scn(100), address: None });
        let rule = rule(&commit(5, 99, Some(30)), 3, &lane, Some(Scn(100)), resumed);
        assert_eq!(rule, Ok(Skip::Whole));
    }

    #[test]
    fn commit_is_matched_by_address_if_its_scn_was_not_stored() {
        let lane = lane(Some(commit(5, 0, Some(20))), TWO_OF_THREE);
        let rule = |commit| rule(&commit, 3, &lane, None, None);
        assert_eq!(rule(commit(5, 100, Some(20))), Ok(Skip::First(2)));
        assert_eq!(rule(commit(5, 100, Some(30))), Ok(Skip::Nothing));
    }
}
