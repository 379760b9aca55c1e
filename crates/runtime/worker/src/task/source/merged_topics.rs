//! Warns when transforms or a topic template route several tables to one compacted topic.
//!
//! Compaction keeps one record per key, so a row of one table would replace that of another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_connect_data::Value;
use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{Routing, SourceTask, TableDescription, advice};
use highwater_kafka_client::OffsetSpec;
use highwater_transforms::Record;
use rand::seq::SliceRandom as _;
use tokio::time::{Instant, timeout};

use crate::plan::{ConversionChain, SourcePipeline};
use crate::storage::Cluster;
use crate::task::schema_topic::table_descriptions;
use crate::task::{TaskServices, topics};

/// The time between two checks. An operator can turn compaction on at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The time limit for reading the schema topic after it has changed.
const DESCRIPTIONS_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest time for which each other step of a check delays the task's records.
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
        // An added field, such as that of ByLogicalTableRouter, keeps the tables' keys distinct.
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

pub(crate) struct MergedTopics {
    cluster: Cluster,
    services: Option<Weak<TaskServices>>,
    /// The transforms, if they change topics.
    rerouting: Option<Arc<ConversionChain>>,
    /// The schema topic of a source with a topic for each table.
    schema_topic: Option<String>,
    origins: Origins,
    /// The topics that several described tables share. One of them may have written only in an
    /// earlier run, or in another task.
    shared: BTreeSet<String>,
    /// The end of the schema topic when `shared` was computed.
    described_until: i64,
    checked: Instant,
    compacted: BTreeSet<Arc<str>>,
}

impl MergedTopics {
    /// Returns `None` if each table keeps its own topic, or all have one by design.
    pub(super) fn of(
        pipeline: &SourcePipeline,
        task: &dyn SourceTask,
        cluster: &Cluster,
        services: Option<Weak<TaskServices>>,
    ) -> Option<Self> {
        let is_per_table = matches!(pipeline.topics.routing, Routing::Tables(_));
        let rerouting = pipeline.conversion.clone().filter(|it| it.chain.rerouting().is_some());
        (rerouting.is_some() || is_per_table && task.may_merge_tables()).then(|| Self {
            cluster: cluster.clone(),
            services,
            rerouting,
            schema_topic: if is_per_table { pipeline.topics.schema.clone() } else { None },
            origins: Origins::default(),
            shared: BTreeSet::new(),
            described_until: 0,
            checked: Instant::now(),
            compacted: BTreeSet::new(),
        })
    }

    pub(super) fn note(&mut self, before: Route, transformed: &Record) {
        self.origins.note(before, Route::of(transformed));
    }

    /// Returns all descriptions if there are new ones. After a failure, the next check tries again.
    async fn new_descriptions(&mut self) -> Option<Vec<TableDescription>> {
        let schema = self.schema_topic.as_ref()?;
        let end = self.cluster.reader.list_offset(schema, 0, OffsetSpec::Latest);
        let end = timeout(CHECK_TIMEOUT, end).await.ok()?.ok()??.offset;
        if end == self.described_until {
            return None;
        }
        let tables = table_descriptions(&self.cluster, schema);
        let tables = timeout(DESCRIPTIONS_TIMEOUT, tables).await.ok()?.ok()?;
        self.described_until = end;
        Some(tables)
    }

    fn shared_among(&self, topics: &[Arc<str>]) -> BTreeSet<String> {
        let routed = topics.iter().map(|topic| match &self.rerouting {
            Some(conversion) => conversion.chain.route(topic).to_string(),
            None => topic.to_string(),
        });
        let mut seen = BTreeSet::new();
        // Keep the topics that occur more than once.
        routed.filter(|topic| !seen.insert(topic.clone())).collect()
    }

    /// Reads the settings of the merged topics, if that is due. A failure keeps the last result.
    pub(super) async fn check(&mut self, connector: &str, task: &mut dyn SourceTask) {
        if self.checked.elapsed() < CHECK_INTERVAL {
            return;
        }
        if let Some(tables) = self.new_descriptions().await {
            self.shared = self.shared_among(&task.table_topics(&tables));
        }

        let services = self.services.as_ref().and_then(Weak::upgrade);
        let foreign =
            services.map(|it| it.readers.topics_of_other_sources(connector)).unwrap_or_default();
        let mut merged = match self.rerouting {
            Some(_) => self.origins.merged(&(&foreign | &self.shared)),
            None => self.shared.iter().map(|topic| topic.as_str().into()).collect(),
        };
        self.compacted.retain(|topic| merged.contains(topic));
        // A check that times out must not always miss the same topics.
        merged.shuffle(&mut rand::rng());
        let read = async {
            for topic in merged {
                match topics::facts(&self.cluster.admin, &topic).await {
                    Ok(facts) if facts.compacted => self.compacted.insert(topic),
                    Ok(_) => self.compacted.remove(&topic),
                    Err(_) => continue,
                };
            }
        };
        let _ = timeout(CHECK_TIMEOUT, read).await;
        self.checked = Instant::now();
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = Advice> {
        let remedy = match self.rerouting {
            Some(_) => "add the table to the key with ByLogicalTableRouter",
            None => "give each table its own topic",
        };
        self.compacted.iter().map(move |topic| {
            advice!(
                "topic {topic} is compacted and receives several tables, so rows with equal keys \
                 replace each other; {remedy}, or run {}",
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
