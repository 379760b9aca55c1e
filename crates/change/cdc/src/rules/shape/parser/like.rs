//! Parses and matches the patterns of `LIKE`.

use super::scanner::{ConditionParser, Parsed};

/// The pattern of a `LIKE` test.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LikePattern {
    parts: Vec<PatternPart>,
    /// Whether the test is `ILIKE`, or its column ignores case.
    pub(in crate::rules::shape) ignores_case: bool,
    /// Whether the test is `LIKE BINARY`, which no collation affects.
    pub(in crate::rules::shape) is_binary: bool,
    /// The pattern's string.
    pub(in crate::rules::shape) written: String,
    /// Whether `ESCAPE` replaces the default escape character, the backslash.
    pub(in crate::rules::shape) has_escape_clause: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PatternPart {
    Letter(char),
    /// `_`.
    AnyLetter,
    /// `%`.
    AnyText,
}

impl ConditionParser<'_> {
    /// Reads what follows `LIKE` or `ILIKE`.
    pub(super) fn pattern(&mut self, ignores_case: bool, depth: usize) -> Parsed<LikePattern> {
        let is_binary = !ignores_case && self.consume_keyword("binary");
        let start = *self;
        let written = self.text_constant(depth)?;

        let mut escape = Some('\\');
        let has_escape_clause = self.consume_keyword("escape");
        if has_escape_clause {
            let clause = *self;
            let text = self.string()?;
            escape = text.chars().next();
            // The databases disagree about a wildcard as the escape character.
            if text.chars().count() != 1 || text.contains(['%', '_']) {
                return Err(clause.expected("one character other than % and _"));
            }
        }

        let parts = parts(&written, escape).ok_or_else(|| {
            start.unsupported("an escape character must be followed by %, _ or itself")
        })?;
        Ok(LikePattern { parts, ignores_case, is_binary, written, has_escape_clause })
    }
}

fn parts(pattern: &str, escape: Option<char>) -> Option<Vec<PatternPart>> {
    let mut letters = pattern.chars();
    let mut parts = Vec::new();
    while let Some(letter) = letters.next() {
        parts.push(match letter {
            _ if Some(letter) == escape => {
                PatternPart::Letter(letters.next().filter(|it| ['%', '_', letter].contains(it))?)
            }
            '%' => PatternPart::AnyText,
            '_' => PatternPart::AnyLetter,
            _ => PatternPart::Letter(letter),
        });
    }
    Some(parts)
}

impl LikePattern {
    /// Returns true if the text is matched in lower case.
    pub const fn ignores_case(&self) -> bool {
        self.ignores_case
    }

    /// Returns the pattern for `ESCAPE '!'`, in lower case if it ignores case.
    pub fn escaped(&self) -> String {
        let mut text = String::new();
        for part in &self.parts {
            match *part {
                PatternPart::AnyText => text.push('%'),
                PatternPart::AnyLetter => text.push('_'),
                PatternPart::Letter(letter @ ('%' | '_' | '!')) => text.extend(['!', letter]),
                PatternPart::Letter(letter) => text.push(self.folded(letter)),
            }
        }
        text
    }

    const fn folded(&self, letter: char) -> char {
        if self.ignores_case { letter.to_ascii_lowercase() } else { letter }
    }

    /// Returns the characters that stand for themselves.
    pub(in crate::rules::shape) fn letters(&self) -> String {
        let letters = self.parts.iter().filter_map(|part| match part {
            PatternPart::Letter(letter) => Some(letter),
            PatternPart::AnyLetter | PatternPart::AnyText => None,
        });
        letters.collect()
    }

    /// Returns true if the pattern has a `_`, whose result depends on the length of a character.
    pub(in crate::rules::shape) fn counts_letters(&self) -> bool {
        self.parts.contains(&PatternPart::AnyLetter)
    }

    pub(in crate::rules::shape) fn has_wildcard(&self) -> bool {
        self.counts_letters() || self.parts.contains(&PatternPart::AnyText)
    }

    /// Returns true if spaces at the end of a text never change the result.
    pub(in crate::rules::shape) fn ignores_padding(&self) -> bool {
        // The pattern must end with `%`, and the part before that must not be able to match a
        // space.
        let last = self.parts.iter().rev().find(|part| **part != PatternPart::AnyText);
        self.parts.last() == Some(&PatternPart::AnyText)
            && !matches!(last, Some(PatternPart::AnyLetter | PatternPart::Letter(' ')))
    }

    /// Tests a whole text, which must be in lower case if the pattern ignores case.
    ///
    /// Only the latest `%` is ever extended, so the time is at most the product of the two lengths.
    pub(in crate::rules::shape) fn matches(&self, text: &str) -> bool {
        let mut parts = self.parts.iter();
        let mut letters = text.chars();
        let mut after_wildcard = None;
        loop {
            let is_match = match parts.next() {
                Some(PatternPart::AnyText) if parts.as_slice().is_empty() => return true,
                Some(PatternPart::AnyText) => {
                    after_wildcard = Some((parts.clone(), letters.clone()));
                    true
                }
                Some(PatternPart::AnyLetter) => letters.next().is_some(),
                Some(PatternPart::Letter(letter)) => letters.next() == Some(self.folded(*letter)),
                None if letters.as_str().is_empty() => return true,
                None => false,
            };
            if is_match {
                continue;
            }

            // The latest `%` takes one more character, and the parts after it start again.
            let Some((later_parts, later_letters)) = &mut after_wildcard else { return false };
            if later_letters.next().is_none() {
                return false;
            }
            parts.clone_from(later_parts);
            letters.clone_from(later_letters);
        }
    }
}
