//! Column types, parsed from their names in the data dictionary.

use crate::ColumnLayout;

/// The type of a column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ColumnType {
    /// VARCHAR2, VARCHAR.
    Varchar2,
    /// CHAR, padded with blanks.
    Char,
    /// NVARCHAR2.
    Nvarchar2,
    /// NCHAR, padded with blanks.
    Nchar,
    /// NUMBER, INTEGER, DECIMAL.
    Number,
    /// FLOAT, a NUMBER whose precision is in binary digits.
    Float,
    /// `BINARY_FLOAT`.
    BinaryFloat,
    /// `BINARY_DOUBLE`.
    BinaryDouble,
    /// DATE, with a time of day in seconds and no zone.
    Date,
    /// TIMESTAMP without a zone.
    Timestamp {
        /// Number of fractional digits, if the type name gives it.
        digits: Option<u8>,
    },
    /// TIMESTAMP WITH TIME ZONE.
    TimestampWithTimeZone,
    /// TIMESTAMP WITH LOCAL TIME ZONE.
    TimestampWithLocalTimeZone,
    /// INTERVAL YEAR TO MONTH.
    IntervalYearToMonth,
    /// INTERVAL DAY TO SECOND.
    IntervalDayToSecond,
    /// RAW.
    Raw,
    /// LONG.
    Long,
    /// LONG RAW.
    LongRaw,
    /// CLOB.
    Clob,
    /// NCLOB.
    Nclob,
    /// BLOB.
    Blob,
    /// BFILE, the name of a file.
    Bfile,
    /// XMLTYPE.
    XmlType,
    /// BOOLEAN (23ai).
    Boolean,
    /// JSON (21c).
    Json,
    /// VECTOR (23ai).
    Vector,
    /// ROWID.
    RowId,
    /// UROWID.
    Urowid,
    /// Any other type, such as a user-defined one, with its name.
    Unknown(String),
}

impl ColumnType {
    /// Parses a type name from the dictionary, such as `TIMESTAMP(6) WITH TIME ZONE`.
    pub fn of(text: &str) -> Self {
        let name = text.trim().to_ascii_uppercase();
        if let Some(rest) = name.strip_prefix("TIMESTAMP") {
            return timestamp(rest);
        }

        match before_size(&name) {
            "VARCHAR2" | "VARCHAR" => Self::Varchar2,
            "CHAR" => Self::Char,
            "NVARCHAR2" => Self::Nvarchar2,
            "NCHAR" => Self::Nchar,
            "NUMBER" | "INTEGER" | "DECIMAL" => Self::Number,
            "FLOAT" => Self::Float,
            "BINARY_FLOAT" => Self::BinaryFloat,
            "BINARY_DOUBLE" => Self::BinaryDouble,
            "DATE" => Self::Date,
            "INTERVAL YEAR" => Self::IntervalYearToMonth,
            "INTERVAL DAY" => Self::IntervalDayToSecond,
            "RAW" => Self::Raw,
            "LONG" => Self::Long,
            "LONG RAW" => Self::LongRaw,
            "CLOB" => Self::Clob,
            "NCLOB" => Self::Nclob,
            "BLOB" => Self::Blob,
            "BFILE" => Self::Bfile,
            "XMLTYPE" | "SYS.XMLTYPE" | "PUBLIC.XMLTYPE" => Self::XmlType,
            "BOOLEAN" => Self::Boolean,
            "JSON" => Self::Json,
            "VECTOR" => Self::Vector,
            "ROWID" => Self::RowId,
            "UROWID" => Self::Urowid,
            _ => Self::Unknown(text.to_owned()),
        }
    }

    /// Returns true for a large object type. Its values arrive in pieces and never appear in a
    /// WHERE clause.
    pub const fn is_lob(&self) -> bool {
        matches!(self, Self::Clob | Self::Nclob | Self::Blob | Self::XmlType)
    }

    /// Returns true if the type's text is in the national character set.
    pub const fn is_national(&self) -> bool {
        matches!(self, Self::Nchar | Self::Nvarchar2 | Self::Nclob)
    }

    /// Returns true if the type can be part of a key, which requires its values to appear in the
    /// WHERE clause of every change.
    pub(crate) const fn can_be_key(&self) -> bool {
        self.can_be_read() && !self.is_lob() && !matches!(self, Self::Long | Self::LongRaw)
    }

    /// Returns true if a query can look up and order rows by a value of this type that is bound as
    /// text.
    ///
    /// National character types are excluded, because the bind variable's character set may lack
    /// their characters. Timestamps with a time zone are excluded, because one instant has many
    /// texts. Binary floats are excluded, because they have no exact text.
    pub(crate) const fn can_be_compared(&self) -> bool {
        use ColumnType::{Char, Date, Number, Raw, Timestamp, Varchar2};
        matches!(self, Number | Varchar2 | Char | Date | Timestamp { .. } | Raw)
    }

    /// Returns true if LogMiner returns the type's values in a form that the connector can parse.
    pub(crate) const fn can_be_read(&self) -> bool {
        !matches!(self, Self::Bfile | Self::Boolean | Self::Json | Self::Vector | Self::Unknown(_))
    }
}

/// Parses the part of a type name after `TIMESTAMP`.
fn timestamp(rest: &str) -> ColumnType {
    match rest {
        _ if rest.contains("LOCAL TIME ZONE") => ColumnType::TimestampWithLocalTimeZone,
        _ if rest.contains("TIME ZONE") => ColumnType::TimestampWithTimeZone,
        _ => {
            let digits = rest.trim().strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
            ColumnType::Timestamp { digits: digits.and_then(|digits| digits.trim().parse().ok()) }
        }
    }
}

/// Returns a type name without its size: `VARCHAR2` for `VARCHAR2(30 CHAR)`, and `INTERVAL DAY` for
/// `INTERVAL DAY(2) TO SECOND(6)`.
fn before_size(name: &str) -> &str {
    let name = name.split_once('(').map_or(name, |(name, _)| name);
    name.split_once(" TO ").map_or(name, |(name, _)| name).trim_end()
}

/// Returns true for the names that Oracle gives its own hidden columns, such as `SYS_NC00009$`. LogMiner
/// includes some of them in statements (Debezium dbz#1676).
pub fn is_system_column(name: &str) -> bool {
    let begins = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    name == "ORA_ARCHIVE_STATE"
        || (name.ends_with('$') && begins(&["SYS_", "ORABCTAB_"]))
        || begins(&["SYS_IME_"])
        // Extended statistics have a generated name of 30 characters.
        || (name.len() == 30 && begins(&["SYS_STS", "SYS_STU"]))
}

/// The longest string that is stored in its row, in bytes.
const INLINE_BYTES: u32 = 4_000;

impl ColumnLayout {
    /// Returns true if LogMiner may write the column's value in separate redo rows after the row
    /// change.
    pub(crate) fn has_pieces(&self) -> bool {
        // A length counts characters, which have up to four bytes.
        let is_long = self.length > Some(INLINE_BYTES / 4);
        match self.column_type() {
            ColumnType::Varchar2 | ColumnType::Nvarchar2 => is_long,
            other => other.is_lob(),
        }
    }

    /// Returns true for a string column that requires `MAX_STRING_SIZE=EXTENDED`.
    pub(crate) fn is_extended(&self) -> bool {
        match self.column_type() {
            ColumnType::Varchar2 => self.length > Some(INLINE_BYTES),
            ColumnType::Nvarchar2 => self.length > Some(INLINE_BYTES / 2),
            _ => false,
        }
    }

    /// Returns the column's parsed type.
    pub fn column_type(&self) -> ColumnType {
        ColumnType::of(&self.type_name)
    }

    /// Returns the column's type as written in DDL, such as `NUMBER(10,2)`.
    pub fn declared_type(&self) -> String {
        let name = self.type_name.trim();
        let has_size = name.contains('(');
        match (self.column_type(), self.precision, self.length) {
            _ if has_size => name.to_owned(),
            (ColumnType::Number, Some(precision), _) => match self.scale {
                Some(scale) if scale != 0 => format!("{name}({precision},{scale})"),
                _ => format!("{name}({precision})"),
            },
            (ColumnType::Number, None, _) if self.scale == Some(0) => format!("{name}(*,0)"),
            (ColumnType::Float, Some(precision), _) => format!("{name}({precision})"),
            (
                ColumnType::Varchar2
                | ColumnType::Char
                | ColumnType::Nvarchar2
                | ColumnType::Nchar
                | ColumnType::Raw
                | ColumnType::Urowid,
                _,
                Some(length),
            ) => format!("{name}({length})"),
            _ => name.to_owned(),
        }
    }

    /// Returns true for an integer of at most 18 digits, which any JSON reader with 64-bit integers
    /// reads exactly.
    pub(crate) fn is_integer(&self) -> bool {
        let (Some(precision), scale) = (self.precision, self.scale.unwrap_or(0)) else {
            return false;
        };
        let digits = i64::from(precision) - i64::from(scale);
        self.column_type() == ColumnType::Number && scale <= 0 && digits <= 18
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_of_the_dictionary_is_read() {
        use ColumnType::{
            Bfile, BinaryDouble, BinaryFloat, Blob, Boolean, Char, Clob, Date, Float,
            IntervalDayToSecond, IntervalYearToMonth, Json, Long, LongRaw, Nchar, Nclob, Number,
            Nvarchar2, Raw, RowId, Timestamp, TimestampWithLocalTimeZone, TimestampWithTimeZone,
            Unknown, Urowid, Varchar2, Vector, XmlType,
        };
        for (text, expected) in [
            ("VARCHAR2", Varchar2),
            ("VARCHAR2(30 CHAR)", Varchar2),
            ("CHAR", Char),
            ("NVARCHAR2", Nvarchar2),
            ("NCHAR", Nchar),
            ("NUMBER", Number),
            ("number(10,2)", Number),
            ("INTEGER", Number),
            ("FLOAT", Float),
            ("BINARY_FLOAT", BinaryFloat),
            ("BINARY_DOUBLE", BinaryDouble),
            ("DATE", Date),
            ("TIMESTAMP", Timestamp { digits: None }),
            ("TIMESTAMP(6)", Timestamp { digits: Some(6) }),
            ("TIMESTAMP(0)", Timestamp { digits: Some(0) }),
            ("TIMESTAMP(9) WITH TIME ZONE", TimestampWithTimeZone),
            ("TIMESTAMP(3) WITH LOCAL TIME ZONE", TimestampWithLocalTimeZone),
            ("INTERVAL YEAR(2) TO MONTH", IntervalYearToMonth),
            ("INTERVAL YEAR TO MONTH", IntervalYearToMonth),
            ("INTERVAL DAY(2) TO SECOND(6)", IntervalDayToSecond),
            ("RAW", Raw),
            ("LONG", Long),
            ("LONG RAW", LongRaw),
            ("CLOB", Clob),
            ("NCLOB", Nclob),
            ("BLOB", Blob),
            ("BFILE", Bfile),
            ("XMLTYPE", XmlType),
            ("SYS.XMLTYPE", XmlType),
            ("BOOLEAN", Boolean),
            ("JSON", Json),
            ("VECTOR(3, FLOAT32)", Vector),
            ("ROWID", RowId),
            ("UROWID", Urowid),
            ("SDO_GEOMETRY", Unknown("SDO_GEOMETRY".to_owned())),
            ("", Unknown(String::new())),
        ] {
            assert_eq!(ColumnType::of(text), expected, "{text}");
        }
    }

    fn column(type_name: &str, size: (Option<u32>, Option<u32>, Option<i32>)) -> ColumnLayout {
        let (length, precision, scale) = size;
        ColumnLayout {
            name: "C".to_owned(),
            type_name: type_name.to_owned(),
            length,
            precision,
            scale,
            is_nullable: true,
        }
    }

    #[test]
    fn a_type_is_shown_as_it_would_be_declared() {
        for (type_name, size, shown) in [
            ("NUMBER", (Some(22), Some(10), Some(2)), "NUMBER(10,2)"),
            ("NUMBER", (Some(22), Some(10), Some(0)), "NUMBER(10)"),
            ("NUMBER", (Some(22), Some(5), Some(-2)), "NUMBER(5,-2)"),
            ("NUMBER", (Some(22), None, Some(0)), "NUMBER(*,0)"),
            ("NUMBER", (Some(22), None, None), "NUMBER"),
            ("FLOAT", (Some(22), Some(126), None), "FLOAT(126)"),
            ("VARCHAR2", (Some(30), None, None), "VARCHAR2(30)"),
            ("DATE", (Some(7), None, None), "DATE"),
            ("CLOB", (Some(4000), None, None), "CLOB"),
            ("TIMESTAMP(6)", (Some(11), None, Some(6)), "TIMESTAMP(6)"),
        ] {
            assert_eq!(column(type_name, size).declared_type(), shown);
        }
    }

    #[test]
    fn integer_column_has_at_most_18_digits() {
        for (size, expected) in [
            ((None, Some(18), Some(0)), true),
            ((None, Some(18), None), true),
            ((None, Some(19), Some(0)), false),
            ((None, Some(16), Some(-2)), true),
            ((None, Some(17), Some(-2)), false),
            ((None, Some(5), Some(1)), false),
            ((None, None, Some(0)), false),
        ] {
            assert_eq!(column("NUMBER", size).is_integer(), expected, "{size:?}");
        }
        assert!(!column("FLOAT", (None, Some(10), Some(0))).is_integer());
    }

    #[test]
    fn only_large_object_types_have_pieces_without_a_length() {
        let names = "CLOB,NCLOB,BLOB,clob, Blob ,NCLOB(4000),XMLTYPE,BFILE,VARCHAR2,LONG RAW,JSON,";
        for name in names.split(',') {
            let is_large = name.to_uppercase().contains("LOB") || name == "XMLTYPE";
            assert_eq!(column(name, (None, None, None)).has_pieces(), is_large, "{name}");
        }
    }

    #[test]
    fn large_objects_cannot_be_keys() {
        for name in ["CLOB", "NCLOB", "BLOB", "XMLTYPE", "LONG", "BFILE", "JSON"] {
            assert!(!ColumnType::of(name).can_be_key(), "{name}");
        }
        assert!(ColumnType::of("NUMBER").can_be_key() && ColumnType::of("DATE").can_be_key());
        assert!(ColumnType::Long.can_be_read() && !ColumnType::Boolean.can_be_read());
    }
}
