//! Converts Oracle column values into their output form. Integers and floating-point values become
//! JSON numbers, and other values become strings.

use std::borrow::Cow;

use highwater_cdc::schema::LogicalType;
use highwater_cdc::{Cell, Scratch};

use super::number;
use super::temporal::{self, DATE_MASK, TIMESTAMP_MASK, TIMESTAMP_TZ_MASK};
use crate::ColumnLayout;
use crate::schema::ColumnType;
use crate::statement::Literal;

/// The kind of a column's values. It follows from the column's type, and determines how literals
/// are decoded and written as JSON.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Form {
    /// Text: VARCHAR2, CHAR with its padding, NVARCHAR2, NCHAR, LONG, ROWID, UROWID. A BOOLEAN is
    /// read as text too, and converted for its record.
    Text,
    /// An integer NUMBER that fits into 64 bits, written as a JSON number.
    Integer,
    /// A FLOAT, or a NUMBER that may be fractional or exceed 64 bits, written as a JSON string of
    /// its digits.
    Decimal,
    /// A BINARY_FLOAT or BINARY_DOUBLE, written as a JSON number.
    Float,
    /// DATE.
    Date,
    /// TIMESTAMP.
    Timestamp,
    /// TIMESTAMP WITH TIME ZONE.
    ZonedTimestamp,
    /// TIMESTAMP WITH LOCAL TIME ZONE.
    LocalTimestamp,
    /// INTERVAL YEAR TO MONTH.
    YearToMonth,
    /// INTERVAL DAY TO SECOND.
    DayToSecond,
    /// A RAW or LONG RAW value, written as base64.
    Raw,
    /// A CLOB or NCLOB value, written as text.
    Clob,
    /// A BLOB value, written as base64.
    Blob,
    /// An XMLTYPE value, written as text.
    Xml,
    /// A type whose values are not read, such as BFILE, JSON, VECTOR or an object type.
    Unread,
}

/// The reason why a literal is not a valid value of its column. It never quotes the literal.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum LiteralError {
    #[error("the value was unexpectedly written as {0}")]
    Kind(&'static str),
    #[error("the value does not match the session's formats")]
    Text,
    #[error("the date uses the format mask {0:?}, but the session's mask is {DATE_MASK:?}")]
    Mask(String),
    #[error("the column type is not supported")]
    Unread,
    #[error("the value cannot be represented in the configured modes")]
    Mode,
}

impl Form {
    /// Returns the kind of values that a column's type holds.
    pub fn of(column: &ColumnLayout) -> Self {
        use ColumnType as T;
        match column.column_type() {
            T::Varchar2
            | T::Char
            | T::Nvarchar2
            | T::Nchar
            | T::Long
            | T::RowId
            | T::Urowid
            | T::Boolean => Self::Text,
            T::Number if column.is_integer() => Self::Integer,
            T::Number | T::Float => Self::Decimal,
            T::BinaryFloat | T::BinaryDouble => Self::Float,
            T::Date => Self::Date,
            T::Timestamp { .. } => Self::Timestamp,
            T::TimestampWithTimeZone => Self::ZonedTimestamp,
            T::TimestampWithLocalTimeZone => Self::LocalTimestamp,
            T::IntervalYearToMonth => Self::YearToMonth,
            T::IntervalDayToSecond => Self::DayToSecond,
            T::Raw | T::LongRaw => Self::Raw,
            T::Clob | T::Nclob => Self::Clob,
            T::Blob => Self::Blob,
            T::XmlType => Self::Xml,
            T::Bfile | T::Json | T::Vector | T::Unknown(_) => Self::Unread,
        }
    }

    /// Returns the JSON type of the values, as table descriptions name it.
    pub const fn json_type(self) -> &'static str {
        match self {
            Self::Integer | Self::Float => "number",
            _ => "string",
        }
    }

    /// Returns true for large objects, which are stored outside the row and may be missing from
    /// images.
    pub const fn is_large(self) -> bool {
        matches!(self, Self::Clob | Self::Blob | Self::Xml)
    }

    /// Returns the database-independent type that `highwater_cdc` uses for values of this kind.
    pub(crate) const fn logical_type(self) -> LogicalType {
        match self {
            Self::Integer => LogicalType::Int64,
            Self::Decimal => LogicalType::VariableDecimal,
            Self::Float => LogicalType::Float64,
            Self::Date => LogicalType::Timestamp { precision: 0 },
            Self::Timestamp => LogicalType::Timestamp { precision: 9 },
            Self::ZonedTimestamp | Self::LocalTimestamp => {
                LogicalType::ZonedTimestamp { precision: 9 }
            }
            Self::Raw | Self::Blob => LogicalType::Binary,
            Self::Text | Self::Clob => LogicalType::Text,
            Self::Xml => LogicalType::Xml,
            Self::YearToMonth | Self::DayToSecond | Self::Unread => LogicalType::Other,
        }
    }

    /// Decodes a literal from redo SQL into the normalized column value that is written to a
    /// record.
    ///
    /// # Errors
    /// Fails if the literal is not a value of this type.
    #[inline(always)]
    pub(crate) fn cell<'a>(
        self,
        mut literal: &'a Literal<'_>,
        scratch: &'a mut Scratch,
    ) -> Result<Cell<'a>, LiteralError> {
        use Literal as L;
        while let L::Json(value) = literal {
            literal = value;
        }

        let out = &mut scratch.text;
        // Some releases give a mask, which must then be the session's.
        let has_mask = |mask: &Option<Cow<'_, str>>, expected| {
            mask.as_deref().is_none_or(|mask| temporal::is_mask(mask, expected))
        };
        let text = match (self, literal) {
            (Self::Unread, _) => return Err(LiteralError::Unread),
            (_, L::Null) => return Ok(Cell::Null),
            (Self::Text | Self::Clob, L::Text(text) | L::National(text)) => Some(&**text),
            (Self::Integer, L::Text(text)) => number::integer(text).map(|it| borrow_via(it, out)),
            (Self::Decimal, L::Text(text)) => number::decimal(text).map(|it| borrow_via(it, out)),
            (Self::Float, L::Text(text)) => number::float(text, out),
            (Self::Raw | Self::Blob, L::Raw(hex)) => {
                return bytes(hex, &mut scratch.bytes).map(Cell::Bytes).ok_or(LiteralError::Text);
            }
            (Self::Blob, L::EmptyBlob) => return Ok(Cell::Bytes(&[])),
            (Self::Clob, L::EmptyClob) => Some(""),
            // The literal is a placeholder for a value that is written in pieces.
            (Self::Xml, _) | (Self::Text, L::EmptyClob) => return Ok(Cell::Unavailable),
            (Self::Date, L::Date { mask, .. }) if !temporal::is_mask(mask, DATE_MASK) => {
                return Err(LiteralError::Mask(mask.chars().take(64).collect()));
            }
            (Self::Date, L::Date { value, .. }) => temporal::date(value, out),
            (Self::Timestamp, L::Timestamp { value, mask }) => {
                temporal::timestamp(value, out).filter(|_| has_mask(mask, TIMESTAMP_MASK))
            }
            (Self::ZonedTimestamp, L::TimestampTz { value, mask }) => {
                temporal::zoned(value, out).filter(|_| has_mask(mask, TIMESTAMP_TZ_MASK))
            }
            (Self::LocalTimestamp, L::TimestampTz { value, mask }) => {
                temporal::local(value, out).filter(|_| has_mask(mask, TIMESTAMP_TZ_MASK))
            }
            (Self::YearToMonth, L::YearToMonth(text)) => temporal::year_to_month(text, out),
            (Self::DayToSecond, L::DayToSecond(text)) => temporal::day_to_second(text, out),
            (_, other) => return Err(LiteralError::Kind(kind(other))),
        };
        text.map(Cell::Text).ok_or(LiteralError::Text)
    }
}

/// Returns `text` as a slice, moving it into `out` if it is owned.
fn borrow_via<'a>(text: Cow<'a, str>, out: &'a mut String) -> &'a str {
    match text {
        Cow::Borrowed(text) => text,
        Cow::Owned(text) => {
            *out = text;
            out
        }
    }
}

fn bytes<'a>(hex: &str, out: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    out.resize(hex.len() / 2, 0);
    base16ct::mixed::decode(hex, out).ok()
}

/// Returns the SQL name of a literal's kind, for error messages.
const fn kind(literal: &Literal<'_>) -> &'static str {
    match literal {
        Literal::Null => "NULL",
        Literal::Unsupported => "Unsupported Type",
        Literal::Text(_) => "a quoted string",
        Literal::National(_) => "UNISTR",
        Literal::Date { .. } => "TO_DATE",
        Literal::Timestamp { .. } => "TO_TIMESTAMP",
        Literal::TimestampTz { .. } => "TO_TIMESTAMP_TZ",
        Literal::YearToMonth(_) => "TO_YMINTERVAL",
        Literal::DayToSecond(_) => "TO_DSINTERVAL",
        Literal::Raw(_) => "HEXTORAW",
        Literal::EmptyClob => "EMPTY_CLOB",
        Literal::EmptyBlob => "EMPTY_BLOB",
        Literal::Json(_) => "JSON",
        Literal::Other(_) => "an object type constructor",
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::encode::{Encoder, JsonEncoder};
    use highwater_cdc::schema::{ColumnSchema, Key, TableSchema};

    use super::*;
    use crate::delivery::source::format;

    fn column(type_name: &str, precision: Option<u32>, scale: Option<i32>) -> ColumnLayout {
        ColumnLayout {
            name: "C".to_owned(),
            type_name: type_name.to_owned(),
            length: None,
            precision,
            scale,
            is_nullable: true,
        }
    }

    #[test]
    fn each_column_type_maps_to_its_form() {
        for (form_expected, names) in [
            (Form::Text, "VARCHAR2,CHAR,NVARCHAR2,NCHAR,LONG,ROWID,UROWID"),
            (Form::Decimal, "NUMBER,FLOAT,INTEGER"),
            (Form::Float, "BINARY_FLOAT,BINARY_DOUBLE"),
            (Form::Date, "DATE"),
            (Form::Timestamp, "TIMESTAMP(6)"),
            (Form::ZonedTimestamp, "TIMESTAMP(9) WITH TIME ZONE"),
            (Form::LocalTimestamp, "TIMESTAMP(6) WITH LOCAL TIME ZONE"),
            (Form::YearToMonth, "INTERVAL YEAR(2) TO MONTH"),
            (Form::DayToSecond, "INTERVAL DAY(2) TO SECOND(6)"),
            (Form::Raw, "RAW,LONG RAW"),
            (Form::Clob, "CLOB,NCLOB"),
            (Form::Blob, "BLOB"),
            (Form::Xml, "XMLTYPE"),
            (Form::Unread, "BFILE,JSON,VECTOR,SDO_GEOMETRY"),
        ] {
            for name in names.split(',') {
                assert_eq!(Form::of(&column(name, None, None)), form_expected, "{name}");
            }
        }

        let number = |precision, scale| Form::of(&column("NUMBER", Some(precision), Some(scale)));
        assert_eq!(number(18, 0), Form::Integer);
        assert_eq!(number(19, 0), Form::Decimal);
        assert_eq!(number(10, 2), Form::Decimal);
    }

    fn written(form: Form, literal: &Literal<'_>) -> Result<String, LiteralError> {
        let column = vec![ColumnSchema::new("C", form.logical_type(), true)];
        let table = TableSchema::new(["D", "S", "T"], "t".into(), 1, column, Key::Columns(vec![0]));
        let mut scratch = Scratch::default();
        let row = [form.cell(literal, &mut scratch)?];
        let key = JsonEncoder::new(format("t", None)).key(&table, &row[..], None).unwrap().unwrap();
        Ok(String::from_utf8(key[r#"{"C":"#.len()..key.len() - 1].to_vec()).unwrap())
    }

    fn text(text: &str) -> Literal<'_> {
        Literal::Text(Cow::Borrowed(text))
    }

    #[test]
    fn each_form_is_encoded_as_the_expected_json() {
        let national = |text| Literal::National(Cow::Borrowed(text));
        let raw = |hex| Literal::Raw(Cow::Borrowed(hex));
        let date = Literal::Date { value: "2024-05-06 07:08:09".into(), mask: DATE_MASK.into() };
        let timestamp =
            Literal::Timestamp { value: "2024-05-06 07:08:09.120000000".into(), mask: None };
        let zoned = Literal::TimestampTz {
            value: "2024-05-06 07:08:09.500000000 +02:00".into(),
            mask: Some(TIMESTAMP_TZ_MASK.into()),
        };
        let local =
            Literal::TimestampTz { value: "2024-05-06 05:08:09.500000000".into(), mask: None };
        let json = Literal::Json(Box::new(raw("7b7d")));
        for (form, literal, expected) in [
            (Form::Text, text("O'Brien \"x\"  "), r#""O'Brien \"x\"  ""#),
            (Form::Text, national("J\u{f6}rg"), "\"J\u{f6}rg\""),
            (Form::Integer, text("-101"), "-101"),
            (Form::Integer, text("1E+05"), "100000"),
            (Form::Decimal, text("-.25"), r#""-0.25""#),
            (Form::Float, text("1.50000005E+010"), "1.50000005E+010"),
            (Form::Float, text("Inf"), r#""Infinity""#),
            (Form::Date, date, r#""2024-05-06 07:08:09""#),
            (Form::Timestamp, timestamp, r#""2024-05-06 07:08:09.12""#),
            (Form::ZonedTimestamp, zoned, r#""2024-05-06 07:08:09.5+02:00""#),
            (Form::LocalTimestamp, local, r#""2024-05-06 05:08:09.5+00:00""#),
            (Form::YearToMonth, Literal::YearToMonth("-0001-11".into()), r#""-1-11""#),
            (
                Form::DayToSecond,
                Literal::DayToSecond("+00002 03:04:05.600000".into()),
                r#""2 03:04:05.6""#,
            ),
            (Form::Raw, raw("00ff10"), r#""AP8Q""#),
            (Form::Raw, raw("00FF"), r#""AP8=""#),
            (Form::Clob, text("short"), r#""short""#),
            (Form::Clob, Literal::EmptyClob, r#""""#),
            (Form::Blob, Literal::EmptyBlob, r#""""#),
            (Form::Blob, raw("00"), r#""AA==""#),
            (Form::Blob, json, r#""e30=""#),
            (Form::Date, Literal::Null, "null"),
        ] {
            assert_eq!(written(form, &literal).as_deref(), Ok(expected), "{form:?} {literal:?}");
        }
    }

    #[test]
    fn wrong_literal_type_is_rejected_without_quoting_the_value() {
        let refused = |form, literal: &Literal<'_>| {
            let error = written(form, literal).unwrap_err();
            assert!(!error.to_string().contains("secret"), "{error}");
            error
        };
        assert_eq!(refused(Form::Integer, &text("secret")), LiteralError::Text);
        assert_eq!(refused(Form::Integer, &text("1.5")), LiteralError::Text);
        assert_eq!(refused(Form::Date, &text("secret")), LiteralError::Kind("a quoted string"));
        assert_eq!(
            refused(Form::Text, &Literal::Raw("c102".into())),
            LiteralError::Kind("HEXTORAW")
        );
        assert_eq!(refused(Form::Raw, &Literal::Raw("+f".into())), LiteralError::Text);
        assert_eq!(refused(Form::Raw, &Literal::Raw("abc".into())), LiteralError::Text);
        assert_eq!(refused(Form::Blob, &Literal::EmptyClob), LiteralError::Kind("EMPTY_CLOB"));
        assert_eq!(refused(Form::Unread, &Literal::Null), LiteralError::Unread);
        assert_eq!(
            refused(Form::Text, &Literal::Unsupported),
            LiteralError::Kind("Unsupported Type")
        );
        let other = Literal::Other("MDSYS.SDO_POINT('secret')".into());
        assert_eq!(refused(Form::Text, &other), LiteralError::Kind("an object type constructor"));
        let date = Literal::Date { value: "06-MAY-24".into(), mask: "DD-MON-RR".into() };
        assert_eq!(refused(Form::Date, &date), LiteralError::Mask("DD-MON-RR".to_owned()));
        let mask = Some("DD-MON-RR HH.MI.SSXFF AM".into());
        let timestamp = Literal::Timestamp { value: "2024-05-06 07:08:09".into(), mask };
        assert_eq!(refused(Form::Timestamp, &timestamp), LiteralError::Text);
    }
}
