//! Timestamp formatting for records.

use jiff::Timestamp;
use jiff::fmt::temporal::DateTimePrinter;

const PRINTER: DateTimePrinter = DateTimePrinter::new().precision(Some(6));

/// A time that is printed in ISO 8601, with six fraction digits and `Z`.
#[derive(Clone, Copy)]
pub(crate) struct Iso(Timestamp);

impl Iso {
    /// Creates a time from microseconds since the Unix epoch. Returns `None` if it is outside the
    /// supported range of years.
    pub(crate) fn new(microseconds: i64) -> Option<Self> {
        Timestamp::from_microsecond(microseconds).ok().map(Self)
    }

    /// Appends the time as a JSON string.
    pub(crate) fn write_quoted(self, out: &mut Vec<u8>) {
        out.push(b'"');
        // Writing to a vector cannot fail.
        let _ = PRINTER.print_timestamp(&self.0, &mut *out);
        out.push(b'"');
    }
}

/// Formats microseconds since the Unix epoch as an [`Iso`] timestamp. Returns `None` if the time is
/// out of range.
pub(crate) fn iso(microseconds: i64) -> Option<String> {
    Iso::new(microseconds).map(|time| PRINTER.timestamp_to_string(&time.0))
}

/// Returns the current time in ISO 8601 format.
pub(crate) fn now() -> String {
    iso(Timestamp::now().as_microsecond()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_always_have_six_fraction_digits() {
        assert_eq!(iso(1_793_000_000_000_000).as_deref(), Some("2026-10-26T07:33:20.000000Z"));
        assert_eq!(iso(-1).as_deref(), Some("1969-12-31T23:59:59.999999Z"));
        assert_eq!(iso(i64::MAX), None);
    }
}
