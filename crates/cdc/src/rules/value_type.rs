//! Classifies the column types of all source databases for comparisons and typed values.

use highwater_connector::{Column, Dialect};

use crate::schema::described_types::dialect_of_type_id;

/// A group of databases that compare values alike.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Family {
    Postgres,
    Oracle,
    /// MySQL, SQL Server and ServiceNow, whose usual collations ignore case.
    Collated,
    /// The description does not show the database.
    Unknown,
}

impl Family {
    pub(super) fn of(column: &Column) -> Self {
        match dialect_of_type_id(column) {
            Some(Dialect::Postgres) => Self::Postgres,
            Some(Dialect::Oracle) => Self::Oracle,
            _ if column.type_id.is_empty() => Self::Unknown,
            _ => Self::Collated,
        }
    }
}

/// Returns a type's first word in lower case, without its schema.
pub(super) fn type_name(source_type: &str) -> String {
    let word = source_type.split(['(', ' ']).next().unwrap_or_default();
    word.rsplit('.').next().unwrap_or_default().to_ascii_lowercase()
}

/// The meaning of a column's text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueType {
    Boolean,
    /// An integer or a floating-point number, which records carry as a JSON number.
    Number,
    /// An exact number that records carry as a string.
    Decimal,
    /// A date or a timestamp.
    Timestamp,
    Time,
    Json,
    Text,
    /// Text that the database pads with spaces.
    PaddedText,
    /// A type whose order is unknown, such as an enumeration or an array.
    Other,
}

impl ValueType {
    /// Classifies a type such as `numeric(10,2)` or `TIMESTAMP(6) WITH TIME ZONE`.
    pub(super) fn of(source_type: &str) -> Self {
        let name = source_type.split(['(', ' ']).next().unwrap_or_default();
        match name.to_ascii_lowercase().as_str() {
            _ if source_type.ends_with("[]") => Self::Other,
            "boolean" => Self::Boolean,
            "tinyint" | "smallint" | "mediumint" | "int" | "integer" | "bigint" | "oid"
            | "year" | "real" | "float" | "double" | "binary_float" | "binary_double" => {
                Self::Number
            }
            "numeric" | "decimal" | "number" | "money" | "smallmoney" => Self::Decimal,
            "date" | "timestamp" | "timestamptz" | "datetime" | "datetime2" | "smalldatetime"
            | "datetimeoffset" => Self::Timestamp,
            "time" | "timetz" => Self::Time,
            "json" | "jsonb" => Self::Json,
            "character" if source_type.contains("varying") => Self::Text,
            "character" | "char" | "nchar" => Self::PaddedText,
            "text" | "tinytext" | "mediumtext" | "longtext" | "varchar" | "nvarchar"
            | "varchar2" | "nvarchar2" | "uuid" => Self::Text,
            _ => Self::Other,
        }
    }
}
