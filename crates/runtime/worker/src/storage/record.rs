//! Builds and writes state records: configurations, statuses and edited offsets.

use highwater_kafka_client::{Journal, OutgoingRecord};

use super::clients::Cluster;
use crate::config::ProducerSettings;

/// Maximum size of a state record. It allows for a configuration with a large certificate.
const MAX_RECORD_BYTES: usize = 4 << 20;

/// Returns a writer (`Journal`) for state records.
pub(crate) fn journal(cluster: &Cluster) -> Journal {
    let cluster = cluster.clone();
    Journal::new(move || cluster.writer(ProducerSettings::up_to(MAX_RECORD_BYTES), None))
}

/// Returns a state record with a text key, and a JSON value or a tombstone.
pub(crate) fn record(topic: &str, key: &str, value: Option<&serde_json::Value>) -> OutgoingRecord {
    OutgoingRecord {
        topic: topic.into(),
        partition: None,
        key: Some(key.to_owned().into_bytes().into()),
        value: value.map(|value| value.to_string().into_bytes().into()),
        headers: Vec::new(),
    }
}
