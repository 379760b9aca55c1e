//! Names the row of a message, for the list of attempts. No I/O.

use highwater_cdc::decode::{ChangeEvent, Image, Operation};
use highwater_connector::{AttemptedRow, LogRecord};

use super::{decode, key_image};

/// Returns `None` unless the record is a change of a table. `masked_key` is its key after the sink's masks.
pub(crate) fn attempted_row(record: &LogRecord, masked_key: Option<&[u8]>) -> Option<AttemptedRow> {
    let change = decode(record)?;
    let table = change.qualified_table()?.to_owned();
    let operation = operation_name(change.operation);

    Some(AttemptedRow { table, key: key_text(&change, masked_key), operation })
}

const fn operation_name(operation: Operation) -> &'static str {
    match operation {
        Operation::Insert => "insert",
        Operation::Update => "update",
        Operation::Delete => "delete",
        Operation::Tombstone => "tombstone",
        Operation::Truncate => "truncate",
        Operation::Ddl => "ddl",
        Operation::SnapshotRow => "read",
        Operation::SnapshotBegin => "snapshot_begin",
        Operation::SnapshotEnd => "snapshot_end",
        Operation::Gap => "gap",
    }
}

fn key_text(change: &ChangeEvent<'_>, masked_key: Option<&[u8]>) -> Option<String> {
    let Image(masked) = key_image(masked_key)?;
    let key = key_image(change.key)?;
    let row = [change.envelope.after, change.envelope.before]
        .into_iter()
        .flatten()
        .find_map(Image::parse)?;

    // A source can hide a column in the row, and still keep its value in the key.
    let columns = masked.iter().map(|(name, value)| {
        let is_in_row = row.value(name) == key.value(name);
        format!("{name}={}", if is_in_row { value } else { "[hidden]" })
    });
    Some(columns.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::encode::tests::change_record;

    #[test]
    fn a_key_shows_no_value_that_the_source_or_the_sink_hides() {
        let plain = Some(r#"{"id":1}"#);
        for (envelope, masked_key, expected) in [
            (json!({"op": "c", "after": {"id": 1}}), plain, Some("id=1")),
            (json!({"op": "d", "before": {"id": 1}, "after": null}), plain, Some("id=1")),
            (json!({"op": "c", "after": {"id": 1}}), Some(r#"{"id":null}"#), Some("id=null")),
            (json!({"op": "c", "after": {"id": "***"}}), plain, Some("id=[hidden]")),
            (json!({"op": "c", "after": {"note": 1}}), plain, Some("id=[hidden]")),
            (json!({"op": "c", "after": {"id": 1}}), None, None),
            (json!({"op": "gap"}), plain, None),
        ] {
            let row =
                attempted_row(&change_record(envelope), masked_key.map(str::as_bytes)).unwrap();
            assert_eq!((&*row.table, row.key.as_deref()), ("s.t", expected));
        }
    }
}
