//! Query results as text.

/// The fields of a result row. NULL is `None`.
pub type Fields = Vec<Option<String>>;

/// The rows of a result. NULL is an empty string.
pub type TextRows = Vec<Vec<String>>;

/// Replaces each NULL of a row with an empty string.
pub fn texts(row: Fields) -> Vec<String> {
    row.into_iter().map(Option::unwrap_or_default).collect()
}
