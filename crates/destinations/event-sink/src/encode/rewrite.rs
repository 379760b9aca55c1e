//! Applies masks and typed values to every part of a change record that can hold a column's value.

use std::borrow::Cow;

use bytes::Bytes;
use highwater_cdc::decode::{ChangeEvent, Image, TABLE_HEADER, key_columns};
use highwater_cdc::rules::RowFormat;
use highwater_cdc::rules::events::FilterTransition;
use highwater_connector::{HW_HEADER, LogRecord, NEW_KEY_HEADER, OLD_KEY_HEADER, STATES_HEADER};
use serde_json::Value;

use crate::message::payload;

/// The members of `source` that hold the application's statement, with its values.
const STATEMENTS: [&str; 3] = ["query", "redo_sql", "undo_sql"];

/// Writes a JSON object from names and the JSON text of their values.
pub(super) fn object<'a>(members: impl IntoIterator<Item = (&'a str, impl AsRef<str>)>) -> String {
    let members =
        members.into_iter().map(|(name, json)| format!("{}:{}", Value::from(name), json.as_ref()));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

/// Returns the record as the receiver may see it, with `key` as its key.
pub(super) fn record(
    original: &LogRecord,
    key: Option<&[u8]>,
    change: &ChangeEvent<'_>,
    format: RowFormat<'_>,
) -> Result<LogRecord, String> {
    let has_masks = !format.masks.is_empty();
    // Without a description, a masked key column is not recognised after a rename.
    let shows_keys = !has_masks || format.aliases.is_some();
    let rewritten_key =
        |key: &[u8]| Some(Bytes::from(format.write_key(key_columns(key).filter(|_| shows_keys)?)));
    let headers = original.headers.iter().filter_map(|(name, value)| {
        let value = match name.as_str() {
            NEW_KEY_HEADER | OLD_KEY_HEADER => rewritten_key(value)?,
            HW_HEADER | STATES_HEADER | TABLE_HEADER | FilterTransition::HEADER => value.clone(),
            // A source's transform can copy a column into a header.
            _ if has_masks => return None,
            _ => value.clone(),
        };
        Some((name.clone(), value))
    });
    let value = original
        .value
        .as_deref()
        .map(|value| envelope(value, change, format).ok_or("is not valid JSON"));
    Ok(LogRecord {
        from: original.from.clone(),
        key: key.and_then(rewritten_key),
        value: value.transpose()?.map(Bytes::from),
        headers: headers.collect(),
        ..*original
    })
}

fn envelope(value: &[u8], change: &ChangeEvent<'_>, format: RowFormat<'_>) -> Option<String> {
    let Image(members) = serde_json::from_str(payload(value)?).ok()?;
    Some(object(members.iter().map(|(name, json)| {
        let rewritten = match &**name {
            "before" => change.envelope.before.map(|row| format.write(row)),
            "after" => change.envelope.after.map(|row| format.write(row)),
            "ddl" => Some(format.masks.statement(change).to_owned()),
            "schema_change" => format.masks.schema_change(change),
            "source" if !format.masks.is_empty() => without_statements(json),
            _ => return (&**name, Cow::Borrowed(*json)),
        };
        (&**name, rewritten.map_or(Cow::Borrowed("null"), Cow::Owned))
    })))
}

fn without_statements(source: &str) -> Option<String> {
    let Image(members) = serde_json::from_str(source).ok()?;
    let members = members.iter().map(|(name, json)| (&**name, *json));
    Some(object(
        members.map(|(name, json)| (name, if STATEMENTS.contains(&name) { "null" } else { json })),
    ))
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::{Aliases, Masks};
    use highwater_connector::TopicPartition;

    use super::*;

    #[test]
    fn a_masked_value_is_in_no_part_of_the_record() {
        const ROW: &str = r#"{"card":"hidden","n":1.10}"#;
        let source = r#"{"db":"s","table":"t","query":"UPDATE t SET card = 'hidden'"}"#;
        let value = format!(
            r#"{{"schema":{{}},"payload":{{"op":"u","before":{ROW},"after":{ROW},"source":{source}}}}}"#
        );
        let hw = r#"{"v":1,"g":"07","pos":"1","i":0,"tv":1}"#;
        let headers =
            [("hw", hw), (OLD_KEY_HEADER, ROW), (NEW_KEY_HEADER, ROW), ("copy", "hidden")];
        let original = LogRecord {
            from: TopicPartition::new("shop", 0),
            offset: 0,
            timestamp: 0,
            key: Some(ROW.into()),
            value: Some(value.into()),
            headers: headers.map(|(name, value)| (name.to_owned(), value.into())).into(),
        };
        let change = crate::encode::decode(&original).unwrap();
        let masks = Masks::from_json(&serde_json::json!([{ "column": "card" }])).unwrap();
        let aliases = Aliases::default();
        let format = RowFormat {
            masks: &masks,
            typed_values: false,
            table: Some("s.t"),
            aliases: Some(&aliases),
        };
        let shown = format!("{:?}", record(&original, change.key, &change, format).unwrap());
        assert!(!shown.contains("hidden"), "{shown}");
        assert_eq!(["****", "1.10"].map(|text| shown.matches(text).count()), [5, 5]);
    }
}
