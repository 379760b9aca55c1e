//! Collects formatted JSON records into groups (`Run`) that several connections can send without
//! copying.

use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::TableDescription;
use serde_json::Value;
use uuid::Uuid;

use crate::format::cloud_event;

/// Maximum size in bytes of a group of records that is sent together (`Run`), chosen to fit the
/// smallest allowed WebSocket message. A single record may exceed it.
const MAX_RUN_BYTES: usize = 60 << 10;

/// The log offset and the resume token (`pos`) of a formatted record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sent {
    pub(crate) offset: i64,
    pub(crate) pos: String,
}

/// Consecutive formatted records that are always sent in the same WebSocket message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Run {
    /// The records as the text of a JSON array. The array is never empty.
    pub(crate) text: Bytes,
    pub(crate) records: u64,
    /// The offset and resume token of the last data record in this group of records.
    pub(crate) last: Option<Sent>,
}

/// One item of formatted output: a group of records or a table description.
#[derive(Debug)]
pub(crate) enum Piece {
    Run(Run),
    /// The description of the table that the following rows belong to. It is sent only to clients
    /// that have not received it yet.
    Table(Arc<TableDescription>),
}

/// A builder for formatted output, which consists of groups of JSON records (`Run`) and table
/// descriptions.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pieces: Vec<Piece>,
    /// Total size in bytes of all records.
    bytes: usize,
    /// The JSON text of the group of records (`Run`) that is currently being filled. The fields
    /// `records` and `last` describe the same group.
    text: Vec<u8>,
    records: u64,
    last: Option<Sent>,
    /// The value of the CloudEvents `source` attribute, or `None` if records are not wrapped in
    /// CloudEvents.
    event_source: Option<String>,
}

impl Batch {
    pub(crate) fn new(event_source: Option<String>) -> Self {
        Self { event_source, ..Self::default() }
    }

    /// Appends a record to the current run. If the run becomes too long, the record starts a new one.
    fn push(&mut self, kind: &str, id: impl FnOnce() -> String, write: impl FnOnce(&mut Vec<u8>)) {
        let begin = self.text.len();
        self.text.push(if self.records == 0 { b'[' } else { b',' });
        match &self.event_source {
            Some(source) => cloud_event::write(&mut self.text, source, kind, &id(), write),
            None => write(&mut self.text),
        }
        self.bytes += self.text.len() - begin;
        if self.records > 0 && self.text.len() > MAX_RUN_BYTES {
            self.begin_run_at(begin);
        }
        self.records += 1;
    }

    /// Ends the current run at the separator at index `comma`, and moves the last record to a new run.
    fn begin_run_at(&mut self, comma: usize) {
        let mut text = Vec::with_capacity(MAX_RUN_BYTES.next_power_of_two());
        text.push(b'[');
        text.extend_from_slice(&self.text[comma + 1..]);
        self.text.truncate(comma);
        self.end_run();
        self.text = text;
    }

    /// Adds a metadata record, such as a heartbeat. The server generates these records, so they
    /// have no offset in the topic.
    pub(crate) fn add(&mut self, record: &Value) {
        let write = |out: &mut Vec<u8>| out.extend_from_slice(record.to_string().as_bytes());
        self.push(cloud_event::METADATA, || Uuid::new_v4().to_string(), write);
    }

    /// Adds a change record to the batch. The callback `write` receives the record's resume token
    /// (`pos`) and must append the record's JSON.
    pub(crate) fn add_change(
        &mut self,
        id: &str,
        sent: Sent,
        write: impl FnOnce(&mut Vec<u8>, &str),
    ) {
        self.push(cloud_event::CHANGE, || id.to_owned(), |out| write(out, &sent.pos));
        self.last = Some(sent);
    }

    pub(crate) fn add_table(&mut self, table: Arc<TableDescription>) {
        self.end_run();
        self.pieces.push(Piece::Table(table));
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    fn end_run(&mut self) {
        let run = self.take();
        self.pieces.extend(run.map(Piece::Run));
    }

    /// Finishes and returns the group of records that is currently being filled. Returns `None` if
    /// the group is empty.
    pub(crate) fn take(&mut self) -> Option<Run> {
        let records = Some(std::mem::take(&mut self.records)).filter(|records| *records > 0)?;
        self.text.push(b']');
        let text = std::mem::take(&mut self.text).into_boxed_slice().into();
        Some(Run { text, records, last: self.last.take() })
    }

    pub(crate) fn into_pieces(mut self) -> Vec<Piece> {
        self.end_run();
        self.pieces
    }
}
