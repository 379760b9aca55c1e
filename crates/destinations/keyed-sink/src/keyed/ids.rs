//! Turns keys into ids, so that distinct keys have distinct ids. No I/O.
//!
//! A *key* is the text of a row's key columns, and an *id* is the name of its document in the store.
//!
//! | Form | Used for | The key `a:b`, `7` |
//! |---|---|---|
//! | plain, `Alphabet::Any` | a container with one table | `a%3Ab:7` |
//! | plain, `Alphabet::Word` | the same, if the store limits the characters | `a_3Ab__7` |
//! | pattern | a user's template such as `t:{key}`, where tables share the ids | `t:a%3Ab:7` |
//!
//! The forms of ids are a stored format. After a change, no earlier document would be found.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::pattern::{KeyPattern, Resemblance};

/// The characters that a store accepts in an id.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Alphabet {
    /// All characters.
    Any,
    /// ASCII letters and digits, `-` and `_`.
    Word,
}

impl Alphabet {
    /// Returns the start of a hashed id. No escape sequence begins with it.
    const fn hash_mark(self) -> &'static str {
        match self {
            Self::Any => "%h",
            Self::Word => "_h",
        }
    }

    fn join(self, key: &[impl AsRef<str>]) -> String {
        let mut id = String::new();
        for (at, value) in key.iter().map(AsRef::as_ref).enumerate() {
            match self {
                // A single value has no separator with which it could be confused.
                Self::Any if key.len() == 1 => id.push_str(value),
                Self::Any => {
                    if at > 0 {
                        id.push(':');
                    }
                    push_escaped(value, '%', |letter| letter == ':', &mut id);
                }
                Self::Word => {
                    if at > 0 {
                        id.push_str("__");
                    }
                    push_escaped(
                        value,
                        '_',
                        |it| !it.is_ascii_alphanumeric() && it != '-',
                        &mut id,
                    );
                }
            }
        }
        id
    }
}

/// Appends a value. Each byte of `mark` and of the reserved characters becomes `mark` and two hexadecimal
/// digits.
pub(super) fn push_escaped(
    value: &str,
    mark: char,
    is_reserved: impl Fn(char) -> bool,
    id: &mut String,
) {
    for letter in value.chars() {
        if letter == mark || is_reserved(letter) {
            for byte in letter.encode_utf8(&mut [0; 4]).bytes() {
                // Writing to a string cannot fail.
                let _ = write!(id, "{mark}{byte:02X}");
            }
        } else {
            id.push(letter);
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Form {
    Plain { alphabet: Alphabet, max_bytes: usize },
    Pattern(KeyPattern),
}

/// The form of one table's ids.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IdFormat(Form);

impl Default for IdFormat {
    fn default() -> Self {
        Self::plain(Alphabet::Any, u32::MAX as usize)
    }
}

impl IdFormat {
    /// Returns the form for a container that has only one table. An id is the key's text, which is
    /// escaped where necessary. One that is empty or too long is replaced by a hash of 66 bytes.
    pub const fn plain(alphabet: Alphabet, max_bytes: usize) -> Self {
        Self(Form::Plain { alphabet, max_bytes })
    }

    pub(super) const fn of_pattern(pattern: KeyPattern) -> Self {
        Self(Form::Pattern(pattern))
    }

    /// Returns the id of a key, given the text of each of its columns in the table's order.
    pub fn id(&self, key: &[impl AsRef<str>]) -> String {
        let (alphabet, max_bytes) = match &self.0 {
            Form::Pattern(pattern) => return pattern.id(key),
            Form::Plain { alphabet, max_bytes } => (*alphabet, *max_bytes),
        };

        let id = alphabet.join(key);
        // A key that looks like a hash is hashed too, or it could equal another key's id.
        if !id.is_empty() && id.len() <= max_bytes && !id.starts_with(alphabet.hash_mark()) {
            return id;
        }
        let hash = base16ct::lower::encode_string(&Sha256::digest(id.as_bytes()));
        [alphabet.hash_mark(), hash.as_str()].concat()
    }

    /// Returns the id that an application would build without escaping.
    pub(super) fn unescaped_id(&self, key: &[impl AsRef<str>]) -> String {
        match &self.0 {
            Form::Pattern(pattern) => pattern.unescaped_id(key),
            Form::Plain { .. } => self.id(key),
        }
    }

    /// Returns the key of a template's id. A plain id can be a hash, and has none.
    pub fn key_of(&self, id: &str) -> Option<Vec<String>> {
        match &self.0 {
            Form::Pattern(pattern) => pattern.key_of(id),
            Form::Plain { .. } => None,
        }
    }

    /// Returns the text with which every id starts.
    pub fn prefix(&self) -> &str {
        match &self.0 {
            Form::Pattern(pattern) => &pattern.prefix,
            Form::Plain { .. } => "",
        }
    }

    /// Returns true if a key of the table can have this id. The sink removes no other id (rule R14).
    pub fn matches(&self, id: &str) -> bool {
        match &self.0 {
            Form::Pattern(pattern) => pattern.matches(id),
            Form::Plain { .. } => true,
        }
    }

    /// Decides whether an application's id belongs to a row. Unlike [`Self::matches`], it also accepts
    /// values that are not escaped.
    pub(super) fn resemblance(&self, id: &str) -> Resemblance {
        match &self.0 {
            Form::Pattern(pattern) => pattern.resemblance(id),
            Form::Plain { .. } => Resemblance::Row,
        }
    }

    /// Returns false if no id has both forms.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Form::Pattern(own), Form::Pattern(other)) => own.overlaps(other),
            _ => true,
        }
    }
}
