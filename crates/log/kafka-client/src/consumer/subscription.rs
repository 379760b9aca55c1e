//! Topic subscriptions and the `consumer` group protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_protocol::stored::{AssignedTopic, ConsumerAssignment, ConsumerSubscription};
use highwater_protocol::{DecodeError, TopicPartition};
use regex::Regex;

use super::assignor::{self, Share, Subscriber};
use crate::KafkaError;
use crate::group::member::{GroupMember, GroupProtocol};
use crate::network::cluster::Cluster;

/// The topics that a consumer reads.
#[derive(Clone, Debug)]
pub enum Subscription {
    /// Topics listed by name. A missing topic is read once it is created.
    Topics(BTreeSet<String>),
    /// All non-internal topics whose whole name matches a regular expression, including topics
    /// created later. Create it with [`Subscription::pattern`].
    Pattern {
        /// Regular expression, anchored at both ends.
        pattern: Regex,
        /// Prefix of topics to exclude; empty to exclude none.
        except: &'static str,
    },
}

impl Subscription {
    /// Creates a subscription whose pattern must match the whole name, like Java's `matches`.
    ///
    /// # Errors
    /// Fails if the pattern is invalid or uses look-around or backreferences, which can take
    /// unbounded time.
    pub fn pattern(pattern: &str, except: &'static str) -> Result<Self, regex::Error> {
        Ok(Self::Pattern { pattern: Regex::new(&format!("^(?:{pattern})$"))?, except })
    }

    /// Returns the currently subscribed topics. Topics listed by name are included even if they do
    /// not exist.
    async fn topics(&self, cluster: &Cluster) -> Result<BTreeSet<String>, KafkaError> {
        let (pattern, except) = match self {
            Self::Topics(names) => return Ok(names.clone()),
            Self::Pattern { pattern, except } => (pattern, *except),
        };
        let answer = cluster.persist(|| cluster.metadata(None)).await?;
        let fits = |name: &String| {
            (except.is_empty() || !name.starts_with(except)) && pattern.is_match(name)
        };
        let known = answer.topics.into_iter().filter(|topic| !topic.is_internal);
        Ok(known.filter_map(|topic| topic.name).filter(fits).collect())
    }

    /// Reports subscribed topics that do not exist yet, or a pattern that matches no topic. `share`
    /// contains the consumer's assigned partitions.
    pub(crate) async fn awaited(
        &self,
        cluster: &Cluster,
        share: &BTreeSet<TopicPartition>,
    ) -> Result<Option<Awaited>, KafkaError> {
        let held: BTreeSet<&str> = share.iter().map(|held| &*held.topic).collect();
        match self {
            Self::Topics(names) if names.iter().all(|name| held.contains(name.as_str())) => {
                Ok(None)
            }
            Self::Topics(names) => {
                let existing = partition_counts(cluster, names).await?;
                let missing = names.iter().filter(|name| !existing.contains_key(*name)).cloned();
                let missing: BTreeSet<_> = missing.collect();
                Ok((!missing.is_empty()).then_some(Awaited::Topics(missing)))
            }
            Self::Pattern { .. } if !held.is_empty() => Ok(None),
            Self::Pattern { .. } => {
                Ok(self.topics(cluster).await?.is_empty().then_some(Awaited::Match))
            }
        }
    }
}

/// The topics that a consumer has subscribed to but that do not exist yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Awaited {
    /// Topics that are listed by name but missing.
    Topics(BTreeSet<String>),
    /// No topic matches the pattern.
    Match,
}

/// Returns the partition count of each topic. Missing topics are omitted.
async fn partition_counts(
    cluster: &Cluster,
    topics: &BTreeSet<String>,
) -> Result<BTreeMap<String, i32>, KafkaError> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let answer = cluster.persist(|| cluster.metadata(Some(&names))).await?;
    let counted = answer.topics.into_iter().filter_map(|topic| {
        let count = i32::try_from(topic.partitions.len()).ok()?;
        (count > 0).then_some((topic.name?, count))
    });
    Ok(counted.collect())
}

/// The `consumer` group protocol with the range assignor.
pub(crate) struct ConsumerGroupProtocol {
    cluster: Arc<Cluster>,
    subscription: Subscription,
    /// Topics sent in the last JoinGroup request.
    sent_topics: BTreeSet<String>,
    /// Partition counts of the group's topics when this member last computed the assignment.
    assigned_counts: BTreeMap<String, i32>,
    /// Topics to which any member of the group subscribes.
    group_topics: BTreeSet<String>,
}

impl ConsumerGroupProtocol {
    pub(crate) fn new(cluster: Arc<Cluster>, subscription: Subscription) -> Self {
        let (sent_topics, assigned_counts, group_topics) = Default::default();
        Self { cluster, subscription, sent_topics, assigned_counts, group_topics }
    }
}

#[async_trait]
impl GroupProtocol for ConsumerGroupProtocol {
    fn kind(&self) -> &'static str {
        "consumer"
    }

    async fn protocols(&mut self) -> Result<Vec<(String, Bytes)>, KafkaError> {
        self.sent_topics = self.subscription.topics(&self.cluster).await?;
        let topics = self.sent_topics.iter().cloned().collect();
        let metadata = ConsumerSubscription { topics, user_data: None }.to_metadata();
        Ok(vec![(assignor::RANGE.to_owned(), metadata)])
    }

    async fn assign(
        &mut self,
        _protocol: &str,
        members: Vec<GroupMember>,
    ) -> Result<Vec<(String, Bytes)>, KafkaError> {
        let members: Vec<_> = members.into_iter().map(subscriber).collect::<Result<_, _>>()?;
        self.group_topics = members.iter().flat_map(|member| member.topics.clone()).collect();
        self.assigned_counts = partition_counts(&self.cluster, &self.group_topics).await?;
        let missing: Vec<_> = self
            .group_topics
            .iter()
            .filter(|topic| !self.assigned_counts.contains_key(*topic))
            .collect();
        if !missing.is_empty() {
            tracing::warn!(?missing, "waiting for subscribed topics that do not exist yet");
        }
        let shares = assignor::range(members, &self.assigned_counts);
        Ok(shares.into_iter().map(|(member_id, share)| (member_id, assignment(share))).collect())
    }

    fn waits(&self) -> bool {
        self.assigned_counts.len() < self.group_topics.len()
    }

    async fn is_stale(&mut self, leads: bool) -> Result<bool, KafkaError> {
        if self.subscription.topics(&self.cluster).await? != self.sent_topics {
            return Ok(true);
        }
        // Only the leader watches the partition counts of the whole group's topics.
        Ok(leads
            && partition_counts(&self.cluster, &self.group_topics).await? != self.assigned_counts)
    }
}

fn subscriber(member: GroupMember) -> Result<Subscriber, KafkaError> {
    let GroupMember { member_id, instance_id, metadata } = member;
    let subscription = ConsumerSubscription::from_metadata(metadata)
        .map_err(|error| malformed(format!("the subscription of member {member_id}"), &error))?;
    let topics = subscription.topics.into_iter().collect();
    Ok(Subscriber { member_id, instance_id, topics })
}

fn assignment(share: Share) -> Bytes {
    let topic = |(topic, partitions)| AssignedTopic { topic, partitions };
    let assigned_partitions = share.into_iter().map(topic).collect();
    ConsumerAssignment { assigned_partitions, user_data: None }.to_assignment()
}

/// Decodes the partitions of an assignment.
pub(crate) fn partitions(assignment: Bytes) -> Result<BTreeSet<TopicPartition>, KafkaError> {
    let assignment = ConsumerAssignment::from_assignment(assignment)
        .map_err(|error| malformed("the assignment from the group leader".to_owned(), &error))?;
    let of_topic = |assigned: AssignedTopic| {
        let topic: Arc<str> = assigned.topic.into();
        let partition = move |index| TopicPartition { topic: Arc::clone(&topic), partition: index };
        assigned.partitions.into_iter().map(partition)
    };
    Ok(assignment.assigned_partitions.into_iter().flat_map(of_topic).collect())
}

fn malformed(what: String, error: &DecodeError) -> KafkaError {
    KafkaError::Malformed { what, detail: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Vec<u8> {
        let length = i16::try_from(text.len()).unwrap();
        [&length.to_be_bytes(), text.as_bytes()].concat()
    }

    /// Checks that subscriptions and assignments from Kafka 4's Java consumer are decoded. It
    /// writes version 3, which has trailing fields that this client ignores.
    #[test]
    fn java_subscriptions_and_assignments_are_decoded() {
        let topics = [text("orders"), text("shop.items")].concat();
        let version = [0, 3];
        let two = [0, 0, 0, 2];
        let none = [0xff; 4];
        let owned = [&[0, 0, 0, 1], &text("orders")[..], &[0, 0, 0, 1, 0, 0, 0, 5]].concat();
        let behind = [&owned[..], &[0, 0, 0, 7], &[0xff; 2]].concat();
        let said = [&version[..], &two, &topics, &none, &behind].concat();
        let member =
            GroupMember { member_id: "m".to_owned(), instance_id: None, metadata: said.into() };
        let topics = ["orders", "shop.items"].map(str::to_owned);
        assert_eq!(subscriber(member).unwrap().topics, topics.into());

        let topic = text("orders");
        let share = [&[0, 0, 0, 2], &[0, 0, 0, 0][..], &[0, 0, 0, 1]].concat();
        let encoded = [&version[..], &[0, 0, 0, 1], &topic, &share, &none].concat();
        let read = partitions(encoded.into()).unwrap();
        assert_eq!(read, [0, 1].map(|index| TopicPartition::new("orders", index)).into());
        assert!(partitions(Bytes::new()).unwrap().is_empty(), "nothing was assigned");
        assert!(partitions(Bytes::from_static(&[0, 3, 0x7f])).is_err());
    }

    #[test]
    fn pattern_matches_whole_names_only() {
        let Ok(Subscription::Pattern { pattern, .. }) = Subscription::pattern("a|b.*", "") else {
            panic!("it is one");
        };
        let fits = ["a", "b1", "ab", "xa"].map(|name| pattern.is_match(name));
        assert_eq!(fits, [true, true, false, false]);
    }
}
