//! The hash that identifies a row. Stored runs contain it, so its encoding is a stored format.

use twox_hash::XxHash3_128;

use crate::data::Value;
use crate::error::{Error, Result};
use crate::format::{Field, Schema, Type};

/// The hash of a row whose text cannot be folded, because it has characters outside printable ASCII. A collation may
/// find such text equal to any other. To *fold* text is to ignore its case and trailing spaces.
pub(crate) const UNFOLDABLE: u128 = 0;

/// The columns that identify a row: the key, or all columns of a table without one.
#[derive(Clone)]
pub(crate) struct Identity {
    /// Ordered by id, so that moving a column changes no hash.
    pub(crate) fields: Vec<Field>,
    /// The position of each of `fields` in a whole row.
    pub(crate) columns: Vec<usize>,
    pub(crate) is_key: bool,
    /// Whether texts that differ only in case or trailing spaces get the same hash.
    is_folded: bool,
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
        Ok(Self { fields, columns, is_key: !key.is_empty(), is_folded: false, buffer: Vec::new() })
    }

    /// Returns an identity that also finds the texts which a database's collation may find equal.
    pub(crate) fn folded(&self) -> Self {
        Self {
            is_folded: self.fields.iter().any(|field| field.kind == Type::String),
            ..self.clone()
        }
    }

    /// Omits the columns whose values `row` lacks.
    pub(crate) fn known_in(&self, row: &[Value]) -> Self {
        let (columns, fields) = std::iter::zip(&self.columns, &self.fields)
            .filter(|(column, _)| row[**column] != Value::Unchanged)
            .map(|(column, field)| (*column, field.clone()))
            .unzip();
        Self { fields, columns, is_key: false, is_folded: false, buffer: Vec::new() }
    }

    /// Returns true if both identify every row in the same way.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        let id = |field: &Field| field.id;
        self.is_key == other.is_key && self.fields.iter().map(id).eq(other.fields.iter().map(id))
    }

    /// Hashes the identifying columns of a whole row.
    pub(crate) fn hash_row(&mut self, row: &[Value]) -> u128 {
        if self.is_folded {
            let values: Vec<_> = self.columns.iter().map(|column| row[*column].clone()).collect();
            return self.hash_values(&values);
        }
        hash(&mut self.buffer, self.columns.iter().map(|column| &row[*column]))
    }

    /// Hashes values that are in the order of `fields`.
    pub(crate) fn hash_values(&mut self, values: &[Value]) -> u128 {
        if !self.is_folded {
            return hash(&mut self.buffer, values.iter());
        }
        let fold = |(value, field): (&Value, &Field)| match (value, &field.kind) {
            (Value::Bytes(text), Type::String) => {
                let is_printable = text.iter().all(|byte| matches!(byte, b' '..=b'~'));
                is_printable
                    .then(|| Value::Bytes(text.trim_ascii_end().to_ascii_lowercase().into()))
            }
            _ => Some(value.clone()),
        };
        let folded: Option<Vec<_>> = values.iter().zip(&self.fields).map(fold).collect();
        folded.map_or(UNFOLDABLE, |folded| hash(&mut self.buffer, folded.iter()))
    }
}

fn hash<'a>(buffer: &mut Vec<u8>, values: impl Iterator<Item = &'a Value>) -> u128 {
    // Each value becomes the byte 0 if it is missing, or the byte 1 followed by 16 bytes of content.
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
