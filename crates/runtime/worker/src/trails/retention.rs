//! Reports which records of each trail its sinks still need, and whether keeping them endangers a source
//! database (rule R20).

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use highwater_connector::{ConnectorError, Fact, TopicPartition};

use super::freshness::numeric_fact;
use super::trail_of;
use crate::Worker;
use crate::config::keys::{WAL_BUDGET, follows_readers};
use crate::config::sink_keys::KEEP;
use crate::plan::{SinkPipeline, may_read, reads};
use crate::plugins::Properties;
use crate::storage::log_error;

/// The keys that name a source's trail. The first is Oracle's.
const PREFIX_KEYS: [&str; 2] = ["cdc.topic.prefix", "topic.prefix"];

/// The keys of a source's snapshot mode, and the modes that read no rows.
const SNAPSHOT_KEYS: [&str; 2] = ["cdc.snapshot.mode", "snapshot.mode"];
const MODES_WITHOUT_ROWS: [&str; 5] = ["no_data", "never", "schema_only", "none", "on_signal"];

/// The WAL budget for a server that does not limit its slots.
const DEFAULT_WAL_BUDGET: u64 = 10 << 30;

/// How long the log keeps the records that a reader has not confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keep {
    /// As long as the trail's retention says.
    Retention,
    /// Until keeping them endangers a source database.
    WithinBudget,
    /// Until the reader confirms them.
    Always,
}

impl Keep {
    /// Reads a sink's setting. `is_refillable` tells whether a new read of the tables replaces lost records.
    fn of(sink: &Properties, is_refillable: bool) -> Self {
        match sink.get(KEEP).map(|it| it.trim().to_ascii_lowercase()).as_deref() {
            Some("always") => Self::Always,
            Some("retention") => Self::Retention,
            _ if is_refillable => Self::Retention,
            _ => Self::WithinBudget,
        }
    }
}

/// The progress of one sink in a trail.
#[derive(Clone, Debug)]
pub struct TrailSink {
    /// The connector's name.
    pub name: String,
    /// The first offset that it may still need. 0 keeps the whole trail.
    pub needed_from: i64,
    /// How long the records from there on are kept.
    pub keep: Keep,
    /// The first offset for which a table of a copy waits. Such a table is read again rather than block the log.
    pub waiting_from: Option<i64>,
}

/// A trail, and the progress of its sinks.
#[derive(Clone, Debug)]
pub struct TrailReaders {
    /// The trail's topic.
    pub topic: String,
    /// Whether its source has `trail.retention.policy=readers`.
    pub follows_readers: bool,
    /// The sinks that read it, or may.
    pub sinks: Vec<TrailSink>,
    /// The consumer groups of its sinks.
    pub groups: BTreeSet<String>,
}

impl Worker {
    /// Returns the trail of every source.
    ///
    /// # Errors
    /// The offsets of a sink cannot be read.
    pub async fn trail_readers(&self) -> Result<Vec<TrailReaders>, ConnectorError> {
        let registry = &self.herder.registry;
        let mut sources = Vec::new();
        let mut invalid = Vec::new();
        for name in registry.names() {
            let Ok(properties) = registry.properties(&name) else { continue };
            // A missing secret makes a plan invalid, and must not end the protection of records.
            let topic = match registry.plan(&name) {
                Ok(plan) => trail_of(&plan).map(str::to_owned),
                Err(_) => {
                    invalid.push((name, properties.clone()));
                    PREFIX_KEYS.iter().find_map(|key| properties.get(*key)).cloned()
                }
            };
            sources.extend(topic.map(|topic| (topic, properties)));
        }

        let all_sinks = registry.sinks();
        let mut trails = Vec::new();
        for (topic, source) in sources {
            let mut sinks = Vec::new();
            let mut groups = BTreeSet::new();
            for (name, properties) in invalid.iter().filter(|(_, it)| may_read(it, &topic)) {
                let keep = Keep::of(properties, false);
                sinks.push(TrailSink {
                    name: name.clone(),
                    needed_from: 0,
                    keep,
                    waiting_from: None,
                });
            }
            for sink in all_sinks.iter().filter(|sink| reads(sink, &topic)) {
                let is_refillable =
                    reads_rows(&source) && sink.connector.is_refillable(&sink.config);
                let keep = Keep::of(&sink.given, is_refillable);
                sinks.push(self.progress(sink, &topic, keep).await?);
                groups.insert(sink.sink.consumer.group.clone());
            }
            let follows_readers = follows_readers(&source);
            trails.push(TrailReaders { topic, follows_readers, sinks, groups });
        }
        Ok(trails)
    }

    /// Returns the records of a trail that a sink may still need.
    async fn progress(
        &self,
        sink: &SinkPipeline,
        trail: &str,
        keep: Keep,
    ) -> Result<TrailSink, ConnectorError> {
        let shared = &self.herder.shared;
        let partition = TopicPartition::new(trail, 0);
        let meters = || (0..).map_while(|task| shared.meters.of(&sink.name, task));

        // The order matters. A task clears this flag after the start's commit, and it reports a waiting
        // table before the commit that passes the table's records.
        let is_starting = meters().any(|meter| meter.is_starting.load(Ordering::Acquire));
        let offsets = Box::pin(shared.cluster.admin.group_offsets(&sink.sink.consumer.group)).await;
        let committed = offsets.map_err(|error| log_error(&error))?.get(&partition).copied();

        let mut needed = Vec::new();
        let mut waiting_from = None;
        let mut is_open = false;
        for meter in meters() {
            // The task may have started while the offset was read.
            needed.extend(meter.is_starting.load(Ordering::Acquire).then_some(0));
            if let Some(checkpoint) = meter.confirmed.lock().get(&partition) {
                is_open = true;
                needed.extend(*checkpoint);
                waiting_from = meter.needed_from.get().into_iter().chain(waiting_from).min();
            }
        }

        // The target's checkpoint and its waiting tables are unknown until a task has read them.
        needed.extend((is_starting || !is_open).then_some(0));
        needed.extend(waiting_from.take_if(|_| keep != Keep::Retention));
        let needed_from = needed.into_iter().fold(committed.unwrap_or(0), i64::min);
        Ok(TrailSink { name: sink.name.clone(), needed_from, keep, waiting_from })
    }

    /// Returns true if a source's database retains more unread WAL than its budget. It asks the database,
    /// because a task that waits for the log does not update its status.
    pub async fn exceeds_wal_budget(&self, connector: &str) -> bool {
        let Ok(plan) = self.herder.registry.plan(connector) else { return false };
        let Some(source) = plan.readers().first().copied().cloned() else { return false };
        let probe = &self.herder.shared.retention_probe;
        let Ok(Some(hold)) = Box::pin(probe.query_source(&source)).await else { return false };

        let budget = source.given.get(WAL_BUDGET).and_then(|bytes| bytes.trim().parse().ok());
        is_past_budget(&hold.facts, budget)
    }

    /// Runs `work` while no connector is created or changed, and no offset is moved. Returns `None`
    /// if this worker is not the leader.
    pub async fn while_unchanged<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let _guard = self.herder.config_log.lock_changes().await.ok()?;
        Some(work.await)
    }

    /// Returns true if a deleted sink has left this offset of its group in a trail.
    pub async fn is_left_by_deleted_sink(&self, group: &str, trail: &str, offset: i64) -> bool {
        let left = Box::pin(self.herder.shared.offsets.deleted_sink_offset(group, trail)).await;
        left.is_ok_and(|left| left == Some(offset))
    }

    /// Tells the worker whether the log may lack the space for a whole baseline. New sinks then read
    /// their baselines while the source writes them.
    pub fn set_log_crowded(&self, is_crowded: bool) {
        self.herder.shared.is_log_crowded.store(is_crowded, Ordering::Relaxed);
    }
}

/// Returns true if a source's snapshots have rows, with which a copy can be filled again.
fn reads_rows(source: &Properties) -> bool {
    let mut modes = SNAPSHOT_KEYS.iter().filter_map(|key| source.get(*key));
    !modes.any(|mode| MODES_WITHOUT_ROWS.contains(&mode.trim()))
}

/// Compares a slot's facts with the operator's `budget`, or with the default. Only unread WAL counts, because
/// reading does not release what an open transaction retains.
fn is_past_budget(facts: &[Fact], budget: Option<u64>) -> bool {
    // At its limit the slot is invalidated, and every reader loses changes.
    let below_limit = numeric_fact(facts, "held_limit_bytes").map(|limit| limit / 5 * 4);
    let budget = budget.or(below_limit).unwrap_or(DEFAULT_WAL_BUDGET);
    numeric_fact(facts, "behind_bytes").is_some_and(|unread| unread > budget)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refillable_copy_yields_to_retention_by_default() {
        for (setting, is_refillable, expected) in [
            ("auto", true, Keep::Retention),
            ("auto", false, Keep::WithinBudget),
            (" Always", true, Keep::Always),
            ("retention", false, Keep::Retention),
        ] {
            let sink = Properties::from([(KEEP.to_owned(), setting.to_owned())]);
            assert_eq!(Keep::of(&sink, is_refillable), expected, "{setting}");
        }
        assert_eq!(Keep::of(&Properties::new(), false), Keep::WithinBudget);
    }

    #[test]
    fn the_wal_budget_stays_below_the_limit_of_the_server() {
        for (unread, limit, budget, expected) in [
            (DEFAULT_WAL_BUDGET, None, None, false),
            (DEFAULT_WAL_BUDGET + 1, None, None, true),
            (DEFAULT_WAL_BUDGET + 1, Some(50_u64 << 30), None, false),
            (81, Some(100), None, true),
            (81, Some(100), Some(90), false),
            (2, None, Some(1), true),
        ] {
            let mut facts: Vec<Fact> = vec![("behind_bytes", unread.to_string())];
            facts.extend(limit.map(|bytes| ("held_limit_bytes", bytes.to_string())));
            assert_eq!(is_past_budget(&facts, budget), expected, "{facts:?} {budget:?}");
        }
        assert!(!is_past_budget(&[("held_bytes", u64::MAX.to_string())], Some(0)));
    }
}
