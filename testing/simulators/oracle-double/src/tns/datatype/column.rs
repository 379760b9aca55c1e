//! Columns, their types, and the message that describes them.

use crate::tns::datatype::type_code as code;
use crate::tns::handshake::negotiation::{AL16UTF16, AL32UTF8};
use crate::tns::wire::message::{self, FieldVersion};
use crate::tns::wire::writer::Writer;

/// Character set form for text in the database character set.
const ORDINARY: u8 = 1;
/// Character set form for text in the national character set.
pub(crate) const NATIONAL: u8 = 2;
/// The scale of a NUMBER that was declared without one.
const FLOATING: i8 = -127;
const NANOSECONDS: i8 = 9;
const NULLABLE: u8 = 1;

/// A column of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The column name.
    pub name: String,
    /// The column type.
    pub kind: ColumnType,
}

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnType {
    /// NUMBER.
    Number,
    /// VARCHAR2.
    Varchar,
    /// NVARCHAR2.
    NationalVarchar,
    /// LONG.
    Long,
    /// DATE.
    Date,
    /// TIMESTAMP(9).
    Timestamp,
    /// TIMESTAMP(9) WITH TIME ZONE.
    TimestampTz,
    /// RAW.
    Raw,
    /// CLOB. All LOBs can only be fetched inline, not by locator.
    Clob,
    /// NCLOB.
    NationalClob,
    /// BLOB.
    Blob,
    /// BINARY_FLOAT.
    BinaryFloat,
    /// BINARY_DOUBLE.
    BinaryDouble,
    /// INTERVAL YEAR TO MONTH.
    IntervalYearToMonth,
    /// INTERVAL DAY TO SECOND(9).
    IntervalDayToSecond,
    /// ROWID.
    Rowid,
}

impl ColumnType {
    pub(crate) fn is_lob(self) -> bool {
        matches!(self, Self::Clob | Self::NationalClob | Self::Blob)
    }

    /// Returns the type code and the buffer size in bytes that is reported to the client.
    fn code_and_size(self) -> (u8, u16) {
        match self {
            Self::Number => (code::NUMBER, 22),
            Self::Varchar | Self::NationalVarchar => (code::VARCHAR, 4000),
            Self::Long => (code::LONG, 0),
            Self::Date => (code::DATE, 7),
            Self::Timestamp => (code::TIMESTAMP, 11),
            Self::TimestampTz => (code::TIMESTAMP_TZ, 13),
            Self::Raw => (code::RAW, 2000),
            Self::Clob | Self::NationalClob => (code::CLOB, 4000),
            Self::Blob => (code::BLOB, 4000),
            Self::BinaryFloat => (code::BINARY_FLOAT, 4),
            Self::BinaryDouble => (code::BINARY_DOUBLE, 8),
            Self::IntervalYearToMonth => (code::INTERVAL_YM, 5),
            Self::IntervalDayToSecond => (code::INTERVAL_DS, 11),
            Self::Rowid => (code::ROWID, 1),
        }
    }

    fn character_set_and_form(self) -> (u16, u8) {
        match self {
            Self::Varchar | Self::Long | Self::Clob => (AL32UTF8, ORDINARY),
            Self::NationalVarchar | Self::NationalClob => (AL16UTF16, NATIONAL),
            _ => (0, 0),
        }
    }

    fn scale(self) -> i8 {
        match self {
            Self::Number => FLOATING,
            Self::Timestamp | Self::TimestampTz | Self::IntervalDayToSecond => NANOSECONDS,
            _ => 0,
        }
    }
}

pub(crate) fn describe(columns: &[Column], version: FieldVersion, out: &mut Writer) {
    // A hash of the statement and the size of a row come first.
    out.byte(message::DESCRIPTION).zeros(2).count(columns.len());
    out.zeros(usize::from(!columns.is_empty()));
    for (position, column) in columns.iter().enumerate() {
        describe_type(column.kind, version, out);
        describe_name(&column.name, position, version, out);
    }
    // The date, flags, three hints for prefetching, the key in the result cache.
    out.zeros(6);
}

fn describe_type(kind: ColumnType, version: FieldVersion, out: &mut Writer) {
    let ((code, size), (set, form)) = (kind.code_and_size(), kind.character_set_and_form());
    // The zeros are flags and precision, then array length, flags, and object type and version.
    out.byte(code).zeros(2).byte(kind.scale().cast_unsigned()).integer(size).zeros(4);
    out.integer(set).byte(form).integer(if form == 0 { 0 } else { size });
    // The collation.
    out.zeros(version.count(&[FieldVersion::V12_2]));
}

fn describe_name(name: &str, position: usize, version: FieldVersion, out: &mut Writer) {
    use FieldVersion as Since;
    // The zeros are the name length for version 7, the schema and name of an object type, and
    // flags.
    out.byte(NULLABLE).zeros(1).counted(name.as_bytes()).zeros(2).count(position).zeros(1);
    out.zeros(version.count(&[Since::DOMAINS, Since::DOMAINS, Since::ANNOTATIONS]));
    // Dimensions, format and flags of a vector.
    out.zeros(version.count(&[Since::V23; 3]));
}
