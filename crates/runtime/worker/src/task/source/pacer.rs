//! Decides when the next chunk of a repeated snapshot may be read. No I/O.
//!
//! A source reads rows much faster than a target writes them. Without pacing, the changes of all
//! other tables would wait in the trail until a sink has applied the whole snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

/// The number of records that a sink may have left to read when a chunk starts. It keeps the sink busy.
const MAX_BACKLOG: i64 = 10_000;

/// The time after which a chunk no longer waits for a sink.
const MAX_WAIT: Duration = Duration::from_secs(30);

const CHECK_PAUSE: Duration = Duration::from_millis(20);

struct ChunkWait {
    since: Instant,
    checked: Instant,
    /// The trail's end when the wait began. Later changes do not extend the wait.
    end: i64,
}

#[derive(Default)]
pub(crate) struct Pacer {
    wait: Option<ChunkWait>,
    /// The sinks that have exceeded [`MAX_WAIT`], and have not caught up since. A stalled or very slow
    /// sink must not keep the snapshot from the others.
    ignored: BTreeSet<String>,
}

impl Pacer {
    /// Returns true if a chunk was told to wait so recently that the log need not be asked again.
    pub(super) fn is_waiting(&self, now: Instant) -> bool {
        self.wait.as_ref().is_some_and(|wait| now - wait.checked < CHECK_PAUSE)
    }

    /// Returns true if the chunk must wait. `positions` has the next offset of each running sink.
    pub(super) fn must_wait(
        &mut self,
        now: Instant,
        end: i64,
        positions: &BTreeMap<String, i64>,
    ) -> bool {
        self.ignored.retain(|sink| positions.get(sink).is_none_or(|next| end - next > MAX_BACKLOG));
        let wait = self.wait.take().unwrap_or(ChunkWait { since: now, checked: now, end });
        let is_behind = |(sink, next): &(&String, &i64)| {
            wait.end - **next > MAX_BACKLOG && !self.ignored.contains(*sink)
        };
        let behind: Vec<_> = positions.iter().filter(is_behind).map(|it| it.0.clone()).collect();
        if now - wait.since >= MAX_WAIT {
            self.ignored.extend(behind);
        } else if !behind.is_empty() {
            self.wait = Some(ChunkWait { checked: now, ..wait });
        }
        self.wait.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_waits_for_earlier_records_but_not_for_a_stalled_sink() {
        let mut pacer = Pacer::default();
        let start = Instant::now();
        for (seconds, end, position, must_wait) in [
            (0, 10_000, 0, false),
            (1, 20_000, 0, true),
            (2, 90_000, 10_000, false),
            (3, 100_000, 10_000, true),
            (33, 100_000, 10_000, false),
            (34, 110_000, 50_000, false),
            (35, 120_000, 115_000, false),
            (36, 130_000, 115_000, true),
        ] {
            let now = start + Duration::from_secs(seconds);
            let positions = [("replica".to_owned(), position)].into();
            assert_eq!(pacer.must_wait(now, end, &positions), must_wait, "at {seconds} s");
        }
        assert!(!pacer.must_wait(start + Duration::from_secs(37), 130_000, &BTreeMap::new()));
    }
}
