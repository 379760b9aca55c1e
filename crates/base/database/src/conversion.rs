//! The conversion rules for values that a target column cannot hold. The SQL sink applies them,
//! and `highwater verify` expects their results.

use crate::Engine;

/// The rule for a date that does not exist, such as MySQL's `0000-00-00`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ZeroDates {
    /// The value is rejected.
    #[default]
    Error,
    /// The value becomes NULL.
    Null,
    /// The value becomes the first moment of 1970.
    Epoch,
    /// The value becomes NULL, or the first moment of 1970 in a NOT NULL column.
    NullOrEpoch,
}

/// The rule for NUL characters in text, which PostgreSQL cannot store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NulCharacters {
    /// The value is rejected.
    #[default]
    Error,
    /// Each NUL is removed.
    Remove,
    /// Each NUL becomes U+FFFD.
    Replace,
}

impl NulCharacters {
    /// Returns the text that takes the place of a NUL, or `None` if the value is rejected.
    pub const fn replacement(self) -> Option<&'static str> {
        match self {
            Self::Error => None,
            Self::Remove => Some(""),
            Self::Replace => Some("\u{fffd}"),
        }
    }
}

/// The rule for infinite numbers, infinite dates and NaN, which MySQL cannot store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Infinities {
    /// The value is rejected.
    #[default]
    Error,
    /// The value becomes NULL.
    Null,
    /// An infinity becomes the largest or smallest value of the column. NaN becomes NULL.
    Clamp,
}

/// The rule for a number with more digits than its decimal column has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LongDecimals {
    /// The value is rejected.
    #[default]
    Error,
    /// The fraction is rounded half away from zero. A number that is too large is rejected.
    Round,
    /// The fraction is rounded half away from zero. A number that is too large becomes NULL.
    RoundOrNull,
}

/// A sink's conversion rules. The default converts nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Rules {
    /// The value of `convert.zero.dates`.
    pub zero_dates: ZeroDates,
    /// The value of `convert.nul.characters`.
    pub nul: NulCharacters,
    /// The value of `convert.infinities`.
    pub infinities: Infinities,
    /// The value of `convert.long.decimals`.
    pub long_decimals: LongDecimals,
    /// Whether MySQL's `tinyint(1)` values are converted to booleans. Every number except 0 becomes
    /// true.
    pub tinyint_as_boolean: bool,
    /// Whether the trailing spaces of a `char(n)` value are removed for a column of another type.
    pub trims_padding: bool,
}

impl Rules {
    /// Reads the rules from a sink's settings, which `setting` looks up by key.
    pub fn read<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Self {
        let value = |key| setting(key).unwrap_or_default().trim().to_ascii_lowercase();
        Self {
            zero_dates: match &*value("convert.zero.dates") {
                "null" => ZeroDates::Null,
                "epoch" => ZeroDates::Epoch,
                "null_or_epoch" => ZeroDates::NullOrEpoch,
                _ => ZeroDates::Error,
            },
            nul: match &*value("convert.nul.characters") {
                "remove" => NulCharacters::Remove,
                "replace" => NulCharacters::Replace,
                _ => NulCharacters::Error,
            },
            infinities: match &*value("convert.infinities") {
                "null" => Infinities::Null,
                "clamp" => Infinities::Clamp,
                _ => Infinities::Error,
            },
            long_decimals: match &*value("convert.long.decimals") {
                "round" => LongDecimals::Round,
                "round_or_null" => LongDecimals::RoundOrNull,
                _ => LongDecimals::Error,
            },
            tinyint_as_boolean: value("convert.tinyint.as.boolean") == "true",
            trims_padding: value("convert.char.padding") == "trim",
        }
    }

    /// Applies the conversion rules to a JSON document, and returns the text to store in
    /// PostgreSQL's `jsonb` or MySQL's `json`.
    pub fn converted_json(&self, document: &str, target: Engine) -> String {
        match (target, self.nul.replacement()) {
            (Engine::Postgres, Some(replacement)) => replace_json_nul(document, replacement),
            (Engine::MySql, _) if self.long_decimals != LongDecimals::Error => {
                round_json_numbers(document)
            }
            _ => document.to_owned(),
        }
    }
}

/// Replaces each escaped NUL in the strings of a JSON document.
pub fn replace_json_nul(document: &str, replacement: &str) -> String {
    // An escaped backslash does not begin an escape.
    let parts = document.split(r"\\").map(|part| part.replace(r"\u0000", replacement));
    parts.collect::<Vec<_>>().join(r"\\")
}

/// Replaces each number of a JSON document that is not a 64-bit integer with the nearest double.
fn round_json_numbers(document: &str) -> String {
    let mut rounded = String::new();
    let mut rest = document;
    while let Some(start) = rest.find(|it: char| matches!(it, '"' | '-' | '0'..='9')) {
        let (before, tail) = rest.split_at(start);
        // The token is a string or a number, and `end` is the index of its last byte. The opening quote
        // counts as escaped, so that it does not end the string.
        let mut is_escaped = true;
        let end = match tail.starts_with('"') {
            true => tail.bytes().position(|byte| {
                let was_escaped = is_escaped;
                is_escaped = !was_escaped && byte == b'\\';
                !was_escaped && byte == b'"'
            }),
            false => tail[1..].find(|it| !matches!(it, '0'..='9' | '.' | 'e' | 'E' | '+' | '-')),
        };

        let (token, tail) = tail.split_at(end.map_or(tail.len(), |end| end + 1));
        let is_integer = token.parse::<i64>().is_ok() || token.parse::<u64>().is_ok();
        let double = token.parse::<f64>().ok().filter(|double| double.is_finite() && !is_integer);
        rounded.push_str(before);
        rounded.push_str(&double.map_or_else(|| token.to_owned(), |double| format!("{double:e}")));
        rest = tail;
    }
    rounded + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_rules_change_only_nul_escapes_and_numbers() {
        let rules = Rules::read(|key| match key {
            "convert.nul.characters" => Some("remove"),
            "convert.long.decimals" => Some("round"),
            _ => None,
        });
        let nul = r#"["a\u0000", "\\u0000", "\\\u0000"]"#;
        assert_eq!(rules.converted_json(nul, Engine::Postgres), r#"["a", "\\u0000", "\\"]"#);
        let long = r#"{"0.10\"0.10": [0.10000000000000000001, -7, true]}"#;
        let rounded = r#"{"0.10\"0.10": [1e-1, -7, true]}"#;
        assert_eq!(rules.converted_json(long, Engine::MySql), rounded);
        assert_eq!(Rules::default().converted_json(long, Engine::MySql), long);
    }
}
