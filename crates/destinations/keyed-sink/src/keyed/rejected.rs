//! The rows of one table that the store has rejected, and that its copy therefore lacks. No I/O.
//!
//! A row is forgotten when it is written or deleted. A snapshot sends every row again, so at its end the rows
//! from before its beginning are forgotten too: those that still exist were accepted, or rejected again.
//!
//! A *postponed* row may be good. The copy has its earlier version, and the write is retried.
//!
//! Only `MAX_ROWS` rows are listed. Further ones are an *overflow*, which only a whole snapshot ends.

use std::collections::BTreeMap;

use highwater_connector::advice;
use highwater_connector::remedy::Advice;
use serde::{Deserialize, Serialize};

/// Limits the size of the saved state.
const MAX_ROWS: usize = 100;
const MAX_REASON_CHARACTERS: usize = 300;

#[derive(Clone, Serialize, Deserialize)]
struct RejectedRow {
    /// The key for a warning, marked as row data.
    key: String,
    reason: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_postponed: bool,
}

/// The rejected rows by id. Its JSON is a stored format.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RejectedRows {
    /// The rows that were rejected since the last snapshot began.
    recent: BTreeMap<String, RejectedRow>,
    /// The rows that were rejected before it, and that it has not delivered.
    earlier: BTreeMap<String, RejectedRow>,
    /// Whether `recent` had no room for a row.
    has_recent_overflow: bool,
    /// Whether there was an overflow before the last snapshot began.
    has_earlier_overflow: bool,
    /// The reason of the last row without room.
    overflow_reason: String,
}

impl RejectedRows {
    /// Returns true if no row is listed as rejected.
    pub fn is_empty(&self) -> bool {
        self.recent.is_empty() && self.earlier.is_empty() && !self.has_overflow()
    }

    /// Returns true if rows are missing whose ids are unknown, so that only a snapshot ends the warning.
    const fn has_overflow(&self) -> bool {
        self.has_recent_overflow || self.has_earlier_overflow
    }

    /// Adds a row. `key` is its key as the warning shows it. The caller has called [`Self::forget`] first.
    pub fn add(&mut self, id: &str, key: String, reason: &str) {
        let reason = short_line(reason);
        if self.has_room() {
            self.recent.insert(id.to_owned(), RejectedRow { key, reason, is_postponed: false });
        } else {
            self.has_recent_overflow = true;
            self.overflow_reason = reason;
        }
    }

    /// Adds a postponed row as [`Self::add`] does. Returns false if there is no room for it.
    pub fn postpone(&mut self, id: &str, key: String, reason: &str) -> bool {
        let has_room = self.has_room();
        if has_room {
            let row = RejectedRow { key, reason: short_line(reason), is_postponed: true };
            self.recent.insert(id.to_owned(), row);
        }
        has_room
    }

    pub(super) fn has_postponed(&self) -> bool {
        self.rows().any(|row| row.is_postponed)
    }

    /// Returns true if the warning may be about writes that the sink has left to a snapshot.
    pub(super) fn may_have_abandoned_writes(&self) -> bool {
        self.has_postponed() || self.has_overflow()
    }

    fn has_room(&self) -> bool {
        self.recent.len() + self.earlier.len() < MAX_ROWS
    }

    fn rows(&self) -> impl Iterator<Item = &RejectedRow> {
        self.recent.values().chain(self.earlier.values())
    }

    /// Notes that a row was written again, or deleted.
    pub fn forget(&mut self, id: &str) {
        self.recent.remove(id);
        self.earlier.remove(id);
    }

    /// Notes that a snapshot of the table has begun.
    pub fn begin_snapshot(&mut self) {
        self.earlier.append(&mut self.recent);
        self.has_earlier_overflow |= std::mem::take(&mut self.has_recent_overflow);
    }

    /// Forgets the rows that were rejected before a snapshot, which has now ended without losing a record.
    pub fn end_snapshot(&mut self) {
        self.earlier.clear();
        self.has_earlier_overflow = false;
    }

    /// Returns the warning, unless there is no row. `snapshot` names the command that reads the table again.
    pub(super) fn warning(&self, table: &str, snapshot: &Advice) -> Option<Advice> {
        // A postponed row comes first, because its cause can affect any further row.
        let first = self.rows().min_by_key(|row| !row.is_postponed);
        let example = match first {
            Some(RejectedRow { key, reason, is_postponed: true }) => {
                return Some(advice!(
                    "the copy of {table} is outdated, because the target does not accept the row with \
                     key {key}: {reason}; the write is retried until you correct the target or the row"
                ));
            }
            Some(RejectedRow { key, reason, .. }) => format!("the row with key {key}: {reason}"),
            None if self.has_overflow() => format!("rows: {}", self.overflow_reason),
            None => return None,
        };

        let count = self.recent.len() + self.earlier.len();
        let remedy = match self.has_overflow() {
            true => {
                format!("more than {MAX_ROWS} rows were rejected; correct them or the target, and")
            }
            false => format!(
                "rejected rows: {count}; correct each in the source, or correct the target and"
            ),
        };
        Some(advice!(
            "the copy of {table} is incomplete, because the target has rejected {example}; {remedy} \
             read the table again, {snapshot}"
        ))
    }
}

fn short_line(reason: &str) -> String {
    format!("{reason:.MAX_REASON_CHARACTERS$}").replace(['\n', '\t'], " ")
}
