//! A column's type as its database declares it, and the conversions that replace that type.

/// A column's type in the database's own terms, as Debezium reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeclaredType {
    /// The type's name in upper case, such as `VARCHAR` or `INT UNSIGNED`.
    pub name: String,
    /// The type's length or precision.
    pub length: Option<i64>,
    /// The type's number of fractional digits.
    pub scale: Option<i64>,
    /// The character set of a text column.
    pub charset: Option<String>,
}

impl DeclaredType {
    /// Returns a type without a character set.
    pub fn new(name: &str, length: Option<i64>, scale: Option<i64>) -> Self {
        Self { name: name.to_uppercase(), length, scale, charset: None }
    }
}

/// The change that one of Debezium's built-in `converters` makes to a column's values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Conversion {
    /// An integer becomes true unless it is 0.
    IsNonZero,
    /// An integer becomes true if it is greater than 0.
    IsPositive,
    /// An integer becomes 1 if it is greater than 0, and otherwise 0.
    Flag,
    /// A number becomes the nearest single-precision number.
    Single,
    /// A number becomes the nearest double-precision number.
    Double,
    /// A single-precision number becomes the double-precision number of exactly the same value.
    Widened,
    /// Text stays unchanged, and its schema names this character set.
    Charset(String),
}
