//! The JSON of a column's values in `format: simple` and in documents.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connector::{Column, Dialect, JsonScanner};
use serde::{Deserialize, Serialize};

use crate::apply::decode_binary;
use crate::rules::typed::typed_json;
use crate::schema::described_types::DescribedType;
use crate::types::DataType;

/// The bits of the largest integers that JavaScript does not round.
const EXACT_BITS: u32 = 53;

/// The JSON type of a field's values. Its serialized names are a stored format.
///
/// Any value can be null. A value that the type cannot express, such as the timestamp `infinity` or
/// the number `NaN`, is a string with the source's text.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FieldType {
    /// `true` or `false`.
    Boolean,
    /// A whole number of at most 53 bits.
    Integer,
    /// A string with a whole number of 64 bits, which may be unsigned.
    BigInteger,
    /// A floating-point number.
    Float,
    /// A string with a decimal number of any length.
    Decimal,
    /// A string with a UUID.
    Uuid,
    /// A string such as `2024-02-29`.
    Date,
    /// A string in RFC 3339 form, with or without an offset.
    Timestamp,
    /// A string in base64.
    Binary,
    /// Any JSON value.
    Json,
    /// Any other string.
    Text,
}

impl FieldType {
    const fn of(kind: &DataType) -> Self {
        use DataType as T;

        match kind {
            T::Boolean => Self::Boolean,
            T::Integer(..=EXACT_BITS) | T::Year => Self::Integer,
            T::Integer(_) | T::WideInteger => Self::BigInteger,
            T::Float32 | T::Float64 => Self::Float,
            T::Decimal(_) => Self::Decimal,
            T::Uuid => Self::Uuid,
            T::Date => Self::Date,
            T::Timestamp(_) | T::ZonedTimestamp(_) => Self::Timestamp,
            T::Binary { .. } => Self::Binary,
            T::Json => Self::Json,
            _ => Self::Text,
        }
    }

    const fn is_number(self) -> bool {
        matches!(self, Self::Integer | Self::Float)
    }
}

/// The JSON of one column's values. It depends only on the column's type, so that a reader can
/// declare the type of each member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JsonForm {
    /// The type of a value, or of an array's elements.
    pub kind: FieldType,
    /// Whether a value is an array, which may have several dimensions.
    pub is_array: bool,
    /// Whether `verify` can recover the source's text from a value. It cannot for an array of JSON
    /// values, or for an offset other than UTC, of which the sources have several spellings.
    pub is_reversible: bool,
    /// The type by which the trail's strings are converted. `None` if they stay as they are.
    converted: Option<DataType>,
}

impl JsonForm {
    /// The form that copies any JSON.
    pub(super) const UNCHANGED: Self =
        Self { kind: FieldType::Float, is_array: false, is_reversible: true, converted: None };

    /// Returns the form of a column that has the type `described`.
    pub fn of(described: &DescribedType, column: &Column) -> Self {
        use DataType as T;

        if let Some(element) = described.kind.listed_element() {
            return Self::of_array(element);
        }

        let is_oracle = described.dialect == Dialect::Oracle;
        let source = match &described.kind {
            // Oracle's DATE has a time.
            T::Date if is_oracle => &T::Timestamp(0),
            kind => kind,
        };
        let is_converted = match source {
            T::Json | T::Timestamp(_) | T::ZonedTimestamp(_) | T::ZonedTime => true,
            // The trail has `\x00ff`, except that Oracle's already has base64.
            T::Binary { .. } => !is_oracle,
            _ => false,
        };
        let kind = match FieldType::of(source) {
            kind if is_converted || kind.is_number() => kind,
            // The value stays as the trail has it, so only the trail's own booleans are JSON booleans.
            _ if column.json_type == "boolean" => FieldType::Boolean,
            FieldType::Boolean => FieldType::Text,
            kind => kind,
        };
        let is_reversible = match source {
            T::ZonedTime => false,
            // These databases send their timestamps in UTC.
            T::ZonedTimestamp(_) => matches!(described.dialect, Dialect::Postgres | Dialect::MySql),
            _ => true,
        };
        Self {
            kind,
            is_array: false,
            is_reversible,
            converted: is_converted.then(|| source.clone()),
        }
    }

    fn of_array(element: &DataType) -> Self {
        use DataType as T;

        // These elements stay strings with the source's text.
        let (kind, element) = match element {
            T::Integer(33..) | T::Binary { .. } => (FieldType::Text, &T::Other),
            T::Money | T::WideInteger => (FieldType::Decimal, &T::Other),
            _ => (FieldType::of(element), element),
        };
        Self {
            kind,
            is_array: true,
            is_reversible: !matches!(element, T::ZonedTime | T::Json),
            converted: Some(T::Array(Box::new(element.clone()))),
        }
    }

    /// Returns true if a value's text is the trail's. The text of a JSON document is its source.
    pub const fn keeps_text(&self) -> bool {
        matches!(self.converted, None | Some(DataType::Json))
    }

    /// Appends a value, given its JSON in the trail. A value that the form cannot express, such as
    /// the timestamp `infinity` or a masked one, keeps its text.
    pub fn write(&self, json: &str, out: &mut String) {
        match (&self.converted, json.as_bytes().first()) {
            (None, Some(b'-' | b'0'..=b'9')) if !self.kind.is_number() => {
                out.extend(["\"", json, "\""]);
            }
            (Some(source), Some(b'"')) => {
                out.push_str(convert(source, json).as_deref().unwrap_or(json));
            }
            _ => out.push_str(json),
        }
    }
}

fn convert(source: &DataType, json: &str) -> Option<String> {
    let text: Cow<'_, str> = JsonScanner(json).string::<_, String>()?;
    match source {
        DataType::Binary { .. } => {
            Some(format!("\"{}\"", STANDARD.encode(decode_binary(None, &text)?)))
        }
        _ => typed_json(source, &text),
    }
}
