//! Asks each local source for a barrier at intervals, and measures the sinks of its topics.
//!
//! The server that runs a source measures all its sinks, because their offsets are in the log.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_connector::Fact;
use highwater_kafka_client::KafkaError;
use jiff::{SignedDuration, Timestamp};
use tokio::time::{Instant, sleep, timeout};

use super::feed::{Bounds, Feed, first_expiry};
use crate::distributed::Work;
use crate::herder::Herder;
use crate::plan::{SinkPipeline, SourcePipeline, reads};
use crate::status::{
    BarrierEnd, Freshness, FreshnessBook, PartitionOffsets, State, Status, Timeline,
};
use crate::storage::Reached;

/// The shortest time between two measurements.
const PAUSE: Duration = Duration::from_secs(2);

/// The time for the requests about one source.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The shortest time that a source gets to answer a barrier before it counts as silent.
const MIN_ANSWER_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// The time between two measurements of per-table topics, unless a barrier passes. Each of their
/// partitions costs requests.
const TABLES_PAUSE: Duration = Duration::from_secs(15);

/// The number of barrier intervals by which a stored time may be too early.
const STORED_INTERVALS: i32 = 10;

/// The upper limit of that error, which must stay well below the threshold of an alert.
const MAX_STORED_ERROR: SignedDuration = SignedDuration::from_mins(5);

/// The state that is kept for one source.
struct WatchedSource {
    /// The time at which this server began to watch the source.
    since: Timestamp,
    /// The time at which the last barrier that passed began.
    read_until: Option<Timestamp>,
    /// The same for the last barrier after which the log lacked no change.
    delivered_until: Option<Timestamp>,
    /// The time from which the staleness counts while `delivered_until` is unknown.
    unproven_since: Timestamp,
    measured_at: Option<Instant>,
    /// The last reported time for which the database keeps its log.
    log_retention: Option<SignedDuration>,
    stalled_since: Option<Timestamp>,
    timeline: Timeline,
    sinks: BTreeMap<String, WatchedSink>,
    /// The source's stored time.
    stored: Option<Reached>,
}

#[derive(Clone)]
struct WatchedSink {
    /// The last time up to which the target had every change, or else that of the first measurement.
    since: Timestamp,
    stored: Option<Reached>,
    confirmed: PartitionOffsets,
    /// The time of the newest mark that those offsets have passed.
    passed: Option<Timestamp>,
    freshness: Freshness,
}

/// Measures until the herder is dropped.
pub(crate) async fn follow(herder: Weak<Herder>) {
    let mut sources = BTreeMap::new();
    let mut pause = PAUSE;
    loop {
        sleep(pause).await;
        let Some(herder) = herder.upgrade() else { return };
        let began = Instant::now();
        let book = Box::pin(measure(&herder, &mut sources)).await;
        *herder.shared.freshness.lock() = book;
        // A server with many sinks measures less often.
        pause = began.elapsed().saturating_mul(10).clamp(PAUSE, 15 * PAUSE);
    }
}

async fn measure(herder: &Herder, sources: &mut BTreeMap<String, WatchedSource>) -> FreshnessBook {
    let mut book = FreshnessBook::new();
    let mut earlier = std::mem::take(sources);
    let sinks = herder.registry.sinks();
    for name in herder.registry.names() {
        let (Ok(plan), Some((connector, mut tasks))) =
            (herder.registry.plan(&name), herder.runners.statuses(&name).0)
        else {
            continue;
        };

        let Some(source) = plan.readers().first().copied().cloned() else { continue };
        let has_tasks = herder.registry.configs().task_count(&name) > 0;
        if has_tasks && !herder.shared.assignment().has(&Work::Task(name.clone(), 0)) {
            continue;
        }

        let task = tasks.remove(&0);
        let mut source_freshness = retained(task.iter().chain([&connector]));
        let default_interval =
            source.connector.url_form().and_then(|it| it.kind().freshness_interval(&source.config));
        let has_barriers = plan.readers().len() == 1;
        let feed = feed(herder, &source);
        if has_barriers && let Some((trail, default_interval)) = feed.name().zip(default_interval) {
            let mut watched = match earlier.remove(&name) {
                Some(watched) => watched,
                None => {
                    let stored = Box::pin(herder.shared.offsets.reached(&name, trail));
                    let Ok(Ok(stored)) = timeout(TIMEOUT, stored).await else {
                        book.insert(name, source_freshness);
                        continue;
                    };
                    WatchedSource::new(stored)
                }
            };
            let interval = interval(&source, default_interval);
            if let Some((task, interval)) = task.as_ref().zip(interval) {
                source_freshness.silent_since = watched.probe(task, interval);
            }

            let readers: Vec<_> = sinks.iter().filter(|sink| feed.reaches(sink)).collect();
            watched.sinks.retain(|name, _| readers.iter().any(|sink| sink.name == *name));
            // After a failure the earlier times stay, so the staleness grows.
            let update = Box::pin(watched.update(herder, &feed, task.as_ref(), &readers));
            if let Ok(Err(error)) = timeout(TIMEOUT, update).await {
                tracing::debug!(trail, %error, "freshness could not be measured");
            }
            if let Some(interval) = interval {
                Box::pin(watched.store(herder, &name, trail, interval)).await;
            }

            source_freshness.purged_at =
                if interval.is_some() { watched.purged_at() } else { None };
            source_freshness.delivered_until = watched.delivered_until;
            source_freshness.source_stale_since = interval.map(|_| watched.stale_since());
            for (sink, WatchedSink { since, freshness, .. }) in &watched.sinks {
                let stale_since = interval.map(|_| *since);
                let freshness = Freshness { stale_since, ..freshness.clone() };
                let entry = book.entry(sink.clone());
                entry.and_modify(|other| other.merge(&freshness)).or_insert(freshness);
            }
            sources.insert(name.clone(), watched);
        }
        book.insert(name, source_freshness);
    }

    // A sink may also read a source that runs on another server, or that has no barriers.
    for name in herder.registry.names().iter().filter(|name| !sources.contains_key(*name)) {
        let Ok(plan) = herder.registry.plan(name) else { continue };
        let Some(feed) = plan.readers().first().copied().map(|it| feed(herder, it)) else {
            continue;
        };
        for sink in sinks.iter().filter(|sink| feed.reaches(sink)) {
            book.entry(sink.name.clone()).and_modify(|it| it.merge(&Freshness::default()));
        }
    }
    book
}

fn feed<'a>(herder: &Herder, source: &'a SourcePipeline) -> Feed<'a> {
    Feed { routing: &source.topics.routing, active: herder.shared.active_topics.of(&source.name) }
}

/// Returns the time between a source's barriers, or `None` if the operator has turned them off.
fn interval(source: &SourcePipeline, default_interval: Duration) -> Option<SignedDuration> {
    let interval = source.settings.freshness_interval.unwrap_or(default_interval);
    SignedDuration::try_from(interval).ok().filter(|interval| !interval.is_zero())
}

/// Returns true if the database is a standby that has stopped replaying, or withholds its changes.
/// A barrier can pass on such a server without proving anything about the primary.
fn is_stalled(task: &Status) -> bool {
    has_fact(task, "source_stalled")
}

fn has_fact(task: &Status, fact: &str) -> bool {
    task.facts.iter().any(|(name, _)| *name == fact)
}

/// Returns true if the stored time must be replaced by the current one.
fn is_outdated(stored: Option<Reached>, current: Reached, interval: SignedDuration) -> bool {
    stored.is_none_or(|stored| {
        stored.log_retention_seconds != current.log_retention_seconds
            || current.time.duration_since(stored.time).abs()
                >= interval.saturating_mul(STORED_INTERVALS).min(MAX_STORED_ERROR)
    })
}

pub(super) fn numeric_fact(facts: &[Fact], name: &str) -> Option<u64> {
    facts.iter().find(|(own, _)| *own == name)?.1.parse().ok()
}

/// Returns the amount that a database retains for a source, whether or not the source is running.
fn retained<'a>(mut parts: impl Iterator<Item = &'a Status>) -> Freshness {
    let hold = parts.find_map(|part| part.held.as_ref()?.hold.as_ref().ok()?.as_ref());
    Freshness {
        retained_bytes: hold.and_then(|hold| numeric_fact(&hold.facts, "held_bytes")),
        retained_limit_bytes: hold.and_then(|hold| numeric_fact(&hold.facts, "held_limit_bytes")),
        ..Freshness::default()
    }
}

/// Returns the number of offsets that were deleted before a sink confirmed them.
///
/// A running sink commits a moment after it has delivered, so one measurement proves neither a loss
/// nor its absence. An offset counts only if it has not moved since the `earlier` one.
fn count_deleted(
    bounds: &Bounds,
    confirmed: &PartitionOffsets,
    earlier: Option<&PartitionOffsets>,
) -> Option<i64> {
    let unmoved = confirmed
        .iter()
        .filter(|(at, offset)| earlier.is_none_or(|it| it.get(*at) == Some(*offset)));
    let counts = unmoved.filter_map(|(at, offset)| Some((bounds.get(at)?.start - offset).max(0)));
    Some(counts.fold(0, i64::saturating_add)).filter(|count| *count == 0 || earlier.is_some())
}

impl WatchedSource {
    fn new(stored: Option<Reached>) -> Self {
        let log_retention = stored.and_then(|stored| stored.log_retention_seconds);
        Self {
            since: Timestamp::now(),
            read_until: stored.map(|stored| stored.time),
            log_retention: log_retention.map(SignedDuration::from_secs),
            stored,
            delivered_until: None,
            unproven_since: stored.map_or_else(Timestamp::now, |stored| stored.time),
            measured_at: None,
            stalled_since: None,
            timeline: Timeline::default(),
            sinks: BTreeMap::new(),
        }
    }

    /// Requests a barrier if one is due. Returns the time since which the source has been silent.
    fn probe(&mut self, task: &Status, interval: SignedDuration) -> Option<Timestamp> {
        if task.state != State::Running {
            return None;
        }
        let now = Timestamp::now();
        let requested_at = task.barriers.waiting_since();
        let last = task.barriers.last_answer().map_or(task.since, |answer| answer.ended);
        if requested_at.is_none() && now.duration_since(last) >= interval {
            task.barriers.request(None);
        }
        self.stalled_since = is_stalled(task).then(|| self.stalled_since.unwrap_or(now));
        // A barrier waits for every snapshot, so a paused one explains why it has no answer.
        let requested_at = if has_fact(task, "snapshot_paused") { None } else { requested_at };
        let suspect_since = requested_at.into_iter().chain(self.stalled_since).min()?;
        // The silence begins no earlier than the task's start or its last record.
        let since = suspect_since.max(task.since).max(task.last_record.unwrap_or(suspect_since));
        (now.duration_since(since) >= interval.max(MIN_ANSWER_TIMEOUT)).then_some(since)
    }

    fn stale_since(&self) -> Timestamp {
        self.delivered_until.unwrap_or(self.unproven_since)
    }

    fn purged_at(&self) -> Option<Timestamp> {
        self.read_until.unwrap_or(self.since).checked_add(self.log_retention?).ok()
    }

    /// Stores the times from which the gauges continue after a restart, or on another server.
    async fn store(&mut self, herder: &Herder, name: &str, trail: &str, interval: SignedDuration) {
        if Timestamp::now().duration_since(self.since) < interval {
            return;
        }

        let log_retention_seconds = self.log_retention.map(|retention| retention.as_secs());
        let source_time =
            Reached { time: self.read_until.unwrap_or(self.since), log_retention_seconds };
        let is_late = Timestamp::now().duration_since(source_time.time)
            >= interval.saturating_add(MAX_STORED_ERROR);
        // The source's own time is first stored only if it is late, or if a purge can be predicted.
        let is_needed = is_late || log_retention_seconds.is_some() || self.stored.is_some();
        let sinks = self.sinks.iter_mut().map(|(name, sink)| {
            let current = Reached { time: sink.since, log_retention_seconds: None };
            (name.as_str(), &mut sink.stored, current)
        });
        let mut due: Vec<_> = sinks.collect();
        due.extend(is_needed.then_some((name, &mut self.stored, source_time)));
        due.retain(|(_, stored, current)| is_outdated(**stored, *current, interval));
        let shared = &herder.shared;
        let records: Vec<_> = due
            .iter()
            .map(|(name, _, it)| shared.offsets.reached_record(name, trail, *it))
            .collect();
        if !records.is_empty()
            && matches!(timeout(PAUSE, shared.journal.write(records)).await, Ok(Ok(())))
        {
            due.into_iter().for_each(|(_, stored, current)| *stored = Some(current));
        }
    }

    async fn update(
        &mut self,
        herder: &Herder,
        feed: &Feed<'_>,
        task: Option<&Status>,
        sinks: &[&Arc<SinkPipeline>],
    ) -> Result<(), KafkaError> {
        if let Some(task) = task.filter(|task| task.state == State::Running) {
            let seconds = numeric_fact(&task.facts, "log_retention_seconds");
            self.log_retention =
                seconds.and_then(|it| it.try_into().ok()).map(SignedDuration::from_secs);
        }

        // The answer is taken before the topics' ends, which therefore include all its records.
        let answer = task.and_then(|task| task.barriers.last_answer());
        let answer = answer.filter(|answer| Some(answer.began) != self.read_until);
        let is_due = feed.trail().is_some()
            || self.measured_at.is_none_or(|at| at.elapsed() >= TABLES_PAUSE);
        if answer.is_none() && (sinks.is_empty() || !is_due) {
            return Ok(());
        }

        self.measured_at = Some(Instant::now());
        let bounds = feed.bounds(&herder.shared.cluster, sinks).await?;
        if let Some(answer) = answer
            && let BarrierEnd::Passed { trail_end, stale_tables } = answer.end
        {
            self.read_until = Some(answer.began);
            // A stale table has changes that the log lacks.
            if stale_tables.is_empty() && !task.is_some_and(is_stalled) {
                let written = feed.trail().and(trail_end).unwrap_or(0);
                let ends = bounds.iter().map(|(at, range)| (at.clone(), range.end.max(written)));
                self.timeline.add(answer.began, ends.collect());
                self.delivered_until = Some(answer.began);
            }
        }

        for sink in sinks {
            let measured = self.measure_sink(herder, feed, &bounds, sink).await?;
            self.sinks.insert(sink.name.clone(), measured);
        }

        let slowest = self.sinks.values().map(|sink| sink.passed.unwrap_or(Timestamp::MIN)).min();
        self.timeline.forget_before(slowest.unwrap_or(Timestamp::MAX));
        Ok(())
    }

    async fn measure_sink(
        &self,
        herder: &Herder,
        feed: &Feed<'_>,
        bounds: &Bounds,
        sink: &SinkPipeline,
    ) -> Result<WatchedSink, KafkaError> {
        let shared = &herder.shared;
        let name = feed.name().unwrap_or_default();
        let earlier = self.sinks.get(&sink.name);
        let mut confirmed = shared.cluster.admin.group_offsets(&sink.sink.consumer.group).await?;
        let read = bounds.keys().filter(|at| reads(sink, &at.topic));
        let offsets =
            read.map(|at| (at.clone(), confirmed.get(at).copied().unwrap_or(0))).collect();
        // The sink's other sources count the losses of their own topics.
        confirmed.retain(|at, _| feed.has(&at.topic) && reads(sink, &at.topic));
        let lowest_offset = confirmed.values().copied().min();
        // A sink without any committed offset has passed no mark.
        let passed = lowest_offset.and(self.timeline.complete_until(&offsets));
        let mut shortfall = shared.offsets.shortfall(&sink.name, None).await?;
        let is_complete = shortfall.is_empty()
            && passed.is_some()
            && !lacks_rows(herder, name, sink, lowest_offset).await?;
        let delivered_until = if is_complete { passed } else { None };
        let expires_at = first_expiry(&shared.cluster, bounds, &confirmed).await?;
        // A sink that has moved past a loss confirms later offsets, but still lacks it.
        shortfall.lost.retain(|topic, _| feed.has(topic));
        let skipped = shortfall.lost.into_values().reduce(i64::saturating_add);
        let lost_records =
            count_deleted(bounds, &confirmed, earlier.map(|it| &it.confirmed)).max(skipped);
        let stored = match earlier {
            Some(earlier) => earlier.stored,
            None => shared.offsets.reached(&sink.name, name).await?,
        };
        let earlier_since =
            earlier.map(|earlier| earlier.since).or(stored.map(|stored| stored.time));
        Ok(WatchedSink {
            since: delivered_until.or(earlier_since).unwrap_or_else(Timestamp::now),
            stored,
            confirmed,
            passed,
            freshness: Freshness {
                // Only a trail shows whether a sink has begun with every row.
                complete_until: feed.trail().and(delivered_until),
                delivered_until,
                expires_at,
                lost_records,
                ..Freshness::default()
            },
        })
    }
}

/// Returns true if a sink's target may lack rows, whatever offset the sink has confirmed.
async fn lacks_rows(
    herder: &Herder,
    trail: &str,
    sink: &SinkPipeline,
    confirmed: Option<i64>,
) -> Result<bool, KafkaError> {
    let mut meters = (0..).map_while(|task| herder.shared.meters.of(&sink.name, task));
    if meters.any(|meter| meter.is_starting.load(Ordering::Acquire)) {
        return Ok(true);
    }
    let (_, tasks) = herder.runners.statuses(&sink.name).0.unzip();
    if tasks.is_some_and(|tasks| tasks.values().any(|task| has_fact(task, "history_incomplete"))) {
        return Ok(true);
    }
    let start = herder.shared.offsets.sink_start(&sink.sink.consumer.group, trail).await?;
    Ok(start.is_some_and(|start| confirmed < Some(start.until)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: SignedDuration = SignedDuration::from_secs(30);

    fn reached(second: i64, log_retention_seconds: Option<i64>) -> Reached {
        Reached { time: Timestamp::from_second(second).unwrap(), log_retention_seconds }
    }

    #[test]
    fn a_time_is_stored_rarely() {
        let is_due = |current| is_outdated(Some(reached(0, None)), current, INTERVAL);
        let times = [reached(299, None), reached(300, None), reached(0, Some(9))];
        assert_eq!(times.map(is_due), [false, true, true]);
        assert!(is_outdated(Some(reached(0, None)), reached(360, None), INTERVAL * 12));
        assert!(is_outdated(None, reached(0, None), INTERVAL));
    }

    #[test]
    fn the_time_of_a_purge_outlives_a_restart() {
        let watched = WatchedSource::new(Some(reached(100, Some(50))));
        assert_eq!(watched.purged_at(), Some(reached(150, None).time));
    }
}
