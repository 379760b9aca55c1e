//! The engine's errors and warning codes. A transport supplies the codes and remedies of failed deliveries.

use highwater_cdc::decode::key_columns;
use highwater_connector::remedy::Advice;
use highwater_connector::text::row_data;
use highwater_connector::{ConnectorError, ErrorKind, LogRecord, Problem, advice};

use crate::encode::decode;
use crate::transport::{Failure, Transport};

/// The engine's guarantee after a failure, for [`ConnectorError::keeping`].
pub const RECORDS_KEPT: &str =
    "all records; the position does not advance past one that was not delivered";

/// The code of the warnings that a receiver lacks changes.
pub(crate) const RECEIVER_DIFFERS: &str = "WEBHOOK_COPY_DIFFERS";

const MAX_KEY_CHARS: usize = 200;

/// Returns the error that stops a task whose setting has a problem.
pub fn invalid_setting(Problem { key, message }: Problem) -> ConnectorError {
    let what = format!("{key} {message}");
    let remedy = format!("correct {key}");
    ConnectorError::stop("CONFIG_INVALID", ErrorKind::Configuration, what, remedy)
}

/// Names a change by its table and key, and any other record by its partition and offset.
pub(crate) fn describe(record: &LogRecord) -> String {
    let LogRecord { from, offset, key, .. } = record;
    let Some(table) = decode(record).and_then(|change| change.table) else {
        return format!("record {from}@{offset}");
    };
    let key = key.as_deref().and_then(key_columns).map(|key| {
        format!(" with key {}", row_data(format_args!("{:.MAX_KEY_CHARS$}", key.get())))
    });
    format!("the record of {table}{} (offset {offset} of {from})", key.unwrap_or_default())
}

/// Returns the error for a record that cannot be delivered. `why` continues a sentence about it.
pub(crate) fn bad_record(
    transport: &dyn Transport,
    record: &LogRecord,
    why: &str,
) -> ConnectorError {
    transport.error(Failure::BadRecord, format!("{} {why}", describe(record)))
}

/// Returns the error that stops a table before a row erases the values of `columns` at the receiver.
pub(crate) fn partial_row(table: &str, columns: &str, snapshot: &Advice) -> ConnectorError {
    let what = format!("a row of {table} lacks the values of {columns}, which it would erase");
    let remedy = advice!(
        "make the source log whole rows (REPLICA IDENTITY FULL in PostgreSQL, binlog_row_image=FULL \
         in MySQL, supplemental logging of all columns and cdc.lob.mode=reselect in Oracle), and \
         {snapshot}"
    );
    ConnectorError::stop("PARTIAL_ROW", ErrorKind::Data, what, remedy).keeping(RECORDS_KEPT)
}

pub(crate) fn panicked() -> ConnectorError {
    ConnectorError::again("TASK_PANICKED", ErrorKind::Sink, "a request panicked")
        .keeping(RECORDS_KEPT)
}

#[cfg(test)]
mod tests {
    use highwater_connector::text::{hide_row_data, show_row_data};

    use super::*;
    use crate::encode::tests::change_record;

    #[test]
    fn a_bad_change_is_named_by_its_table_and_by_its_key_as_row_data() {
        let what = describe(&change_record(serde_json::json!({"op": "c"})));
        let expected = r#"the record of s.t with key {"id":1} (offset 19 of shop-0)"#;
        assert_eq!(show_row_data(&what), expected);
        assert!(!hide_row_data(&what).contains(r#""id""#));
    }
}
