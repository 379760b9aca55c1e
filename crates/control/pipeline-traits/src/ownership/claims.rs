//! Lists the topics that a pipeline's settings and records name. Each has an exact name: a prefix
//! claims nothing.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::route::{TopicRegistry, TopicRule};
use highwater_connector::name_parts;

use crate::kind::{Settings, setting};
use crate::topology::standard_topics;

/// The purpose of a topic, which determines the records that it should hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TopicRole {
    /// A trail, or the topic of one table.
    Changes,
    /// Another topic that the source has written, such as that of a transform or of heartbeats.
    Routed,
    /// The table descriptions.
    Descriptions,
    /// The source's state or signals, whose records do not show their writer.
    State,
    /// The records that a connector has skipped.
    DeadLetters,
}

/// One topic of a pipeline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TopicClaim {
    pub(super) role: TopicRole,
    /// Whether the settings are proof enough, for a pipeline without records of creation.
    pub(super) is_implied: bool,
}

/// The topics that a pipeline may have written.
#[derive(Default)]
pub struct TopicClaims {
    /// The names of the pipeline's connectors.
    pub connectors: BTreeSet<String>,
    /// Whether the source has ever run. Otherwise the records in its topics are another program's.
    pub has_run: bool,
    /// The ids of the topics that an interrupted removal has already proved to be the pipeline's.
    pub proven_ids: BTreeSet<String>,
    pub(super) topics: BTreeMap<String, TopicClaim>,
}

impl TopicClaims {
    /// Adds a topic, unless it is already claimed. `is_implied` is true if the source cannot have
    /// run without using the topic as its own.
    pub fn add(&mut self, topic: &str, role: TopicRole, is_implied: bool) {
        self.topics.entry(topic.to_owned()).or_insert(TopicClaim { role, is_implied });
    }

    /// Adds a trail with its topics for table descriptions, state and signals.
    pub fn add_trail(&mut self, trail: &str) {
        let [schema, state, signals] = standard_topics(trail);
        self.add(trail, TopicRole::Changes, true);
        self.add(&schema, TopicRole::Descriptions, true);
        self.add(&state, TopicRole::State, true);
        self.add(&signals, TopicRole::State, true);
    }

    /// Returns the names of the claimed topics.
    pub fn names(&self) -> Vec<&str> {
        self.topics.keys().map(String::as_str).collect()
    }

    /// Removes the claims to all other topics.
    pub fn restrict_to(&mut self, topics: &BTreeSet<String>) {
        self.topics.retain(|topic, _| topics.contains(topic));
    }
}

/// Returns the topics that a source with these settings gives its described tables by default.
pub fn table_topics(prefix: &str, settings: &Settings, tables: &[String]) -> BTreeSet<String> {
    // SQL Server puts the database before the table's name.
    let databases = setting(settings, "database.names").split(',').map(str::trim);
    let databases = databases.filter(|database| !database.is_empty());
    let mut prefixes: Vec<_> = databases.map(|database| format!("{prefix}.{database}")).collect();
    if prefixes.is_empty() {
        prefixes.push(prefix.to_owned());
    }

    let mut topics = BTreeSet::new();
    for table in tables {
        for prefix in &prefixes {
            let wanted = format!("{prefix}.{}", name_parts(table).join("."));
            let topic = TopicRegistry::new(TopicRule::Debezium, Vec::new()).claim(table, &wanted);
            topics.extend(topic.ok().map(|topic| topic.to_string()));
        }
    }
    topics
}
