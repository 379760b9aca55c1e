//! The key at which one chunk ends and the next begins. No I/O.

use highwater_database::mysql::fields;

use super::query::selected_row;
use crate::changes::key_of;
use crate::schema::{Definition, Kind, Layout};
use crate::tracking::Cursor;

/// The primary key of the last row in a snapshot chunk. The next chunk starts after this key.
///
/// Text columns are also kept as raw bytes. In some character sets, decoded text can convert back
/// to different bytes, which sort differently.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Boundary {
    /// The value of each key column, as text.
    pub(super) key: Vec<String>,
    /// The raw bytes of each text column of the key, in hexadecimal. See
    /// [`Cursor::frontier_bytes`].
    pub(super) bytes: Vec<String>,
}

impl Boundary {
    /// Returns the key of an encoded row of a query, or `None` if the key cannot be decoded.
    pub(super) fn of(layout: &Layout, row: &[u8]) -> Option<Self> {
        let definition = &layout.definition;
        let hex = |index: usize| match (&definition.columns[index].kind, fields(row).nth(index)) {
            (Kind::Text(_), Some(Ok(Some(bytes)))) => base16ct::lower::encode_string(bytes),
            _ => String::new(),
        };
        let mut bytes: Vec<String> = definition.key_indexes().into_iter().map(hex).collect();
        if bytes.iter().all(String::is_empty) {
            bytes.clear();
        }
        Some(Self { key: key_of(layout, &selected_row(layout, row).ok()?)?, bytes })
    }

    /// Returns the key after which a snapshot continues, or `None` before its first row.
    pub(super) fn stored(cursor: &Cursor) -> Option<Self> {
        Some(Self { key: cursor.frontier.clone()?, bytes: cursor.frontier_bytes.clone() })
    }
}

/// Returns true if every text value in `key` converts back to exactly one byte sequence in its
/// column's character set.
pub(crate) fn is_unambiguous(definition: &Definition, key: &[String]) -> bool {
    definition.key_indexes().into_iter().zip(key).all(|(index, text)| {
        let column = &definition.columns[index];
        match column.charset.as_str() {
            _ if !matches!(column.kind, Kind::Text(_)) => true,
            "latin1" | "ucs2" | "utf16" | "utf16le" => true,
            // Another character may be stored as a pair of surrogates.
            "utf8mb3" | "utf8mb4" | "utf32" => text.chars().all(|letter| letter.len_utf16() == 1),
            // This set has two codes for several punctuation marks.
            "armscii8" => text.chars().all(|letter| letter.is_ascii_alphanumeric()),
            // The Japanese sets have two codes for the backslash and the tilde.
            _ => text.is_ascii() && !text.contains(['?', '\\', '~']),
        }
    })
}
