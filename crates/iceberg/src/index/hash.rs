//! The hash that identifies a row. Stored runs contain it, so its encoding is a stored format.

use twox_hash::XxHash3_128;

use crate::data::Value;
use crate::error::{Error, Result};
use crate::format::{Field, Schema};

/// The columns that identify a row: the key, or all columns of a table without one.
#[derive(Clone)]
pub(crate) struct Identity {
    /// Ordered by id, so that moving a column changes no hash.
    pub(crate) fields: Vec<Field>,
    /// The position of each of `fields` in a whole row.
    pub(crate) columns: Vec<usize>,
    pub(crate) is_key: bool,
    buffer: Vec<u8>,
}

impl Identity {
    pub(crate) fn new(schema: &Schema, key: &[i32]) -> Result<Self> {
        if let Some(id) = key.iter().find(|id| schema.field(**id).is_none()) {
            return Err(Error::Invalid(format!("the key column with field id {id} was dropped")));
        }
        let mut columns: Vec<_> = (0..schema.fields.len())
            .filter(|column| key.is_empty() || key.contains(&schema.fields[*column].id))
            .collect();
        columns.sort_by_key(|column| schema.fields[*column].id);
        let fields = columns.iter().map(|column| schema.fields[*column].clone()).collect();
        Ok(Self { fields, columns, is_key: !key.is_empty(), buffer: Vec::new() })
    }

    /// Omits the columns whose values `row` lacks.
    pub(crate) fn known_in(&self, row: &[Value]) -> Self {
        let (columns, fields) = std::iter::zip(&self.columns, &self.fields)
            .filter(|(column, _)| row[**column] != Value::Unchanged)
            .map(|(column, field)| (*column, field.clone()))
            .unzip();
        Self { fields, columns, is_key: false, buffer: Vec::new() }
    }

    /// Returns true if both identify every row in the same way.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        let id = |field: &Field| field.id;
        self.is_key == other.is_key && self.fields.iter().map(id).eq(other.fields.iter().map(id))
    }

    /// Hashes the identifying columns of a whole row.
    pub(crate) fn hash_row(&mut self, row: &[Value]) -> u128 {
        hash(&mut self.buffer, self.columns.iter().map(|column| &row[*column]))
    }

    /// Hashes values that are in the order of `fields`.
    pub(crate) fn hash_values(&mut self, values: &[Value]) -> u128 {
        hash(&mut self.buffer, values.iter())
    }
}

fn hash<'a>(buffer: &mut Vec<u8>, values: impl Iterator<Item = &'a Value>) -> u128 {
    buffer.clear();
    for value in values {
        let content = match value {
            Value::Null | Value::Unchanged => {
                buffer.push(0);
                continue;
            }
            Value::Boolean(flag) => u128::from(*flag),
            Value::Integer(number) => u128::from(number.cast_unsigned()),
            // Another engine may change the bits of a NaN when it rewrites a file.
            Value::Float(number) if number.is_nan() => u128::MAX,
            Value::Float(number) => u128::from(number.to_bits()),
            Value::Decimal(number) => number.cast_unsigned(),
            Value::Bytes(bytes) => XxHash3_128::oneshot(bytes),
        };
        buffer.push(1);
        buffer.extend_from_slice(&content.to_le_bytes());
    }
    XxHash3_128::oneshot(buffer)
}
