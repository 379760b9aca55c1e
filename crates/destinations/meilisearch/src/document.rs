//! The members that Highwater adds to a document. They are a stored format. No I/O.

use highwater_keyed_sink::keyed::Field;
use serde_json::{Map, Value};

/// The member with the document's id. A column cannot serve, because ids allow only a few characters.
pub(crate) const PRIMARY_KEY: &str = "_highwater_id";

/// The member with the JSON text of each value that the server would not return as it was written.
const EXACT: &str = "_highwater_exact";

/// The member with embeddings. Newer servers store it apart, and do not return it with the document.
const VECTORS: &str = "_vectors";

/// The server parses a decimal of this many digits without an error, and prints the same digits.
const EXACT_DIGITS: usize = 15;

pub(crate) fn check_names(fields: &[Field]) -> Result<(), String> {
    match fields.iter().find(|field| [PRIMARY_KEY, EXACT].contains(&field.name.as_str())) {
        Some(field) => Err(format!("the name {} is reserved; `rename` that column", field.name)),
        None => Ok(()),
    }
}

/// Returns the text to store, or `None` if the document is not JSON that the server can parse.
pub(crate) fn encode(id: &str, document: &str) -> Option<String> {
    let mut members: Map<String, Value> = serde_json::from_str(document).ok()?;
    let mut exact = Map::new();
    for (name, value) in &mut members {
        if name == VECTORS || !survives(value) {
            exact.insert(name.clone(), value.to_string().into());
            quote_overflows(value);
        }
    }

    // These come last, because a match in an earlier member ranks higher.
    members.insert(PRIMARY_KEY.to_owned(), id.into());
    if !exact.is_empty() {
        members.insert(EXACT.to_owned(), exact.into());
    }
    Some(Value::Object(members).to_string())
}

/// Returns the document that [`encode`] was given.
pub(crate) fn decode(mut members: Map<String, Value>) -> String {
    members.shift_remove(PRIMARY_KEY);
    if let Some(Value::Object(exact)) = members.shift_remove(EXACT) {
        for (name, text) in exact {
            if let Some(value) = text.as_str().and_then(|text| text.parse().ok()) {
                members.insert(name, value);
            }
        }
    }
    Value::Object(members).to_string()
}

/// Returns true if the server returns each number in a value as it was written.
fn survives(value: &Value) -> bool {
    match value {
        Value::Number(number) => number_survives(number.as_str()),
        Value::Array(items) => items.iter().all(survives),
        Value::Object(members) => members.values().all(survives),
        _ => true,
    }
}

/// The server keeps a number as an integer of 64 bits, or else as a double.
fn number_survives(text: &str) -> bool {
    let Some((whole, fraction)) = text.trim_start_matches('-').split_once('.') else {
        return text != "-0" && (text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok());
    };
    let is_plain = fraction.bytes().all(|it| it.is_ascii_digit());
    let has_needless_zero = fraction.len() > 1 && fraction.ends_with('0');
    let gets_exponent = whole == "0" && fraction.starts_with("0000");
    is_plain && !has_needless_zero && !gets_exponent && whole.len() + fraction.len() <= EXACT_DIGITS
}

/// Turns the numbers that are too large for a double into strings, because the server rejects them.
fn quote_overflows(value: &mut Value) {
    match value {
        Value::Number(number) if number.as_f64().is_none() => *value = number.to_string().into(),
        Value::Array(items) => items.iter_mut().for_each(quote_overflows),
        Value::Object(members) => members.values_mut().for_each(quote_overflows),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_document_gets_only_its_id() {
        let stored = encode("7", r#"{"b":1.5,"a":[18446744073709551615,-2.0]}"#).unwrap();
        assert_eq!(stored, r#"{"b":1.5,"a":[18446744073709551615,-2.0],"_highwater_id":"7"}"#);
    }

    #[test]
    fn vectors_that_the_server_hides_are_restored() {
        let document = r#"{"a":1,"_vectors":{"default":[0.5,1]}}"#;
        let mut stored: Map<_, _> = encode("7", document).unwrap().parse().unwrap();
        stored.shift_remove(VECTORS);
        assert_eq!(decode(stored), document);
    }

    #[test]
    fn a_number_that_the_server_changes_is_restored() {
        for number in ["1.10", "18446744073709551616", "0.30000000000000004", "0.00001", "1e+999"] {
            let document = format!(r#"{{"a":{{"b":[{number}]}},"c":1}}"#);
            let mut stored: Map<_, _> = encode("7", &document).unwrap().parse().unwrap();
            stored["a"] = "changed by the server".into();
            assert_eq!(decode(stored), document);
        }
    }
}
