//! Computes the new offset when an operator moves a table's offset, and describes the consequences
//! of the move.

use std::cmp::Ordering;

use highwater_connector::{
    ConnectorError, MovePlan, MoveTarget, RecordCount, RedeliveryCount, SourceOffset,
};

use super::table::Table;
use crate::clock::Second;

/// Returns the offset to store for a move to `target`, or `None` if the offset is to be deleted.
pub(super) fn wanted(
    current: Option<&SourceOffset>,
    target: &MoveTarget,
) -> Result<Option<SourceOffset>, ConnectorError> {
    let second = match target {
        MoveTarget::Delete | MoveTarget::Snapshot => return Ok(None),
        MoveTarget::Offset(offset) | MoveTarget::Previous { offset, .. } => {
            return Ok(Some(offset.clone()));
        }
        // A cursor without an ID is positioned after its whole second.
        MoveTarget::Time(time_us) => Second(time_us.div_euclid(1_000_000)).minus(1),
        MoveTarget::Position(text) => Second::parse(text).ok_or_else(|| {
            MoveTarget::invalid(text, "an RFC 3339 time, yyyy-MM-dd HH:mm:ss in UTC")
        })?,
    };
    let mut offset = current.cloned().unwrap_or_default();
    let has_deletes = offset.text("deletes_timestamp").is_some();
    for prefix in [""].into_iter().chain(has_deletes.then_some("deletes_")) {
        offset.set(&format!("{prefix}timestamp"), second.to_string());
        offset.set(&format!("{prefix}sys_id"), "");
    }
    Ok(Some(offset))
}

/// Compares two offsets of a table. `left` is greater if it has read further in either the changed
/// rows or the deletes.
///
/// Returns `None` if the offsets were stored for different queries.
pub(super) fn compare(left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
    // A cursor without an ID is positioned after its whole second, so `true` sorts last.
    fn cursor<'a>(offset: &'a SourceOffset, prefix: &str) -> Option<(&'a str, bool, &'a str)> {
        let id = offset.text(&format!("{prefix}sys_id")).unwrap_or_default();
        Some((offset.text(&format!("{prefix}timestamp"))?, id.is_empty(), id))
    }
    let orders = ["", "deletes_"].map(|prefix| cursor(left, prefix).cmp(&cursor(right, prefix)));
    let order = orders.into_iter().filter(|it| it.is_ne()).max().unwrap_or(Ordering::Equal);
    (left.text("fingerprint") == right.text("fingerprint")).then_some(order)
}

/// Builds the summary that shows an operator the effect of moving a table's offset.
///
/// For a move backwards, the summary has no count of repeated records, because ServiceNow keeps
/// only the current version of each row.
pub(super) fn described(table: &Table, offset: Option<SourceOffset>, skips: bool) -> MovePlan {
    let name = &table.name;
    let overlap = table.overlap;
    let time = offset.as_ref().and_then(|it| it.text("timestamp"));
    let time = time.map_or_else(|| table.start.to_string(), str::to_owned);
    let skipped = if skips {
        RecordCount::Unknown(format!(
            "Undelivered rows and deletes of {name} up to {time} UTC are skipped."
        ))
    } else {
        RecordCount::Exact(0)
    };
    let again = RecordCount::Unknown(format!(
        "Delivered rows of {name} that were updated after {time} UTC, less an overlap of {overlap} s, \
         are delivered again in their current versions."
    ));
    let undo = "at any time, but only the current version of each row is read".to_owned();
    MovePlan { again: RedeliveryCount::Counted(again), skipped, undo, ..MovePlan::new(offset) }
}
