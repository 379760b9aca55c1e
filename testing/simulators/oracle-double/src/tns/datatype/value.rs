//! Values and their encoding for each column type.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use crate::tns::ColumnType;
use crate::tns::datatype::number;
use crate::tns::datatype::time;

const SIGN: u8 = 0x80;

/// The value of a column or bind. The column type determines the encoding. A value that does not
/// match the type fails the fetch with ORA-00600.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// NULL, of any type. Empty text and empty bytes arrive as NULL, too.
    Null,
    /// NUMBER, as decimal text. A bind value has no exponent and no redundant zeros.
    Number(String),
    /// VARCHAR2, NVARCHAR2, LONG, CLOB, NCLOB, or the 18 characters of a ROWID.
    Text(String),
    /// RAW or BLOB, or national text that is already encoded.
    Raw(Vec<u8>),
    /// TIMESTAMP, or DATE, which drops the fraction.
    Time(DateTime),
    /// TIMESTAMP WITH TIME ZONE: the local time and its UTC offset.
    Zoned(DateTime, Offset),
    /// BINARY_FLOAT.
    Float(f32),
    /// BINARY_DOUBLE.
    Double(f64),
    /// INTERVAL YEAR TO MONTH.
    Months(i32),
    /// INTERVAL DAY TO SECOND.
    Duration(SignedDuration),
}

impl Value {
    /// Encodes the value. Returns `None` if it does not match the type.
    pub(crate) fn encode(&self, kind: ColumnType) -> Option<Vec<u8>> {
        use ColumnType as Type;
        Some(match (self, kind) {
            (Self::Null, _) => Vec::new(),
            (Self::Number(text), Type::Number) => number::encode(text)?,
            (Self::Text(text), Type::Varchar | Type::Long | Type::Clob) => text.clone().into(),
            (Self::Text(text), Type::NationalVarchar | Type::NationalClob) => utf16(text),
            (
                Self::Raw(bytes),
                Type::Raw | Type::Blob | Type::NationalVarchar | Type::NationalClob,
            ) => bytes.clone(),
            (Self::Time(at), Type::Date) => time::date(*at),
            (Self::Time(at), Type::Timestamp) => time::timestamp(*at),
            (Self::Zoned(at, offset), Type::TimestampTz) => time::zoned(*at, *offset)?,
            (Self::Float(float), Type::BinaryFloat) => sortable(float.to_be_bytes()),
            (Self::Double(double), Type::BinaryDouble) => sortable(double.to_be_bytes()),
            (Self::Months(months), Type::IntervalYearToMonth) => time::months(*months),
            (Self::Duration(duration), Type::IntervalDayToSecond) => time::duration(*duration)?,
            _ => return None,
        })
    }

    /// Decodes a value. Returns `None` if the bytes are invalid for the type.
    pub(crate) fn decode(bytes: &[u8], kind: ColumnType) -> Option<Self> {
        use ColumnType as Type;
        Some(match kind {
            _ if bytes.is_empty() => Self::Null,
            Type::Number => Self::Number(number::decode(bytes)?),
            Type::Varchar | Type::Long | Type::Clob | Type::Rowid => {
                Self::Text(str::from_utf8(bytes).ok()?.to_owned())
            }
            Type::NationalVarchar | Type::NationalClob => Self::Text(read_utf16(bytes)?),
            Type::Raw | Type::Blob => Self::Raw(bytes.to_vec()),
            Type::Date | Type::Timestamp => Self::Time(time::read_time(bytes)?),
            Type::TimestampTz => time::read_zoned(bytes).map(|(at, by)| Self::Zoned(at, by))?,
            Type::BinaryFloat => Self::Float(f32::from_be_bytes(read_sortable(bytes)?)),
            Type::BinaryDouble => Self::Double(f64::from_be_bytes(read_sortable(bytes)?)),
            Type::IntervalYearToMonth => Self::Months(time::read_months(bytes)?),
            Type::IntervalDayToSecond => Self::Duration(time::read_duration(bytes)?),
        })
    }
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn read_utf16(bytes: &[u8]) -> Option<String> {
    let (units, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect()
}

/// Transforms IEEE 754 bytes so that they sort in numeric order.
fn sortable<const N: usize>(ieee: [u8; N]) -> Vec<u8> {
    flipped(ieee, ieee[0] & SIGN != 0).to_vec()
}

fn read_sortable<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    Some(flipped(bytes.try_into().ok()?, bytes[0] & SIGN == 0))
}

fn flipped<const N: usize>(mut bytes: [u8; N], negative: bool) -> [u8; N] {
    if negative {
        return bytes.map(|byte| !byte);
    }
    bytes[0] ^= SIGN;
    bytes
}
