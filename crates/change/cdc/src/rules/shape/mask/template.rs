//! Puts a value's hash into a fixed text, as in `{hash}@example.com`.

use super::HASH_DIGITS;
use super::spec::MaskError;

/// A text with one placeholder.
#[derive(Clone, Debug)]
pub(super) struct HashTemplate {
    prefix: String,
    digits: usize,
    suffix: String,
}

impl HashTemplate {
    /// Returns the template `{hash}`.
    pub(super) const fn plain() -> Self {
        Self { prefix: String::new(), digits: HASH_DIGITS, suffix: String::new() }
    }

    pub(super) fn parse(text: &str) -> Result<Self, MaskError> {
        Self::split(text).ok_or_else(|| {
            MaskError::new(
                "a template must have one {hash}, and no other braces or control characters",
                "write a text such as \"{hash}@example.com\"; {hash:N} gives the first 1 to 32 digits",
            )
        })
    }

    fn split(text: &str) -> Option<Self> {
        let (prefix, rest) = text.split_once("{hash")?;
        let (argument, suffix) = rest.split_once('}')?;
        let digits = match argument {
            "" => HASH_DIGITS,
            _ => argument.strip_prefix(':')?.parse().ok()?,
        };

        let is_reserved = |it: char| matches!(it, '{' | '}') || it.is_control();
        let is_valid = (1..=HASH_DIGITS).contains(&digits)
            && !prefix.contains(is_reserved)
            && !suffix.contains(is_reserved);
        is_valid.then(|| Self { prefix: prefix.to_owned(), digits, suffix: suffix.to_owned() })
    }

    pub(super) const fn has_whole_hash(&self) -> bool {
        self.digits == HASH_DIGITS
    }

    /// Fails with a remedy if the results have more than `limit` characters.
    pub(super) fn check_length(&self, limit: usize) -> Result<(), String> {
        let fixed = self.prefix.chars().count() + self.suffix.chars().count();
        let length = fixed + self.digits;
        match limit.saturating_sub(fixed) {
            _ if length <= limit => Ok(()),
            0 => Err(format!("shorten the template, which gives {length} characters")),
            room => Err(format!(
                "shorten the template, which gives {length} characters; {{hash:{room}}} would fit"
            )),
        }
    }

    /// Returns the text for all hexadecimal digits of a hash.
    pub(super) fn fill(&self, hash: &str) -> String {
        [self.prefix.as_str(), &hash[..self.digits], self.suffix.as_str()].concat()
    }
}
