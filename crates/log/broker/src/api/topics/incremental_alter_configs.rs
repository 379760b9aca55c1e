//! IncrementalAlterConfigs: changes individual topic settings (KIP-339).

use std::collections::HashSet;
use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    AlterConfigsResource, AlterConfigsResourceResponse, AlterableConfig, ErrorCode,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use highwater_storage::{ConfigEntry, ConfigKind, Overrides, TopicConfig, check_name};

use super::alter_configs::{check_not_empty, check_type, update_overrides, value};
use super::describe_configs::unknown_topic;
use super::internal_topic::check_settings;
use crate::api_error::ApiError;
use crate::node::Node;

pub(crate) async fn answer(
    node: &Arc<Node>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let node = Arc::clone(node);
    let responses = blocking(move || {
        let validate_only = request.validate_only;
        request
            .resources
            .into_iter()
            .map(|one| respond_for_resource(&node, one, validate_only))
            .collect()
    });
    IncrementalAlterConfigsResponse { responses: responses.await, ..Default::default() }
}

fn respond_for_resource(
    node: &Node,
    asked: AlterConfigsResource,
    validate_only: bool,
) -> AlterConfigsResourceResponse {
    let error = alter_topic(node, &asked, validate_only).err();
    AlterConfigsResourceResponse {
        error_code: error.as_ref().map_or(ErrorCode::NONE, |error| error.code),
        error_message: error.map(|error| error.text),
        resource_type: asked.resource_type,
        resource_name: asked.resource_name,
    }
}

fn alter_topic(
    node: &Node,
    asked: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), ApiError> {
    check_type(asked.resource_type)?;
    let name = &asked.resource_name;
    let mut seen = HashSet::new();
    if let Some(repeated) = asked.configs.iter().find(|change| !seen.insert(&change.name)) {
        let text = format!("setting {} is specified more than once", repeated.name);
        return Err(ApiError::new(ErrorCode::INVALID_REQUEST, text));
    }
    // Kafka validates the operations, then the name, then the settings, then the topic's existence.
    asked.configs.iter().try_for_each(check_operation)?;
    check_not_empty(name)?;
    let Some(topic) = node.log.topic(name) else {
        // Report an invalid setting before the missing topic.
        build_overrides(asked, &TopicConfig::default())?;
        return Err(unknown_topic(name));
    };
    update_overrides(node, &topic, |current| build_overrides(asked, current), validate_only)
}

/// Applies the requested setting changes to a copy of the topic's overrides, validates the result
/// and returns it.
fn build_overrides(
    asked: &AlterConfigsResource,
    current: &TopicConfig,
) -> Result<Overrides, ApiError> {
    let mut overrides = current.overrides().clone();
    for change in &asked.configs {
        apply_operation(change, &mut overrides, current)?;
    }
    check_name(&asked.resource_name)?;
    TopicConfig::parse(overrides.clone())?;
    check_settings(&asked.resource_name, current, &overrides)?;
    Ok(overrides)
}

/// Applies one set, delete, append or subtract operation to `overrides`. If a list setting has no
/// override yet, append and subtract start from its value in `current`.
fn apply_operation(
    change: &AlterableConfig,
    overrides: &mut Overrides,
    current: &TopicConfig,
) -> Result<(), ApiError> {
    let name = &change.name;
    let value = || value(name, change.value.as_ref());
    match change.config_operation {
        // SET
        0 => {
            overrides.insert(name.clone(), value()?);
        }
        // DELETE
        1 => {
            overrides.remove(name);
        }
        // APPEND (2) or SUBTRACT (3)
        operation @ (2 | 3) => {
            let items = value()?;
            let mut list = list(name, overrides, current);
            for item in items.split(',').map(str::trim) {
                match list.iter().position(|known| known == item) {
                    // Appending an existing item leaves it in its position.
                    None if operation == 2 => list.push(item.to_owned()),
                    Some(at) if operation == 3 => drop(list.remove(at)),
                    _ => {}
                }
            }
            overrides.insert(name.clone(), list.join(","));
        }
        other => return Err(invalid(format!("unknown configuration operation {other}"))),
    }
    Ok(())
}

/// Rejects an append or subtract operation on a setting that is not a list.
fn check_operation(change: &AlterableConfig) -> Result<(), ApiError> {
    let AlterableConfig { name, value, config_operation } = change;
    let is_list = |entry: ConfigEntry| entry.name == *name && entry.kind == ConfigKind::List;
    // 2 is APPEND and 3 is SUBTRACT.
    let is_list_operation = matches!(config_operation, 2 | 3) && value.is_some();
    if is_list_operation && !TopicConfig::default().entries().into_iter().any(is_list) {
        return Err(invalid(format!("setting {name} is not a list")));
    }
    Ok(())
}

/// Returns the items of a list setting.
fn list(name: &str, overrides: &Overrides, current: &TopicConfig) -> Vec<String> {
    let effective = current.entries().into_iter().find(|entry| entry.name == name);
    let effective = effective.map(|entry| entry.value).unwrap_or_default();
    let items = overrides.get(name).unwrap_or(&effective).split(',');
    items.map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect()
}

fn invalid(text: String) -> ApiError {
    ApiError::new(ErrorCode::INVALID_CONFIG, text)
}
