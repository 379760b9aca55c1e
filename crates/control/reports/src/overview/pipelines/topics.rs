//! Applies the rules of `highwater_pipeline_traits`'s topology to the worker's summaries and the log.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::{SourceTopics, topics_read};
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

pub(super) const fn of_source(source: &ConnectorTopics) -> SourceTopics<'_> {
    SourceTopics {
        routing: source.routing.as_ref(),
        auxiliary: &source.auxiliary,
        active: &source.active,
        has_transforms: source.has_transforms,
    }
}

/// Returns the topics of a source's records.
pub(super) fn written<'a>(source: SourceTopics<'a>, stored: Stored<'a>) -> Names<'a> {
    // The stored topics in name order, from the source's prefix on.
    let following = stored
        .zip(source.prefix())
        .into_iter()
        .flat_map(|(stored, prefix)| stored.range(format!("{prefix}.")..));
    source.record_topics(|topic| exists(topic, stored), following.map(|(name, _)| name.as_str()))
}

/// Returns the topics that a sink reads. A pattern is matched against `known` and the sink's active
/// topics.
pub(super) fn read<'a>(
    sink: &'a ConnectorTopics,
    known: &Names<'a>,
    stored: Stored<'_>,
) -> Names<'a> {
    let active = sink.active.iter().map(String::as_str).filter(|topic| exists(topic, stored));
    let candidates = known.iter().copied().filter(|topic| !highwater_access::is_internal(topic));
    topics_read(sink.subscription.as_ref(), active, candidates)
}
