//! Compares the values of join columns, and orders keys. No I/O.
//!
//! A row's *join value* is one text made from its join columns. Two rows join if their join values
//! are equal, so all spellings of a value must give the same text. Join values are stored in the
//! local file's indexes: a change of their form needs a new `FORMAT` in the catalog.

use std::borrow::Cow;
use std::cmp::Ordering;

use highwater_keyed_sink::keyed::layer::{Members, text_of};
use highwater_keyed_sink::keyed::{Field, FieldType};
use serde::{Deserialize, Serialize};

/// The way in which two columns are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Comparison {
    Exact,
    /// Trailing zeros of a fraction are ignored.
    Number,
    /// Case is ignored.
    Uuid,
}

impl Comparison {
    /// Returns `None` if the columns cannot be joined.
    pub(super) fn between(left: &Field, right: &Field) -> Option<Self> {
        use FieldType::{BigInteger, Decimal, Float, Integer, Json, Text, Uuid};

        if left.is_array || right.is_array {
            return None;
        }
        match (left.kind, right.kind) {
            (Integer | BigInteger | Decimal, Integer | BigInteger | Decimal) => Some(Self::Number),
            (Uuid, Uuid | Text) | (Text, Uuid) => Some(Self::Uuid),
            (Float | Json, _) => None,
            (left, right) => (left == right).then_some(Self::Exact),
        }
    }

    /// Returns the same text for all spellings of a value.
    fn canonical(self, text: &str) -> Cow<'_, str> {
        match self {
            Self::Number if text.contains('.') => {
                text.trim_end_matches('0').trim_end_matches('.').into()
            }
            Self::Uuid => text.to_ascii_lowercase().into(),
            Self::Number | Self::Exact => text.into(),
        }
    }
}

/// Returns true if a member can join two columns.
pub(crate) fn can_join(left: &Field, right: &Field) -> bool {
    Comparison::between(left, right).is_some()
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JoinColumn {
    pub(super) name: String,
    pub(super) comparison: Comparison,
}

/// Returns a row's join value, or `None` if one of the columns is NULL. Each part starts with its
/// length, so no value is the prefix of another, and an index can be searched by prefix.
pub(super) fn join_value(columns: &[JoinColumn], row: &Members<'_>) -> Option<String> {
    let mut value = String::new();
    for JoinColumn { name, comparison } in columns {
        let text = text_of(row.get(name).filter(|json| *json != "null")?)?;
        let part = comparison.canonical(&text);
        value.extend([part.len().to_string().as_str(), ":", &*part]);
    }
    Some(value)
}

/// Orders two keys of a table with these fields. This is the order of the rows in a nested list.
pub(super) fn compare_keys(fields: &[Field], left: &[String], right: &[String]) -> Ordering {
    let kinds = fields.iter().filter(|field| field.is_key).map(|field| field.kind);
    let mut orders = kinds.zip(left).zip(right).map(|((kind, left), right)| match kind {
        FieldType::Integer | FieldType::BigInteger | FieldType::Decimal => {
            compare_decimals(left, right)
        }
        FieldType::Float => as_float(left).total_cmp(&as_float(right)),
        _ => left.cmp(right),
    });
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

fn as_float(text: &str) -> f64 {
    text.parse().unwrap_or(f64::NAN)
}

fn compare_decimals(left: &str, right: &str) -> Ordering {
    match (left.strip_prefix('-'), right.strip_prefix('-')) {
        (None, None) => magnitude(left).cmp(&magnitude(right)),
        (Some(left), Some(right)) => magnitude(right).cmp(&magnitude(left)),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
    }
}

/// Returns a value that sorts like an unsigned decimal number of any length: the number of digits
/// before the point, those digits, and the fraction.
fn magnitude(number: &str) -> (usize, &str, &str) {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole = whole.trim_start_matches('0');
    (whole.len(), whole, fraction)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(comparison: Comparison, json: &str) -> Option<String> {
        let row = format!(r#"{{"c":{json}}}"#);
        let columns = [JoinColumn { name: "c".to_owned(), comparison }];
        join_value(&columns, &Members::parse(&row).unwrap())
    }

    #[test]
    fn the_spellings_of_a_value_match() {
        assert_eq!(value(Comparison::Number, "70"), value(Comparison::Number, r#""70.00""#));
        assert_ne!(value(Comparison::Number, "70"), value(Comparison::Number, "7"));
        assert_eq!(value(Comparison::Uuid, r#""AB""#), value(Comparison::Uuid, r#""ab""#));
        assert_ne!(value(Comparison::Exact, r#""AB""#), value(Comparison::Exact, r#""ab""#));
        assert_eq!(value(Comparison::Exact, "null"), None);
        assert!(value(Comparison::Exact, r#""null""#).is_some());
    }

    #[test]
    fn numbers_are_ordered_by_value() {
        let large = ["9007199254740992", "9007199254740993"];
        let ascending = ["-10", "-9.5", "-9", "0", "0.25", ".5", "9", "10", large[0], large[1]];
        for pair in ascending.windows(2) {
            assert_eq!(compare_decimals(pair[0], pair[1]), Ordering::Less, "{pair:?}");
        }
    }
}
