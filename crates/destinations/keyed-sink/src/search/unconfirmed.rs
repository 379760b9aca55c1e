//! Stores the unconfirmed ids of an index as documents of the state index.
//!
//! An id is *unconfirmed* from the beginning of a snapshot until the snapshot delivers its row. The rows that
//! are still unconfirmed at its end are deleted. All sinks of a server share the state index, so each entry is
//! stored under a digest of its set and its id.

use serde_json::json;

use super::digest;
use crate::keyed::Write;

/// The unconfirmed ids of one index. Each has a document `{"set": NAME, "id": ID}`.
pub struct UnconfirmedSet {
    /// The value of `set` in its documents.
    pub name: String,
}

impl UnconfirmedSet {
    /// Returns the set of a sink's index.
    pub fn of(connector: &str, index: &str) -> Self {
        Self { name: digest(&[connector, index]) }
    }

    /// Translates writes to the set into writes to the state index.
    pub fn stored_writes(&self, writes: &[Write]) -> Vec<Write> {
        let mut stored = Vec::with_capacity(writes.len());
        for (id, document) in writes {
            let entry =
                document.is_some().then(|| json!({ "set": self.name, "id": id }).to_string());
            stored.push((digest(&[&self.name, id]), entry));
        }
        stored
    }
}
