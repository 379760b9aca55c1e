//! Decodes Avro binary data with the schema that it was written with.

use std::sync::Arc;

use super::node::{Node, Shape};
use crate::error::DataError;
use crate::logical::Logical;
use crate::schema::{Schema, Type};
use crate::value::{Map, Struct, Value};

/// The number of values that may be decoded beyond one per input byte and one per schema node. The
/// allowance is for values that take no bytes, such as nulls.
const EXTRA_VALUE_BUDGET: usize = 1024;

/// Decodes one value, which must use all of `bytes`.
pub(super) fn value(node: &Node, mut bytes: &[u8]) -> Result<Value, DataError> {
    let value = next(node, &mut bytes)?;
    if bytes.is_empty() { Ok(value) } else { Err(unfit("unexpected bytes after the value")) }
}

/// Decodes the first value of `bytes`, and advances `bytes` past it.
pub(super) fn next(node: &Node, bytes: &mut &[u8]) -> Result<Value, DataError> {
    let mut reader =
        AvroReader { rest: bytes, value_budget: bytes.len() + node.size + EXTRA_VALUE_BUDGET };
    let value = reader.value(node)?;
    *bytes = reader.rest;
    Ok(value)
}

struct AvroReader<'a> {
    rest: &'a [u8],
    /// The number of values that may still be decoded. The limit prevents a tiny input from
    /// expanding to a huge array of zero-byte items.
    value_budget: usize,
}

fn unfit(what: &str) -> DataError {
    DataError::unfit(format!("the data is not valid Avro for its schema: {what}"))
}

impl<'a> AvroReader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], DataError> {
        let (taken, rest) =
            self.rest.split_at_checked(count).ok_or_else(|| unfit("the data is truncated"))?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DataError> {
        self.take(N)?.try_into().map_err(|_| unfit("the data is truncated"))
    }

    /// Reads a zigzag varint.
    fn long(&mut self) -> Result<i64, DataError> {
        let mut bits = 0_u64;
        for shift in (0..70).step_by(7) {
            let [byte] = self.array()?;
            let payload = u64::from(byte & 0x7f);
            // The tenth byte has room for only one bit.
            if shift == 63 && payload > 1 {
                break;
            }
            bits |= payload << shift;
            if byte & 0x80 == 0 {
                return Ok((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed());
            }
        }
        Err(unfit("a number exceeds 64 bits"))
    }

    fn int(&mut self) -> Result<i32, DataError> {
        i32::try_from(self.long()?).map_err(|_| unfit("a number exceeds 32 bits"))
    }

    fn length(&mut self) -> Result<usize, DataError> {
        usize::try_from(self.long()?).map_err(|_| unfit("a length is negative"))
    }

    fn text(&mut self) -> Result<Arc<str>, DataError> {
        let length = self.length()?;
        let text = std::str::from_utf8(self.take(length)?)
            .map_err(|_| unfit("a string is not valid UTF-8"))?;
        Ok(Arc::from(text))
    }

    fn value(&mut self, node: &Node) -> Result<Value, DataError> {
        self.value_budget = self
            .value_budget
            .checked_sub(1)
            .ok_or_else(|| unfit("the data declares more values than it has bytes"))?;
        let Some(schema) = &node.schema else { return Ok(Value::Null) };
        let plain = match &node.shape {
            Shape::Null => Value::Null,
            Shape::Boolean => match self.array()? {
                [0] => Value::Boolean(false),
                [1] => Value::Boolean(true),
                _ => return Err(unfit("a boolean is neither 0 nor 1")),
            },
            Shape::Int => narrow(schema, self.int()?)?,
            Shape::Long => Value::Int64(self.long()?),
            Shape::Float => Value::Float32(f32::from_le_bytes(self.array()?)),
            Shape::Double => Value::Float64(f64::from_le_bytes(self.array()?)),
            Shape::Bytes => {
                let length = self.length()?;
                Value::Bytes(self.take(length)?.to_vec().into())
            }
            Shape::Fixed(size) => Value::Bytes(self.take(*size)?.to_vec().into()),
            Shape::String => Value::String(self.text()?),
            Shape::Enum(symbols) => {
                let symbol =
                    symbols.get(self.length()?).ok_or_else(|| unfit("unknown enum symbol"))?;
                Value::String(Arc::clone(symbol))
            }
            Shape::Array(items) => {
                let mut list = Vec::new();
                self.blocks(|reader| {
                    list.push(reader.value(items)?);
                    Ok(())
                })?;
                Value::array(list)
            }
            Shape::Map(values) => {
                let mut map = Map::new();
                self.blocks(|reader| {
                    let key = Value::String(reader.text()?);
                    map.insert(key, reader.value(values)?);
                    Ok(())
                })?;
                Value::Map(map.into())
            }
            Shape::Entries(key, value) => {
                let mut map = Map::new();
                self.blocks(|reader| {
                    let key = reader.value(key)?;
                    map.insert(key, reader.value(value)?);
                    Ok(())
                })?;
                Value::Map(map.into())
            }
            Shape::Record(parts) => return self.record(schema, parts),
            Shape::Optional(other, null_index) => {
                let branch = self.length()?;
                return match branch {
                    branch if branch == *null_index => Ok(Value::Null),
                    0 | 1 => self.optional(other, schema),
                    _ => Err(unfit("unknown union branch")),
                };
            }
            Shape::Union(branches) => return self.union(schema, branches),
        };
        match Logical::of(schema) {
            Some(logical) => logical.from_plain(schema, &plain),
            None => Ok(plain),
        }
    }

    /// Reads the blocks of an array or map, up to the terminating empty block.
    fn blocks(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<(), DataError>,
    ) -> Result<(), DataError> {
        loop {
            let count = self.long()?;
            if count < 0 {
                // A negative count is followed by the block's size in bytes, which is needed only
                // for skipping.
                self.long()?;
            }
            if count == 0 {
                return Ok(());
            }
            for _ in 0..count.unsigned_abs() {
                item(self)?;
            }
        }
    }

    fn record(&mut self, schema: &Schema, parts: &[Arc<Node>]) -> Result<Value, DataError> {
        let mut row = Struct::new(schema).ok_or_else(|| unfit("a record has no fields"))?;
        for (place, part) in parts.iter().enumerate() {
            row.put_at(place, self.value(part)?)?;
        }
        Ok(row.into())
    }

    /// Decodes the non-null branch of a nullable union. If the branch is a record, the resulting
    /// struct gets the optional Connect schema `schema`.
    fn optional(&mut self, other: &Node, schema: &Schema) -> Result<Value, DataError> {
        match (&other.shape, Logical::of(schema)) {
            (Shape::Record(parts), _) => self.record(schema, parts),
            _ => self.value(other),
        }
    }

    /// Reads a union as a struct in which only the selected branch's field has a value.
    fn union(&mut self, schema: &Schema, branches: &[Arc<Node>]) -> Result<Value, DataError> {
        let number = self.length()?;
        let branch = branches.get(number).ok_or_else(|| unfit("unknown union branch"))?;
        if branch.schema.is_none() {
            return Ok(Value::Null);
        }
        // The null branch has no field, so it does not count.
        let place = branches.iter().take(number).filter(|branch| branch.schema.is_some()).count();
        let field = schema.fields().and_then(|fields| fields.iter().nth(place));
        let field = field.ok_or_else(|| unfit("a union branch has no field"))?;
        let mut row = Struct::new(schema).ok_or_else(|| unfit("a union has no fields"))?;
        row.put_at(place, self.optional(branch, &field.schema)?)?;
        Ok(row.into())
    }
}

/// Converts an Avro `int` to the integer width of the Connect schema.
fn narrow(schema: &Schema, value: i32) -> Result<Value, DataError> {
    let out_of_range = |_| unfit("a number is out of range for its type");
    Ok(match schema.kind() {
        Type::Int8 => Value::Int8(value.try_into().map_err(out_of_range)?),
        Type::Int16 => Value::Int16(value.try_into().map_err(out_of_range)?),
        _ => Value::Int32(value),
    })
}
