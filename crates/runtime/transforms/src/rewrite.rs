//! A regular expression with its replacement, as the routers use them.

use highwater_config::Config;

use crate::options::{Problems, wrong};
use crate::pattern::Pattern;

/// Rewrites names that match an expression.
#[derive(Debug)]
pub(crate) struct Rewrite {
    pattern: Pattern,
    replacement: Vec<ReplacementPart>,
}

/// A piece of a replacement: literal text, or a capture group by number or by name.
#[derive(Clone, PartialEq, Eq, Debug)]
enum ReplacementPart {
    Text(String),
    Group(usize),
    Named(String),
}

impl Rewrite {
    /// Builds a rewrite from `config`. `regex` and `replacement` are the keys of the two options.
    pub(crate) fn new(config: &Config, regex: &str, replacement: &str) -> Result<Self, Problems> {
        let pattern = Pattern::new(config.text(regex)).map_err(|what| wrong(regex, what))?;
        let replacement =
            parts(config.text(replacement), &pattern).map_err(|what| wrong(replacement, what))?;
        Ok(Self { pattern, replacement })
    }

    /// Returns the new name, or `None` unless the whole name matches.
    pub(crate) fn apply(&self, name: &str) -> Option<String> {
        self.pattern.matches(name).then(|| {
            self.pattern.replace_first(name, |captures| {
                let text = |part: &ReplacementPart| match part {
                    ReplacementPart::Text(text) => text.clone(),
                    ReplacementPart::Group(number) => group(captures.get(*number)),
                    ReplacementPart::Named(name) => group(captures.name(name)),
                };
                self.replacement.iter().map(text).collect()
            })
        })
    }
}

fn group(found: Option<regex::Match<'_>>) -> String {
    found.map(|found| found.as_str().to_owned()).unwrap_or_default()
}

/// Parses a regex replacement string as Java does. A backslash escapes the next character.
///
/// After `$`, digits are read for as long as they form the number of an existing group.
fn parts(replacement: &str, pattern: &Pattern) -> Result<Vec<ReplacementPart>, String> {
    let mut parts = Vec::new();
    let mut letters = replacement.chars().peekable();
    while let Some(letter) = letters.next() {
        let part = match letter {
            '\\' => ReplacementPart::Text(letters.next().ok_or("ends in a backslash")?.to_string()),
            '$' if letters.next_if_eq(&'{').is_some() => {
                let name: String = letters.by_ref().take_while(|letter| *letter != '}').collect();
                if !pattern.has_group(&name) {
                    return Err(format!(
                        "refers to group {name:?}, which the expression does not define"
                    ));
                }
                ReplacementPart::Named(name)
            }
            '$' => {
                let digit = |letter: char| {
                    letter.to_digit(10).and_then(|digit| usize::try_from(digit).ok())
                };
                let mut number = letters
                    .next()
                    .and_then(digit)
                    .ok_or("has a $ that is not followed by a group reference")?;
                while let Some(next_digit) = letters.peek().copied().and_then(digit)
                    && number * 10 + next_digit < pattern.groups()
                {
                    number = number * 10 + next_digit;
                    letters.next();
                }

                if number >= pattern.groups() {
                    return Err(format!(
                        "refers to group {number}, which the expression does not define"
                    ));
                }
                ReplacementPart::Group(number)
            }
            letter => ReplacementPart::Text(letter.to_string()),
        };
        parts.push(part);
    }
    Ok(parts)
}
