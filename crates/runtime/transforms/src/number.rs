//! Numeric conversions that follow Java's casts and parsers, but fail where Java would wrap around
//! or overflow to infinity.

use highwater_connect_data::{DataError, Decimal, Value};
use num_bigint::BigInt;

/// Converts a value to an integer, truncating any fraction.
pub(crate) fn whole(value: &Value) -> Result<i128, DataError> {
    Ok(match value {
        Value::Boolean(value) => i128::from(*value),
        Value::Int8(value) => i128::from(*value),
        Value::Int16(value) => i128::from(*value),
        Value::Int32(value) => i128::from(*value),
        Value::Int64(value) => i128::from(*value),
        Value::Float32(float) => truncate(f64::from(*float)).ok_or_else(|| out_of_range(value))?,
        Value::Float64(double) => truncate(*double).ok_or_else(|| out_of_range(value))?,
        Value::Decimal(decimal) => {
            let whole: BigInt = decimal.whole();
            i128::try_from(whole).map_err(|_| out_of_range(value))?
        }
        Value::String(text) => {
            text.parse::<i64>().map(i128::from).map_err(|_| not_a_number(text))?
        }
        _ => return Err(DataError::unfit(format!("{} is not a number", value.kind_name()))),
    })
}

fn truncate(double: f64) -> Option<i128> {
    /// 2^63. A double of greater magnitude does not fit in a 64-bit integer.
    const MAX_MAGNITUDE: f64 = 9_223_372_036_854_775_808.0;
    #[expect(clippy::cast_possible_truncation, reason = "it is within the bounds")]
    (double.abs() <= MAX_MAGNITUDE).then_some(double as i128)
}

/// Converts a value to a double.
pub(crate) fn double(value: &Value) -> Result<f64, DataError> {
    Ok(match value {
        Value::Float32(value) => f64::from(*value),
        Value::Float64(value) => *value,
        Value::Decimal(decimal) => decimal.to_f64(),
        Value::String(text) => normalize_literal(text)?.parse().map_err(|_| not_a_number(text))?,
        #[expect(clippy::cast_precision_loss, reason = "as Java widens")]
        value => whole(value)? as f64,
    })
}

/// Converts a value to a float.
pub(crate) fn float(value: &Value) -> Result<f32, DataError> {
    let float = match value {
        Value::Float32(value) => *value,
        Value::Decimal(decimal) => decimal.to_f32(),
        Value::String(text) => normalize_literal(text)?.parse().map_err(|_| not_a_number(text))?,
        #[expect(clippy::cast_possible_truncation, reason = "the nearest float is wanted")]
        Value::Float64(double) => *double as f32,
        #[expect(clippy::cast_precision_loss, reason = "as Java widens")]
        value => whole(value)? as f32,
    };
    // An infinite result is an overflow, unless the input was not finite, a float or a string.
    let may_be_infinite = match value {
        Value::Float64(double) => !double.is_finite(),
        Value::Float32(_) | Value::String(_) => true,
        _ => false,
    };
    if float.is_finite() || may_be_infinite { Ok(float) } else { Err(out_of_range(value)) }
}

/// Normalizes a Java floating-point literal for Rust's parser by removing surrounding whitespace
/// and a type suffix.
fn normalize_literal(text: &str) -> Result<&str, DataError> {
    let trimmed = text.trim_matches(|letter| letter <= ' ');
    let unsigned = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
    if matches!(unsigned, "NaN" | "Infinity") {
        return Ok(trimmed);
    }
    let number = trimmed.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(trimmed);
    // Rust would accept "inf" and "nan" in any letter case, which Java does not.
    let has_digits = number.bytes().any(|byte| byte.is_ascii_digit());
    if has_digits { Ok(number) } else { Err(not_a_number(text)) }
}

/// Parses a decimal.
pub(crate) fn decimal(text: &str) -> Result<Decimal, DataError> {
    text.parse().map_err(|_| not_a_number(text))
}

/// Builds the error for a string that is not a number. It omits the string, because users who may
/// read a status may not all read row data.
fn not_a_number(text: &str) -> DataError {
    let length = text.chars().count();
    DataError::unfit(format!(
        "a string of {length} characters is not a valid number of the target type"
    ))
}

fn out_of_range(value: &Value) -> DataError {
    DataError::unfit(format!("{} is out of range for the target type", value.kind_name()))
}

/// Converts a value to a narrower integer type, and fails if it is out of range.
pub(crate) fn narrow<T: TryFrom<i128>>(value: &Value) -> Result<T, DataError> {
    T::try_from(whole(value)?).map_err(|_| out_of_range(value))
}
