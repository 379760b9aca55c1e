//! The state of each sink's audit, in the status topic under the key `highwater-audit-NAME`. Kafka
//! Connect and earlier releases ignore the key. The worker does not interpret the value.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_kafka::OutgoingRecord;
use parking_lot::Mutex;
use serde_json::Value;

use super::record::record;

const PREFIX: &str = "highwater-audit-";

/// The stored audits by sink, as far as the status topic has been read.
#[derive(Default)]
pub(crate) struct Audits(Mutex<BTreeMap<String, Arc<Value>>>);

impl Audits {
    /// Applies one record of the status topic. An unreadable value counts as a tombstone, so that
    /// an outdated result is not shown.
    pub(crate) fn apply(&self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let key = key.and_then(|key| std::str::from_utf8(key).ok());
        let Some(sink) = key.and_then(|key| key.strip_prefix(PREFIX)) else { return };
        match value.and_then(|value| serde_json::from_slice(value).ok()) {
            Some(audit) => self.0.lock().insert(sink.to_owned(), Arc::new(audit)),
            None => self.0.lock().remove(sink),
        };
    }

    pub(crate) fn of(&self, sink: &str) -> Option<Arc<Value>> {
        self.0.lock().get(sink).cloned()
    }

    pub(crate) fn sinks(&self) -> Vec<String> {
        self.0.lock().keys().cloned().collect()
    }

    /// Returns the record that stores a sink's audit, or a tombstone for `None`.
    pub(crate) fn record(topic: &str, sink: &str, audit: Option<&Value>) -> OutgoingRecord {
        record(topic, &format!("{PREFIX}{sink}"), audit)
    }
}
