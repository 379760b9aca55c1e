//! Derives from a column's [`DataType`] what a table in another database needs to hold its values.

use highwater_connector::{Column, Dialect};

use super::dialects::standard;
use super::name::TypeName;
use super::{DataType, GeometryKind, SqlType as T, TextKind};

/// The SQL type of a source or target column, parsed from its type name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ColumnType {
    /// The values that the column can hold.
    pub kind: T,
    /// The source's own type name, which a target of the same engine can use. It is safe to put
    /// into a statement, because it consists of known words and numbers.
    pub native: Option<(Dialect, String)>,
    /// Whether the source pads the values with spaces that have no meaning, as in `char(n)`.
    pub is_padded: bool,
}

impl From<T> for ColumnType {
    fn from(kind: T) -> Self {
        Self { kind, native: None, is_padded: false }
    }
}

impl ColumnType {
    /// Returns the type of a column in a table description.
    pub fn of(origin: Option<Dialect>, column: &Column) -> Self {
        let parsed =
            origin.map_or(T::Other.into(), |origin| Self::parse(origin, &column.source_type));
        match (parsed.kind, column.json_type.as_str()) {
            // A domain, whose base type the description does not name.
            (T::Other, "boolean") => T::Boolean.into(),
            (T::Other, "number") => T::Decimal(None).into(),
            // MySQL's time can be negative or longer than a day.
            (T::Time(digits), _) if origin == Some(Dialect::MySql) => {
                Self { kind: T::Interval(digits), ..parsed }
            }
            _ => parsed,
        }
    }

    /// Parses a type name such as `timestamp(3) with time zone`. An array or an unknown type yields
    /// [`T::Other`].
    pub fn parse(origin: Dialect, declared: &str) -> Self {
        let name = TypeName::parse(declared);
        let Some(element) = standard(origin, &name) else { return T::Other.into() };

        let is_reusable = match origin {
            Dialect::Postgres => true,
            // Text is stored as utf8mb4, which may need more bytes than the source's type has.
            Dialect::MySql => !matches!(element, DataType::Text(..)),
            Dialect::Oracle | Dialect::SqlServer => false,
        };
        // A name with text in its parentheses is not safe to put into a statement.
        let native = (is_reusable && !name.has_text_arguments).then_some((origin, name.text));

        let data_type = if name.is_array { DataType::Array(Box::new(element)) } else { element };
        Self { kind: sql_type(&data_type), native, is_padded: data_type.has_padded_text(origin) }
    }
}

const fn sql_type(data_type: &DataType) -> T {
    use DataType as D;

    match *data_type {
        D::Boolean => T::Boolean,
        D::Integer(bits) => T::Integer(bits),
        D::WideInteger => T::Decimal(Some((20, 0))),
        D::Year => T::Integer(16),
        D::Decimal(size) => T::Decimal(size),
        D::Float32 => T::Float32,
        D::Float64 => T::Float64,
        D::Date => T::Date,
        D::Time(digits) | D::SignedTime(digits) => T::Time(digits),
        D::Timestamp(digits) => T::Timestamp(digits),
        D::ZonedTimestamp(digits) => T::ZonedTimestamp(digits),
        D::Interval(digits) => T::Interval(digits),
        D::Text(TextKind::Varying | TextKind::Fixed | TextKind::Large, length) => T::Text(length),
        D::Binary { length, .. } => T::Binary(length),
        D::Geometry(GeometryKind::Spatial { .. }) => T::Binary(None),
        D::Bits(length) => T::Bits(length),
        D::Uuid => T::Uuid,
        D::Json => T::Json,
        _ => T::Other,
    }
}
