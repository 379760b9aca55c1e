//! Authorization of topic, configuration and cluster requests.

use highwater_access::{Operation, Resource};
use highwater_protocol::{
    AlterConfigsRequest, AlterConfigsResourceResponse, ApiVersionsRequest, CreatableTopicResult,
    CreatePartitionsRequest, CreatePartitionsTopicResult, CreateTopicsRequest,
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeConfigsResult, DescribeLogDirsRequest, DescribeLogDirsResponse,
    ErrorCode, IncrementalAlterConfigsRequest, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, MetadataRequest, MetadataRequestTopic,
    MetadataResponseTopic, ReplacedConfigsResourceResponse,
};

use super::authorizer::Authorizer;
use super::filter::{AccessFilter, Authorization, remove_denied};
use crate::config::AutoCreate;
use crate::dedup_names::dedup_by_key;

/// Kafka's resource type for a topic in configuration requests.
pub(crate) const TOPIC_RESOURCE: i8 = 2;

const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const CLUSTER_DENIED: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
const RESERVED_NAME_MESSAGE: &str =
    "this topic name is reserved for the server; choose another name";

impl AccessFilter for ApiVersionsRequest {
    fn authorize(self, _: &Authorizer) -> Authorization<Self> {
        Authorization::allow_all(self)
    }
}

impl AccessFilter for MetadataRequest {
    /// Hides the topics that the session may not describe, without revealing whether they exist.
    ///
    /// A request for all topics omits the hidden topics. A request that names a hidden topic gets
    /// an error for it.
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let named = self.topics.iter().flatten().filter_map(|topic| topic.name.as_deref());
        let creates =
            self.allow_auto_topic_creation && auth.node.config.auto_create == AutoCreate::WhenAsked;
        let may_create = !creates || named.into_iter().all(|name| auth.may_create(name));
        // Create no topic unless the session may create every topic that it names.
        self.allow_auto_topic_creation &= may_create;
        let view = MetadataFilter {
            creation_refused: !may_create,
            include_operations: self.include_topic_authorized_operations,
            auth: auth.clone(),
        };
        let cluster = self.include_cluster_authorized_operations;

        // The response has one entry for each distinct requested topic, in the same order.
        let mut asked = self.topics.clone().unwrap_or_default();
        dedup_by_key(&mut asked, |topic| (topic.name.clone(), topic.topic_id));
        Authorization::with_response_edit(self, move |answer| {
            let mut asked = asked.into_iter();
            answer.topics.retain_mut(|topic| view.filter_topic(topic, asked.next()));
            if cluster {
                answer.cluster_authorized_operations = view.auth.cluster_operations();
            }
        })
    }
}

/// Filters the topics of a Metadata response for one session.
struct MetadataFilter {
    /// Whether automatic creation was turned off because the session lacks the permission.
    creation_refused: bool,
    include_operations: bool,
    auth: Authorizer,
}

impl MetadataFilter {
    /// Rewrites a topic's entry according to the session's permissions. Returns false if the entry
    /// must be omitted. `asked` is the request's entry, or `None` in a request for all topics.
    fn filter_topic(
        &self,
        topic: &mut MetadataResponseTopic,
        asked: Option<MetadataRequestTopic>,
    ) -> bool {
        let Some(name) = topic.name.as_deref() else { return true };
        if self.auth.may_topic(Operation::Describe, name) {
            if self.include_operations {
                topic.topic_authorized_operations = self.auth.topic_operations(name);
            }
            let missing = topic.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
            if missing && self.creation_refused && !self.auth.may_create(name) {
                topic.error_code = TOPIC_DENIED;
            }
            return true;
        }

        let Some(asked) = asked else { return false };
        *topic = hidden_topic(asked);
        true
    }
}

/// Builds the entry for a topic that the session may not describe, from only what the session sent.
fn hidden_topic(asked: MetadataRequestTopic) -> MetadataResponseTopic {
    if asked.name.is_some() {
        MetadataResponseTopic { error_code: TOPIC_DENIED, name: asked.name, ..Default::default() }
    } else {
        let error_code = ErrorCode::UNKNOWN_TOPIC_ID;
        MetadataResponseTopic { error_code, topic_id: asked.topic_id, ..Default::default() }
    }
}

impl AccessFilter for DescribeClusterRequest {
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        if !self.include_cluster_authorized_operations {
            return Authorization::allow_all(self);
        }
        let operations = auth.cluster_operations();
        Authorization::with_response_edit(self, move |answer| {
            if answer.error_code.is_ok() {
                answer.cluster_authorized_operations = operations;
            }
        })
    }
}

impl AccessFilter for CreateTopicsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let refused = remove_denied(&mut self.topics, |topic| {
            let names = topic.configs.iter().map(|setting| setting.name.as_str());
            auth.may_create(&topic.name) && may_set(auth, &topic.name, names)
        });
        let answer = |topic: highwater_protocol::CreatableTopic| CreatableTopicResult {
            error_message: highwater_access::is_internal(&topic.name)
                .then(|| RESERVED_NAME_MESSAGE.to_owned()),
            name: topic.name,
            error_code: TOPIC_DENIED,
            ..Default::default()
        };
        let refused: Vec<_> = refused.into_iter().map(answer).collect();
        let auth = auth.clone();
        Authorization::with_response_edit(self, move |all| {
            for topic in &mut all.topics {
                hide_settings(&auth, topic);
            }
            all.topics.extend(refused);
        })
    }
}

/// Removes a new topic's settings from the CreateTopics response if the session lacks the
/// DescribeConfigs permission on the topic (KIP-525).
fn hide_settings(auth: &Authorizer, topic: &mut CreatableTopicResult) {
    if topic.error_code.is_ok() && !auth.may_topic(Operation::DescribeConfigs, &topic.name) {
        topic.topic_config_error_code = TOPIC_DENIED;
        topic.num_partitions = -1;
        topic.replication_factor = -1;
        topic.configs = Some(Vec::new());
    }
}

impl AccessFilter for DeleteTopicsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let names =
            remove_denied(&mut self.topic_names, |name| auth.may_topic(Operation::Delete, name));
        let states = remove_denied(&mut self.topics, |state| {
            name_of(auth, state).is_none_or(|name| auth.may_topic(Operation::Delete, &name))
        });
        let by_name = names.into_iter().map(|name| DeletableTopicResult {
            name: Some(name),
            error_code: TOPIC_DENIED,
            ..Default::default()
        });
        let by_state = states.into_iter().map(|state| denied_deletion(auth, state));
        let refused: Vec<_> = by_name.chain(by_state).collect();
        Authorization::with_denied_entries(self, refused, |response| &mut response.responses)
    }
}

fn name_of(auth: &Authorizer, state: &DeleteTopicState) -> Option<String> {
    let by_id = || auth.node.log.topic_by_id(state.topic_id).map(|topic| topic.name);
    state.name.clone().or_else(by_id)
}

/// Builds the error entry for a denied topic deletion.
///
/// A session that gives a topic id and lacks the Describe permission gets `UNKNOWN_TOPIC_ID`, so it
/// cannot learn the topic's name or that the topic exists.
fn denied_deletion(auth: &Authorizer, state: DeleteTopicState) -> DeletableTopicResult {
    let may_describe =
        name_of(auth, &state).is_some_and(|name| auth.may_topic(Operation::Describe, &name));
    let error_code = if may_describe || state.name.is_some() {
        TOPIC_DENIED
    } else {
        ErrorCode::UNKNOWN_TOPIC_ID
    };
    DeletableTopicResult {
        name: state.name,
        topic_id: state.topic_id,
        error_code,
        ..Default::default()
    }
}

impl AccessFilter for DescribeConfigsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let operation = Operation::DescribeConfigs;
        let refused = remove_denied(&mut self.resources, |asked| {
            may_configure(auth, operation, asked.resource_type, &asked.resource_name)
        });
        let answers = refused.into_iter().map(|asked| DescribeConfigsResult {
            error_code: denial_code(asked.resource_type),
            resource_type: asked.resource_type,
            resource_name: asked.resource_name,
            ..Default::default()
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.results)
    }
}

impl AccessFilter for DescribeLogDirsRequest {
    /// Requires Describe on the cluster. Before version 3 the response has no top-level error code,
    /// so a denied client receives an empty list.
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let may = auth.may(Operation::Describe, Resource::Cluster);
        Authorization::all_or_nothing(self, may, |_| DescribeLogDirsResponse {
            error_code: CLUSTER_DENIED,
            ..Default::default()
        })
    }
}

impl AccessFilter for CreatePartitionsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let operation = Operation::Alter;
        let refused =
            remove_denied(&mut self.topics, |topic| auth.may_topic(operation, &topic.name));
        let answers = refused.into_iter().map(|topic| CreatePartitionsTopicResult {
            name: topic.name,
            error_code: TOPIC_DENIED,
            error_message: None,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.results)
    }
}

impl AccessFilter for ListPartitionReassignmentsRequest {
    fn authorize(self, auth: &Authorizer) -> Authorization<Self> {
        let allowed = auth.may(Operation::Describe, Resource::Cluster);
        Authorization::all_or_nothing(self, allowed, |_| ListPartitionReassignmentsResponse {
            error_code: CLUSTER_DENIED,
            ..Default::default()
        })
    }
}

impl AccessFilter for AlterConfigsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let operation = Operation::AlterConfigs;
        let refused = remove_denied(&mut self.resources, |asked| {
            let names = asked.configs.iter().map(|setting| setting.name.as_str());
            may_configure(auth, operation, asked.resource_type, &asked.resource_name)
                && may_set(auth, &asked.resource_name, names)
        });
        let answers = refused.into_iter().map(|asked| ReplacedConfigsResourceResponse {
            error_code: denial_code(asked.resource_type),
            error_message: None,
            resource_type: asked.resource_type,
            resource_name: asked.resource_name,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.responses)
    }
}

impl AccessFilter for IncrementalAlterConfigsRequest {
    fn authorize(mut self, auth: &Authorizer) -> Authorization<Self> {
        let operation = Operation::AlterConfigs;
        let refused = remove_denied(&mut self.resources, |asked| {
            let names = asked.configs.iter().map(|change| change.name.as_str());
            may_configure(auth, operation, asked.resource_type, &asked.resource_name)
                && may_set(auth, &asked.resource_name, names)
        });
        let answers = refused.into_iter().map(|asked| AlterConfigsResourceResponse {
            error_code: denial_code(asked.resource_type),
            error_message: None,
            resource_type: asked.resource_type,
            resource_name: asked.resource_name,
        });
        Authorization::with_denied_entries(self, answers, |response| &mut response.responses)
    }
}

/// Returns true if the session may perform `operation` on a resource of a configuration request. A
/// topic needs the permission on that topic. Any other resource needs it on the cluster.
fn may_configure(auth: &Authorizer, operation: Operation, kind: i8, name: &str) -> bool {
    match kind {
        TOPIC_RESOURCE => auth.may_topic(operation, name),
        _ => auth.may(operation, Resource::Cluster),
    }
}

/// Returns false if `names` includes `highwater.owner` and the session may not change the topic's
/// owner. That setting needs its own permission, because only the owner may write to the topic.
fn may_set<'a>(auth: &Authorizer, topic: &str, mut names: impl Iterator<Item = &'a str>) -> bool {
    names.all(|name| name != "highwater.owner") || auth.may_own(topic)
}

fn denial_code(kind: i8) -> ErrorCode {
    if kind == TOPIC_RESOURCE { TOPIC_DENIED } else { CLUSTER_DENIED }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hidden_topic_is_answered_as_it_was_requested() {
        let by_id = MetadataRequestTopic { name: None, ..Default::default() };
        let by_name = MetadataRequestTopic { name: Some("shop".to_owned()), ..Default::default() };

        let answer = hidden_topic(by_id);
        assert_eq!((answer.error_code, answer.name), (ErrorCode::UNKNOWN_TOPIC_ID, None));
        let answer = hidden_topic(by_name);
        assert_eq!((answer.error_code, answer.name.as_deref()), (TOPIC_DENIED, Some("shop")));
    }
}
