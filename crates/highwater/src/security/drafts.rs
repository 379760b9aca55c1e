//! The console's previewed changes of connectors. They stay on the server, because they can contain
//! secrets that must not be sent back to a page.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Map, Value};

pub(crate) const LIFETIME: Duration = Duration::from_secs(30 * 60);

/// Maximum number of drafts. A further draft ends the oldest.
const MAX_DRAFTS: usize = 100;

/// Maximum size of a draft's patch, as JSON.
pub(crate) const MAX_BYTES: usize = 1 << 20;

/// A change that is not saved yet. The type does not implement `Debug`, so that its secrets cannot
/// be logged by accident.
#[derive(Clone, Default)]
pub(crate) struct Draft {
    /// New values by key. Null removes a key.
    pub(crate) patch: Map<String, Value>,
    /// The revision of the configuration with which the preview compared the patch.
    pub(crate) revision: String,
    /// Whether the preview was complete, so that the patch may be saved.
    pub(crate) is_checked: bool,
}

struct Entry {
    id: String,
    owner: String,
    ends: Instant,
    draft: Draft,
}

/// The drafts of all visitors, in memory.
#[derive(Default)]
pub(crate) struct Drafts(Mutex<VecDeque<Entry>>);

impl Drafts {
    /// Stores a draft and returns its ID. Returns `None` if the operating system supplies no random
    /// bytes.
    pub(crate) fn keep(&self, owner: &str, draft: Draft, now: Instant) -> Option<String> {
        let id = super::sessions::random()?;
        let mut entries = self.0.lock();
        entries.retain(|entry| entry.ends > now);
        entries.truncate(MAX_DRAFTS - 1);
        let (owner, ends) = (owner.to_owned(), now + LIFETIME);
        entries.push_front(Entry { id: id.clone(), owner, ends, draft });
        Some(id)
    }

    pub(crate) fn find(&self, owner: &str, id: &str, now: Instant) -> Option<Draft> {
        let mut entries = self.0.lock();
        entries.retain(|entry| entry.ends > now);
        let entry = entries.iter().find(|entry| entry.id == id && entry.owner == owner)?;
        Some(entry.draft.clone())
    }

    pub(crate) fn remove(&self, id: &str) {
        self.0.lock().retain(|entry| entry.id != id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draft_has_one_owner_and_ends_by_age_or_newer_drafts() {
        let (drafts, now) = (Drafts::default(), Instant::now());
        let keep = |_| drafts.keep("ann", Draft::default(), now).unwrap();
        let ids: Vec<_> = (0..=MAX_DRAFTS).map(keep).collect();
        assert!(drafts.find("ann", &ids[0], now).is_none());
        assert!(drafts.find("ann", &ids[1], now).is_some());
        assert!(drafts.find("bob", &ids[1], now).is_none());
        assert!(drafts.find("ann", &ids[1], now + LIFETIME).is_none());
    }
}
