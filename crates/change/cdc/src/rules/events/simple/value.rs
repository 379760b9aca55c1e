//! The JSON of a column's values in `format: simple`.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connector::{Dialect, JsonScanner};

use crate::apply::decode_binary;
use crate::rules::typed::{array, element_type, scalar};
use crate::schema::LogicalType;
use crate::schema::described_types::{DescribedType, logical_type_of_name};
use crate::types::{ColumnType, SqlType};

/// The bits of the largest integers that JavaScript does not round.
const EXACT_BITS: u32 = 53;

/// The conversion of one column's values. It depends only on the column's type, so that a reader
/// can declare the type of each member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SimpleType {
    /// A number that JavaScript holds exactly. It stays a number.
    Number,
    /// A string or a boolean as the trail has it. A number becomes the string of its digits.
    Text,
    /// A JSON document, which is embedded.
    Json,
    /// A timestamp, in RFC 3339.
    Timestamp,
    /// A time of day with an offset, in RFC 3339.
    ZonedTime,
    /// Bytes, in base64.
    Binary,
    /// A PostgreSQL array with elements of this type.
    Array(LogicalType),
}

impl SimpleType {
    /// Chooses the conversion for a column's type.
    pub fn of(described: &DescribedType) -> Self {
        use LogicalType as T;

        if let Some(element) = element_type(&described.base) {
            return Self::Array(match logical_type_of_name(element) {
                T::Int64 => T::Text,
                other => other,
            });
        }

        match described.logical {
            T::Int8 | T::Int16 | T::Int32 | T::Year | T::Float32 | T::Float64 => Self::Number,
            T::Int64 if is_exact_integer(described) => Self::Number,
            T::Json => Self::Json,
            T::Timestamp { .. } | T::ZonedTimestamp { .. } => Self::Timestamp,
            // Oracle's DATE has a time.
            T::Date if described.dialect == Dialect::Oracle => Self::Timestamp,
            // The trail has `\x00ff`, except that Oracle's already has base64.
            T::Binary if described.dialect != Dialect::Oracle => Self::Binary,
            T::ZonedTime => Self::ZonedTime,
            _ => Self::Text,
        }
    }

    /// Appends a value, given its JSON in the trail. A value that the new form cannot express, such as
    /// the timestamp `infinity` or a masked one, keeps its text.
    pub fn write(&self, json: &str, out: &mut String) {
        match (self, json.as_bytes().first()) {
            (Self::Text, Some(b'-' | b'0'..=b'9')) => out.extend(["\"", json, "\""]),
            (Self::Number | Self::Text, _) => out.push_str(json),
            (_, Some(b'"')) => out.push_str(self.convert(json).as_deref().unwrap_or(json)),
            _ => out.push_str(json),
        }
    }

    fn convert(&self, json: &str) -> Option<String> {
        let text: Cow<'_, str> = JsonScanner(json).string::<_, String>()?;
        match self {
            Self::Number | Self::Text => None,
            Self::Json => scalar(&LogicalType::Json, &text),
            Self::Timestamp => scalar(&LogicalType::Timestamp { precision: 6 }, &text),
            Self::ZonedTime => scalar(&LogicalType::ZonedTime, &text),
            Self::Binary => Some(format!("\"{}\"", STANDARD.encode(decode_binary(None, &text)?))),
            Self::Array(element) => array(element, &text),
        }
    }
}

/// Returns true for an integer such as `INT UNSIGNED`, which has more than 32 bits but not 64.
fn is_exact_integer(described: &DescribedType) -> bool {
    let kind = ColumnType::parse(described.dialect, &described.base).kind;
    matches!(kind, SqlType::Integer(bits) if bits <= EXACT_BITS)
}
