//! Decides which different texts a collation may treat as equal, without knowing the collation.
//!
//! A text is *plain* if it has only printable ASCII characters and no trailing space. Two plain texts
//! can be equal only if they differ in nothing but case. Any other character may be ignored, or may
//! equal any sequence of characters, as `ß` equals `ss`.

use std::ops::BitOrAssign;

/// The kinds of characters that occur in a set of texts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct CharacterKinds {
    pub(crate) has_upper: bool,
    pub(crate) has_lower: bool,
    /// Whether one of the texts has a trailing space or a character outside printable ASCII.
    pub(crate) has_other: bool,
    /// Whether the target is known to ignore case when it compares the texts.
    pub(crate) ignores_case: bool,
}

impl CharacterKinds {
    /// The regular expressions for the flags `has_upper`, `has_lower` and `has_other`, in that
    /// order.
    pub(super) const PATTERNS: [&str; 3] = ["[A-Z]", "[a-z]", Self::OTHER];

    /// The regular expression that matches a trailing space or a character outside printable ASCII.
    pub(super) const OTHER: &str = "[^ -~]| $";

    pub(crate) fn of(text: &str) -> Self {
        Self {
            has_upper: text.bytes().any(|byte| byte.is_ascii_uppercase()),
            has_lower: text.bytes().any(|byte| byte.is_ascii_lowercase()),
            has_other: text.ends_with(' ') || !text.bytes().all(is_plain),
            ignores_case: false,
        }
    }

    /// Returns true if the source may treat two of the texts as equal although the target does not.
    pub(crate) const fn is_ambiguous(self) -> bool {
        self.has_other || self.has_upper && self.has_lower && !self.ignores_case
    }
}

impl BitOrAssign for CharacterKinds {
    fn bitor_assign(&mut self, other: Self) {
        self.has_upper |= other.has_upper;
        self.has_lower |= other.has_lower;
        self.has_other |= other.has_other;
    }
}

const fn is_plain(byte: u8) -> bool {
    matches!(byte, b' '..=b'~')
}

/// Returns true if some collation may treat two texts as equal.
pub(super) fn may_equal(first: &str, second: &str) -> bool {
    let [first, second] = [first, second].map(|text| text.trim_end_matches(' ').as_bytes());
    if first.iter().chain(second).copied().all(is_plain) {
        return first.eq_ignore_ascii_case(second);
    }
    // Only the plain characters at the start and at the end can prove a difference.
    let is_comparable = |(first, second): &(&u8, &u8)| is_plain(**first) && is_plain(**second);
    let is_same = |(first, second): (&u8, &u8)| first.eq_ignore_ascii_case(second);
    let mut ends = first.iter().rev().zip(second.iter().rev()).take_while(is_comparable);
    first.iter().zip(second).take_while(is_comparable).all(is_same) && ends.all(is_same)
}

#[cfg(test)]
mod tests {
    use super::may_equal;

    #[test]
    fn only_plain_characters_prove_a_difference() {
        for (first, second, expected) in [
            ("Code", "cODE ", true),
            ("résumé", "RESUME", true),
            ("straße", "strasse", true),
            ("a\u{1}b", "ab", true),
            ("ア", "あ", true),
            ("code", "codes", false),
            ("müller", "meier", false),
            ("résumé", "rope", true),
            ("café", "tea", false),
        ] {
            assert_eq!(may_equal(first, second), expected, "{first} {second}");
            assert_eq!(may_equal(second, first), expected, "{second} {first}");
        }
    }
}
