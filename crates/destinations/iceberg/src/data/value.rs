//! The values of a row.

use std::cmp::Ordering;

use bytes::Bytes;

/// One value. Widening a column's type never changes the representation of its values.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    /// SQL's NULL.
    Null,
    /// A `boolean`.
    Boolean(bool),
    /// An `int` or `long`, a `date` in days, or a time or timestamp in microseconds.
    Integer(i64),
    /// A `float` or `double`.
    Float(f64),
    /// The unscaled value of a `decimal`.
    Decimal(i128),
    /// A `string` in UTF-8, or a `binary`, `fixed` or `uuid`.
    Bytes(Bytes),
    /// A value that the source did not send. It is taken from the old row.
    Unchanged,
}

impl Value {
    /// Orders two values of one type, neither of which is NULL.
    #[inline]
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Boolean(left), Self::Boolean(right)) => left.cmp(right),
            (Self::Integer(left), Self::Integer(right)) => left.cmp(right),
            (Self::Float(left), Self::Float(right)) => left.total_cmp(right),
            (Self::Decimal(left), Self::Decimal(right)) => left.cmp(right),
            (Self::Bytes(left), Self::Bytes(right)) => left.cmp(right),
            _ => Ordering::Equal,
        }
    }

    /// Returns a copy that does not keep the value's Parquet page in memory.
    pub(crate) fn detached(&self) -> Self {
        match self {
            Self::Bytes(bytes) => Self::Bytes(Bytes::copy_from_slice(bytes)),
            other => other.clone(),
        }
    }
}

/// One value for each field of a schema, in the schema's order.
pub(crate) type Row = Vec<Value>;

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Bytes(Bytes::copy_from_slice(text.as_bytes()))
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Bytes(text.into())
    }
}

/// Estimates the memory that a row occupies.
pub(crate) fn row_bytes(row: &[Value]) -> usize {
    const ALLOCATION_OVERHEAD: usize = 16;
    let allocated = row.iter().map(|value| match value {
        Value::Bytes(bytes) => bytes.len() + ALLOCATION_OVERHEAD,
        _ => 0,
    });
    size_of_val(row) + allocated.sum::<usize>()
}
