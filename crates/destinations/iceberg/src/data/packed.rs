//! Packs a row into bytes, for a temporary file. The encoding is not a stored format.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{Row, Value};

const NULL: u8 = 0;
const BOOLEAN: u8 = 1;
const INTEGER: u8 = 2;
const FLOAT: u8 = 3;
const DECIMAL: u8 = 4;
const BYTES: u8 = 5;
const UNCHANGED: u8 = 6;

/// Appends each value as a tag and its content.
pub(super) fn pack_row(row: &[Value], packed: &mut Vec<u8>) {
    for value in row {
        match value {
            Value::Null => packed.push(NULL),
            Value::Unchanged => packed.push(UNCHANGED),
            Value::Boolean(flag) => packed.extend([BOOLEAN, u8::from(*flag)]),
            Value::Integer(number) => {
                packed.push(INTEGER);
                packed.put_i64_le(*number);
            }
            Value::Float(number) => {
                packed.push(FLOAT);
                packed.put_f64_le(*number);
            }
            Value::Decimal(number) => {
                packed.push(DECIMAL);
                packed.put_i128_le(*number);
            }
            Value::Bytes(bytes) => {
                packed.push(BYTES);
                packed.put_u64_le(bytes.len() as u64);
                packed.extend_from_slice(bytes);
            }
        }
    }
}

/// Returns `None` if the bytes are not a packed row.
pub(super) fn unpack_row(mut packed: Bytes) -> Option<Row> {
    let mut row = Row::new();
    while let Ok(tag) = packed.try_get_u8() {
        row.push(match tag {
            NULL => Value::Null,
            UNCHANGED => Value::Unchanged,
            BOOLEAN => Value::Boolean(packed.try_get_u8().ok()? != 0),
            INTEGER => Value::Integer(packed.try_get_i64_le().ok()?),
            FLOAT => Value::Float(packed.try_get_f64_le().ok()?),
            DECIMAL => Value::Decimal(packed.try_get_i128_le().ok()?),
            BYTES => {
                let length = packed.try_get_u64_le().ok()? as usize;
                if length > packed.len() {
                    return None;
                }
                Value::Bytes(packed.split_to(length))
            }
            _ => return None,
        });
    }
    Some(row)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_value_returns_and_a_truncated_one_does_not() {
        let row = vec![
            Value::Null,
            Value::Unchanged,
            Value::Boolean(true),
            Value::Integer(i64::MIN),
            Value::Float(-1.5),
            Value::Decimal(i128::MAX),
            "".into(),
            "text".into(),
        ];
        let mut packed = Vec::new();
        pack_row(&row, &mut packed);
        let packed = Bytes::from(packed);

        assert_eq!(unpack_row(packed.slice(..packed.len() - 1)), None);
        assert_eq!(unpack_row(packed), Some(row));
    }
}
