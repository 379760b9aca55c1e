//! Decides whether the sink may begin to write a topic that exists (rule R14).
//!
//! In a compacted topic, a record erases the earlier one of its key. So the sink writes such a topic only if
//! it has no other producer's records, or if the user has adopted it. Other topics only gain records, which
//! harms none but Highwater's own.
//!
//! An earlier pipeline of the same name has signed its records as this sink does. So in a topic that the sink
//! has no state of, a signature needs a [`SignatureProof`].

use highwater_cdc::settings::{signals_topic, state_topic};
use highwater_connector::{ConnectorError, Generation, schema_topic};
use highwater_kafka_client::{ErrorCode, ReadRecord};

use crate::author::{AuthorLookup, RecordAuthor};
use crate::cluster::{RemoteTopic, TargetCluster};
use crate::encode::ID_HEADER;
use crate::error::{Result, cluster_error, unusable_topic};
use crate::settings::keys::ADOPTED_TOPICS;
use crate::settings::template::RENAME_TABLE;

/// The topics in which a server and its brokers keep their state.
const SERVER_TOPICS: [&str; 6] = [
    "highwater.configs",
    "highwater.offsets",
    "highwater.status",
    "highwater.streams",
    "__consumer_offsets",
    "__transaction_state",
];

/// The number of offsets at the end of each partition in which another sink's records are noticed.
const SAMPLE_OFFSETS: i64 = 1000;

/// The producer whose records a topic has.
#[derive(PartialEq, Eq, Debug)]
enum TopicOccupant {
    /// Any other producer, or a sink that is gone.
    Program,
    /// The sink that has this state topic.
    OtherSink(String),
}

/// The sink's right to replace the records of other programs in a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TopicConsent {
    Given,
    /// `kafka.adopted.topics` has the topic, but the entry was meant for an earlier one of its name.
    Stale,
    Missing,
}

/// The evidence that the records with the sink's signature come from its present source.
#[derive(Clone, Copy)]
pub(crate) enum SignatureProof {
    /// One of them must have this generation, which is a random id of the source's history.
    Generation(Generation),
    /// A plan leaves the test to the task of a sink that continues.
    Deferred,
    /// A new sink has written nothing.
    Impossible,
}

impl SignatureProof {
    fn is_given_by(self, record: &ReadRecord) -> bool {
        match self {
            Self::Generation(generation) => {
                let id = record.header(ID_HEADER);
                id.is_some_and(|id| id.starts_with(generation.to_string().as_bytes()))
            }
            Self::Deferred => true,
            Self::Impossible => false,
        }
    }
}

async fn exists(cluster: &TargetCluster, topic: &str) -> Result<bool> {
    match cluster.admin.describe_topic(topic).await {
        Ok(found) => Ok(found.is_some()),
        // A login is often limited to the names of its own topics.
        Err(error) if error.is(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => Ok(false),
        Err(error) if error.is(ErrorCode::INVALID_TOPIC_EXCEPTION) => Ok(false),
        Err(error) => Err(cluster_error(error)),
    }
}

/// Returns true if a topic has the state of a Highwater server or source, or is a trail. A trail is
/// recognized by the schema topic beside it.
pub(crate) async fn is_highwaters(cluster: &TargetCluster, topic: &str) -> Result<bool> {
    if SERVER_TOPICS.contains(&topic) {
        return Ok(true);
    }

    let is_beside = |trail: &&str| {
        [schema_topic(trail), state_topic(trail), signals_topic(trail)].iter().any(|it| it == topic)
    };
    let parent = topic.rsplit_once('.').map(|(start, _)| start).filter(is_beside);
    for trail in parent.into_iter().chain([topic]) {
        if exists(cluster, trail).await? && exists(cluster, &schema_topic(trail)).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Fails for one of Highwater's own topics, which the `setting` has named.
pub(crate) async fn reject_highwaters(
    cluster: &TargetCluster,
    topic: &str,
    setting: &str,
) -> Result<()> {
    if is_highwaters(cluster, topic).await? {
        return Err(belongs_to_highwater(topic, &format!("set {setting} to an unused name")));
    }
    Ok(())
}

/// Returns the error for a table that would get one of Highwater's own topics.
pub(crate) async fn refusal_of_highwaters(
    cluster: &TargetCluster,
    topic: &str,
) -> Result<Option<ConnectorError>> {
    Ok(is_highwaters(cluster, topic).await?.then(|| belongs_to_highwater(topic, RENAME_TABLE)))
}

fn belongs_to_highwater(topic: &str, remedy: &str) -> ConnectorError {
    unusable_topic(format!("topic {topic} has Highwater's own trail or state"), remedy)
}

/// Returns the error for a table's `topic` that the sink must not begin to write. `remote` is `None` if the
/// topic does not exist.
pub(crate) async fn refusal(
    cluster: &TargetCluster,
    authors: &mut AuthorLookup,
    topic: &str,
    remote: Option<&RemoteTopic>,
    consent: TopicConsent,
    proof: SignatureProof,
) -> Result<Option<ConnectorError>> {
    if let Some(refusal) = refusal_of_highwaters(cluster, topic).await? {
        return Ok(Some(refusal));
    }
    let Some(remote) = remote.filter(|it| it.is_compacted) else { return Ok(None) };
    let occupant = find_occupant(cluster, authors, remote, proof).await?;
    Ok(occupant.and_then(|occupant| occupant.refusal(topic, consent)))
}

/// Looks at the first and the last records of each partition.
async fn find_occupant(
    cluster: &TargetCluster,
    authors: &mut AuthorLookup,
    topic: &RemoteTopic,
    proof: SignatureProof,
) -> Result<Option<TopicOccupant>> {
    let mut occupant = None;
    let mut has_signed_rows = false;
    let mut is_proven = false;
    for (partition, mut unread) in (0..).zip(cluster.extents(topic).await?) {
        while !unread.is_empty() {
            let records = cluster.next_records(&topic.name, partition, &mut unread).await?;
            for record in &records {
                match authors.author_of(record).await? {
                    RecordAuthor::ThisSink => {
                        has_signed_rows |= record.value.is_some();
                        is_proven |= proof.is_given_by(record);
                    }
                    RecordAuthor::Program => occupant = Some(TopicOccupant::Program),
                    RecordAuthor::OtherSink(state_topic) => {
                        return Ok(Some(TopicOccupant::OtherSink(state_topic.to_owned())));
                    }
                }
            }
            if !records.is_empty() {
                unread.start = unread.start.max(unread.end - SAMPLE_OFFSETS);
            }
        }
    }
    if has_signed_rows && !is_proven {
        return Ok(Some(TopicOccupant::Program));
    }
    Ok(occupant)
}

impl TopicOccupant {
    fn refusal(&self, topic: &str, consent: TopicConsent) -> Option<ConnectorError> {
        let (what, remedy) = match (self, consent) {
            // No consent covers the rows of another pipeline (rule R15).
            (Self::OtherSink(state_topic), _) => (
                "has the rows of another destination",
                format!(
                    "if that destination is no longer in use, delete its state topic {state_topic}, \
                     and add {topic} to {ADOPTED_TOPICS}"
                ),
            ),
            (Self::Program, TopicConsent::Given) => return None,
            (Self::Program, TopicConsent::Missing) => (
                "has other records, which equal keys would erase",
                format!("to replace those records, add the topic to {ADOPTED_TOPICS}"),
            ),
            (Self::Program, TopicConsent::Stale) => (
                "was recreated with other records, and its adoption covered only the earlier topic",
                format!(
                    "to replace those records, remove it from {ADOPTED_TOPICS}, and add it again once \
                     this warning has changed"
                ),
            ),
        };
        let what = format!("the compacted topic {topic} {what}");
        Some(unusable_topic(what, &format!("{RENAME_TABLE}; or, {remedy}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consent_covers_a_programs_records_but_not_another_sinks() {
        let sink = TopicOccupant::OtherSink("state".to_owned());
        for consent in [TopicConsent::Given, TopicConsent::Stale, TopicConsent::Missing] {
            let is_refused = TopicOccupant::Program.refusal("t", consent).is_some();
            assert_eq!(is_refused, consent != TopicConsent::Given);
            assert!(sink.refusal("t", consent).is_some());
        }
    }
}
