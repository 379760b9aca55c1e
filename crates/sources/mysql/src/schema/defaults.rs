//! Derives the value that `ADD COLUMN` gives a table's existing rows.
//!
//! The value comes from the logged statement, because the dictionary may already show a later
//! default. Only literals that the server stores unchanged are accepted.

use super::alter::is_same_name;
use super::{Column, Definition, Kind};
use crate::binlog::statement::{Alteration, ColumnEdit, DefaultClause};

impl Definition {
    /// Returns the name and the value of each column that `alteration` has added with a value, as a row
    /// event would show it. `new` is the definition afterwards.
    ///
    /// Returns `None` unless the statement proves all those values.
    pub(crate) fn filled_columns(
        &self,
        new: &Self,
        alteration: &Alteration,
    ) -> Option<Vec<(String, String)>> {
        alteration.only_fills.then_some(())?;
        let mut filled = Vec::new();
        for column in new.visible().filter(|column| self.by_id(column).is_none()) {
            let spec = alteration.edits.iter().find_map(|edit| match edit {
                ColumnEdit::Add { name, spec, .. } if is_same_name(name, &column.name) => {
                    Some(spec)
                }
                _ => None,
            })?;
            if spec.default.is_some() || !column.is_nullable {
                filled.push((column.name.clone(), column.stored_default(spec.default.as_ref())?));
            }
        }
        Some(filled)
    }
}

impl Column {
    /// Returns the text of a default in this column. Without a clause, it is the type's implicit default.
    fn stored_default(&self, clause: Option<&DefaultClause>) -> Option<String> {
        use DefaultClause::{Bits, Number, Text};
        // A column without a known character set may be binary.
        if self.is_uncertain && !self.is_declared || self.has_text() && self.charset.is_empty() {
            return None;
        }

        let number = match clause {
            None => Some("0"),
            Some(Number(text) | Text(text)) => Some(text.as_str()),
            Some(_) => None,
        };
        match (&self.kind, clause) {
            (Kind::Int { .. }, _) => decimal(number?, 0),
            (Kind::Decimal { scale, .. }, _) => decimal(number?, (*scale).into()),
            // FLOAT(M,D) rounds.
            (Kind::Float | Kind::Double, _) if self.sql_type.contains('(') => None,
            (Kind::Float, _) => Some(format!("{:?}", double(number?)? as f32)),
            (Kind::Double, _) => Some(format!("{:?}", double(number?)?)),
            (Kind::Bit(count), None | Some(Number(_) | Bits(_))) => {
                let bits = match clause {
                    Some(Bits(digits)) => u64::from_str_radix(digits, 2).ok()?,
                    _ => number?.parse().ok()?,
                };
                Some(format!("{bits:0width$b}", width = usize::from(*count)))
            }
            (Kind::Text(_) | Kind::Set(_), None) => Some(String::new()),
            (Kind::Text(_), Some(Text(text))) => {
                self.is_stored_verbatim(text).then(|| text.clone())
            }
            (Kind::Enum(labels), None) => {
                labels.first().filter(|it| self.is_exact_label(it)).cloned()
            }
            (Kind::Enum(labels) | Kind::Set(labels), Some(Text(text))) => {
                // Outside strict mode, labels can be equal under the collation.
                let label = labels.iter().find(|label| label.eq_ignore_ascii_case(text));
                label.filter(|label| *label == text && self.is_exact_label(text)).cloned()
            }
            (Kind::Date, Some(Text(text))) => has_form(text, DATE).then(|| text.clone()),
            (Kind::DateTime(digits), Some(Text(text))) if has_form(text, DATE_TIME) => {
                let point = if *digits > 0 { "." } else { "" };
                Some(format!("{text}{point}{}", "0".repeat((*digits).into())))
            }
            _ => None,
        }
    }

    /// Returns true if a string is stored as it is written. Character sets may replace any character
    /// outside ASCII, so such a string must equal the dictionary's default.
    fn is_stored_verbatim(&self, text: &str) -> bool {
        !text.ends_with(|letter: char| letter.is_ascii_whitespace())
            && (text.is_ascii() || self.default.as_deref() == Some(text))
    }

    /// Returns true if a label is stored as it is written. The dictionary shows a question mark for a
    /// character that it cannot store.
    fn is_exact_label(&self, label: &str) -> bool {
        !label.contains('?') && self.is_stored_verbatim(label)
    }
}

const DATE: &str = "0000-00-00";
const DATE_TIME: &str = "0000-00-00 00:00:00";

/// Returns true if `text` has a digit for each zero of `form`, and its other characters.
fn has_form(text: &str, form: &str) -> bool {
    let fits = |(own, wanted): (u8, u8)| own == wanted || wanted == b'0' && own.is_ascii_digit();
    text.len() == form.len() && text.bytes().zip(form.bytes()).all(fits)
}

/// Writes a number with exactly `scale` fractional digits. Returns `None` if it would be rounded.
fn decimal(text: &str, scale: usize) -> Option<String> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let fraction = fraction.trim_end_matches('0');
    let is_digits = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    (!whole.is_empty() && is_digits && fraction.len() <= scale).then_some(())?;
    let whole = whole.trim_start_matches('0');
    let is_zero = whole.is_empty() && fraction.is_empty();
    let sign = if unsigned != text && !is_zero { "-" } else { "" };
    let point = if scale > 0 { "." } else { "" };
    Some(format!("{sign}{whole:0>1}{point}{fraction:0<scale$}"))
}

fn double(text: &str) -> Option<f64> {
    decimal(text, 15)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use crate::schema::alter::tests::{alteration, table};

    #[test]
    fn only_a_literal_that_is_stored_unchanged_proves_a_value() {
        let old = table("k INT KEY");
        for (clauses, expected) in [
            ("c BOOL NOT NULL DEFAULT TRUE AFTER k", Some("1")),
            ("c INT DEFAULT -007, ADD d INT", Some("-7")),
            ("c INT DEFAULT '5' NOT NULL", Some("5")),
            ("c INT NOT NULL", Some("0")),
            ("c DECIMAL(5,2) DEFAULT 0.5", Some("0.50")),
            ("c DECIMAL(5,2) DEFAULT -0.0", Some("0.00")),
            ("c DOUBLE DEFAULT 1", Some("1.0")),
            ("c BIT(3) DEFAULT b'10'", Some("010")),
            ("c VARCHAR(9) DEFAULT 'it''s' COMMENT 'x'", Some("it's")),
            ("c TEXT NOT NULL", Some("")),
            ("c ENUM('a','b') NOT NULL", Some("a")),
            ("c ENUM('a','b') DEFAULT 'b'", Some("b")),
            ("c DATETIME(2) DEFAULT '2024-01-02 03:04:05'", Some("2024-01-02 03:04:05.00")),
            ("c INT DEFAULT 1.5", None),
            ("c INT DEFAULT 1e2", None),
            ("c INT DEFAULT 0x10", None),
            ("c INT DEFAULT 1 + 1", None),
            ("c INT DEFAULT (k)", None),
            ("c INT DEFAULT 1 DEFAULT 2", None),
            ("c INT DEFAULT 1, ALTER c SET DEFAULT 2", None),
            ("c INT DEFAULT 1, ADD d INT AS (k)", None),
            ("c INT DEFAULT 1, ADD d DATETIME DEFAULT NOW()", None),
            ("c CHAR(9) DEFAULT 'a '", None),
            ("c CHAR(9) DEFAULT 'a' 'b'", None),
            ("c CHAR(9) DEFAULT 'a\\n'", None),
            ("c CHAR(9) DEFAULT 'é'", None),
            ("c ENUM('2','1') DEFAULT 1", None),
            ("c ENUM('a','b') DEFAULT 'B'", None),
            ("c DATE DEFAULT '2024-1-2'", None),
            ("c TIMESTAMP NULL DEFAULT '2024-01-02 03:04:05'", None),
        ] {
            let added = alteration(&format!("ALTER TABLE t CHARSET utf8mb4, ADD {clauses}"));
            let new = old.altered(&added, "here").unwrap();
            let expected = expected.map(|value| vec![("c".to_owned(), value.to_owned())]);
            assert_eq!(old.filled_columns(&new, &added), expected, "{clauses}");
        }
    }
}
