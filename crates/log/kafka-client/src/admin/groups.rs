//! Group administration: describes and deletes groups, and reads, sets and deletes their offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_protocol::{
    DeleteGroupsRequest, DescribeGroupsRequest, DescribedGroup, DescribedGroupMember, ErrorCode,
    LeaveGroupRequest, ListGroupsRequest, MemberIdentity, OffsetDeleteRequest,
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic, TopicPartition,
};

use crate::admin::missing_from_response;
use crate::consumer::subscription::partitions;
use crate::group::membership::Identity;
use crate::group::offsets::{self, Commit, GroupOffsets, by_topic};
use crate::network::CLIENT_ID;
use crate::network::cluster::{Failure, refused};
use crate::network::coordinator::Coordinator;
use crate::{Admin, KafkaError};

/// The state and members of a group, as reported by DescribeGroups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// `Stable`, `PreparingRebalance`, `CompletingRebalance` or `Empty`.
    pub state: String,
    /// Protocol type, such as `consumer`. Empty if the group only stores offsets.
    pub protocol_type: String,
    /// Current members of the group.
    pub members: Vec<GroupMemberDescription>,
}

/// A group member, as reported by DescribeGroups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMemberDescription {
    /// Member id assigned by the coordinator.
    pub member_id: String,
    /// `group.instance.id` of a static member; `None` for a dynamic member.
    pub instance_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// Host from which the member is connected.
    pub client_host: String,
    /// Partitions assigned to a consumer. Filled only while the group is stable.
    pub partitions: BTreeSet<TopicPartition>,
}

impl Admin {
    /// Returns the ids of the groups that this client may describe.
    ///
    /// # Errors
    /// Fails if a broker rejects the request or is unreachable.
    pub async fn groups(&self) -> Result<BTreeSet<String>, KafkaError> {
        let cluster = self.cluster();
        let list_groups = async || {
            // A request for no topics refreshes the list of brokers.
            cluster.metadata(Some(&[])).await?;
            cluster.ask_each(&ListGroupsRequest::default()).await
        };
        let mut groups = BTreeSet::new();
        for (_, answer) in cluster.persist(list_groups).await? {
            if !answer.error_code.is_ok() {
                return Err(refused("list groups".to_owned(), answer.error_code, None));
            }
            groups.extend(answer.groups.into_iter().map(|group| group.group_id));
        }
        Ok(groups)
    }

    /// Describes a group. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or is unreachable.
    pub async fn describe_group(
        &self,
        group: &str,
    ) -> Result<Option<GroupDescription>, KafkaError> {
        let coordinator = self.coordinator(group);
        coordinator.persist(|| describe(&coordinator, group)).await
    }

    /// Returns all committed offsets of a group. The result is empty if the group does not exist.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or is unreachable.
    pub async fn group_offsets(&self, group: &str) -> Result<GroupOffsets, KafkaError> {
        offsets::fetch(&self.coordinator(group), group, None).await
    }

    /// Sets committed offsets of a group that has no members. Other offsets are unchanged.
    ///
    /// # Errors
    /// Fails with `NON_EMPTY_GROUP` if the group has members. Also fails if the cluster rejects the
    /// request or is unreachable.
    pub async fn alter_group_offsets(
        &self,
        group: &str,
        offsets: &GroupOffsets,
    ) -> Result<(), KafkaError> {
        let coordinator = self.coordinator(group);
        let non_member = Identity::new(None);
        match offsets::commit(&coordinator, group, &non_member, offsets).await? {
            Commit::Stored => Ok(()),
            Commit::Lost => {
                let what = format!("set offsets of group {group}");
                Err(refused(what, ErrorCode::NON_EMPTY_GROUP, None))
            }
        }
    }

    /// Deletes a group's committed offsets for these partitions.
    ///
    /// # Errors
    /// Fails with `GROUP_SUBSCRIBED_TO_TOPIC` while members subscribe to one of the topics. Also
    /// fails if the cluster rejects the request or is unreachable.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<(), KafkaError> {
        let coordinator = self.coordinator(group);
        coordinator.persist(|| delete_offsets(&coordinator, group, partitions)).await
    }

    /// Deletes a group and its offsets. Returns `Ok(false)` if the group does not exist.
    ///
    /// # Errors
    /// Fails with `NON_EMPTY_GROUP` if the group has members. Also fails if the cluster rejects the
    /// request or is unreachable.
    pub async fn delete_group(&self, group: &str) -> Result<bool, KafkaError> {
        let coordinator = self.coordinator(group);
        coordinator.persist(|| delete(&coordinator, group)).await
    }

    /// Removes the non-static group members that Highwater's own Kafka client created, without
    /// waiting for their sessions to expire.
    ///
    /// Call this only if the process that ran those members has ended.
    ///
    /// # Errors
    /// Fails if the cluster rejects a request or is unreachable.
    pub async fn remove_own_members(&self, group: &str) -> Result<(), KafkaError> {
        let members = self.describe_group(group).await?.into_iter().flat_map(|it| it.members);
        for own in members.filter(|it| it.client_id == CLIENT_ID && it.instance_id.is_none()) {
            let group_id = group.to_owned();
            let member_id = own.member_id;
            let member = MemberIdentity { member_id: member_id.clone(), ..Default::default() };
            let request = LeaveGroupRequest { group_id, member_id, members: vec![member] };
            let coordinator = self.coordinator(group);
            coordinator.persist(|| coordinator.ask(&request)).await?;
        }
        Ok(())
    }

    fn coordinator(&self, group: &str) -> Coordinator {
        Coordinator::pooled(Arc::clone(self.shared_cluster()), group)
    }
}

async fn describe(
    coordinator: &Coordinator,
    group: &str,
) -> Result<Option<GroupDescription>, Failure> {
    let request = DescribeGroupsRequest {
        groups: vec![group.to_owned()],
        include_authorized_operations: false,
    };
    let answer = coordinator.ask(&request).await?;
    let described = answer.groups.into_iter().find(|described| described.group_id == group);
    let described: DescribedGroup =
        described.ok_or_else(|| missing_from_response("DescribeGroups", group))?;
    // Before version 6, a group that does not exist is reported as `Dead`.
    if described.error_code == ErrorCode::GROUP_ID_NOT_FOUND || described.group_state == "Dead" {
        return Ok(None);
    }

    coordinator.check(described.error_code, || format!("describe group {group}")).await?;
    let members = described.members.into_iter().map(member).collect();
    Ok(Some(GroupDescription {
        state: described.group_state,
        protocol_type: described.protocol_type,
        members,
    }))
}

fn member(described: DescribedGroupMember) -> GroupMemberDescription {
    GroupMemberDescription {
        member_id: described.member_id,
        instance_id: described.group_instance_id,
        client_id: described.client_id,
        client_host: described.client_host,
        // Assignments of other protocol types cannot be decoded.
        partitions: partitions(described.member_assignment).unwrap_or_default(),
    }
}

async fn delete_offsets(
    coordinator: &Coordinator,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<(), Failure> {
    let partition =
        |at: &TopicPartition| OffsetDeleteRequestPartition { partition_index: at.partition };
    let topics = by_topic(partitions.iter().map(|at| (at, partition(at))));
    let request = OffsetDeleteRequest {
        group_id: group.to_owned(),
        topics: topics
            .into_iter()
            .map(|(name, partitions)| OffsetDeleteRequestTopic { name, partitions })
            .collect(),
    };
    let answer = coordinator.ask(&request).await?;
    let what = || format!("delete offsets of group {group}");
    if answer.error_code != ErrorCode::GROUP_ID_NOT_FOUND {
        coordinator.check(answer.error_code, what).await?;
    }

    for result in answer.topics.iter().flat_map(|topic| &topic.partitions) {
        // The offsets of a deleted topic were deleted with it.
        if result.error_code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            coordinator.check(result.error_code, what).await?;
        }
    }
    Ok(())
}

async fn delete(coordinator: &Coordinator, group: &str) -> Result<bool, Failure> {
    let request = DeleteGroupsRequest { groups_names: vec![group.to_owned()] };
    let answer = coordinator.ask(&request).await?;
    let result = answer.results.into_iter().find(|result| result.group_id == group);
    let result = result.ok_or_else(|| missing_from_response("DeleteGroups", group))?;
    if result.error_code == ErrorCode::GROUP_ID_NOT_FOUND {
        return Ok(false);
    }
    coordinator.check(result.error_code, || format!("delete group {group}")).await.map(|()| true)
}
