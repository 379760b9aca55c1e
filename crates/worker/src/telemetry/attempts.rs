//! The latest requests of a sink task.

use std::collections::VecDeque;

use highwater_connector::Attempt;
use highwater_connector::internal::AttemptedRow;

const MAX_ATTEMPTS_KEPT: usize = 25;
const MAX_RESPONSE_BYTES: usize = 512;
const MAX_KEY_BYTES: usize = 200;

/// Keeps failures apart from successes, so that a busy task does not displace them.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    succeeded: VecDeque<(Attempt, Vec<AttemptedRow>)>,
    failed: VecDeque<(Attempt, Vec<AttemptedRow>)>,
}

impl Attempts {
    pub(crate) fn add(&mut self, attempt: Attempt, mut rows: Vec<AttemptedRow>) {
        for key in rows.iter_mut().filter_map(|row| row.key.as_mut()) {
            if key.len() > MAX_KEY_BYTES {
                *key = format!("{}…", &key[..key.floor_char_boundary(MAX_KEY_BYTES)]);
            }
        }

        let history = if attempt.error.is_some() { &mut self.failed } else { &mut self.succeeded };
        history.truncate(MAX_ATTEMPTS_KEPT - 1);
        history.push_front((shortened(attempt), rows));
    }

    pub(crate) fn newest_first(&self) -> Vec<(Attempt, Vec<AttemptedRow>)> {
        let mut all: Vec<_> = self.succeeded.iter().chain(&self.failed).cloned().collect();
        all.sort_by(|(one, _), (other, _)| other.at.cmp(&one.at));
        all
    }
}

/// Truncates the response. Redact it first, because a part of a secret is not recognised.
pub(crate) fn shortened(mut attempt: Attempt) -> Attempt {
    attempt.response.truncate(attempt.response.floor_char_boundary(MAX_RESPONSE_BYTES));
    attempt
}
