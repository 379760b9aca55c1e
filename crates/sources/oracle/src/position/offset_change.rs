//! Validation of an operator's edit of a stored offset (rule P8).

use std::sync::Arc;

use highwater_connector::remedy::Advice;
use highwater_connector::{OffsetChange, OffsetDecision, SourceOffset, nearest};

use super::offset::FIELDS;
use super::{Available, Lane, Position, ResumePoint, journaled};
use crate::RedoThread;

/// A rejection's description and remedy.
type Refusal = (String, Advice);

/// Validates an operator's edit of the offset against the available redo, and returns the offset to
/// store or a rejection. An edit of the top-level fields applies to every redo thread.
pub fn judge(change: &OffsetChange, available: &Available) -> OffsetDecision {
    verdict(change, change.allow_skip, available)
}

/// Validates an operator's edit of the offset against the available redo. `may_advance` allows
/// moving the offset forward, but allows no other edit that could lose changes.
pub(super) fn verdict(
    change: &OffsetChange,
    may_advance: bool,
    available: &Available,
) -> OffsetDecision {
    match validate_edit(change, may_advance, available) {
        Ok(position) => OffsetDecision::Accepted(position.map(|position| position.write())),
        Err((what, remedy)) => OffsetDecision::Refused { what, remedy },
    }
}

fn validate_edit(
    change: &OffsetChange,
    may_advance: bool,
    available: &Available,
) -> Result<Option<Position>, Refusal> {
    let Some(edited) = &change.wanted else { return Ok(None) };
    // Only Kafka Connect's plain PATCH advances without consent. Like an offset for a connector
    // that has none, it may come from another connector, whose fields must survive.
    let is_takeover = change.current.is_none() || may_advance && !change.allow_skip;
    check_known_fields(edited, change, is_takeover)?;
    // An unreadable stored offset must not prevent its replacement.
    let current = change.current.as_ref().and_then(|offset| Position::read(offset).ok());
    let edited = &with_journal(&without_stale_address(edited, change), current.as_ref());
    let mut wanted =
        Position::read(edited).map_err(|error| (error.what, "correct the edited offset".into()))?;

    check_same_database(&wanted, current.as_ref(), available)?;
    check_scn_reached(&wanted, available)?;
    if let Some(current) = &current {
        check_fields_kept(&wanted, current, change.allow_skip)?;
        check_address_moves_too(&wanted, current)?;
        check_commit_marks(edited, &wanted, current, change.allow_skip)?;
        let is_forward = check_forward_move(&wanted, current, may_advance)?;
        let requested_start = wanted.requested_start(current);
        note_gap(&mut wanted, current, is_forward);
        if is_forward {
            // The new resume point may skip a partly delivered transaction's first changes, so its
            // count is no longer valid.
            wanted = wanted.before_open_transaction().unwrap_or(wanted);
            // The skipped redo may have undone or ended journaled transactions. Generation 0
            // invalidates all chunks.
            if rule!("edit.journal", true => false) {
                let base = Arc::make_mut(&mut wanted.base);
                base.journal_generation = 0;
                base.journaled.clear();
            }
        } else if rule!("edit.strands", true => false) {
            reach_unread_strands(&mut wanted, current, available);
        }

        if let Some(scn) = requested_start {
            wanted.deliver_from(scn, current);
        }

        // An earlier position needs fewer chunks. The next start counts them again.
        let chunks = (wanted.cursor() == current.cursor()).then(|| current.base.chunks.clone());
        let base = Arc::make_mut(&mut wanted.base);
        base.chunks = chunks.unwrap_or_default();
        // An edit that omits this field must not reveal a hidden column (rule R10).
        base.renamed_columns.clone_from(&current.base.renamed_columns);
        base.renamed_tables.clone_from(&current.base.renamed_tables);
    } else if change.current.is_none() {
        wanted.mark_as_imported();
    }
    check_redo_available(&wanted, current.as_ref(), available)?;
    Ok(Some(wanted))
}

/// Rejects a new field that this release does not know. In a takeover, only a name that resembles a
/// known one is rejected, because the edit that it was meant to make would have no effect.
fn check_known_fields(
    edited: &SourceOffset,
    change: &OffsetChange,
    is_takeover: bool,
) -> Result<(), Refusal> {
    let mut candidates = edited.clone();
    if is_takeover {
        // Each name is compared alone, because `nearest` suggests nothing if two are equally near.
        let is_near =
            |field: &str| FIELDS.iter().any(|&it| nearest(field, [it].into_iter()).is_some());
        candidates.0.retain(|field, _| is_near(field));
    }
    match candidates.stray_field(FIELDS, change.current.as_ref()) {
        Some(stray) => refuse(stray, "correct the name of the field, or remove it"),
        None => Ok(()),
    }
}

/// Stores in the new offset `wanted` the first SCN that an operator's forward move skips, so that
/// the task can report the gap.
///
/// If the gap of an earlier move is still unreported, the earlier SCN is kept. It is cleared if the
/// offset moves back to or before that SCN.
fn note_gap(wanted: &mut Position, current: &Position, is_forward: bool) {
    let from = current.lanes.lowest().scn;
    let to = wanted.lanes.lowest().scn;
    let unreported = current.base.skipped_from.filter(|start| *start < to);
    Arc::make_mut(&mut wanted.base).skipped_from = unreported.or(is_forward.then_some(from));
}

/// Removes the redo address from an edited offset if the edit changed `resume_scn` but not the
/// address. The old address would otherwise take precedence over the new SCN.
fn without_stale_address(edited: &SourceOffset, change: &OffsetChange) -> SourceOffset {
    let mut edited = edited.clone();
    if let Some(current) = &change.current
        && edited.number("resume_scn") != current.number("resume_scn")
        && edited.text("resume_rs_id") == current.text("resume_rs_id")
    {
        edited.0.retain(|field, _| field != "resume_rs_id" && field != "resume_ssn");
    }
    edited
}

/// Restores the journal fields of an operator-edited offset to their stored values. Only the task
/// may change these fields, because they determine which journal records are valid.
fn with_journal(edited: &SourceOffset, current: Option<&Position>) -> SourceOffset {
    let mut edited = edited.clone();
    if let Some(current) = current {
        edited.set("journal_generation", current.base.journal_generation);
        edited.set(journaled::FIELD, journaled::write(&current.base.journaled));
    }
    edited
}

fn refuse<T>(what: impl Into<String>, remedy: impl Into<Advice>) -> Result<T, Refusal> {
    Err((what.into(), remedy.into()))
}

/// Checks that an edited offset names the same database and incarnation as the connected database.
/// Also compares it with the stored offset, if that is readable.
fn check_same_database(
    wanted: &Position,
    current: Option<&Position>,
    available: &Available,
) -> Result<(), Refusal> {
    let given = wanted.base.identity;
    let keep = "keep the stored values of dbid and resetlogs_scn";
    if let Some(stored) = current.map(|current| current.base.identity)
        && stored != given
    {
        let dbid = given.dbid;
        let resetlogs = given.resetlogs;
        return refuse(
            format!(
                "dbid {dbid} and resetlogs_scn {resetlogs} differ from the stored values, {} and {}, which \
                 tie the offset to its database",
                stored.dbid, stored.resetlogs
            ),
            keep,
        );
    }
    wanted.check_identity(available.identity).map_err(|error| (error.what, keep.into()))
}

/// Rejects an edit that removes the `threads` field. Unless `allow_skip` is set, also rejects one
/// that removes a transaction from `released_xids`.
fn check_fields_kept(
    wanted: &Position,
    current: &Position,
    allow_skip: bool,
) -> Result<(), Refusal> {
    if current.lanes.are_several() && !wanted.lanes.are_several() {
        return refuse(
            "the threads field was removed, but it holds the position of each redo thread",
            "keep the stored values of threads and threads_generation; a change to resume_scn or to the \
             last_commit fields applies to every thread",
        );
    }

    let dropped = current.base.released.iter().find(|key| !wanted.base.released.contains(*key));
    match dropped.filter(|_| !allow_skip) {
        None => Ok(()),
        Some(key) => refuse(
            format!(
                "transaction {key} was removed from released_xids, so a late COMMIT would publish only part \
                 of the transaction"
            ),
            "keep released_xids unchanged; or, if resume_scn is before the transaction's first change so that \
             all of it is read, use --allow-skip (REST: ?allowSkip=true)",
        ),
    }
}

/// Rejects a changed SCN with an unchanged address. The address determines where reading resumes,
/// so the edit would have no effect.
fn check_address_moves_too(wanted: &Position, current: &Position) -> Result<(), Refusal> {
    let wanted = wanted.lanes.lowest();
    let current = current.lanes.lowest();
    let is_address_unchanged = wanted.address.is_some() && wanted.address == current.address;
    if wanted.scn == current.scn || !is_address_unchanged {
        return Ok(());
    }
    refuse(
        format!(
            "resume_scn was changed from {} to {}, but resume_rs_id was not; the address determines where \
             reading resumes, so the change would have no effect",
            current.scn, wanted.scn
        ),
        "also remove resume_rs_id and resume_ssn",
    )
}

/// Checks that an edit leaves the last commit fields unchanged or removes them all. Setting them is
/// not allowed, because everything before that commit would be skipped.
fn check_commit_marks(
    edited: &SourceOffset,
    wanted: &Position,
    current: &Position,
    allow_skip: bool,
) -> Result<(), Refusal> {
    let remedy = "remove last_commit_scn, last_commit_xid, last_commit_thread, last_commit_rs_id and \
         last_commit_ssn, and set event_index=0; or keep their stored values";
    let is_set = |field: &&str| edited.0.get(*field).is_some_and(|value| !value.is_null());
    if wanted.lanes.last().is_none() {
        let other_fields =
            ["last_commit_scn", "last_commit_rs_id", "last_commit_ssn", "last_commit_thread"];
        return match other_fields.iter().find(|field| is_set(field)) {
            None => Ok(()),
            Some(field) => {
                refuse(format!("last_commit_xid is missing, but {field} is set"), remedy)
            }
        };
    }

    let commit = |lane: &Lane| lane.mark.map(|mark| mark.commit);
    for lane in wanted.lanes.iter() {
        if commit(lane) != current.lanes.get(lane.thread).and_then(commit) {
            let what = format!(
                "the last acknowledged commit of redo thread {} differs from the stored one; changes before \
                 that commit would never be delivered",
                lane.thread
            );
            return refuse(what, remedy);
        }
    }
    check_event_index(wanted, current, allow_skip)
}

/// Rejects a raised `event_index` unless `allow_skip` is set.
fn check_event_index(
    wanted: &Position,
    current: &Position,
    allow_skip: bool,
) -> Result<(), Refusal> {
    let changes =
        |position: &Position| position.lanes.last().map_or(0, |mark| mark.acknowledged.changes());
    let wanted = changes(wanted);
    let current = changes(current);
    if wanted <= current || allow_skip {
        return Ok(());
    }
    refuse(
        format!(
            "event_index was raised from {current} to {wanted}; the changes in between would never be delivered"
        ),
        "keep event_index, or set it to 0 to deliver the transaction again; to skip the changes, use \
         --allow-skip (REST: ?allowSkip=true)",
    )
}

/// Returns true if the edit skips redo. Rejects such an edit unless `allow_skip` is set.
fn check_forward_move(
    wanted: &Position,
    current: &Position,
    allow_skip: bool,
) -> Result<bool, Refusal> {
    let moved = wanted.lanes.iter().find_map(|lane| {
        let from = resume_of(current, lane.thread);
        is_later(from, lane.resume).then_some((lane, from))
    });
    match moved {
        Some((lane, from)) if !allow_skip => refuse(
            format!(
                "SCN {} is after the current resume position, SCN {}; unacknowledged commits in between would \
                 never be delivered, and a transaction that is open at the new SCN would arrive without its \
                 earlier changes",
                lane.resume.scn, from.scn
            ),
            format!(
                "to rewind, specify an SCN of at most {}; to skip, use --allow-skip (REST: \
                 ?allowSkip=true), choose an SCN at which no transaction on captured tables was open, and \
                 reload the tables",
                current.lanes.lowest().scn
            ),
        ),
        moved => Ok(moved.is_some()),
    }
}

/// Moves the resume SCN back to the start of the current log if an operator replaces the offset's
/// redo address with an SCN in that log.
///
/// Oracle may write redo late from private buffers (strands), which are all flushed only at a log
/// switch. Unread redo may therefore have any SCN since the start of the log. Resuming from a
/// higher SCN could lose that redo.
fn reach_unread_strands(wanted: &mut Position, current: &Position, available: &Available) {
    let holds_resume = |(thread, sequence): &(RedoThread, u64)| {
        resume_of(current, *thread).address.is_some_and(|address| address.sequence == *sequence)
    };
    let starts = available.log_starts.iter().filter(|(log, _)| holds_resume(log));
    let Some(start) = starts.map(|(_, first)| *first).min() else { return };
    for lane in wanted.lanes.iter_mut().filter(|lane| lane.resume.address.is_none()) {
        lane.resume.scn = lane.resume.scn.min(start);
    }
}

/// Returns a thread's resume point, or the lowest one if the position does not list the thread.
fn resume_of(position: &Position, thread: RedoThread) -> ResumePoint {
    position.lanes.get(thread).map_or_else(|| position.lanes.unlisted(), |lane| lane.resume)
}

/// Returns true if `wanted` is after `from`.
fn is_later(from: ResumePoint, wanted: ResumePoint) -> bool {
    match (from.address, wanted.address) {
        (Some(from), Some(wanted)) => wanted > from,
        _ => wanted.scn > from.scn,
    }
}

/// Rejects a resume SCN that the database has not reached.
fn check_scn_reached(wanted: &Position, available: &Available) -> Result<(), Refusal> {
    let highest = wanted.lanes.iter().map(|lane| lane.resume.scn).max().unwrap_or_default();
    if highest > available.current {
        let now = available.current;
        return refuse(
            format!("SCN {highest} is ahead of the database, which is at {now}"),
            format!("specify an SCN of at most {now}"),
        );
    }
    Ok(())
}

/// Rejects an edit that moves a thread to redo that is no longer available.
fn check_redo_available(
    wanted: &Position,
    current: Option<&Position>,
    available: &Available,
) -> Result<(), Refusal> {
    let is_moved = |thread| {
        current.is_none_or(|current| resume_of(current, thread) != resume_of(wanted, thread))
    };
    for (&thread, &oldest) in available.oldest.iter().filter(|(thread, _)| is_moved(**thread)) {
        let scn = resume_of(wanted, thread).scn;
        if scn < oldest {
            return refuse(
                format!(
                    "redo of thread {thread} from SCN {scn} is no longer available; the oldest readable redo \
                     starts at SCN {oldest}"
                ),
                format!(
                    "specify an SCN of at least {oldest}, or restore the archived logs and register \
                     them in the catalog"
                ),
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
