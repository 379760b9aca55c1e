//! Converts column defaults as Debezium does for its schemas (`PostgresDefaultValueConverter`).

use std::borrow::Cow;

use highwater_cdc::schema::LogicalType as T;
use highwater_cdc::sql::{Syntax, TokenKind, tokens};

use super::column_type::ColumnFacts;

/// Returns the default value that Debezium would put in the column's record schema, as text.
///
/// For a literal, Debezium uses the literal's text. For a function call it uses a fixed value of
/// the column's type, so a `serial` column has the default 0. For any other expression, this
/// returns `None`.
pub(super) fn default_text(facts: &ColumnFacts) -> Option<String> {
    let expression = facts.default.as_deref()?;
    let kind = facts.logical_type();
    let call_default = match kind {
        T::Boolean => "false",
        // 26 is the type `oid`.
        T::Int16 | T::Int32 | T::Int64 if facts.oid != 26 => "0",
        T::Float32 | T::Float64 | T::Decimal { .. } => "0.0",
        T::Date => "1970-01-01",
        T::Time { .. } => "00:00:00",
        T::Timestamp { .. } => "1970-01-01 00:00:00",
        T::ZonedTimestamp { .. } => "1970-01-01 00:00:00+00",
        // text, bpchar, varchar and xml
        T::Text | T::Xml if matches!(facts.oid, 25 | 1042 | 1043 | 142) => "",
        T::Json => "{}",
        T::Uuid => "00000000-0000-0000-0000-000000000000",
        _ => return None,
    };
    let text = if is_call(expression) { call_default.into() } else { literal(expression) };
    match kind {
        T::Text | T::Xml | T::Json | T::Uuid => Some(text.into_owned()),
        _ if expression.starts_with("NULL::") => None,
        T::Boolean => Some(if text.eq_ignore_ascii_case("true") { "t" } else { "f" }.to_owned()),
        T::Int16 | T::Int32 | T::Int64 => Some(text.parse::<i64>().ok()?.to_string()),
        T::Float32 | T::Float64 => text.parse::<f64>().ok().map(|_| text.into_owned()),
        T::Decimal { scale, .. } => scaled(&text, usize::try_from(scale).ok()?),
        _ => Some(text.into_owned()),
    }
}

/// Returns true for a function call such as `nextval('s'::regclass)`, optionally in parentheses.
fn is_call(expression: &str) -> bool {
    let name = expression.strip_prefix('(').unwrap_or(expression);
    let rest = name.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
    rest.len() < name.len() && rest.starts_with('(') && rest.contains(')')
}

/// Returns the unescaped contents of the first string literal, or the whole expression if it has no
/// quote.
fn literal(expression: &str) -> Cow<'_, str> {
    let first = tokens(expression, Syntax::PORTABLE).find(|token| token.kind == TokenKind::String);
    first.map_or(expression.into(), |token| token.value().into())
}

/// Formats a decimal with exactly `scale` fraction digits. Returns `None` if `text` is not a plain
/// decimal, or if it would have to be rounded.
fn scaled(text: &str, scale: usize) -> Option<String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = whole.strip_prefix('-').unwrap_or(whole);
    if digits.is_empty() || !digits.bytes().chain(fraction.bytes()).all(|c| c.is_ascii_digit()) {
        return None;
    }
    let (kept, cut) = fraction.split_at(fraction.len().min(scale));
    if cut.bytes().any(|digit| digit != b'0') {
        return None;
    }
    let point = if scale > 0 { "." } else { "" };
    Some(format!("{whole}{point}{kept:0<scale$}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_defaults_match_debezium() {
        let numeric = ((6 << 16) | 2) + 4;
        for (oid, modifier, default, expected) in [
            (23, -1, "nextval('s'::regclass)", Some("0")),
            (23, -1, "7", Some("7")),
            (23, -1, "'-7'::integer", Some("-7")),
            (23, -1, "(1 + 2)", None),
            (16, -1, "true", Some("t")),
            (25, -1, "'x'::text", Some("x")),
            (25, -1, "'it''s'::text", Some("it's")),
            (25, -1, "''::text", Some("")),
            (25, -1, "''''::text", Some("'")),
            (25, -1, "upper('x'::text)", Some("")),
            (701, -1, "'Infinity'::double precision", Some("Infinity")),
            (1700, numeric, "1.5", Some("1.50")),
            (1700, -1, "1.5", None),
            (790, -1, "'$1.00'::money", None),
        ] {
            let facts =
                ColumnFacts { oid, modifier, default: Some(default.into()), ..Default::default() };
            assert_eq!(default_text(&facts).as_deref(), expected, "{default}");
        }
    }
}
