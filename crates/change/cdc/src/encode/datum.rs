//! Converts column values to their output representation, according to the column's type and
//! settings such as `decimal.handling.mode`.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use highwater_connect_data::{Schema, Type};
use highwater_connector::ColumnStates;
use num_bigint::BigInt;

use super::connect_schema::type_schema;
use super::interval::Interval;
use super::modes::{BinaryMode, DecimalMode, IntervalMode, TimeUnit, ValueModes};
use super::{Format, ValueError, composite, temporal};
use crate::change::Cell;
use crate::columns::Mask;
use crate::schema::{ColumnSchema, Conversion, LogicalType};

/// A converted column value, which can be written as JSON or as a Connect value.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Datum<'a> {
    Null,
    Boolean(bool),
    /// A number, kept as the exact text that the database sent.
    Digits(&'a str),
    Integer(i128),
    Float32(f32),
    Float64(f64),
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    /// Debezium's `VariableScaleDecimal`: the scale and the unscaled value.
    VariableDecimal(usize, Vec<u8>),
    Array(Vec<Self>),
    /// A map. In JSON it is an object if its keys are text, and otherwise a list of pairs.
    Map {
        has_text_keys: bool,
        entries: Vec<(Self, Self)>,
    },
    Struct(Vec<(&'static str, Self)>),
}

impl Datum<'_> {
    /// Converts the value to one that owns its data, so that it can be stored in an array. Returns
    /// `None` for a `Digits` value that is not an integer.
    pub(super) fn into_owned(self) -> Option<Datum<'static>> {
        let all = |items: Vec<Self>| items.into_iter().map(Self::into_owned).collect::<Option<_>>();
        Some(match self {
            Self::Null => Datum::Null,
            Self::Boolean(value) => Datum::Boolean(value),
            Self::Digits(digits) => Datum::Integer(digits.parse().ok()?),
            Self::Integer(number) => Datum::Integer(number),
            Self::Float32(number) => Datum::Float32(number),
            Self::Float64(number) => Datum::Float64(number),
            Self::Text(text) => Datum::Text(text.into_owned().into()),
            Self::Bytes(bytes) => Datum::Bytes(bytes.into_owned().into()),
            Self::VariableDecimal(scale, unscaled) => Datum::VariableDecimal(scale, unscaled),
            Self::Array(items) => Datum::Array(all(items)?),
            Self::Map { has_text_keys, entries } => {
                let entry = |(key, value): (Self, Self)| key.into_owned().zip(value.into_owned());
                let entries = entries.into_iter().map(entry).collect::<Option<_>>()?;
                Datum::Map { has_text_keys, entries }
            }
            Self::Struct(fields) => {
                let field = |(name, value): (_, Self)| Some((name, value.into_owned()?));
                Datum::Struct(fields.into_iter().map(field).collect::<Option<_>>()?)
            }
        })
    }
}

impl Mask {
    /// Masks one text, for a source whose masks differ from row to row.
    pub fn of_text(&self, text: &str) -> Option<String> {
        match apply_mask(self, Datum::Text(text.into())) {
            Datum::Text(text) => Some(text.into_owned()),
            _ => None,
        }
    }
}

fn apply_mask<'a>(mask: &'a Mask, datum: Datum<'a>) -> Datum<'a> {
    match (mask, datum) {
        (Mask::Constant(text), _) => Datum::Text(text.into()),
        (Mask::Hash(hash), Datum::Text(text)) => Datum::Text(hash.of(&text).into()),
        (Mask::Hash(_), _) => Datum::Null,
        (Mask::Truncate(limit), Datum::Text(text)) => {
            Datum::Text(Mask::truncate(&text, *limit).into())
        }
        (Mask::Truncate(limit), Datum::Bytes(bytes)) => {
            Datum::Bytes(bytes.iter().take(*limit).copied().collect())
        }
        (Mask::Truncate(_) | Mask::Applied, datum) => datum,
    }
}

impl Format {
    /// Returns true if a text is a value of the column's type.
    pub fn can_represent(&self, column: &ColumnSchema, text: &str) -> bool {
        self.value(column, Cell::Text(text)).is_ok()
    }

    /// Converts a column value for output, and applies the column's mask. An unchanged or
    /// unavailable column is added to `states`.
    ///
    /// Returns `None` if the column is omitted from the record. With `has_schema`, a required
    /// column is never omitted: it gets its default or its type's zero value.
    pub(super) fn datum<'a>(
        &'a self,
        column: &'a ColumnSchema,
        cell: Cell<'a>,
        has_schema: bool,
        states: &mut ColumnStates,
    ) -> Result<Option<Datum<'a>>, ValueError> {
        let is_required = has_schema && !column.is_optional;
        let missing_columns = match cell {
            Cell::Absent if !is_required => return Ok(None),
            Cell::Absent | Cell::Unavailable => &mut states.unavailable,
            Cell::Unchanged => &mut states.unchanged,
            _ => {
                let datum = self.value(column, cell)?;
                let Some(mask) = &column.mask else { return Ok(datum) };
                return Ok(datum.map(|datum| apply_mask(mask, datum)));
            }
        };
        missing_columns.push(column.name.clone());

        if let Some(placeholder) = self.placeholder.as_deref()
            && cell != Cell::Absent
        {
            return Ok(Some(self.substitute(column, placeholder)));
        }
        if !is_required {
            return Ok(None);
        }
        Ok(Some(self.default(column).unwrap_or_else(|| self.substitute(column, ""))))
    }

    /// Converts a column value to its output representation. Returns `None` if the cell is absent,
    /// unchanged or unavailable.
    #[inline]
    pub(super) fn value<'a>(
        &self,
        column: &ColumnSchema,
        cell: Cell<'a>,
    ) -> Result<Option<Datum<'a>>, ValueError> {
        Ok(Some(match (cell, &self.modes) {
            (Cell::Text(text), None) => source_text(&column.logical_type, text),
            (Cell::Text(text), Some(modes)) => {
                let shown = || text.chars().take(64).collect();
                let error = || ValueError::Unrepresentable(column.name.clone(), shown());
                let datum = match &column.conversion {
                    None => debezium(&column.logical_type, modes, text),
                    Some(conversion) => apply_converter(conversion, text),
                };
                datum.ok_or_else(error)?
            }
            (Cell::Bytes(bytes), _) => binary(bytes.into(), self.binary_mode()),
            (Cell::Null, _) => Datum::Null,
            _ => return Ok(None),
        }))
    }

    /// Converts a column's default, if it has one that can be represented.
    pub(super) fn default<'a>(&self, column: &'a ColumnSchema) -> Option<Datum<'a>> {
        let default = self.value(column, Cell::Text(column.default.as_deref()?)).ok()?;
        // Connect cannot use a struct as a default (KAFKA-12694).
        default.filter(|datum| !matches!(datum, Datum::VariableDecimal(..) | Datum::Struct(_)))
    }

    /// Returns the value to write for a column whose real value is missing: the placeholder `text`,
    /// converted to the column's type.
    ///
    /// If the type cannot represent the placeholder, the result is null for an optional column and
    /// the type's zero value for a required one.
    fn substitute<'a>(&self, column: &ColumnSchema, text: &'a str) -> Datum<'a> {
        let kind = &column.logical_type;
        match self.placeholder(kind, text) {
            Some(datum) => datum,
            None if column.is_optional => Datum::Null,
            None => zero_value(&type_schema(kind, self.modes.as_ref())),
        }
    }

    /// Converts the placeholder `text` for a missing value to the type `kind`. Returns `None` if
    /// that type cannot represent it.
    fn placeholder<'a>(&self, kind: &LogicalType, text: &'a str) -> Option<Datum<'a>> {
        use LogicalType as T;
        Some(match kind {
            T::Binary | T::Opaque if self.binary_mode() != BinaryMode::Hex => {
                binary(text.as_bytes().into(), self.binary_mode())
            }
            T::Binary | T::Opaque | T::Text | T::Uuid | T::Json | T::Xml | T::Enum(_) => {
                Datum::Text(text.into())
            }
            T::NamedText(_) | T::Pairs { is_map: false } => Datum::Text(text.into()),
            _ if self.modes.is_none_or(|modes| !modes.covers(kind)) => Datum::Text(text.into()),
            _ if text.is_empty() => return None,
            T::Pairs { .. } => {
                let entries = vec![(Datum::Text(text.into()), Datum::Text(text.into()))];
                Datum::Map { has_text_keys: true, entries }
            }
            T::Array(item) if matches!(**item, T::Int32 | T::Int64) => {
                Datum::Array(text.bytes().map(|byte| Datum::Integer(byte.into())).collect())
            }
            T::Array(item) => Datum::Array(vec![self.placeholder(item, text)?]),
            _ => return None,
        })
    }

    pub(super) fn binary_mode(&self) -> BinaryMode {
        self.modes.map_or(BinaryMode::Bytes, |modes| modes.binary)
    }
}

/// Returns the zero value of a schema's type, or null if the schema is optional.
fn zero_value(schema: &Schema) -> Datum<'static> {
    // The field names of Debezium's geometry and vector structs.
    const FIELDS: [&str; 6] = ["x", "y", "wkb", "srid", "dimensions", "vector"];
    match schema.kind() {
        _ if schema.is_optional() => Datum::Null,
        Type::Struct(fields) if fields.get("scale").is_some() => Datum::VariableDecimal(0, vec![0]),
        Type::Struct(fields) => {
            let field = |name| Some((name, zero_value(&fields.get(name)?.schema)));
            Datum::Struct(FIELDS.into_iter().filter_map(field).collect())
        }
        Type::Array(_) => Datum::Array(Vec::new()),
        Type::Map(key, _) => {
            let has_text_keys = key.as_ref().is_some_and(|it| *it.kind() == Type::String);
            Datum::Map { has_text_keys, entries: Vec::new() }
        }
        Type::Boolean => Datum::Boolean(false),
        Type::Bytes => Datum::Bytes(Cow::Borrowed(&[])),
        Type::String => Datum::Text("".into()),
        _ => Datum::Digits("0"),
    }
}

/// Converts a value without reformatting the database's text. Every type except booleans and
/// numbers becomes a string (rule R1).
#[inline(always)]
pub(super) fn source_text<'a>(kind: &LogicalType, text: &'a str) -> Datum<'a> {
    use LogicalType as T;
    match kind {
        T::Boolean if matches!(text, "t" | "f") => Datum::Boolean(text == "t"),
        T::Int8 | T::Int16 | T::Int32 | T::Int64 | T::Float32 | T::Float64 | T::Year => {
            Datum::Digits(text)
        }
        _ => Datum::Text(text.into()),
    }
}

/// Converts a value from the database's text to Debezium's representation. Returns `None` if it
/// cannot be represented.
pub(super) fn debezium<'a>(
    kind: &LogicalType,
    modes: &ValueModes,
    text: &'a str,
) -> Option<Datum<'a>> {
    use LogicalType as T;
    Some(match kind {
        T::Boolean => Datum::Boolean(matches!(text, "t" | "f").then_some(text == "t")?),
        // A bit string of varying length can be empty.
        T::Bit => Datum::Boolean(matches!(text, "1" | "0" | "").then_some(text == "1")?),
        T::Bits(_) => Datum::Bytes(bits(text).into()),
        T::FixedBits(length) => {
            let mut bytes = bits(text);
            bytes.resize(length.unsigned_abs().div_ceil(8) as usize, 0);
            Datum::Bytes(bytes.into())
        }
        T::Int8 | T::Int16 | T::Int32 | T::Int64 | T::Year => Datum::Digits(text),
        T::Float32 => match text.parse::<f32>() {
            Ok(number) if number.is_finite() => Datum::Float32(number),
            _ => Datum::Text(text.into()),
        },
        T::Float64 => double(text.into()),
        T::Decimal { .. } | T::VariableDecimal if modes.covers(kind) => {
            decimal(text.into(), *kind == T::VariableDecimal, modes.decimal)?
        }
        T::PreciseInteger { .. } => decimal(text.into(), false, DecimalMode::Precise)?,
        T::Money => {
            let amount = text.chars().filter(|c| c.is_ascii_digit() || matches!(c, '-' | '.'));
            decimal(amount.collect(), false, modes.decimal)?
        }
        T::Binary => {
            let bytes = base16ct::mixed::decode_vec(text.strip_prefix("\\x")?).ok()?;
            binary(bytes.into(), modes.binary)
        }
        T::Opaque => binary(text.as_bytes().into(), modes.binary),
        T::Array(_)
        | T::Pairs { .. }
        | T::Point
        | T::Geometry { .. }
        | T::Spatial { .. }
        | T::Vector { .. }
        | T::SparseVector => composite::parse(kind, modes, text)?,
        T::Interval => match modes.interval {
            IntervalMode::Micros => {
                Datum::Integer(i64::try_from(Interval::parse(text)?.micros()).ok()?.into())
            }
            IntervalMode::Iso => Datum::Text(Interval::parse(text)?.iso().into()),
        },
        _ => return time(kind, modes.time_unit(kind), text),
    })
}

/// Applies one of Debezium's built-in converters to the database's text. Returns `None` if the
/// result cannot be represented.
fn apply_converter<'a>(conversion: &Conversion, text: &'a str) -> Option<Datum<'a>> {
    let integer = || text.parse::<i128>().ok();
    let single = || text.parse::<f32>().ok().filter(|number| number.is_finite());
    Some(match conversion {
        Conversion::IsNonZero => Datum::Boolean(integer()? != 0),
        Conversion::IsPositive => Datum::Boolean(integer()? > 0),
        Conversion::Flag => Datum::Integer((integer()? > 0).into()),
        Conversion::Single => Datum::Float32(single()?),
        Conversion::Double => double(text.into()),
        Conversion::Widened => Datum::Float64(single()?.into()),
        Conversion::Charset(_) => Datum::Text(text.into()),
    })
}

/// Converts the text of a date or time value to the representation `unit`. Values of other types
/// are returned as text.
fn time<'a>(kind: &LogicalType, unit: TimeUnit, text: &'a str) -> Option<Datum<'a>> {
    use LogicalType as T;
    let to_unit = |micros: i128| {
        let count = match unit {
            TimeUnit::Millis | TimeUnit::Connect => micros.div_euclid(1_000),
            TimeUnit::Micros | TimeUnit::Iso => micros,
            TimeUnit::Nanos => micros * 1_000 + temporal::nanos(text),
        };
        i64::try_from(count).ok().map(|_| Datum::Integer(count))
    };

    // The flag is true for ISO output. Arms with a numeric result return early; the others yield the ISO text.
    let iso = match (kind, unit == TimeUnit::Iso) {
        // Debezium streams PostgreSQL's two extreme day numbers, shifted to 1970 and wrapped to 32 bits.
        (T::Date, false) if text == "infinity" => return Some(Datum::Integer(-2_147_472_692)),
        (T::Date, false) if text == "-infinity" => return Some(Datum::Integer(-2_147_472_691)),
        (T::Date, true) if text.ends_with("infinity") => return Some(Datum::Text(text.into())),
        (T::Date, false) => return temporal::date(text).map(Datum::Integer),
        (T::Time { .. }, false) => return to_unit(temporal::time(text)?),
        (T::SignedTime { .. }, is_iso) => {
            let unsigned = text.strip_prefix('-');
            let micros = temporal::time(unsigned.unwrap_or(text))?;
            let micros = if unsigned.is_some() { -micros } else { micros };
            // ISO text and Connect's type can represent only a time of day.
            if (is_iso || unit == TimeUnit::Connect) && !(0..temporal::DAY).contains(&micros) {
                return None;
            }
            if !is_iso {
                return to_unit(micros);
            }
            temporal::iso_time(micros, None) + "Z"
        }
        (T::Timestamp { .. }, false) => return to_unit(temporal::timestamp(text)?),
        (T::Date, _) => temporal::iso_date(temporal::date(text)?) + "Z",
        (T::Time { .. }, _) => temporal::iso_time(temporal::time(text)?, None) + "Z",
        (T::Timestamp { .. }, _) => temporal::iso_timestamp(temporal::timestamp(text)?, None),
        (T::ZonedTime, _) => {
            let (micros, offset) = temporal::zoned_time(text)?;
            temporal::iso_time(micros - offset, None) + "Z"
        }
        (T::ZonedTimestamp { precision }, _) if !text.ends_with("infinity") => {
            temporal::iso_timestamp(temporal::timestamp(text)?, Some(*precision))
        }
        _ => return Some(Datum::Text(text.into())),
    };
    Some(Datum::Text(iso.into()))
}

/// Converts text to a double. NaN and the infinities stay text, because JSON has no number for
/// them.
pub(super) fn double(text: Cow<'_, str>) -> Datum<'_> {
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() => Datum::Float64(number),
        _ => Datum::Text(text),
    }
}

fn decimal(text: Cow<'_, str>, is_variable: bool, mode: DecimalMode) -> Option<Datum<'_>> {
    Some(match mode {
        DecimalMode::Double => double(text),
        DecimalMode::Text => Datum::Text(match &*text {
            "NaN" => "NAN".into(),
            "Infinity" => "POSITIVE_INFINITY".into(),
            "-Infinity" => "NEGATIVE_INFINITY".into(),
            _ => text,
        }),
        DecimalMode::Precise => {
            let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
            let fraction = if is_variable { fraction.trim_end_matches('0') } else { fraction };
            let unscaled = [whole, fraction].concat().parse::<BigInt>().ok()?.to_signed_bytes_be();
            if is_variable {
                Datum::VariableDecimal(fraction.len(), unscaled)
            } else {
                Datum::Bytes(unscaled.into())
            }
        }
    })
}

pub(super) fn binary(bytes: Cow<'_, [u8]>, mode: BinaryMode) -> Datum<'_> {
    let text = match mode {
        BinaryMode::Bytes => return Datum::Bytes(bytes),
        BinaryMode::Base64 => STANDARD.encode(bytes),
        BinaryMode::Base64Url => URL_SAFE.encode(bytes),
        BinaryMode::Hex => base16ct::lower::encode_string(&bytes),
    };
    Datum::Text(text.into())
}

/// Packs a bit string such as `0101` into little-endian bytes, without trailing zero bytes.
fn bits(text: &str) -> Vec<u8> {
    let byte = |digits: &[u8]| digits.iter().fold(0, |byte, it| byte << 1 | u8::from(*it == b'1'));
    text.trim_start_matches('0').as_bytes().rchunks(8).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_in_another_syntax_is_rejected_and_not_misread() {
        let modes = ValueModes::default();
        for (kind, text) in [
            (LogicalType::Boolean, "1"),
            (LogicalType::Bit, "t"),
            (LogicalType::Time { precision: 0 }, "-00:30:00"),
            (LogicalType::Date, "0000-00-00"),
        ] {
            assert_eq!(debezium(&kind, &modes, text), None, "{text}");
        }
    }

    #[test]
    fn a_precise_decimal_is_its_unscaled_value_in_twos_complement() {
        let precise = |text: &str, is_variable| {
            decimal(text.to_owned().into(), is_variable, DecimalMode::Precise)
        };
        let cases: [(&str, &[u8]); 5] = [
            ("0.00", &[0]),
            ("1.27", &[127]),
            ("1.28", &[0, 128]),
            ("-1.28", &[128]),
            ("-1.29", &[255, 127]),
        ];
        for (text, bytes) in cases {
            assert_eq!(precise(text, false), Some(Datum::Bytes(bytes.into())), "{text}");
        }

        assert_eq!(precise("1.2300", true), Some(Datum::VariableDecimal(2, vec![123])));
        assert_eq!(precise("100.00", true), Some(Datum::VariableDecimal(0, vec![100])));
        assert_eq!(precise("NaN", false), None);
        let longest = precise(&"9".repeat(131_072), false);
        assert!(matches!(longest, Some(Datum::Bytes(bytes)) if bytes.len() == 54_427));
    }
}
