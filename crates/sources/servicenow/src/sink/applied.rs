//! Compares the row in a response with the values that were sent.
//!
//! The instance answers 200 even if an access rule or a business rule discards a value. It also
//! converts values, so a difference counts only if no known conversion explains it.

use serde_json::Value;

use super::write::is_guid;
use crate::clock::Second;
use crate::row::stored;

/// The default maximum length of a ServiceNow string column. A shorter value in a write's response
/// is never considered truncated.
const SHORTEST_COLUMN: usize = 40;

/// The journal (append-only) columns of ServiceNow's `task` table. They are recognized by name,
/// because column types are unknown unless `sys_dictionary` is read.
const JOURNALS: [&str; 3] = ["comments", "work_notes", "comments_and_work_notes"];

/// The effect of a write on one column, as far as the response shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    Applied,
    Truncated,
    Discarded,
    Unknown,
}

/// Returns true if ServiceNow's response to a write contains the column's value as written. This is
/// false for journal columns, which come back empty, and for passwords, which come back hashed.
pub(super) fn is_readable(column: &str, internal_type: &str) -> bool {
    let is_secret = [column, internal_type].iter().any(|text| text.contains("password"));
    !is_secret && !internal_type.starts_with("journal") && !JOURNALS.contains(&column)
}

/// Compares the value that was sent for a column with the value in the response. `internal_type` is
/// the column's ServiceNow type, or empty if the type is unknown.
pub(super) fn effect(sent: &str, cell: Option<&Value>, internal_type: &str) -> Effect {
    let Some(value) = cell.map(stored).and_then(Value::as_str) else { return Effect::Unknown };
    let display = cell.and_then(|cell| cell["display_value"].as_str()).filter(|it| !it.is_empty());
    let are_ids = |text: &str| text.split(',').all(|id| is_guid(id.trim()));
    let is_plain = matches!(internal_type, "string" | "string_full_utf8" | "email" | "url");
    let is_same =
        |shown: &str| is_same_text(sent, shown) || (!is_plain && is_equivalent(sent, shown));
    if [Some(value), display].into_iter().flatten().any(is_same) {
        Effect::Applied
    } else if value.len() >= SHORTEST_COLUMN
        && sent.starts_with(value.trim_end_matches(char::REPLACEMENT_CHARACTER))
    {
        Effect::Truncated
    } else if is_plain {
        Effect::Discarded
    } else if are_ids(value) && !sent.is_empty() && !are_ids(sent) {
        // The instance resolves a reference by any unique value, such as a user name.
        Effect::Unknown
    } else if value.is_empty() && display.is_some_and(|entries| entries.contains(sent.trim())) {
        // A journal shows its entries only as a display value.
        Effect::Applied
    } else if [sent, value].iter().all(|it| it.contains("</") || it.contains("/>")) {
        // HTML is sanitized.
        Effect::Unknown
    } else {
        Effect::Discarded
    }
}

/// Compares two texts, ignoring white space and case. The sent text `NULL` clears a column.
fn is_same_text(sent: &str, shown: &str) -> bool {
    let letters = |text: &str| text.split_whitespace().collect::<String>().to_lowercase();
    letters(sent) == letters(shown) || (shown.is_empty() && sent == "NULL")
}

/// Returns true if the sent and the returned value differ only by a column type's formatting, such
/// as rounding or phone number punctuation.
fn is_equivalent(sent: &str, shown: &str) -> bool {
    if currency(sent).zip(currency(shown)).is_some_and(|(one, other)| one != other) {
        return false;
    }
    if let (Some(one), Some(other)) = (number(sent), number(shown).filter(|_| !shown.is_empty())) {
        // Decimal columns are rounded to two places.
        return (one - other).abs() < 0.006;
    }

    // A phone number column adds its own punctuation.
    let is_phone = shown.starts_with(['+', '(']) && !shown.contains(char::is_alphabetic);
    let digits = |text: &str| text.matches(char::is_numeric).collect::<String>();
    if Second::parse(shown).is_some() && !sent.is_empty() {
        // A date or a time of day is completed, and a fraction or zone is dropped.
        let sent = sent.replacen('T', " ", 1);
        return sent.starts_with(shown) || shown.starts_with(&sent) || shown.ends_with(&sent);
    }
    (is_phone && digits(sent) == digits(shown))
        || sent.split_once(['T', ' ']).is_some_and(|(day, _)| is_day(day, shown))
}

/// Returns true if `day` is a valid date and equals the returned value `shown`.
fn is_day(day: &str, shown: &str) -> bool {
    day == shown && Second::parse(&format!("{day} 00:00:00")).is_some()
}

fn currency(text: &str) -> Option<&str> {
    let (code, _) = text.split_once(';')?;
    Some(code).filter(|it| it.len() == 3 && it.bytes().all(|it| it.is_ascii_alphabetic()))
}

/// Parses a number, a boolean or an amount such as `USD;12.50` as a float. Empty text yields 0,
/// because ServiceNow can return 0 for a cleared column.
fn number(text: &str) -> Option<f64> {
    match text.trim().to_lowercase().as_str() {
        "true" | "yes" => Some(1.0),
        "false" | "no" | "" | "null" => Some(0.0),
        text => {
            let amount = text.get(currency(text).map_or(0, |code| code.len() + 1)..)?;
            // Commas are accepted only as thousands separators.
            let mut groups = amount.split('.').next()?.split(',').skip(1);
            let amount = groups.all(|it| it.len() == 3).then(|| amount.replace(',', ""))?;
            amount.parse().ok().filter(|it: &f64| it.abs() < 1e15)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Effect::{Applied, Discarded, Truncated, Unknown};
    use super::*;

    #[test]
    fn only_an_unexplained_difference_counts_as_discarded() {
        let id = "a".repeat(32);
        let long = "x".repeat(50);
        let cases = [
            ("7", json!("1"), Discarded),
            ("-1", json!("1"), Discarded),
            ("0", json!(""), Discarded),
            ("EUR;100", json!("USD;100"), Discarded),
            ("db02;5432", json!("db01;5432"), Discarded),
            ("12,3", json!("1,23"), Discarded),
            ("if x < y", json!("if a < b"), Discarded),
            ("10.1.11.1", json!("10.11.1.1"), Discarded),
            ("555-123-4567", json!("(555) 123-4567"), Applied),
            ("disk full", json!(""), Discarded),
            ("", json!("old"), Discarded),
            (&"b".repeat(32), json!(id), Discarded),
            ("2026-01-02 00:00:00", json!("2026-01-01 00:00:00"), Discarded),
            (&long, json!(long[..40]), Truncated),
            ("1", json!("true"), Applied),
            ("", json!("false"), Applied),
            ("USD;1,234.567", json!("1234.57"), Applied),
            (" Hardware\r\n", json!("hardware"), Applied),
            ("2026-01-01T10:00:00Z", json!("2026-01-01 10:00:00"), Applied),
            ("2026-01-01 10:00:00", json!("2026-01-01"), Applied),
            ("Resolved", json!({"value": "6", "display_value": "Resolved"}), Applied),
            ("noted", json!({"value": "", "display_value": "Ann (Notes)\nnoted\n"}), Applied),
            ("ann.lee", json!({"value": id, "display_value": "Ann B. Lee"}), Unknown),
        ];
        for (sent, cell, expected) in cases {
            assert_eq!(effect(sent, Some(&cell), ""), expected, "{sent} as {cell}");
        }

        assert_eq!(effect("7", None, ""), Unknown);
        for (sent, stored) in [("7", "007"), ("<p>new</p>", "<p>old</p>"), ("no id", &id)] {
            assert_eq!(effect(sent, Some(&json!(stored)), "string"), Discarded, "{sent}");
        }
    }
}
