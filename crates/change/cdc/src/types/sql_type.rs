//! The types that the tables of all SQL databases and lakes have in common.

/// The set of values that a table's column can hold. Values are text in PostgreSQL's input syntax.
///
/// It is the part of a [`DataType`](super::DataType) that decides whether a value fits a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SqlType {
    /// `true` or `false`.
    Boolean,
    /// A signed integer of this many bits.
    Integer(u32),
    /// A decimal with its precision and scale, if they are limited.
    Decimal(Option<(u32, u32)>),
    /// A single-precision floating-point number.
    Float32,
    /// A double-precision floating-point number.
    Float64,
    /// A day in the calendar.
    Date,
    /// A time of day. The number is the count of fractional-second digits, as it is in the
    /// timestamp and interval variants.
    Time(u32),
    /// A date and time without a zone.
    Timestamp(u32),
    /// An instant, written with its UTC offset.
    ZonedTimestamp(u32),
    /// A duration.
    Interval(u32),
    /// Text, with its maximum length in characters if it has one.
    Text(Option<u32>),
    /// Bytes, written as `\x00ff`, with their maximum length if there is one.
    Binary(Option<u32>),
    /// A UUID, written with hyphens.
    Uuid,
    /// A JSON document.
    Json,
    /// A bit string of exactly this length, written as `0101`.
    Bits(u32),
    /// Any other type. Its values are the source's text, and only the target can check them.
    Other,
    /// The record has no schema, and its value does not reveal the type.
    Unknown,
}

impl SqlType {
    /// Returns the narrowest type that holds all values of `self` and `other`. Returns `None` for
    /// unrelated types, such as a date and an integer.
    pub fn union(self, other: Self) -> Option<Self> {
        use SqlType as T;
        // `None` is an unlimited length, so it wins.
        let longer = |a: Option<u32>, b: Option<u32>| a.zip(b).map(|(a, b)| a.max(b));
        Some(match (self, other) {
            _ if self == other => self,
            (T::Integer(a), T::Integer(b)) => T::Integer(a.max(b)),
            (T::Integer(_), T::Boolean) | (T::Timestamp(_), T::Date) => self,
            (T::Date, T::Timestamp(_)) => other,
            (T::Integer(_) | T::Decimal(_), T::Integer(_) | T::Decimal(_)) => {
                T::Decimal(self.digits().zip(other.digits()).map(|(a, b)| {
                    let scale = a.1.max(b.1);
                    (a.0.max(b.0) + scale, scale)
                }))
            }
            (T::Float32 | T::Float64, T::Float32 | T::Float64) => T::Float64,
            (T::Time(a), T::Time(b)) => T::Time(a.max(b)),
            (T::Timestamp(a), T::Timestamp(b)) => T::Timestamp(a.max(b)),
            (T::ZonedTimestamp(a), T::ZonedTimestamp(b)) => T::ZonedTimestamp(a.max(b)),
            (T::Interval(a), T::Interval(b)) => T::Interval(a.max(b)),
            (T::Text(a), T::Text(b)) => T::Text(longer(a, b)),
            (T::Binary(a), T::Binary(b)) => T::Binary(longer(a, b)),
            _ => return None,
        })
    }

    /// Returns the maximum numbers of digits before and after the decimal point, for an integer
    /// type or a decimal type with a precision.
    fn digits(self) -> Option<(u32, u32)> {
        match self {
            // The number of decimal digits of 2^(bits - 1), the largest magnitude.
            Self::Integer(bits) => Some(((1_u128 << (bits.clamp(2, 64) - 1)).ilog10() + 1, 0)),
            Self::Decimal(size) => size.map(|(all, scale)| (all.saturating_sub(scale), scale)),
            _ => None,
        }
    }

    /// Returns true for integers, decimals and floating-point numbers.
    pub const fn is_numeric(self) -> bool {
        matches!(self, Self::Integer(_) | Self::Decimal(_) | Self::Float32 | Self::Float64)
    }
}
