//! Compares the stored offset with the replication slot and the server, and decides whether the
//! task resumes, starts over or fails.
//!
//! See rule P3 in `internals/invariants.md`.

use highwater_connector::remedy::{Advice, DISCARDS, OffsetEdit, RESTART};
use highwater_connector::{ConnectorError, ErrorKind, advice};
use highwater_database::standard_literal;

use super::timeline::{TimelineAncestry, TimelineSwitch, timeline_ancestry};
use crate::error::{begin_again, code};
use crate::offset::lsn::Lsn;
use crate::offset::{State, StoredOffset};
use crate::settings::Adopt;

/// The server's identity and the end of its WAL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Server {
    /// The `system_identifier` that uniquely identifies the PostgreSQL cluster.
    pub(crate) system_id: String,
    /// The current timeline.
    pub(crate) timeline: u32,
    /// The end of the flushed WAL.
    pub(crate) wal_end: Lsn,
    /// The database of the connection.
    pub(crate) database: String,
    /// The timeline switches that led to the current timeline.
    pub(crate) history: Vec<TimelineSwitch>,
}

/// A replication slot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Slot {
    /// The output plugin; `None` for a physical slot.
    pub(crate) plugin: Option<String>,
    /// The slot's database; `None` for a physical slot.
    pub(crate) database: Option<String>,
    /// `wal_status`: `reserved`, `extended`, `unreserved` or `lost`.
    pub(crate) wal_status: Option<String>,
    /// The oldest LSN that the server retains for the slot.
    pub(crate) restart_lsn: Option<Lsn>,
    /// The confirmed position. The server sends no changes from before it.
    pub(crate) confirmed_flush: Option<Lsn>,
    /// The server process that is reading the slot.
    pub(crate) active_pid: Option<i32>,
    /// The reason that the server invalidated the slot (PostgreSQL 16 and later).
    pub(crate) invalidation: Option<String>,
    /// Whether the slot is synchronized to standbys for failover.
    pub(crate) is_failover: bool,
    /// Whether this slot is a standby's synchronized copy of a slot on the primary.
    pub(crate) is_synced: bool,
}

/// Returns an explanation of why a slot was invalidated, and advice on preventing it. `reason` is
/// the cause that the server reported, if any.
pub(crate) fn invalidation(reason: Option<&str>) -> (String, &'static str) {
    let (cause, prevention) = match reason {
        None | Some("wal_removed") => {
            ("the server removed WAL that the slot needs", "raise max_slot_wal_keep_size")
        }
        Some("idle_timeout") => (
            "the slot was idle for longer than idle_replication_slot_timeout",
            "raise idle_replication_slot_timeout, or set it to 0",
        ),
        Some("rows_removed" | "conflicting") => (
            "the slot conflicted with recovery, because the primary removed catalog rows that the slot needs",
            "set hot_standby_feedback = on and primary_slot_name on the standby",
        ),
        Some("wal_level_insufficient") => {
            ("wal_level on the primary is below logical", "keep wal_level = logical on the primary")
        }
        Some(_) => ("the server reported an unrecognized reason", "check the PostgreSQL log"),
    };
    (reason.map_or_else(|| cause.to_owned(), |reason| format!("{cause} ({reason})")), prevention)
}

/// The inputs of [`decide`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct StartInputs<'a> {
    /// Name of the configured slot.
    pub(crate) slot_name: &'a str,
    /// The stored offset, if there is one.
    pub(crate) stored: Option<&'a StoredOffset>,
    /// The slot, if it exists.
    pub(crate) slot: Option<&'a Slot>,
    pub(crate) server: &'a Server,
    /// The policy for a slot that exists without a stored offset.
    pub(crate) adopt: Adopt,
}

/// The way in which the task starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    /// Create the replication slot and start as a new connector.
    Begin,
    /// Drop the existing slot, create it again, and start with a snapshot.
    DropAndBegin,
    /// Adopt an existing slot and resume from its confirmed position.
    Adopt(Lsn),
    /// Resume from this offset, which includes the server's identity.
    Resume(Box<StoredOffset>),
}

/// Decides whether the task creates a slot, adopts an existing one, or resumes from the stored
/// offset.
///
/// # Errors
/// When none of these is safe. The error gives the conflicting positions and a remedy.
pub(crate) fn decide(situation: &StartInputs<'_>) -> Result<Action, ConnectorError> {
    match (situation.stored, situation.slot) {
        (None, None) => Ok(Action::Begin),
        (None, Some(slot)) => adopt(situation, slot),
        (Some(stored), slot) if stored.state == State::Intent => {
            decide_after_intent(situation, stored, slot)
        }
        (Some(stored), None) => Err(slot_missing_error(situation, stored)),
        (Some(stored), Some(slot)) => {
            check_compatible(situation.slot_name, slot, situation.server)?;
            // A restore can leave an invalidated slot too, and must not be taken for a mere outage.
            let resumed = resume(stored, slot, situation);
            if resumed.as_ref().err().is_none_or(|error| error.code == code::BEHIND) {
                check_usable(situation.slot_name, slot, situation.server)?;
            }
            resumed
        }
    }
}

/// Replaces the error for an invalidated slot if the server may also have been restored.
///
/// Such a slot cannot send the last transaction again. So the history is intact only if the server,
/// which started at `server_start`, has not restarted, or if the slot remembers the stored position.
pub(crate) fn flag_possible_restore(
    error: ConnectorError,
    situation: &StartInputs<'_>,
    server_start: i64,
) -> ConnectorError {
    let (Some(stored), Some(slot)) = (situation.stored, situation.slot) else { return error };
    let is_remembered = stored.partial.is_none() && slot.confirmed_flush >= Some(stored.lsn);
    let has_run_since = stored.witness.is_some_and(|it| it.server_start == server_start);
    if error.code != code::SLOT_LOST || is_remembered || has_run_since {
        return error;
    }
    let what = format!(
        "{}; the slot is before the stored position {}, so the server may also have been restored",
        error.what, stored.lsn
    );
    refusal(code::UNPROVEN, what, error.remedy)
}

/// Decides how the task starts under `snapshot.mode=when_needed` or `always`. These modes replace
/// the replication slot if the task cannot resume from it.
///
/// A slot is replaced only if it is not in use, and the stored offset names this slot and this
/// server. All other cases are decided by [`decide`].
///
/// # Errors
/// When a new slot would not resolve the problem.
pub(crate) fn decide_or_replace(situation: &StartInputs<'_>) -> Result<Action, ConnectorError> {
    const REPLACEABLE: [&str; 4] = [code::SLOT_LOST, code::TIMELINE, code::AHEAD, code::BEHIND];
    let error = match decide(situation) {
        Err(error) => error,
        action => return action,
    };
    let is_own_slot = situation.stored.is_some_and(|stored| {
        stored.system_id.as_deref() == Some(&situation.server.system_id)
            && stored.slot.as_deref() == Some(situation.slot_name)
    });
    let action = match situation.slot {
        None => Action::Begin,
        Some(slot)
            if is_own_slot && slot.active_pid.is_none() && REPLACEABLE.contains(&error.code) =>
        {
            Action::DropAndBegin
        }
        Some(_) => return Err(error),
    };
    tracing::warn!(code = error.code, "{}; starting over with a new slot and snapshot", error.what);
    Ok(action)
}

/// Decides how the task starts if the previous run stopped while creating the replication slot.
///
/// The stored offset then has the state `intent`. The slot may or may not exist, but nothing was
/// read from it.
fn decide_after_intent(
    situation: &StartInputs<'_>,
    stored: &StoredOffset,
    slot: Option<&Slot>,
) -> Result<Action, ConnectorError> {
    let is_own_slot = stored.system_id.as_deref().is_none_or(|id| id == situation.server.system_id)
        && stored.slot.as_deref().is_none_or(|name| name == situation.slot_name)
        && stored.database.as_deref().is_none_or(|name| name == situation.server.database);
    match slot {
        None => Ok(Action::Begin),
        // Another program may have taken the name after the intent was stored.
        Some(slot) if is_own_slot => {
            check_compatible(situation.slot_name, slot, situation.server)?;
            // The connector's own slot is active only while it is being created, when it has no position yet.
            let reader = slot.active_pid.filter(|_| slot.confirmed_flush.is_some());
            reader
                .map_or(Ok(Action::DropAndBegin), |pid| Err(in_use_error(situation.slot_name, pid)))
        }
        // The intent was for another server, database or name, so it does not cover this slot.
        Some(slot) => adopt(situation, slot),
    }
}

/// Applies `slot.adopt` to a slot that exists without a stored offset.
fn adopt(situation: &StartInputs<'_>, slot: &Slot) -> Result<Action, ConnectorError> {
    let name = situation.slot_name;
    match situation.adopt {
        Adopt::Resnapshot => {
            check_compatible(name, slot, situation.server)?;
            // A retry would drop the slot as soon as its reader reconnects.
            slot.active_pid.map_or(Ok(Action::DropAndBegin), |pid| Err(in_use_error(name, pid)))
        }
        Adopt::Stream => {
            check_usable(name, slot, situation.server)?;
            slot.confirmed_flush.map(Action::Adopt).ok_or_else(|| {
                refusal(
                    code::SLOT_LOST,
                    format!("slot {name} has no confirmed position"),
                    resnapshot(name),
                )
            })
        }
        Adopt::No if check_compatible(name, slot, situation.server).is_err() => Err(refusal(
            code::SLOT_FOREIGN,
            format!("slot {name} exists and belongs to another database, plugin or standby"),
            "choose another slot.name",
        )),
        Adopt::No => Err(slot_without_offset(name, slot)),
    }
}

/// Returns the error for a slot that exists although no offset is stored.
pub(crate) fn slot_without_offset(name: &str, slot: &Slot) -> ConnectorError {
    refusal(
        code::SLOT_FOREIGN,
        format!(
            "slot {name} exists at {} but no offset is stored, so the slot may belong to another client",
            lsn_text(slot.confirmed_flush)
        ),
        advice!(
            "choose another slot.name; or set slot.adopt=stream to resume from that position, or \
                 slot.adopt=resnapshot to drop the slot and start over, {DISCARDS}; or, if the slot is unused: <sql>SELECT \
                 pg_drop_replication_slot({})</sql>",
            standard_literal(name)
        ),
    )
}

fn in_use_error(name: &str, pid: i32) -> ConnectorError {
    refusal(
        code::SLOT_FOREIGN,
        format!("slot {name} is in use by server process {pid}, so it was not dropped"),
        advice!(
            "choose another slot.name; or stop the program that reads the slot, then {RESTART}"
        ),
    )
}

/// Checks that the slot is a `pgoutput` slot of the connector's database. Other slots are never
/// read or dropped.
fn check_compatible(name: &str, slot: &Slot, server: &Server) -> Result<(), ConnectorError> {
    if slot.plugin.as_deref() != Some("pgoutput") {
        let plugin = slot.plugin.as_deref().unwrap_or("none (physical slot)");
        return Err(refusal(
            code::SLOT_PLUGIN,
            format!("the plugin of slot {name} is {plugin}; pgoutput is required"),
            "choose another slot.name",
        ));
    }

    if slot.database.as_deref() != Some(server.database.as_str()) {
        let other = slot.database.as_deref().unwrap_or("none");
        return Err(refusal(
            code::SLOT_DATABASE,
            format!("slot {name} belongs to database {other}, not to {}", server.database),
            "choose another slot.name, or set database.dbname to the slot's database",
        ));
    }
    Ok(())
}

/// Checks that the slot can be read.
pub(crate) fn check_usable(name: &str, slot: &Slot, server: &Server) -> Result<(), ConnectorError> {
    check_compatible(name, slot, server)?;
    let is_lost = slot.wal_status.as_deref() == Some("lost") || slot.restart_lsn.is_none();
    if is_lost || slot.invalidation.is_some() {
        let (cause, prevention) = invalidation(slot.invalidation.as_deref());
        return Err(refusal(
            code::SLOT_LOST,
            format!("slot {name} was invalidated at {}: {cause}", lsn_text(slot.confirmed_flush)),
            advice!("{}; to prevent this, {prevention}", resnapshot(name)),
        ));
    }
    Ok(())
}

fn slot_missing_error(situation: &StartInputs<'_>, stored: &StoredOffset) -> ConnectorError {
    let name = situation.slot_name;
    let server = situation.server;
    if let Err(error) = check_same_server(stored, server) {
        return error;
    }

    let promoted = match stored.timeline {
        Some(timeline) if timeline != server.timeline => format!(
            " on this promoted standby (timeline {timeline} switched to {}; a standby does not have its \
             primary's logical slots, except failover slots that it has synchronized, from PostgreSQL 17 on)",
            server.timeline
        ),
        _ => String::new(),
    };
    refusal(
        code::SLOT_MISSING,
        format!(
            "slot {name} does not exist{promoted}, but position {} is stored: a new slot would skip the \
             transactions committed since then (the server's WAL ends at {})",
            stored.lsn, server.wal_end
        ),
        begin_again(None),
    )
}

fn resume(
    stored: &StoredOffset,
    slot: &Slot,
    situation: &StartInputs<'_>,
) -> Result<Action, ConnectorError> {
    let server = situation.server;
    check_same_history(stored, slot, server)?;
    let furthest = stored.partial.map_or(stored.lsn, |partial| partial.commit_lsn.max(stored.lsn));
    if furthest > server.wal_end {
        return Err(refusal(
            code::AHEAD,
            format!(
                "the stored position {furthest} is after the end of the server's WAL at {}: the server lost \
                 transactions that were already delivered",
                server.wal_end
            ),
            resnapshot(situation.slot_name),
        ));
    }

    if let Some(confirmed) = slot.confirmed_flush.filter(|confirmed| stored.lsn < *confirmed) {
        return Err(behind_slot_error(situation.slot_name, stored.lsn, confirmed));
    }

    let identity = StoredOffset {
        slot: Some(situation.slot_name.to_owned()),
        system_id: Some(server.system_id.clone()),
        timeline: Some(server.timeline),
        database: Some(server.database.clone()),
        ..stored.clone()
    };
    Ok(Action::Resume(Box::new(identity)))
}

/// Returns the error for a stored position before the slot's confirmed position. PostgreSQL would
/// silently start at the confirmed position, and skip the changes in between.
fn behind_slot_error(name: &str, lsn: Lsn, confirmed: Lsn) -> ConnectorError {
    refusal(
        code::BEHIND,
        format!(
            "the stored position {lsn} is before {confirmed}, to which slot {name} was advanced: the server \
             would skip the transactions committed in between"
        ),
        advice!(
            "{}; or skip those transactions: {}",
            resnapshot(name),
            OffsetEdit::default()
                .set("lsn", confirmed)
                .allow_skip()
                .because("left out")
                .while_stopped()
        ),
    )
}

fn check_same_server(stored: &StoredOffset, server: &Server) -> Result<(), ConnectorError> {
    if let Some(id) = stored.system_id.as_deref().filter(|id| *id != server.system_id) {
        return Err(refusal(
            code::OTHER_SERVER,
            format!(
                "the stored position belongs to server {id}, but this server is {}",
                server.system_id
            ),
            advice!("set database.hostname to the original server, or {}", begin_again(None)),
        ));
    }
    Ok(())
}

/// Checks that a stored offset belongs to this server and its timeline history.
pub(crate) fn check_same_history(
    stored: &StoredOffset,
    slot: &Slot,
    server: &Server,
) -> Result<(), ConnectorError> {
    check_same_server(stored, server)?;
    let Some(timeline) = stored.timeline else { return Ok(()) };
    let furthest = stored.partial.map_or(stored.lsn, |partial| partial.commit_lsn.max(stored.lsn));
    let why = match timeline_ancestry(timeline, furthest, server.timeline, &server.history) {
        TimelineAncestry::Same => return Ok(()),
        // A standby's own slot exists nowhere else, so the position was read across this switch.
        TimelineAncestry::ForkedAt(_) if stored.is_standby && !slot.is_synced => return Ok(()),
        TimelineAncestry::ForkedAt(at) => format!("left timeline {timeline} at {at}"),
        TimelineAncestry::Stranger => format!("was never on timeline {timeline}"),
    };
    Err(refusal(
        code::TIMELINE,
        format!(
            "the position {furthest} is on timeline {timeline}, but the server, now on timeline {}, {why}: \
             the delivered changes are not part of its history",
            server.timeline
        ),
        begin_again(None),
    ))
}

fn resnapshot(slot: &str) -> Advice {
    begin_again(Some(slot))
}

fn lsn_text(lsn: Option<Lsn>) -> String {
    lsn.map_or_else(|| "an unknown position".to_owned(), |lsn| lsn.to_string())
}

fn refusal(code: &'static str, what: String, remedy: impl Into<Advice>) -> ConnectorError {
    ConnectorError::stop(code, ErrorKind::Position, what, remedy)
}

#[cfg(test)]
mod tests;
