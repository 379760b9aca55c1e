//! Formats names, values and lists for messages.

use std::io::Write as _;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tabwriter::TabWriter;

pub use base16ct::lower::encode_string as hex;
pub use highwater_connector::text::shell_word;

/// Truncates a text to `width` characters, of which the last is an ellipsis.
pub fn cut(text: String, width: usize) -> String {
    if text.chars().count() <= width {
        return text;
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

/// Formats rows under headings, with each column as wide as its longest cell.
pub fn columns(headings: &[&str], rows: &[Vec<String>]) -> String {
    let mut table = TabWriter::new(Vec::new()).minwidth(0);
    // Writing to a `Vec` cannot fail.
    let _ = writeln!(table, "{}", headings.join("\t"));
    for row in rows {
        // A tab or a line break in a cell, or a missing cell, would end its column.
        let mut cells: Vec<String> =
            row.iter().map(|cell| cell.replace(['\t', '\n'], " ")).collect();
        cells.resize(headings.len(), String::new());
        let _ = writeln!(table, "{}", cells.join("\t"));
    }
    let table = table.into_inner().unwrap_or_default();
    String::from_utf8_lossy(&table).lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

/// Formats `label  value` lines with the values aligned.
pub fn facts(facts: &[(impl AsRef<str>, String)]) -> String {
    let width = facts.iter().map(|(label, _)| label.as_ref().chars().count()).max().unwrap_or(0);
    facts
        .iter()
        .map(|(label, value)| format!("{:<width$}  {value}", label.as_ref()))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Encodes a name as one segment of a URL's path.
pub fn segment(name: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(name, RESERVED).to_string()
}

/// Returns the items of a JSON array, or an empty slice for any other value.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Formats a JSON value for display: strings without quotes, and null as `-`.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Formats an optional member as [`plain`] does.
pub fn or_dash(member: &Option<impl ToString>) -> String {
    member.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string)
}

/// Returns UTF-8 bytes as one line with control characters escaped, and other bytes in hexadecimal.
pub fn printable(bytes: &[u8]) -> String {
    let Ok(text) = std::str::from_utf8(bytes) else { return format!("0x{}", hex(bytes)) };
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        if is_hidden(c) {
            safe.extend(c.escape_default());
        } else {
            safe.push(c);
        }
    }
    safe
}

/// Returns whether a character is a control, or a bidirectional mark, which can reorder the text around it.
pub fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns a value as one line, with its control characters escaped.
pub fn safe(text: impl std::fmt::Display) -> String {
    printable(text.to_string().as_bytes())
}

/// Formats SQL statements as indented lines.
pub fn indented(statements: &[String]) -> String {
    let lines = statements.iter().map(|sql| format!("    {}", printable(sql.as_bytes())));
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_line_is_truncated_to_the_width() {
        assert_eq!(cut("éabc".to_owned(), 4), "éabc");
        assert_eq!(cut("éabcd".to_owned(), 4), "éab…");
    }

    #[test]
    fn columns_are_aligned_without_trailing_spaces() {
        let rows = vec![vec!["shop".into(), "RUNNING".into()], vec!["x".into(), "-".into()]];
        assert_eq!(columns(&["NAME", "STATE"], &rows), "NAME  STATE\nshop  RUNNING\nx     -");
    }

    #[test]
    fn wide_characters_and_empty_cells_keep_the_columns_aligned() {
        let rows = [["注文", "", "a\tb"], ["x", "1", ""]].map(|row| row.map(String::from).to_vec());
        assert_eq!(columns(&["T", "N", "NOTE"], &rows), "T     N  NOTE\n注文     a b\nx     1");
    }
}
