//! Keeps unfinished forms in memory, so that their passwords never travel back to the browser.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use parking_lot::Mutex;
use ring::rand::{SecureRandom as _, SystemRandom};

use super::draft::Draft;

/// The time for which a draft is kept after its last change.
const LIFETIME: Duration = Duration::from_secs(3600);
/// A further draft replaces the one that was changed longest ago.
const MAX_DRAFTS: usize = 32;

struct Entry {
    /// The user and the login that may continue the draft.
    owner: String,
    draft: Draft,
    expires: Instant,
}

#[derive(Default)]
pub(super) struct Drafts(Mutex<HashMap<String, Entry>>);

pub(super) fn new_id() -> Option<String> {
    let mut bytes = [0; 18];
    SystemRandom::new().fill(&mut bytes).ok()?;
    Some(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

impl Drafts {
    pub(super) fn find(&self, id: &str, owner: &str, now: Instant) -> Option<Draft> {
        let mut entries = self.0.lock();
        entries.retain(|_, entry| entry.expires > now);
        entries.get(id).filter(|entry| entry.owner == owner).map(|entry| entry.draft.clone())
    }

    pub(super) fn put(&self, id: String, owner: String, draft: Draft, now: Instant) {
        let mut entries = self.0.lock();
        entries.insert(id, Entry { owner, draft, expires: now + LIFETIME });
        let oldest =
            entries.iter().min_by_key(|(_, entry)| entry.expires).map(|(id, _)| id.clone());
        if let Some(oldest) = oldest.filter(|_| entries.len() > MAX_DRAFTS) {
            entries.remove(&oldest);
        }
    }

    pub(super) fn remove(&self, id: &str) {
        self.0.lock().remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draft_is_only_for_its_owner_and_does_not_last() {
        let (drafts, start) = (Drafts::default(), Instant::now());
        for number in 0..=MAX_DRAFTS {
            let now = start + Duration::from_secs(number as u64);
            drafts.put(number.to_string(), "ann".to_owned(), Draft::default(), now);
        }
        assert!(drafts.find("0", "ann", start).is_none());
        assert!(drafts.find("1", "ann", start).is_some());
        assert!(drafts.find("1", "bob", start).is_none());
        assert!(drafts.find("1", "ann", start + 2 * LIFETIME).is_none());
    }
}
