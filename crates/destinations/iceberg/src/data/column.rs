//! The Parquet type of a field, and the buffer for its values in one row group.

use bytes::Bytes;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::schema::types::Type as ParquetType;

use super::Value;
use super::writer::TEXT_PAGE_BYTES;
use crate::error::{Error, Result};
use crate::format::{Field, Type};

pub(super) const BATCH_ROWS: usize = 1024;
const MAX_INT32_DIGITS: u32 = 9;
const MAX_INT64_DIGITS: u32 = 18;
const MAX_DIGITS: u32 = 38;
const UUID_BYTES: usize = 16;

/// Maps a field as the Parquet appendix of Iceberg's specification requires.
pub(super) fn parquet_type(field: &Field) -> Result<ParquetType> {
    let plain = |physical| ParquetType::primitive_type_builder(&field.name, physical);
    let logical = |physical, logical| plain(physical).with_logical_type(Some(logical));
    let fixed = |length: usize| plain(Physical::FIXED_LEN_BYTE_ARRAY).with_length(length as i32);
    let timestamp = |utc| logical(Physical::INT64, LogicalType::timestamp(utc, TimeUnit::MICROS));
    let builder = match field.kind {
        Type::Boolean => plain(Physical::BOOLEAN),
        Type::Int => plain(Physical::INT32),
        Type::Long => plain(Physical::INT64),
        Type::Float => plain(Physical::FLOAT),
        Type::Double => plain(Physical::DOUBLE),
        Type::Date => logical(Physical::INT32, LogicalType::Date),
        Type::Time => logical(Physical::INT64, LogicalType::time(false, TimeUnit::MICROS)),
        Type::Timestamp => timestamp(false),
        Type::Timestamptz => timestamp(true),
        Type::String => logical(Physical::BYTE_ARRAY, LogicalType::String),
        Type::Binary => plain(Physical::BYTE_ARRAY),
        Type::Uuid => fixed(UUID_BYTES).with_logical_type(Some(LogicalType::Uuid)),
        Type::Fixed(length) => fixed(length as usize),
        Type::Decimal { precision: precision @ ..=MAX_DIGITS, scale } => {
            let builder = if precision <= MAX_INT32_DIGITS {
                plain(Physical::INT32)
            } else if precision <= MAX_INT64_DIGITS {
                plain(Physical::INT64)
            } else {
                fixed(decimal_bytes(precision))
            };
            builder
                .with_logical_type(Some(LogicalType::decimal(scale as i32, precision as i32)))
                .with_precision(precision as i32)
                .with_scale(scale as i32)
        }
        Type::Decimal { .. } | Type::Other(_) => return Err(unsupported(field)),
    };
    let repetition = if field.required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
    Ok(builder.with_repetition(repetition).with_id(Some(field.id)).build()?)
}

pub(super) fn unsupported(field: &Field) -> Error {
    Error::Invalid(format!("column {} has the unsupported type {}", field.name, field.kind))
}

/// Returns the fewest bytes that hold every signed number with this many digits.
fn decimal_bytes(precision: u32) -> usize {
    // The magnitude needs `ilog2 + 1` bits, and the sign one more.
    (10_u128.pow(precision).ilog2() as usize + 2).div_ceil(8)
}

/// Copies of a column's values. A reference would keep the value's whole source page in memory.
#[derive(Default)]
pub(super) struct ColumnBuffer {
    /// For each row, 1 if it has a value and 0 if it is NULL.
    levels: Vec<i16>,
    /// For each value: the integer, the bits of the float, or the length of its part of `bytes`.
    words: Vec<i64>,
    bytes: Vec<u8>,
    /// The length of the longest part of `bytes`.
    longest: usize,
}

impl ColumnBuffer {
    pub(super) fn size(&self) -> usize {
        size_of_val(self.levels.as_slice()) + size_of_val(self.words.as_slice()) + self.bytes.len()
    }

    /// Appends a value, or fails if the field cannot hold it.
    pub(super) fn push(&mut self, field: &Field, value: &Value) -> Result<()> {
        let word = match (value, &field.kind) {
            (Value::Null, _) if field.required => {
                return Err(Error::Invalid(format!("required column {} is NULL", field.name)));
            }
            (Value::Null, _) => {
                self.levels.push(0);
                return Ok(());
            }
            (Value::Boolean(flag), Type::Boolean) => i64::from(*flag),
            (Value::Integer(number), Type::Int | Type::Date) if i32::try_from(*number).is_ok() => {
                *number
            }
            (
                Value::Integer(number),
                Type::Long | Type::Time | Type::Timestamp | Type::Timestamptz,
            ) => *number,
            (Value::Float(number), Type::Float | Type::Double) => number.to_bits().cast_signed(),
            (Value::Decimal(number), &Type::Decimal { precision, .. })
                if number.unsigned_abs() < 10_u128.pow(precision) =>
            {
                if precision <= MAX_INT64_DIGITS {
                    *number as i64
                } else {
                    self.store(
                        &number.to_be_bytes()[size_of::<i128>() - decimal_bytes(precision)..],
                    )
                }
            }
            (Value::Bytes(bytes), Type::String | Type::Binary) => self.store(bytes),
            (Value::Bytes(bytes), Type::Uuid) if bytes.len() == UUID_BYTES => self.store(bytes),
            (Value::Bytes(bytes), &Type::Fixed(length)) if bytes.len() == length as usize => {
                self.store(bytes)
            }
            (_, kind) => {
                let name = &field.name;
                return Err(Error::Invalid(format!("a value does not fit {kind} column {name}")));
            }
        };
        self.levels.push(1);
        self.words.push(word);
        Ok(())
    }

    /// Appends to `bytes`, and returns the length as the value's word.
    fn store(&mut self, bytes: &[u8]) -> i64 {
        self.bytes.extend_from_slice(bytes);
        self.longest = self.longest.max(bytes.len());
        bytes.len() as i64
    }

    pub(super) fn write(mut self, field: &Field, writer: &mut ColumnWriter<'_>) -> Result<()> {
        let mut bytes = Bytes::from(std::mem::take(&mut self.bytes));
        let mut array = |length: i64| ByteArray::from(bytes.split_to(length as usize));
        let float = |word: i64| f64::from_bits(word.cast_unsigned());
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => self.write_as(writer, |word| word != 0),
            ColumnWriter::Int32ColumnWriter(writer) => self.write_as(writer, |word| word as i32),
            ColumnWriter::Int64ColumnWriter(writer) => self.write_as(writer, |word| word),
            ColumnWriter::FloatColumnWriter(writer) => {
                self.write_as(writer, |word| float(word) as f32)
            }
            ColumnWriter::DoubleColumnWriter(writer) => self.write_as(writer, float),
            ColumnWriter::ByteArrayColumnWriter(writer) => self.write_as(writer, array),
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                self.write_as(writer, |length| array(length).into())
            }
            ColumnWriter::Int96ColumnWriter(_) => Err(unsupported(field)),
        }
    }

    fn write_as<T: DataType>(
        &self,
        writer: &mut ColumnWriterImpl<'_, T>,
        convert: impl FnMut(i64) -> T::T,
    ) -> Result<()> {
        let mut values = self.words.iter().copied().map(convert);
        // Parquet ends a page only between two batches, so long values need small batches.
        let rows = (TEXT_PAGE_BYTES / 2 / self.longest.max(1)).clamp(1, BATCH_ROWS);
        for levels in self.levels.chunks(rows) {
            let present = levels.iter().filter(|level| **level == 1).count();
            let batch: Vec<_> = values.by_ref().take(present).collect();
            writer.write_batch(&batch, Some(levels), None)?;
        }
        Ok(())
    }
}
