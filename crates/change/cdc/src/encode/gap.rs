//! Turns an already encoded change record into a gap record, which tells consumers that the change
//! was skipped (rule R5).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// An encoded row change or TRUNCATE, parsed without its rows. It is used to build the record that
/// reports the change as skipped.
#[derive(Debug)]
pub struct EncodedChange<'a> {
    schema: Option<&'a RawValue>,
    envelope: RowlessEnvelope<'a>,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
struct RowlessEnvelope<'a> {
    #[serde(skip_deserializing)]
    before: (),
    #[serde(skip_deserializing)]
    after: (),
    #[serde(borrow)]
    source: &'a RawValue,
    transaction: Option<&'a RawValue>,
    op: &'a str,
    #[serde(skip_deserializing)]
    code: &'a str,
    #[serde(skip_deserializing)]
    what: &'a str,
    ts_ms: Option<&'a RawValue>,
}

/// The `schema` and `payload` object that wraps a record's value when `schemas.enable=true`.
#[derive(Deserialize, Serialize)]
struct WithSchema<'a> {
    #[serde(borrow)]
    schema: &'a RawValue,
    payload: RowlessEnvelope<'a>,
}

impl<'a> EncodedChange<'a> {
    /// Parses the encoded value of a row change or TRUNCATE. Returns `None` for other records,
    /// including DDL and snapshot marks.
    pub fn parse(value: &'a [u8]) -> Option<Self> {
        let (schema, envelope) = match serde_json::from_slice(value) {
            Ok(envelope) => (None, envelope),
            Err(_) => {
                let WithSchema { schema, payload } = serde_json::from_slice(value).ok()?;
                (Some(schema), payload)
            }
        };
        matches!(envelope.op, "c" | "u" | "d" | "r" | "t").then_some(Self { schema, envelope })
    }

    /// Returns true for a TRUNCATE.
    pub fn is_truncate(&self) -> bool {
        self.envelope.op == "t"
    }

    /// Returns the value of a gap record, which reports that this change was skipped. `code` is the
    /// error code. `what` is the reason, and must not quote column values.
    pub fn gap(&self, code: &str, what: &str) -> Bytes {
        let payload = RowlessEnvelope { op: "gap", code, what, ..self.envelope };
        let json = match self.schema {
            Some(schema) => serde_json::to_vec(&WithSchema { schema, payload }),
            None => serde_json::to_vec(&payload),
        };
        // Strings and raw JSON always serialise.
        json.unwrap_or_default().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: &str = r#"{"before":{"id":1},"after":{"id":1},"source":{"table":"t"},"transaction":null,"op":"u","ts_ms":5}"#;
    const GAP: &str = r#"{"before":null,"after":null,"source":{"table":"t"},"transaction":null,"op":"gap","code":"X","what":"why","ts_ms":5}"#;

    #[test]
    fn a_gap_keeps_the_source_and_drops_the_images() {
        let gap = |row: &str| EncodedChange::parse(row.as_bytes()).unwrap().gap("X", "why");
        assert_eq!(gap(ROW), GAP);
        let wrapped = |payload| format!(r#"{{"schema":{{"type":"struct"}},"payload":{payload}}}"#);
        assert_eq!(gap(&wrapped(ROW)), wrapped(GAP));
    }

    #[test]
    fn marks_and_other_values_are_not_changes() {
        for op in ["ddl", "snapshot_begin", "snapshot_end", "gap"] {
            let value = ROW.replace(r#""u""#, &format!("{op:?}"));
            assert!(EncodedChange::parse(value.as_bytes()).is_none(), "{op}");
        }
        assert!(EncodedChange::parse(b"a line").is_none());
    }
}
