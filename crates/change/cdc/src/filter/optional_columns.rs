//! The pattern of a column that need not exist yet: `TABLE\.(?:COLUMN\??)?`.
//!
//! It is an ordinary regular expression, so every release hides the column. It also matches `TABLE.`,
//! which confirms the table's name, and a column whose own name ends with the question mark.

const OPENING: &str = r"\.(?:";
const CLOSING: &str = r"\??)?";

/// Joins the patterns of a table and of its optional column.
pub fn optional_column(table: &str, column: &str) -> String {
    format!("{table}{OPENING}{column}{CLOSING}")
}

fn parts(pattern: &str) -> Option<(&str, &str)> {
    pattern.strip_suffix(CLOSING)?.rsplit_once(OPENING)
}

/// Returns true for a result of [`optional_column`].
pub fn is_optional_column(pattern: &str) -> bool {
    parts(pattern).is_some()
}

/// Returns the form in which patterns are compared, because an optional column hides the same values
/// as a required one.
pub fn as_required(pattern: &str) -> String {
    match parts(pattern) {
        Some((table, column)) => format!(r"{table}\.{column}"),
        None => pattern.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::Patterns;

    #[test]
    fn an_optional_column_needs_only_its_table() {
        let pattern = optional_column(r"s\.t", "pin");
        assert_eq!(as_required(&pattern), r"s\.t\.pin");

        let list = Patterns::new(&[pattern], false).unwrap();
        assert!(list.matches("s.t.pin") && list.matches("s.t.pin?"));
        assert!(!list.matches("s.t.pi") && !list.matches("s.t.id"));
        assert!(list.unmatched(&["s.t.id".to_owned()]).is_empty());
        assert_eq!(list.unmatched(&["s.other.pin".to_owned()]).len(), 1);
    }
}
