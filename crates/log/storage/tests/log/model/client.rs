//! A model of an idempotent producer. It numbers its batches, keeps up to five in flight, and
//! resends unacknowledged ones. It can also be transactional.

use std::collections::VecDeque;

use bytes::Bytes;

use highwater_storage::EndMarker;

use crate::model::entry::{Kind, Stored};

#[derive(Clone, Debug)]
pub struct Sent {
    pub bytes: Bytes,
    pub records: Vec<(i64, Bytes)>,
    pub kind: Kind,
    pub answered: bool,
    /// The offset after the batch, if the batch is in the log.
    pub next: Option<i64>,
}

#[derive(Clone, Debug)]
pub struct Client {
    pub id: i64,
    pub epoch: i16,
    pub sequence: i32,
    pub transactional: bool,
    /// A commit or abort marker that may or may not have been appended. It is resent until an
    /// append succeeds.
    pub marker: Option<EndMarker>,
    pub unacknowledged: VecDeque<Sent>,
}

impl Client {
    pub fn new(id: i64, transactional: bool) -> Self {
        let unacknowledged = VecDeque::new();
        Self { id, epoch: 0, sequence: 0, transactional, marker: None, unacknowledged }
    }

    /// Marks as acknowledged the batches whose append succeeded and whose records are below the
    /// high watermark `shown`.
    pub fn acknowledge(&mut self, shown: i64) {
        while let Some(sent) = self.unacknowledged.front() {
            if !sent.answered || sent.next.is_none_or(|next| next > shown) {
                return;
            }
            self.unacknowledged.pop_front();
        }
    }

    /// Determines which unacknowledged batches are in the log after a crash or truncation.
    pub fn look_up(&mut self, stored: &[Stored], log_start: i64) {
        for sent in &mut self.unacknowledged {
            let tag = &sent.records[0].1;
            let found = stored.iter().find(|stored| stored.tag() == *tag).map(Stored::next);
            // A missing batch may have been deleted below the log start. Otherwise it was lost.
            sent.next = found.or(sent.next.filter(|next| *next <= log_start));
        }
    }

    /// Simulates a broken connection, on which no in-flight batch gets a response.
    pub fn disconnect(&mut self) {
        for sent in &mut self.unacknowledged {
            sent.answered = false;
        }
    }

    /// Restarts the producer with the next epoch.
    pub fn begin_again(&mut self) {
        self.epoch += 1;
        self.sequence = 0;
        self.unacknowledged.clear();
    }
}
