//! A row as the instance sends it. Each cell is a string, or an object with `value`,
//! `display_value` and `link`.

use serde::Deserialize;
use serde_json::{Map, Value};

#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Row(pub(crate) Map<String, Value>);

impl Row {
    /// Parses a row from JSON. If the JSON is not an object, returns an empty row.
    pub(crate) fn parse(json: &[u8]) -> Self {
        serde_json::from_slice(json)
            .or_else(|_| serde_json::from_str(&repair(json)))
            .unwrap_or_default()
    }

    /// Returns a column's stored value, as opposed to its display value. Returns `None` if the row
    /// does not include the column.
    pub(crate) fn text(&self, column: &str) -> Option<&str> {
        stored(self.0.get(column)?).as_str()
    }
}

/// Returns a cell's stored value, as opposed to its display value.
pub(crate) fn stored(cell: &Value) -> &Value {
    cell.get("value").unwrap_or(cell)
}

/// Returns whether a JSON value is null, or an empty object, array or string.
pub(crate) fn is_blank(json: &str) -> bool {
    json == "null" || json.chars().all(|it| it.is_whitespace() || "{}[]\"".contains(it))
}

/// Makes the strings in a JSON text valid, so that one cell cannot make a page unreadable.
///
/// The instance truncates text by UTF-16 units, which can leave half of a surrogate pair. Such
/// halves and invalid UTF-8 become U+FFFD. Control characters are escaped.
pub(crate) fn repair(json: &[u8]) -> String {
    let text = String::from_utf8_lossy(json);
    let mut rest = &*text;
    let mut repaired = String::new();
    let mut is_in_string = false;
    while let Some(first) = rest.chars().next() {
        let unit =
            |at: usize| u16::from_str_radix(rest.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
        let (length, replacement) = match first {
            '\\' if is_in_string => match (unit(0), unit(6)) {
                // A complete surrogate pair is kept, half of one is replaced, and any other escape is copied.
                (Some(0xD800..=0xDBFF), Some(0xDC00..=0xDFFF)) => (12, None),
                (Some(0xD800..=0xDFFF), _) => (6, Some(char::REPLACEMENT_CHARACTER.to_string())),
                _ => (1 + rest[1..].chars().next().map_or(0, char::len_utf8), None),
            },
            '\0'..' ' if is_in_string => (1, Some(format!("\\u{:04x}", u32::from(first)))),
            _ => (first.len_utf8(), None),
        };
        is_in_string ^= first == '"';
        repaired.push_str(replacement.as_deref().unwrap_or(&rest[..length]));
        rest = &rest[length..];
    }
    repaired
}
