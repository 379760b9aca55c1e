//! Sequential access to the columns of a result row.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::str::FromStr;

use highwater_oracle::{ErrorClass, Scn, SessionError};
use jiff::civil::DateTime;
use oracledb::{FromDbValue, OracleTimestamp, Row};

/// A cursor over the columns of a row, in query order.
pub(crate) struct Cells {
    row: Row,
    next: usize,
    /// Total size of the text and raw values read so far, in bytes.
    pub(crate) bytes: usize,
}

impl Cells {
    pub(crate) const fn new(row: Row) -> Self {
        Self { row, next: 0, bytes: 0 }
    }

    fn take<T: for<'a> FromDbValue<'a>>(&mut self) -> Result<Option<T>, SessionError> {
        self.next += 1;
        // The driver panics when it formats a corrupt number. It holds no lock at that point.
        let taken = catch_unwind(AssertUnwindSafe(|| self.row.take(self.next - 1)));
        let damaged =
            |_| SessionError::new(ErrorClass::Transient, "a query result contains a corrupt value");
        taken.map_err(damaged)?.map_err(|error| self.unexpected(&error.to_string()))
    }

    /// Builds an error about the last column read. The message does not include the value.
    pub(crate) fn unexpected(&self, what: &str) -> SessionError {
        let column = self.row.columns().get(self.next - 1).map_or("?", |column| column.name());
        let message = format!("unexpected value in column {column} of a query result: {what}");
        SessionError::new(ErrorClass::Unknown, message)
    }

    /// Reads a nullable string, or the digits of a number.
    pub(crate) fn optional(&mut self) -> Result<Option<String>, SessionError> {
        let text: Option<String> = self.take()?;
        self.bytes += text.as_ref().map_or(0, String::len);
        Ok(text)
    }

    /// Reads a string. NULL becomes the empty string, as in Oracle.
    pub(crate) fn text(&mut self) -> Result<String, SessionError> {
        Ok(self.optional()?.unwrap_or_default())
    }

    /// Reads a string and returns true if it equals `text`.
    pub(crate) fn is(&mut self, text: &str) -> Result<bool, SessionError> {
        Ok(self.text()? == text)
    }

    pub(crate) fn raw(&mut self) -> Result<Option<Vec<u8>>, SessionError> {
        let raw: Option<Vec<u8>> = self.take()?;
        self.bytes += raw.as_ref().map_or(0, Vec::len);
        Ok(raw)
    }

    pub(crate) fn optional_number<T: FromStr>(&mut self) -> Result<Option<T>, SessionError> {
        let parsed = self.optional()?.map(|digits| digits.parse());
        parsed.transpose().map_err(|_| self.unexpected("the value is out of range"))
    }

    pub(crate) fn number<T: FromStr>(&mut self) -> Result<T, SessionError> {
        self.optional_number()?.ok_or_else(|| self.unexpected("the value is NULL"))
    }

    /// Reads a number from a column that is NULL where it does not apply. NULL becomes 0.
    pub(crate) fn number_or_zero<T: FromStr + Default>(&mut self) -> Result<T, SessionError> {
        Ok(self.optional_number()?.unwrap_or_default())
    }

    pub(crate) fn scn(&mut self) -> Result<Scn, SessionError> {
        self.number().map(Scn)
    }

    /// Reads a DATE as seconds since 1970, without time zone conversion. NULL becomes 0.
    pub(crate) fn seconds(&mut self) -> Result<i64, SessionError> {
        let Some(at) = self.take::<OracleTimestamp>()? else { return Ok(0) };
        let [month, day, hour, minute, second] =
            [at.month(), at.day(), at.hour(), at.minute(), at.second()].map(u8::cast_signed);
        let civil = DateTime::new(at.year(), month, day, hour, minute, second, 0);
        let instant = civil.and_then(|civil| jiff::tz::Offset::UTC.to_timestamp(civil));
        instant
            .map(|instant| instant.as_second())
            .map_err(|_| self.unexpected("the value is not a valid time"))
    }
}
