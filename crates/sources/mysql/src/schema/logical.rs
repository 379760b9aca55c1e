//! Maps MySQL column types to Highwater's logical types, following Debezium's MySQL connector.

use highwater_cdc::schema::{ColumnSchema, LogicalType};

use super::definition::literals;
use super::{Column, Kind};

impl Column {
    /// Returns the column's schema. With `is_precise`, `BIGINT UNSIGNED` is a decimal.
    pub(crate) fn schema(&self, is_precise: bool) -> ColumnSchema {
        use LogicalType as T;
        let logical_type = match self.kind {
            Kind::Int { bytes: 8, is_unsigned: true } if is_precise => {
                T::PreciseInteger { precision: 20 }
            }
            Kind::Int { bytes: 1, .. } | Kind::Int { bytes: 2, is_unsigned: false } => T::Int16,
            Kind::Int { bytes: 2 | 3, .. } | Kind::Int { bytes: 4, is_unsigned: false } => T::Int32,
            Kind::Int { .. } => T::Int64,
            Kind::Year => T::Year,
            Kind::Float => T::Float32,
            Kind::Double => T::Float64,
            Kind::Decimal { precision, scale } => {
                T::Decimal { precision: precision.into(), scale: scale.into() }
            }
            Kind::Bit(1) => T::Bit,
            Kind::Bit(bits) => T::FixedBits(bits.into()),
            Kind::Date => T::Date,
            Kind::Time(digits) => T::SignedTime { precision: digits.into() },
            Kind::DateTime(digits) => T::Timestamp { precision: digits.into() },
            Kind::Timestamp(digits) => T::ZonedTimestamp { precision: digits.into() },
            Kind::Text(_) | Kind::Inet4 | Kind::Inet6 => T::Text,
            Kind::Binary(_) => T::Binary,
            Kind::Enum(ref labels) => T::Enum(escaped(labels)),
            Kind::Set(ref labels) => T::EnumSet(labels.clone()),
            Kind::Json => T::Json,
            Kind::Geometry { is_point } => T::Spatial { is_point },
            Kind::Vector => T::Vector { is_double: false },
            Kind::Uuid => T::Uuid,
        };
        ColumnSchema {
            default: self.default.clone(),
            is_excluded: self.is_hidden,
            ..ColumnSchema::new(&self.name, logical_type, self.is_nullable)
        }
    }

    /// Sets the column's default value from its text in the data dictionary.
    ///
    /// `is_quoted` is true for MariaDB, which puts string constants in quotes. `is_expression` is
    /// true if MySQL flags the default as an expression.
    pub(crate) fn set_default(&mut self, text: &str, is_quoted: bool, is_expression: bool) {
        let is_number = text.parse::<f64>().is_ok();
        let constant = match is_quoted && !is_number {
            true => literals(text).pop().filter(|_| text.starts_with('\'')),
            false => (!is_expression).then(|| text.to_owned()),
        };
        let is_now = text.to_ascii_lowercase().starts_with("current_timestamp");
        self.default = match self.kind {
            // Debezium's stand-in for the time of the insert.
            Kind::DateTime(_) | Kind::Timestamp(_) if is_now => {
                Some("1970-01-01 00:00:00".to_owned())
            }
            Kind::Int { .. } | Kind::Year => {
                constant.and_then(|number| Some(number.parse::<i64>().ok()?.to_string()))
            }
            Kind::Bit(_) => {
                text.strip_prefix("b'").map(|bits| bits.trim_end_matches('\'').to_owned())
            }
            Kind::Date if text.contains("0000-00-00") && !self.is_nullable => {
                Some("1970-01-01".to_owned())
            }
            Kind::Binary(_) => {
                text.strip_prefix("0x").map(|digits| format!("\\x{}", digits.to_ascii_lowercase()))
            }
            Kind::Json | Kind::Geometry { .. } | Kind::Vector => None,
            _ => constant,
        };
    }
}

/// Escapes the commas in labels, because Debezium separates labels with commas.
fn escaped(labels: &[String]) -> Vec<String> {
    labels.iter().map(|label| label.replace(',', r"\,")).collect()
}
