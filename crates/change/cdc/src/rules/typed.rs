//! Typed values: JSON columns as JSON, arrays as arrays, and times in RFC 3339.
//!
//! Every conversion rearranges text, so no digit is lost. A value that the new form cannot express
//! keeps the source's text.

use highwater_connector::{Column, TableDescription};
use serde::de::IgnoredAny;
use serde_json::{Number, Value};

use super::times::{clock, timestamp};
use crate::schema::described_types::{kind_of_name, unresolved_kind};
use crate::types::DataType;

/// The JSON type of a column that can hold any JSON value.
pub const ANY_JSON: &str = "json";

/// Maximum nesting of a converted value. Deeper values would stop clients whose parsers limit it.
const MAX_DEPTH: usize = 64;

/// Returns the JSON type of a column's typed values, if the conversion changes it.
pub fn typed_column_json_type(table: &TableDescription, column: &Column) -> Option<&'static str> {
    match unresolved_kind(table, column) {
        DataType::Json => Some(ANY_JSON),
        kind => kind.listed_element().map(|_| "array"),
    }
}

/// Converts the JSON text of a column's value. Returns `None` if the value stays as it is.
pub fn typed_value(source_type: &str, json: &str) -> Option<String> {
    converted(&kind_of_name(source_type), json)
}

/// Does what [`typed_value`] does, with the type that a table's description states.
pub fn typed_column_value(table: &TableDescription, column: &Column, json: &str) -> Option<String> {
    // Only strings are converted, so other values need no look-up.
    if !json.starts_with('"') {
        return None;
    }
    converted(&unresolved_kind(table, column), json)
}

fn converted(kind: &DataType, json: &str) -> Option<String> {
    use DataType as T;

    match kind {
        T::Array(_)
        | T::Json
        | T::Date
        | T::Timestamp(_)
        | T::ZonedTimestamp(_)
        | T::Time(_)
        | T::SignedTime(_)
        | T::ZonedTime => typed_json(kind, &serde_json::from_str::<String>(json).ok()?),
        _ => None,
    }
}

/// Returns the typed JSON for the source's text of a value, or `None` if it stays a string.
pub(super) fn typed_json(kind: &DataType, text: &str) -> Option<String> {
    use DataType as T;

    match kind {
        T::Array(_) => array(kind.listed_element()?, text),
        T::Boolean => matches!(text, "t" | "f").then(|| (text == "t").to_string()),
        T::Integer(_) | T::Year | T::Float32 | T::Float64 => {
            text.parse::<Number>().ok().map(|_| text.to_owned())
        }
        T::Json => {
            // A line break in JSON is always whitespace. Records must fit on one line.
            is_embeddable(text).then(|| text.trim().replace(['\n', '\r'], " "))
        }
        // Without its database, Oracle's DATE is taken for a date, although it has a time.
        T::Date | T::Timestamp(_) | T::ZonedTimestamp(_) => {
            timestamp(text)?;
            let (date, time) = text.split_once(' ').filter(|(date, _)| date.len() == 10)?;
            Some(Value::from(format!("{date}T{}", rfc_3339_time(time)?)).to_string())
        }
        T::Time(_) | T::SignedTime(_) | T::ZonedTime => {
            Some(Value::from(rfc_3339_time(text)?).to_string())
        }
        _ => None,
    }
}

/// Returns true for valid JSON that is not nested too deeply.
fn is_embeddable(json: &str) -> bool {
    // Only building the value finds its depth, and an escape that is half of a surrogate pair.
    let brackets = json.bytes().filter(|byte| matches!(byte, b'[' | b'{')).count();
    if brackets <= MAX_DEPTH && !json.contains("\\u") {
        return serde_json::from_str::<IgnoredAny>(json).is_ok();
    }
    serde_json::from_str(json).is_ok_and(|value| depth(&value) <= MAX_DEPTH)
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn rfc_3339_time(text: &str) -> Option<String> {
    clock(text)?;
    let (time, offset) = text.split_at(text.find(['+', '-']).unwrap_or(text.len()));
    // An offset of 3 characters is `+02`, and one of 6 is `+02:00`. RFC 3339 has no offset with seconds.
    match offset.len() {
        _ if matches!(offset, "+00" | "+00:00") => Some(format!("{time}Z")),
        3 => Some(format!("{text}:00")),
        0 | 6 => Some(text.to_owned()),
        _ => None,
    }
}

/// Converts a PostgreSQL array. One with explicit bounds, such as `[0:1]={7,8}`, is not converted.
fn array(kind: &DataType, text: &str) -> Option<String> {
    let mut out = String::with_capacity(text.len());
    if dimension(kind, text, MAX_DEPTH, &mut out)?.is_empty() { Some(out) } else { None }
}

/// Converts the list in braces at the start of `text`, and returns the remaining text.
fn dimension<'a>(
    kind: &DataType,
    text: &'a str,
    levels: usize,
    out: &mut String,
) -> Option<&'a str> {
    let mut rest = text.strip_prefix('{')?;
    out.push('[');
    let mut has_more = !rest.starts_with('}');
    while has_more {
        rest = if rest.starts_with('{') {
            dimension(kind, rest, levels.checked_sub(1)?, out)?
        } else {
            element(kind, rest, out)?
        };
        has_more = rest.starts_with(',');
        if has_more {
            out.push(',');
            rest = &rest[1..];
        }
    }

    out.push(']');
    rest.strip_prefix('}')
}

/// Converts the array element at the start of `text`, and returns the remaining text.
fn element<'a>(kind: &DataType, text: &'a str, out: &mut String) -> Option<&'a str> {
    let (value, rest) = if text.starts_with('"') {
        crate::encode::composite::item(text)?
    } else {
        let (bare, rest) = text.split_at(text.find([',', '}'])?);
        (if bare == "NULL" { None } else { Some(bare.into()) }, rest)
    };
    let converted = value.as_deref().and_then(|value| typed_json(kind, value));
    out.push_str(&converted.unwrap_or_else(|| Value::from(value).to_string()));
    Some(rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Values that are valid or almost valid.
    const INNER: &str = concat!(
        r#"-?[01]{1,2}(\.1?)?(e999)?|null|\[1,?\]|\{"a":1,?\}|"#,
        r#""([a\[\n]|\\[n"x]|\\ud83d|\\ude00){0,3}""#,
    );

    proptest! {
        #![proptest_config(highwater_testkit::config(2_000))]

        #[test]
        fn json_is_embeddable_exactly_if_its_tree_is_not_too_deep(
            levels in prop_oneof![0..3_usize, (MAX_DEPTH - 2)..(MAX_DEPTH + 2)],
            inner in INNER,
        ) {
            let json = format!("{}{inner}{}", "[".repeat(levels), "]".repeat(levels));
            let tree = serde_json::from_str::<Value>(&json);
            let expected = tree.is_ok_and(|value| depth(&value) <= MAX_DEPTH);
            prop_assert_eq!(is_embeddable(&json), expected);
        }
    }
}
