//! The notation of names and values in the fields of a stream's form. No I/O.
//!
//! Items are separated by commas. An item that would not be read back unchanged is written as a
//! JSON string, so that a field that nobody edits keeps its exact value.

use highwater_pipeline_traits::text::is_hidden;
use serde_json::Value;

/// The meaning of an item without quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The item is text.
    Name,
    /// The item is a number, `true` or `false` if it looks like one, and otherwise text.
    Operand,
}

impl Kind {
    pub(super) fn parse(self, item: &str) -> Result<Value, String> {
        let item = item.trim();
        match serde_json::from_str(item) {
            Ok(text @ Value::String(_)) => Ok(text),
            _ if item.starts_with('"') => {
                Err(format!("{item} is not a complete text in double quotes"))
            }
            Ok(scalar @ (Value::Number(_) | Value::Bool(_))) if self == Self::Operand => Ok(scalar),
            _ => Ok(item.into()),
        }
    }

    pub(super) fn parse_list(self, list: &str) -> Result<Vec<Value>, String> {
        let mut is_quoted = false;
        let mut is_escaped = false;
        // `split` calls this once for each character, in order. A comma inside quotes does not separate.
        let is_separator = |letter: char| {
            is_quoted ^= letter == '"' && !is_escaped;
            is_escaped = is_quoted && letter == '\\' && !is_escaped;
            letter == ',' && !is_quoted
        };
        let items = list.split(is_separator).filter(|item| !item.trim().is_empty());
        items.map(|item| self.parse(item)).collect()
    }

    /// Writes a value, or the items of an array. Null is an empty field.
    pub(super) fn write(self, value: &Value) -> String {
        let is_special = |letter: char| is_hidden(letter) || matches!(letter, ',' | '"');
        match value {
            Value::Null => String::new(),
            Value::Array(items) => {
                items.iter().map(|item| self.write(item)).collect::<Vec<_>>().join(", ")
            }
            Value::String(text)
                if !text.is_empty()
                    && !text.contains(is_special)
                    && self.parse(text).as_ref() == Ok(value) =>
            {
                text.clone()
            }
            _ => value.to_string().chars().map(escaped).collect(),
        }
    }
}

/// Escapes a character that JSON allows in a string, but that a page does not show.
fn escaped(letter: char) -> String {
    if is_hidden(letter) { format!("\\u{:04x}", u32::from(letter)) } else { letter.into() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_value_is_read_back_unchanged() {
        let list = json!([
            "eu",
            "7",
            7,
            true,
            "true",
            "",
            " a",
            "a,b",
            "\"",
            "a\\",
            "\\\",",
            "\n\u{202e}"
        ]);
        let written = Kind::Operand.write(&list);
        assert!(written.starts_with(r#"eu, "7", 7, true, "true", "", " a""#), "{written}");
        assert_eq!(Kind::Operand.parse_list(&written).map(Value::from), Ok(list));
    }

    #[test]
    fn a_name_is_always_text_and_a_number_keeps_its_digits() {
        assert_eq!(Kind::Name.parse("7"), Ok(json!("7")));
        assert_eq!(Kind::Operand.parse("007"), Ok(json!("007")));
        assert_eq!(
            Kind::Operand.parse("9007199254740993.10").unwrap().to_string(),
            "9007199254740993.10"
        );
        assert!(Kind::Operand.parse_list("a, \"b").is_err());
    }
}
