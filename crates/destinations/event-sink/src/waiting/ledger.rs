//! Keeps a task's state in the worker's ledger, which is a set of JSON entries.
//!
//! Each trail with waiting tables has one entry. All other entries belong to the encoder.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_connector::{ConnectorError, RebuildLedger, RebuildStore, SinkContext};
use serde::{Deserialize, Serialize};

/// The waiting tables of one trail. Its JSON is a stored format.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct StoredWaits {
    /// The trail's partition. The name of this field tells these entries from the others.
    waits_in: String,
    /// The tables' positions, by the ids of their notes.
    pub(super) notes: BTreeMap<String, String>,
    /// The offsets that the group's offset can have during a replay. They end at the head.
    pub(super) replay: Option<Range<i64>>,
}

/// A stopped table as release 0.6.0 stored it.
#[derive(Deserialize)]
pub(super) struct ReleasedStop {
    pub(super) table: String,
    /// The offset of the first record that was left out.
    pub(super) offset: i64,
}

/// The entries that the ledger had when it was read.
pub(crate) struct Ledger {
    waits: Vec<StoredWaits>,
    pub(crate) of_encoder: BTreeSet<String>,
}

/// Returns the worker's storage, if it has any for this kind of destination.
pub(crate) fn store_of(context: &dyn SinkContext) -> Option<&dyn RebuildStore> {
    context.removal_evidence()?.rebuild_store()
}

fn parse(entry: &str) -> Option<StoredWaits> {
    serde_json::from_str(entry).ok()
}

impl Ledger {
    pub(crate) async fn read(store: &dyn RebuildStore) -> Result<Self, ConnectorError> {
        // An empty edit returns the stored ledger.
        let mut entries = store.edit_rebuilds(&|_| {}).await?.stopped;
        let waits = entries.iter().filter_map(|entry| parse(entry)).collect();
        entries.retain(|entry| parse(entry).is_none());
        Ok(Self { waits, of_encoder: entries })
    }

    /// Replaces the encoder's entries.
    pub(crate) async fn store_of_encoder(
        context: &dyn SinkContext,
        entries: &BTreeSet<String>,
    ) -> Result<(), ConnectorError> {
        let Some(store) = store_of(context) else { return Ok(()) };
        let replace = |ledger: &mut RebuildLedger| {
            ledger.stopped.retain(|entry| parse(entry).is_some());
            ledger.stopped.extend(entries.iter().cloned());
        };
        store.edit_rebuilds(&replace).await.map(drop)
    }

    pub(super) fn waits_in(&self, partition: String) -> StoredWaits {
        let stored = self.waits.iter().find(|waits| waits.waits_in == partition).cloned();
        stored.unwrap_or(StoredWaits { waits_in: partition, notes: BTreeMap::new(), replay: None })
    }

    /// Returns the stops of release 0.6.0. The encoder removes their entries once they are migrated.
    pub(super) fn released_stops(&self) -> impl Iterator<Item = ReleasedStop> {
        self.of_encoder.iter().filter_map(|entry| serde_json::from_str(entry).ok())
    }
}

impl StoredWaits {
    /// Replaces the trail's entry.
    pub(super) async fn store(&self, context: &dyn SinkContext) -> Result<(), ConnectorError> {
        let Some(store) = store_of(context) else { return Ok(()) };
        let is_needed = !self.notes.is_empty() || self.replay.is_some();
        let entry = serde_json::to_string(self).ok().filter(|_| is_needed);
        let replace = |ledger: &mut RebuildLedger| {
            ledger.stopped.retain(|it| parse(it).is_none_or(|it| it.waits_in != self.waits_in));
            ledger.stopped.extend(entry.clone());
        };
        store.edit_rebuilds(&replace).await.map(drop)
    }
}
