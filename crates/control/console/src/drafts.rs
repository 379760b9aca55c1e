//! Keeps unfinished forms in memory, so that their secrets are never sent back to a page.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use parking_lot::Mutex;

use super::visit::{Failure, Visit};
use crate::sessions;

/// The drafts of one form, for all visitors.
pub(super) struct Drafts<T> {
    /// Maximum number of drafts. A further one replaces the draft that was stored longest ago.
    capacity: usize,
    /// The time for which a draft is kept after it was last stored.
    lifetime: Duration,
    /// The drafts, newest first.
    entries: Mutex<VecDeque<StoredDraft<T>>>,
}

struct StoredDraft<T> {
    id: String,
    /// Identifies who may continue the draft.
    owner: String,
    expires: Instant,
    draft: T,
}

/// Returns a random ID for a new draft.
pub(super) fn new_id(visit: &Visit) -> Result<String, Failure> {
    sessions::random().ok_or_else(|| {
        let what = "the operating system supplies no random numbers";
        visit.fail(StatusCode::INTERNAL_SERVER_ERROR, "IO", what, "try again")
    })
}

impl<T: Clone> Drafts<T> {
    pub(super) fn new(capacity: usize, lifetime: Duration) -> Self {
        Self { capacity, lifetime, entries: Mutex::default() }
    }

    pub(super) fn find(&self, id: &str, owner: &str, now: Instant) -> Option<T> {
        let mut entries = self.entries.lock();
        entries.retain(|entry| entry.expires > now);
        let entry = entries.iter().find(|entry| entry.id == id && entry.owner == owner)?;
        Some(entry.draft.clone())
    }

    /// Stores a draft, and replaces any earlier one with this ID.
    pub(super) fn put(&self, id: String, owner: String, draft: T, now: Instant) {
        let mut entries = self.entries.lock();
        entries.retain(|entry| entry.expires > now && entry.id != id);
        entries.push_front(StoredDraft { id, owner, expires: now + self.lifetime, draft });
        entries.truncate(self.capacity);
    }

    pub(super) fn remove(&self, id: &str) {
        self.entries.lock().retain(|entry| entry.id != id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIME: Duration = Duration::from_mins(1);

    #[test]
    fn a_draft_has_one_owner_and_expires() {
        let drafts = Drafts::new(2, LIFETIME);
        let now = Instant::now();
        drafts.put("a".to_owned(), "ann".to_owned(), 1, now);
        assert_eq!(drafts.find("a", "bob", now), None);
        assert_eq!(drafts.find("a", "ann", now), Some(1));
        assert_eq!(drafts.find("a", "ann", now + LIFETIME), None);
    }

    #[test]
    fn a_further_draft_replaces_the_one_that_was_stored_longest_ago() {
        let drafts = Drafts::new(2, LIFETIME);
        let now = Instant::now();
        for (id, draft) in [("a", 1), ("b", 2), ("a", 3), ("c", 4)] {
            drafts.put(id.to_owned(), "ann".to_owned(), draft, now);
        }
        let found = ["a", "b", "c"].map(|id| drafts.find(id, "ann", now));
        assert_eq!(found, [Some(3), None, Some(4)]);
    }
}
