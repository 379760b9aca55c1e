//! Writes a JSON document so that MySQL stores its numbers exactly.
//!
//! MySQL's JSON parser multiplies a number's digits by a power of ten, which can change the last
//! digit of a double. Its SQL parser is exact, so such numbers are written as SQL literals.

use serde_json::{Number, Value};

use super::{join, literal};

/// The maximum number of decimal digits that a double always represents exactly.
const EXACT_DIGITS: usize = 15;

/// Returns a MySQL expression that builds the JSON `document` without changing any of its numbers.
pub(super) fn expression(document: &str) -> String {
    let parsed = serde_json::from_str(document).ok().filter(has_fragile_number);
    parsed.map_or_else(
        || literal(document),
        |value| format!("CAST({} AS JSON)", build_expression(&value)),
    )
}

/// Returns `number` as a double if MySQL's JSON parser might change its last digit, and `None`
/// otherwise.
fn fragile(number: &Number) -> Option<f64> {
    let text = number.as_str();
    let is_long = text.bytes().filter(u8::is_ascii_digit).count() > EXACT_DIGITS;
    let is_integer = number.is_i64() || number.is_u64();
    if !is_integer && (is_long || text.contains(['e', 'E'])) { number.as_f64() } else { None }
}

fn has_fragile_number(value: &Value) -> bool {
    match value {
        Value::Number(number) => fragile(number).is_some(),
        Value::Array(items) => items.iter().any(has_fragile_number),
        Value::Object(members) => members.values().any(has_fragile_number),
        _ => false,
    }
}

/// Builds a value with `JSON_ARRAY` and `JSON_OBJECT`, down to each number that the parser might change.
fn build_expression(value: &Value) -> String {
    match value {
        Value::Array(items) if has_fragile_number(value) => {
            format!("JSON_ARRAY({})", join(items, ",", build_expression))
        }
        Value::Object(members) if has_fragile_number(value) => {
            let member = |(name, value): (&String, _)| {
                format!("{},{}", literal(name), build_expression(value))
            };
            format!("JSON_OBJECT({})", join(members, ",", member))
        }
        _ => match value.as_number().and_then(fragile) {
            Some(double) => format!("{double:e}"),
            None => format!("CAST({} AS JSON)", literal(&value.to_string())),
        },
    }
}
