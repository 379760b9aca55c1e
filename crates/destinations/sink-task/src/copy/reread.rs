//! Asks the source to read tables again for one sink, without overloading it (rule R8).
//!
//! A *read* is a snapshot of one table. A source ignores a request for a table that it is reading,
//! and a read can be cancelled, so requests are repeated until the copy's defect is gone:
//!
//! 1. A *sample* records which tables the source is reading, and where the trail ends at that moment.
//! 2. The sink applies the trail up to that end, which includes every read that had finished.
//! 3. A table that was idle and still has its defect is requested, unless its pause is not over.
//!
//! A table that is neither busy nor idle is *uncaptured*: the source no longer reads it.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use highwater_connector::{SinkContext, SourceReads};
use tokio::time::Instant;

use super::Defect;
use crate::Result;

/// The pause between two requests for a table doubles within these limits.
const FIRST_PAUSE: Duration = Duration::from_secs(15);
const MAX_PAUSE: Duration = Duration::from_secs(3600);

/// The defect of each table that needs a read, by its name in the source.
type Wanted = BTreeMap<String, Defect>;

/// The time of a table's last request, and the pause that follows it.
#[derive(Clone, Copy)]
struct RequestPace {
    at: Instant,
    pause: Duration,
}

impl RequestPace {
    /// Returns the pace after a request at `now`, or `None` if the pause after `last` is not over.
    ///
    /// The pause grows to protect the source from a defect that keeps returning. `is_new_migration`
    /// means that the last read succeeded and the table has changed again since, which restarts the
    /// pause.
    fn next(last: Option<Self>, is_new_migration: bool, now: Instant) -> Option<Self> {
        let first = Self { at: now, pause: FIRST_PAUSE };
        let Some(last) = last else { return Some(first) };
        let elapsed = now - last.at;

        // The pause also starts again after a long time without a request.
        if is_new_migration || elapsed >= 2 * MAX_PAUSE {
            return (elapsed >= FIRST_PAUSE).then_some(first);
        }
        (elapsed >= last.pause).then(|| Self { at: now, pause: MAX_PAUSE.min(last.pause * 2) })
    }
}

/// The latest request for one table.
struct LastRequest {
    pace: RequestPace,
    /// Whether the table has been without a defect since.
    is_served: bool,
}

/// The source's state, and the tables that needed a read before it was taken.
struct Sample {
    reads: SourceReads,
    wanted: Wanted,
}

/// The result of comparing a sample with the present defects.
#[derive(Default, PartialEq, Eq, Debug)]
struct Decision {
    /// The tables to request now.
    due: Vec<String>,
    uncaptured: Vec<String>,
}

/// One task's requests for snapshots.
#[derive(Default)]
pub(crate) struct Rereads {
    sample: Option<Sample>,
    requests: HashMap<String, LastRequest>,
}

impl Rereads {
    /// Requests the reads that are due. `wanted` has the defects as of the sink's position
    /// `next_offset`. Returns the wanted tables that are uncaptured. Only the call that consumes a
    /// sample returns any, so the caller must remember them.
    ///
    /// # Errors
    /// If the log is unreachable.
    pub(crate) async fn request(
        &mut self,
        context: &dyn SinkContext,
        trail: &str,
        next_offset: i64,
        wanted: &Wanted,
    ) -> Result<Vec<String>> {
        self.note_repaired(wanted);
        let store = context.removal_evidence().and_then(|worker| worker.rebuild_store());
        if wanted.is_empty() {
            self.sample = None;
        } else if self.sample.is_none()
            && let Some(store) = store
        {
            let reads = store.source_reads(trail).await?;
            self.sample = reads.map(|reads| Sample { reads, wanted: wanted.clone() });
        }

        let Decision { due, uncaptured } = self.decide(next_offset, wanted, Instant::now());
        for table in due {
            context.request_repair(trail, &table).await?;
        }
        Ok(uncaptured)
    }

    fn note_repaired(&mut self, wanted: &Wanted) {
        for (table, last) in &mut self.requests {
            last.is_served |= !wanted.contains_key(table);
        }
    }

    /// Consumes the sample once the sink has reached its end, and records the requests that are
    /// due.
    fn decide(&mut self, next_offset: i64, wanted: &Wanted, now: Instant) -> Decision {
        let mut decision = Decision::default();
        // The rows of a finished read may be waiting in the trail until the sink reaches the
        // sample's end.
        let Some(sample) = self.sample.take_if(|it| it.reads.trail_end <= next_offset) else {
            return decision;
        };

        let SourceReads { busy, idle, request_limit, .. } = sample.reads;
        // The reads that are queued or running count towards the source's limit.
        let room = request_limit.max(1).saturating_sub(busy.len());
        for (table, defect) in wanted {
            // A defect that arose after the sample waits for the next one.
            if !sample.wanted.contains_key(table) || busy.contains(table) {
                continue;
            }
            if !idle.contains(table) {
                decision.uncaptured.push(table.clone());
            } else if decision.due.len() < room
                && let Some(pace) = self.next_pace(table, *defect, now)
            {
                self.requests.insert(table.clone(), LastRequest { pace, is_served: false });
                decision.due.push(table.clone());
            }
        }
        decision
    }

    fn next_pace(&self, table: &str, defect: Defect, now: Instant) -> Option<RequestPace> {
        let last = self.requests.get(table);
        // The last request was served, so a copy that is replaced again has had another migration.
        let is_new_migration = last.is_some_and(|it| it.is_served) && defect == Defect::Replaced;
        RequestPace::next(last.map(|it| it.pace), is_new_migration, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(tables: &str, defect: Defect) -> Wanted {
        tables.split(' ').map(|table| (table.to_owned(), defect)).collect()
    }

    fn sample(wanted: &Wanted) -> Option<Sample> {
        let reads = SourceReads {
            busy: ["busy".to_owned()].into(),
            idle: ["a", "b", "c"].map(str::to_owned).into(),
            request_limit: 3,
            trail_end: 10,
            ..SourceReads::default()
        };
        Some(Sample { reads, wanted: wanted.clone() })
    }

    /// Returns the seconds at which a table that always has `defect` is requested.
    fn request_times(defect: Defect, is_served: bool) -> Vec<u64> {
        let wanted = wanted("a", defect);
        let start = Instant::now();
        let mut rereads = Rereads::default();
        let mut times = Vec::new();
        for second in 0..60 {
            rereads.sample = sample(&wanted);
            if !rereads.decide(10, &wanted, start + Duration::from_secs(second)).due.is_empty() {
                times.push(second);
            }
            if is_served {
                rereads.note_repaired(&Wanted::new());
            }
        }
        times
    }

    #[test]
    fn a_sample_is_used_once_the_sink_has_reached_it() {
        let sampled = wanted("a b busy c gone", Defect::Replaced);
        let mut rereads = Rereads { sample: sample(&sampled), ..Rereads::default() };
        let present = wanted("a b busy c gone new", Defect::Replaced);

        assert_eq!(rereads.decide(9, &present, Instant::now()), Decision::default());
        let decision = rereads.decide(10, &present, Instant::now());
        assert_eq!(decision.due, ["a", "b"]);
        assert_eq!(decision.uncaptured, ["gone"]);
    }

    #[test]
    fn the_pause_grows_unless_a_new_migration_follows_a_read() {
        assert_eq!(request_times(Defect::Replaced, false), [0, 15, 45]);
        assert_eq!(request_times(Defect::UnloggedCascade, true), [0, 15, 45]);
        assert_eq!(request_times(Defect::Replaced, true), [0, 15, 30, 45]);
    }
}
