//! Decides what a record, or the source's state, means for a requested rebuild. No I/O.

use std::collections::BTreeMap;

use highwater_cdc::decode::Operation;
use highwater_connector::{SourceReads, TableRebuild};

/// The number of failed reads of a table after which one task gives up (rule R8).
const MAX_FAILURES: u32 = 3;
/// The limit for all requests of a table, including those that have led to no read.
const MAX_REQUESTS: u32 = 100;

/// One task's requests for a table.
///
/// A source queues one read of a table, and drops the requests of other sinks meanwhile. A dropped
/// request has cost the source nothing, so it is no failure.
#[derive(Clone, Copy, Default)]
pub(super) struct Attempts {
    requests: u32,
    failures: u32,
}

impl Attempts {
    pub(super) const fn note_request(&mut self) {
        self.requests += 1;
    }

    pub(super) const fn note_failure(&mut self) {
        self.failures += 1;
    }

    const fn are_used_up(self) -> bool {
        self.failures >= MAX_FAILURES || self.requests >= MAX_REQUESTS
    }
}

/// Returns true if the rebuild's read follows the record at `offset`, and so replaces its effect.
pub(super) fn replaces(rebuild: &TableRebuild, offset: i64) -> bool {
    !rebuild.is_abandoned && rebuild.begin.is_none_or(|begin| offset < begin)
}

/// Returns the rebuild after a snapshot's begin or end mark, or `None` if the mark does not concern it.
pub(super) fn after_mark(
    rebuild: &TableRebuild,
    mark: Operation,
    offset: i64,
) -> Option<TableRebuild> {
    if !rebuild.is_pending() || offset < rebuild.from {
        return None;
    }

    let mut next = rebuild.clone();
    match (mark, rebuild.begin) {
        (Operation::SnapshotBegin, None) => next.begin = Some(offset),
        (Operation::SnapshotEnd, Some(begin)) if begin < offset => next.end = Some(offset),
        _ => return None,
    }
    Some(next)
}

/// The next step for a rebuild whose read has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RebuildStep {
    Request,
    Abandon,
    /// The source no longer captures a table of this name, so nothing is left to read.
    Finish,
}

/// Returns the steps for the tables that are still `pending` at [`SourceReads::trail_end`].
pub(super) fn next_steps(
    pending: Vec<String>,
    reads: &SourceReads,
    attempts: &BTreeMap<String, Attempts>,
) -> Vec<(String, RebuildStep)> {
    // A source's queue is limited, so one group of requests ends before the next is sent.
    if pending.iter().any(|table| reads.busy.contains(table)) {
        return Vec::new();
    }

    let with_step = |table: String| {
        let step = if !reads.idle.contains(&table) {
            RebuildStep::Finish
        } else if attempts.get(&table).is_some_and(|it| it.are_used_up()) {
            RebuildStep::Abandon
        } else {
            RebuildStep::Request
        };
        (table, step)
    };
    pending.into_iter().take(reads.request_limit.max(1)).map(with_step).collect()
}

#[cfg(test)]
mod tests {
    use super::Operation::{SnapshotBegin, SnapshotEnd};
    use super::*;

    fn after(marks: &[(Operation, i64)]) -> TableRebuild {
        let requested = TableRebuild { from: 10, ..TableRebuild::default() };
        marks.iter().fold(requested, |rebuild, (mark, offset)| {
            after_mark(&rebuild, *mark, *offset).unwrap_or(rebuild)
        })
    }

    #[test]
    fn a_read_that_began_before_the_request_does_not_count() {
        let rebuild = after(&[(SnapshotBegin, 9), (SnapshotEnd, 12)]);

        assert!(rebuild.is_pending() && replaces(&rebuild, 13));
    }

    #[test]
    fn a_replay_excuses_only_the_records_before_the_read() {
        let marks =
            [(SnapshotEnd, 12), (SnapshotBegin, 14), (SnapshotEnd, 20), (SnapshotBegin, 30)];
        for crash in 0..=marks.len() {
            let rebuild = after(&[&marks[..crash], &marks].concat());

            assert_eq!([rebuild.begin, rebuild.end], [Some(14), Some(20)]);
            assert!(replaces(&rebuild, 13) && !replaces(&rebuild, 15));
        }
    }

    #[test]
    fn an_abandoned_request_is_no_consent() {
        let rebuild = TableRebuild { is_abandoned: true, ..TableRebuild::default() };

        assert!(!replaces(&rebuild, 0));
        assert_eq!(after_mark(&rebuild, SnapshotBegin, 5), None);
    }

    #[test]
    fn reads_are_requested_in_groups_and_not_for_ever() {
        let reads = SourceReads {
            busy: ["busy".to_owned()].into(),
            idle: ["new", "failing", "ignored"].map(str::to_owned).into(),
            request_limit: 2,
            ..SourceReads::default()
        };
        let attempts = [
            // Many other sinks have had their turn first.
            ("new".to_owned(), Attempts { requests: 20, failures: 0 }),
            ("failing".to_owned(), Attempts { requests: MAX_FAILURES, failures: MAX_FAILURES }),
            ("ignored".to_owned(), Attempts { requests: MAX_REQUESTS, failures: 0 }),
        ]
        .into();
        let steps = |pending: &str| {
            let pending = pending.split(' ').map(str::to_owned).collect();
            Vec::from_iter(next_steps(pending, &reads, &attempts).into_iter().map(|(_, step)| step))
        };

        assert_eq!(steps("new busy"), []);
        assert_eq!(steps("new failing gone"), [RebuildStep::Request, RebuildStep::Abandon]);
        assert_eq!(steps("ignored"), [RebuildStep::Abandon]);
        assert_eq!(steps("gone"), [RebuildStep::Finish]);
    }
}
