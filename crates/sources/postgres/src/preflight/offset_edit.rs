//! Decides whether an operator may change a stored offset.
//!
//! See rule P8 in `internals/invariants.md`.

use highwater_connector::remedy::Advice;
use highwater_connector::{OffsetChange, OffsetDecision, SourceOffset, advice};

use crate::error::begin_again;
use crate::offset::debezium::{self, is_debezium_offset};
use crate::offset::lsn::Lsn;
use crate::offset::{self, State, StoredOffset};
use crate::preflight::start_decision::{Server, Slot, check_same_history, check_usable};

/// The cause and the remedy of a rejected edit.
type EditRejection = (String, Advice);

/// Validates an operator's edit of the stored offset against the server and the replication slot.
///
/// This function does not move the slot. The slot advances only after the task has restarted at the
/// new position and stored an offset.
pub(crate) fn decide_offset_change(
    change: &OffsetChange,
    slot_name: &str,
    slot: Option<&Slot>,
    server: &Server,
) -> OffsetDecision {
    match validate_edit(change, slot_name, slot, server) {
        Ok(offset) => OffsetDecision::Accepted(offset.map(|offset| offset.write())),
        Err((what, remedy)) => OffsetDecision::Refused { what, remedy },
    }
}

/// Returns the offset to store, or `None` if the operator is deleting the offset.
fn validate_edit(
    change: &OffsetChange,
    slot_name: &str,
    slot: Option<&Slot>,
    server: &Server,
) -> Result<Option<StoredOffset>, EditRejection> {
    let Some(wanted) = &change.wanted else { return Ok(None) };
    check_known_fields(wanted, change.current.as_ref())?;
    let wanted = StoredOffset::read(wanted)
        .map_err(|error| (error.to_string(), "specify lsn=X/X, such as lsn=0/1A2B3C8".into()))?;
    // An unreadable stored offset must not prevent its replacement.
    let current = change.current.as_ref().and_then(|offset| StoredOffset::read(offset).ok());
    let slot = slot.ok_or_else(|| {
        (
            format!("slot {slot_name} does not exist, so the connector cannot resume"),
            begin_again(None),
        )
    })?;
    check_usable(slot_name, slot, server).map_err(|error| (error.what, error.remedy))?;
    check_same_history(&wanted, slot, server).map_err(|error| (error.what, error.remedy))?;
    let wanted = offset_after_edit(wanted, current.as_ref())?;
    check_in_range(wanted.lsn, slot_name, slot, server)?;
    check_skip(wanted.lsn, current.as_ref(), slot, change.allow_skip)?;
    Ok(Some(StoredOffset {
        slot: Some(slot_name.to_owned()),
        system_id: Some(server.system_id.clone()),
        timeline: Some(server.timeline),
        database: Some(server.database.clone()),
        ..wanted
    }))
}

/// Rejects an edited offset that has unknown fields. Otherwise a misspelled field name would be
/// accepted, and the position would not move.
fn check_known_fields(
    wanted: &SourceOffset,
    current: Option<&SourceOffset>,
) -> Result<(), EditRejection> {
    let known =
        if is_debezium_offset(wanted) { debezium::fields(wanted) } else { offset::FIELDS.to_vec() };
    match wanted.stray_field(&known, current) {
        None => Ok(()),
        Some(stray) => Err((stray, "specify lsn=X/X, such as lsn=0/1A2B3C8".into())),
    }
}

/// Validates an operator's new offset, `wanted`, and copies the fields that it omits from the
/// `current` offset.
///
/// The operator may change `lsn`, and may remove `publication` or the position within a
/// transaction. Other changes are rejected or ignored.
fn offset_after_edit(
    mut wanted: StoredOffset,
    current: Option<&StoredOffset>,
) -> Result<StoredOffset, EditRejection> {
    let reject = |what: &str| (what.to_owned(), "specify only lsn=X/X".into());
    let unfinished = current
        .is_some_and(|current| matches!(current.state, State::Snapshot | State::SnapshotOnly));
    // The remedy for a lost state topic changes nothing else.
    let without_publication = current.map(|it| StoredOffset { publication: None, ..it.clone() });
    if without_publication.as_ref() == Some(&wanted) && wanted.tables.is_some() {
        return Ok(wanted);
    }

    if unfinished {
        return Err((
            "the snapshot is not finished, so there is no position to move".to_owned(),
            "wait for the snapshot to finish".into(),
        ));
    }

    if wanted.state != State::Streaming {
        return Err(reject("state can only be streaming"));
    }
    if wanted.partial.is_some() && wanted.partial != current.and_then(|current| current.partial) {
        return Err(reject("commit_lsn and event_index cannot be set"));
    }
    // The stored values describe the transaction after the stored lsn, and no other.
    if current.is_some_and(|current| current.lsn != wanted.lsn) {
        wanted.partial = None;
    }

    let stored_points = current.map(|current| current.snapshot.as_slice()).unwrap_or_default();
    if !wanted.snapshot.is_empty() && wanted.snapshot != stored_points {
        return Err(reject("snapshot cannot be set"));
    }

    let published = current.and_then(|current| current.publication.as_ref());
    // The state topic holds only the state that the stored offset covers.
    wanted.tables = current.and_then(|current| current.tables);
    wanted.is_standby = current.is_some_and(|current| current.is_standby);
    if wanted.publication.is_some() && wanted.publication.as_ref() != published {
        return Err(reject("publication can be removed but not set"));
    }

    // The snapshot points still identify the changes that the snapshot already contains.
    wanted.snapshot = stored_points.to_vec();
    Ok(wanted)
}

/// Checks that `lsn` is between the slot's confirmed position and the end of the server's WAL.
fn check_in_range(
    lsn: Lsn,
    slot_name: &str,
    slot: &Slot,
    server: &Server,
) -> Result<(), EditRejection> {
    if lsn > server.wal_end {
        return Err((
            format!("{lsn} is after the end of the server's WAL at {}", server.wal_end),
            advice!("specify an lsn of at most {}", server.wal_end),
        ));
    }

    match slot.confirmed_flush.filter(|confirmed| lsn < *confirmed) {
        None => Ok(()),
        Some(confirmed) => Err((
            format!(
                "{lsn} is before {confirmed}, the confirmed position of slot {slot_name}: PostgreSQL does not \
                 send earlier changes, although it retains WAL from {}",
                slot.restart_lsn.unwrap_or_default()
            ),
            advice!("specify an lsn of at least {confirmed}, or {}", begin_again(Some(slot_name))),
        )),
    }
}

/// Rejects a move forward, which skips transactions, unless the operator has allowed it.
fn check_skip(
    lsn: Lsn,
    current: Option<&StoredOffset>,
    slot: &Slot,
    allow_skip: bool,
) -> Result<(), EditRejection> {
    let from = current.map(|current| current.lsn).or(slot.confirmed_flush).unwrap_or_default();
    if lsn <= from || allow_skip {
        return Ok(());
    }
    Err((
        format!(
            "{lsn} is {} bytes of WAL after {from}; transactions committed in between would never be delivered",
            lsn.0 - from.0
        ),
        "to skip them, pass --allow-skip (REST: ?allowSkip=true); the slot advances after the connector has \
         started and stored its first offset".into(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server() -> Server {
        Server {
            system_id: "7".to_owned(),
            timeline: 1,
            wal_end: Lsn(0x1000),
            database: "d".to_owned(),
            history: Vec::new(),
        }
    }

    fn slot() -> Slot {
        Slot {
            plugin: Some("pgoutput".to_owned()),
            database: Some("d".to_owned()),
            wal_status: None,
            restart_lsn: Some(Lsn(0x100)),
            confirmed_flush: Some(Lsn(0x500)),
            ..Slot::default()
        }
    }

    const CURRENT: &str = r#"{"v":1,"state":"streaming","lsn":"0/600","commit_lsn":"0/700",
        "event_index":2,"snapshot":"{\"public.a\":{\"done\":true,\"point\":\"0/900\"}}","x":1}"#;

    fn edit(wanted: &str, allow_skip: bool) -> Result<SourceOffset, String> {
        edit_from(CURRENT, wanted, allow_skip)
    }

    fn edit_from(current: &str, wanted: &str, allow_skip: bool) -> Result<SourceOffset, String> {
        let change = OffsetChange {
            current: Some(serde_json::from_str(current).unwrap()),
            wanted: Some(serde_json::from_str(wanted).unwrap()),
            allow_skip,
        };
        match decide_offset_change(&change, "s", Some(&slot()), &server()) {
            OffsetDecision::Accepted(offset) => Ok(offset.unwrap()),
            OffsetDecision::Refused { what, .. } => Err(what),
        }
    }

    #[test]
    fn reachable_position_is_accepted_and_completed() {
        let offset = edit(r#"{"lsn":"0/580","x":2}"#, false).unwrap();
        assert_eq!(offset.text("lsn"), Some("0/580"));
        assert_eq!((offset.text("system_id"), offset.number("timeline")), (Some("7"), Some(1)));
        assert_eq!((offset.text("commit_lsn"), offset.number("x")), (None, Some(2)));
        assert!(offset.text("snapshot").unwrap().contains("0/900"));
    }

    #[test]
    fn unchanged_offset_is_accepted() {
        assert_eq!(edit(CURRENT, false).unwrap().number("event_index"), Some(2));
    }

    #[test]
    fn moving_the_lsn_drops_the_stored_partial_transaction() {
        let offset = edit(&CURRENT.replace("0/600", "0/800"), true).unwrap();
        assert_eq!((offset.text("lsn"), offset.text("commit_lsn")), (Some("0/800"), None));
    }

    #[test]
    fn lsn_before_the_confirmed_position_is_rejected() {
        assert!(edit(r#"{"lsn":"0/4FF"}"#, true).unwrap_err().contains("0/500"));
    }

    #[test]
    fn lsn_after_the_end_of_wal_is_rejected() {
        assert!(edit(r#"{"lsn":"0/1001"}"#, true).unwrap_err().contains("0/1000"));
    }

    #[test]
    fn moving_forward_requires_allow_skip() {
        assert!(edit(r#"{"lsn":"0/800"}"#, false).unwrap_err().contains("never be delivered"));
        assert!(edit(r#"{"lsn":"0/800"}"#, true).is_ok());
    }

    #[test]
    fn nothing_but_lsn_can_be_set() {
        for (wanted, reason) in [
            (
                r#"{"lsn":"0/600","commit_lsn":"0/700","event_index":1}"#,
                "event_index cannot be set",
            ),
            (
                r#"{"lsn":"0/580","commit_lsn":"0/700","event_index":3}"#,
                "event_index cannot be set",
            ),
            (r#"{"lsn":"0/600","state":"snapshot"}"#, "state can only be streaming"),
            (r#"{"lsn":"0/600","snapshot":"{}","state":"intent"}"#, "state can only be streaming"),
            (
                r#"{"lsn":"0/600","snapshot":"{\"public.b\":{\"done\":true}}"}"#,
                "snapshot cannot be set",
            ),
            (r#"{"lsn":"0/600","system_id":"8"}"#, "belongs to server 8"),
            (r#"{"lsn":"0/600","publication":"{\"\":\"9:1\"}"}"#, "removed but not set"),
            (r#"{"lsn":1}"#, "the confirmed position"),
        ] {
            let error = edit(wanted, true).unwrap_err();
            assert!(error.contains(reason), "{wanted}: {error}");
        }
    }

    #[test]
    fn unknown_field_is_rejected() {
        assert!(edit(r#"{"lsn":"0/600","lns":"0/580"}"#, true).unwrap_err().starts_with("lns"));
        let debeziums = r#"{"lsn":1536,"lsn_proc":1536,"txId":7,"ts_usec":1}"#;
        assert!(edit_from(debeziums, debeziums, true).is_ok());
        let stray = r#"{"lsn":1536,"lsn_comit":1400}"#;
        assert!(edit_from(debeziums, stray, true).unwrap_err().contains("mean lsn_commit?"));
    }

    #[test]
    fn an_unfinished_snapshot_has_no_position_to_move() {
        let current = r#"{"state":"snapshot","lsn":"0/600"}"#;
        assert!(
            edit_from(current, r#"{"lsn":"0/600"}"#, true)
                .unwrap_err()
                .contains("snapshot is not finished")
        );
    }

    #[test]
    fn removing_is_always_accepted() {
        let change = OffsetChange { current: None, wanted: None, allow_skip: false };
        assert_eq!(
            decide_offset_change(&change, "s", None, &server()),
            OffsetDecision::Accepted(None)
        );
    }

    #[test]
    fn without_a_slot_nothing_can_be_set() {
        let wanted = Some(serde_json::from_str(r#"{"lsn":"0/600"}"#).unwrap());
        let change = OffsetChange { current: None, wanted, allow_skip: true };
        let verdict = decide_offset_change(&change, "s", None, &server());
        assert!(matches!(verdict, OffsetDecision::Refused { .. }));
    }
}
