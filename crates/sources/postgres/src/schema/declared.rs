//! Computes a column's type name, length and scale the way PostgreSQL's JDBC driver does, so that
//! they match the values that Debezium reports.

use highwater_cdc::schema::{DeclaredType, LogicalType};

use super::column_type::ColumnFacts;

/// The length that PostgreSQL's JDBC driver reports for a type that has no length limit.
const UNLIMITED: i64 = 2_147_483_647;

impl ColumnFacts {
    /// Returns the name, length and scale of the column's type.
    pub(crate) fn declared(&self) -> DeclaredType {
        let is_serial = self.default.as_ref().is_some_and(|sql| sql.starts_with("nextval("));
        let name = match self.type_name.as_str() {
            "int2" if is_serial => "smallserial",
            "int4" if is_serial => "serial",
            "int8" if is_serial => "bigserial",
            name => name,
        };
        let (length, scale) = self.element.as_deref().unwrap_or(self).size();
        DeclaredType::new(name, Some(length), scale)
    }

    /// Returns the greatest number of digits or characters in a value, and its scale.
    fn size(&self) -> (i64, Option<i64>) {
        let digits = if self.modifier < 0 { 6 } else { i64::from(self.modifier & 0xFFFF).min(6) };
        // The driver counts the decimal point, and never fewer than two fractional digits.
        let fraction = if digits == 0 { 0 } else { digits.max(2) + 1 };
        let (length, scale) = match (self.type_name.as_str(), self.logical_type()) {
            ("numeric", LogicalType::Decimal { precision, scale }) => {
                (precision.into(), scale.into())
            }
            ("numeric", _) => return (0, None),
            ("bool" | "char", _) => (1, 0),
            ("int2", _) => (5, 0),
            ("int4" | "oid", _) => (10, 0),
            ("int8", _) => (19, 0),
            ("float4", _) => (8, 8),
            ("float8", _) => (17, 17),
            ("date", _) => (13, 0),
            ("time", _) => (8 + fraction, digits),
            ("timetz", _) => (14 + fraction, digits),
            ("timestamp", _) => (22 + fraction, digits),
            ("timestamptz", _) => (28 + fraction, digits),
            ("interval", _) => (49, digits),
            ("bit" | "varbit", _) if self.modifier >= 0 => (self.modifier.into(), 0),
            _ => (self.length().and_then(|size| size.try_into().ok()).unwrap_or(UNLIMITED), 0),
        };
        (length, Some(scale))
    }
}
