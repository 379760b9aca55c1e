//! The results of comparisons, in the status topic. Kafka Connect and earlier releases ignore the keys.
//!
//! `highwater-audit-NAME` has the state of a sink's audit, which the worker does not interpret.
//! `highwater-extra-rows-NAME` lists the tables whose copies have rows that the source lacks. That
//! list outlives the audit's own results, which a stopped source or a new setting discards.
//! `highwater-rebuilds-NAME` has the sink's stopped tables, and the requests to rebuild tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::RebuildLedger;
use highwater_kafka_client::OutgoingRecord;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::record::record;

const STATE_PREFIX: &str = "highwater-audit-";
const EXTRA_ROWS_PREFIX: &str = "highwater-extra-rows-";
const REBUILDS_PREFIX: &str = "highwater-rebuilds-";

/// The source's names of the tables with extra rows, each with the Unix milliseconds of the finding.
pub(crate) type ExtraRows = BTreeMap<String, i64>;

/// The stored results by sink, as far as the status topic has been read.
#[derive(Default)]
pub(crate) struct Audits {
    states: Mutex<BTreeMap<String, Arc<Value>>>,
    extra_rows: Mutex<BTreeMap<String, ExtraRows>>,
    rebuilds: Mutex<BTreeMap<String, RebuildLedger>>,
}

/// An unreadable value counts as a tombstone, so that an outdated result is not shown.
fn parse<T: DeserializeOwned>(value: Option<&[u8]>) -> Option<T> {
    serde_json::from_slice(value?).ok()
}

fn replace<T>(all: &Mutex<BTreeMap<String, T>>, sink: &str, value: Option<T>) {
    match value {
        Some(value) => all.lock().insert(sink.to_owned(), value),
        None => all.lock().remove(sink),
    };
}

impl Audits {
    /// Applies one record of the status topic.
    pub(crate) fn apply(&self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let Some(key) = key.and_then(|key| std::str::from_utf8(key).ok()) else { return };

        if let Some(sink) = key.strip_prefix(STATE_PREFIX) {
            replace(&self.states, sink, parse(value).map(Arc::new));
        } else if let Some(sink) = key.strip_prefix(EXTRA_ROWS_PREFIX) {
            replace(&self.extra_rows, sink, parse(value));
        } else if let Some(sink) = key.strip_prefix(REBUILDS_PREFIX) {
            replace(&self.rebuilds, sink, parse(value));
        }
    }

    pub(crate) fn of(&self, sink: &str) -> Option<Arc<Value>> {
        self.states.lock().get(sink).cloned()
    }

    pub(crate) fn sinks(&self) -> Vec<String> {
        self.states.lock().keys().cloned().collect()
    }

    pub(crate) fn extra_rows(&self, sink: &str) -> ExtraRows {
        self.extra_rows.lock().get(sink).cloned().unwrap_or_default()
    }

    pub(crate) fn rebuilds(&self, sink: &str) -> RebuildLedger {
        self.rebuilds.lock().get(sink).cloned().unwrap_or_default()
    }

    /// Returns the record that stores a sink's rebuilds, or a tombstone if it has none.
    pub(crate) fn rebuilds_record(
        topic: &str,
        sink: &str,
        ledger: &RebuildLedger,
    ) -> OutgoingRecord {
        let value = (*ledger != RebuildLedger::default()).then(|| json!(ledger));
        record(topic, &format!("{REBUILDS_PREFIX}{sink}"), value.as_ref())
    }

    /// Returns the record that stores a sink's audit, or a tombstone for `None`.
    pub(crate) fn record(topic: &str, sink: &str, audit: Option<&Value>) -> OutgoingRecord {
        record(topic, &format!("{STATE_PREFIX}{sink}"), audit)
    }

    /// Returns the record that stores a sink's tables with extra rows, or a tombstone if it has none.
    pub(crate) fn extra_rows_record(topic: &str, sink: &str, tables: &ExtraRows) -> OutgoingRecord {
        let value = (!tables.is_empty()).then(|| json!(tables));
        record(topic, &format!("{EXTRA_ROWS_PREFIX}{sink}"), value.as_ref())
    }
}
