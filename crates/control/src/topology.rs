//! Decides who reads and who writes a topic. No I/O.

use std::collections::BTreeSet;

use highwater_kafka::Subscription;
use serde_json::Value;

use crate::kind::{Settings, setting};

/// The prefix of the topics that no pattern reads.
const INTERNAL_PREFIX: &str = "highwater.";

/// The endings of the settings that name one topic, such as a dead-letter topic.
const TOPIC_KEY_ENDINGS: [&str; 2] = [".topic", ".topic.name"];

/// The kinds of program that use topics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TopicUserKind {
    /// A source or a sink.
    Connector,
    /// A data stream.
    Stream,
    /// A consumer group.
    Group,
}

impl TopicUserKind {
    /// Returns the noun for messages.
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Connector => "connector",
            Self::Stream => "stream",
            Self::Group => "consumer group",
        }
    }
}

/// A connector, stream or consumer group, with the topics that it uses.
#[derive(Clone, Debug)]
pub struct TopicUser {
    /// Its kind.
    pub kind: TopicUserKind,
    /// Its name.
    pub name: String,
    /// The topics that it writes, or that its settings reserve for it.
    pub written: BTreeSet<String>,
    /// `None` if its definition does not show what it reads.
    read: Option<Subscription>,
}

impl TopicUser {
    /// Describes a connector by its settings, so that its state and its progress do not matter.
    pub fn connector(name: &str, settings: &Settings) -> Self {
        let mut written = BTreeSet::new();
        for (key, value) in settings {
            let value = value.trim();
            if key == "topic" || TOPIC_KEY_ENDINGS.iter().any(|ending| key.ends_with(ending)) {
                written.insert(value.to_owned());
            } else if key == "topic.prefix" || key == "cdc.topic.prefix" {
                written.insert(value.to_owned());
                written.extend(standard_topics(value));
            }
        }

        let read = subscription(settings);
        Self { kind: TopicUserKind::Connector, name: name.to_owned(), written, read }
    }

    /// Describes a stream by its definition.
    pub fn stream(name: &str, definition: &Value) -> Self {
        let source = &definition["source"];
        let topic = source["trail"].as_str().or_else(|| source["topic"].as_str());
        let read = topic.map(|topic| Subscription::Topics([topic.to_owned()].into()));
        Self { kind: TopicUserKind::Stream, name: name.to_owned(), written: BTreeSet::new(), read }
    }

    /// Describes a consumer group by the topics of its offsets and of its members' partitions.
    pub fn group(name: &str, topics: BTreeSet<String>) -> Self {
        let read = Some(Subscription::Topics(topics));
        Self { kind: TopicUserKind::Group, name: name.to_owned(), written: BTreeSet::new(), read }
    }

    /// Returns true if it is known to read the topic.
    pub fn reads(&self, topic: &str) -> bool {
        match &self.read {
            Some(Subscription::Topics(names)) => names.contains(topic),
            Some(Subscription::Pattern { pattern, except }) => {
                !topic.starts_with(*except) && pattern.is_match(topic)
            }
            None => false,
        }
    }
}

/// Returns what a connector reads, or `None` if a reference or an invalid pattern hides that.
fn subscription(settings: &Settings) -> Option<Subscription> {
    let names = setting(settings, "topics");
    let pattern = setting(settings, "topics.regex");
    if names.contains("${") || pattern.contains("${") {
        return None;
    }

    if pattern.is_empty() {
        let names = names.split(',').map(str::trim).filter(|name| !name.is_empty());
        return Some(Subscription::Topics(names.map(str::to_owned).collect()));
    }
    Subscription::pattern(pattern, INTERNAL_PREFIX).ok()
}

/// Returns the topics for a database source's table descriptions, state and signals.
pub(crate) fn standard_topics(prefix: &str) -> [String; 3] {
    [
        highwater_connector::schema_topic(prefix),
        highwater_cdc::settings::state_topic(prefix),
        highwater_cdc::settings::signals_topic(prefix),
    ]
}

/// The reason why a topic does not count as unused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TopicUse {
    /// This user reads it.
    Read(TopicUserKind, String),
    /// This connector writes it.
    Written(String),
    /// This user's definition does not show what it reads.
    PossiblyRead(TopicUserKind, String),
    /// The consumer groups are not all visible, for this reason.
    GroupsHidden(String),
}

/// The users of a log's topics, as far as the caller can see them.
#[derive(Default)]
pub struct Topology {
    /// The connectors, streams and consumer groups.
    pub users: Vec<TopicUser>,
    /// The reason why `users` may lack consumer groups.
    pub hidden_groups: Option<String>,
}

impl Topology {
    /// Returns the users that are known to read a topic.
    pub fn readers<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a TopicUser> {
        self.users.iter().filter(move |user| user.reads(topic))
    }

    /// Returns a use of the topic, or `None` if it provably has none.
    pub fn use_of(&self, topic: &str) -> Option<TopicUse> {
        if let Some(reader) = self.readers(topic).next() {
            return Some(TopicUse::Read(reader.kind, reader.name.clone()));
        }
        if let Some(writer) = self.users.iter().find(|user| user.written.contains(topic)) {
            return Some(TopicUse::Written(writer.name.clone()));
        }
        if let Some(unknown) = self.users.iter().find(|user| user.read.is_none()) {
            return Some(TopicUse::PossiblyRead(unknown.kind, unknown.name.clone()));
        }
        self.hidden_groups.clone().map(TopicUse::GroupsHidden)
    }
}
