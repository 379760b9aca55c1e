//! The trail's record of a PostgreSQL logical decoding message. Its headers are a stored format.
//!
//! The message travels in the headers of a *carrier*: a `ddl` record whose statement is a comment.
//! The carrier also has the headers `hw.baseline` and `hw.repair`, which mark a record that only
//! one named sink needs. It names no existing sink, so every stream and sink of any release skips
//! it, unless [`receive`] removes those headers.
//!
//! A *lane* is a sequence of records whose positions are compared with each other. Messages have
//! their own. The indexes and the count of a transaction's changes therefore do not depend on them,
//! and a consumer that skips a message still sees its transaction begin and end.

use bytes::Bytes;
use highwater_connector::{LogRecord, SourceRecord};

use crate::header_names;

/// The name of the source's setting that lists the prefixes which reach the trail.
pub const PREFIXES_KEY: &str = "outbox.message.prefixes";

/// The lane of all messages.
pub const LANE: &str = "pg-message";

/// The schema and the table that the record names. Without a table, a consumer that starts from
/// snapshots would take the record for a part of one.
pub const CARRIER_TABLE: [&str; 2] = ["highwater", "outbox message"];

/// The statement of the record.
pub const STATEMENT: &str = "-- message for an outbox";

const PREFIX_HEADER: &str = "hw.message.prefix";
const CONTENT_HEADER: &str = "hw.message.content";
const NON_TRANSACTIONAL_HEADER: &str = "hw.message.nontransactional";

/// A message, borrowed from its record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TrailMessage<'a> {
    /// The prefix that the application passed with the message.
    pub prefix: &'a [u8],
    /// The message's body.
    pub content: &'a [u8],
    /// Whether the message was committed with its transaction.
    pub is_transactional: bool,
}

fn header<'a>(headers: &'a [(String, Bytes)], name: &str) -> Option<&'a [u8]> {
    headers.iter().find(|(header, _)| header == name).map(|(_, value)| &value[..])
}

impl<'a> TrailMessage<'a> {
    /// Returns the message of a record with these headers, if it has one.
    #[inline]
    pub fn of(headers: &'a [(String, Bytes)]) -> Option<Self> {
        Some(Self {
            prefix: header(headers, PREFIX_HEADER)?,
            content: header(headers, CONTENT_HEADER).unwrap_or_default(),
            is_transactional: header(headers, NON_TRANSACTIONAL_HEADER).is_none(),
        })
    }

    /// Puts the message into the headers of its `ddl` record.
    pub fn attach(&self, carrier: &mut SourceRecord) {
        carrier.headers.extend([
            (header_names::BASELINE, Bytes::from_static(b"1")),
            // No connector's name has a slash.
            (header_names::REPAIR, Bytes::from_static(b"/outbox")),
            (PREFIX_HEADER, Bytes::copy_from_slice(self.prefix)),
            (CONTENT_HEADER, Bytes::copy_from_slice(self.content)),
        ]);
        if !self.is_transactional {
            carrier.headers.push((NON_TRANSACTIONAL_HEADER, Bytes::from_static(b"1")));
        }
    }
}

/// Lets a message with this prefix reach the sink. Leaves any other record unchanged.
#[inline]
pub fn receive(record: &mut LogRecord, prefix: &str) {
    if header(&record.headers, PREFIX_HEADER) == Some(prefix.as_bytes()) {
        record
            .headers
            .retain(|(name, _)| name != header_names::BASELINE && name != header_names::REPAIR);
    }
}
