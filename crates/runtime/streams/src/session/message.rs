//! Joins groups of formatted records into one JSON array, the body of a WebSocket message, without
//! copying them.

use bytes::Bytes;
use tokio::time::Instant;

use crate::format::batch::Run;

/// A WebSocket message to which records are being added before it is sent.
#[derive(Debug, Default)]
pub(crate) struct Message {
    pub(crate) parts: Vec<Bytes>,
    pub(crate) bytes: u64,
    pub(crate) records: u64,
    /// The offset of the message's last data record.
    pub(crate) last: Option<i64>,
    /// The time at which the first record was added.
    pub(crate) since: Option<Instant>,
}

impl Message {
    pub(crate) fn add(&mut self, run: &Run) {
        let mut text = run.text.clone();
        if let Some(before) = self.parts.last_mut() {
            // Replace the adjacent `]` and `[` with a comma.
            before.truncate(before.len() - 1);
            self.parts.push(Bytes::from_static(b","));
            text = text.split_off(1);
        }
        self.bytes += text.len() as u64;
        self.parts.push(text);
        self.records += run.records;
        self.last = run.last.as_ref().map(|last| last.offset).or(self.last);
        self.since.get_or_insert_with(Instant::now);
    }
}
