//! The subset of Java's regular expressions that has the same meaning in the `regex` crate.

use regex::{Captures, Regex, RegexBuilder};

/// Maximum size of a compiled expression, in bytes.
const MAX_COMPILED_BYTES: usize = 1 << 20;

/// A regular expression, compiled both for matching a whole string and for finding the first match.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    whole: Regex,
    part: Regex,
}

impl Pattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// Fails if the expression is invalid or needs a feature that this linear-time engine lacks.
    pub(crate) fn new(pattern: &str) -> Result<Self, String> {
        if let Some(name) = find_unsupported(pattern) {
            return Err(format!("uses {name}, which is not supported"));
        }
        let build =
            |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_COMPILED_BYTES).build();
        match (build(&format!("\\A(?:{pattern})\\z")), build(pattern)) {
            (Ok(whole), Ok(part)) => Ok(Self { whole, part }),
            (_, Err(error)) | (Err(error), _) => {
                Err(format!("is not a valid regular expression: {error}"))
            }
        }
    }

    /// Returns true if the whole text matches.
    pub(crate) fn matches(&self, text: &str) -> bool {
        self.whole.is_match(text)
    }

    /// Returns the number of capture groups, including group 0 for the whole match.
    pub(crate) fn groups(&self) -> usize {
        self.part.captures_len()
    }

    /// Returns true if the expression defines the named group.
    pub(crate) fn has_group(&self, name: &str) -> bool {
        self.part.capture_names().flatten().any(|group| group == name)
    }

    /// Replaces the first match in `text`.
    pub(crate) fn replace_first(
        &self,
        text: &str,
        new: impl Fn(&Captures<'_>) -> String,
    ) -> String {
        self.part.replace(text, |captures: &Captures<'_>| new(captures)).into_owned()
    }
}

/// Returns the name of the first Java construct in `pattern` that is unsupported or has a different
/// meaning here.
fn find_unsupported(pattern: &str) -> Option<&'static str> {
    let mut letters = pattern.chars().peekable();
    let mut in_class = false;
    let mut quantified = false;
    while let Some(letter) = letters.next() {
        let was_quantified = std::mem::take(&mut quantified);
        match letter {
            '\\' => match letters.next() {
                Some('1'..='9' | 'k') => return Some("a back-reference"),
                Some('Q') => return Some("a quotation (\\Q)"),
                Some('G') => return Some("the end-of-previous-match anchor (\\G)"),
                Some('Z') => {
                    return Some(
                        "the end-of-input anchor that allows a final line terminator (\\Z)",
                    );
                }
                Some('R' | 'X' | 'h' | 'H') => {
                    return Some("a Java-only character class (\\R, \\X, \\h)");
                }
                _ => {}
            },
            '[' => in_class = true,
            ']' => in_class = false,
            '(' if !in_class => {
                if let Some(name) = unsupported_group(&letters.clone().take(3).collect::<String>())
                {
                    return Some(name);
                }
            }
            '+' if was_quantified && !in_class => return Some("a possessive quantifier"),
            '*' | '+' | '?' | '}' if !in_class => quantified = true,
            _ => {}
        }
    }
    None
}

/// Names the unsupported kind of group, if any, that starts with `head` after its parenthesis.
fn unsupported_group(head: &str) -> Option<&'static str> {
    if head.starts_with("?=") || head.starts_with("?!") {
        Some("look-ahead")
    } else if head.starts_with("?<=") || head.starts_with("?<!") {
        Some("look-behind")
    } else if head.starts_with("?>") {
        Some("an atomic group")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_constructs_are_rejected_by_name() {
        for (pattern, name) in [
            ("a(?=b)", "look-ahead"),
            ("(?<!a)b", "look-behind"),
            ("(a)\\1", "back-reference"),
            ("(?<n>a)\\k<n>", "back-reference"),
            ("(?>a)", "atomic group"),
            ("a++", "possessive"),
            ("a{2}+", "possessive"),
            ("\\Qa\\E", "quotation"),
            ("a(", "not a valid regular expression"),
            ("(a{1000}){1000}", "not a valid regular expression"),
        ] {
            let refused = Pattern::new(pattern).map(drop).unwrap_err();
            assert!(refused.contains(name), "{pattern}: {refused}");
        }

        for pattern in ["a+", "[+*]+", "a+?", "\\++", "(?<n>a)", "(?i)a", "[a&&b]", "\\\\1"] {
            assert!(Pattern::new(pattern).is_ok(), "{pattern}");
        }
    }
}
