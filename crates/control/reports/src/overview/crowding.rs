//! Warns of the readers whose unread records are filling the embedded log. `trail_retention` finds them.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_api::streams::StreamStatus;
use parking_lot::Mutex;

const EFFECT: &str = "has undelivered changes that are filling the log; when the log is full, \
    every source waits. Let it continue, remove it, or raise log.total_max_bytes";

/// A reader whose position the server knows.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Reader {
    Sink(String),
    Consumer { stream: String, name: String },
}

/// The readers that are filling the log. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct CrowdingReaders(Arc<Mutex<BTreeSet<Reader>>>);

impl CrowdingReaders {
    pub(crate) fn replace(&self, readers: BTreeSet<Reader>) {
        *self.0.lock() = readers;
    }

    pub(super) fn warning_of_sink(&self, name: &str) -> Option<String> {
        let is_crowding = self.0.lock().contains(&Reader::Sink(name.to_owned()));
        is_crowding.then(|| format!("the destination {EFFECT}"))
    }

    pub(super) fn add_warnings(&self, streams: &mut [StreamStatus]) {
        for reader in self.0.lock().iter() {
            if let Reader::Consumer { stream, name } = reader
                && let Some(status) = streams.iter_mut().find(|it| it.name == *stream)
            {
                status.warnings.get_or_insert_default().push(format!("consumer {name} {EFFECT}"));
            }
        }
    }
}
