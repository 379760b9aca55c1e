//! The latest requests of a sink task, in at most 5 MiB.

use std::collections::VecDeque;

use bytes::Bytes;
use highwater_connector::{Attempt, AttemptContent};

const MAX_ATTEMPTS_KEPT: usize = 25;
const MAX_RESPONSE_BYTES: usize = 512;
const MAX_KEY_BYTES: usize = 200;

/// The size of the long bodies that the successes keep whole, and again of those of the failures.
const MAX_WHOLE_BYTES: usize = 2 << 20;

/// The size of the start of a body that is always kept and shown.
pub(crate) const SHOWN_BODY_BYTES: usize = 8 << 10;

/// A request with its response.
#[derive(Clone, Debug)]
pub(crate) struct KeptAttempt {
    pub(crate) attempt: Attempt,
    pub(crate) content: AttemptContent,
    /// The size of the body as it was sent.
    pub(crate) body_bytes: usize,
}

impl KeptAttempt {
    /// Truncates the response and the keys. Redact the attempt first, because a part of a secret is
    /// not recognised.
    pub(crate) fn new(mut attempt: Attempt, mut content: AttemptContent) -> Self {
        attempt.response.truncate(attempt.response.floor_char_boundary(MAX_RESPONSE_BYTES));
        attempt.response.shrink_to_fit();

        for key in content.rows.iter_mut().filter_map(|row| row.key.as_mut()) {
            if key.len() > MAX_KEY_BYTES {
                *key = format!("{}…", &key[..key.floor_char_boundary(MAX_KEY_BYTES)]);
            }
        }
        Self { attempt, body_bytes: content.body.len(), content }
    }
}

/// Keeps failures apart from successes, so that a busy task does not displace them.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    succeeded: VecDeque<KeptAttempt>,
    failed: VecDeque<KeptAttempt>,
}

impl Attempts {
    pub(crate) fn add(&mut self, attempt: Attempt, content: AttemptContent) {
        let history = if attempt.error.is_some() { &mut self.failed } else { &mut self.succeeded };
        history.truncate(MAX_ATTEMPTS_KEPT - 1);
        history.push_front(KeptAttempt::new(attempt, content));

        // The newest long bodies that fit stay whole.
        let mut room = MAX_WHOLE_BYTES;
        for KeptAttempt { content, .. } in history {
            if content.body.len() <= SHOWN_BODY_BYTES {
                continue;
            }
            if content.body.len() <= room {
                room -= content.body.len();
            } else {
                // Both a slice and the repeater would keep the whole body in memory.
                content.body = Bytes::copy_from_slice(&content.body[..SHOWN_BODY_BYTES]);
                content.repeater = None;
            }
        }
    }

    pub(crate) fn newest_first(&self) -> Vec<KeptAttempt> {
        let mut all: Vec<_> = self.succeeded.iter().chain(&self.failed).cloned().collect();
        all.sort_by(|one, other| other.attempt.at.cmp(&one.attempt.at));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(attempts: &mut Attempts, body_bytes: usize, error: Option<&str>) {
        let attempt = Attempt {
            at: String::new(),
            id: String::new(),
            method: "POST".to_owned(),
            records: 1,
            status: None,
            error: error.map(str::to_owned),
            duration_ms: 0,
            response: "r".repeat(64 << 10),
        };
        let body = vec![b'b'; body_bytes].into();
        attempts.add(attempt, AttemptContent { body, ..AttemptContent::default() });
    }

    #[test]
    fn large_bodies_and_responses_stay_within_the_bound() {
        let mut attempts = Attempts::default();
        for _ in 0..30 {
            add(&mut attempts, 1 << 20, None);
            add(&mut attempts, 1 << 20, Some("failed"));
        }
        add(&mut attempts, 3 << 20, None);

        let kept = attempts.newest_first();
        let sizes = kept.iter().map(|it| it.content.body.len() + it.attempt.response.len());
        assert_eq!(kept.len(), 50);
        assert!(sizes.sum::<usize>() < 5 << 20);

        let newest = kept.iter().take(4).map(|it| it.content.body.len());
        assert_eq!(Vec::from_iter(newest), [SHOWN_BODY_BYTES, 1 << 20, 1 << 20, SHOWN_BODY_BYTES]);
        assert_eq!(kept[0].body_bytes, 3 << 20);
    }
}
