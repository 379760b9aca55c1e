//! The cells of a row, in which each value is the text that the source database prints.

use std::fmt::Write;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connector::{Dialect, JsonScanner};

/// One value of a row, with owned or borrowed text.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum Cell<T> {
    /// The record lacks the value, so the target row keeps the one that it has.
    #[default]
    Missing,
    /// SQL NULL.
    Null,
    /// The source's text.
    Text(T),
}

impl<T> Cell<T> {
    /// Reads the next value of a row image. Returns `None` if it is not valid JSON. A string with an
    /// escape sequence is assembled in a `Buffer`.
    #[inline]
    pub fn read<'a, Buffer: Default + Write>(input: &mut JsonScanner<'a>) -> Option<Self>
    where
        T: From<&'a str> + From<Buffer>,
    {
        match input.0.as_bytes().first()? {
            b'"' => input.string::<T, Buffer>().map(Self::Text),
            b'n' => input.expect("null").map(|()| Self::Null),
            _ => input.literal().map(|json| Self::Text(json.into())),
        }
    }

    /// Converts the value, if there is one.
    #[inline]
    pub fn map<U>(&self, convert: impl FnOnce(&T) -> U) -> Cell<U> {
        match self {
            Self::Missing => Cell::Missing,
            Self::Null => Cell::Null,
            Self::Text(value) => Cell::Text(convert(value)),
        }
    }

    /// Returns true if the record lacks the value.
    pub const fn is_missing(&self) -> bool {
        matches!(self, Self::Missing)
    }
}

impl<T: AsRef<str>> Cell<T> {
    /// Returns the text, unless the value is NULL or missing.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text.as_ref()),
            _ => None,
        }
    }
}

/// Gives each image the key values that only the other one has, such as a large key that did not
/// change. Returns true if the keys then differ.
pub fn join_keys<T: Clone + PartialEq>(
    key: &[usize],
    before: &mut [Cell<T>],
    after: &mut [Cell<T>],
) -> bool {
    for at in key {
        match (&mut before[*at], &mut after[*at]) {
            (old, new @ Cell::Missing) => new.clone_from(old),
            (old @ (Cell::Missing | Cell::Null), new) => old.clone_from(new),
            _ => {}
        }
    }
    key.iter().any(|at| before[*at] != after[*at])
}

/// Decodes the value of a binary column: base64 from Oracle, and `\x00ff` from other databases.
pub fn decode_binary(source: Option<Dialect>, text: &str) -> Option<Vec<u8>> {
    match source {
        Some(Dialect::Oracle) => STANDARD.decode(text).ok(),
        _ => base16ct::mixed::decode_vec(text.strip_prefix("\\x")?).ok(),
    }
}

/// Returns the key of a row as `id=7`, for messages and history rows.
pub fn key_text<T: AsRef<str>>(names: &[String], key: &[usize], row: &[Cell<T>]) -> String {
    let pair = |at: &usize| format!("{}={}", names[*at], row[*at].text().unwrap_or("NULL"));
    key.iter().map(pair).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    proptest! {
        #![proptest_config(highwater_testkit::config(2_000))]

        #[test]
        fn a_cell_is_valid_exactly_if_serde_reads_it(json in prop_oneof![
            r#""([aé😀"\n]|\\["\\/bfnrtx]|\\u(00e9|\+0e9|001|d83d|DE00|D83D\\ude00)){0,4}""#,
            r"-?[01]{0,3}(\.[01]{0,2})?([eE][-+]?[01]{0,2})?",
            r"true?|false?|null?|\[1?,?\]",
        ]) {
            let expected = serde_json::from_str(&json).ok().map(|value| match value {
                Value::Null => Cell::Null,
                Value::String(text) => Cell::Text(text),
                _ => Cell::Text(json.clone()),
            });
            let mut input = JsonScanner(&json);
            let cell = Cell::<String>::read::<String>(&mut input);
            prop_assert_eq!(cell.filter(|_| input.0.is_empty()), expected);
        }
    }
}
