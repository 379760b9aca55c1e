//! The types of all sources' columns.

use highwater_connector::Dialect;

/// The meaning of a column's values, in any database.
///
/// The number of a time, a timestamp or an interval is its count of fractional-second digits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DataType {
    /// `true` or `false`.
    Boolean,
    /// An integer that fits a signed one of this many bits, which are at most 64.
    Integer(u32),
    /// An unsigned integer of 64 bits.
    WideInteger,
    /// A year, such as `2024`.
    Year,
    /// A decimal with its precision and scale, if they are limited.
    Decimal(Option<(u32, u32)>),
    /// An amount that is written with its currency, such as `-$1,234.50`.
    Money,
    /// A single-precision floating-point number.
    Float32,
    /// A double-precision floating-point number.
    Float64,
    /// A day in the calendar.
    Date,
    /// A time of day.
    Time(u32),
    /// A time that can be negative or longer than a day.
    SignedTime(u32),
    /// A time of day with a UTC offset.
    ZonedTime,
    /// A date and time without a zone.
    Timestamp(u32),
    /// An instant, written with its UTC offset.
    ZonedTimestamp(u32),
    /// A duration.
    Interval(u32),
    /// Text, with its maximum length in characters if it has one.
    Text(TextKind, Option<u32>),
    /// Bytes.
    Binary {
        /// The maximum length, if there is one.
        length: Option<u32>,
        /// Whether the database fills each value up to `length` with zeros.
        is_padded: bool,
    },
    /// A bit string of exactly this length.
    Bits(u32),
    /// A UUID.
    Uuid,
    /// A JSON document.
    Json,
    /// An XML document.
    Xml,
    /// One of several labels. The type does not list them, because they can change.
    Enum,
    /// Any number of such labels, separated by commas.
    Set,
    /// A range of values, or a list of ranges.
    Range,
    /// A vector of floating-point numbers.
    Vector,
    /// A point, a line or an area.
    Geometry(GeometryKind),
    /// A path of labels in PostgreSQL's `ltree`.
    LabelPath,
    /// The words of a document for PostgreSQL's text search.
    SearchVector,
    /// A PostgreSQL array, with any number of dimensions.
    Array(Box<Self>),
    /// Any other type. Only the text of its values is known.
    Other,
}

/// The way in which a database stores and compares a text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TextKind {
    /// Text that is stored as it was written.
    Varying,
    /// Text whose trailing spaces do not count, as in `char(n)`.
    Fixed,
    /// Text whose case does not count, as in `citext`.
    Caseless,
    /// A large object, which its database cannot compare.
    Large,
    /// PostgreSQL's `name`, whose limit is in bytes.
    Identifier,
}

/// The families of geometric types. Each writes its values in its own way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GeometryKind {
    /// One of PostgreSQL's built-in figures, other than a box.
    Figure,
    /// PostgreSQL's `box`.
    Box,
    /// The `geometry` or `geography` of PostGIS or SQL Server.
    Gis,
    /// One of MySQL's spatial types, whose values are bytes.
    Spatial {
        /// Whether the column holds only points.
        is_point: bool,
    },
}

impl DataType {
    /// Returns true for text whose values arrive filled with spaces. MySQL removes them itself.
    pub(crate) fn has_padded_text(&self, dialect: Dialect) -> bool {
        matches!(self, Self::Text(TextKind::Fixed, _)) && dialect != Dialect::MySql
    }

    /// Returns the type of an array's elements, if its text separates them with commas.
    pub(crate) fn listed_element(&self) -> Option<&Self> {
        let Self::Array(element) = self else { return None };
        match **element {
            Self::Geometry(GeometryKind::Box | GeometryKind::Gis) => None,
            _ => Some(element),
        }
    }
}
