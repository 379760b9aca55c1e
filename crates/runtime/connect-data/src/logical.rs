//! Connect's logical types. A logical type is a primitive schema whose name defines the meaning of
//! its values.

use std::sync::Arc;

use crate::decimal::Decimal;
use crate::error::DataError;
use crate::schema::{Schema, Type};
use crate::value::Value;

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
const DATE: &str = "org.apache.kafka.connect.data.Date";
const TIME: &str = "org.apache.kafka.connect.data.Time";
const TIMESTAMP: &str = "org.apache.kafka.connect.data.Timestamp";
const SCALE: &str = "scale";

/// Number of milliseconds in a day.
pub const DAY: i64 = 86_400_000;

/// One of Connect's built-in logical types.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Logical {
    /// A [`Decimal`] stored as bytes, with its scale in a schema parameter.
    Decimal,
    /// Days since 1970.
    Date,
    /// Milliseconds since midnight.
    Time,
    /// Milliseconds since 1970.
    Timestamp,
}

impl Logical {
    /// Returns the logical type that a schema's name denotes, if any.
    pub fn of(schema: &Schema) -> Option<Self> {
        Self::named(schema.name()?)
    }

    /// Returns the logical type with this schema name, if any.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Decimal, Self::Date, Self::Time, Self::Timestamp]
            .into_iter()
            .find(|logical| logical.name() == name)
    }

    /// Returns the type's schema name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Decimal => DECIMAL,
            Self::Date => DATE,
            Self::Time => TIME,
            Self::Timestamp => TIMESTAMP,
        }
    }

    /// Returns the schema of this type. For a decimal it has no scale.
    pub fn schema(self) -> Schema {
        let kind = match self {
            Self::Decimal => Type::Bytes,
            Self::Date | Self::Time => Type::Int32,
            Self::Timestamp => Type::Int64,
        };
        Schema::new(kind).named(Some(Arc::from(self.name()))).versioned(Some(1))
    }

    /// Returns the schema of a decimal with this scale.
    pub fn decimal(scale: i32) -> Schema {
        Self::Decimal.schema().parameter(SCALE, scale.to_string())
    }

    /// Converts a logical value into its primitive representation.
    ///
    /// # Errors
    /// Fails if the value is not valid for this type.
    pub fn to_plain(self, schema: &Schema, value: &Value) -> Result<Value, DataError> {
        match (self, value) {
            (Self::Decimal, Value::Decimal(decimal)) => {
                let scale = scale(schema)?;
                if decimal.scale == scale {
                    Ok(Value::Bytes(decimal.unscaled_bytes().into()))
                } else {
                    let found = decimal.scale;
                    Err(DataError::unfit(format!(
                        "the decimal has scale {found}, but the schema has scale {scale}"
                    )))
                }
            }
            (Self::Date, Value::Moment(ms)) if ms % DAY == 0 => {
                i32::try_from(ms / DAY).map(Value::Int32).map_err(|_| self.unfit(value))
            }
            (Self::Time, Value::Moment(ms)) if (0..=DAY).contains(ms) => {
                i32::try_from(*ms).map(Value::Int32).map_err(|_| self.unfit(value))
            }
            (Self::Timestamp, Value::Moment(ms)) => Ok(Value::Int64(*ms)),
            _ => Err(self.unfit(value)),
        }
    }

    /// Converts a primitive representation into its logical value.
    ///
    /// # Errors
    /// Fails if the primitive value is not valid for this type.
    pub fn from_plain(self, schema: &Schema, plain: &Value) -> Result<Value, DataError> {
        match (self, plain) {
            (Self::Decimal, Value::Bytes(bytes)) => {
                Ok(Decimal::from_unscaled_bytes(bytes, scale(schema)?).into())
            }
            (Self::Date, Value::Int32(days)) => Ok(Value::Moment(i64::from(*days) * DAY)),
            (Self::Time, Value::Int32(ms)) if (0..=DAY).contains(&i64::from(*ms)) => {
                Ok(Value::Moment(i64::from(*ms)))
            }
            (Self::Timestamp, Value::Int64(ms)) => Ok(Value::Moment(*ms)),
            _ => Err(self.unfit(plain)),
        }
    }

    fn unfit(self, value: &Value) -> DataError {
        let kind = value.kind_name();
        DataError::unfit(format!("{kind} is not a valid value for {}", self.name()))
    }
}

/// Returns the scale parameter of a decimal schema.
///
/// # Errors
/// Fails if the schema has no valid scale.
pub(crate) fn scale(schema: &Schema) -> Result<i32, DataError> {
    schema
        .parameters()
        .and_then(|parameters| parameters.get(SCALE))
        .and_then(|scale| scale.parse().ok())
        .ok_or_else(|| DataError::unfit("the decimal schema has no scale parameter"))
}
