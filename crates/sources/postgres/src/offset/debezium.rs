//! Reads offsets that Debezium wrote, so that Highwater can take over from a Debezium connector.
//!
//! Debezium stores LSNs as numbers (see its class `PostgresOffsetContext`). `lsn_commit` is the end
//! of the last fully delivered transaction. `lsn_proc` and `lsn` identify the last delivered
//! message. `snapshot` is set during a snapshot.
//!
//! Debezium confirms `lsn_commit` to the slot. The server therefore resends the next transaction in
//! full, although part of it may already be in the topics.
//!
//! See rule R6 in `internals/invariants.md`.

use highwater_connector::SourceOffset;

use crate::offset::lsn::Lsn;

/// The field names that a Debezium offset may have.
///
/// They come from Debezium's classes `PostgresOffsetContext`, `SourceInfo` and
/// `TransactionContext`, and from its incremental snapshot contexts.
const FIELDS: &[&str] = &[
    "lsn",
    "lsn_proc",
    "lsn_commit",
    "messageType",
    "txId",
    "xmin",
    "ts_usec",
    "snapshot",
    "snapshot_completed",
    "last_snapshot_record",
    "transaction_id",
    "incremental_snapshot_signal_offset",
    "incremental_snapshot_correlation_id",
    "incremental_snapshot_collections",
    "incremental_snapshot_maximum_key",
    "incremental_snapshot_primary_key",
    "incremental_snapshot_last_processed_key",
];

/// The prefix of Debezium's per-table offset fields.
const TABLE_FIELD_PREFIX: &str = "transaction_data_collection_order_";

/// Returns the valid field names of a Debezium offset.
pub(crate) fn fields(offset: &SourceOffset) -> Vec<&str> {
    let of_tables =
        offset.0.keys().map(String::as_str).filter(|field| field.starts_with(TABLE_FIELD_PREFIX));
    FIELDS.iter().copied().chain(of_tables).collect()
}

/// Returns true if Debezium wrote the offset. Its LSNs are numbers, whereas Highwater writes
/// strings and a version field.
pub(crate) fn is_debezium_offset(offset: &SourceOffset) -> bool {
    let numbers = ["lsn", "lsn_proc", "lsn_commit"];
    let is_highwater_offset = offset.0.contains_key("v") || offset.text("lsn").is_some();
    !is_highwater_offset && numbers.iter().any(|field| offset.number(field).is_some())
}

/// Returns the LSN before which every transaction was delivered.
///
/// # Errors
/// When Debezium's snapshot is unfinished, or the offset has no LSN.
pub(crate) fn position(offset: &SourceOffset) -> Result<Lsn, &'static str> {
    let flag = |field: &str| offset.0.get(field).and_then(serde_json::Value::as_bool) == Some(true);
    let is_in_snapshot = offset.0.get("snapshot").is_some_and(|snapshot| !snapshot.is_null());
    if is_in_snapshot && !flag("snapshot_completed") && !flag("last_snapshot_record") {
        return Err("Debezium's snapshot was not finished");
    }
    ["lsn_commit", "lsn_proc", "lsn"]
        .into_iter()
        .find_map(|field| offset.number(field))
        .and_then(|number| u64::try_from(number).ok())
        .map(Lsn)
        .ok_or("the offset contains no LSN")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(json: &str) -> SourceOffset {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_position_is_the_end_of_the_last_whole_transaction() {
        let given = offset(
            r#"{"transaction_id":null,"lsn_proc":30,"lsn_commit":20,"messageType":"INSERT","lsn":30,
            "txId":7,"ts_usec":1}"#,
        );
        assert!(is_debezium_offset(&given));
        assert_eq!(position(&given), Ok(Lsn(20)));
        assert_eq!(position(&offset(r#"{"lsn":9,"snapshot":null}"#)), Ok(Lsn(9)));
        let done = offset(r#"{"lsn":9,"snapshot":"INITIAL","snapshot_completed":true}"#);
        assert_eq!(position(&done), Ok(Lsn(9)));
    }

    #[test]
    fn unfinished_snapshot_has_no_position() {
        let reading = offset(r#"{"lsn":9,"snapshot":"INITIAL","snapshot_completed":false}"#);
        assert!(position(&reading).unwrap_err().contains("not finished"));
    }

    #[test]
    fn highwater_offsets_are_not_taken_for_debezium_offsets() {
        assert!(!is_debezium_offset(&offset(r#"{"v":1,"lsn":"0/10"}"#)));
        assert!(!is_debezium_offset(&offset(r#"{"v":1,"lsn":17}"#)));
    }
}
