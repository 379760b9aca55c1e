//! Defines the stored record of a table that an error has stopped while the others continue.
//!
//! The sink leaves out the rows of a stopped table. Once the cause is gone, it requests a *read*: a new
//! snapshot of that table, which replaces the copy's rows.

use serde::{Deserialize, Serialize};

use crate::shared::record::TableName;

/// The pause before the next read doubles within these limits, if reads of the table fail.
const FIRST_PAUSE_S: i64 = 15;
const MAX_PAUSE_S: i64 = 3600;

/// A part of a table's `CopyState`, from the error until the end of the read that follows it.
///
/// It has neither the rejected row nor the error, because both can contain row values.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TableStop {
    /// The id of the table's mapping.
    pub(crate) table_id: String,
    /// The offset of the rejected record. `None` if the trail has been recreated since.
    pub(crate) offset: Option<i64>,
    /// The number of reads that have failed since the first error.
    failed_reads: u32,
    /// The time of the last error, in seconds since the Unix epoch.
    since_s: i64,
    /// Whether a read has begun, so that the table's records are written again.
    pub(crate) is_resumed: bool,
    /// Set if no record was rejected, and the sink could not claim the table that it needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) claim: Option<PendingClaim>,
    /// Whether an operator has agreed that the read replaces the rows of the claimed table.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_consent: bool,
}

/// The target table that a stopped source table needs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PendingClaim {
    pub(crate) table: TableName,
    /// Whether the source table has a copy that must be given this name.
    pub(crate) is_rename: bool,
}

impl TableStop {
    /// Returns the stop at the record at `offset`. `earlier` is the stop that no read has ended.
    pub(crate) fn new(table_id: &str, offset: i64, earlier: Option<&Self>, now_s: i64) -> Self {
        Self {
            table_id: table_id.to_owned(),
            offset: Some(offset),
            failed_reads: earlier.map_or(0, |stop| stop.failed_reads.saturating_add(1)),
            since_s: now_s,
            is_resumed: false,
            claim: None,
            has_consent: false,
        }
    }

    pub(crate) fn of_claim(table_id: &str, claim: PendingClaim) -> Self {
        Self { table_id: table_id.to_owned(), claim: Some(claim), ..Self::default() }
    }

    /// Returns true if the pause after the last failed read is over.
    pub(crate) fn may_read(&self, now_s: i64) -> bool {
        let Some(doublings) = self.failed_reads.checked_sub(1) else { return true };
        let pause = MAX_PAUSE_S.min(FIRST_PAUSE_S << doublings.min(8));
        // A negative age means that the clock was set back, which must not prolong the pause.
        !(0..pause).contains(&now_s.saturating_sub(self.since_s))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failed_read_doubles_the_pause_up_to_an_hour() {
        let mut stop = TableStop::new("1", 0, None, 0);
        let mut pauses = Vec::new();
        for _ in 0..11 {
            pauses.extend((0..=MAX_PAUSE_S).find(|now_s| stop.may_read(*now_s)));
            stop = TableStop::new("1", 0, Some(&stop), 0);
        }

        assert_eq!(pauses, [0, 15, 30, 60, 120, 240, 480, 960, 1920, 3600, 3600]);
    }
}
