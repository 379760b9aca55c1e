//! The counts and bounds of a column, as a manifest stores them.
//!
//! Readers skip files by these bounds, so a bound is omitted wherever it could hide a row.

use super::Value;
use crate::format::{DataFile, Field, Type};

/// The longest bound of a string or binary column. The text of a UUID fits.
const MAX_BOUND_BYTES: usize = 40;

/// The statistics of one column of one file.
#[derive(Default)]
pub(super) struct Bounds {
    nulls: i64,
    nans: i64,
    lower: Option<Value>,
    upper: Option<Value>,
}

impl Bounds {
    pub(super) fn add(&mut self, value: &Value) {
        match value {
            Value::Null => self.nulls += 1,
            Value::Float(number) if number.is_nan() => self.nans += 1,
            _ => {
                if self.lower.as_ref().is_none_or(|lower| value.compare(lower).is_lt()) {
                    self.lower = Some(value.clone());
                }
                if self.upper.as_ref().is_none_or(|upper| upper.compare(value).is_lt()) {
                    self.upper = Some(value.clone());
                }
            }
        }
    }

    /// Adds the statistics to the description of their file.
    pub(super) fn describe(&self, field: &Field, file: &mut DataFile) {
        file.value_counts.insert(field.id, file.record_count);
        file.null_value_counts.insert(field.id, self.nulls);
        if matches!(field.kind, Type::Float | Type::Double) {
            file.nan_value_counts.insert(field.id, self.nans);
        }
        // Engines disagree about the order of NaN and of UUIDs.
        if self.nans > 0 || field.kind == Type::Uuid {
            return;
        }
        let (Some(lower), Some(upper)) = (&self.lower, &self.upper) else { return };
        if let Some(upper) = round_up(encode(upper, &field.kind), &field.kind) {
            let lower = round_down(encode(lower, &field.kind), &field.kind);
            file.lower_bounds.insert(field.id, lower);
            file.upper_bounds.insert(field.id, upper);
        }
    }
}

/// Applies the specification's binary single-value serialization.
pub(super) fn encode(value: &Value, kind: &Type) -> Vec<u8> {
    match (value, kind) {
        (Value::Boolean(flag), _) => vec![u8::from(*flag)],
        (Value::Integer(number), Type::Int | Type::Date) => (*number as i32).to_le_bytes().into(),
        (Value::Integer(number), _) => number.to_le_bytes().into(),
        (Value::Float(number), Type::Float) => (*number as f32).to_le_bytes().into(),
        (Value::Float(number), _) => number.to_le_bytes().into(),
        (Value::Decimal(number), _) => {
            // A decimal uses the fewest big-endian bytes of two's complement that keep one sign bit.
            let sign_bits = number.leading_zeros().max(number.leading_ones()) as usize;
            number.to_be_bytes()[(sign_bits - 1) / 8..].into()
        }
        (Value::Bytes(bytes), _) => bytes.to_vec(),
        (Value::Null | Value::Unchanged, _) => Vec::new(),
    }
}

/// Shortens a lower bound to a prefix, which never exceeds it. A string is cut between characters.
fn round_down(mut bound: Vec<u8>, kind: &Type) -> Vec<u8> {
    bound.truncate(MAX_BOUND_BYTES);
    if let (Type::String, Err(error)) = (kind, str::from_utf8(&bound)) {
        bound.truncate(error.valid_up_to());
    }
    bound.shrink_to_fit();
    bound
}

/// Shortens an upper bound. Returns None if no short value is greater.
fn round_up(bound: Vec<u8>, kind: &Type) -> Option<Vec<u8>> {
    if bound.len() <= MAX_BOUND_BYTES {
        return Some(bound);
    }

    // Increment the prefix's last character or byte that can be incremented, and drop what follows it.
    let mut prefix = round_down(bound, kind);
    match kind {
        Type::String => {
            let mut text = String::from_utf8(prefix).ok()?;
            let next = std::iter::from_fn(|| text.pop())
                .find_map(|last| char::from_u32(u32::from(last) + 1))?;
            text.push(next);
            Some(text.into_bytes())
        }
        Type::Binary => {
            let next = std::iter::from_fn(|| prefix.pop()).find_map(|last| last.checked_add(1))?;
            prefix.push(next);
            Some(prefix)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_decimal_bound_is_the_shortest_big_endian_form() {
        let kind = Type::Decimal { precision: 9, scale: 2 };
        let bound = |number| encode(&Value::Decimal(number), &kind);
        assert_eq!([0, 127, -1, -128].map(bound), [[0], [127], [255], [128]]);
        assert_eq!([128, -129].map(bound), [[0, 128], [255, 127]]);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(200))]

        #[test]
        fn shortened_bounds_enclose_the_value(text in "[a\u{7f}é\u{d7ff}\u{10ffff}]{0,40}") {
            let bytes = text.into_bytes();
            for kind in [Type::String, Type::Binary] {
                let lower = round_down(bytes.clone(), &kind);
                prop_assert!(lower <= bytes);
                prop_assert!(kind == Type::Binary || str::from_utf8(&lower).is_ok());
                prop_assert!(round_up(bytes.clone(), &kind).is_none_or(|upper| upper >= bytes));
            }
        }
    }
}
