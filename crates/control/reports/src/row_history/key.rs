//! Parses the key that a user typed, and compares it with the keys of records. No I/O.
//!
//! Both sides are reduced to a normal form of the column's type, so `1.5` finds `1.50`. Numbers stay
//! text, so no digit is lost.

use highwater_cdc::schema::described_types::DescribedType;
use highwater_cdc::types::{DataType, TextKind};
use highwater_connector::{Column, Dialect, TableDescription};
use highwater_pipeline_traits::error::{CommandError, Exit};
use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use serde_json::Value;

/// The way in which the values of a key column are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeyType {
    Number,
    Boolean,
    Uuid,
    Binary,
    /// A date, or a timestamp without a time zone.
    Timestamp,
    ZonedTimestamp,
    Time,
    /// Text that the database pads with spaces.
    PaddedText,
    Text,
}

impl KeyType {
    pub(super) fn of(table: &TableDescription, column: &Column) -> Self {
        use DataType as T;

        let described = DescribedType::of(table, column);
        let is_oracle = described.dialect == Dialect::Oracle;
        match described.kind {
            _ if column.json_type == "number" => Self::Number,
            _ if column.json_type == "boolean" => Self::Boolean,
            T::Integer(_) | T::WideInteger | T::Year | T::Decimal(_) | T::Money => Self::Number,
            T::Uuid => Self::Uuid,
            // Oracle's records have bytes in base64.
            T::Binary { .. } if !is_oracle => Self::Binary,
            T::Date | T::Timestamp(_) => Self::Timestamp,
            T::ZonedTimestamp(_) => Self::ZonedTimestamp,
            T::Time(_) | T::SignedTime(_) => Self::Time,
            T::Text(TextKind::Fixed, _) => Self::PaddedText,
            _ => Self::Text,
        }
    }

    /// Returns the form that all spellings of a value share, or `None` if `text` is not a value of
    /// this type.
    fn normalize(self, text: &str) -> Option<String> {
        let trimmed = text.trim();
        match self {
            Self::Number => number(trimmed),
            Self::Boolean => match trimmed.to_ascii_lowercase().as_str() {
                "true" | "t" | "1" => Some("true".to_owned()),
                "false" | "f" | "0" => Some("false".to_owned()),
                _ => None,
            },
            Self::Uuid => hex(trimmed.trim_matches(['{', '}'])).filter(|digits| digits.len() == 32),
            Self::Binary => {
                let digits = trimmed.strip_prefix("\\x").or(trimmed.strip_prefix("0x"));
                hex(digits.unwrap_or(trimmed)).filter(|digits| digits.len().is_multiple_of(2))
            }
            Self::Timestamp | Self::ZonedTimestamp if is_outside_calendar(trimmed) => {
                Some(trimmed.to_owned())
            }
            Self::Timestamp | Self::ZonedTimestamp => {
                utc(trimmed, self == Self::ZonedTimestamp).map(|time| time.to_string())
            }
            Self::Time => normalize_time(trimmed),
            Self::PaddedText => Some(text.trim_end_matches(' ').to_owned()),
            Self::Text => Some(text.to_owned()),
        }
    }

    /// Describes a valid value, for an error.
    const fn expected(self) -> &'static str {
        match self {
            Self::Number => "a number, such as 7 or 19.90",
            Self::Boolean => "true or false",
            Self::Uuid => "a UUID of 32 hexadecimal digits",
            Self::Binary => "bytes in hexadecimal, such as 0x00ff",
            Self::Timestamp => "a date or time without a zone, such as 2026-03-01 12:30:00",
            Self::ZonedTimestamp => "a time such as 2026-03-01 12:30:00+01 (the default is UTC)",
            Self::Time => "a time of day, such as 12:30:00",
            Self::PaddedText | Self::Text => "text",
        }
    }
}

/// Reduces a decimal number to its sign, its significant digits and an exponent.
fn number(text: &str) -> Option<String> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let sign = if text.starts_with('-') { "-" } else { "" };
    if ["NaN", "Infinity"].iter().any(|word| word.eq_ignore_ascii_case(unsigned)) {
        return Some(format!("{sign}{}", unsigned.to_ascii_lowercase()));
    }

    let amount = unsigned.strip_prefix('$').map(|amount| amount.replace(',', ""));
    let unsigned = amount.as_deref().unwrap_or(unsigned);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent = i64::from(exponent.parse::<i32>().ok()?);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let significant = digits.trim_start_matches('0');
    if significant.is_empty() {
        return Some("0".to_owned());
    }
    let exponent = exponent + significant.len() as i64 - fraction.len() as i64;
    Some(format!("{sign}{}e{exponent}", significant.trim_end_matches('0')))
}

/// Returns hexadecimal digits in lower case, without the hyphens of a UUID.
fn hex(text: &str) -> Option<String> {
    let digits = text.replace('-', "").to_ascii_lowercase();
    digits.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some(digits)
}

/// Returns true for the dates that databases store and ISO 8601 lacks. They are compared as text.
fn is_outside_calendar(text: &str) -> bool {
    matches!(text, "infinity" | "-infinity") || text.ends_with(" BC") || text.starts_with("0000-00")
}

/// Parses a date or timestamp in SQL or RFC 3339 form, and converts it to UTC. An offset other than
/// zero is rejected unless `accepts_offset` is true.
pub(super) fn utc(text: &str, accepts_offset: bool) -> Option<DateTime> {
    let text = text.strip_suffix(" UTC").unwrap_or(text).replace(" +", "+").replace(" -", "-");
    let pieces = Pieces::parse(&text).ok()?;
    let offset = pieces.to_numeric_offset().map_or(0, |offset| offset.seconds());
    if pieces.time_zone_annotation().is_some() || (offset != 0 && !accepts_offset) {
        return None;
    }
    let local = DateTime::from_parts(pieces.date(), pieces.time().unwrap_or_default());
    local.checked_sub(SignedDuration::from_secs(offset.into())).ok()
}

/// Normalises a time of day. MySQL's can be negative or longer than a day.
fn normalize_time(text: &str) -> Option<String> {
    let sign = if text.starts_with('-') { "-" } else { "" };
    let mut parts = text.split(':').map(number).collect::<Option<Vec<_>>>()?;
    if parts.len() == 2 {
        parts.push("0".to_owned());
    }
    (parts.len() == 3).then(|| format!("{sign}{}", parts.join(":")))
}

/// Converts the JSON text of a column's value into a string or null. Numbers keep their digits.
pub(crate) fn cell(json: &str) -> Value {
    match json {
        "null" => Value::Null,
        _ if json.starts_with('"') => serde_json::from_str(json).unwrap_or_else(|_| json.into()),
        _ => json.into(),
    }
}

/// A key column in one version of a table.
#[derive(Clone, Debug)]
pub(super) struct KeyColumn {
    pub(super) name: String,
    pub(super) key_type: KeyType,
}

/// The value that a user gave for one key column.
#[derive(Debug)]
pub(super) struct KeyPart {
    pub(super) column: KeyColumn,
    /// The text as the user typed it.
    pub(super) typed: String,
    normal: String,
}

/// The key of the wanted row, in the order of the table's key columns.
#[derive(Debug)]
pub(super) struct RowKey(pub(super) Vec<KeyPart>);

/// The key columns of a table, with the names that a user may call them by.
#[derive(Debug)]
pub(super) struct KeyDefinition {
    pub(super) columns: Vec<KeyColumn>,
    /// Current names come first, so that they win over a former name of another column.
    pub(super) names: Vec<KeyName>,
}

/// A current or former name of a key column.
#[derive(Debug)]
pub(super) struct KeyName {
    pub(super) name: String,
    /// The index in [`KeyDefinition::columns`].
    pub(super) index: usize,
}

impl KeyDefinition {
    /// Parses arguments of the form `COLUMN=VALUE`. For a key of one column, a value without `=`
    /// needs no name.
    pub(super) fn parse(&self, table: &str, arguments: &[String]) -> Result<RowKey, CommandError> {
        let names: Vec<_> = self.columns.iter().map(|column| column.name.as_str()).collect();
        let invalid = |what: String| {
            let form: Vec<_> = names.iter().map(|name| format!("{name}=VALUE")).collect();
            CommandError::unchanged(Exit::Refused, "ROW_KEY_INVALID", what)
                .remedy(format!("give the key as {}", form.join(" ")))
        };
        let hint = format!("the key of {table} is {}", names.join(", "));
        let mut values = vec![None; names.len()];
        for argument in arguments {
            let (index, value) = match (self.split_named(argument), argument.split_once('=')) {
                (Some(named), _) => named,
                (None, None) if names.len() == 1 => (0, argument.as_str()),
                (None, None) => return Err(invalid(format!("name each column, because {hint}"))),
                (None, Some((name, _))) => {
                    return Err(invalid(format!("{name:?} is not a key column; {hint}")));
                }
            };
            if values[index].replace(value).is_some() {
                return Err(invalid(format!("column {} has two values; {hint}", names[index])));
            }
        }

        let part = |(column, typed): (&KeyColumn, Option<&str>)| {
            let name = &column.name;
            let typed = typed.ok_or_else(|| invalid(format!("{name} has no value; {hint}")))?;
            let normal = column.key_type.normalize(typed).ok_or_else(|| {
                invalid(format!("{name} is {typed:?}, but must be {}", column.key_type.expected()))
                    .remedy("correct the value")
            })?;
            Ok(KeyPart { column: column.clone(), typed: typed.to_owned(), normal })
        };
        self.columns.iter().zip(values).map(part).collect::<Result<_, _>>().map(RowKey)
    }

    /// Splits `COLUMN=VALUE` into the column's index and the value. Both parts can contain `=`, so
    /// the longest name wins.
    fn split_named<'a>(&self, argument: &'a str) -> Option<(usize, &'a str)> {
        let find = |is_same: fn(&str, &str) -> bool| {
            let splits = self.names.iter().filter_map(|KeyName { name, index }| {
                let (start, rest) = argument.split_at_checked(name.len())?;
                Some((*index, rest.strip_prefix('=').filter(|_| is_same(start, name))?))
            });
            splits.min_by_key(|(_, value)| value.len())
        };
        // An exact spelling wins over one in another case.
        find(|left, right| left == right).or_else(|| find(str::eq_ignore_ascii_case))
    }
}

impl RowKey {
    /// Returns true if a record's key values, as JSON text, are this key. `columns` are the key
    /// columns of the record's table version, whose types may differ from today's.
    pub(super) fn matches(&self, columns: &[KeyColumn], values: &[&str]) -> bool {
        self.0.iter().zip(columns).zip(values).all(|((part, column), json)| {
            let Value::String(stored) = cell(json) else { return false };
            match column.key_type.normalize(&stored) {
                Some(stored) if column.key_type == part.column.key_type => stored == part.normal,
                Some(stored) => Some(stored) == column.key_type.normalize(&part.typed),
                None => stored == part.typed,
            }
        })
    }

    /// Returns true if a difference in case or accents would make the search miss the row.
    pub(super) fn has_text(&self) -> bool {
        let is_text = |key_type| matches!(key_type, KeyType::Text | KeyType::PaddedText);
        self.0.iter().any(|part| is_text(part.column.key_type))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_value_are_equal_and_others_are_not() {
        let uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
        let other_uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a12";
        for (key_type, stored, same, other) in [
            (KeyType::Number, "7", " +007.0", "70"),
            (KeyType::Number, "9007199254740993", "9007199254740993", "9007199254740992"),
            (KeyType::Number, "-0.50", "-.5", "0.5"),
            (KeyType::Number, "1e+20", "100000000000000000000", "1e19"),
            (KeyType::Uuid, uuid, "{A0EEBC999C0B4EF8BB6D6BB9BD380A11}", other_uuid),
            (KeyType::Binary, "\\x00ff", "0x00FF", "ff"),
            (KeyType::Timestamp, "2026-03-01 00:00:00.000", "2026-03-01", "2026-03-01T00:00:00.1"),
            (KeyType::ZonedTimestamp, "2026-03-01 11:30:00+00", "2026-03-01T12:30+01", "infinity"),
            (KeyType::Time, "12:30:00.000", "12:30", "-12:30"),
            (KeyType::PaddedText, "ab  ", "ab", " ab"),
            (KeyType::Text, "ab", "ab", "ab "),
        ] {
            let normal = |text| key_type.normalize(text).unwrap();
            assert_eq!(normal(stored), normal(same));
            assert_ne!(normal(stored), normal(other));
        }
    }

    #[test]
    fn values_of_another_type_are_rejected() {
        for (key_type, text) in [
            (KeyType::Number, ""),
            (KeyType::Number, "1,000"),
            (KeyType::Number, "1e99999999999"),
            (KeyType::Uuid, "a0eebc99"),
            (KeyType::Timestamp, "2026-03-01 12:30:00+01"),
            (KeyType::ZonedTimestamp, "2026-03-01T12:30[Europe/Berlin]"),
            (KeyType::ZonedTimestamp, "yesterday"),
        ] {
            assert_eq!(key_type.normalize(text), None, "{text}");
        }
    }

    #[test]
    fn names_and_values_can_contain_equals_signs() {
        let names = ["a", "a=b"].map(str::to_owned);
        let column = |name| KeyColumn { name, key_type: KeyType::Text };
        let definition = KeyDefinition {
            columns: names.clone().map(column).into(),
            names: (0..).zip(names).map(|(index, name)| KeyName { name, index }).collect(),
        };
        let parse = |arguments: &[&str]| {
            let arguments: Vec<_> = arguments.iter().map(ToString::to_string).collect();
            let key = definition.parse("t", &arguments).map_err(|error| error.what)?;
            Ok::<Vec<_>, String>(key.0.into_iter().map(|part| part.typed).collect())
        };
        assert_eq!(parse(&["a=b=c=d", "A=é="]).unwrap(), ["é=", "c=d"]);
        for wrong in [&["a=1"][..], &["1", "2"], &["a=1", "a=2"], &["é=1"]] {
            assert!(parse(wrong).unwrap_err().ends_with("the key of t is a, a=b"));
        }
    }
}
