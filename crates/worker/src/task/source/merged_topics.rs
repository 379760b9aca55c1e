//! Warns when transforms route several tables to one compacted topic.
//!
//! Compaction keeps one record per key, so a row of one table would replace that of another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_connector::remedy::Action;
use highwater_connector::{Routing, TableDescription};
use highwater_data::Value;
use highwater_kafka::Admin;
use highwater_transforms::{Chain, Record};
use rand::seq::SliceRandom as _;
use tokio::time::{Instant, timeout};

use crate::task::{SinkBaselines, topics};

/// The time between two checks. An operator can turn compaction on at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The longest time for which a check delays the task's records.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// A record's topic and the size of its key, before or after the transforms.
pub(super) struct Route {
    topic: Arc<str>,
    key_fields: usize,
}

impl Route {
    pub(super) fn of(record: &Record) -> Self {
        let key_fields = match &record.key.value {
            Value::Struct(key) => key.entries().count(),
            Value::Map(key) => key.len(),
            _ => 1,
        };
        Self { topic: Arc::clone(&record.topic), key_fields }
    }
}

/// The original topics of the records in each written topic.
#[derive(Default)]
struct Origins(BTreeMap<Arc<str>, BTreeSet<Arc<str>>>);

impl Origins {
    fn note(&mut self, before: Route, after: Route) {
        // An added field, such as that of ByLogicalTableRouter, tells the tables apart.
        if after.key_fields <= before.key_fields {
            self.0.entry(after.topic).or_default().insert(before.topic);
        }
    }

    /// Returns the topics with several tables. `foreign` has those with records from elsewhere.
    fn merged(&self, foreign: &BTreeSet<String>) -> Vec<Arc<str>> {
        let all = self.0.iter();
        let merged =
            all.filter(|(topic, origins)| origins.len() > 1 || foreign.contains(&***topic));
        merged.map(|(topic, _)| Arc::clone(topic)).collect()
    }
}

/// Returns the topics that several of these tables share. A table may have written only in an
/// earlier run.
pub(super) fn shared_topics(
    routing: &Routing,
    chain: &Chain,
    tables: &[TableDescription],
) -> BTreeSet<String> {
    let Routing::Tables(prefix) = routing else { return BTreeSet::new() };
    // A renamed or recreated table counts once.
    let by_id: BTreeMap<_, _> =
        tables.iter().map(|it| (it.identity.id.as_ref().unwrap_or(&it.table), &it.table)).collect();
    let names: BTreeSet<_> = by_id.into_values().collect();
    let routed = names.into_iter().map(|name| chain.route(&format!("{prefix}.{name}")).to_string());
    let mut seen = BTreeSet::new();
    routed.filter(|topic| !seen.insert(topic.clone())).collect()
}

pub(crate) struct MergedTopics {
    admin: Admin,
    herder: Option<Weak<dyn SinkBaselines>>,
    origins: Origins,
    shared: BTreeSet<String>,
    checked: Instant,
    compacted: BTreeSet<Arc<str>>,
}

impl MergedTopics {
    pub(super) fn new(
        admin: Admin,
        herder: Option<Weak<dyn SinkBaselines>>,
        shared: BTreeSet<String>,
    ) -> Self {
        Self {
            admin,
            herder,
            origins: Origins::default(),
            shared,
            checked: Instant::now(),
            compacted: BTreeSet::new(),
        }
    }

    pub(super) fn note(&mut self, before: Route, transformed: &Record) {
        self.origins.note(before, Route::of(transformed));
    }

    /// Reads the settings of the merged topics, if that is due. A failure keeps the last result.
    pub(super) async fn check(&mut self, connector: &str) {
        if self.checked.elapsed() < CHECK_INTERVAL {
            return;
        }
        let herder = self.herder.as_ref().and_then(Weak::upgrade);
        let foreign = herder.map(|it| it.topics_of_other_sources(connector)).unwrap_or_default();
        let mut merged = self.origins.merged(&(&foreign | &self.shared));
        self.compacted.retain(|topic| merged.contains(topic));
        // A check that times out must not always miss the same topics.
        merged.shuffle(&mut rand::rng());
        let read = async {
            for topic in merged {
                match topics::facts(&self.admin, &topic).await {
                    Ok(facts) if facts.compacted => self.compacted.insert(topic),
                    Ok(_) => self.compacted.remove(&topic),
                    Err(_) => continue,
                };
            }
        };
        let _ = timeout(CHECK_TIMEOUT, read).await;
        self.checked = Instant::now();
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.compacted.iter().map(|topic| {
            format!(
                "topic {topic} is compacted and receives several tables, so rows with equal keys \
                 replace each other; add the table to the key with ByLogicalTableRouter, or run {}",
                Action::set_topic(topic, "cleanup.policy", "delete")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_merged_if_its_keys_come_from_two_tables_or_sources() {
        let route = |topic: &str, key_fields| Route { topic: topic.into(), key_fields };
        let mut origins = Origins::default();
        for table in ["a", "b"] {
            origins.note(route(table, 1), route("a", 1));
            origins.note(route(table, 1), route("unique", 2));
            origins.note(route("c", 1), route("renamed", 1));
        }
        assert_eq!(origins.merged(&BTreeSet::new()).join(" "), "a");
        let foreign = ["renamed", "unique", "other"].map(str::to_owned).into();
        assert_eq!(origins.merged(&foreign).join(" "), "a renamed");
    }
}
