//! Authorization of group membership, group administration and offset requests.

use std::collections::HashMap;

use highwater_access::{Operation, Resource};
use highwater_protocol::{
    Coordinator, DeletableGroupResult, DeleteGroupsRequest, DescribeGroupsRequest, DescribedGroup,
    ErrorCode, FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    ListGroupsRequest, OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic, OffsetDeleteRequest,
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponseTopic, SyncGroupRequest, SyncGroupResponse,
};

use super::authorizer::Authorizer;
use super::filter::{AccessFilter, Authorization, remove_denied};
use crate::dedup_names::dedup_by_key;

const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const GROUP_DENIED: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;

/// Implements authorization for membership requests, which need Read on the group and are allowed
/// or denied as a whole.
macro_rules! members {
    ($($request:ident => $response:ident;)*) => { $(
        impl AccessFilter for $request {
            fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
                let allowed = auth.may_group(Operation::Read, &self.group_id);
                Authorization::all_or_nothing(self, allowed, |_| $response {
                    error_code: GROUP_DENIED,
                    ..Default::default()
                })
            }
        }
    )* };
}

members! {
    JoinGroupRequest => JoinGroupResponse;
    SyncGroupRequest => SyncGroupResponse;
    HeartbeatRequest => HeartbeatResponse;
    LeaveGroupRequest => LeaveGroupResponse;
}

impl AccessFilter for FindCoordinatorRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        const TRANSACTION_KEY_TYPE: i8 = 1;
        let kind = self.key_type;
        let may = |key: &String| match kind {
            TRANSACTION_KEY_TYPE => auth.may_transact(Operation::Describe, key),
            _ => auth.may_group(Operation::Describe, key),
        };
        let error_code = match kind {
            TRANSACTION_KEY_TYPE => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            _ => GROUP_DENIED,
        };
        if self.coordinator_keys.is_empty() {
            // Versions before 4 have a single key instead of the list.
            let allowed = may(&self.key);
            return Authorization::all_or_nothing(self, allowed, |_| FindCoordinatorResponse {
                error_code,
                node_id: -1,
                port: -1,
                ..Default::default()
            });
        }

        let refused = remove_denied(&mut self.coordinator_keys, may);
        let answers: Vec<_> = refused
            .into_iter()
            .map(|key| Coordinator { key, node_id: -1, port: -1, error_code, ..Default::default() })
            .collect();
        if self.coordinator_keys.is_empty() {
            // Respond here, because an empty list would be mistaken for the older single-key
            // format.
            return Authorization::No(FindCoordinatorResponse {
                coordinators: answers,
                ..Default::default()
            });
        }
        Authorization::with_denied_entries(self, answers, |response| &mut response.coordinators)
    }
}

impl AccessFilter for OffsetCommitRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        if !auth.may_group(Operation::Read, &self.group_id) {
            let topics = self.topics.into_iter().map(|topic| not_committed(topic, GROUP_DENIED));
            let topics = topics.collect();
            return Authorization::No(OffsetCommitResponse { topics, ..Default::default() });
        }
        let refused =
            remove_denied(&mut self.topics, |topic| auth.may_topic(Operation::Read, &topic.name));
        let answers = refused.into_iter().map(|topic| not_committed(topic, TOPIC_DENIED));
        Authorization::with_denied_entries(self, answers, |response| &mut response.topics)
    }
}

/// Builds a topic's entry in an OffsetCommit response, with `error_code` for every requested
/// partition.
pub(crate) fn not_committed(
    topic: OffsetCommitRequestTopic,
    error_code: ErrorCode,
) -> OffsetCommitResponseTopic {
    let partition = |partition_index| OffsetCommitResponsePartition { partition_index, error_code };
    let partitions = topic.partitions.iter().map(|one| partition(one.partition_index));
    OffsetCommitResponseTopic { partitions: partitions.collect(), name: topic.name }
}

impl AccessFilter for OffsetFetchRequest {
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        if self.groups.is_empty() {
            authorize_single_group(self, auth)
        } else {
            authorize_groups(self, auth)
        }
    }
}

/// Authorizes an OffsetFetch request of version 7 or earlier, which queries a single group.
fn authorize_single_group(
    mut asked: OffsetFetchRequest,
    auth: &Authorizer,
) -> Authorization<OffsetFetchRequest> {
    if !auth.may_group(Operation::Describe, &asked.group_id) {
        let topics = asked.topics.into_iter().flatten();
        return Authorization::No(OffsetFetchResponse {
            topics: topics.map(|topic| not_fetched(topic, GROUP_DENIED)).collect(),
            error_code: GROUP_DENIED,
            ..Default::default()
        });
    }
    let refused = asked.topics.as_mut().map(|topics| remove_denied_topics(topics, auth));
    let auth = auth.clone();
    Authorization::with_response_edit(asked, move |answer| {
        filter_response_topics(&mut answer.topics, refused, &auth)
    })
}

/// Authorizes an OffsetFetch request of version 8 or later, which can query several groups.
fn authorize_groups(
    mut asked: OffsetFetchRequest,
    auth: &Authorizer,
) -> Authorization<OffsetFetchRequest> {
    dedup_by_key(&mut asked.groups, |group| group.group_id.clone());
    let refused = remove_denied(&mut asked.groups, |group| {
        auth.may_group(Operation::Describe, &group.group_id)
    });
    let mut answers: Vec<_> = refused
        .into_iter()
        .map(|group| OffsetFetchResponseGroup {
            group_id: group.group_id,
            error_code: GROUP_DENIED,
            ..Default::default()
        })
        .collect();
    if asked.groups.is_empty() {
        // Respond here, because an empty list would be mistaken for the older single-group format.
        return Authorization::No(OffsetFetchResponse { groups: answers, ..Default::default() });
    }

    let mut denied_topics_by_group: HashMap<_, _> = asked
        .groups
        .iter_mut()
        .map(|group| {
            let refused = group.topics.as_mut().map(|topics| remove_denied_topics(topics, auth));
            (group.group_id.clone(), refused)
        })
        .collect();
    let auth = auth.clone();
    Authorization::with_response_edit(asked, move |answer| {
        for group in &mut answer.groups {
            let refused = denied_topics_by_group.remove(&group.group_id).flatten();
            filter_response_topics(&mut group.topics, refused, &auth);
        }
        answer.groups.append(&mut answers);
    })
}

/// Removes the topics that the session may not describe, and returns their error entries.
fn remove_denied_topics(
    topics: &mut Vec<OffsetFetchRequestTopic>,
    auth: &Authorizer,
) -> Vec<OffsetFetchResponseTopic> {
    let refused = remove_denied(topics, |topic| auth.may_topic(Operation::Describe, &topic.name));
    refused.into_iter().map(|topic| not_fetched(topic, TOPIC_DENIED)).collect()
}

/// Removes the topics that the session may not describe from an OffsetFetch response, then appends
/// the error entries in `refused`.
///
/// The response can contain such topics if the client asked for all of a group's offsets instead of
/// naming topics.
fn filter_response_topics(
    topics: &mut Vec<OffsetFetchResponseTopic>,
    refused: Option<Vec<OffsetFetchResponseTopic>>,
    auth: &Authorizer,
) {
    topics.retain(|topic| auth.may_topic(Operation::Describe, &topic.name));
    topics.extend(refused.into_iter().flatten());
}

/// Builds a topic's entry in an OffsetFetch response, with `error_code` for every requested
/// partition.
pub(crate) fn not_fetched(
    topic: OffsetFetchRequestTopic,
    error_code: ErrorCode,
) -> OffsetFetchResponseTopic {
    let partition = |partition_index| OffsetFetchResponsePartition {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(String::new()),
        error_code,
    };
    let partitions = topic.partition_indexes.into_iter().map(partition).collect();
    OffsetFetchResponseTopic { name: topic.name, partitions }
}

impl AccessFilter for DescribeGroupsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused =
            remove_denied(&mut self.groups, |group| auth.may_group(Operation::Describe, group));
        let refused = refused.into_iter().map(|group_id| DescribedGroup {
            error_code: GROUP_DENIED,
            group_id,
            ..Default::default()
        });
        let mut refused: Vec<_> = refused.collect();
        let include_operations = self.include_authorized_operations;
        let auth = auth.clone();
        Authorization::with_response_edit(self, move |answer| {
            // An unknown group (an error from version 6) gets no authorized operations.
            for group in &mut answer.groups {
                if include_operations && group.error_code.is_ok() {
                    group.authorized_operations = auth.group_operations(&group.group_id);
                }
            }
            answer.groups.append(&mut refused);
        })
    }
}

impl AccessFilter for ListGroupsRequest {
    /// Restricts the response to the groups that the session may describe. A session with the
    /// Describe permission on the cluster sees all groups.
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        if auth.may(Operation::Describe, Resource::Cluster) {
            return Authorization::allow_all(self);
        }
        let auth = auth.clone();
        Authorization::with_response_edit(self, move |answer| {
            answer.groups.retain(|group| auth.may_group(Operation::Describe, &group.group_id));
        })
    }
}

impl AccessFilter for DeleteGroupsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused =
            remove_denied(&mut self.groups_names, |group| auth.may_group(Operation::Delete, group));
        let answers = refused
            .into_iter()
            .map(|group_id| DeletableGroupResult { group_id, error_code: GROUP_DENIED });
        Authorization::with_denied_entries(self, answers, |response| &mut response.results)
    }
}

impl AccessFilter for OffsetDeleteRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        if !auth.may_group(Operation::Delete, &self.group_id) {
            return Authorization::No(OffsetDeleteResponse {
                error_code: GROUP_DENIED,
                ..Default::default()
            });
        }
        let refused =
            remove_denied(&mut self.topics, |topic| auth.may_topic(Operation::Read, &topic.name));
        let partition = |partition_index| OffsetDeleteResponsePartition {
            partition_index,
            error_code: TOPIC_DENIED,
        };
        let answers = refused.into_iter().map(|topic| OffsetDeleteResponseTopic {
            partitions: topic.partitions.iter().map(|one| partition(one.partition_index)).collect(),
            name: topic.name,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.topics)
    }
}
