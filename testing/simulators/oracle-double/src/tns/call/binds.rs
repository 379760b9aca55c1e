//! Descriptions of a client's bind and define variables, and the bind values.

use std::io;

use crate::tns::datatype::column::NATIONAL;
use crate::tns::datatype::type_code as code;
use crate::tns::wire::message::{self, FieldVersion};
use crate::tns::wire::reader::Field::{Byte, Counted, Integer};
use crate::tns::wire::reader::{Reader, malformed};
use crate::tns::wire::writer::Writer;
use crate::tns::{ColumnType, Value};

/// Maximum size of a string variable, in bytes. A larger variable counts as LONG.
const LONGEST_STRING: u64 = 32767;
const DIRECTION_IN: u8 = 0x20;

/// A client variable: either a bind, or a define that receives a column.
#[derive(Clone, Copy)]
pub(crate) struct Variable {
    code: u8,
    size: u64,
    national: bool,
}

impl Variable {
    pub(crate) fn read(input: &mut Reader, version: FieldVersion) -> io::Result<Self> {
        let [code, _flags, _precision, _scale] = input.array()?;
        let size = input.integer()?;
        // Array length, flags, object type and version, and character set.
        input.skip(&[Integer, Integer, Counted, Integer, Integer])?;
        let national = input.byte()? == NATIONAL;
        // LOB prefetch size and collation.
        input.skip(&[Integer])?;
        input.skip_if(version >= FieldVersion::V12_2, &[Integer])?;
        Ok(Self { code, size, national })
    }

    /// Returns true if the variable receives a LOB's content instead of a locator.
    pub(crate) fn is_inline(&self) -> bool {
        matches!(self.code, code::LONG | code::LONG_RAW)
    }

    fn kind(self) -> Option<ColumnType> {
        Some(match self.code {
            code::VARCHAR | code::CHAR | code::LONG if self.national => ColumnType::NationalVarchar,
            code::VARCHAR | code::CHAR | code::LONG => ColumnType::Varchar,
            code::NUMBER | code::INTEGER => ColumnType::Number,
            code::RAW | code::LONG_RAW => ColumnType::Raw,
            code::DATE | code::TIMESTAMP => ColumnType::Timestamp,
            code::TIMESTAMP_TZ => ColumnType::TimestampTz,
            code::BINARY_FLOAT => ColumnType::BinaryFloat,
            code::BINARY_DOUBLE => ColumnType::BinaryDouble,
            code::INTERVAL_YM => ColumnType::IntervalYearToMonth,
            code::INTERVAL_DS => ColumnType::IntervalDayToSecond,
            _ => return None,
        })
    }

    fn value(self, input: &mut Reader) -> io::Result<Value> {
        let unreadable = || malformed(format!("an unreadable bind of type {}", self.code));
        let kind = self.kind().ok_or_else(unreadable)?;
        Value::decode(&input.string()?, kind).ok_or_else(unreadable)
    }
}

/// The binds of a statement. A client describes them once and then sends only values.
#[derive(Clone, Default)]
pub(crate) struct Binds {
    pub(crate) variables: Vec<Variable>,
    pub(crate) of_plsql: bool,
}

impl Binds {
    /// Reads the bind values and returns them in variable order. For SQL, the client sends LONG
    /// values last.
    pub(crate) fn values(&self, input: &mut Reader) -> io::Result<Vec<Value>> {
        input.skip_if(!self.variables.is_empty(), &[Byte])?;
        let mut sent: Vec<_> = self.variables.iter().enumerate().collect();
        sent.sort_by_key(|(_, variable)| !self.of_plsql && variable.size > LONGEST_STRING);
        let mut values = vec![Value::Null; sent.len()];
        for (position, variable) in sent {
            values[position] = variable.value(input)?;
        }
        Ok(values)
    }

    /// Tells the client that all binds of its PL/SQL block are IN parameters.
    pub(crate) fn write_directions(&self, out: &mut Writer) {
        let count = self.variables.len();
        // Flags precede the count. Iterations, a length, a bit vector and a ROWID follow it.
        out.byte(message::BIND_DIRECTIONS).zeros(1).count(count % 256).count(count / 256).zeros(4);
        out.raw(&vec![DIRECTION_IN; count]);
    }
}
