//! Allocation-free iteration over the records of a batch.

use super::cursor::Cursor;
use super::{BatchError, BatchHeader, TimestampType};

/// A record's offset and timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordTime {
    /// The record's offset.
    pub offset: i64,
    /// The timestamp in milliseconds since 1970, or -1.
    pub timestamp: i64,
}

/// A record borrowed from a batch's body.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordView<'a> {
    pub(super) time: RecordTime,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: Headers<'a>,
}

/// A record's headers, already validated by [`Walk::next`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Headers<'a> {
    count: usize,
    cursor: Cursor<'a>,
}

/// The state of an iteration over a batch's records.
#[derive(Clone, Debug)]
pub(super) struct Walk {
    header: BatchHeader,
    at: usize,
    index: i32,
    /// The previous record's offset delta, or -1.
    last_delta: i32,
    ended: bool,
}

impl Walk {
    pub(super) fn new(header: &BatchHeader) -> Self {
        Self { header: *header, at: 0, index: 0, last_delta: -1, ended: false }
    }

    /// Returns the byte position of the next record in the body.
    pub(super) fn at(&self) -> usize {
        self.at
    }

    /// Returns the next record. Iteration ends after the first error. `body` must be the same in
    /// every call.
    #[inline(always)]
    pub(super) fn next<'a>(
        &mut self,
        body: &'a [u8],
    ) -> Option<Result<RecordView<'a>, BatchError>> {
        let rest = body.get(self.at..).unwrap_or_default();
        if self.ended {
            return None;
        }
        if self.index == self.header.record_count {
            self.ended = true;
            return (!rest.is_empty())
                .then(|| Err(self.miscounted("unexpected bytes follow the last record")));
        }
        let record = self.record(rest);
        self.index += 1;
        self.ended = record.is_err();
        Some(record)
    }

    #[inline(always)]
    fn record<'a>(&mut self, rest: &'a [u8]) -> Result<RecordView<'a>, BatchError> {
        if rest.is_empty() {
            return Err(self.miscounted("the batch contains fewer records"));
        }
        let mut cursor = Cursor(rest);
        let record = cursor.bytes().ok_or_else(|| self.malformed("invalid length"))?;
        self.at += rest.len() - cursor.0.len();
        self.fields(Cursor(record))
    }

    #[inline(always)]
    fn fields<'a>(&mut self, mut cursor: Cursor<'a>) -> Result<RecordView<'a>, BatchError> {
        cursor.byte().ok_or_else(|| self.malformed("invalid attributes"))?;
        let timestamp_delta =
            cursor.varlong().ok_or_else(|| self.malformed("invalid timestamp"))?;
        let offset_delta = cursor.varint().ok_or_else(|| self.malformed("invalid offset"))?;
        let time = self.time(timestamp_delta, offset_delta)?;
        let key = cursor.nullable_bytes().ok_or_else(|| self.malformed("invalid key"))?;
        let value = cursor.nullable_bytes().ok_or_else(|| self.malformed("invalid value"))?;
        let headers = Headers::read(cursor).ok_or_else(|| self.malformed("invalid headers"))?;
        Ok(RecordView { time, key, value, headers })
    }

    #[inline(always)]
    fn time(&mut self, timestamp_delta: i64, offset_delta: i32) -> Result<RecordTime, BatchError> {
        if offset_delta <= self.last_delta || offset_delta > self.header.last_offset_delta {
            return Err(self.malformed("the offset does not increase or is outside the batch"));
        }
        self.last_delta = offset_delta;
        let timestamp = match self.header.timestamp_type() {
            // Wrapping, as in Java: any two timestamps have a delta.
            TimestampType::CreateTime => self.header.base_timestamp.wrapping_add(timestamp_delta),
            TimestampType::LogAppendTime => self.header.max_timestamp,
        };
        Ok(RecordTime { offset: self.header.base_offset + i64::from(offset_delta), timestamp })
    }

    fn malformed(&self, reason: &'static str) -> BatchError {
        BatchError::Record { index: self.index, reason }
    }

    fn miscounted(&self, reason: &'static str) -> BatchError {
        BatchError::Count { count: self.header.record_count, reason }
    }
}

impl<'a> Headers<'a> {
    /// Reads the count and validates the headers. Returns `None` unless they fill the remaining
    /// bytes exactly.
    #[inline(always)]
    fn read(mut cursor: Cursor<'a>) -> Option<Self> {
        let count = usize::try_from(cursor.varint()?).ok()?;
        let mut headers = Self { count, cursor };
        let unread = headers;
        for _ in 0..count {
            headers.header()?;
        }
        headers.cursor.0.is_empty().then_some(unread)
    }

    #[inline(always)]
    fn header(&mut self) -> Option<(&'a [u8], Option<&'a [u8]>)> {
        let name = self.cursor.bytes()?;
        Some((name, self.cursor.nullable_bytes()?))
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = (&'a [u8], Option<&'a [u8]>);

    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        self.header()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}
