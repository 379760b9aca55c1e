//! Tells whether a sink reads a topic.

use highwater_kafka_client::Subscription;

use super::SinkPipeline;
use crate::plugins::Properties;

/// Returns true if a sink subscribes to the topic.
pub(crate) fn reads(sink: &SinkPipeline, trail: &str) -> bool {
    match &sink.sink.consumer.subscription {
        Subscription::Topics(topics) => topics.contains(trail),
        Subscription::Pattern { pattern, except } => {
            // `except` is a prefix of topics to leave out. An empty one leaves out none.
            pattern.is_match(trail) && (except.is_empty() || !trail.starts_with(except))
        }
    }
}

/// Returns true if a connector without a valid plan may read a topic. A `${…}` reference and a
/// pattern are not evaluated, so they count as matching.
pub(crate) fn may_read(properties: &Properties, topic: &str) -> bool {
    let mut listed = properties.get("topics").into_iter().flat_map(|list| list.split(','));
    listed.any(|name| name.trim() == topic || name.contains("${"))
        || properties.get("topics.regex").is_some_and(|pattern| !pattern.trim().is_empty())
}
