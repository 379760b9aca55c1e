//! Formatted records, grouped into runs that connections can share.

use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::TableDescription;
use serde_json::Value;
use uuid::Uuid;

use crate::format::cloud_event;

/// Maximum size in bytes of a `Run` (records sent together) with more than one record. A run of
/// this size fits into the smallest allowed message.
const LONGEST_RUN: usize = 60 << 10;

/// The log offset and the resume token (`pos`) of a formatted record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sent {
    pub(crate) offset: i64,
    pub(crate) pos: String,
}

/// Consecutive records that are always sent in the same message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Run {
    /// A JSON array, never empty.
    pub(crate) text: Bytes,
    pub(crate) records: u64,
    /// The last data record in the run.
    pub(crate) last: Option<Sent>,
}

/// An element of a batch.
#[derive(Debug)]
pub(crate) enum Piece {
    Run(Run),
    /// The description of the rows that follow. It is sent to a client that does not have it yet.
    Table(Arc<TableDescription>),
}

/// A builder for a sequence of runs and table descriptions.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pieces: Vec<Piece>,
    /// Total size in bytes of all records.
    bytes: usize,
    /// The text of the open run. `records` and `last` also describe that run.
    text: Vec<u8>,
    records: u64,
    last: Option<Sent>,
    /// The CloudEvents `source`, or None if records are not wrapped in CloudEvents.
    event_source: Option<String>,
}

impl Batch {
    pub(crate) fn new(event_source: Option<String>) -> Self {
        Self { event_source, ..Self::default() }
    }

    fn push(&mut self, kind: &str, id: impl FnOnce() -> String, write: impl FnOnce(&mut Vec<u8>)) {
        let begin = self.text.len();
        self.text.push(if self.records == 0 { b'[' } else { b',' });
        match &self.event_source {
            Some(source) => cloud_event::write(&mut self.text, source, kind, &id(), write),
            None => write(&mut self.text),
        }
        self.bytes += self.text.len() - begin;
        if self.records > 0 && self.text.len() > LONGEST_RUN {
            self.begin_run_at(begin);
        }
        self.records += 1;
    }

    fn begin_run_at(&mut self, comma: usize) {
        let mut text = Vec::with_capacity(LONGEST_RUN.next_power_of_two());
        text.push(b'[');
        text.extend_from_slice(&self.text[comma + 1..]);
        self.text.truncate(comma);
        self.end_run();
        self.text = text;
    }

    /// Adds a metadata record, which has no position in the trail.
    pub(crate) fn add(&mut self, record: &Value) {
        let write = |out: &mut Vec<u8>| out.extend_from_slice(record.to_string().as_bytes());
        self.push(cloud_event::METADATA, || Uuid::new_v4().to_string(), write);
    }

    /// Adds a data record. `write` appends its JSON and receives its `pos`.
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

    /// Finishes and returns the open run, or None if it is empty.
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
