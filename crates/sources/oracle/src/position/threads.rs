//! Reads and writes the offset's `threads` field, which stores the progress of each redo thread as
//! JSON text.
//!
//! The offset also has top-level progress fields, for operators and for older releases. They can
//! disagree with `threads` for two reasons. If an operator edited them, the edit must apply to
//! every thread. If an older release advanced them, `threads` is outdated, and using it could skip
//! changes.
//!
//! The journal generation tells these cases apart. It is a counter that every release increments at
//! each task start, and a copy of it is written with `threads`. If the copy equals the offset's
//! counter, any disagreement is an operator's edit. If the copy differs or is missing, `threads` is
//! used only if it agrees with the top-level fields.
//!
//! An operator cannot set a redo address for all threads, because an address belongs to one thread.
//! To edit the position, the operator removes the top-level address or changes the SCN.

use serde_json::{Map, Value};

use super::fields::{Fields, damaged};
use super::offset::{resume, write_resume};
use super::{Acknowledged, CommitMark, CommitPoint, Lane, Lanes, ResumePoint};
use crate::{OracleError, RedoPoint, RedoThread};

/// Name of the offset field with the progress of each thread.
pub(super) const BLOCK: &str = "threads";
/// Name of the offset field that records which run (journal generation) wrote the `threads` field.
pub(super) const GENERATION: &str = "threads_generation";

/// Serializes the progress of each redo thread as the JSON text of the `threads` field.
pub(super) fn write(lanes: &Lanes) -> String {
    let entry = |lane: &Lane| (lane.thread.to_string(), Value::Object(write_lane(lane)));
    Value::Object(lanes.iter().map(entry).collect()).to_string()
}

fn write_lane(lane: &Lane) -> Map<String, Value> {
    let mut fields = Map::new();
    write_resume(&mut fields, lane.resume);
    let Some(CommitMark { commit: CommitPoint { key, at }, acknowledged }) = lane.mark else {
        return fields;
    };

    let mut set = |field: &str, value: Value| fields.insert(field.to_owned(), value);
    set("commit_scn", at.scn.0.into());
    set("commit_xid", key.to_string().into());
    if let Some(address) = at.address {
        set("commit_rs_id", address.rs_id().into());
        set("commit_ssn", address.ssn.into());
    }

    if let Acknowledged::First { changes, of } = acknowledged
        && !acknowledged.is_all()
    {
        set("event_index", changes.into());
        of.map(|of| set("event_count", of.into()));
    }
    fields
}

/// Reads the progress of each redo thread from an offset. `flat` is the progress given by the
/// offset's top-level fields.
pub(super) fn lanes(fields: Fields<'_>, flat: Lane, generation: u64) -> Result<Lanes, OracleError> {
    // A `threads` field with one thread adds nothing to the top-level fields.
    let Some(stored) = read(fields)?.filter(Lanes::are_several) else {
        return Ok(Lanes::one(flat));
    };
    if fields.number(GENERATION)? == Some(generation) {
        return apply_edits(flat, stored);
    }
    if rule!("threads.old_block", !agrees(&flat, &stored) => false) {
        return Ok(Lanes::one(flat));
    }
    // An older release wrote the offset, but did not advance it, so `threads` is still current.
    apply_edits(Lane { resume: stored.lowest(), ..flat }, stored)
}

fn read(fields: Fields<'_>) -> Result<Option<Lanes>, OracleError> {
    let Some(block) = fields.block(BLOCK)? else { return Ok(None) };
    let lanes = block.iter().map(|(thread, lane)| read_lane(thread, lane));
    Ok(Lanes::of(lanes.collect::<Result<_, _>>()?))
}

fn read_lane(thread: &str, lane: &Value) -> Result<Lane, OracleError> {
    let number = thread.parse().map_err(|_| invalid(thread, "is not a redo thread number"))?;
    let fields = Fields(lane.as_object().ok_or_else(|| invalid(thread, "is not an object"))?);
    let scn = fields.scn("commit_scn")?;
    let mark = match (scn, fields.key("commit_xid")?) {
        (None, None) => None,
        (Some(scn), Some(key)) => {
            let address = fields.address("commit_rs_id", "commit_ssn")?;
            let at = RedoPoint { thread: RedoThread(number), scn, address };
            let commit = CommitPoint { key, at };
            Some(CommitMark { commit, acknowledged: acknowledged(fields)? })
        }
        _ => return Err(invalid(thread, "must have both commit_scn and commit_xid, or neither")),
    };
    Ok(Lane { thread: RedoThread(number), resume: resume(fields)?, mark })
}

fn acknowledged(fields: Fields<'_>) -> Result<Acknowledged, OracleError> {
    Ok(match fields.number("event_index")? {
        None => Acknowledged::All,
        Some(changes) => Acknowledged::First { changes, of: fields.number("event_count")? },
    })
}

fn invalid(thread: &str, what: &str) -> OracleError {
    let thread: String = thread.chars().take(16).collect();
    damaged(format!("entry {thread} of field {BLOCK} of the offset {what}"))
}

/// Returns true if the `threads` field is consistent with the top-level fields.
fn agrees(flat: &Lane, stored: &Lanes) -> bool {
    let marks_agree = match &flat.mark {
        None => stored.iter().all(|lane| lane.mark.is_none()),
        Some(mark) => has_last_commit(stored, &mark.commit),
    };
    stored.lowest().scn == flat.resume.scn && marks_agree
}

fn has_last_commit(stored: &Lanes, commit: &CommitPoint) -> bool {
    let mark = stored.get(commit.at.thread).and_then(|lane| lane.mark.as_ref());
    mark.is_some_and(|mark| (mark.commit.key, mark.commit.at.scn) == (commit.key, commit.at.scn))
}

/// Applies edits of the offset's top-level fields to the stored progress of each redo thread.
///
/// An SCN without a redo address becomes every thread's resume point. Removing the last commit
/// removes it in every thread. The number of acknowledged changes in the last commit always comes
/// from the top-level fields.
fn apply_edits(flat: Lane, mut stored: Lanes) -> Result<Lanes, OracleError> {
    if flat.resume != stored.lowest() {
        resume_all(flat.resume, &mut stored)?;
    }
    let Some(mark) = flat.mark else {
        stored.iter_mut().for_each(|lane| lane.mark = None);
        return Ok(stored);
    };

    if !has_last_commit(&stored, &mark.commit) {
        return Err(damaged(format!(
            "last_commit_xid {} at SCN {} is not the last acknowledged commit of redo thread {}; the five \
             last_commit fields can be removed together, but cannot be set",
            mark.commit.key, mark.commit.at.scn, mark.commit.at.thread
        )));
    }

    for lane in stored.iter_mut().filter(|lane| lane.thread == flat.thread) {
        lane.mark =
            lane.mark.map(|stored| CommitMark { acknowledged: mark.acknowledged, ..stored });
    }
    stored.set_last(Some(flat.thread));
    Ok(stored)
}

fn resume_all(from: ResumePoint, lanes: &mut Lanes) -> Result<(), OracleError> {
    if from.address.is_some() {
        return Err(damaged(
            "resume_scn or resume_rs_id was edited in an offset with multiple redo threads, but an address \
             applies to only one thread; remove resume_rs_id and resume_ssn"
                .to_owned(),
        ));
    }
    lanes.iter_mut().for_each(|lane| lane.resume = from);
    Ok(())
}

#[cfg(test)]
mod tests;
