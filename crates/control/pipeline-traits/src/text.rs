//! Formats names, values and lists for messages.

use std::fmt::Write as _;

use serde_json::Value;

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
    let mut widths: Vec<usize> = headings.iter().map(|heading| heading.chars().count()).collect();
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let headings: Vec<String> = headings.iter().map(|heading| (*heading).to_owned()).collect();
    std::iter::once(&headings)
        .chain(rows)
        .map(|row| aligned(row, &widths))
        .collect::<Vec<_>>()
        .join("\n")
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
    let mut encoded = String::with_capacity(name.len());
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~') {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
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

/// Formats bytes in hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        // Writing to a `String` cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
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

fn aligned(row: &[String], widths: &[usize]) -> String {
    let cells: Vec<String> =
        row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
    cells.join("  ").trim_end().to_owned()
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
}
