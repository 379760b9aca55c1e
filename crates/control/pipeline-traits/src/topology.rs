//! Decides who reads and who writes a topic. No I/O.
//!
//! The overview, the discovery of pipelines and every removal use these rules. A reader that may get
//! a source's records is shown with it, and keeps its topics from deletion. Only a reader of topics
//! that the source [owns](SourceTopics::owns) is changed or deleted with it.

use std::collections::{BTreeSet, HashMap};

use highwater_connector::Routing;
use highwater_kafka_client::Subscription;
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
        self.read.as_ref().is_some_and(|read| selects(read, topic))
    }

    /// Returns the topics that it names, or else those of its `active` topics that it may still read.
    pub fn topics_read<'a>(&'a self, active: &'a BTreeSet<String>) -> BTreeSet<&'a str> {
        topics_read(self.read.as_ref(), active.iter().map(String::as_str), [])
    }
}

fn selects(subscription: &Subscription, topic: &str) -> bool {
    match subscription {
        Subscription::Topics(names) => names.contains(topic),
        Subscription::Pattern { pattern, except } => {
            (except.is_empty() || !topic.starts_with(*except)) && pattern.is_match(topic)
        }
    }
}

/// Returns a reader's topics. A pattern is matched against its `active` topics and the `candidates`.
/// If its subscription is unknown, the active topics stand for it.
pub fn topics_read<'a>(
    subscription: Option<&'a Subscription>,
    active: impl Iterator<Item = &'a str>,
    candidates: impl IntoIterator<Item = &'a str>,
) -> BTreeSet<&'a str> {
    match subscription {
        Some(Subscription::Topics(names)) => names.iter().map(String::as_str).collect(),
        Some(pattern) => active.chain(candidates).filter(|topic| selects(pattern, topic)).collect(),
        None => active.collect(),
    }
}

/// Returns true if a sink's configuration names this topic and no other.
pub fn reads_only(sink: &Value, topic: &str) -> bool {
    listed_topics(sink["topics"].as_str().unwrap_or_default()).eq([topic])
}

fn listed_topics(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// Returns what a connector reads, or `None` if a reference or an invalid pattern hides that.
fn subscription(settings: &Settings) -> Option<Subscription> {
    let names = setting(settings, "topics");
    let pattern = setting(settings, "topics.regex");
    if names.contains("${") || pattern.contains("${") {
        return None;
    }

    if pattern.is_empty() {
        return Some(Subscription::Topics(listed_topics(names).map(str::to_owned).collect()));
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

/// The topics of a source connector, as the worker reports them.
#[derive(Clone, Copy)]
pub struct SourceTopics<'a> {
    /// The destination of its records before any transform. `None` if its configuration is invalid.
    pub routing: Option<&'a Routing>,
    /// Its topics for table descriptions, state, signals and dead letters.
    pub auxiliary: &'a BTreeSet<String>,
    /// The topics that it has written, also under earlier configurations.
    pub active: &'a BTreeSet<String>,
    /// Whether it has transforms, which can change a record's topic.
    pub has_transforms: bool,
}

impl<'a> SourceTopics<'a> {
    /// Returns the topics that its routing names in advance.
    pub fn named(self) -> impl Iterator<Item = &'a str> {
        self.routing.into_iter().flat_map(Routing::named).map(String::as_str)
    }

    /// Returns the prefix of its per-table topics.
    pub fn prefix(self) -> Option<&'a str> {
        match self.routing? {
            Routing::Tables(prefix) => Some(prefix),
            Routing::Trail(_) | Routing::Shared(_) => None,
        }
    }

    /// Returns true if the topic is named like one of its per-table topics. Another program's can be too.
    pub fn has_prefix_of(self, topic: &str) -> bool {
        self.prefix().is_some_and(|own| prefixes(topic).any(|prefix| prefix == own))
    }

    /// Returns true if it provably writes the topic, and not only because a transform routes there.
    pub fn owns(self, topic: &str) -> bool {
        match self.routing {
            Some(Routing::Tables(_)) => {
                self.has_prefix_of(topic)
                    && (self.active.contains(topic) || self.auxiliary.contains(topic))
            }
            Some(_) => self.named().any(|own| own == topic),
            None => self.active.contains(topic),
        }
    }

    /// Returns the topics of its records. The active topics can date from an earlier configuration, so
    /// they count only where the configuration does not determine the topics. `following` has the
    /// existing topics in sorted order, starting at the source's prefix followed by a dot.
    pub fn record_topics(
        self,
        exists: impl Fn(&str) -> bool,
        following: impl Iterator<Item = &'a str>,
    ) -> BTreeSet<&'a str> {
        let active = self.active.iter().map(String::as_str).filter(|topic| exists(topic));
        let mut topics: BTreeSet<_> = match self.routing {
            Some(Routing::Trail(_)) => return self.named().collect(),
            Some(Routing::Shared(_)) if !self.has_transforms => return self.named().collect(),
            Some(Routing::Tables(_)) => {
                let active = active.filter(|topic| self.has_transforms || self.owns(topic));
                following.take_while(|topic| self.has_prefix_of(topic)).chain(active).collect()
            }
            Some(Routing::Shared(_)) | None => active.collect(),
        };
        for topic in self.side_topics() {
            topics.remove(topic);
        }

        if topics.is_empty() {
            topics.extend(self.named());
        }
        topics
    }

    /// Returns the topics that it writes besides those of its records.
    fn side_topics(self) -> impl Iterator<Item = &'a str> {
        let heartbeats = self.active.iter().filter(|topic| topic.starts_with("__"));
        self.auxiliary.iter().chain(heartbeats).map(String::as_str)
    }
}

/// Returns the dot-separated prefixes of a topic's name: `a` and `a.b` for `a.b.c`.
fn prefixes(topic: &str) -> impl Iterator<Item = &str> {
    topic.match_indices('.').filter_map(|(dot, _)| topic.get(..dot))
}

/// An index from topics to their writers, which the caller numbers.
#[derive(Default)]
pub struct TopicWriters<'a> {
    by_topic: HashMap<&'a str, Vec<usize>>,
    by_prefix: HashMap<&'a str, usize>,
}

impl<'a> TopicWriters<'a> {
    /// Adds the writer of some topics.
    pub fn add(&mut self, writer: usize, topics: impl IntoIterator<Item = &'a str>) {
        for topic in topics {
            let writers = self.by_topic.entry(topic).or_default();
            if !writers.contains(&writer) {
                writers.push(writer);
            }
        }
    }

    /// Adds a source with its [record topics](SourceTopics::record_topics).
    pub fn add_source(
        &mut self,
        writer: usize,
        source: SourceTopics<'a>,
        topics: BTreeSet<&'a str>,
    ) {
        self.add(writer, topics.into_iter().chain(source.side_topics()));
        if let Some(prefix) = source.prefix() {
            self.by_prefix.insert(prefix, writer);
        }
    }

    /// Returns the topics that were added.
    pub fn topics(&self) -> impl Iterator<Item = &'a str> {
        self.by_topic.keys().copied()
    }

    /// Returns the writers of a topic. A per-table topic has one before its first record.
    pub fn of(&self, topic: &str) -> Vec<usize> {
        self.by_topic.get(topic).cloned().unwrap_or_else(|| {
            prefixes(topic).filter_map(|prefix| self.by_prefix.get(prefix).copied()).collect()
        })
    }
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
    /// The caller's grants may hide connectors or streams.
    PartsHidden,
}

/// The users of a log's topics, as far as the caller can see them.
#[derive(Default)]
pub struct Topology {
    /// The connectors, streams and consumer groups.
    pub users: Vec<TopicUser>,
    /// The reason why `users` may lack consumer groups.
    pub hidden_groups: Option<String>,
    /// Whether `users` may lack connectors and streams.
    pub hides_parts: bool,
}

impl Topology {
    /// Returns the users that are known to read a topic.
    pub fn readers<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a TopicUser> {
        self.users.iter().filter(move |user| user.reads(topic))
    }

    /// Returns a use of the topic, or `None` if it provably has none.
    pub(crate) fn use_of(&self, topic: &str) -> Option<TopicUse> {
        if let Some(reader) = self.readers(topic).next() {
            return Some(TopicUse::Read(reader.kind, reader.name.clone()));
        }
        if let Some(writer) = self.users.iter().find(|user| user.written.contains(topic)) {
            return Some(TopicUse::Written(writer.name.clone()));
        }
        if let Some(unknown) = self.users.iter().find(|user| user.read.is_none()) {
            return Some(TopicUse::PossiblyRead(unknown.kind, unknown.name.clone()));
        }
        if self.hides_parts {
            return Some(TopicUse::PartsHidden);
        }
        self.hidden_groups.clone().map(TopicUse::GroupsHidden)
    }
}
