//! AlterConfigs: replaces a topic's whole configuration. The newer IncrementalAlterConfigs API
//! (KIP-339) changes individual settings instead.

use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    AlterConfigsRequest, AlterConfigsResponse, ErrorCode, ReplacedConfigsResource,
    ReplacedConfigsResourceResponse,
};
use highwater_storage::{Overrides, TopicConfig, TopicInfo, check_name};

use super::describe_configs::unknown_topic;
use super::internal_topic::check_settings;
use crate::api_error::ApiError;
use crate::auth::topics::TOPIC_RESOURCE;
use crate::node::Node;

pub(crate) async fn answer(node: &Arc<Node>, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let node = Arc::clone(node);
    let responses = blocking(move || {
        let validate_only = request.validate_only;
        request
            .resources
            .into_iter()
            .map(|one| respond_for_resource(&node, one, validate_only))
            .collect()
    });
    AlterConfigsResponse { responses: responses.await, ..Default::default() }
}

fn respond_for_resource(
    node: &Node,
    asked: ReplacedConfigsResource,
    validate_only: bool,
) -> ReplacedConfigsResourceResponse {
    let error = alter_topic(node, &asked, validate_only).err();
    ReplacedConfigsResourceResponse {
        error_code: error.as_ref().map_or(ErrorCode::NONE, |error| error.code),
        error_message: error.map(|error| error.text),
        resource_type: asked.resource_type,
        resource_name: asked.resource_name,
    }
}

fn alter_topic(
    node: &Node,
    asked: &ReplacedConfigsResource,
    validate_only: bool,
) -> Result<(), ApiError> {
    check_type(asked.resource_type)?;
    let mut overrides = Overrides::new();
    for entry in &asked.configs {
        overrides.insert(entry.name.clone(), value(&entry.name, entry.value.as_ref())?);
    }
    let name = &asked.resource_name;
    // Kafka validates the name, then the settings, then the topic's existence.
    check_not_empty(name)?;
    check_name(name)?;
    TopicConfig::parse(overrides.clone())?;
    let topic = node.log.topic(name).ok_or_else(|| unknown_topic(name))?;
    update_overrides(
        node,
        &topic,
        |current| replace_overrides(name, current, overrides),
        validate_only,
    )
}

/// Rejects every resource type except topics, because only topic settings can change at run time.
pub(crate) fn check_type(kind: i8) -> Result<(), ApiError> {
    if kind == TOPIC_RESOURCE {
        return Ok(());
    }
    let text = "only topic settings can be changed while the broker is running";
    Err(ApiError::new(ErrorCode::INVALID_REQUEST, text))
}

/// Rejects an empty topic name. Kafka gives an empty resource name a meaning only for brokers,
/// where it selects the cluster-wide defaults.
pub(crate) fn check_not_empty(topic: &str) -> Result<(), ApiError> {
    if topic.is_empty() {
        return Err(ApiError::new(ErrorCode::INVALID_REQUEST, "the topic name is empty"));
    }
    Ok(())
}

/// Returns a setting's value, or `INVALID_REQUEST` if it is null.
pub(crate) fn value(name: &str, value: Option<&String>) -> Result<String, ApiError> {
    let missing =
        || ApiError::new(ErrorCode::INVALID_REQUEST, format!("setting {name} has no value"));
    value.cloned().ok_or_else(missing)
}

/// Replaces a topic's configuration overrides with those that `change` returns. If `validate_only` is
/// true, the new overrides are validated but not applied.
pub(crate) fn update_overrides(
    node: &Node,
    topic: &TopicInfo,
    change: impl FnOnce(&TopicConfig) -> Result<Overrides, ApiError>,
    validate_only: bool,
) -> Result<(), ApiError> {
    if validate_only {
        node.log.check_config(&topic.name, change(&topic.config)?)?;
    } else {
        node.log.change_config(&topic.name, change)?;
    }
    Ok(())
}

/// Returns a topic's configuration overrides after an AlterConfigs request replaces them with
/// `new`.
///
/// Existing `highwater.*` settings, such as `highwater.owner` and `highwater.flush`, are kept
/// unless `new` sets them. Kafka tools do not know these settings and would otherwise remove them.
fn replace_overrides(
    name: &str,
    current: &TopicConfig,
    mut new: Overrides,
) -> Result<Overrides, ApiError> {
    let highwater_settings =
        current.overrides().iter().filter(|(name, _)| name.starts_with("highwater."));
    for (name, value) in highwater_settings {
        new.entry(name.clone()).or_insert_with(|| value.clone());
    }
    check_settings(name, current, &new)?;
    Ok(new)
}
