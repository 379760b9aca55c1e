//! The reason for which a source reads a whole table, which its `snapshot_begin` and `snapshot_end` marks carry.
//!
//! A sink needs the reason to decide whether the end of the read may remove rows (rule R13).

use bytes::Bytes;
use highwater_connector::SourceRecord;
use serde::{Deserialize, Serialize};

use crate::header_names;

const REASON_HEADER: &str = "hw.read";

/// The header of an end mark whose source has evidence that it was not shown every row.
const HIDDEN_ROWS_HEADER: &str = "hw.read.hidden";

/// The reason for a read of a whole table. Its JSON is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadReason {
    /// The source has started without a position, or has found a new table.
    First,
    /// A consumer needs the current rows to start from.
    Baseline,
    /// An operator has asked for this read.
    Requested,
    /// The table or its selection has changed without row events.
    Change,
    /// Changes of the table did not reach the trail or the copy.
    Gap,
}

impl ReadReason {
    const ALL: [Self; 5] = [Self::First, Self::Baseline, Self::Requested, Self::Change, Self::Gap];

    const fn name(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Baseline => "baseline",
            Self::Requested => "requested",
            Self::Change => "change",
            Self::Gap => "gap",
        }
    }

    /// Returns the id for a request that Highwater sends by itself. The id carries the reason,
    /// because every source stores it with the read.
    pub fn request_id(self, unique: &str) -> String {
        format!("hw.{}/{unique}", self.name())
    }

    /// Returns the reason for the request or signal with this id.
    pub fn of_request(id: &str) -> Self {
        let has_prefix = |reason: &Self| id.starts_with(&reason.request_id(""));
        [Self::Baseline, Self::Change, Self::Gap]
            .into_iter()
            .find(has_prefix)
            .unwrap_or(Self::Requested)
    }

    /// Adds the reason to a `snapshot_begin` or `snapshot_end` record.
    pub fn attach(self, mark: &mut SourceRecord) {
        mark.headers.push((REASON_HEADER, Bytes::from_static(self.name().as_bytes())));
    }

    /// Returns the reason that a mark carries. A mark without one counts as `Change`, because it does not prove
    /// that an operator asked for the read.
    pub fn of_mark(headers: &[(String, Bytes)]) -> Self {
        if headers.iter().any(|(name, _)| name == header_names::BASELINE) {
            return Self::Baseline;
        }

        let stated = headers.iter().find(|(name, _)| name == REASON_HEADER);
        let is_stated = |reason: &Self| stated.is_some_and(|(_, text)| text == reason.name());
        Self::ALL.into_iter().find(is_stated).unwrap_or(Self::Change)
    }
}

/// Records in an end mark that the source has hidden rows from the read.
pub fn attach_hidden_rows(end_mark: &mut SourceRecord) {
    end_mark.headers.push((HIDDEN_ROWS_HEADER, Bytes::from_static(b"1")));
}

/// Returns true if a mark reports that the source has hidden rows from its read.
pub fn has_hidden_rows(headers: &[(String, Bytes)]) -> bool {
    headers.iter().any(|(name, _)| name == HIDDEN_ROWS_HEADER)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repair::Repair;
    use crate::source::Job;

    fn requested(id: &str) -> Job<()> {
        Job { request: Some(id.to_owned()), ..Job::default() }
    }

    fn repair(id: &str) -> Job<()> {
        Repair { id: id.to_owned(), ..Repair::default() }.into_job(())
    }

    #[test]
    fn only_an_operators_own_request_counts_as_requested() {
        let reason = Some("it was rewritten".to_owned());
        for (job, expected) in [
            (requested("4f2a"), ReadReason::Requested),
            (repair("repair-7"), ReadReason::Requested),
            (requested(&ReadReason::Gap.request_id("4f2a")), ReadReason::Gap),
            (requested(&ReadReason::Change.request_id("4f2a")), ReadReason::Change),
            (repair(&ReadReason::Change.request_id("lake/7")), ReadReason::Change),
            (Job { reason: reason.clone(), ..requested("4f2a") }, ReadReason::Change),
            (Job { reason, ..Job::default() }, ReadReason::Change),
            (Job { is_first: true, ..Job::default() }, ReadReason::First),
            (Job { baseline: Some("7".to_owned()), ..Job::default() }, ReadReason::Baseline),
        ] {
            assert_eq!(ReadReason::of_job(&job), expected, "{job:?}");
        }
    }

    #[test]
    fn a_mark_without_a_known_reason_is_no_consent() {
        let header = |text: &'static str| [(REASON_HEADER.to_owned(), Bytes::from(text))];

        for reason in ReadReason::ALL {
            assert_eq!(ReadReason::of_mark(&header(reason.name())), reason);
        }
        assert_eq!(ReadReason::of_mark(&header("later")), ReadReason::Change);
        assert_eq!(ReadReason::of_mark(&[]), ReadReason::Change);
    }
}
