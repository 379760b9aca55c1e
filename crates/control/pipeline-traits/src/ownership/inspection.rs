//! Asks the log about a pipeline's topics and about their consumer groups.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use highwater_connector::{HW_HEADER, TableDescription};
use highwater_kafka_client::{KafkaError, OffsetSpec, ReadRecord, TopicDescription};
use serde::Deserialize;

use super::claims::{TopicClaims, TopicRole};
use super::verdict::{KeepReason, RecordAuthor, TopicEvidence, TopicVerdicts};
use crate::cluster::Cluster;
use crate::error::{CommandError, Exit};
use crate::topology::{TopicUser, Topology};

type Result<T> = std::result::Result<T, CommandError>;

const OWNER_SETTING: &str = "highwater.owner";
const HOLD_PREFIX: &str = "highwater.hold.";
const DEAD_LETTER_HEADER: &str = "hw.dead_letter";

/// The fetches with which each end of a partition is searched for other programs' records.
const SAMPLE_FETCHES: usize = 4;
const FETCH_BYTES: u32 = 1 << 20;
/// The number of offsets before a partition's end at which the second search starts.
const NEWEST_OFFSETS: i64 = 1_000;

/// A group for which nobody has an ACL of its own, so only a right to all groups covers it.
const PROBE_GROUP: &str = "~any-group";

/// The topics that a consumer group reads.
#[derive(Default)]
pub struct GroupReads {
    /// The topics of its members' partitions.
    pub assigned: BTreeSet<String>,
    /// The sum of its committed offsets in each topic.
    pub committed: BTreeMap<String, i64>,
}

impl GroupReads {
    /// Returns the topics of both kinds.
    pub fn topics(self) -> BTreeSet<String> {
        self.assigned.into_iter().chain(self.committed.into_keys()).collect()
    }
}

/// The questions that a removal has for the log.
#[async_trait(?Send)]
pub trait LogInspector {
    /// Returns the evidence about each claimed topic that exists.
    async fn evidence(&self, claims: &TopicClaims) -> Result<BTreeMap<String, TopicEvidence>>;

    /// Returns every table that a schema topic has described, also under its former names.
    async fn described_tables(&self, schema_topic: &str) -> Result<Vec<String>>;

    /// Returns the names of all consumer groups. Fails if the login may not see them all.
    async fn group_names(&self) -> Result<BTreeSet<String>>;

    /// Returns the topics that a group reads.
    async fn group_reads(&self, group: &str) -> Result<GroupReads>;
}

/// Decides about the claimed topics. `others` has the connectors and streams that remain, and
/// `own_groups` the consumer groups of the sinks that go.
///
/// # Errors
/// The log is unreachable. Missing rights only keep topics.
pub async fn judge_topics(
    log: &dyn LogInspector,
    claims: &TopicClaims,
    mut others: Topology,
    own_groups: &BTreeSet<String>,
) -> Result<TopicVerdicts> {
    let evidence = log.evidence(claims).await?;
    if evidence.is_empty() {
        return Ok(TopicVerdicts::default());
    }

    let groups = async {
        for name in log.group_names().await?.difference(own_groups) {
            others.users.push(TopicUser::group(name, log.group_reads(name).await?.topics()));
        }
        Ok(())
    };
    others.hidden_groups = refusal_of(groups.await)?;

    Ok(TopicVerdicts::decide(claims, &evidence, &others))
}

/// Deletes the deletable topics with `delete`. Those that the log refuses become kept ones.
///
/// # Errors
/// The log is unreachable.
pub async fn delete_topics(
    verdicts: &mut TopicVerdicts,
    delete: impl AsyncFn(&str) -> Result<()>,
) -> Result<()> {
    for topic in Vec::from_iter(verdicts.deletable.keys().cloned()) {
        if let Some(cause) = refusal_of(delete(&topic).await)? {
            verdicts.deletable.remove(&topic);
            verdicts.kept.insert(topic, KeepReason::Failed(cause));
        }
    }
    Ok(())
}

/// Returns the cause of a failure that the log has answered with, such as a missing right.
///
/// # Errors
/// The log is unreachable, so that a later attempt can succeed.
pub fn refusal_of(result: Result<()>) -> Result<Option<String>> {
    match result {
        Ok(()) => Ok(None),
        Err(error) if error.exit == Exit::Unreachable => Err(error),
        Err(error) => Ok(Some(error.what)),
    }
}

/// A cluster as a [`LogInspector`]. It does not know the worker's records.
pub struct ClusterInspector(pub Cluster);

#[async_trait(?Send)]
impl LogInspector for ClusterInspector {
    async fn evidence(&self, claims: &TopicClaims) -> Result<BTreeMap<String, TopicEvidence>> {
        let mut all = BTreeMap::new();
        for topic in self.0.admin.topics().await? {
            let Some(claim) = claims.topics.get(&topic.name) else { continue };
            let mut found = TopicEvidence { id: topic.id.to_string(), ..TopicEvidence::default() };
            found.failure = refusal_of(self.examine(&topic, claim.role, &mut found).await)?;
            all.insert(topic.name, found);
        }
        Ok(all)
    }

    async fn described_tables(&self, schema_topic: &str) -> Result<Vec<String>> {
        if self.0.admin.describe_topic(schema_topic).await?.is_none() {
            return Ok(Vec::new());
        }

        let mut tables = BTreeSet::new();
        let mut add = |record: ReadRecord| {
            let value = record.value.unwrap_or_default();
            if let Ok(description) = serde_json::from_slice::<TableDescription>(&value) {
                tables.insert(description.table);
            }
        };
        self.0.reader.read_all(schema_topic, 0, &mut add).await?;
        Ok(Vec::from_iter(tables))
    }

    async fn group_names(&self) -> Result<BTreeSet<String>> {
        // ListGroups silently omits what the login may not describe (KIP-231). The list is whole
        // with Describe on the cluster, which DescribeLogDirs also needs, or on every group.
        let admin = &self.0.admin;
        if admin.volumes().await.is_err() {
            admin.describe_group(PROBE_GROUP).await.map_err(|error| {
                let mut failure = CommandError::from(error);
                if failure.exit == Exit::Denied {
                    "the Kafka login lacks Describe on all groups".clone_into(&mut failure.what);
                }
                failure
            })?;
        }
        Ok(admin.groups().await?)
    }

    async fn group_reads(&self, group: &str) -> Result<GroupReads> {
        let mut reads = GroupReads::default();
        for (partition, offset) in self.0.admin.group_offsets(group).await? {
            let sum = reads.committed.entry(partition.topic.to_string()).or_default();
            *sum = sum.saturating_add(offset);
        }

        let description = self.0.admin.describe_group(group).await?;
        for member in description.into_iter().flat_map(|description| description.members) {
            reads
                .assigned
                .extend(member.partitions.iter().map(|partition| partition.topic.to_string()));
        }
        Ok(reads)
    }
}

impl ClusterInspector {
    async fn examine(
        &self,
        topic: &TopicDescription,
        role: TopicRole,
        evidence: &mut TopicEvidence,
    ) -> Result<()> {
        for (key, value) in self.0.admin.topic_config(&topic.name).await? {
            if let Some(hold) = key.strip_prefix(HOLD_PREFIX) {
                evidence.hold = Some(hold.to_owned());
            } else if key == OWNER_SETTING && !value.is_empty() {
                evidence.owner = Some(value);
            }
        }

        if !matches!(role, TopicRole::Descriptions | TopicRole::State) {
            for partition in 0..topic.partitions {
                evidence.authors.extend(self.authors(&topic.name, partition).await?);
            }
        }
        Ok(())
    }

    /// Returns the writers of a partition's oldest and newest records.
    async fn authors(
        &self,
        topic: &str,
        partition: i32,
    ) -> std::result::Result<BTreeSet<RecordAuthor>, KafkaError> {
        let reader = &self.0.reader;
        let start = reader.list_offset(topic, partition, OffsetSpec::Earliest).await?;
        let end = reader.list_offset(topic, partition, OffsetSpec::Latest).await?;
        let end = end.map_or(0, |end| end.offset);

        let mut authors = BTreeSet::new();
        let mut next = start.map_or(0, |start| start.offset);
        // Sample from the start, then near the end. The second sample skips what the first has read.
        for from in [next, end - NEWEST_OFFSETS] {
            next = next.max(from);
            for _ in 0..SAMPLE_FETCHES {
                if next >= end {
                    break;
                }
                let fetched = reader.fetch(topic, partition, next, FETCH_BYTES).await?;
                authors.extend(fetched.records.iter().map(author_of));
                next = fetched.next_offset;
            }
        }
        Ok(authors)
    }
}

/// The part of a dead letter's header that names its sink.
#[derive(Deserialize)]
struct LetterAuthor {
    connector: String,
}

fn author_of(record: &ReadRecord) -> RecordAuthor {
    // A letter keeps the headers of its original, so its own is the last one.
    let cause = record.headers.iter().rfind(|(name, _)| name == DEAD_LETTER_HEADER);
    let letter = cause.and_then(|(_, value)| serde_json::from_slice::<LetterAuthor>(value).ok());
    match letter {
        Some(letter) => RecordAuthor::Sink(letter.connector),
        None if record.header(HW_HEADER).is_some() => RecordAuthor::Source,
        None => RecordAuthor::Unknown,
    }
}
