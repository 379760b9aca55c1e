//! Recognizes the records of a trail.

use highwater_connector::ValueFormat;
use serde_json::value::RawValue;

use crate::decode::{ChangeEvent, key_columns};

/// The name of the record key field that identifies rows of an Oracle table without a primary key.
pub const ROW_ID: &str = "ROWID";

const ENVELOPE_START: &[u8] = br#"{"before":"#;

/// Returns true if `value` is a change envelope whose column values are in the source database's
/// text form. `stated` is the record's [`stated_format`](crate::decode::stated_format).
#[inline]
pub fn is_source_envelope(stated: Option<ValueFormat>, value: &[u8]) -> bool {
    match stated {
        Some(format) => format == ValueFormat::Source && value.starts_with(ENVELOPE_START),
        None => has_source_text(value),
    }
}

/// Infers the result of [`is_source_envelope`] for a record that states no format, as in releases up
/// to 0.3.0. An envelope with Debezium's value formats ends with a `ts_ns` field.
pub fn has_source_text(value: &[u8]) -> bool {
    let tail = &value[value.len().saturating_sub(32)..];
    value.starts_with(ENVELOPE_START) && !tail.array_windows().any(|name| name == br#""ts_ns":"#)
}

/// Returns the record's key if it is Oracle's ROWID, which the row images lack.
pub fn row_id<'a>(event: &ChangeEvent<'a>) -> Option<&'a RawValue> {
    event.key.and_then(row_id_of)
}

pub(crate) fn row_id_of(key: &[u8]) -> Option<&RawValue> {
    if key.starts_with(br#"{"ROWID":"#) { key_columns(key) } else { None }
}

#[cfg(test)]
mod tests {
    use highwater_connector::{HW_HEADER, Hw};

    use super::*;
    use crate::decode::{hw_header, stated_format};

    #[test]
    fn a_header_states_the_format_and_keeps_its_position() {
        let hw = br#"{"v":1,"g":"01","pos":"1","i":0,"xid":",\"vf\":\"source"}"#;
        let hw = Hw::decode(hw).unwrap();
        for format in [None, Some(ValueFormat::Source), Some(ValueFormat::Debezium)] {
            let mut header = Vec::new();
            hw.write_with(format, &mut header);
            let headers = [(HW_HEADER.to_owned(), header.into())];
            assert_eq!(stated_format(&headers), format);
            // The escapes in `xid` select the general parser, which earlier releases also have.
            assert_eq!(hw_header(&headers).as_ref(), Some(&hw));
        }
    }

    #[test]
    fn no_column_or_value_overrides_the_stated_format() {
        for row in [r#"{"ts_ns":1}"#, r#"{"a":"ts_ns"}"#, r#"{"a":{"ts_ns":1}}"#, r#"{"a":1}"#] {
            let value = format!(r#"{{"before":null,"op":"c","after":{row}}}"#);
            assert!(is_source_envelope(Some(ValueFormat::Source), value.as_bytes()), "{row}");
            assert!(!is_source_envelope(Some(ValueFormat::Debezium), value.as_bytes()), "{row}");
            assert!(!is_source_envelope(Some(ValueFormat::Source), row.as_bytes()), "{row}");
        }
    }

    #[test]
    fn the_format_of_an_earlier_release_is_inferred_from_the_last_field() {
        let start = r#"{"before":null,"after":{"ts_ns":1},"source":{"ts_ns":1},"transaction":null,"op":"c""#;
        for (end, expected) in [(r#""ts_ms":1"#, true), (r#""ts_ns":1700000000000000000"#, false)] {
            assert_eq!(is_source_envelope(None, format!("{start},{end}}}").as_bytes()), expected);
        }
    }
}
