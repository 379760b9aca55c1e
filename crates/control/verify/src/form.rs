//! The form in which a source column and a target column are compared.
//!
//! The databases hash a text that differs whenever the values differ. Equal floats and JSON documents
//! can still have different texts, so the client normalizes them before it reports a difference.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde_json::Value;

use crate::Engine;
use crate::column::{Column, Kind};

/// The representation in which a source column and its target column are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Form {
    /// Numbers and times are compared as text without trailing fractional zeros.
    Scalar,
    Binary,
    /// Values are compared as the text that the database prints for them.
    Text,
    /// Values are compared as text without trailing spaces. The number is the `n` of the source's
    /// `char(n)` column.
    Padded(usize),
    Float {
        is_single: bool,
    },
    Json,
}

/// The hash function of a checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RowHash {
    /// SHA-256 of UTF-8, which every server computes alike.
    Portable,
    /// PostgreSQL's own hash of 64 bits, which makes a checksum four times as fast. It depends on the
    /// database's encoding and the server's byte order.
    Postgres,
}

impl Form {
    pub(crate) const fn of(source: Kind, target: Kind) -> Self {
        match (source, target) {
            (Kind::Json, _) | (_, Kind::Json) => Self::Json,
            (Kind::Float { is_single }, _) => Self::Float { is_single },
            (Kind::Binary, Kind::Binary) => Self::Binary,
            (Kind::Char(width), _) => Self::Padded(width),
            _ if source.is_scalar()
                && (target.is_scalar() || matches!(target, Kind::Float { .. })) =>
            {
                Self::Scalar
            }
            _ => Self::Text,
        }
    }

    /// Returns true if equal values always have equal texts.
    pub(crate) const fn is_exact(self) -> bool {
        !matches!(self, Self::Float { .. } | Self::Json)
    }

    /// Returns an SQL expression that converts the column's value to the text that is compared.
    pub(crate) fn text(self, column: &Column) -> String {
        if let Some(converted) = &column.converted {
            return converted.clone();
        }
        match self {
            Self::Scalar | Self::Float { .. } => column.normal(),
            Self::Padded(_) => format!("RTRIM({})", column.text()),
            Self::Binary | Self::Text | Self::Json => column.text(),
        }
    }

    /// Returns an SQL expression for the column's part of the row hash. The result is a short text
    /// without commas: a normalized value, a hash, or `n` for NULL.
    pub(crate) fn token(self, column: &Column, hash: RowHash) -> String {
        let token = match (self, column.engine) {
            (Self::Scalar, _) => self.text(column),
            (Self::Binary, Engine::Postgres) => format!("encode(sha256({}), 'hex')", column.sql()),
            (Self::Binary, engine) => sha256(engine, &column.sql()),
            _ if hash == RowHash::Postgres => postgres_hash(&self.text(column)) + "::text",
            (_, engine) => sha256(engine, &self.text(column)),
        };
        format!("COALESCE({token}, 'n')")
    }

    /// Returns the SQL expression to select for this column when individual rows are compared
    /// column by column. [`Self::digest`] hashes its result.
    pub(crate) fn detail(self, column: &Column) -> String {
        if self.is_exact() { self.token(column, RowHash::Portable) } else { self.text(column) }
    }

    /// Hashes a result of [`Self::detail`], after normalizing floats and JSON documents.
    pub(crate) fn digest(self, detail: Option<&str>) -> u64 {
        let normal = detail.and_then(|text| match self {
            // The addition turns -0, which MySQL does not keep, into 0.
            Self::Float { is_single } => text.parse().ok().map(|float: f64| match is_single {
                true => (float as f32 + 0.0).to_string(),
                false => (float + 0.0).to_string(),
            }),
            Self::Json => serde_json::from_str(text).ok().map(|it| normal_json(&it)),
            _ => None,
        });
        digest((normal.is_some(), normal.as_deref().or(detail)))
    }
}

/// Returns SQL for the SHA-256 of a text, in hexadecimal. Not every server has MD5.
pub(crate) fn sha256(engine: Engine, text: &str) -> String {
    match engine {
        Engine::Postgres => format!("encode(sha256(convert_to({text}, 'UTF8')), 'hex')"),
        Engine::MySql => format!("SHA2({text}, 256)"),
    }
}

/// Returns SQL for [`RowHash::Postgres`] of a text. In the collation `C`, only equal bytes are equal.
pub(crate) fn postgres_hash(text: &str) -> String {
    format!(r#"hashtextextended(({text}) COLLATE "C", 0)"#)
}

pub(crate) fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Formats a JSON document canonically, with sorted members and normalized numbers, so that equal
/// documents have equal text.
fn normal_json(value: &Value) -> String {
    match value {
        Value::Array(items) => format!("{:?}", items.iter().map(hashed).collect::<Vec<_>>()),
        Value::Object(members) => {
            let mut members: Vec<_> = members.iter().map(|(name, it)| (name, hashed(it))).collect();
            members.sort();
            format!("{{{members:?}}}")
        }
        Value::Number(number) => normal_number(&number.to_string()),
        other => other.to_string(),
    }
}

fn hashed(value: &Value) -> u64 {
    digest(normal_json(value))
}

/// Returns a number's significant digits and exponent. It never rounds.
fn normal_number(text: &str) -> String {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let Ok(exponent) = exponent.parse::<i32>() else { return text.to_owned() };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let digits = digits.trim_start_matches(['-', '0']);
    // Move the decimal point before the first significant digit.
    let exponent = i64::from(exponent) + digits.len() as i64 - fraction.len() as i64;
    match digits.trim_end_matches('0') {
        "" => "0".to_owned(),
        digits => format!("{}.{digits}e{exponent}", if text.starts_with('-') { "-" } else { "" }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_spelling_of_a_value_is_ignored() {
        let single = Form::Float { is_single: true };
        let double = Form::Float { is_single: false };
        for (form, left, right, is_equal) in [
            (Form::Json, r#"{"b":1.50,"a":["\u00e9"]}"#, r#"{"a": ["é"], "b": 15e-1}"#, true),
            (Form::Json, "[0.0, 100, 0.01]", "[-0, 1E+2, 1e-2]", true),
            (Form::Json, "[1, 2]", "[2, 1]", false),
            (Form::Json, "10", "1", false),
            (Form::Json, "-1", "1", false),
            (Form::Json, "[]", "{}", false),
            (Form::Json, r#""1""#, "1", false),
            (Form::Json, "0.10000000000000000001", "0.1", false),
            (double, "1e-05", "0.00001", true),
            (double, "0.1", "0.10000000149011612", false),
            (single, "0.1", "0.10000000149011612", true),
            (single, "1", "1.0000001", false),
        ] {
            let found = form.digest(Some(left)) == form.digest(Some(right));
            assert_eq!(found, is_equal, "{left} {right}");
        }
        assert_ne!(Form::Json.digest(Some("null")), Form::Json.digest(None));
    }
}
