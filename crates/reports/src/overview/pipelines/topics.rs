//! Determines the topics that a source writes and a sink reads.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use highwater_connector::Routing;
use highwater_kafka::Subscription;
use highwater_worker::ConnectorTopics;

/// A topic of the embedded log.
#[derive(Clone, Copy)]
pub(crate) struct StoredTopic {
    pub(crate) bytes: u64,
    /// Whether a source created the topic as its own, as it does a trail.
    pub(crate) has_owner: bool,
}

/// The topics that exist, by name. `None` if they are not known.
pub(super) type Stored<'a> = Option<&'a BTreeMap<String, StoredTopic>>;

pub(super) type Names<'a> = BTreeSet<&'a str>;

fn exists(topic: &str, stored: Stored<'_>) -> bool {
    stored.is_none_or(|stored| stored.contains_key(topic))
}

/// Returns the active topics that Debezium's heartbeats go to.
fn heartbeats(source: &ConnectorTopics) -> impl Iterator<Item = &str> {
    source.active.iter().map(String::as_str).filter(|topic| topic.starts_with("__"))
}

/// Returns the topics that a source writes besides those of its records.
pub(super) fn auxiliary(source: &ConnectorTopics) -> impl Iterator<Item = &str> {
    source.auxiliary.iter().map(String::as_str).chain(heartbeats(source))
}

/// Returns the topics of a source's records. The active topics can date from an earlier
/// configuration, so they count only where the configuration does not determine the topics.
pub(super) fn written<'a>(source: &'a ConnectorTopics, stored: Stored<'a>) -> Names<'a> {
    let active = source.active.iter().map(String::as_str).filter(|topic| exists(topic, stored));
    let mut topics: Names<'_> = match &source.routing {
        Some(Routing::Trail(trail)) => return [trail.as_str()].into(),
        Some(Routing::Shared(named)) if !source.has_transforms => {
            return named.iter().map(String::as_str).collect();
        }
        Some(Routing::Tables(prefix)) => {
            let prefix = format!("{prefix}.");
            let from = (Bound::Included(prefix.as_str()), Bound::Unbounded);
            let later = stored.into_iter().flat_map(|stored| stored.range::<str, _>(from));
            let below = later.map(|(name, _)| name.as_str());
            let below = below.take_while(|name| name.starts_with(&prefix));
            let active = active.filter(|name| source.has_transforms || name.starts_with(&prefix));
            below.chain(active).collect()
        }
        Some(Routing::Shared(_)) | None => active.collect(),
    };
    for topic in auxiliary(source) {
        topics.remove(topic);
    }

    if topics.is_empty() {
        topics.extend(source.routing.iter().flat_map(Routing::named).map(String::as_str));
    }
    topics
}

/// Returns the topics that a sink reads. A pattern is matched against `known` and the sink's active
/// topics.
pub(super) fn read<'a>(
    sink: &'a ConnectorTopics,
    known: &Names<'a>,
    stored: Stored<'_>,
) -> Names<'a> {
    let active = sink.active.iter().map(String::as_str).filter(|topic| exists(topic, stored));
    match &sink.subscription {
        Some(Subscription::Topics(names)) => names.iter().map(String::as_str).collect(),
        Some(Subscription::Pattern { pattern, .. }) => {
            let candidates = known.iter().copied().chain(active);
            let is_read =
                |name: &&str| !highwater_access::is_internal(name) && pattern.is_match(name);
            candidates.filter(is_read).collect()
        }
        None => active.collect(),
    }
}
