//! Computes a row's partition, and its place in the table's sort order.

use jiff::SignedDuration;
use jiff::civil::date;

use super::Value;
use super::bounds::encode;
use super::sort_key::Direction;
use crate::error::{Error, Result};
use crate::format::{
    Partition, PartitionField, PartitionSpec, PartitionValue, Schema, SortField, TableMetadata,
    Transform, Type,
};

const HOUR_MICROS: i64 = 3_600_000_000;

#[derive(PartialEq)]
struct PartitionColumn {
    column: usize,
    transform: Transform,
    is_date: bool,
}

#[derive(PartialEq)]
struct SortColumn {
    column: usize,
    direction: Direction,
}

/// A table's partition spec and sort order, for the rows of one schema.
#[derive(PartialEq)]
pub(crate) struct Arrangement {
    pub(crate) spec_id: i32,
    /// `None` if the rows are not sorted.
    pub(crate) sort_order_id: Option<i32>,
    partition: Vec<PartitionColumn>,
    sort: Vec<SortColumn>,
}

impl Arrangement {
    /// Resolves `spec` and the table's order against `schema`. A sort order that cannot be followed is ignored,
    /// which the specification allows.
    pub(crate) fn new(
        metadata: &TableMetadata,
        schema: &Schema,
        spec: &PartitionSpec,
    ) -> Result<Self> {
        let position = |id| schema.fields.iter().position(|field| field.id == id);
        let partition_column = |field: &PartitionField| {
            let column = position(field.source_id).ok_or_else(|| {
                Error::Invalid(format!("partition field {} has no column", field.name))
            })?;
            let is_date = schema.fields[column].kind == Type::Date;
            Ok(PartitionColumn { column, transform: field.transform, is_date })
        };
        let sort_column = |field: &SortField| {
            Some(SortColumn {
                column: position(field.source_id).filter(|_| field.is_identity())?,
                direction: Direction {
                    is_descending: field.is_descending(),
                    has_nulls_first: field.has_nulls_first(),
                },
            })
        };
        let order = metadata.sort_order();
        let sort =
            order.fields.iter().map(sort_column).collect::<Option<Vec<_>>>().unwrap_or_default();
        Ok(Self {
            spec_id: spec.id,
            sort_order_id: (!sort.is_empty()).then_some(order.order_id),
            partition: spec.fields.iter().map(partition_column).collect::<Result<_>>()?,
            sort,
        })
    }

    /// Returns true if rows can be written in any order.
    pub(crate) fn is_plain(&self) -> bool {
        self.partition.is_empty() && self.sort.is_empty()
    }

    pub(crate) fn partition_of(&self, row: &[Value]) -> Partition {
        let values = self.partition.iter().map(|field| field.apply(&row[field.column]));
        Partition { spec_id: self.spec_id, values: values.collect() }
    }

    /// Appends bytes that order rows by their partition, and then by the table's sort order.
    pub(crate) fn append_key(&self, row: &[Value], key: &mut Vec<u8>) {
        for field in &self.partition {
            let value = match field.apply(&row[field.column]) {
                PartitionValue::Null => Value::Null,
                PartitionValue::Boolean(flag) => Value::Boolean(flag),
                PartitionValue::Integer(number) => Value::Integer(number),
                PartitionValue::Text(text) => text.into(),
            };
            Direction::default().append(&value, key);
        }
        for SortColumn { column, direction } in &self.sort {
            direction.append(&row[*column], key);
        }
    }
}

impl PartitionColumn {
    /// Applies the partition transform to a column's value.
    fn apply(&self, value: &Value) -> PartitionValue {
        let days = |time: i64| if self.is_date { time } else { time.div_euclid(24 * HOUR_MICROS) };
        PartitionValue::Integer(match (self.transform, value) {
            (_, Value::Null) => return PartitionValue::Null,
            // An `int` is hashed as a `long`, so that widening it moves no row.
            (Transform::Bucket(count), _) => {
                ((murmur3(&encode(value, &Type::Long)) & i32::MAX) % count).into()
            }
            (Transform::Identity, Value::Integer(number)) => *number,
            (Transform::Hour, Value::Integer(time)) => time.div_euclid(HOUR_MICROS),
            (Transform::Day, Value::Integer(time)) => days(*time),
            (Transform::Month, Value::Integer(time)) => months(days(*time)),
            (Transform::Year, Value::Integer(time)) => months(days(*time)).div_euclid(12),
            (_, Value::Boolean(flag)) => return PartitionValue::Boolean(*flag),
            (_, Value::Bytes(text)) => {
                return PartitionValue::Text(String::from_utf8_lossy(text).into_owned());
            }
            _ => return PartitionValue::Null,
        })
    }
}

/// Converts days since 1970 to months since 1970.
fn months(days: i64) -> i64 {
    let day =
        date(1970, 1, 1).saturating_add(SignedDuration::from_secs(days.saturating_mul(86_400)));
    (i64::from(day.year()) - 1970) * 12 + i64::from(day.month()) - 1
}

/// The 32-bit Murmur3 hash for x86 with seed 0, which the specification prescribes for buckets.
fn murmur3(bytes: &[u8]) -> i32 {
    murmur3::murmur3_32_of_slice(bytes, 0).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_the_specification() {
        let hashes = [Value::Integer(34), Value::Decimal(1420), "iceberg".into()]
            .map(|value| murmur3(&encode(&value, &Type::Long)));
        assert_eq!(hashes, [2_017_239_379, -500_754_589, 1_210_000_089]);
    }

    #[test]
    fn a_time_before_1970_is_rounded_down() {
        for transform in [Transform::Year, Transform::Month, Transform::Day, Transform::Hour] {
            let field = PartitionColumn { column: 0, transform, is_date: false };
            let values = [-1, 0].map(|micros| field.apply(&Value::Integer(micros)));
            assert_eq!(values, [-1, 0].map(PartitionValue::Integer), "{transform}");
        }
    }
}
