//! Encodes values as bytes that sort as the values do. The encoding is not a stored format.
//!
//! No value's encoding is a prefix of another's, so a key of several values sorts by one after the other.

use super::Value;

const NULL_FIRST: u8 = 0;
const PRESENT: u8 = 1;
const NULL_LAST: u8 = 2;

/// The order of one column.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Direction {
    pub(super) is_descending: bool,
    pub(super) has_nulls_first: bool,
}

impl Direction {
    pub(super) fn append(self, value: &Value, key: &mut Vec<u8>) {
        if *value == Value::Null {
            key.push(if self.has_nulls_first { NULL_FIRST } else { NULL_LAST });
            return;
        }

        key.push(PRESENT);
        let start = key.len();
        append_ascending(value, key);
        if self.is_descending {
            for byte in &mut key[start..] {
                *byte = !*byte;
            }
        }
    }
}

fn append_ascending(value: &Value, key: &mut Vec<u8>) {
    match value {
        Value::Null | Value::Unchanged => {}
        Value::Boolean(flag) => key.push(u8::from(*flag)),
        // With its sign bit inverted, a negative number sorts before a positive one.
        Value::Integer(number) => key.extend((number ^ i64::MIN).to_be_bytes()),
        Value::Decimal(number) => key.extend((number ^ i128::MIN).to_be_bytes()),
        Value::Float(number) => {
            // A float stores its magnitude, so all bits of a negative one are inverted.
            let inverted = if number.is_sign_negative() { u64::MAX } else { 1 << 63 };
            key.extend((number.to_bits() ^ inverted).to_be_bytes());
        }
        Value::Bytes(bytes) => {
            // Two zeros end the value, so a zero within it is followed by another byte.
            for &byte in bytes.as_ref() {
                key.push(byte);
                if byte == 0 {
                    key.push(u8::MAX);
                }
            }
            key.extend([0, 0]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the keys of rows whose second column would reverse the order of the first.
    fn keys(direction: Direction, values: &[Value]) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        for (place, value) in (0_i64..).zip(values) {
            let mut key = Vec::new();
            direction.append(value, &mut key);
            Direction::default().append(&Value::Integer(-place), &mut key);
            keys.push(key);
        }
        keys
    }

    #[test]
    fn keys_sort_as_their_values_in_every_direction() {
        let floats = [f64::NEG_INFINITY, -2.0, -1.0, -0.0, 0.0, 1.0, f64::INFINITY, f64::NAN];
        let columns = [
            [false, true].map(Value::Boolean).to_vec(),
            [i64::MIN, -1, 0, 1, 256, i64::MAX].map(Value::Integer).to_vec(),
            [i128::MIN, -1, 0, 1, 256, i128::MAX].map(Value::Decimal).to_vec(),
            floats.map(Value::Float).to_vec(),
            ["", "\0", "\0\0", "\0a", "\u{1}", "a", "a\0", "ab", "é"].map(Value::from).to_vec(),
        ];
        for ascending in columns {
            for is_descending in [false, true] {
                for has_nulls_first in [false, true] {
                    let mut values = ascending.clone();
                    if is_descending {
                        values.reverse();
                    }
                    values.insert(if has_nulls_first { 0 } else { values.len() }, Value::Null);

                    let keys = keys(Direction { is_descending, has_nulls_first }, &values);
                    assert!(keys.is_sorted(), "{values:?}");
                }
            }
        }
    }
}
