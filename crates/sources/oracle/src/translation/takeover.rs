//! Finds the SCN at which to take over from another connector: at or before the start of every
//! transaction that it has not delivered. Changes that it delivered after that SCN are delivered
//! again.

use highwater_connector::{SourceOffset, SourcePartition};
use serde::Deserialize;
use serde_json::Value;

use super::Properties;
use crate::Scn;

/// An offset, as `GET /connectors/NAME/offsets` lists it.
#[derive(Debug, Deserialize)]
pub(super) struct Entry {
    partition: SourcePartition,
    offset: SourceOffset,
}

/// Parses the offsets from a REST response, or from the bare list inside it.
pub(super) fn entries(offsets: &Value) -> Result<Vec<Entry>, String> {
    let list = offsets.get("offsets").unwrap_or(offsets);
    Vec::deserialize(list).map_err(|_| {
        "the offsets are not in the format that GET /connectors/NAME/offsets returns".to_owned()
    })
}

/// Returns the SCN at which to take over from Debezium. It is the lowest of the offset's `scn` and
/// the start SCNs of the transactions that were open during Debezium's snapshot.
pub(super) fn of_debezium(old: &Properties, entries: &[Entry]) -> Result<Scn, String> {
    let prefix = old.get("topic.prefix").or_else(|| old.get("database.server.name"));
    let matches_prefix = |entry: &&Entry| {
        entry.partition.0.get("server").and_then(Value::as_str) == prefix.map(String::as_str)
    };
    let offset = &entries
        .iter()
        .find(matches_prefix)
        .ok_or("no offset matches the connector's topic.prefix")?
        .offset;
    if is_in_snapshot(offset) {
        return Err("the offset was stored during a snapshot; wait for the snapshot to finish, or omit the \
             offsets"
            .to_owned());
    }

    let mut pending = offset.text("snapshot_pending_tx").unwrap_or_default().split_terminator(',');
    pending.try_fold(scn(offset)?, |lowest, transaction| {
        let began = transaction.rsplit_once(':').and_then(|(_, scn)| scn.trim().parse().ok());
        Ok(lowest.min(Scn(began.ok_or("snapshot_pending_tx is not a list of XID:SCN")?)))
    })
}

/// Returns true if the offset was stored during a snapshot. `snapshot` is `true` in older releases,
/// and the snapshot's kind in newer ones.
fn is_in_snapshot(offset: &SourceOffset) -> bool {
    let is_on = |field| {
        let value = offset.0.get(field).unwrap_or(&Value::Null);
        !value.is_null() && *value != false && *value != "false" && *value != ""
    };
    (is_on("snapshot") && !is_on("snapshot_completed")) || is_on("incremental_snapshot_collections")
}

/// Returns the lowest SCN in the offsets of Confluent's connector, which has one offset for the
/// redo, and one per table that may lag behind.
pub(super) fn of_confluent(entries: &[Entry]) -> Result<Scn, String> {
    if !entries.iter().any(|entry| entry.partition.0.contains_key("sidPdb")) {
        return Err("the offsets do not include the redo offset (the one with sidPdb)".to_owned());
    }
    entries.iter().try_fold(Scn::MAX, |lowest, entry| Ok(lowest.min(scn(&entry.offset)?)))
}

/// Returns an offset's SCN. It rejects 0, which `cdc.start.scn` would read as the current SCN.
fn scn(offset: &SourceOffset) -> Result<Scn, String> {
    let scn = offset.number("scn").filter(|scn| *scn > 0);
    scn.map(|scn| Scn(scn.unsigned_abs())).ok_or_else(|| "an offset has no scn".to_owned())
}
